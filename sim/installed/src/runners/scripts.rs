//! Follows the runners that a script or a build tool starts, which Reenact cannot ask for results.
//!
//! They are recognised from the processes that ran. Their output and their child processes show whether they ran any
//! case, and when a case begins. The failures of such a test still come from its exit status, because its fingerprints
//! must not change.

use std::collections::BTreeMap;

use harness::cases::CaseOutcome;

use super::{cases::Cases, has_file_name, has_option, lines};
use crate::log_tail;

pub const GO_TEST: &str = "go test";

/// A runner as it appears inside a script.
struct InnerRunner {
    name: &'static str,
    /// Whether a command, as `execve` gets it, is this runner.
    is_command: fn(&[String]) -> bool,
    /// Whether it starts a process for each case or file, so that it ran nothing if it started none.
    forks: bool,
    /// Whether it or its children write TAP.
    writes_tap: bool,
    /// Parses its progress lines.
    parse_line: lines::LineParser,
    /// Returns the number of cases that a line of its summary counts.
    count: fn(&str) -> Option<u64>,
}

const PLAIN: InnerRunner = InnerRunner {
    name: "",
    is_command: |_| false,
    forks: false,
    writes_tap: false,
    parse_line: lines::pass_through,
    count: |_| None,
};

const INNER_RUNNERS: [InnerRunner; 6] = [
    InnerRunner {
        name: "ctest",
        is_command: |words| is_program(words, &["ctest"]),
        forks: true,
        parse_line: lines::parse_ctest,
        ..PLAIN
    },
    InnerRunner {
        name: "prove",
        is_command: |words| is_program(words, &["prove"]),
        forks: true,
        writes_tap: true,
        count: |line| number_after(line.strip_prefix("Files=")?, " Tests="),
        ..PLAIN
    },
    InnerRunner {
        name: "node --test",
        is_command: |words| is_program(words, &["node", "nodejs"]) && has_option(words, &["--test"]),
        forks: true,
        writes_tap: true,
        count: log_tail::count_in_summary,
        ..PLAIN
    },
    InnerRunner {
        name: "mvn",
        is_command: |words| is_program(words, &["mvn", "mvnw"]) && has_option(words, &["test", "verify"]),
        parse_line: lines::parse_maven,
        count: count_in_maven,
        ..PLAIN
    },
    InnerRunner {
        name: GO_TEST,
        is_command: |words| super::find_subcommand(words, "go", &["test"]).is_some(),
        count: count_in_go,
        ..PLAIN
    },
    InnerRunner {
        name: "cargo test",
        is_command: |words| super::find_subcommand(words, "cargo", &["test", "t"]).is_some(),
        count: log_tail::count_in_summary,
        ..PLAIN
    },
];

/// The runners that one test has started so far, by their rows in [`INNER_RUNNERS`].
#[derive(Default)]
pub struct ScriptRunners(BTreeMap<usize, SeenRunner>);

#[derive(Default)]
struct SeenRunner {
    pids: Vec<u32>,
    has_forked: bool,
    cases: Cases,
    /// The sum of the counts in its summaries, if it printed any.
    counted: Option<u64>,
}

/// Whether the runners inside a script ran any case.
#[derive(Default)]
pub struct ScriptCases {
    /// The names of the runners that certainly ran none.
    pub idle_runners: Vec<&'static str>,
    /// Whether none ran at all. This is false if the script has no known runner.
    pub is_empty: bool,
}

impl ScriptRunners {
    /// Notes that the process `pid` executes the command `words`.
    pub fn add_execution(&mut self, pid: u32, parent_pid: u32, words: &[String]) {
        for seen in self.0.values_mut() {
            seen.has_forked |= seen.pids.contains(&parent_pid);
        }
        let only_asks = has_option(words, &["--version", "--help", "-h"]);
        if let Some(row) = INNER_RUNNERS.iter().position(|runner| !only_asks && (runner.is_command)(words)) {
            self.0.entry(row).or_default().pids.push(pid);
        }
    }

    /// Parses a line of the script's output. Returns whether a case begins with it.
    pub fn push_line(&mut self, line: &str) -> bool {
        let mut is_boundary = false;
        for (row, seen) in &mut self.0 {
            let runner = &INNER_RUNNERS[*row];
            (runner.parse_line)(&mut seen.cases, line);
            is_boundary |= seen.cases.take_boundary();
            if let Some(count) = (runner.count)(line) {
                seen.counted = Some(seen.counted.unwrap_or(0).saturating_add(count));
            }
        }
        is_boundary
    }

    pub fn has_tap_writers(&self) -> bool {
        self.0.keys().any(|row| INNER_RUNNERS[*row].writes_tap)
    }

    /// Decides whether any case ran. A compiled test program has no telling name, so it is recognised by its summary
    /// in the script's whole `output`.
    pub fn conclude(&self, output: &[String]) -> ScriptCases {
        let idle = self.0.iter().filter(|(row, seen)| seen.is_idle(&INNER_RUNNERS[**row]));
        let idle_runners: Vec<&str> = idle.map(|(row, _)| INNER_RUNNERS[*row].name).collect();

        let lines: Vec<&str> = output.iter().map(String::as_str).collect();
        let is_empty = match log_tail::cases_run(&lines) {
            Some(count) => count == 0 && idle_runners.len() == self.0.len(),
            None => !idle_runners.is_empty() && idle_runners.len() == self.0.len(),
        };
        ScriptCases { idle_runners, is_empty }
    }
}

impl SeenRunner {
    fn is_idle(&self, runner: &InnerRunner) -> bool {
        let outcomes = &self.cases.outcomes;
        match self.counted {
            Some(count) => count == 0,
            None if !outcomes.is_empty() => outcomes.values().all(|outcome| *outcome == CaseOutcome::Skipped),
            None => runner.forks && !self.has_forked,
        }
    }
}

fn is_program(words: &[String], names: &[&str]) -> bool {
    words.first().is_some_and(|program| has_file_name(program, names))
}

fn number_after(line: &str, label: &str) -> Option<u64> {
    line.split_once(label)?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Maven prints the counts of each class and then their sum. Counting cases twice does no harm.
fn count_in_maven(line: &str) -> Option<u64> {
    if line.ends_with("] No tests to run.") || line.ends_with("] Tests are skipped.") {
        return Some(0);
    }
    Some(number_after(line, "Tests run: ")?.saturating_sub(number_after(line, "Skipped: ")?))
}

/// Go prints no counts, so a package with cases counts as one. A cached result comes from an earlier, real run.
fn count_in_go(line: &str) -> Option<u64> {
    let is_package = ["ok  \t", "?   \t", "FAIL\t"].iter().any(|prefix| line.starts_with(prefix));
    let is_idle = ["[no tests to run]", "[no test files]", "\t(cached)"].iter().any(|mark| line.contains(mark));
    is_package.then_some(u64::from(!is_idle))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `commands` as a chain of parent and child, and returns the idle runners and whether no case ran.
    fn conclude(commands: &[&str], output: &str) -> (Vec<&'static str>, bool) {
        let mut runners = ScriptRunners::default();
        for (pid, command) in (1..).zip(commands) {
            runners.add_execution(pid, pid - 1, &command.split(' ').map(str::to_owned).collect::<Vec<_>>());
        }
        let output: Vec<String> = output.lines().map(str::to_owned).collect();
        for line in &output {
            runners.push_line(line);
        }
        let cases = runners.conclude(&output);
        (cases.idle_runners, cases.is_empty)
    }

    #[test]
    fn a_runner_without_cases_is_found_by_its_processes_or_its_summary() {
        for (commands, output, is_empty) in [
            (&["make test", "/usr/bin/ctest -Q"][..], "", true),
            (&["timeout 9 ctest", "ctest -Q", "./saves"], "", false),
            (&["ctest", "./saves"], "1/1 Test #1: saves ....***Skipped 0.00 sec", true),
            (&["ctest --version"], "", false),
            (&["prove", "perl t/a.t"], "Files=1, Tests=0,  0 wallclock secs", true),
            (&["prove", "perl t/a.t"], "Files=1, Tests=3,  0 wallclock secs", false),
            (&["go test ./..."], "?   \ta\t[no test files]\nok  \tb\t0.1s [no tests to run]", true),
            (&["go test ./..."], "?   \ta\t[no test files]\nok  \tb\t0.1s", false),
            (&["go test"], "ok  \tb\t(cached)", true),
            (&["mvn test"], "[INFO] Tests run: 2, Failures: 0, Errors: 0, Skipped: 2", true),
            (&["cargo test"], "", false),
            (&["./shop-1f2e nothing"], "test result: ok. 0 passed; 0 failed; 3 filtered out", true),
            (&["./check"], "", false),
        ] {
            assert_eq!(conclude(commands, output).1, is_empty, "{commands:?}: {output}");
        }
        let mixed = conclude(&["cargo test", "ctest"], "test result: ok. 2 passed; 0 failed");
        assert_eq!(mixed, (vec!["ctest"], false));
    }
}
