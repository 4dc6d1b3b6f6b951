//! Recognises the test runner in a user's test command, and collects a result for each of its test cases.
//!
//! [`RUNNERS`] has one row per runner, which says how to recognise it and how to ask it for machine-readable results.
//! These arrive either in the runner's output, or as files in a *results directory*. The command finds that directory
//! through an environment variable, so the same shell command works inside and outside the simulation.
//!
//! | module | purpose |
//! |---|---|
//! | `lines` | parses the formats that arrive line by line |
//! | `junit`, `tap` | parse report files |
//! | `cases` | accumulates the parsed outcomes of one test program's cases |
//! | `nesting` | knows which cases contain which others |
//! | `results` | decides from those outcomes and the exit statuses what failed |
//! | `report` | holds that conclusion, and selects the output to show for a failure |
//! | `python_frames` | finds the project's source lines in Python's stacks |
//! | `scripts` | follows the runners inside a script |
//! | `selection` | makes a runner run only some cases, or shuffle them |
//! | `summaries` | spots a failure in the output of a runner that could not be asked for results |

mod cases;
mod junit;
mod lines;
mod nesting;
mod pipes;
pub mod python_frames;
mod report;
mod results;
mod scripts;
mod selection;
mod summaries;
mod tap;

use std::{fs, io, os::unix::fs::PermissionsExt as _, path::Path};

use serde::{Deserialize, Serialize};

pub use self::{
    lines::rust_program_name,
    report::{TestReport, clean_output_line, without_colours},
    results::{ResultCollector, ResultFiles, ResultsError, read_result_files},
    scripts::GO_TEST,
    selection::Selector,
};
use crate::spec::test::{Test, shell_join};

/// The environment variable that gives a test command the path of the results directory, where its runner writes the
/// outcome of each case.
pub const RESULTS_VARIABLE: &str = "REENACT_RESULTS";

/// The file in the results directory to which Reenact's test runner plugins ([`HOOKS`]) append an event whenever a test
/// case starts or ends.
const HOOK_EVENTS_FILE: &str = "cases";

/// The subdirectory that collects a test's JUnit and TAP reports, within the directory that `$REENACT_RESULTS` names.
const REPORTS_DIRECTORY: &str = "reports";

/// The file in the results directory to which a hanging Python test dumps its stack traces on [`STACKS_SIGNAL`].
pub const STACKS_FILE: &str = "stacks";

/// The real-time signal on which `sitecustomize.py` dumps Python's stack traces. No program is known to use it.
pub const STACKS_SIGNAL: i32 = 61;

/// The plugins that make pytest, unittest and `node --test` report each test case, as file names and contents. They are
/// written to the results directory.
///
/// These files run inside the test, so any change to them shifts the points at which saved plans stall the test's
/// threads.
const HOOKS: [(&str, &str); 2] =
    [("sitecustomize.py", include_str!("runners/sitecustomize.py")), ("node.cjs", include_str!("runners/node.cjs"))];

/// The value of the `results` setting which means that the test prints TAP to its output, instead of writing a report
/// file.
const TAP_IN_OUTPUT: &str = "-";

/// A shell assignment that puts the results directory first in `PYTHONPATH`, so that Python loads `sitecustomize.py`
/// from there.
const PYTHON_HOOK_VARIABLE: &str = r#"PYTHONPATH="$REENACT_RESULTS${PYTHONPATH:+:$PYTHONPATH}""#;

/// The number of directory levels that `**/` covers in a pattern for reports. `sh` has no recursive patterns.
const REPORT_DEPTH_MAX: usize = 16;

/// The start of a command whose further words are a directory, and a command to run there.
const IN_DIRECTORY: [&str; 3] = ["sh", "-c", r#"cd "$0" && exec "$@""#];

/// Describes one test runner, such as `go test`: how to recognise its command, ask it for results, and interpret them.
pub struct Runner {
    /// Looks for this runner in the words of a command. Returns the index of the word after which options can be added.
    find: fn(&[String]) -> Option<usize>,
    /// The tool that compiles the tests on the host, before the simulation. `None` if the command runs as it is.
    pub tool: Option<BuildTool>,
    /// How to select and shuffle its cases, if Reenact can.
    selector: Option<Selector>,
    /// Shell assignments of environment variables that ask the runner for results.
    variables: &'static str,
    /// Returns the command-line options that ask the runner for results, given the words of the user's command.
    options: fn(&[String]) -> &'static str,
    /// Parses one line of the runner's output.
    parse_line: lines::LineParser,
    /// Glob patterns for the report files that the runner writes into the user's project.
    report_patterns: &'static [&'static str],
    /// The exit statuses with which the runner says that test cases failed. Any other failure status means a crash.
    /// Empty if they are unknown.
    failure_statuses: &'static [i32],
    /// The exit statuses with which the runner says that it found no test cases.
    no_cases_statuses: &'static [i32],
    /// The options that make the runner stop at the first failure, without reporting that it skipped the rest.
    fail_fast_options: &'static [&'static str],
    /// Whether the runner reports the end of every case that it starts, so that a missing end is a problem.
    reports_ends: bool,
    /// Whether the runner always reports the cases that it runs. Otherwise, they are known only if it loaded one of
    /// Reenact's plugins.
    always_reports: bool,
    /// Whether the reports alone decide the result, which is the case if the user names them with `results`. An
    /// incomplete report then counts as a failure, even with exit status 0.
    ignores_status: bool,
    /// Whether its test programs write TAP to a pipe or a file, where only the shim sees each result arrive.
    has_tap_writes: bool,
    /// Whether its cases share a process, so that Reenact must read each of its lines at once to renew their budget of
    /// delays. This does not apply to the runners whose announcements the shim knows.
    needs_prompt_reads: bool,
}

/// A build tool with which Reenact compiles a test's programs on the host, so that only those run in the simulation.
#[derive(Clone, Copy, PartialEq)]
pub enum BuildTool {
    Go,
    Cargo,
    Nextest,
}

/// The runner assumed for a command that is not recognised, such as a script. It may start pytest or unittest, so it
/// gets Reenact's Python plugin, which does no harm otherwise.
const UNKNOWN_RUNNER: Runner = Runner {
    find: |_| Some(0),
    tool: None,
    selector: None,
    variables: PYTHON_HOOK_VARIABLE,
    options: |_| "",
    parse_line: lines::pass_through,
    report_patterns: &[],
    failure_statuses: &[],
    // This is the status of pytest and unittest.
    no_cases_statuses: &[5],
    fail_fast_options: &[],
    reports_ends: true,
    always_reports: false,
    ignores_status: false,
    has_tap_writes: false,
    needs_prompt_reads: false,
};

/// The default field values for test runners that report their cases without Reenact's Python plugin.
const RUNNER_DEFAULTS: Runner =
    Runner { variables: "", no_cases_statuses: &[], reports_ends: false, always_reports: true, ..UNKNOWN_RUNNER };

/// The runner assumed if the user says where to find the test's JUnit or TAP reports, with the `results` setting.
const USER_REPORTS_RUNNER: Runner = Runner { ignores_status: true, ..RUNNER_DEFAULTS };

/// The test runners that Reenact recognises. The first row that matches a command applies.
const RUNNERS: [Runner; 8] = [
    Runner {
        find: |words| find_subcommand(words, "go", &["test"]),
        tool: Some(BuildTool::Go),
        selector: Some(Selector::Go),
        parse_line: lines::parse_go,
        fail_fast_options: &["-test.failfast"],
        reports_ends: true,
        failure_statuses: &[1],
        ..RUNNER_DEFAULTS
    },
    Runner {
        find: |words| find_subcommand(words, "cargo", &["test", "t"]),
        tool: Some(BuildTool::Cargo),
        selector: Some(Selector::Libtest),
        parse_line: lines::parse_libtest,
        fail_fast_options: &["--fail-fast"],
        reports_ends: true,
        failure_statuses: &[101],
        needs_prompt_reads: true,
        ..RUNNER_DEFAULTS
    },
    Runner {
        find: |words| {
            let nextest = find_subcommand(words, "cargo", &["nextest"])?;
            Some(nextest + words[nextest..].iter().position(|word| word == "run" || word == "r")?)
        },
        tool: Some(BuildTool::Nextest),
        variables: "NEXTEST_EXPERIMENTAL_LIBTEST_JSON=1 NEXTEST_MESSAGE_FORMAT=libtest-json",
        // A known failure must not cancel the other cases.
        options: |words| {
            if has_option(words, &["--fail-fast", "--no-fail-fast", "--max-fail", "--ff", "--nff"]) {
                ""
            } else {
                "--no-fail-fast"
            }
        },
        parse_line: lines::parse_nextest,
        fail_fast_options: &["--fail-fast", "--ff", "--max-fail"],
        failure_statuses: &[100],
        no_cases_statuses: &[4],
        ..RUNNER_DEFAULTS
    },
    Runner {
        find: |words| find_program(words, &["pytest", "pytest-3", "py.test", "unittest"]),
        selector: Some(Selector::Python),
        failure_statuses: &[1],
        ..UNKNOWN_RUNNER
    },
    Runner {
        find: |words| if has_option(words, &["--test"]) { find_program(words, &["node", "nodejs"]) } else { None },
        options: node_reporter_options,
        failure_statuses: &[1],
        ..RUNNER_DEFAULTS
    },
    Runner {
        find: |words| find_program(words, &["ctest"]),
        options: |_| r#"--output-junit "$REENACT_RESULTS/reports/ctest.xml""#,
        parse_line: lines::parse_ctest,
        fail_fast_options: &["--stop-on-failure"],
        failure_statuses: &[8],
        ..RUNNER_DEFAULTS
    },
    Runner {
        find: |words| find_program(words, &["mvn", "mvnw"]),
        parse_line: lines::parse_maven,
        report_patterns: &[
            "target/*-reports/TEST-*.xml",
            "*/target/*-reports/TEST-*.xml",
            "*/*/target/*-reports/TEST-*.xml",
        ],
        failure_statuses: &[1],
        ..RUNNER_DEFAULTS
    },
    Runner {
        find: |words| find_program(words, &["prove"]),
        variables: r#"PERL_TEST_HARNESS_DUMP_TAP="$REENACT_RESULTS/reports""#,
        parse_line: lines::parse_prove,
        has_tap_writes: true,
        failure_statuses: &[1],
        ..RUNNER_DEFAULTS
    },
];

/// The shell commands that run a user's test in the simulation: one for each compiled test program, or else just the
/// user's own command.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct TestCommands {
    pub parts: Vec<TestPart>,
    /// The maximum number of these commands that may run at the same time.
    pub parallel_max: u64,
    /// The shell command that runs Rust's doctests. They run only once, outside the simulation.
    pub doctests: Option<String>,
    /// The code to append to the Python plugin, so that it selects or shuffles cases. Usually empty.
    pub python_selection: String,
}

/// One separately started piece of a user's test: a compiled test program, or else the user's whole command.
#[derive(Clone, Serialize, Deserialize)]
pub struct TestPart {
    /// The name of the test program, which prefixes the names of its cases. Empty for a whole command.
    pub name: String,
    /// The shell command that starts it.
    pub line: String,
    /// Whether it reports individual test cases. Otherwise, it counts as one case, which passes on exit status 0.
    pub has_cases: bool,
    /// The root source file of a Rust program other than a library, which tells cases with equal names apart.
    pub source: Option<String>,
}

impl TestCommands {
    /// Returns the commands for a test that runs as a single shell command, rather than as separate compiled programs.
    pub fn single(line: String) -> Self {
        Self {
            parts: vec![TestPart { name: String::new(), line, has_cases: true, source: None }],
            parallel_max: 1,
            ..Self::default()
        }
    }
}

impl Runner {
    /// Determines which runner a test's command uses. Also returns the index of the word after which the runner's
    /// options can be added. That index is 0 for an unknown runner. The `results` setting overrides any runner except
    /// those whose tests Reenact compiles.
    pub fn detect(test: &Test) -> (&'static Self, usize) {
        let found = RUNNERS.iter().find_map(|runner| Some((runner, (runner.find)(&test.command_words)?)));
        match found {
            Some((runner, index)) if runner.tool.is_some() => (runner, index),
            _ if test.results.is_some() => (&USER_REPORTS_RUNNER, 0),
            _ => found.unwrap_or((&UNKNOWN_RUNNER, 0)),
        }
    }

    /// Converts `cd DIRECTORY && WORDS` to a list of words in which [`Self::detect`] finds the runner. Returns `None`
    /// unless it is a runner whose results do not depend on the directory.
    pub fn in_directory(directory: &str, words: &[String]) -> Option<Vec<String>> {
        let words = [&IN_DIRECTORY.map(str::to_owned)[..], &[directory.to_owned()], words].concat();
        let runner = RUNNERS.iter().find(|runner| (runner.find)(&words).is_some())?;
        runner.report_patterns.is_empty().then_some(words)
    }

    /// Whether the command is a shell script or an unknown program, which may call any number of test runners.
    pub fn is_script(&self) -> bool {
        self.failure_statuses.is_empty() && !self.ignores_status
    }

    /// Returns the user's test command, extended with the options, variables and shell code that collect the result of
    /// each case. A pipeline fails if any of its commands does.
    pub fn instrumented_command(test: &Test) -> String {
        let (runner, index) = Self::detect(test);
        let command = match (runner.options)(&test.command_words) {
            "" => pipes::command_line(test),
            options => format!(
                "{} {options} {}",
                shell_join(&test.command_words[..=index]),
                shell_join(&test.command_words[index + 1..])
            ),
        };

        let user_pattern = test.results.as_deref().filter(|pattern| runner.ignores_status && *pattern != TAP_IN_OUTPUT);
        let patterns = runner.report_patterns.iter().copied().chain(user_pattern);
        let expand = |pattern: &str| match pattern.split_once("**/") {
            Some((base, rest)) => {
                let at_depth = |depth| quote_glob(&format!("{base}{}{rest}", "*/".repeat(depth)));
                (0..=REPORT_DEPTH_MAX).map(at_depth).collect::<Vec<_>>().join(" ")
            }
            None => quote_glob(pattern),
        };
        let reports = patterns.map(expand).collect::<Vec<_>>().join(" ");
        match runner.variables {
            "" if reports.is_empty() => command,
            // Delete the reports of earlier runs, which must not count. Then copy the new ones to the results
            // directory.
            "" => format!(
                "rm -f -- {reports}; ({command}\n); status=$?; cat -- {reports} >\"${variable}/{REPORTS_DIRECTORY}/.all\" 2>&-; exit $status",
                variable = RESULTS_VARIABLE,
            ),
            variables => format!("export {variables}; {command}"),
        }
    }
}

/// Creates the directory to which a test runner writes its results, and puts Reenact's runner plugins ([`HOOKS`]) in
/// it. The directory and its contents are writable by all users.
pub fn prepare_results_directory(directory: &Path, commands: &TestCommands) -> io::Result<()> {
    let reports = directory.join(REPORTS_DIRECTORY);
    fs::create_dir_all(&reports)?;
    for (name, contents) in HOOKS {
        let addition = if name == "sitecustomize.py" { &*commands.python_selection } else { "" };
        fs::write(directory.join(name), [contents, addition].concat())?;
    }

    for path in HOOKS.iter().map(|(name, _)| directory.join(name)).chain([reports, directory.to_owned()]) {
        fs::set_permissions(&path, fs::Permissions::from_mode(0o777))?;
        // Programs can see the modification time, so it must be the same in every run.
        fs::File::open(path)?.set_modified(std::time::UNIX_EPOCH)?;
    }
    Ok(())
}

/// Quotes a file pattern for the shell, so that only its `*` wildcards are expanded.
fn quote_glob(pattern: &str) -> String {
    let quote = |literal: &str| if literal.is_empty() { String::new() } else { shell_join(&[literal.to_owned()]) };
    pattern.split('*').map(quote).collect::<Vec<_>>().join("*")
}

/// Whether the last component of `path` is one of `names`.
fn has_file_name(path: &str, names: &[&str]) -> bool {
    names.contains(&path.rsplit('/').next().unwrap_or(path))
}

/// Returns the index of the word in a command that names a program to run, if that is one of `names`. The command may
/// run it directly or through a wrapper such as `timeout` or `python -m`. A mere argument with that name, as in
/// `make ctest`, does not count.
fn find_program(words: &[String], names: &[&str]) -> Option<usize> {
    /// Programs that execute one of their later arguments.
    const WRAPPERS: [&str; 7] = ["env", "nice", "timeout", "time", "taskset", "stdbuf", "xvfb-run"];
    /// Words that directly precede the program to execute, as in `python -m pytest`.
    const LAUNCH_WORDS: [&str; 5] = ["-m", "run", "exec", "sh", "bash"];

    let start = if words.iter().take(IN_DIRECTORY.len()).eq(IN_DIRECTORY) { IN_DIRECTORY.len() + 1 } else { 0 };
    let is_executed = |index: usize| {
        index == start || has_file_name(&words[start], &WRAPPERS) || LAUNCH_WORDS.contains(&words[index - 1].as_str())
    };
    (start..words.len()).find(|&index| has_file_name(&words[index], names) && is_executed(index))
}

/// Returns the index of the subcommand if the command runs `tool` (Go or cargo) with one of the subcommands in `names`.
/// Skips the tool's global options, and a toolchain such as `+nightly`.
fn find_subcommand(words: &[String], tool: &str, names: &[&str]) -> Option<usize> {
    /// The global options of Go and cargo that take the next word as their value.
    const OPTIONS_WITH_VALUE: [&str; 4] = ["-C", "-Z", "--color", "--config"];

    let is_positional = |index: usize| {
        !words[index].starts_with(['-', '+']) && !OPTIONS_WITH_VALUE.contains(&words[index - 1].as_str())
    };
    let index = (1..words.len()).find(|&index| is_positional(index))?;
    (has_file_name(&words[0], &[tool]) && names.contains(&words[index].as_str())).then_some(index)
}

/// Whether a command contains one of the options in `names`, alone or in the form `NAME=VALUE`.
fn has_option(words: &[String], names: &[&str]) -> bool {
    words.iter().any(|word| names.contains(&word.split('=').next().unwrap_or(word)))
}

/// Returns the options that add Reenact's reporter to `node --test`, while keeping a reporter for the user. With
/// several reporters, Node.js requires a destination for each, so this also adds a destination for the user's reporter
/// if it has none.
fn node_reporter_options(words: &[String]) -> &'static str {
    macro_rules! hook_reporter_and {
        ($more:literal) => {
            concat!(r#"--test-reporter="$REENACT_RESULTS/node.cjs" --test-reporter-destination=stdout"#, $more)
        };
    }
    if !has_option(words, &["--test-reporter"]) {
        hook_reporter_and!(" --test-reporter=spec --test-reporter-destination=stdout")
    } else if !has_option(words, &["--test-reporter-destination"]) {
        hook_reporter_and!(" --test-reporter-destination=stdout")
    } else {
        hook_reporter_and!("")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_is_found_behind_options_and_wrappers() {
        // Each expected pair is the row in `RUNNERS`, and the index of the word after which options go.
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
            let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
            let found = RUNNERS.iter().enumerate().find_map(|(row, runner)| Some((row, (runner.find)(&words)?)));
            assert_eq!(found, expected, "{command}");
        }
    }

    #[test]
    fn only_the_stars_of_a_pattern_reach_the_shell() {
        assert_eq!(quote_glob("my $(reports)/*.xml"), "'my $(reports)/'*.xml");
    }
}
