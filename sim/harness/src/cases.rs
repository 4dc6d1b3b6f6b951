//! The cases of a team's own test, as its runner reports them.

use serde::{Deserialize, Serialize};

/// The checker that reports the failures of such a test. Their fingerprints are `test-passes/RULE/CASE`.
pub const CHECKER: &str = "test-passes";

/// The kind of the excuse for a case that has passed only on a retry. The term names the case.
pub(crate) const RETRIED: &str = "retried-case";

/// These stand between the name of a file, a class, a suite or a case and that of a case within it.
pub(crate) const SEPARATORS: [&str; 4] = ["::", ".", "/", " > "];

/// One case in one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TestCase {
    /// Its full name, with its file, class or package.
    pub name: String,
    /// Its result.
    pub outcome: CaseOutcome,
}

/// The result of a case. If a case runs several times, the latest of these in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CaseOutcome {
    /// It did not run.
    Skipped,
    /// It ran and passed.
    Passed,
    /// It ran, but the runner would accept its failure: it is marked as one that may fail, or it passed only when it
    /// was retried.
    Tolerated,
    /// It failed, or never ended.
    Failed,
}

impl TestCase {
    /// A case with its result.
    pub fn new(name: &str, outcome: CaseOutcome) -> Self {
        Self { name: name.to_owned(), outcome }
    }
}

/// Whether the case with this name has run and passed. A failure can also belong to a whole file or class, for example
/// if that cannot be loaded. Some of its cases must then pass, and none may fail.
pub fn has_passed(cases: &[TestCase], name: &str) -> bool {
    if let Some(case) = cases.iter().find(|case| case.name == name) {
        return case.outcome == CaseOutcome::Passed;
    }
    within(cases, name).map(|case| case.outcome).max() == Some(CaseOutcome::Passed)
}

/// Returns the cases within a file, a class, a suite or another case.
pub fn within<'a>(cases: &'a [TestCase], name: &str) -> impl Iterator<Item = &'a TestCase> {
    let is_inner = |rest: &str| SEPARATORS.iter().any(|separator| rest.starts_with(separator));
    cases.iter().filter(move |case| case.name.strip_prefix(name).is_some_and(is_inner))
}

#[cfg(test)]
mod tests {
    use super::{CaseOutcome::*, *};

    #[test]
    fn only_the_case_itself_or_the_cases_of_a_group_prove_a_pass() {
        let all = [("a.py::one", Passed), ("a.py::two", Skipped), ("b.py::one", Passed), ("b.py::two", Tolerated)];
        let cases = all.map(|(name, outcome)| TestCase::new(name, outcome));
        let names = ["a.py::one", "a.py", "a.py::two", "a.py::on", "b.py", "b.py::two", "c.py"];
        assert_eq!(names.map(|name| has_passed(&cases, name)), [true, true, false, false, false, false, false]);
    }
}
