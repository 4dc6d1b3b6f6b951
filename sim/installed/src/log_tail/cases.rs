//! Reads the number of test cases that ran from the summaries in a test runner's ordinary output.

/// Returns the number of test cases that passed or failed, according to the summaries in a runner's output. Returns
/// `None` if the output does not say.
pub fn cases_run(lines: &[&str]) -> Option<u64> {
    let counts: Vec<u64> = lines.iter().filter_map(|line| count_in_summary(line)).collect();
    if !counts.is_empty() {
        return Some(counts.iter().sum());
    }

    // Go prints no counts, and only warns if a test program had no cases. If all of them warned, the count is zero.
    // Otherwise it is unknown.
    let go_programs = lines.iter().filter(|line| ["PASS", "FAIL"].contains(line)).count();
    let empty_go_programs = lines.iter().filter(|line| line.ends_with("testing: warning: no tests to run")).count();
    (empty_go_programs > 0 && empty_go_programs >= go_programs).then_some(0)
}

/// Returns the number of passed and failed cases in one summary line from Node.js, unittest, libtest or pytest. Returns
/// `None` for any other line.
pub fn count_in_summary(line: &str) -> Option<u64> {
    let words = summary_words(line);
    match words[..] {
        ["#" | "ℹ", "pass" | "fail", number] | ["Ran", number, "test" | "tests", "in", _] => number.parse().ok(),
        _ if line.starts_with("test result: ")
            || PytestSummary::parse(line).is_some_and(|summary| summary.counts_cases()) =>
        {
            Some(["passed", "failed"].into_iter().filter_map(|label| number_before(&words, label)).sum())
        }
        _ => None,
    }
}

/// A line that may be a pytest summary, such as `=== 1 failed, 2 passed in 0.12s ===`. With `-q`, pytest omits the `=`
/// signs.
pub struct PytestSummary<'a> {
    line: &'a str,
    words: Vec<&'a str>,
    /// The duration, without its unit.
    seconds: &'a str,
}

impl<'a> PytestSummary<'a> {
    /// Returns `None` unless the line has a duration, as in `in 0.12s`.
    pub fn parse(line: &'a str) -> Option<Self> {
        // This runs for every line of a test's output, so avoid splitting most of them.
        if !line.contains("in") {
            return None;
        }
        let words = summary_words(line);
        let mut durations =
            words.windows(2).filter(|pair| pair[0] == "in").filter_map(|pair| pair[1].strip_suffix('s'));
        let seconds = durations.find(|seconds| seconds.parse::<f64>().is_ok())?;
        Some(Self { line, words, seconds })
    }

    /// Whether the line counts cases with any outcome. Other text may surround the counts.
    fn counts_cases(&self) -> bool {
        ["passed", "failed", "skipped", "deselected"]
            .into_iter()
            .any(|label| number_before(&self.words, label).is_some())
    }

    /// Whether the line counts failures or errors. This takes away a pass, so it demands pytest's exact format.
    pub fn counts_failures(&self) -> bool {
        let Some((counts, rest)) = self.line.trim_matches(['=', ' ']).split_once(" in ") else { return false };
        let is_failure = |count: &str| match count.split_once(' ') {
            Some((number, "failed" | "error" | "errors")) => number.parse::<u64>().is_ok_and(|number| number > 0),
            _ => false,
        };
        let has_exact_duration = rest.split(' ').next() == Some(&format!("{}s", self.seconds));
        has_exact_duration && self.seconds.contains('.') && counts.split(", ").any(is_failure)
    }
}

/// Splits a runner's summary line into its words and numbers.
fn summary_words(line: &str) -> Vec<&str> {
    line.split([' ', ',', ';', '=']).filter(|word| !word.is_empty()).collect()
}

/// Returns the number that precedes the first occurrence of `label`, such as 2 for `passed` in `2 passed`.
fn number_before(words: &[&str], label: &str) -> Option<u64> {
    let pair = words.windows(2).find(|pair| pair[1] == label)?;
    pair[0].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loose_pytest_summary_counts_cases_but_proves_no_failure() {
        for (line, cases, has_failed) in [
            ("== 1 failed, 2 passed in 0.12s ==", Some(3), true),
            ("1 error in 0.12s", None, true),
            ("3 deselected in 0.12s", Some(0), false),
            ("1 failed in 2s", Some(1), false),
            ("retries: 1 failed in 0.5s", Some(1), false),
            ("1 failed in time", None, false),
        ] {
            let counts_failures = PytestSummary::parse(line).is_some_and(|summary| summary.counts_failures());
            assert_eq!((count_in_summary(line), counts_failures), (cases, has_failed), "{line}");
        }
    }

    #[test]
    fn skipped_cases_do_not_count() {
        for (output, count) in [
            ("=== 1 failed, 2 passed, 5 skipped in 0.12s ===", Some(3)),
            ("4 skipped in 61.00s (0:01:01)", Some(0)),
            ("test result: ok. 0 passed; 0 failed; 1 ignored\ntest result: FAILED. 2 passed; 1 failed;", Some(3)),
            ("# tests 9\n# pass 4\n# fail 1", Some(5)),
            ("Ran 7 tests in 0.001s", Some(7)),
            ("testing: warning: no tests to run\nPASS", Some(0)),
            ("testing: warning: no tests to run\nPASS\nPASS", None),
            ("3 passed the gate", None),
        ] {
            assert_eq!(cases_run(&output.lines().collect::<Vec<_>>()), count, "{output}");
        }
    }
}
