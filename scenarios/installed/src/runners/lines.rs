//! Reads the results that arrive line by line. They also say which case runs, which matters for a hang or a crash.

use harness::cases::CaseOutcome::{self, Failed, Passed, Skipped, Tolerated};
use serde::Deserialize;

use super::cases::Cases;
use crate::facts::Way;

/// Reads a line of output. Returns the text that people see in its place.
pub type Reader = fn(&mut Cases, &str) -> Option<String>;

/// The reader for output that has no results.
pub fn text(_: &mut Cases, line: &str) -> Option<String> {
    Some(line.to_owned())
}

/// Reads an event of `sitecustomize.py` or `node.cjs`: its kind, the case and a text, with tabs between them.
pub fn of_hook(cases: &mut Cases, line: &str) {
    let mut fields = line.split('\t').map(|field| field.replace('\x1f', "\t").replace('\x1e', "\n"));
    let [event, name, text] = [(); 3].map(|()| fields.next().unwrap_or_default());
    match &*event {
        "begin" => cases.begin(),
        "stopped" => cases.is_cut_short = true,
        "start" => cases.start(&name),
        "end" => cases.end(&name),
        "passed" => cases.add(&name, Passed),
        "skipped" => cases.add(&name, Skipped),
        "tolerated" => cases.add(&name, Tolerated),
        "group-failed" => cases.fail_group(&name, &text),
        "failed" | "crashed" => {
            cases.ways.extend((event == "crashed").then(|| (name.clone(), Way::Crashes)));
            cases.add(&name, Failed);
            cases.add_text(&name, &text);
        }
        _ => {}
    }
}

/// Reads the output that `go test -json` asks a test program for. Since Go 1.20, a mark begins each of its own lines,
/// so a line of the test cannot be mistaken for one.
pub fn go(cases: &mut Cases, line: &str) -> Option<String> {
    const MARK: char = '\x16';
    cases.has_marks |= line.contains(MARK);
    let (printed, own) = line.split_once(MARK).unwrap_or(if cases.has_marks { (line, "") } else { ("", line) });
    let words = Vec::from_iter(own.split_whitespace().take(3));
    let name = |word: &str| format!("{}.{word}", cases.program);
    let outcome =
        |word: &str| [("PASS:", Passed), ("FAIL:", Failed), ("SKIP:", Skipped)].into_iter().find(|it| it.0 == word);
    match words[..] {
        ["===", event @ ("RUN" | "CONT" | "NAME" | "PAUSE"), case] => {
            let name = name(case);
            match event {
                "PAUSE" => cases.end(&name),
                "NAME" => {}
                _ => cases.start(&name),
            }
            cases.speaker = Some(name);
            return (event == "RUN" || !printed.is_empty()).then(|| line.replace(MARK, ""));
        }
        ["===", "NAME"] => return cases.speaker.take().and(None),
        ["---", word, case] if let Some((_, outcome)) = outcome(word) => cases.finish(&name(case), outcome),
        ["PASS"] => {
            // A test of a test helper can run inner tests that must fail. Go prints their results like any others.
            cases.resolve_all();
            cases.speaker = None;
        }
        ["FAIL"] => cases.speaker = None,
        _ => {
            cases.has_timed_out |= line.starts_with("panic: test timed out after ");
            cases.speaker.clone().inspect(|name| cases.add_text(name, line));
        }
    }
    Some(line.replace(MARK, ""))
}

/// An event of libtest's `--format json`.
#[derive(Deserialize)]
struct Event {
    #[serde(rename = "type")]
    kind: String,
    event: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    stdout: String,
    #[serde(default)]
    message: String,
}

/// Reads that format. With `--nocapture`, a test's own output can precede an event on its line.
pub fn libtest(cases: &mut Cases, line: &str) -> Option<String> {
    let at = line.find("{ \"type\": \"").or_else(|| line.find("{\"type\":\""));
    let found = at.and_then(|at| Some((&line[..at], serde_json::from_str::<Event>(&line[at..]).ok()?)));
    let Some((printed, Event { kind, event, name, stdout, message })) = found else { return Some(line.to_owned()) };
    let (name, is_retried) = match name.split_once('$') {
        // nextest writes `PACKAGE::TARGET$CASE`, and `#` with the number of a later attempt.
        Some((program, case)) => {
            let (package, target) = program.split_once("::").unwrap_or((program, program));
            let (case, attempt) = case.split_once('#').unwrap_or((case, ""));
            (format!("{} {case}", program_of_rust(package, target)), !attempt.is_empty())
        }
        None => (format!("{} {name}", cases.program), false),
    };
    let outcome = match (&*kind, &*event) {
        ("test", "started") => {
            cases.start(&name);
            None
        }
        ("test", "ok") if is_retried => {
            cases.retried.insert(name.clone());
            Some(Tolerated)
        }
        ("test", "ok") => Some(Passed),
        ("test", "failed") => Some(Failed),
        ("test", "ignored") => Some(Skipped),
        _ => None,
    };
    let Some(outcome) = outcome else { return (!printed.is_empty()).then(|| printed.to_owned()) };
    let text = if outcome == Failed { format!("{stdout}{message}") } else { String::new() };
    cases.finish(&name, outcome);
    cases.add_text(&name, &text);
    let end = if printed.is_empty() { "" } else { "\n" };
    Some(format!("{printed}{end}test {name} ... {event}\n{text}").trim_end().to_owned())
}

/// The name of a test program of Rust, as nextest shows it.
pub fn program_of_rust(package: &str, target: &str) -> String {
    let target = target.replace('-', "_");
    if package.replace('-', "_") == target { package.to_owned() } else { format!("{package}::{target}") }
}

/// nextest holds back the events of a program until that ends. So only its lines name a case that hangs. They also
/// tell a crash from a failure.
pub fn nextest(cases: &mut Cases, line: &str) -> Option<String> {
    if line.starts_with('{') {
        // Its own lines say the same for people.
        return libtest(cases, line).filter(|text| text == line);
    }
    if let [word, time, .., program, case] = Vec::from_iter(line.split_whitespace())[..]
        && time.starts_with('[')
    {
        let (package, target) = program.split_once("::").unwrap_or((program, program));
        let name = format!("{} {case}", program_of_rust(package, target.trim_start_matches("bin/")));
        match word {
            "SLOW" if time.starts_with("[>") => cases.start(&name),
            "TIMEOUT" => _ = cases.ways.insert(name, Way::Hangs),
            _ if word.starts_with("SIG") || word == "ABORT" => _ = cases.ways.insert(name, Way::Crashes),
            _ => {}
        }
    }
    Some(line.to_owned())
}

/// Reads the progress of ctest, whose report exists only after its end. The lines are `Start 2: NAME` and
/// `2/9 Test #2: NAME ... Passed`.
pub fn ctest(cases: &mut Cases, line: &str) -> Option<String> {
    let (head, rest) = line.split_once(": ").unwrap_or_default();
    match Vec::from_iter(head.split_whitespace())[..] {
        ["Start", number] if number.parse::<u64>().is_ok() => cases.start(rest.trim_end()),
        [.., "Test", number] if number.starts_with('#') => {
            // At least three dots follow the name. The lines of `ctest -N` have none, and no result.
            let Some((name, result)) = rest.rsplit_once(" ...") else { return Some(line.to_owned()) };
            let result = result.trim_start_matches(['.', ' ', '*']);
            let words = [("Passed", Passed), ("Skipped", Skipped), ("Not Run (Disabled)", Skipped)];
            let outcome = words.into_iter().find(|(word, _)| result.starts_with(word));
            let way = [("Exception", Way::Crashes), ("Subprocess", Way::Crashes), ("Timeout", Way::Hangs)];
            cases.ways.extend(
                way.into_iter().find(|(word, _)| result.starts_with(word)).map(|(_, way)| (name.to_owned(), way)),
            );
            cases.finish(name, outcome.map_or(CaseOutcome::Failed, |(_, outcome)| outcome));
        }
        _ => {}
    }
    Some(line.to_owned())
}

/// Reads which class Maven's Surefire runs. Its reports exist only after the end of each.
pub fn maven(cases: &mut Cases, line: &str) -> Option<String> {
    match Vec::from_iter(line.split_whitespace().skip_while(|word| word.starts_with('[')))[..] {
        ["Running", class] => cases.start(class),
        ["Tests", "run:", .., "in", class] => cases.end(class),
        // Maven leaves out the modules after one that has failed.
        [.., dots, "SKIPPED"] if dots.starts_with("..") => cases.is_cut_short = true,
        _ => {}
    }
    Some(line.to_owned())
}

/// Reads the summary of prove, which names a file that has failed although all its cases have passed, such as
/// `t/a.t (Wstat: 256 (exited 1) Tests: 2 Failed: 0)`.
pub fn prove(cases: &mut Cases, line: &str) -> Option<String> {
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

    /// Returns the failed and the running cases of some output.
    fn read(reader: Reader, output: &str) -> [String; 2] {
        let mut cases = Cases::default();
        cases.program = "shop".to_owned();
        output.lines().for_each(|line| drop(reader(&mut cases, line)));
        [cases.failed(), cases.running()].map(|names| names.join(","))
    }

    #[test]
    fn only_the_marked_lines_of_go_count_and_a_silent_parent_is_no_failure() {
        let output = "\x16=== RUN   TestA\n--- FAIL: TestFake (0s)\nno end\x16--- PASS: TestA (0.00s)\n\x16=== RUN   TestB\n\
                      \x16=== RUN   TestB/one\n  wrong\n\x16--- FAIL: TestB/one (0s)\n\x16--- FAIL: TestB (0s)\n\
                      \x16=== RUN   TestP\n\x16=== PAUSE TestP\n\x16=== RUN   TestC\n\x16=== RUN   TestC/waits";
        assert_eq!(read(go, output), ["shop.TestB/one", "shop.TestC/waits"]);
    }

    #[test]
    fn libtest_and_nextest_give_a_case_the_same_name() {
        let output = r#"{ "type": "test", "event": "started", "name": "a::b" }
            { "type": "test", "event": "started", "name": "waits" }
            test fake ... FAILED{ "type": "test", "name": "a::b", "event": "failed", "stdout": "no" }"#;
        assert_eq!(read(libtest, output), ["shop a::b", "shop waits"]);
        let output =
            "{\"type\":\"test\",\"event\":\"failed\",\"name\":\"shop::shop$a::b\"}\n SLOW [> 60.000s] (──) shop waits";
        assert_eq!(read(nextest, output), ["shop a::b", "shop waits"]);
    }

    #[test]
    fn a_second_call_of_a_runner_is_no_retry() {
        for (events, is_unresolved, is_retried) in [
            ("begin start failed start passed", false, true),
            ("begin start tolerated start passed", false, true),
            ("begin start failed begin start passed", true, false),
            ("begin start tolerated begin start passed", false, false),
        ] {
            let mut cases = Cases::default();
            for event in events.split(' ') {
                of_hook(&mut cases, &format!("{event}\tt"));
            }
            assert_eq!(
                (cases.is_unresolved("t"), cases.retried.contains("t")),
                (is_unresolved, is_retried),
                "{events}"
            );
        }
    }

    #[test]
    fn a_crash_differs_from_a_failure() {
        let mut cases = Cases::default();
        ctest(&mut cases, "1/1 Test #1: a ......***Exception: SegFault  0.01 sec");
        nextest(&mut cases, "     SIGABRT [   0.003s] (1/2) shop b");
        nextest(&mut cases, "        FAIL [   0.003s] (2/2) shop c");
        assert_eq!(Vec::from_iter(cases.ways), [("a".to_owned(), Way::Crashes), ("shop b".to_owned(), Way::Crashes)]);
        assert_eq!(
            read(prove, "t/a.t  (Wstat: 256 Tests: 1 Failed: 1)\nt/b.t (Wstat: 512 (exited 2) Tests: 1 Failed: 0)"),
            ["", "t/b.t"]
        );
    }

    #[test]
    fn a_missing_program_fails_in_ctest_and_a_disabled_one_does_not() {
        let output = "    Start 1: a b\n1/3 Test #1: a b ......***Not Run   0.00 sec\n\
                      2/3 Test #2: off ....***Not Run (Disabled)   0.00 sec\n    Start 3: waits";
        assert_eq!(read(ctest, output), ["a b", "waits"]);
    }
}
