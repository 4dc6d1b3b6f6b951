//! Recognises the failure of a runner behind a pipe or in a script, where Reenact cannot ask it for results.
//!
//! Only a runner's summary counts. The line of a single case does not, because the runner may expect or retry that
//! failure, and because other programs print similar lines.

use super::results::ResultsError;

/// The beginnings of the lines with which runners sum up a failure, each with its runner.
const FAILURES: [(&str, &str); 12] = [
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

/// If the line is the summary of a failed runner, returns why the command's exit status 0 cannot be trusted.
pub fn lost_failure(line: &str) -> Option<ResultsError> {
    runner_of_failure(line).map(|runner| ResultsError::HiddenFailure { runner })
}

/// Recognises pytest's last line, such as `=== 1 failed, 2 passed in 0.12s ===`. With `-q`, it has no `=` signs.
fn is_failed_pytest_summary(line: &str) -> bool {
    let Some((counts, time)) = line.trim_matches(['=', ' ']).split_once(" in ") else { return false };
    let seconds = time.split(' ').next().and_then(|word| word.strip_suffix('s'));
    let has_time = seconds.is_some_and(|seconds| seconds.contains('.') && seconds.parse::<f64>().is_ok());
    let counts_failures = |count: &str| match count.split_once(' ') {
        Some((number, "failed" | "error" | "errors")) => number.parse::<u64>().is_ok_and(|number| number > 0),
        _ => false,
    };
    has_time && counts.split(", ").any(counts_failures)
}

fn runner_of_failure(line: &str) -> Option<&'static str> {
    let is_positive = |count: &str| count.parse::<u64>().is_ok_and(|count| count > 0);
    let is_of_go_package = || line.contains(r#""Action":"fail","Package":"#) && !line.contains(r#""Test":"#);
    match Vec::from_iter(line.splitn(3, ' '))[..] {
        ["#" | "ℹ", "fail" | "cancelled", count] if is_positive(count) => Some("`node --test`"),
        _ if is_of_go_package() => Some("`go test`"),
        _ if is_failed_pytest_summary(line) => Some("pytest"),
        _ => FAILURES.iter().find(|(start, _)| line.starts_with(start)).map(|(_, runner)| *runner),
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
        ] {
            assert!(runner_of_failure(line).is_some(), "{line}");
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
        ] {
            assert_eq!(runner_of_failure(line), None, "{line}");
        }
    }
}
