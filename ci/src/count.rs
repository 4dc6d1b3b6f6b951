//! Counts passed and failed checks, including the tests that `cargo test` reports.

use std::fmt;
use std::ops::AddAssign;
use std::process::Command;

use crate::cargo;

/// The number of checks that passed and failed. Each test is one check. Each step without tests is
/// one, too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    pub passed: usize,
    pub failed: usize,
}

impl Count {
    pub fn one(passed: bool) -> Self {
        Self { passed: usize::from(passed), failed: usize::from(!passed) }
    }
}

impl fmt::Display for Count {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} passed, {} failed", self.passed, self.failed)
    }
}

impl AddAssign for Count {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
    }
}

/// Runs `cargo test` and counts the tests. If cargo fails without a failed test, for example because the build fails,
/// this counts as one failure. So does a command without any test.
pub fn tests(command: &mut Command) -> anyhow::Result<Count> {
    let mut count = Count::default();
    let succeeded = cargo::run(command, |line| count += test_result(line).unwrap_or_default())?;
    if !succeeded && count.failed == 0 {
        count.failed = 1;
    }
    if succeeded && count.passed == 0 {
        println!("no test ran; remedy: correct the names in the command above");
        count.failed = 1;
    }
    Ok(count)
}

/// Whether a test binary reported exactly one passed test. A test that exits the process with status 0 reports none.
pub fn ran_one_test(output: &str) -> bool {
    output.lines().rev().find_map(test_result) == Some(Count::one(true))
}

/// Returns the count that a queued step printed as its last line. Its exit status decides whether it passed.
pub fn of_step(succeeded: bool, output: &str) -> Count {
    let parse = |line: &str| {
        let (passed, failed) = line.strip_suffix(" failed")?.split_once(" passed, ")?;
        Some(Count { passed: passed.parse().ok()?, failed: failed.parse().ok()? })
    };
    let printed = output.lines().next_back().and_then(parse);
    printed.filter(|count| succeeded == (count.failed == 0)).unwrap_or(Count::one(false))
}

/// Parses a line such as `test result: ok. 5 passed; 0 failed; …`.
fn test_result(line: &str) -> Option<Count> {
    let (_, numbers) = line.strip_prefix("test result: ")?.split_once(". ")?;
    let number = |label: &str| {
        let number = numbers.split("; ").find_map(|part| part.strip_suffix(label))?;
        number.trim().parse::<usize>().ok()
    };
    Some(Count { passed: number("passed")?, failed: number("failed")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_results_are_counted() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s";
        assert_eq!(test_result(line), Some(Count { passed: 12, failed: 3 }));
        assert_eq!(test_result("running 5 tests"), None);
        assert_eq!(test_result("test result: odd"), None);
    }

    #[test]
    fn a_job_passes_only_if_it_says_so() {
        assert!(ran_one_test("running 1 test\ntest result: ok. 1 passed; 0 failed; 0 ignored\n\n"));
        assert!(!ran_one_test("running 0 tests\ntest result: ok. 0 passed; 0 failed; 1 ignored\n"));
        assert!(!ran_one_test("running 1 test\n"));
        assert_eq!(of_step(true, "text\n3 passed, 0 failed\n"), Count { passed: 3, failed: 0 });
        assert_eq!(of_step(false, "2 passed, 1 failed\n"), Count { passed: 2, failed: 1 });
        assert_eq!(of_step(false, "3 passed, 0 failed\n"), Count::one(false));
        assert_eq!(of_step(true, ""), Count::one(false));
    }
}
