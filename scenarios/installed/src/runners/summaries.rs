//! Recognises the failure of a runner behind a pipe or in a script, where Reenact cannot ask it for results.
//!
//! Only a runner's summary counts. The line of a single case does not, because the runner may expect or retry that
//! failure, and because other programs print similar lines.

/// The beginnings of the lines with which runners sum up a failure, each with its runner.
const FAILURES: [(&str, &str); 10] = [
    ("FAIL\t", "`go test`"),
    ("test result: FAILED. ", "`cargo test`"),
    ("error: test failed, to rerun pass ", "`cargo test`"),
    ("error: test run failed", "nextest"),
    ("The following tests FAILED:", "ctest"),
    ("ImportError while loading conftest ", "pytest"),
    ("FAILED (failures=", "unittest"),
    ("FAILED (errors=", "unittest"),
    ("Result: FAIL", "prove"),
    ("[INFO] BUILD FAILURE", "Maven"),
];

/// Returns the first runner whose summary in the output shows a failure.
pub fn failed_runner(output: &[String]) -> Option<&'static str> {
    output.iter().find_map(|line| runner_of_failure(line))
}

fn runner_of_failure(line: &str) -> Option<&'static str> {
    let is_positive = |count: &str| count.parse::<u64>().is_ok_and(|count| count > 0);
    let is_of_go_package = || line.contains(r#""Action":"fail","Package":"#) && !line.contains(r#""Test":"#);
    match Vec::from_iter(line.splitn(3, ' '))[..] {
        ["#" | "ℹ", "fail" | "cancelled", count] if is_positive(count) => Some("`node --test`"),
        _ if is_of_go_package() => Some("`go test`"),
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
        ] {
            assert_eq!(runner_of_failure(line), None, "{line}");
        }
    }
}
