//! `test`: runs the test that a team already has, with many seeds.
//!
//! The command only writes the table `[test]`. So its failures are plans like any others.
//!
//! | module | contents |
//! |---|---|
//! | `baseline` | compares runs without delays with one run without the simulation |
//! | `causes` | says why a case fails only under Reenact |
//! | `delays` | finds the smallest delay that breaks a case |

mod baseline;
mod causes;
mod delays;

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
        output::{self, hint, progress},
    },
    plan::{Nanos, field::quoted},
};

use crate::{
    run::test::compile,
    spec::{
        Installed, SystemFile, date, file,
        test::{self, PROJECT},
    },
};

const HELP: &str = "\
The test runs as you, with your variables and your files, but no real file changes. Reenact gets the result of each case
from pytest, unittest, `go test`, `cargo test`, nextest, `node --test`, ctest, Maven and prove.

Exit status:
  0    the test passed with every seed
  1    it failed with a seed, or without the simulation
  2    usage error, a test that does not compile, or a failure that cannot be saved
  3    no case ran, a case fails or is skipped only under Reenact, or a run has no verdict
  130  interrupted; the failures so far are saved";

/// The variables that an isolated test gets without being asked. Plans contain them, so none of them is for secrets.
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
    /// A system or compose file: the test runs in its directory, after the faults. Or a file with a `[test]` table
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// The test, such as `pytest -q`; a single argument is run by the shell
    #[arg(value_name = "COMMAND", last = true, required_unless_present = "system")]
    command: Vec<String>,
    /// Sets an environment variable for the test; its value is saved in plans; repeatable
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// JUnit XML or TAP reports of an unsupported runner, such as `out/*.xml`, or `-` for TAP in its output
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    results: Option<String>,
    /// Runs the test as root, with an empty home directory and only the variables that locate programs
    #[arg(long)]
    isolated: bool,
    /// Timeout for the test, in simulated time [default: 15m]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Nanos>,
    /// Maximum delay of a thread, as on a busy host [default: 300ms]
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
            output::print(&format!("{}\n", test::without_table(&system.text).trim_end()));
            return Ok(exit::PASSED);
        }
        let test = system.test.clone().expect("the text has the table");
        progress::during("compiling the tests", || compile::commands(&system, &test))
            .map_err(|error| Refused(error.to_string()))?;
        let setup = |system| AnyPlan::of_setup::<Installed>(AnySystem::of::<Installed>(), system);
        if !test.is_alone {
            return cli::test::run_setup(setup(system), self.runs, None);
        }
        let limit = self.runs.prepare(AnySystem::of::<Installed>())?;
        let compared = progress::during("comparing the test with a run without the simulation", || {
            baseline::compare(&system, limit)
        });
        cli::test::run_setup(setup(compared.system(&system)?), self.runs, Some(&compared))
    }

    fn system(&self) -> Result<SystemFile, Refused> {
        let changes_test = !self.env.is_empty() || self.isolated || self.results.is_some() || self.timeout.is_some();
        let (head, folder, has_known) = match self.system.as_deref().map(file::read).transpose()? {
            Some(system) if system.test.is_some() && self.command.is_empty() && !changes_test => return Ok(system),
            Some(system) if system.test.is_some() => {
                return Err(Refused(
                    "the system file has a table `test`; name no other command and no setting, or remove that"
                        .to_owned(),
                ));
            }
            Some(_) if self.command.is_empty() => {
                return Err(Refused("give the test command after `--`".to_owned()));
            }
            Some(system) => (system.text.clone(), system.folder.clone(), !system.known.is_empty()),
            None => (format!("[run]\ndate = {}", date::today()), ".".to_owned(), false),
        };
        let project = Path::new(&folder).canonicalize().map_err(|error| Refused(format!("{folder}: {error}")))?;
        let text = format!("{}\n\n{}", head.trim_end(), self.table(&project.to_string_lossy(), has_known)?);
        SystemFile::parse(&text, &folder).map_err(|error| Refused(error.problem.to_string()))
    }

    /// Returns the assignments that begin the command, and its other words. A line that needs a shell has none.
    fn words(&self) -> (Vec<String>, Vec<String>) {
        let mut words = match &self.command[..] {
            // A block in YAML ends with a newline.
            [line] if is_plain(line.trim()) => compose::words::split(line.trim()).unwrap_or_default(),
            [_] => Vec::new(),
            words => words.to_vec(),
        };
        // Only a list that begins with its tool is compiled outside of the runs.
        let first = usize::from(words.first().is_some_and(|word| word == "env"));
        let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let is_assignment =
            |word: &&String| word.split_once('=').is_some_and(|(name, value)| is_name(name) && !value.contains('$'));
        let end = first + words[first..].iter().take_while(is_assignment).count();
        match words.get(end) {
            Some(program) if !program.starts_with('-') && !program.contains('=') => {
                (words.drain(..end).skip(first).collect(), words)
            }
            _ if self.command.len() == 1 => (Vec::new(), Vec::new()),
            _ => (Vec::new(), words),
        }
    }

    fn table(&self, project: &str, has_known: bool) -> Result<String, Refused> {
        let (assignments, words) = self.words();
        let list = Vec::from_iter(words.iter().map(|word| quoted(word))).join(", ");
        let command = if words.is_empty() { quoted(&self.command[0]) } else { format!("[{list}]") };
        let mut text = format!("[test]\ncommand = {command}\n");
        text += &match self.isolated {
            true => format!("surroundings = \"isolated\"\ndirectory = {}\n", quoted(project)),
            false => "surroundings = \"shell\"\n".to_owned(),
        };
        text.extend(self.results.iter().map(|pattern| format!("results = {}\n", quoted(pattern))));
        // Release 0.5.0 did not have `--results`.
        if has_known && self.results.is_none() {
            text += &format!("{} = true\n", test::OLD_KNOWN_RULES);
        }
        let times = [("timeout", self.timeout), ("delay", self.delay)];
        text.extend(times.into_iter().filter_map(|(key, time)| Some(format!("{key} = \"{}\"\n", time?))));
        let variables = self.variables(&assignments)?;
        text += if variables.is_empty() { "" } else { "\n[test.env]\n" };
        for (name, value) in variables {
            let is_bare = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let name = if is_bare { name } else { quoted(&name) };
            writeln!(text, "{name} = {}", quoted(&relocated(&value, project))).expect("a String takes every write");
        }
        Ok(text)
    }

    /// Returns the variables of the table `env`.
    fn variables(&self, assignments: &[String]) -> Result<Vec<(String, String)>, Refused> {
        let usual = VARIABLES.into_iter().filter_map(|name| Some((name.to_owned(), env::var(name).ok()?)));
        let in_home = IN_HOME.into_iter().filter_map(|(name, default)| {
            let path = env::var_os(name).map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(default)))?;
            path.is_dir().then(|| (name.to_owned(), path.display().to_string()))
        });
        let mut all: Vec<(String, String)> = usual.chain(in_home).filter(|_| self.isolated).collect();
        for asked in self.env.iter().chain(assignments) {
            let unset = |_| Refused(format!("--env: `{asked}` is not set; write `--env {asked}=VALUE`"));
            let (name, value) = match asked.split_once('=') {
                Some((name, value)) => (name.to_owned(), value.to_owned()),
                None => (asked.clone(), env::var(asked).map_err(unset)?),
            };
            // The test gets the variables of the shell anyway.
            if test::is_secret(&name) && !self.isolated && env::var(&name).is_ok_and(|own| own == value) {
                continue;
            }
            if test::is_secret(&name) || test::has_login(&value) {
                let more = if self.isolated { ", and leave out `--isolated`" } else { "" };
                hint(&format!(
                    "plans will contain the value of `{name}`; if it is a secret, export it in your shell instead{more}"
                ));
            }
            all.retain(|(known, _)| *known != name);
            all.push((name, value));
        }
        Ok(all)
    }
}

/// Whether the shell would only split a line into words, and remove their quotes.
fn is_plain(line: &str) -> bool {
    const OF_SHELL: [&str; 12] =
        [".", ":", "cd", "eval", "exec", "exit", "export", "set", "time", "trap", "ulimit", "umask"];
    let mut quote = None;
    let is_plain = |c: char| match quote {
        None if c == '\'' || c == '"' => quote.replace(c).is_none(),
        Some(open) if c == open => quote.take().is_some(),
        Some(open) => open == '\'' || !"$`\\".contains(c),
        None => c.is_alphanumeric() || " -_./:,+@=".contains(c),
    };
    line.chars().all(is_plain) && line.split_whitespace().next().is_some_and(|first| !OF_SHELL.contains(&first))
}

/// Puts `$PROJECT` in the place of the project's path, so that a plan also works in another checkout.
fn relocated(value: &str, project: &str) -> String {
    let part = |part: &str| match part.strip_prefix(project) {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("${PROJECT}{rest}"),
        _ => part.to_owned(),
    };
    value.split(':').map(part).collect::<Vec<_>>().join(":")
}
