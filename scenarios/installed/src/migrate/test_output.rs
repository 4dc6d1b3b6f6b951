//! Guesses a test's failures from its output, for a `[test]` table without the `surroundings` key.
//!
//! Such a table may have been written for release 0.5.0 or earlier, which did not ask runners for results. Its `known`
//! entries and the fingerprints in its saved plans use the names that these guesses produce, so they must not change.

use std::collections::BTreeSet;

use harness::plan::Nanos;

use crate::{
    facts::{ProcessStatus, TestFailure, TestFailureKind, frozen},
    log_tail::{cases_run, failed_cases},
    runners::{ResultsError, detect_hidden_failure, excerpt, site_outside_cases, without_colours},
};

/// Everything that a test printed, kept in order to guess its failed cases when the runner is not asked for results.
#[derive(Default)]
pub struct RawOutput {
    /// The lines, without colour codes, and with tabs replaced by spaces.
    lines: Vec<String>,
    /// Set if some line was a test runner's summary of a failure. Exit status 0 cannot be trusted then.
    pub hidden_failure: Option<ResultsError>,
}

impl RawOutput {
    /// Appends a line of the test's output, and checks whether it is the summary of a runner that failed.
    pub fn add_line(&mut self, line: &str) {
        let line = without_colours(line);
        if self.hidden_failure.is_none() {
            self.hidden_failure = detect_hidden_failure(&line);
        }
        self.lines.push(line.replace('\t', "    "));
    }

    fn lines(&self) -> Vec<&str> {
        self.lines.iter().map(String::as_str).collect()
    }

    /// The number of test cases that ran, if the output says so.
    pub fn case_count(&self) -> Option<u64> {
        cases_run(&self.lines())
    }

    /// Returns one failure for each test case that the output names as failed. It adds one for the test as a whole if
    /// the failed cases do not explain how it ended. `exit_status` is `None` if the test timed out. Exit status 0 gives
    /// no failures.
    pub fn guess_failures(&self, exit_status: Option<ProcessStatus>, timeout: Nanos) -> Vec<TestFailure> {
        // `site_prefix` goes into the fingerprint, and `outcome` into the message.
        let (site_prefix, outcome) = match exit_status.map(|status| status.code) {
            Some(Some(0)) => return Vec::new(),
            Some(Some(code)) => (frozen::TEST_EXIT, format!("exits with status {code}")),
            Some(None) => (frozen::TEST_SIGNAL, "is ended by a signal".to_owned()),
            None => (frozen::TEST_TIMEOUT, format!("has not ended after {timeout} of simulated time")),
        };
        let failure =
            |case, site, message| TestFailure { way: TestFailureKind::Fails, case, site, message, text: String::new() };

        let mut failures = Vec::new();
        let mut seen_cases = BTreeSet::new();
        for (name, _) in failed_cases(&self.lines()) {
            if seen_cases.insert(name.clone()) {
                let message = format!("`{name}` fails, and the test {outcome}");
                failures.push(failure(Some(name.clone()), name, message));
            }
        }

        // A failed case explains an exit status, but neither a hang nor a signal.
        let has_exit_code = exit_status.is_some_and(|status| status.code.is_some());
        if failures.is_empty() || !has_exit_code {
            let site =
                if failures.is_empty() { site_outside_cases(site_prefix, &self.lines) } else { site_prefix.to_owned() };
            failures.push(failure(None, site, format!("the test {outcome}")));
        }
        failures
    }

    /// Returns the part of the output that the report of `failure` shows: the lines around its case, and the last ones.
    pub fn excerpt_for(&self, failure: &TestFailure) -> Vec<String> {
        let lines = self.lines();
        let case = failed_cases(&lines).into_iter().find(|(name, _)| Some(name) == failure.case.as_ref());
        excerpt(&lines, case.map(|(_, line_index)| line_index))
    }
}
