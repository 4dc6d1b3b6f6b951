//! The `test` command, which runs an existing test suite with many seeds, to find out whether it is flaky.
//!
//! The command turns its arguments into a system file with a `[test]` table, and passes that to the harness. A test's
//! failures are therefore ordinary plans, which `replay` and `shrink` handle like any others.
//!
//! | module | purpose |
//! |---|---|
//! | `suite` | gives the harness the baseline and the experiments |
//! | `isolate` | reruns a failing case alone, or with the earlier case that it depends on |
//! | `baseline` | compares simulated runs without delays with one native (unsimulated) run |
//! | `causes` | explains why a test case fails only under Reenact |
//! | `delays` | diagnoses a failing case, and finds the source line of a race in Python |

mod baseline;
mod causes;
mod delays;
mod isolate;
mod suite;

use std::{
    env,
    fmt::Write as _,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use harness::{
    any::{AnyPlan, AnySystem},
    cli::{
        self,
        output::{self, hint, progress},
    },
    error::Refused,
    exit,
    plan::{Nanos, field::quoted},
};

use crate::{
    run::test::compile,
    runners::{Runner, Selector},
    spec::{
        Installed, SystemFile, date, file,
        test::{self, PROJECT},
    },
};

/// The text that `test --help` prints below the options.
const AFTER_HELP: &str = "\
The test runs as you, with your variables and your files, but no real file changes. Reenact gets the result of each case
from pytest, unittest, `go test`, `cargo test`, nextest, `node --test`, ctest, Maven and prove.

Exit status:
  0    the test passed with every seed
  1    it failed with a seed, or without the simulation
  2    usage error, a test that does not compile, or a failure that cannot be saved
  3    no case ran, a case fails or is skipped only under Reenact, or a run has no verdict
  130  interrupted; the failures so far are saved";

/// The environment variables that a test inherits even with `--isolated`, mostly so that it can find its programs.
/// Plans store their values, so this list must not include any variable that could hold a secret.
const INHERITED_VARIABLES: [&str; 14] = [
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

/// The environment variables that tell toolchains such as pyenv and cargo where they are installed, each with its
/// default path in the user's home. An `--isolated` test needs them, because its own home directory is empty.
const TOOLCHAIN_HOME_VARIABLES: [(&str, &str); 4] =
    [("PYTHONUSERBASE", ".local"), ("PYENV_ROOT", ".pyenv"), ("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")];

/// Arguments of `test`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// A system or compose file: the test runs in its directory, after the faults. Or a file with a `[test]` table
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// The test, such as `pytest -q`; a single argument is run by the shell
    #[arg(value_name = "COMMAND", last = true, required_unless_present = "system")]
    command: Vec<String>,
    /// Sets an environment variable for the test; plans store its value unless it is a secret; repeatable
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// JUnit XML or TAP reports of an unsupported runner, such as `out/*.xml`, or `-` for TAP in its output
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    results: Option<String>,
    /// Runs the test as root, with an empty home directory and only the variables that locate programs
    #[arg(long)]
    isolated: bool,
    /// Timeout in simulated time; it restarts with each case that the runner reports [default: 15m]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Nanos>,
    /// Maximum delay of a thread, as on a busy host [default: 300ms]
    #[arg(long, value_name = "TIME", conflicts_with = "system")]
    delay: Option<Nanos>,
    /// Runs the cases in another order with each seed; for `go test`, `cargo test`, pytest and unittest
    #[arg(long)]
    shuffle: bool,
    /// Prints the system file with this test, for `fuzz` and `replay --system`, and runs nothing
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    runs: cli::test::Args,
}

/// A test command, with its leading variable assignments split off.
#[derive(Default)]
struct SplitCommand {
    /// The `NAME=VALUE` words in front of the program.
    assignments: Vec<String>,
    /// The program and its arguments. Empty if the command is a line that only a shell can interpret.
    words: Vec<String>,
}

impl Args {
    /// Runs the `test` command: compiles the test, runs it with each seed, and prints the results. Unless the test runs
    /// against a cluster from a system file, it is first compared with a native (unsimulated) run. Returns the exit
    /// status.
    pub fn test(self) -> anyhow::Result<u8> {
        self.export_secrets()?;
        let system = self.system_with_test()?;
        let test = system.test.clone().expect("the text has the table");
        if test.shuffles && Selector::for_test(&test).is_none() {
            return Err(Refused(Selector::CANNOT_SHUFFLE.to_owned()).into());
        }
        if self.print {
            output::print(&format!("{}\n", test::without_shell_table(&system.text).trim_end()));
            return Ok(exit::PASSED);
        }

        progress::during("compiling the tests", || compile::commands(&system, &test))
            .map_err(|error| Refused(error.to_string()))?;
        let setup = |system| AnyPlan::from_setup::<Installed>(AnySystem::of::<Installed>(), system);
        if !test.is_standalone {
            return cli::test::run_setup(setup(system), self.runs, None);
        }

        let run_timeout = self.runs.prepare(AnySystem::of::<Installed>())?;
        let suite = progress::during("comparing the test with a run without the simulation", || {
            suite::Suite::start(&system, run_timeout, self.runs.is_json())
        });
        cli::test::run_setup(setup(system), self.runs, Some(&suite))
    }

    /// Restarts this command with the secrets among its variables in the environment, unless they are there already.
    /// The test then inherits them, so plans store only their names.
    fn export_secrets(&self) -> anyhow::Result<()> {
        let mut secrets = self.env_variables(&self.split_command().assignments)?;
        secrets.retain(|(name, value)| test::is_secret_variable(name, value));
        for (name, _) in &secrets {
            if self.isolated || !test::is_inherited(name, self.system.is_none()) {
                let remedy = if self.isolated { "leave out `--isolated`" } else { "pass it under another name" };
                return Err(Refused(format!("plans would contain the secret `{name}`; {remedy}")).into());
            }
        }

        secrets.retain(|(name, value)| env::var(name).as_ref() != Ok(value));
        if secrets.is_empty() {
            return Ok(());
        }
        for (name, _) in &secrets {
            hint(&format!("plans store only the name of the secret `{name}`; export it in your shell for a replay"));
        }
        let mut arguments = env::args_os();
        let mut command = Command::new(env::current_exe()?);
        command.arg0(arguments.next().unwrap_or_default()).args(arguments).envs(secrets);
        Err(anyhow::Error::new(command.exec()).context("cannot restart the command with its secret variables"))
    }

    /// Returns the system file to run. It starts from the file on the command line, or else a minimal one, and adds a
    /// `[test]` table built from the arguments. If the file already has that table, it is used as it is, and an
    /// argument that would change the test is an error.
    fn system_with_test(&self) -> Result<SystemFile, Refused> {
        let changes_test =
            !self.env.is_empty() || self.isolated || self.shuffle || self.results.is_some() || self.timeout.is_some();
        let (base_text, directory) = match self.system.as_deref().map(file::read).transpose()? {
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
            Some(system) => (system.text.clone(), system.directory.clone()),
            None => (format!("[run]\ndate = {}", date::today()), ".".to_owned()),
        };

        let project = Path::new(&directory).canonicalize().map_err(|error| Refused(format!("{directory}: {error}")))?;
        let table = self.test_table(&project.to_string_lossy())?;
        let text = format!("{}\n\n{}", base_text.trim_end(), table);
        SystemFile::parse(&text, &directory).map_err(|error| Refused(error.problem.to_string()))
    }

    /// Splits the test command into words, and takes off any leading `env` and `NAME=VALUE` words.
    ///
    /// Reenact compiles Go and Rust tests before the runs only if the command is a list that starts with `go` or
    /// `cargo`. So the assignments have to move to the `[test.env]` table.
    fn split_command(&self) -> SplitCommand {
        let mut words = match &self.command[..] {
            // Trim the line, because a YAML block scalar ends with a newline.
            [line] if needs_no_shell(line.trim()) => compose::words::split(line.trim()).unwrap_or_default(),
            // Any other line that needs a shell is not split.
            [line] => runner_behind_cd(line.trim()).unwrap_or_default(),
            words => words.to_vec(),
        };

        let assignments_start = if words.first().is_some_and(|word| word == "env") { 1 } else { 0 };
        let assignment_count = words[assignments_start..].iter().take_while(|word| is_literal_assignment(word)).count();
        let program_index = assignments_start + assignment_count;
        match words.get(program_index) {
            Some(program) if !program.starts_with('-') && !program.contains('=') => {
                let assignments = words.drain(..program_index).skip(assignments_start).collect();
                SplitCommand { assignments, words }
            }
            // No program follows, but perhaps an option of `env`. Keep the command as the user gave it.
            _ if self.command.len() == 1 => SplitCommand::default(),
            _ => SplitCommand { assignments: Vec::new(), words },
        }
    }

    /// Returns the TOML text of the `[test]` and `[test.env]` tables for these arguments. `project` is the absolute
    /// path of the project directory.
    fn test_table(&self, project: &str) -> Result<String, Refused> {
        let SplitCommand { assignments, words } = self.split_command();
        let command = if words.is_empty() {
            quoted(&self.command[0])
        } else {
            let quoted_words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
            format!("[{}]", quoted_words.join(", "))
        };

        let mut text = format!("[test]\ncommand = {command}\n");
        if self.isolated {
            text += &format!("surroundings = \"isolated\"\ndirectory = {}\n", quoted(project));
        } else {
            text += "surroundings = \"shell\"\n";
        }
        if self.shuffle {
            text += "shuffle = true\n";
        }
        if let Some(pattern) = &self.results {
            text += &format!("results = {}\n", quoted(pattern));
        }
        if self.system.is_none() {
            text += &format!("{} = true\n", test::VARY_TIME);
        }
        for (key, time) in [("timeout", self.timeout), ("delay", self.delay)] {
            if let Some(time) = time {
                text += &format!("{key} = \"{time}\"\n");
            }
        }

        let mut variables = self.env_variables(&assignments)?;
        variables.retain(|(name, value)| !test::is_secret_variable(name, value));
        if !variables.is_empty() {
            text += "\n[test.env]\n";
        }
        for (name, value) in variables {
            let key = if name.chars().all(is_name_char) { name } else { quoted(&name) };
            let value = quoted(&with_project_variable(&value, project));
            writeln!(text, "{key} = {value}").expect("a String takes every write");
        }
        Ok(text)
    }

    /// Returns the variables that the arguments set for the test. They come from the defaults for `--isolated`, from
    /// `--env`, and from the command's leading `assignments`. A later value replaces an earlier one.
    fn env_variables(&self, assignments: &[String]) -> Result<Vec<(String, String)>, Refused> {
        let mut variables = isolated_test_variables();
        if !self.isolated {
            variables.clear();
        }

        for argument in self.env.iter().chain(assignments) {
            let unset = |_| Refused(format!("--env: `{argument}` is not set; write `--env {argument}=VALUE`"));
            let (name, value) = match argument.split_once('=') {
                Some((name, value)) => (name.to_owned(), value.to_owned()),
                None => (argument.clone(), env::var(argument).map_err(unset)?),
            };
            variables.retain(|(existing, _)| *existing != name);
            variables.push((name, value));
        }
        Ok(variables)
    }
}

/// Returns the environment variables that an `--isolated` test gets by default: the [`INHERITED_VARIABLES`] that are
/// set, and the [`TOOLCHAIN_HOME_VARIABLES`] whose directories exist.
fn isolated_test_variables() -> Vec<(String, String)> {
    let inherited = INHERITED_VARIABLES.into_iter().filter_map(|name| Some((name.to_owned(), env::var(name).ok()?)));
    let toolchain_homes = TOOLCHAIN_HOME_VARIABLES.into_iter().filter_map(|(name, default)| {
        let path = match env::var_os(name) {
            Some(value) => PathBuf::from(value),
            None => env::home_dir()?.join(default),
        };
        path.is_dir().then(|| (name.to_owned(), path.display().to_string()))
    });
    inherited.chain(toolchain_homes).collect()
}

/// Whether `c` may appear in a shell variable's name. A name made of such characters is also a valid bare key in TOML.
fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Whether a word has the form `NAME=VALUE`, with no `$` in the value. Such a word can move from the test command to
/// the `[test.env]` table.
fn is_literal_assignment(word: &str) -> bool {
    let Some((name, value)) = word.split_once('=') else { return false };
    !name.is_empty() && name.chars().all(is_name_char) && !value.contains('$')
}

/// Returns the words for a line of the form `cd DIRECTORY && RUNNER`, so that Reenact can ask that runner for results.
fn runner_behind_cd(line: &str) -> Option<Vec<String>> {
    let split = |text: &str| needs_no_shell(text).then(|| compose::words::split(text).unwrap_or_default());
    let (directory, command) = line.strip_prefix("cd ")?.split_once("&&")?;
    let [directory] = &split(directory)?[..] else { return None };
    let words = split(command).filter(|words| words.first().is_some_and(|program| !program.contains('=')))?;
    Runner::in_directory(directory, &words)
}

/// Whether a command line can run without a shell, because all that a shell would do is split it into words and remove
/// their quotes. That rules out expansions, operators, redirections and builtins such as `cd`.
fn needs_no_shell(line: &str) -> bool {
    const SHELL_BUILTINS: [&str; 12] =
        [".", ":", "cd", "eval", "exec", "exit", "export", "set", "time", "trap", "ulimit", "umask"];

    let mut open_quote = None;
    for c in line.chars() {
        match open_quote {
            None if c == '\'' || c == '"' => open_quote = Some(c),
            None if !c.is_alphanumeric() && !" -_./:,+@=".contains(c) => return false,
            Some(quote) if c == quote => open_quote = None,
            Some('"') if "$`\\".contains(c) => return false,
            _ => {}
        }
    }
    line.split_whitespace().next().is_some_and(|program| !SHELL_BUILTINS.contains(&program))
}

/// Replaces the path `project` with `$PROJECT` at the start of each colon-separated part of a variable's value, so that
/// a plan also works in another checkout.
fn with_project_variable(value: &str, project: &str) -> String {
    let replace_prefix = |part: &str| match part.strip_prefix(project) {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("${PROJECT}{rest}"),
        _ => part.to_owned(),
    };
    value.split(':').map(replace_prefix).collect::<Vec<_>>().join(":")
}
