//! Collects a test's output and exit statuses while it runs, and then decides what failed.
//!
//! Every failed case, hang and crash is a separate failure, so a case that is known to fail cannot hide the others.
//!
//! A failed case counts even with exit status 0, because a pipe or a script can lose the runner's status. That status
//! only clears a case whose failure the runner expected.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use harness::{
    cases::{CaseOutcome, TestCase},
    system::{KnownEntry, always_accepts},
};

use super::{
    HOOK_EVENTS_FILE, REPORTS_DIRECTORY, Runner, TAP_IN_OUTPUT, TestCommands, TestPart, TestReport, cases::Cases,
    junit, lines, scripts::ScriptRunners, summaries, tap, without_colours,
};
use crate::{
    facts::{ProcessStatus, TestFailure, TestFailureKind, frozen},
    log_tail::{self, LogTail},
    spec::{secrets::Mask, test::Test},
};

/// The lowest exit status with which a shell reports that it could not start a program, or that a signal killed it.
const SHELL_ERROR_STATUS_MIN: i32 = 126;

/// The file name to pass for TAP results that belong to no particular test file, so that their cases get no prefix.
const NO_TEST_FILE: &str = "";

/// The contents of the files that a test runner wrote to the results directory, by their relative paths.
pub type ResultFiles = BTreeMap<PathBuf, String>;

/// The reason why the results of a user's test cannot be trusted, so that it counts as neither a pass nor a failure.
#[derive(Debug, thiserror::Error)]
pub enum ResultsError {
    #[error("its report is no valid XML: {0}")]
    InvalidXml(#[from] junit::XmlError),
    #[error(
        "its command exits with status 0 although the output shows a failure of {runner}; remove the pipe or the \
         script that hides the runner's status, or name its reports with `--results`"
    )]
    HiddenFailure { runner: &'static str },
    #[error("the output shows that a case of {runner} passes only on a retry; name its reports with `--results`")]
    HiddenRetry { runner: &'static str },
    #[error("its runner exits with status 0 in the middle of `{case}`")]
    UnfinishedCase { case: String },
}

/// Collects the output and the exit status of each part of a running test, and finally turns them into a
/// [`TestReport`].
pub struct ResultCollector {
    runner: &'static Runner,
    /// Whether the test prints its results as TAP to its output.
    has_tap_output: bool,
    /// Whether the report files that the user named may be TAP, which then grows with each case.
    may_have_tap_files: bool,
    script_runners: ScriptRunners,
    /// Whether a line has started or ended a case since [`Self::take_boundary`] was called.
    has_boundary: bool,
    /// One entry for each part of the [`TestCommands`], in the same order.
    parts: Vec<PartState>,
}

/// The results so far of one part of a test, which is a compiled test program or the user's whole command.
#[derive(Default)]
struct PartState {
    cases: Cases,
    /// Whether the program reports no cases, and so counts as a single case that passes on exit status 0.
    is_single_case: bool,
    has_started: bool,
    /// See [`TestPart::source`].
    source: Option<String>,
    /// `None` until the program exits. If it is still `None` at the end, a program that started has hung.
    exit_status: Option<ProcessStatus>,
    /// The lines of output, as the user sees them.
    output: Vec<String>,
    mask: Mask,
    /// Whether the TAP results bailed out, or differ in number from what they announced. This covers only TAP that
    /// belongs to no particular test file.
    has_incomplete_tap: bool,
}

impl ResultCollector {
    /// Creates a collector for `test`, which runs as the given `commands`.
    pub fn new(test: &Test, commands: &TestCommands, mask: &Mask) -> Self {
        let (runner, _) = Runner::detect(test);
        let parts = commands
            .parts
            .iter()
            .map(|part| PartState { mask: mask.clone(), ..PartState::new(part, runner) })
            .collect();
        let has_tap_output = runner.ignores_status && test.results.as_deref() == Some(TAP_IN_OUTPUT);
        let names_files = |pattern: &str| pattern != TAP_IN_OUTPUT && !pattern.ends_with(".xml");
        Self {
            runner,
            has_tap_output,
            may_have_tap_files: runner.ignores_status && test.results.as_deref().is_some_and(names_files),
            script_runners: ScriptRunners::default(),
            has_boundary: false,
            parts,
        }
    }

    /// Whether the output must reach [`Self::push_line`] before the test continues.
    pub fn needs_prompt_reads(&self) -> bool {
        self.has_tap_output || self.runner.needs_prompt_reads
    }

    /// Whether the test writes TAP that does not appear in its output at once.
    pub fn has_tap_writes(&self) -> bool {
        self.runner.has_tap_writes || self.may_have_tap_files || self.script_runners.has_tap_writers()
    }

    /// Notes that the process `pid` executes the command `words`. It matters unless the command itself is a runner that
    /// always reports its cases.
    pub fn add_execution(&mut self, pid: u32, parent_pid: u32, words: &[String]) {
        if self.runner.is_script() || self.runner.ignores_status {
            self.script_runners.add_execution(pid, parent_pid, words);
        }
    }

    /// Returns whether a line has started or ended a case since the last call.
    pub fn take_boundary(&mut self) -> bool {
        std::mem::take(&mut self.has_boundary)
    }

    /// Notes that the test program or command with index `part` started. From here on, it counts as hanging unless it
    /// exits.
    pub fn start(&mut self, part: usize) {
        self.parts[part].has_started = true;
    }

    /// Parses a line that the test program or command with index `part` printed. Returns the lines to show the user in
    /// its place, which may be none if it was meant only for Reenact.
    pub fn push_line(&mut self, part: usize, line: &str) -> &[String] {
        let PartState { cases, output, is_single_case, .. } = &mut self.parts[part];
        let parse_line = if *is_single_case { lines::pass_through } else { self.runner.parse_line };
        let old_len = output.len();
        let line = without_colours(line);
        if let Some(text) = parse_line(cases, &line) {
            output.extend(text.split('\n').map(str::to_owned));
        }
        self.has_boundary |= cases.take_boundary() || self.has_tap_output && tap::is_result(&line);
        self.has_boundary |= self.script_runners.push_line(&line);
        &output[old_len..]
    }

    /// Notes that the test program or command with index `part` exited with `status`.
    pub fn end(&mut self, part: usize, status: ProcessStatus) {
        self.parts[part].exit_status = Some(status);
    }

    /// Parses the `files` from the results directory, and decides what failed. Call this when all parts have exited or
    /// the time is up. `time_limit` describes that time, for the message about a hang.
    pub fn conclude(mut self, files: &ResultFiles, time_limit: &str) -> TestReport {
        let problem = self.parse_files(files).err();
        self.separate_equal_names();
        let has_hung = self.parts.iter().any(|part| part.has_started && part.exit_status.is_none());
        let mut report = TestReport { problem, has_hung, ..TestReport::default() };

        let runner = self.runner;
        let mut outcomes = BTreeMap::new();
        let mut has_reported_cases = false;
        for (index, mut part) in self.parts.into_iter().enumerate() {
            let failures = if part.has_started { part.collect_failures(runner, time_limit) } else { Vec::new() };
            part.merge_outcomes_into(&mut outcomes, runner);
            has_reported_cases |= part.reports_cases(runner);
            report.order_hash = report.order_hash.rotate_left(1) ^ part.cases.order_hash;
            report.has_workers |= part.cases.has_workers;
            if !runner.always_reports {
                report.script_cases = self.script_runners.conclude(&part.output);
            }

            report.is_cut_short |= part.may_have_skipped_cases(runner, &failures);
            if failures.is_empty() && report.problem.is_none() {
                report.problem = part.reason_to_distrust_pass(runner);
            }

            report.part_by_fingerprint.extend(failures.iter().map(|failure| (failure.fingerprint(), index)));
            report.failures.extend(failures);
            report.outputs.push(part.output);
        }

        report.failures.sort_by_key(TestFailure::is_ordinary_case_failure);
        if has_reported_cases {
            report.cases = Some(outcomes.iter().map(|(name, outcome)| TestCase::new(name, *outcome)).collect());
        }
        report
    }

    /// Adds the source file to the name of a case that two programs have, such as a package's library and binary.
    fn separate_equal_names(&mut self) {
        let mut counts = BTreeMap::<String, usize>::new();
        for name in self.parts.iter().flat_map(|part| part.cases.outcomes.keys()) {
            *counts.entry(name.clone()).or_default() += 1;
        }
        counts.retain(|_, count| *count > 1);
        for PartState { cases, source, .. } in &mut self.parts {
            let Some(source) = source else { continue };
            for name in counts.keys() {
                cases.rename(name, &format!("{name} ({source})"));
            }
        }
    }

    /// Adds the cases from the events of Reenact's runner plugins, from TAP in the output, and from report files. Does
    /// nothing for a test that runs as several compiled programs, because only a single command produces these.
    fn parse_files(&mut self, files: &ResultFiles) -> Result<(), ResultsError> {
        let [part] = &mut self.parts[..] else { return Ok(()) };
        let hook_events = files.get(Path::new(HOOK_EVENTS_FILE)).map_or("", String::as_str);
        for line in hook_events.lines() {
            lines::parse_hook_event(&mut part.cases, line);
        }

        if self.has_tap_output {
            part.has_incomplete_tap = !tap::parse(&mut part.cases, NO_TEST_FILE, &part.output.join("\n"));
        }

        for (path, contents) in files {
            let Ok(path) = path.strip_prefix(REPORTS_DIRECTORY) else { continue };
            if contents.trim_start().starts_with('<') {
                junit::parse(&mut part.cases, contents)?;
            } else {
                part.parse_tap_report(&path.to_string_lossy(), contents);
            }
        }
        Ok(())
    }
}

impl PartState {
    fn new(part: &TestPart, runner: &Runner) -> Self {
        let mut cases = Cases::default();
        cases.program.clone_from(&part.name);
        // A script that calls several runners may well stop after one that failed.
        cases.is_cut_short =
            runner.is_script() || part.line.split([' ', '=']).any(|word| runner.fail_fast_options.contains(&word));
        Self { cases, is_single_case: !part.has_cases, source: part.source.clone(), ..Self::default() }
    }

    /// Adds the cases from the TAP report at `path`, relative to the reports directory, and notes if it is incomplete.
    fn parse_tap_report(&mut self, path: &str, contents: &str) {
        // Reports that Reenact concatenated are in a dot file, and belong to no particular test file.
        if path.is_empty() || path.starts_with('.') {
            self.has_incomplete_tap |= !tap::parse(&mut self.cases, NO_TEST_FILE, contents);
            return;
        }

        // prove stores each test file's output under that file's name. If it is incomplete, the file never finished.
        let is_complete =
            tap::parse(&mut self.cases, path, contents) && contents.lines().any(|line| line.starts_with("1.."));
        if !is_complete {
            self.cases.start(path);
        }
    }

    /// Whether the program exited with status 0.
    fn has_succeeded(&self) -> bool {
        self.exit_status.is_some_and(|status| status.code == Some(0))
    }

    /// Whether failures that the runner expected do not count. That requires exit status 0, from a runner whose status
    /// is trusted.
    fn accepts_resolved_failures(&self, runner: &Runner) -> bool {
        self.has_succeeded() && !runner.ignores_status
    }

    /// Whether the runner reported individual cases for this test program or command, so that an empty list means that
    /// none ran.
    fn reports_cases(&self, runner: &Runner) -> bool {
        runner.always_reports || self.cases.has_hook_reported
    }

    /// Returns the first case that never ended, provided that the runner normally reports the end of each case.
    fn unfinished_case(&self, runner: &Runner) -> Option<&str> {
        if runner.reports_ends { self.cases.running().first().copied() } else { None }
    }

    /// Adds the outcomes of this test program's cases to the `outcomes` of the whole test. Each case keeps its worst
    /// outcome. A failure that the runner accepted becomes `Tolerated`.
    fn merge_outcomes_into(&self, outcomes: &mut BTreeMap<String, CaseOutcome>, runner: &Runner) {
        let accepts_resolved_failures = self.accepts_resolved_failures(runner);
        for (name, outcome) in &self.cases.outcomes {
            let is_tolerated =
                *outcome == CaseOutcome::Failed && accepts_resolved_failures && !self.cases.is_unresolved(name);
            let outcome = if is_tolerated { CaseOutcome::Tolerated } else { *outcome };
            let worst = outcomes.entry(name.clone()).or_insert(outcome);
            *worst = outcome.max(*worst);
        }
    }

    /// Whether some of this test program's cases may never have run, because one of its `failures` stopped the runner,
    /// or because the runner exited with status 0 in the middle of a case.
    fn may_have_skipped_cases(&self, runner: &Runner, failures: &[TestFailure]) -> bool {
        let runner_continued = |failure: &TestFailure| {
            failure.is_ordinary_case_failure()
                || failure.case.as_ref().is_some_and(|name| self.cases.abnormal_exits.contains_key(name))
        };
        let stopped_at_failure = failures.iter().any(|failure| self.cases.is_cut_short || !runner_continued(failure));
        stopped_at_failure || (self.accepts_resolved_failures(runner) && self.unfinished_case(runner).is_some())
    }

    /// For a test program or command without failures, returns the reason why it still cannot count as a pass: its
    /// output shows a failed runner, or one of its cases never ended.
    fn reason_to_distrust_pass(&self, runner: &Runner) -> Option<ResultsError> {
        // A script may call other runners, whose cases Reenact does not see.
        let may_miss_cases = runner.is_script() || !self.reports_cases(runner);
        if may_miss_cases
            && self.has_succeeded()
            && let Some(problem) = self.output.iter().find_map(|line| summaries::detect_hidden_failure(line))
        {
            return Some(problem);
        }
        self.unfinished_case(runner).map(|name| ResultsError::UnfinishedCase { case: name.to_owned() })
    }

    /// Returns all failures of a test program or command that started: its failed cases, followed by any hang, crash or
    /// unexplained exit status. Cases that hung or crashed are also recorded as failed.
    fn collect_failures(&mut self, runner: &Runner, time_limit: &str) -> Vec<TestFailure> {
        if self.is_single_case {
            let program = self.cases.program.clone();
            match self.exit_status {
                Some(_) if self.has_succeeded() => self.cases.record_outcome(&program, CaseOutcome::Passed),
                Some(_) => self.cases.record_outcome(&program, CaseOutcome::Failed),
                None => self.cases.start(&program),
            }
        }

        let accepts_resolved_failures = self.accepts_resolved_failures(runner);
        let mut failed_cases = self.cases.failed();
        if accepts_resolved_failures {
            failed_cases.retain(|name| self.cases.is_unresolved(name));
        }
        let mut failures = Vec::new();
        for name in &failed_cases {
            let kind = self.cases.abnormal_exits.get(*name).copied().unwrap_or(TestFailureKind::Fails);
            failures.push(self.case_failure(kind, name));
        }
        if accepts_resolved_failures {
            return failures;
        }

        match self.exit_status {
            Some(status) if !self.cases.has_timed_out => {
                if let Some(failure) = self.exit_failure(runner, status, &failed_cases) {
                    failures.push(failure);
                }
            }
            _ => failures.extend(self.hang_failures(time_limit)),
        }

        for name in failures.iter().filter_map(|failure| failure.case.as_ref()) {
            self.cases.record_outcome(name, CaseOutcome::Failed);
        }
        failures
    }

    /// Returns the failures of a test program or command that ran out of time: a hang for each running case or, if none
    /// is known, a timeout of the whole program.
    fn hang_failures(&self, time_limit: &str) -> Vec<TestFailure> {
        let running = self.cases.running();
        if running.is_empty() {
            return vec![self.program_failure(frozen::TEST_TIMEOUT, &format!("has not ended after {time_limit}"))];
        }
        running.iter().map(|name| self.case_failure(TestFailureKind::Hangs, name)).collect()
    }

    /// Returns an additional failure if a test program or command exited in a way that its `failed_cases` do not
    /// account for: in the middle of a case, with incomplete TAP, or with an unexpected status.
    fn exit_failure(&self, runner: &Runner, status: ProcessStatus, failed_cases: &[&str]) -> Option<TestFailure> {
        let mut interrupted = self.cases.running();
        interrupted.retain(|name| !failed_cases.contains(name));

        let failure = match (interrupted.as_slice(), status.code) {
            ([], _) if self.has_incomplete_tap => {
                self.program_failure(frozen::TEST_EXIT, "ends before its plan in TAP is complete")
            }
            ([], _) if self.is_status_expected(runner, status, !failed_cases.is_empty()) => return None,
            // Blame a case only if it ran alone. If several were running, any of them may have caused the exit.
            ([name], _) => self.case_failure(TestFailureKind::Crashes, name),
            (_, Some(code)) => self.program_failure(frozen::TEST_EXIT, &format!("exits with status {code}")),
            (_, None) => self.program_failure(frozen::TEST_SIGNAL, "is ended by a signal"),
        };
        Some(failure)
    }

    /// Whether the exit status is expected, and so is not reported as a separate failure. That holds for 0, and for the
    /// runner's normal way to say that cases failed or that there were none. For a program that counts as a single
    /// case, the status is already that case's outcome.
    fn is_status_expected(&self, runner: &Runner, status: ProcessStatus, has_failed_cases: bool) -> bool {
        match status.code {
            _ if self.is_single_case => true,
            None => false,
            Some(0) => true,
            Some(code) if !has_failed_cases => {
                let ran_no_case = self.cases.outcomes.values().all(|outcome| *outcome == CaseOutcome::Skipped);
                runner.no_cases_statuses.contains(&code) && ran_no_case && self.reports_cases(runner)
            }
            Some(code) if runner.failure_statuses.is_empty() => code < SHELL_ERROR_STATUS_MIN,
            Some(code) => runner.failure_statuses.contains(&code),
        }
    }

    /// Builds the failure for the test case `name`, which failed, hung or crashed as `kind` says.
    fn case_failure(&self, kind: TestFailureKind, name: &str) -> TestFailure {
        // A group needs a distinct fingerprint. Otherwise, listing its failure as `known` would also accept the
        // failures of the cases in it.
        let site = if kind == TestFailureKind::Fails && self.cases.is_group(name) {
            frozen::whole_group(name)
        } else {
            name.to_owned()
        };
        let mut failure = TestFailure {
            way: kind,
            case: Some(name.to_owned()),
            site,
            message: format!("`{name}` {}", kind.as_str()),
            text: self.cases.output(name).to_owned(),
        };
        // A corpus matches `known` against fingerprints alone, so they must say where a name misleads.
        for other in self.cases.nesting.false_parents(name) {
            let entry = KnownEntry::parse(&TestFailure { site: other.to_owned(), ..failure.clone() }.fingerprint());
            if always_accepts(&[entry], &failure.fingerprint()) {
                failure.site += &frozen::not_part_of(other);
            }
        }
        failure
    }

    /// Builds a failure of the test program as a whole. `kind` is `exit`, `signal` or `timeout`, and goes into the
    /// fingerprint. `description` completes the message, as in `exits with status 3`.
    fn program_failure(&self, kind: &str, description: &str) -> TestFailure {
        let program = &self.cases.program;
        let (site, subject) = match program.as_str() {
            "" if kind == frozen::TEST_TIMEOUT => (kind.to_owned(), "the test".to_owned()),
            "" => (site_outside_cases(kind, &self.output, &self.mask), "the test".to_owned()),
            _ => (format!("{kind}: {program}"), format!("the test program `{program}`")),
        };
        let message = format!("{subject} {description}");
        TestFailure { way: TestFailureKind::Fails, case: None, site, message, text: String::new() }
    }
}

/// Returns the last part of the fingerprint for a test that failed outside any case. It consists of `kind`, such as
/// `exit`, and of the error line in the test's `output`, if there is one, without the words that vary between runs.
fn site_outside_cases(kind: &str, output: &[String], mask: &Mask) -> String {
    let tail = LogTail::from_lines(output.iter().map(String::as_str));
    let error = mask.with_stand_ins(&tail.error_line().unwrap_or_default());
    format!("{kind}{}", log_tail::fingerprint_clauses(&error))
}

/// Reads the report files, and the events of Reenact's runner plugins, from a test's results `directory`. Files that
/// cannot be read are skipped.
pub fn read_result_files(directory: &Path) -> ResultFiles {
    let read = |path: PathBuf| {
        let contents = text_files::decode_lossy(&fs::read(&path).ok()?);
        Some((path.strip_prefix(directory).ok()?.to_owned(), contents))
    };
    let mut paths = list_files(&directory.join(REPORTS_DIRECTORY));
    paths.push(directory.join(HOOK_EVENTS_FILE));
    paths.into_iter().filter_map(read).collect()
}

/// Lists the regular files in `directory` and its subdirectories. Symbolic links and unreadable entries are skipped.
fn list_files(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let mut files = Vec::new();
    for entry in entries.flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => files.extend(list_files(&entry.path())),
            Ok(kind) if kind.is_file() => files.push(entry.path()),
            _ => {}
        }
    }
    files
}
