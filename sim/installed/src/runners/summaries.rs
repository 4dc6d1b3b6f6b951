//! Detects a failed test runner whose exit status was lost in a pipe or a script, where Reenact cannot ask it for
//! results.
//!
//! Only a runner's final summary counts. The line for a single failed case does not, because the runner may expect that
//! failure, and because other programs print similar lines.

use super::results::ResultsError;
use crate::log_tail::PytestSummary;

/// The prefixes of the lines in which test runners and build tools summarize a failure, each with the tool's name for
/// messages.
const FAILURE_SUMMARIES: [(&str, &str); 12] = [
    ("FAIL\t", "`go test`"),
    ("test result: FAILED. ", "`cargo test`"),
    ("error: test failed, to rerun pass ", "`cargo test`"),
    ("error: could not compile `", "cargo"),
    ("error: test run failed", "nextest"),
    ("The following tests FAILED:", "ctest"),
    ("ImportError while loading conftest ", "pytest"),
    ("FAILED (failures=", "unittest"),
    ("FAILED (errors=", "unittest"),
    ("Result: FAIL", "prove"),
    ("[INFO] BUILD FAILURE", "Maven"),
    ("make: *** ", "make"),
];

/// If a line of a test's output is the summary of a failed runner, returns the error to report if the command
/// nevertheless exits with status 0.
pub fn detect_hidden_failure(line: &str) -> Option<ResultsError> {
    let failure = failed_runner(line).map(|runner| ResultsError::HiddenFailure { runner });
    failure.or_else(|| retrying_runner(line).map(|runner| ResultsError::HiddenRetry { runner }))
}

/// If `line` is a summary that counts flaky cases, returns the name of its runner.
fn retrying_runner(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("Summary [") && (line.contains(" flaky)") || line.contains(" flaky, ")) {
        Some("nextest")
    } else if line.contains("Tests run: ") && line.contains(", Flakes: ") {
        Some("Maven")
    } else {
        None
    }
}

/// If `line` is the summary of a failed test runner or build tool, returns the name of that tool for messages.
fn failed_runner(line: &str) -> Option<&'static str> {
    let is_positive = |count: &str| count.parse::<u64>().is_ok_and(|count| count > 0);
    let is_failed_go_package = || line.contains(r#""Action":"fail","Package":"#) && !line.contains(r#""Test":"#);
    let words: Vec<&str> = line.splitn(3, ' ').collect();
    match words[..] {
        ["#" | "ℹ", "fail" | "cancelled", count] if is_positive(count) => Some("`node --test`"),
        _ if is_failed_go_package() => Some("`go test`"),
        _ if PytestSummary::parse(line).is_some_and(|summary| summary.counts_failures()) => Some("pytest"),
        _ => FAILURE_SUMMARIES.iter().find(|(prefix, _)| line.starts_with(prefix)).map(|(_, runner)| *runner),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_summary_of_a_runner_shows_a_failure() {
        for line in [
            "# fail 1",
            "ℹ cancelled 2",
            "FAIL\texample.com/shop [build failed]",
            r#"{"Action":"fail","Package":"shop","Elapsed":0}"#,
            "test result: FAILED. 1 passed; 1 failed",
            "The following tests FAILED:",
            "====== 1 failed, 2 passed in 0.12s ======",
            "2 passed, 1 error in 61.20s (0:01:01)",
            "error: could not compile `shop` (lib test) due to 1 previous error",
            "make: *** [Makefile:3: check] Error 1",
            "ImportError while loading conftest '/shop/conftest.py'.",
            "     Summary [   0.012s] 2 tests run: 2 passed (1 flaky), 0 skipped",
            "[WARNING] Tests run: 2, Failures: 0, Errors: 0, Skipped: 0, Flakes: 1",
        ] {
            assert!(detect_hidden_failure(line).is_some(), "{line}");
        }
        for line in [
            "# fail 0",
            "--- FAIL: TestInner (0.00s)",
            r#"{"Action":"fail","Package":"shop","Test":"TestInner"}"#,
            "test result: ok. 1 passed; 0 failed",
            "1/1 Test #1: saves ....***Failed",
            "✖ 3 problems (0 errors, 3 warnings)",
            "FAILED to connect",
            "====== 1 passed, 1 xfailed in 0.12s ======",
            "3 failed in the last hour",
            "make: [Makefile:3: clean] Error 1 (ignored)",
            "     Summary [   0.012s] 2 tests run: 2 passed, 0 skipped",
        ] {
            assert!(detect_hidden_failure(line).is_none(), "{line}");
        }
    }
}
