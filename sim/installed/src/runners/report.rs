//! The final results of a user's test, and the selection of output lines that Reenact shows for each failure.

use std::collections::BTreeMap;

use harness::cases::{CaseOutcome, TestCase};

use super::{ResultsError, scripts::ScriptCases};
use crate::{facts::TestFailure, spec::secrets::Mask};

/// The number of lines in each of the two excerpts from a failed test's output: one around the failed case, and one at
/// the end.
const EXCERPT_LINES: usize = 40;

/// The number of lines by which an excerpt begins before the failed case. Some runners print a case's messages before
/// its name.
const LINES_BEFORE_CASE: usize = 10;

/// The number of characters that a report shows of each line of a test's output.
const LINE_CHARS_MAX: usize = 500;

/// The cases, failures and output of a user's test, after it exited or ran out of time.
#[derive(Default)]
pub struct TestReport {
    /// The outcome of every test case, or `None` if the runner does not report individual cases.
    pub cases: Option<Vec<TestCase>>,
    /// All failures. Hangs, crashes and failures of a whole program come before ordinary failed cases.
    pub failures: Vec<TestFailure>,
    /// Whether some cases may never have run, because a failure or an early exit stopped the runner.
    pub is_cut_short: bool,
    /// The reason why these results cannot be trusted, such as a malformed report file.
    pub problem: Option<ResultsError>,
    /// Whether the runners inside a script ran any case.
    pub script_cases: ScriptCases,
    /// A hash of the order in which the cases started.
    pub order_hash: u64,
    /// Whether pytest-xdist collected the cases, so that Reenact could not arrange them.
    pub has_workers: bool,
    /// Whether one of the test's programs was still running when the time was up.
    pub(super) has_hung: bool,
    /// The lines of output from each part of the test, which is a compiled test program or the user's whole command.
    pub(super) outputs: Vec<Vec<String>>,
    /// For each failure's fingerprint, the index in `outputs` of the part in which it occurred.
    pub(super) part_by_fingerprint: BTreeMap<String, usize>,
}

impl TestReport {
    /// Returns the number of test cases that were not skipped, or `None` if the runner does not report its cases.
    pub fn cases_run(&self) -> Option<usize> {
        let Some(cases) = &self.cases else { return self.script_cases.is_empty.then_some(0) };
        Some(cases.iter().filter(|case| case.outcome != CaseOutcome::Skipped).count())
    }

    /// Whether one of the test's programs was still running when the time was up.
    pub fn has_hung(&self) -> bool {
        self.has_hung
    }

    /// Masks secrets in the case names, fingerprints and messages, as a simulated run does. The test's output is left
    /// unchanged.
    pub fn hide_secrets(&mut self, mask: &Mask) {
        let part_by_fingerprint = std::mem::take(&mut self.part_by_fingerprint);
        self.part_by_fingerprint =
            part_by_fingerprint.into_iter().map(|(fingerprint, part)| (mask.hide(&fingerprint), part)).collect();

        for case in self.cases.iter_mut().flatten() {
            case.name = mask.hide(&case.name);
        }
        for failure in &mut self.failures {
            if let Some(name) = &mut failure.case {
                *name = mask.hide(name);
            }
            failure.site = mask.hide(&failure.site);
            failure.message = mask.hide(&failure.message);
        }
    }

    /// Returns the whole output of the test program in which `failure` occurred.
    pub fn output(&self, failure: &TestFailure) -> &[String] {
        self.part_by_fingerprint.get(&failure.fingerprint()).map_or(&[], |part| &self.outputs[*part])
    }

    /// Returns the last lines of the failed case's own output or, if it has none, of its test program's output.
    pub fn last_lines(&self, failure: &TestFailure) -> Vec<String> {
        let case_output: Vec<String> = failure.text.lines().map(str::to_owned).collect();
        let lines = if case_output.is_empty() { self.output(failure) } else { &case_output };
        lines[lines.len().saturating_sub(EXCERPT_LINES)..].iter().map(|line| clean_output_line(line)).collect()
    }

    /// Returns the lines of output to show the user for `failure`: those around the failed case, and the last ones.
    pub fn failure_excerpt(&self, failure: &TestFailure) -> Vec<String> {
        let output: Vec<&str> = self.output(failure).iter().map(String::as_str).collect();

        // Locate the case in the program's output by searching for the longest line of the case's own output.
        let longest_line = failure.text.lines().map(without_colours).max_by_key(String::len);
        let case_index =
            longest_line.as_ref().and_then(|longest| output.iter().position(|line| line.contains(longest.trim())));

        // Some runners put a case's output only in their report file.
        let is_only_in_report = longest_line.is_some() && case_index.is_none();
        let mut lines = if is_only_in_report { self.last_lines(failure) } else { Vec::new() };
        lines.extend(excerpt(&output, case_index));
        lines
    }
}

/// Shortens a test's output to the lines around the failed case at `case_index`, and the last lines. A note with the
/// number of omitted lines replaces each gap.
fn excerpt(lines: &[&str], case_index: Option<usize>) -> Vec<String> {
    let tail_start = lines.len().saturating_sub(EXCERPT_LINES);
    // The excerpt around the case must not overlap the last lines. Without a case, it ends where they begin.
    let latest_start = tail_start.saturating_sub(EXCERPT_LINES);
    let case_start = case_index.map_or(latest_start, |index| index.saturating_sub(LINES_BEFORE_CASE).min(latest_start));
    let case_end = (case_start + EXCERPT_LINES).min(tail_start);

    let mut selected = Vec::new();
    let mut previous_end = 0;
    for range in [case_start..case_end, tail_start..lines.len()] {
        let omitted = range.start - previous_end;
        if omitted > 0 {
            selected.push(format!("[{omitted} more; `replay --log info` shows all lines]"));
        }
        previous_end = range.end;
        selected.extend(lines[range].iter().map(|line| clean_output_line(line)));
    }
    selected
}

/// Prepares a line of a test's output for a report or a log. Removes colours and all control characters except tabs,
/// and cuts the line off after [`LINE_CHARS_MAX`] characters.
pub fn clean_output_line(line: &str) -> String {
    without_colours(line).chars().filter(|c| *c == '\t' || !c.is_control()).take(LINE_CHARS_MAX).collect()
}

/// Removes ANSI escape sequences, such as `ESC[1;31m`, from a line.
pub fn without_colours(line: &str) -> String {
    // Most lines have none, and the library is not optimised.
    if line.contains('\u{1b}') { anstream::adapter::strip_str(line).to_string() } else { line.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_output_shows_its_first_failure_and_its_end() {
        let lines: Vec<String> = (0..1000).map(|number| format!("\u{1b}[1;31m{number}\u{1b}[0m")).collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        let shown = excerpt(&lines, Some(500));
        assert!(shown[0].starts_with("[490 more") && shown[1] == "490" && shown[41].starts_with("[430 more"));
        assert_eq!((shown.len(), shown[42].as_str()), (82, "960"));
        assert_eq!(excerpt(&lines[..70], Some(69)).len(), 70);
    }
}
