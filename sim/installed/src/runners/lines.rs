//! Parses the test results that arrive line by line, either in a runner's output or from the plugins that Reenact loads
//! into the runner.
//!
//! Unlike report files, these lines also show which case is currently running. That identifies the case to blame when
//! a test hangs or crashes.

use harness::cases::CaseOutcome::{self, Failed, Passed, Skipped, Tolerated};
use serde::Deserialize;

use super::cases::{Cases, PASSED_ON_RETRY};
use crate::facts::TestFailureKind;

/// Parses one line of a test runner's output, and updates the cases. Returns the text to show the user in place of the
/// line, or `None` to hide it.
pub type LineParser = fn(&mut Cases, &str) -> Option<String>;

/// The [`LineParser`] for output that contains no results. Returns the line unchanged, to be shown to the user.
pub fn pass_through(_: &mut Cases, line: &str) -> Option<String> {
    Some(line.to_owned())
}

/// Updates `cases` with an event from one of Reenact's runner plugins, `sitecustomize.py` or `node.cjs`. The line's
/// tab-separated fields are the type of event, the name of the test case, and that case's output. In a `names` event,
/// the parts of that name follow.
pub fn parse_hook_event(cases: &mut Cases, line: &str) {
    // The plugins replace tabs and newlines within a field by the ASCII unit and record separators.
    let mut fields = line.split('\t').map(|field| field.replace('\x1f', "\t").replace('\x1e', "\n"));
    let event = fields.next().unwrap_or_default();
    let name = fields.next().unwrap_or_default();
    let output = fields.next().unwrap_or_default();

    match event.as_str() {
        "begin" => cases.begin_invocation(),
        "stopped" => cases.is_cut_short = true,
        "names" => cases.nesting.insert(&name, fields.collect()),
        "workers" => cases.has_workers = true,
        "start" => {
            cases.note_turn(&name);
            cases.start(&name);
        }
        "end" => cases.end(&name),
        "passed" => cases.record_outcome(&name, Passed),
        "skipped" => cases.record_outcome(&name, Skipped),
        "tolerated" => cases.record_outcome(&name, Tolerated),
        "group-failed" => cases.fail_group(&name, &output),
        "failed" | "crashed" => {
            if event == "crashed" {
                cases.abnormal_exits.insert(name.clone(), TestFailureKind::Crashes);
            }
            cases.record_outcome(&name, Failed);
            cases.append_output(&name, &output);
        }
        _ => {}
    }
}

/// The control character with which a Go test program begins its status lines, since Go 1.20. It ensures that a test's
/// own output cannot be mistaken for one.
const GO_MARKER: char = '\x16';

/// Updates `cases` with a line from a Go test program, in the verbose format that `go test -json` requests from it.
/// Returns the line to show the user, or `None` for a status line that only switches between parallel tests.
pub fn parse_go(cases: &mut Cases, line: &str) -> Option<String> {
    cases.has_go_markers |= line.contains(GO_MARKER);
    let (test_output, status) = match line.split_once(GO_MARKER) {
        Some(parts) => parts,
        // If the program marks its status lines, an unmarked line is a test's own output.
        None if cases.has_go_markers => (line, ""),
        None => ("", line),
    };

    let words: Vec<&str> = status.split_whitespace().take(3).collect();
    let full_name = |case: &str| format!("{}.{case}", cases.program);
    match words[..] {
        ["===", event @ ("RUN" | "CONT" | "NAME" | "PAUSE"), case] => {
            let name = full_name(case);
            if event == "RUN" && !case.contains('/') {
                cases.note_turn(&name);
            }
            match event {
                "PAUSE" => cases.end(&name),
                "NAME" => {}
                // Go prints no result for a benchmark that passes.
                _ if case.starts_with("Benchmark") => {}
                _ => cases.start(&name),
            }
            cases.current_go_case = Some(name);
            if event != "RUN" && test_output.is_empty() {
                return None;
            }
        }
        ["===", "NAME"] => {
            cases.current_go_case = None;
            return None;
        }
        ["---", result, case] if let Some(outcome) = go_outcome(result) => {
            cases.finish_attempt(&full_name(case), outcome);
        }
        ["PASS"] => {
            // A test for a test helper can run inner tests that are meant to fail. Go prints them like any others.
            if !cases.has_go_failed {
                cases.resolve_all();
            }
            cases.current_go_case = None;
        }
        ["FAIL"] => (cases.current_go_case, cases.has_go_failed) = (None, true),
        _ => {
            cases.has_timed_out |= line.starts_with("panic: test timed out after ");
            if let Some(name) = cases.current_go_case.clone() {
                cases.append_output(&name, line);
            }
        }
    }
    Some(line.replace(GO_MARKER, ""))
}

/// Converts the second word of a Go result line, such as `--- PASS: TestA`, to an outcome.
fn go_outcome(word: &str) -> Option<CaseOutcome> {
    match word {
        "PASS:" => Some(Passed),
        "FAIL:" => Some(Failed),
        "SKIP:" => Some(Skipped),
        _ => None,
    }
}

/// An event that Rust's test harness (libtest) prints with `--format json`. nextest imitates this format.
#[derive(Deserialize)]
struct LibtestEvent {
    /// The subject of the event, which is `test` for a single case.
    #[serde(rename = "type")]
    kind: String,
    /// For a case, `started`, `ok`, `failed` or `ignored`.
    event: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    stdout: String,
    #[serde(default)]
    message: String,
}

/// Updates `cases` with a line from a Rust test program that runs with `--format json`. Returns the text to show the
/// user, in which a result has libtest's usual form, such as `test a::b ... ok`. Returns `None` for a line that
/// contains only some other event.
pub fn parse_libtest(cases: &mut Cases, line: &str) -> Option<String> {
    let Some((test_output, event)) = split_libtest_event(line) else { return Some(line.to_owned()) };
    let LibtestEvent { kind, event, name, stdout, message } = event;
    let (name, is_retry) = match name.split_once('$') {
        // nextest writes `PACKAGE::TARGET$CASE`, followed by `#N` for a later attempt.
        Some((program, case)) => {
            let (package, target) = program.split_once("::").unwrap_or((program, program));
            let (case, attempt) = case.split_once('#').unwrap_or((case, ""));
            (format!("{} {case}", rust_program_name(package, target)), !attempt.is_empty())
        }
        None => (format!("{} {name}", cases.program), false),
    };

    let outcome = match (kind.as_str(), event.as_str()) {
        ("test", "started") => {
            cases.note_turn(&name);
            cases.mark_boundary();
            cases.start(&name);
            None
        }
        ("test", "ok") if is_retry => Some(Failed),
        ("test", "ok") => Some(Passed),
        ("test", "failed") => Some(Failed),
        ("test", "ignored") => Some(Skipped),
        _ => None,
    };
    let Some(outcome) = outcome else {
        return if test_output.is_empty() { None } else { Some(test_output.to_owned()) };
    };

    let remark = if event == "ok" { PASSED_ON_RETRY } else { &message };
    let failure_output = if outcome == Failed { format!("{stdout}{remark}") } else { String::new() };
    cases.finish_attempt(&name, outcome);
    cases.append_output(&name, &failure_output);

    let separator = if test_output.is_empty() { "" } else { "\n" };
    Some(format!("{test_output}{separator}test {name} ... {event}\n{failure_output}").trim_end().to_owned())
}

/// Finds a libtest JSON event at the end of a line. Returns the text before it, and the event. That text matters
/// because with `--nocapture`, a test's own output can precede the event on the same line.
fn split_libtest_event(line: &str) -> Option<(&str, LibtestEvent)> {
    let start = line.find("{ \"type\": \"").or_else(|| line.find("{\"type\":\""))?;
    let (test_output, json) = line.split_at(start);
    Some((test_output, serde_json::from_str(json).ok()?))
}

/// Returns the name of a Rust test program as nextest shows it: `PACKAGE::TARGET`, or just the package if the target
/// has the same name.
pub fn rust_program_name(package: &str, target: &str) -> String {
    let target = target.replace('-', "_");
    if package.replace('-', "_") == target { package.to_owned() } else { format!("{package}::{target}") }
}

/// Updates `cases` with a line of nextest's output, which is either a libtest JSON event or a status line for humans.
/// Returns the line to show the user, or `None` for an event.
///
/// nextest holds back a program's events until that program finishes, so only the status lines identify a case that
/// hangs. They also distinguish a crash from an ordinary failure.
pub fn parse_nextest(cases: &mut Cases, line: &str) -> Option<String> {
    if line.starts_with('{') {
        // Hide the events, because the status lines already tell the user the same. A line that comes back unchanged
        // was not an event.
        let text = parse_libtest(cases, line);
        // These events come too late to be boundaries.
        cases.take_boundary();
        return text.filter(|text| text == line);
    }

    let words: Vec<&str> = line.split_whitespace().collect();
    if let [status, duration, .., program, case] = words[..]
        && duration.starts_with('[')
    {
        let (package, target) = program.split_once("::").unwrap_or((program, program));
        let name = format!("{} {case}", rust_program_name(package, target.trim_start_matches("bin/")));
        if matches!(status, "PASS" | "FAIL" | "LEAK") {
            cases.mark_boundary();
        } else if status == "SLOW" && duration.starts_with("[>") {
            cases.start(&name);
        } else if status == "TIMEOUT" {
            cases.abnormal_exits.insert(name, TestFailureKind::Hangs);
        } else if status.starts_with("SIG") || status == "ABORT" {
            cases.abnormal_exits.insert(name, TestFailureKind::Crashes);
        }
    }
    Some(line.to_owned())
}

/// Updates `cases` with ctest's progress lines, `Start 2: NAME` and `2/9 Test #2: NAME ... Passed`. Its JUnit report is
/// not enough, because ctest writes that only when it finishes. Returns the line unchanged, to be shown to the user.
pub fn parse_ctest(cases: &mut Cases, line: &str) -> Option<String> {
    let (head, rest) = line.split_once(": ").unwrap_or_default();
    let words: Vec<&str> = head.split_whitespace().collect();
    match words[..] {
        ["Start", number] if number.parse::<u64>().is_ok() => {
            let name = rest.trim_end();
            cases.nesting.insert(name, vec![name.to_owned()]);
            cases.mark_boundary();
            cases.start(name);
        }
        [.., "Test", number] if number.starts_with('#') => {
            // At least three dots follow the name. The lines of `ctest -N` have no dots, and no result.
            if let Some((name, result)) = rest.rsplit_once(" ...") {
                record_ctest_result(cases, name, result.trim_start_matches(['.', ' ', '*']));
            }
        }
        _ => {}
    }
    Some(line.to_owned())
}

/// Records the outcome of a ctest case from the `result` on its progress line, such as `Passed` or `Timeout`.
fn record_ctest_result(cases: &mut Cases, name: &str, result: &str) {
    if result.starts_with("Exception") || result.starts_with("Subprocess") {
        cases.abnormal_exits.insert(name.to_owned(), TestFailureKind::Crashes);
    } else if result.starts_with("Timeout") {
        cases.abnormal_exits.insert(name.to_owned(), TestFailureKind::Hangs);
    }

    let outcome = if result.starts_with("Passed") {
        Passed
    } else if result.starts_with("Skipped") || result.starts_with("Not Run (Disabled)") {
        Skipped
    } else {
        Failed
    };
    cases.finish_attempt(name, outcome);
}

/// Parses Maven's output to track which test class Surefire is running. The outcomes come from its JUnit reports, but
/// it writes those only after each class finishes. Returns the line unchanged, to be shown to the user.
pub fn parse_maven(cases: &mut Cases, line: &str) -> Option<String> {
    let words: Vec<&str> = line.split_whitespace().skip_while(|word| word.starts_with('[')).collect();
    match words[..] {
        // Tests print to the same output. Old releases of Surefire print no log level.
        ["Running", class] if is_class_name(class) && (line.starts_with("[INFO]") || class.contains('.')) => {
            cases.mark_boundary();
            cases.start(class);
        }
        ["Tests", "run:", .., "in", class] => cases.end(class),
        // Maven skips the modules that come after a failed one.
        [.., dots, "SKIPPED"] if dots.starts_with("..") => cases.is_cut_short = true,
        _ => {}
    }
    Some(line.to_owned())
}

/// Whether a word consists of Java identifiers with dots between them.
fn is_class_name(word: &str) -> bool {
    word.split('.').all(|part| !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || "_$".contains(c)))
}

/// Parses prove's summary to find a test file that exited with an error although all of its cases passed, as in
/// `t/a.t (Wstat: 256 (exited 1) Tests: 2 Failed: 0)`. The file is marked as still running, so that it counts as a
/// crash. Returns the line unchanged, to be shown to the user.
pub fn parse_prove(cases: &mut Cases, line: &str) -> Option<String> {
    if let Some((file, rest)) = line.split_once(" (Wstat: ")
        && rest.ends_with(" Failed: 0)")
        && !rest.starts_with("0 ")
    {
        cases.start(file.trim_end());
    }
    Some(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a runner's output, and returns the failed cases and the running cases, each joined with commas.
    fn failed_and_running(parse_line: LineParser, output: &str) -> [String; 2] {
        let mut cases = Cases::default();
        cases.program = "shop".to_owned();
        for line in output.lines() {
            parse_line(&mut cases, line);
        }
        [cases.failed(), cases.running()].map(|names| names.join(","))
    }

    #[test]
    fn only_marked_go_lines_count_and_a_parent_without_output_is_not_a_failure() {
        let output = "\x16=== RUN   TestA\n--- FAIL: TestFake (0s)\nno end\x16--- PASS: TestA (0.00s)\n\x16=== RUN   TestB\n\
                      \x16=== RUN   TestB/one\n  wrong\n\x16--- FAIL: TestB/one (0s)\n\x16--- FAIL: TestB (0s)\n\
                      \x16=== RUN   TestP\n\x16=== PAUSE TestP\n\x16=== RUN   TestC\n\x16=== RUN   TestC/waits";
        assert_eq!(failed_and_running(parse_go, output), ["shop.TestB/one", "shop.TestC/waits"]);
    }

    #[test]
    fn libtest_and_nextest_give_a_case_the_same_name() {
        let output = r#"{ "type": "test", "event": "started", "name": "a::b" }
            { "type": "test", "event": "started", "name": "waits" }
            test fake ... FAILED{ "type": "test", "name": "a::b", "event": "failed", "stdout": "no" }"#;
        assert_eq!(failed_and_running(parse_libtest, output), ["shop a::b", "shop waits"]);
        let output =
            "{\"type\":\"test\",\"event\":\"failed\",\"name\":\"shop::shop$a::b\"}\n SLOW [> 60.000s] (──) shop waits";
        assert_eq!(failed_and_running(parse_nextest, output), ["shop a::b", "shop waits"]);
    }

    #[test]
    fn a_case_that_passes_only_on_a_retry_fails() {
        for (events, has_failed) in [
            ("begin start failed start passed", true),
            ("begin start tolerated start passed", true),
            ("begin start tolerated begin start passed", false),
        ] {
            let mut cases = Cases::default();
            for event in events.split(' ') {
                parse_hook_event(&mut cases, &format!("{event}\tt"));
            }
            assert_eq!(cases.is_unresolved("t"), has_failed, "{events}");
        }
        for (case, failed) in [("a", ""), ("a#2", "shop a")] {
            let output = format!(r#"{{"type":"test","event":"ok","name":"shop::shop${case}"}}"#);
            assert_eq!(failed_and_running(parse_nextest, &output), [failed, ""]);
        }
    }

    #[test]
    fn neither_a_benchmark_nor_a_log_line_is_a_running_case() {
        assert_eq!(failed_and_running(parse_go, "=== RUN   BenchmarkSum\nPASS"), ["", ""]);
        assert_eq!(failed_and_running(parse_maven, "[INFO] Running a.B\nRunning migrations..."), ["", "a.B"]);
    }

    #[test]
    fn a_crash_differs_from_a_failure() {
        let mut cases = Cases::default();
        parse_ctest(&mut cases, "1/1 Test #1: a ......***Exception: SegFault  0.01 sec");
        parse_nextest(&mut cases, "     SIGABRT [   0.003s] (1/2) shop b");
        parse_nextest(&mut cases, "        FAIL [   0.003s] (2/2) shop c");
        assert_eq!(
            Vec::from_iter(cases.abnormal_exits),
            [("a".to_owned(), TestFailureKind::Crashes), ("shop b".to_owned(), TestFailureKind::Crashes)]
        );
        assert_eq!(
            failed_and_running(
                parse_prove,
                "t/a.t  (Wstat: 256 Tests: 1 Failed: 1)\nt/b.t (Wstat: 512 (exited 2) Tests: 1 Failed: 0)"
            ),
            ["", "t/b.t"]
        );
    }

    #[test]
    fn a_missing_program_fails_in_ctest_and_a_disabled_one_does_not() {
        let output = "    Start 1: a b\n1/3 Test #1: a b ......***Not Run   0.00 sec\n\
                      2/3 Test #2: off ....***Not Run (Disabled)   0.00 sec\n    Start 3: waits";
        assert_eq!(failed_and_running(parse_ctest, output), ["a b", "waits"]);
    }
}
