//! Guesses from the output of a test runner which cases have failed, and how many have run.
//!
//! Tables `[test]` without the key `surroundings` need it, because their entries of `known` have these names. For all
//! others, `runners` asks the runner.

/// The forms in which test runners report a failed case: the text before its name, and the text at which the name ends.
const FORMS: [(&str, &str); 8] = [
    // pytest
    ("FAILED ", " - "),
    ("ERROR ", " - "),
    // Go
    ("--- FAIL: ", " ("),
    // Rust
    ("test ", " ... FAILED"),
    // Python's unittest
    ("FAIL: ", " ("),
    ("ERROR: ", " ("),
    // Node.js, and every other runner that prints TAP
    ("not ok ", " # "),
    ("✖ ", " ("),
];

/// Returns the name of each failed case, with the position of its line.
pub fn failed_cases(lines: &[&str]) -> Vec<(String, usize)> {
    let of_rust = ("---- ", " stdout ----");
    // A runner's own summary counts before a line of the test that looks alike.
    let of_form = |form| lines.iter().enumerate().filter_map(move |(at, line)| Some((name(line, form)?, at)));
    [of_rust].into_iter().chain(FORMS).flat_map(of_form).collect()
}

fn name(line: &str, (before, end): (&str, &str)) -> Option<String> {
    let rest = line.trim_start().strip_prefix(before)?;
    let (name, has_end) = rest.split_once(end).map_or((rest, false), |(name, _)| (name, true));
    let name = match before {
        "FAILED " | "ERROR " => Some(name).filter(|name| name.contains(".py")),
        "not ok " => Some(name.trim_start_matches(|c: char| c.is_ascii_digit()).trim_start_matches([' ', '-'])),
        "ERROR: " => Some(name).filter(|name| has_end && name.starts_with("test")),
        _ => Some(name).filter(|_| has_end),
    };
    name.filter(|name| !name.is_empty() && !line.contains("# TODO")).map(super::shown)
}

/// Returns the number of cases that have passed or failed, if the output has the summary of a known runner.
pub fn cases_run(lines: &[&str]) -> Option<u64> {
    let counts: Vec<u64> = lines.iter().filter_map(|line| count(line)).collect();
    // Go counts nothing, and says only if a program has had no case.
    let of_go = |text: &str| lines.iter().filter(|line| line.ends_with(text)).count();
    let programs_of_go = lines.iter().filter(|line| ["PASS", "FAIL"].contains(line)).count();
    match of_go("testing: warning: no tests to run") {
        _ if !counts.is_empty() => Some(counts.iter().sum()),
        idle => (idle > 0 && idle >= programs_of_go).then_some(0),
    }
}

/// The number of cases that have passed or failed according to one line of a runner's summary.
fn count(line: &str) -> Option<u64> {
    let words: Vec<&str> = line.split([' ', ',', ';', '=']).filter(|word| !word.is_empty()).collect();
    let before =
        |label: &str| words.windows(2).find(|pair| pair[1] == label).and_then(|pair| pair[0].parse::<u64>().ok());
    let is_of_pytest = || {
        let is_timed = words
            .windows(2)
            .any(|pair| pair[0] == "in" && pair[1].strip_suffix('s').is_some_and(|time| time.parse::<f64>().is_ok()));
        is_timed && ["passed", "failed", "skipped", "deselected"].into_iter().any(|label| before(label).is_some())
    };
    match words[..] {
        ["#" | "ℹ", "pass" | "fail", number] | ["Ran", number, "test" | "tests", "in", _] => number.parse().ok(),
        _ if line.starts_with("test result: ") || is_of_pytest() => {
            Some(["passed", "failed"].into_iter().filter_map(before).sum())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_runner_names_its_first_failed_case() {
        for (output, name) in [
            ("ERROR db is down\nFAILED test_a.py::test_b[1] - assert 1 == 2\n1 failed", Some("test_a.py::test_b[1]")),
            ("=== RUN TestA\n--- FAIL: TestA (0.05s)\nFAIL", Some("TestA")),
            ("test a::c ... ok\ntest a::b ... FAILED\n\n---- a::b stdout ----", Some("a::b")),
            ("ERROR: no route (again)\nFAIL: test_x (m.T.test_x)\nFAILED (failures=1)", Some("test_x")),
            ("not ok 1 - later # TODO\nok 2 - a\nnot ok 3 - saves it\n# fail 1", Some("saves it")),
            ("✖ saves it (1.5ms)", Some("saves it")),
            ("ERROR: no route\nFAILED to connect", None),
        ] {
            let found = failed_cases(&output.lines().collect::<Vec<_>>());
            assert_eq!(found.first().map(|(name, _)| name.as_str()), name, "{output}");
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
