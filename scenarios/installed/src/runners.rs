//! The test runners that Reenact knows. A row says how to recognise one, and how to get a result for each of its cases.
//!
//! | module | contents |
//! |---|---|
//! | `cases` | the cases of one test program |
//! | `lines` | the formats that arrive line by line |
//! | `junit`, `tap` | the two formats of reports |
//! | `summaries` | recognises the failure of a runner that Reenact could not ask for results |
//! | `results` | decides from the cases and the exit statuses what has failed |
//!
//! The variable [`DIRECTORY`] names a directory with the [`HOOKS`], to which runners write their results. So the same
//! line for the shell works with and without the simulation.

mod cases;
mod junit;
mod lines;
mod results;
mod summaries;
mod tap;

use std::{fs, io, path::Path};

use serde::{Deserialize, Serialize};

pub use self::{
    lines::program_of_rust,
    results::{Files, Report, Results, ResultsError, excerpt, plain, read_directory, whole_site, without_colours},
    summaries::lost_failure,
};
use crate::spec::test::{Surroundings, Test, line};

/// The variable with the directory for results.
pub const DIRECTORY: &str = "REENACT_RESULTS";

/// In that directory: the file to which the hooks write, the directory for reports, and the file for Python's stacks.
const OF_HOOKS: &str = "cases";
const REPORTS: &str = "reports";
pub const STACKS: &str = "stacks";

/// The signal at which the hook of Python prints the stacks. No program is known to use it.
pub const STACKS_SIGNAL: i32 = 61;

/// The code that runners load, so that they report each case when it begins and ends.
///
/// These files run inside the test, so any change to them moves the stalls of saved plans. Tie it to a new
/// kernel version.
const HOOKS: [(&str, &str); 2] =
    [("sitecustomize.py", include_str!("runners/sitecustomize.py")), ("node.cjs", include_str!("runners/node.cjs"))];

/// The value of `results` for TAP in the output.
const OUTPUT: &str = "-";

const PYTHON: &str = r#"PYTHONPATH="$REENACT_RESULTS${PYTHONPATH:+:$PYTHONPATH}""#;

/// A test runner.
pub struct Runner {
    /// Returns the position of the word behind which its options can stand, if the command is one of this runner.
    find: fn(&[String]) -> Option<usize>,
    /// The tool that compiles its tests on the host.
    pub tool: Option<Tool>,
    /// Assignments for the shell, and options, that ask it for results. The function gets the user's words.
    variables: &'static str,
    options: fn(&[String]) -> &'static str,
    /// Reads a line of its output.
    read: lines::Reader,
    /// Patterns of the reports that it writes into the project.
    reports: &'static [&'static str],
    /// The exit statuses by which it says that cases have failed. Any other one is a crash. Empty if it is unknown.
    failing: &'static [i32],
    /// The exit statuses by which it says that it has found no case.
    empty: &'static [i32],
    /// The options with which it stops at the first failure, without saying so.
    stopping: &'static [&'static str],
    /// Whether it reports the end of each case that it has begun.
    reports_ends: bool,
    /// Whether it reports cases whenever it runs some.
    always_reports: bool,
    /// Whether its reports alone decide, so that exit status 0 excuses neither a retried case nor an incomplete report.
    ignores_status: bool,
}

/// A tool that compiles tests.
#[derive(Clone, Copy, PartialEq)]
pub enum Tool {
    Go,
    Cargo,
    Nextest,
}

/// Any other command. It may start pytest or unittest, and their hook does no harm if it does not.
const OTHER: Runner = Runner {
    find: |_| Some(0),
    tool: None,
    variables: PYTHON,
    options: |_| "",
    read: lines::text,
    reports: &[],
    failing: &[],
    empty: &[5],
    stopping: &[],
    reports_ends: true,
    always_reports: false,
    ignores_status: false,
};

const KNOWN: Runner = Runner { variables: "", empty: &[], reports_ends: false, always_reports: true, ..OTHER };

/// A command whose reports the key `results` names.
const NAMED: Runner = Runner { ignores_status: true, ..KNOWN };

const TABLE: [Runner; 8] = [
    Runner {
        find: |words| subcommand(words, "go", &["test"]),
        tool: Some(Tool::Go),
        read: lines::go,
        stopping: &["-test.failfast"],
        reports_ends: true,
        failing: &[1],
        ..KNOWN
    },
    Runner {
        find: |words| subcommand(words, "cargo", &["test", "t"]),
        tool: Some(Tool::Cargo),
        read: lines::libtest,
        stopping: &["--fail-fast"],
        reports_ends: true,
        failing: &[101],
        ..KNOWN
    },
    Runner {
        find: |words| {
            let at = subcommand(words, "cargo", &["nextest"])?;
            Some(at + words[at..].iter().position(|word| word == "run" || word == "r")?)
        },
        tool: Some(Tool::Nextest),
        variables: "NEXTEST_EXPERIMENTAL_LIBTEST_JSON=1 NEXTEST_MESSAGE_FORMAT=libtest-json",
        // A known failure must not cancel the other cases.
        options: |words| {
            if has_option(words, &["--fail-fast", "--no-fail-fast", "--max-fail", "--ff", "--nff"]) {
                ""
            } else {
                "--no-fail-fast"
            }
        },
        read: lines::nextest,
        stopping: &["--fail-fast", "--ff", "--max-fail"],
        failing: &[100],
        empty: &[4],
        ..KNOWN
    },
    Runner { find: |words| program(words, &["pytest", "pytest-3", "py.test", "unittest"]), failing: &[1], ..OTHER },
    Runner {
        find: |words| program(words, &["node", "nodejs"]).filter(|_| has_option(words, &["--test"])),
        options: node_reporters,
        failing: &[1],
        ..KNOWN
    },
    Runner {
        find: |words| program(words, &["ctest"]),
        options: |_| r#"--output-junit "$REENACT_RESULTS/reports/ctest.xml""#,
        read: lines::ctest,
        stopping: &["--stop-on-failure"],
        failing: &[8],
        ..KNOWN
    },
    Runner {
        find: |words| program(words, &["mvn", "mvnw"]),
        read: lines::maven,
        reports: &["target/*-reports/TEST-*.xml", "*/target/*-reports/TEST-*.xml", "*/*/target/*-reports/TEST-*.xml"],
        failing: &[1],
        ..KNOWN
    },
    Runner {
        find: |words| program(words, &["prove"]),
        variables: r#"PERL_TEST_HARNESS_DUMP_TAP="$REENACT_RESULTS/reports""#,
        read: lines::prove,
        failing: &[1],
        ..KNOWN
    },
];

/// The commands that run a test.
#[derive(Clone, Serialize, Deserialize)]
pub struct Commands {
    pub parts: Vec<Part>,
    /// The most parts that run at the same time.
    pub parallel_max: u64,
    /// The line that runs Rust's doctests, which only the baseline does.
    pub doctests: Option<String>,
}

/// A compiled test program, or else the whole command.
#[derive(Clone, Serialize, Deserialize)]
pub struct Part {
    /// The beginning of the names of its cases. Empty for a whole command.
    pub name: String,
    /// Its line for the shell.
    pub line: String,
    /// Whether it has cases. Otherwise it is one.
    pub has_cases: bool,
}

impl Commands {
    pub fn of_line(line: String) -> Self {
        Self { parts: vec![Part { name: String::new(), line, has_cases: true }], parallel_max: 1, doctests: None }
    }
}

impl Runner {
    /// Returns the runner of a test, and the position of the word behind which its options can stand.
    pub fn of(test: &Test) -> (&'static Self, usize) {
        let found = TABLE.iter().find_map(|runner| Some((runner, (runner.find)(&test.words)?)));
        match found {
            Some(found @ (Self { tool: Some(_), .. }, _)) => found,
            _ if test.results.is_some() => (&NAMED, 0),
            _ => found.unwrap_or((&OTHER, 0)),
        }
    }

    /// Whether the command is a shell line or an unknown program, which may call any number of runners.
    pub fn is_script(&self) -> bool {
        self.failing.is_empty() && !self.ignores_status
    }

    /// Returns the user's command with all that asks its runner for results.
    pub fn asking(test: &Test) -> String {
        if test.surroundings == Surroundings::Released {
            return test.line.clone();
        }
        let (runner, at) = Self::of(test);
        let command = match (runner.options)(&test.words) {
            "" => test.line.clone(),
            options => format!("{} {options} {}", line(&test.words[..=at]), line(&test.words[at + 1..])),
        };
        let named = test.results.as_deref().filter(|_| runner.ignores_status).filter(|pattern| *pattern != OUTPUT);
        let reports = Vec::from_iter(runner.reports.iter().copied().chain(named).map(pattern)).join(" ");
        match runner.variables {
            "" if reports.is_empty() => command,
            // A report of an earlier run must not count.
            "" => format!(
                "rm -f -- {reports}; ({command}\n); status=$?; cat -- {reports} >\"${DIRECTORY}/{REPORTS}/.all\" 2>&-; exit $status"
            ),
            variables => format!("export {variables}; {command}"),
        }
    }
}

/// Fills a new directory for results, in which every user can write.
pub fn prepare(directory: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let reports = directory.join(REPORTS);
    fs::create_dir_all(&reports)?;
    HOOKS.iter().try_for_each(|(name, text)| fs::write(directory.join(name), text))?;
    for path in HOOKS.iter().map(|(name, _)| directory.join(name)).chain([reports, directory.to_owned()]) {
        fs::set_permissions(&path, fs::Permissions::from_mode(0o777))?;
        // Programs can see this time.
        fs::File::open(path)?.set_modified(std::time::UNIX_EPOCH)?;
    }
    Ok(())
}

/// Quotes a pattern for the shell, in which only `*` is special.
fn pattern(text: &str) -> String {
    let quoted = |part: &str| if part.is_empty() { String::new() } else { line(&[part.to_owned()]) };
    Vec::from_iter(text.split('*').map(quoted)).join("*")
}

fn is_called(word: &str, names: &[&str]) -> bool {
    names.contains(&word.rsplit('/').next().unwrap_or(word))
}

/// Finds a program that is the command itself, or that a wrapper such as `timeout` or `python -m` starts. Other
/// commands may have an argument of that name, as `make ctest` has.
fn program(words: &[String], names: &[&str]) -> Option<usize> {
    const WRAPPERS: [&str; 7] = ["env", "nice", "timeout", "time", "taskset", "stdbuf", "xvfb-run"];
    let is_started = |at: usize| {
        at == 0 || is_called(&words[0], &WRAPPERS) || ["-m", "run", "exec", "sh", "bash"].contains(&&*words[at - 1])
    };
    (0..words.len()).find(|at| is_called(&words[*at], names) && is_started(*at))
}

/// Finds the subcommand of Go or cargo, behind the tool's own options and a toolchain such as `+nightly`.
fn subcommand(words: &[String], tool: &str, names: &[&str]) -> Option<usize> {
    const WITH_VALUE: [&str; 4] = ["-C", "-Z", "--color", "--config"];
    let is_own = |at: &usize| !words[*at].starts_with(['-', '+']) && !WITH_VALUE.contains(&&*words[at - 1]);
    let at = (1..words.len()).find(is_own)?;
    (is_called(&words[0], &[tool]) && names.contains(&&*words[at])).then_some(at)
}

fn has_option(words: &[String], names: &[&str]) -> bool {
    words.iter().any(|word| names.contains(&word.split('=').next().unwrap_or(word)))
}

/// Node.js needs a destination for each reporter, if there are several.
fn node_reporters(words: &[String]) -> &'static str {
    macro_rules! with {
        ($more:literal) => {
            concat!(r#"--test-reporter="$REENACT_RESULTS/node.cjs" --test-reporter-destination=stdout"#, $more)
        };
    }
    match [&["--test-reporter"], &["--test-reporter-destination"]].map(|names| has_option(words, names)) {
        [false, _] => with!(" --test-reporter=spec --test-reporter-destination=stdout"),
        [true, false] => with!(" --test-reporter-destination=stdout"),
        [true, true] => with!(""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_is_found_behind_options_and_wrappers() {
        for (command, expected) in [
            ("go -C test test -v", Some((0, 3))),
            ("cargo +nightly --color never --offline test", Some((1, 5))),
            ("cargo --offline nextest --profile ci run", Some((2, 5))),
            (".venv/bin/python -m pytest -q", Some((3, 2))),
            ("timeout 60 /usr/bin/ctest", Some((5, 2))),
            ("cargo run test", None),
            ("node test.js", None),
            ("make ctest", None),
        ] {
            let words = Vec::from_iter(command.split(' ').map(str::to_owned));
            let found = TABLE.iter().enumerate().find_map(|(row, runner)| Some((row, (runner.find)(&words)?)));
            assert_eq!(found, expected, "{command}");
        }
    }

    #[test]
    fn only_the_stars_of_a_pattern_reach_the_shell() {
        assert_eq!(pattern("my $(reports)/*.xml"), "'my $(reports)/'*.xml");
    }
}
