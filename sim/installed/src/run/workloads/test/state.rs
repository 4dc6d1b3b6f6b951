//! Collects the output and the results of the user's test during a run, and turns them into a verdict.
//!
//! A test consists of one or more programs, such as one binary per Go package. Its *runner*, such as pytest, reports
//! the result of each case. This module also masks secrets in the output that goes into logs and reports.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use harness::{
    Plan,
    cases::{CaseOutcome, TestCase},
    event::{Text, wildcard},
    plan::Nanos,
    system::{KnownEntry, always_accepts, may_accept},
};
use machine::cluster::{HostId, ProgramId};
use serde::{Deserialize, Serialize};

use super::environment::{RESULTS_DIRECTORY, TestEnvironment};
use crate::{
    check::NO_CASE_RAN,
    facts::{Fact, ProcessStatus, TestFailure},
    run::{
        components::programs::Programs,
        state::{RunState, Stop, fail},
    },
    runners::{self, ResultCollector, TestCommands, TestReport, clean_output_line, python_frames},
    spec::{Installed, secrets::Mask, test},
};

/// One execution of the user's test in the simulation: its environment, its programs, and their results so far.
pub struct TestRun {
    environment: TestEnvironment,
    /// Hides the values of secret environment variables in the test's output.
    secrets: Mask,
    /// The test's programs that were started, in the order of the parts in its [`TestCommands`].
    programs: Vec<ProgramId>,
    results: ResultState,
    /// The exit status of the test as a whole: that of its first program that failed, or else 0. `None` until the
    /// results are collected, and if a program was still running then.
    exit_status: Option<ProcessStatus>,
    /// The fingerprints of the failures that did not stop the run, because the system file lists them in `known`.
    tolerated_fingerprints: Vec<String>,
    notes: TestNotes,
}

/// How far the collection of a test's results has come.
enum ResultState {
    NotStarted,
    /// The test is running, and its runner reports each case.
    Collecting(ResultCollector),
    /// The test exited or timed out, and its results are final. `late_output` is what it printed since, such as the
    /// thread stacks of a hung test.
    Collected {
        report: TestReport,
        late_output: Vec<String>,
    },
}

/// Details about a failed test that reports and later commands need to explain the failure. They are serialized with
/// the run's result, so the field names must not change.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TestNotes {
    /// The excerpt of the test's output that a report shows.
    pub lines: Vec<String>,
    /// The system calls that the test made, but that the simulated machine does not support.
    pub missing: BTreeSet<String>,
    /// Signs that the test's isolation from the host may have broken it: the error numbers that this may have caused,
    /// and the ports on which the test looked for a server that it had not started.
    pub barriers: (Vec<i32>, Vec<u16>),
    /// The simulated time of the test's last output before it exited or timed out.
    pub printed_ns: u64,
    /// The simulated time at which the last case started, or zero if that is unknown.
    pub last_case_ns: u64,
    /// The fingerprints of the cases that failed without a crash or a hang, if the runner ran all cases.
    pub failed_cases: Vec<String>,
    /// The simulated times of the first stalls between Python bytecodes, and of the delays after Python's calls.
    pub python_stalls_ns: Vec<u64>,
    /// If the test timed out, the distinct lines of the project at which Python's threads were, such as `bank.py:7`.
    pub python_lines: Vec<String>,
    /// If the test timed out, the simulated time of that, and the lines of its thread stacks.
    pub hang: Option<(u64, Vec<String>)>,
}

impl TestRun {
    /// Prepares to run the system file's test. `commands` are its compiled programs, if they are available. Call this
    /// before the machines are created, because it opens the project on the host.
    pub fn new(
        plan: &Plan<Installed>,
        commands: Option<&TestCommands>,
        bytecode: machine::Bytecode,
        survey: machine::Survey,
    ) -> io::Result<Self> {
        let system = &plan.setup;
        let config = system.test.as_ref().expect("the system file has a test");
        let parts = commands.iter().flat_map(|commands| &commands.parts);
        let command_lines: Vec<&str> = parts.map(|part| part.line.as_str()).collect();
        Ok(Self {
            environment: TestEnvironment::open(plan, config, &command_lines, bytecode, survey)?,
            secrets: Mask::for_system(system),
            programs: Vec::new(),
            results: ResultState::NotStarted,
            exit_status: None,
            tolerated_fingerprints: Vec::new(),
            notes: TestNotes::default(),
        })
    }

    pub fn environment(&self) -> &TestEnvironment {
        &self.environment
    }

    /// Copies the project to the simulated machine `host`, and sets up the directory in which the test runner, such as
    /// pytest, reports its results.
    pub fn prepare_machine(
        &mut self,
        run: &mut RunState<'_>,
        host: usize,
        commands: &TestCommands,
    ) -> Result<(), Stop> {
        self.environment.install(run, host)?;
        let config = run.system.test.as_ref().expect("the system file has a test");
        let results = ResultCollector::new(config, commands, &self.secrets);
        run.watches_all_output = results.needs_prompt_reads() && run.system.standalone_test().is_some();
        self.results = ResultState::Collecting(results);
        runners::prepare_results_directory(&results_directory(run, host), commands)
            .or_else(|error| fail("files", format!("cannot prepare the results: {error}")))
    }

    /// Records that the test's next program was started. Programs must start in the order of the parts in
    /// [`TestCommands`].
    pub fn record_start(&mut self, program: ProgramId) {
        if let ResultState::Collecting(results) = &mut self.results {
            results.start(self.programs.len());
        }
        self.programs.push(program);
    }

    /// Handles a line that one of the test's programs printed at the simulated time `at_ns`. Returns the lines to add
    /// to the machine's log, with secrets masked. They can differ from `line` if it is part of the runner's reporting.
    pub fn handle_line(&mut self, program: ProgramId, line: &str, at_ns: u64) -> Vec<String> {
        if !matches!(self.results, ResultState::Collected { .. }) {
            self.notes.printed_ns = at_ns;
        }
        let part = self.programs.iter().position(|started| *started == program).expect("the test has started it");
        match &mut self.results {
            ResultState::NotStarted => {}
            ResultState::Collecting(results) => {
                return results.push_line(part, line).iter().map(|line| self.secrets.hide(line)).collect();
            }
            ResultState::Collected { late_output, .. } => late_output.push(line.to_owned()),
        }
        vec![self.secrets.hide(line)]
    }

    /// Looks for runners among the commands that the test has executed since the last call.
    pub fn follow_processes(&mut self, run: &mut RunState<'_>) {
        let executions = run.cluster.take_executions();
        let ResultState::Collecting(results) = &mut self.results else { return };
        for execution in executions {
            results.add_execution(execution.pid, execution.parent_pid, &execution.words);
        }
        if results.has_tap_writes() && run.system.standalone_test().is_some() {
            run.cluster.follow_tap_writes();
        }
    }

    /// Returns whether the output has shown the start or the end of a case since the last call.
    pub fn take_case_boundary(&mut self) -> bool {
        let ResultState::Collecting(results) = &mut self.results else { return false };
        results.take_boundary()
    }

    /// Records that a program made a system call that the simulation does not support, if it runs on the same simulated
    /// machine as the test. That may explain a failure.
    pub fn record_unsupported_call(&mut self, host: usize, call: &str) {
        if self.environment.host() == Some(host) {
            self.notes.missing.insert(call.to_owned());
        }
    }

    /// Gathers the test's exit status and the runner's result files from the simulated machine `host`. Call this once
    /// all of the test's programs have exited, or its timeout has passed.
    pub fn collect_results(&mut self, run: &mut RunState<'_>, programs: &Programs, host: usize) {
        self.follow_processes(run);
        let statuses: Vec<Option<ProcessStatus>> =
            self.programs.iter().map(|program| programs.exit_status(*program).map(ProcessStatus::from)).collect();
        self.exit_status = combined_status(&statuses);
        self.notes.barriers = run.cluster.isolation_symptoms();
        self.notes.last_case_ns = run.cluster.last_case_start_ns();
        self.notes.python_stalls_ns = run.cluster.python_stall_times();

        self.results = match std::mem::replace(&mut self.results, ResultState::NotStarted) {
            ResultState::Collecting(mut results) => {
                for (part, status) in statuses.into_iter().enumerate() {
                    if let Some(status) = status {
                        results.end(part, status);
                    }
                }
                let files = runners::read_result_files(&results_directory(run, host));
                let timeout = run.system.test.as_ref().map_or(Nanos::ZERO, |config| config.timeout);
                let report = results.conclude(&files, &format!("{timeout} of simulated time"));
                ResultState::Collected { report, late_output: Vec::new() }
            }
            unchanged => unchanged,
        };
    }

    /// Takes the lines that the test printed after its results were collected, such as the thread stacks that a hung
    /// runtime prints on a signal.
    pub fn take_late_output(&mut self) -> Vec<String> {
        match &mut self.results {
            ResultState::Collected { late_output, .. } => std::mem::take(late_output),
            ResultState::NotStarted | ResultState::Collecting(_) => Vec::new(),
        }
    }

    /// Saves, for the report, the simulated time at which the test timed out, and the lines of its thread stacks.
    pub fn record_hang(&mut self, at_ns: u64, stacks: &[String]) {
        let stacks = stacks.iter().map(|line| self.secrets.hide(&clean_output_line(line))).collect();
        self.notes.hang = Some((at_ns, stacks));
    }

    /// Saves the innermost line in the project of each thread in a stack dump from Python. The main thread, which
    /// comes last, is left out if it only waits in a library, unless no other thread is in the project.
    pub fn record_python_lines(&mut self, dump: &str) {
        let Some(project) = self.environment.directory() else { return };
        let project_line = |frame: &str| python_frames::project_line(frame, project);
        let mut lines = BTreeSet::new();
        for (index, thread) in dump.rsplit("\n\n").enumerate() {
            let frames_max = if index == 0 { 1 } else { usize::MAX };
            lines.extend(thread.lines().skip(1).take(frames_max).find_map(project_line));
        }
        if lines.is_empty() {
            lines.extend(dump.lines().find_map(project_line));
        }
        self.notes.python_lines = lines.iter().map(|line| self.secrets.hide(line)).collect();
    }

    /// Builds the event that tells the checkers whether the test passed, and lists its failures. The first of them
    /// becomes the run's verdict. Stops the run without a verdict if the results are incomplete, or if no case ran.
    pub fn verdict(&mut self, config: &test::Test, known: &[KnownEntry]) -> Result<Fact, Stop> {
        let report = self.report().expect("the test has concluded");
        if let Some(problem) = report.problem.as_ref().filter(|_| self.exit_status.is_some()) {
            return fail("test-results", format!("the results of the test are incomplete, because {problem}"));
        }
        let mut failures = report.failures.clone();
        if failures.is_empty() && self.case_count() == Some(0) {
            let remedy = if config.results.is_some() {
                "correct its filter, or `results`"
            } else if self.idle_runners().contains(&runners::GO_TEST) {
                "correct its filter, or add `-count=1` if Go has cached its result"
            } else {
                "correct its filter"
            };
            return fail(NO_CASE_RAN, format!("the test has run no case, so it proves nothing; {remedy}"));
        }

        // A comparison with an unsimulated run showed that these failures come from the simulator's differences from
        // Linux. They are not the test's fault.
        let is_caused_by_simulation = |failure: &TestFailure| {
            config.baseline_differences.iter().any(|pattern| wildcard::matches(pattern, &failure.fingerprint()))
        };
        failures.retain(|failure| !is_caused_by_simulation(failure));
        // New failures come first, so that a known one cannot hide them.
        failures.sort_by_cached_key(|failure| {
            let fingerprint = failure.fingerprint();
            let masked = self.secrets.hide(&fingerprint);
            (may_accept(known, &fingerprint) || may_accept(known, &masked), masked != config.rerun.failure)
        });
        self.remove_known_failures(&mut failures, known);
        self.remove_timing_assumptions(&mut failures, config);

        let status = self.exit_status.unwrap_or_default();
        let Some(first) = failures.first() else {
            return Ok(Fact::TestEnded { failure: Text::from(""), site: String::new(), status, failures });
        };
        self.notes.lines = self.output_excerpt(first);
        for failure in &mut failures {
            failure.message = self.secrets.hide(&failure.message);
            failure.text = self.secrets.hide(&failure.text);
            failure.site = self.secrets.hide(&failure.site);
        }
        let first = &failures[0];
        Ok(Fact::TestEnded { failure: Text::from(&first.message[..]), site: first.site.clone(), status, failures })
    }

    /// Returns the lines of the test's output that the report of `failure` shows, with secrets masked.
    fn output_excerpt(&self, failure: &TestFailure) -> Vec<String> {
        let lines = self.report().map(|report| report.failure_excerpt(failure)).unwrap_or_default();
        lines.iter().map(|line| self.secrets.hide(line)).collect()
    }

    /// Removes the failures that the system file lists in `known`, so that the run can still pass. It does so only if
    /// some case passed, and no failure stopped the test runner early. Otherwise the run tested too little, so the
    /// known failure stays and ends it.
    fn remove_known_failures(&mut self, failures: &mut Vec<TestFailure>, known: &[KnownEntry]) {
        let ResultState::Collected { report, .. } = &self.results else { return };
        let has_passed_case = report.cases.iter().flatten().any(|case| case.outcome == CaseOutcome::Passed);
        if has_passed_case && !report.is_cut_short {
            // An entry that names a cause matches only some runs, and only the harness knows which. So its failures
            // stay in the list.
            // An exact entry has the fingerprint as reports show it.
            let is_known = |name: &str| always_accepts(known, name) || always_accepts(known, &self.secrets.hide(name));
            let tolerated = failures.extract_if(.., |failure| is_known(&failure.fingerprint()));
            self.tolerated_fingerprints = tolerated.map(|failure| failure.fingerprint()).collect();
        }
    }

    /// Removes the failures that experiments have shown to be timing assumptions, and notes which others could be. A
    /// failure that kept other cases from running is never tolerated.
    fn remove_timing_assumptions(&mut self, failures: &mut Vec<TestFailure>, config: &test::Test) {
        if !matches!(&self.results, ResultState::Collected { report, .. } if !report.is_cut_short) {
            return;
        }
        let tolerated = failures.extract_if(.., |failure| config.timing_assumptions.contains(&failure.fingerprint()));
        self.tolerated_fingerprints.extend(tolerated.map(|failure| failure.fingerprint()));
        let failed_cases = failures.iter().filter(|failure| failure.is_ordinary_case_failure());
        self.notes.failed_cases = failed_cases.map(|failure| self.secrets.hide(&failure.fingerprint())).collect();
    }

    /// The final results, once they are collected from the runner.
    pub fn report(&self) -> Option<&TestReport> {
        let ResultState::Collected { report, .. } = &self.results else { return None };
        Some(report)
    }

    /// The names of the runners inside the test's script that ran no case.
    pub fn idle_runners(&self) -> Vec<&'static str> {
        self.report().map(|report| report.script_cases.idle_runners.clone()).unwrap_or_default()
    }

    /// The fingerprints of the test failures that did not stop the run, because the system file lists them in `known`.
    pub fn tolerated_fingerprints(&self) -> &[String] {
        &self.tolerated_fingerprints
    }

    /// The number of test cases that ran, or `None` if neither the runner nor the output says so.
    pub fn case_count(&self) -> Option<u64> {
        self.report()?.cases_run().map(|count| count as u64)
    }

    /// The test cases with their outcomes, once the results are collected and if the runner reported any.
    pub fn cases(&self) -> Option<Vec<TestCase>> {
        let ResultState::Collected { report, .. } = &self.results else { return None };
        report.cases.clone()
    }

    /// The details that reports need to explain a failure of the test, or `None` if the run never got to the test.
    pub fn notes(&self) -> Option<TestNotes> {
        self.environment.host().map(|_| self.notes.clone())
    }
}

/// Combines the exit statuses of a test's programs into one: the first that is not 0, or else 0. Returns `None` if any
/// program is still running.
fn combined_status(statuses: &[Option<ProcessStatus>]) -> Option<ProcessStatus> {
    if statuses.contains(&None) {
        return None;
    }
    let first_failure = statuses.iter().flatten().find(|status| status.code != Some(0));
    Some(first_failure.copied().unwrap_or(ProcessStatus { code: Some(0), signal: None }))
}

/// Returns the path at which the harness can access the directory for the runner's results on the simulated machine
/// `host`.
fn results_directory(run: &RunState<'_>, host: usize) -> PathBuf {
    run.cluster.real_path(host as HostId, Path::new(RESULTS_DIRECTORY)).expect("it is on the disk")
}
