//! `test`: runs the test that a team already has, with many seeds.
//!
//! The command only writes the table `[test]`. So its failures are plans like any others.

use std::{
    env,
    fmt::Write as _,
    path::{Path, PathBuf},
};

use harness::{
    any::{AnyPlan, AnySystem},
    cli::{
        self, exit,
        input::Refused,
        output::{self, progress},
    },
    plan::{Nanos, field::quote},
};

use crate::{
    run::{compile, controls::always},
    spec::{Installed, SystemFile, date, file, test::PROJECT},
};

const HELP: &str = "\
The test sees a copy of this directory, and the variables that say where programs and libraries are.

Exit status:
  0    the test has passed with every seed
  1    it has failed with a seed
  2    wrong usage, a test that does not compile, or a failure that cannot be kept
  3    it fails because the simulation lacks something, or a run has no verdict
  130  interrupted; the failures so far are kept";

/// The variables that a test gets without being asked. Plans contain them, so none of them is for secrets.
const VARIABLES: [&str; 14] = [
    "PATH",
    "LD_LIBRARY_PATH",
    "VIRTUAL_ENV",
    "CONDA_PREFIX",
    "PYTHONPATH",
    "PYTHONHOME",
    "PYENV_VERSION",
    "NODE_PATH",
    "JAVA_HOME",
    "DOTNET_ROOT",
    "GOROOT",
    "GEM_HOME",
    "GEM_PATH",
    "TZ",
];

/// The variables that lead tools to their directories in the user's real home, each with its default there. The test
/// needs them because it has a home of its own.
const IN_HOME: [(&str, &str); 4] =
    [("PYTHONUSERBASE", ".local"), ("PYENV_ROOT", ".pyenv"), ("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")];

/// Arguments of `test`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
#[non_exhaustive]
pub struct Args {
    /// A system file or a compose file; the test then runs after its faults, in its directory
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// The test, such as `pytest -q`; a single word is a line for the shell
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<String>,
    /// Gives the test a further variable, which plans then contain; repeatable
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Simulated time after which the test has failed [default: 15m]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Nanos>,
    /// Longest time for which a thread waits, as on a busy host [default: 300ms]
    #[arg(long, value_name = "TIME", conflicts_with = "system")]
    delay: Option<Nanos>,
    /// Prints the system file with this test, for `fuzz` and `replay --system`, and runs nothing
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    runs: cli::test::Args,
}

impl Args {
    /// Runs the test, and prints the results.
    pub fn test(self) -> anyhow::Result<u8> {
        let system = self.system()?;
        if self.print {
            output::print(&system.text);
            return Ok(exit::PASSED);
        }
        let test = system.test.clone().expect("the text has the table");
        progress::during("compiling the tests", || compile::compiled(&system, &test)).transpose().map_err(Refused)?;
        let diagnosis = test.is_alone.then_some(&always::diagnose as cli::test::Diagnosis<'_>);
        let setup = AnyPlan::of_setup::<Installed>(AnySystem::of::<Installed>(), system);
        cli::test::run_setup(setup, self.runs, diagnosis)
    }

    fn system(&self) -> Result<SystemFile, Refused> {
        let (head, folder) = match self.system.as_deref().map(file::read).transpose()? {
            Some(system) if system.test.is_some() => {
                return Err(Refused("the system file has a table `test`; give it to `run`, or remove that".to_owned()));
            }
            Some(system) => (system.text.clone(), system.folder.clone()),
            None => (format!("[run]\ndate = {}", date::today()), ".".to_owned()),
        };
        let project = Path::new(&folder).canonicalize().map_err(|error| Refused(format!("{folder}: {error}")))?;
        let text = format!("{}\n\n{}", head.trim_end(), self.table(&project.to_string_lossy())?);
        SystemFile::parse(&text, &folder).map_err(|error| Refused(error.problem.to_string()))
    }

    fn table(&self, project: &str) -> Result<String, Refused> {
        let words: Vec<String> = match &self.command[..] {
            // Only a list is compiled outside of the runs.
            [line] if is_plain(line) => line.split_whitespace().map(quoted).collect(),
            [_] => Vec::new(),
            words => words.iter().map(|word| quoted(word)).collect(),
        };
        let command = if words.is_empty() { quoted(&self.command[0]) } else { format!("[{}]", words.join(", ")) };
        let mut text = format!("[test]\ncommand = {command}\ndirectory = {}\n", quoted(project));
        let times = [("timeout", self.timeout), ("delay", self.delay)];
        text.extend(times.into_iter().filter_map(|(key, time)| Some(format!("{key} = \"{}\"\n", time?))));
        text.push_str("\n[test.env]\n");
        for (name, value) in self.variables()? {
            let is_bare = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let name = if is_bare { name } else { quoted(&name) };
            writeln!(text, "{name} = {}", quoted(&relocated(&value, project))).expect("a String takes every write");
        }
        Ok(text)
    }

    fn variables(&self) -> Result<Vec<(String, String)>, Refused> {
        let usual = VARIABLES.into_iter().filter_map(|name| Some((name.to_owned(), env::var(name).ok()?)));
        let in_home = IN_HOME.into_iter().filter_map(|(name, default)| {
            let path = env::var_os(name).map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(default)))?;
            path.is_dir().then(|| (name.to_owned(), path.display().to_string()))
        });
        let mut all: Vec<(String, String)> = usual.chain(in_home).collect();
        for asked in &self.env {
            let unset = |_| Refused(format!("--env: `{asked}` is not set; write `--env {asked}=VALUE`"));
            let (name, value) = match asked.split_once('=') {
                Some((name, value)) => (name.to_owned(), value.to_owned()),
                None => (asked.clone(), env::var(asked).map_err(unset)?),
            };
            all.retain(|(known, _)| *known != name);
            all.push((name, value));
        }
        Ok(all)
    }
}

/// Whether the shell would only split a line into words.
fn is_plain(line: &str) -> bool {
    let is_plain = |c: char| c.is_alphanumeric() || " -_./:,+@=".contains(c);
    line.chars().all(is_plain) && line.split_whitespace().next().is_some_and(|first| !first.contains('='))
}

/// Puts `$PROJECT` in the place of the project's path, so that a plan also works in another checkout.
fn relocated(value: &str, project: &str) -> String {
    let part = |part: &str| match part.strip_prefix(project) {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("${PROJECT}{rest}"),
        _ => part.to_owned(),
    };
    value.split(':').map(part).collect::<Vec<_>>().join(":")
}

fn quoted(text: &str) -> String {
    let mut out = String::new();
    quote(text, &mut out);
    out
}
