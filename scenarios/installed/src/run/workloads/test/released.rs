//! Guesses the failures of a test from its output, for a table `[test]` without the key `surroundings`.
//!
//! The entries of `known` in such a file have the names that these guesses give, and its plans have the same
//! fingerprints.

use std::collections::BTreeSet;

use harness::plan::Nanos;

use crate::{
    facts::{Status, TestFailure, Way, frozen},
    last_words::{cases_run, failed_cases},
    runners::{ResultsError, excerpt, lost_failure, whole_site, without_colours},
};

/// The output of the test.
#[derive(Default)]
pub struct Output {
    lines: Vec<String>,
    /// The reason to distrust exit status 0, if a line was the summary of a failed runner.
    pub lost_failure: Option<ResultsError>,
}

impl Output {
    pub fn add(&mut self, line: &str) {
        let line = without_colours(line);
        if self.lost_failure.is_none() {
            self.lost_failure = lost_failure(&line);
        }
        self.lines.push(line.replace('\t', "    "));
    }

    fn lines(&self) -> Vec<&str> {
        self.lines.iter().map(String::as_str).collect()
    }

    /// The number of cases that have run, if the output says it.
    pub fn count(&self) -> Option<u64> {
        cases_run(&self.lines())
    }

    /// Returns the failures of a test that has ended in this way, or not at all.
    pub fn failures(&self, ended: Option<Status>, timeout: Nanos) -> Vec<TestFailure> {
        let (kind, how) = match ended.map(|status| status.code) {
            Some(Some(0)) => return Vec::new(),
            Some(Some(code)) => (frozen::TEST_EXIT, format!("exits with status {code}")),
            Some(None) => (frozen::TEST_SIGNAL, "is ended by a signal".to_owned()),
            None => (frozen::TEST_TIMEOUT, format!("has not ended after {timeout} of simulated time")),
        };
        let failure = |case, site, message| TestFailure { way: Way::Fails, case, site, message, text: String::new() };
        let mut seen = BTreeSet::new();
        let names =
            failed_cases(&self.lines()).into_iter().map(|(name, _)| name).filter(|name| seen.insert(name.clone()));
        let of_case =
            |name: String| failure(Some(name.clone()), name.clone(), format!("`{name}` fails, and the test {how}"));
        let mut all = Vec::from_iter(names.map(of_case));
        // A failed case explains an exit status, but neither a hang nor a signal.
        if all.is_empty() || kind != frozen::TEST_EXIT {
            let site = if all.is_empty() { whole_site(kind, &self.lines) } else { kind.to_owned() };
            all.push(failure(None, site, format!("the test {how}")));
        }
        all
    }

    /// The lines that the report of a failure shows.
    pub fn shown(&self, failure: &TestFailure) -> Vec<String> {
        let lines = self.lines();
        let case = failed_cases(&lines).into_iter().find(|(name, _)| Some(name) == failure.case.as_ref());
        excerpt(&lines, case.map(|(_, at)| at))
    }
}
