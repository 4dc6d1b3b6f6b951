//! The results of the individual test cases in a user's test suite, as its test runner (such as pytest) reports them.
//!
//! When a saved plan runs again, these results show whether the case that failed really passed, or was just skipped.

pub mod cause;

use serde::{Deserialize, Serialize};

/// The name of the checker that reports failures of the user's own test. Their fingerprints have the form
/// `test-passes/RULE/CASE`.
pub const TEST_CHECKER: &str = "test-passes";

/// The entry of `known` that accepts every failed case that experiments show to be a timing assumption.
pub const TIMING_ASSUMPTIONS: &str = "timing assumptions";

/// The separators that test runners put between the name of a file, class, suite or case and the name of a case nested
/// in it.
pub(crate) const SEPARATORS: [&str; 4] = ["::", ".", "/", " > "];

/// Ends the fingerprint of a file, class or suite that failed outside of its cases.
pub const WHOLE_GROUP: &str = " as a whole";

/// Starts a clause of a fingerprint such as `parse.large (not part of parse)`. The clause names another case that only
/// seems to contain the failed one, so that an entry in `known` for that other case does not accept the failure.
pub const NOT_PART_OF: &str = " (not part of ";

/// The name and result of one test case in one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestCase {
    /// The full name, including the file, class or package.
    pub name: String,
    /// The result that the runner reported.
    pub outcome: CaseOutcome,
}

/// The result of a test case. If a case runs several times, the greatest of its results counts, so the order of the
/// variants matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CaseOutcome {
    /// The case did not run.
    Skipped,
    /// The case ran and passed.
    Passed,
    /// The case ran, but it is marked as allowed to fail.
    Tolerated,
    /// The case failed, passed only on a retry, or never finished.
    Failed,
}

impl TestCase {
    /// Creates the record of the case `name`.
    pub fn new(name: &str, outcome: CaseOutcome) -> Self {
        Self { name: name.to_owned(), outcome }
    }
}

/// Whether the test case `name` ran and passed.
///
/// A failure can also be attributed to a whole file or class, for example if it cannot be loaded. Such a name passes if
/// at least one of its cases passed, and all others were skipped.
pub fn has_passed(cases: &[TestCase], name: &str) -> bool {
    if let Some(case) = cases.iter().find(|case| case.name == name) {
        return case.outcome == CaseOutcome::Passed;
    }
    nested_cases(cases, name).map(|case| case.outcome).max() == Some(CaseOutcome::Passed)
}

/// Returns the test cases nested in the file, class, suite or case called `name`.
pub fn nested_cases<'a>(cases: &'a [TestCase], name: &str) -> impl Iterator<Item = &'a TestCase> {
    let starts_with_separator = |rest: &str| SEPARATORS.iter().any(|separator| rest.starts_with(separator));
    cases.iter().filter(move |case| case.name.strip_prefix(name).is_some_and(starts_with_separator))
}

#[cfg(test)]
mod tests {
    use super::{CaseOutcome::*, *};

    #[test]
    fn a_name_passes_only_if_its_case_or_its_nested_cases_passed() {
        let results = [("a.py::one", Passed), ("a.py::two", Skipped), ("b.py::one", Passed), ("b.py::two", Tolerated)];
        let cases = results.map(|(name, outcome)| TestCase::new(name, outcome));
        let names = ["a.py::one", "a.py", "a.py::two", "a.py::on", "b.py", "b.py::two", "c.py"];
        assert_eq!(names.map(|name| has_passed(&cases, name)), [true, true, false, false, false, false, false]);
    }
}
