//! Finds the first case that has failed in the output of a test runner.

/// Each form has the text before the name of a case, and the texts at which the name ends.
const FORMS: [(&str, &[&str]); 8] = [
    // pytest
    ("FAILED ", &[" - "]),
    ("ERROR ", &[" - "]),
    // Go
    ("--- FAIL: ", &[" ("]),
    // Rust
    ("---- ", &[" stdout ----"]),
    // Python's unittest
    ("FAIL: ", &[" ("]),
    ("ERROR: ", &[" ("]),
    // Node.js, and every other runner that prints TAP
    ("not ok ", &[" # "]),
    ("✖ ", &[" ("]),
];

/// Returns the name of the case, and the position of the first line about it.
pub fn failed_case(lines: &[&str]) -> Option<(String, usize)> {
    // A runner's own summary counts before a line of the test that looks alike.
    FORMS.iter().find_map(|form| lines.iter().enumerate().find_map(|(at, line)| Some((name(line, form)?, at))))
}

fn name(line: &str, (before, ends): &(&str, &[&str])) -> Option<String> {
    let rest = line.trim_start().strip_prefix(before)?;
    let end = ends.iter().find_map(|end| rest.find(end));
    let name = &rest[..end.unwrap_or(rest.len())];
    let name = match *before {
        "FAILED " | "ERROR " => Some(name).filter(|name| name.contains(".py")),
        "not ok " => Some(name.trim_start_matches(|c: char| c.is_ascii_digit()).trim_start_matches([' ', '-'])),
        "ERROR: " => end.and(Some(name)).filter(|name| name.starts_with("test")),
        _ => end.and(Some(name)),
    };
    name.filter(|name| !name.is_empty() && !line.contains("# TODO")).map(super::shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_runner_names_its_case() {
        for (output, name) in [
            ("ERROR db is down\nFAILED test_a.py::test_b[1] - assert 1 == 2\n1 failed", Some("test_a.py::test_b[1]")),
            ("=== RUN TestA\n--- FAIL: TestA (0.05s)\nFAIL", Some("TestA")),
            ("test a::b ... FAILED\n\n---- a::b stdout ----", Some("a::b")),
            ("ERROR: no route (again)\nFAIL: test_x (m.T.test_x)\nFAILED (failures=1)", Some("test_x")),
            ("not ok 1 - later # TODO\nok 2 - a\nnot ok 3 - saves it\n# fail 1", Some("saves it")),
            ("✖ saves it (1.5ms)", Some("saves it")),
            ("ERROR: no route\nFAILED to connect", None),
        ] {
            let found = failed_case(&output.lines().collect::<Vec<_>>());
            assert_eq!(found.map(|(name, _)| name).as_deref(), name, "{output}");
        }
    }
}
