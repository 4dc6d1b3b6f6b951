//! Tests the `reenact` binary with the store: traces, logs, recorded failures, shrinking and campaigns.
//!
//! The tests in `harness` cover the command line itself, with a system that runs instantly.

#![allow(clippy::disallowed_methods, reason = "the tests start a program and read its files")]

mod baseline;
mod campaigns;
mod documents;
mod field_values;
mod guides;
mod junit_of_tests;
mod old_kernels;
mod regressions;
mod release_0_6;
mod release_0_7;
mod released;
mod servers;
mod systems;

use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, Output},
};

/// A plan that no generator makes, so that it stays the same.
const QUIET: &str = "reenact = 1\nscenario = \"hand-written\"\nseed = \"7\"\n\
                     cluster = { stores = 3, release = \"8.5.0\" }\nworkload = { for = \"2s\" }\n";

fn reenact(folder: &Path, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_reenact")).args(args).current_dir(folder).output().expect("the program starts")
}

/// The standard output, after a check of the exit status.
fn stdout(output: &Output, status: i32) -> String {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(status), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

fn write(folder: &Path, name: &str, text: &str) {
    std::fs::write(folder.join(name), text).expect("the folder is writable");
}

fn read(folder: &Path, name: &str) -> String {
    std::fs::read_to_string(folder.join(name)).expect("the file exists")
}

#[test]
fn determinism_shows_the_first_event_that_depends_on_the_kernel() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let equal = stdout(&reenact(folder.path(), &["determinism", "snapshot-gc", "--seeds", "1..2"]), 0);
    assert!(equal.starts_with("2 of 2 plans gave equal traces in two processes, "), "{equal}");
    let args = ["determinism", "snapshot-gc", "--seeds", "1..2", "--leak-entropy"];
    let text = stdout(&reenact(folder.path(), &args), 3);
    assert!(text.contains("differs: scenario = \"snapshot-gc\""), "{text}");
    let (_, found) = text.split_once("  first differing event: ").unwrap_or_else(|| panic!("{text}"));
    let (number, events) = found.split_once('\n').expect("the events follow");
    let event = |mark: &str| events.lines().find_map(|line| line.strip_prefix(mark)).expect("both events are shown");
    let (left, right) = (event("    < "), event("    > "));
    assert!(left.starts_with(&format!("#{number} ")) && right.starts_with('#') && left != right, "{text}");
}

#[test]
fn a_recorded_trace_has_frames_disk_calls_timers_and_facts() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "quiet.toml", QUIET);
    stdout(&reenact(folder.path(), &["replay", "quiet.toml", "--record", "trace.txt"]), 0);
    let trace = read(folder.path(), "trace.txt");
    for (kind, words) in [
        (" frame Delivered ", &["len=", "hash="][..]),
        (" disk Sync ", &["durable-len="]),
        (" timer ", &["due="]),
        (" fact elected ", &["region: ", "peer: ", "term: ", "last_index: "]),
        (" fact entry-applied ", &["region: ", "index: ", "kind: "]),
    ] {
        let line = trace.lines().find(|line| line.contains(kind)).unwrap_or_else(|| panic!("no line has `{kind}`"));
        for word in words {
            assert!(line.contains(word), "`{word}` is missing in: {line}");
        }
    }
}

#[test]
fn the_times_of_a_timeline_never_fall() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "cut.toml", &format!("{QUIET}steps = [{{ at = '100ms', do = 'isolate', node = 'store-1' }}]"));
    let text = stdout(&reenact(folder.path(), &["replay", "cut.toml", "--timeline"]), 0);
    let times: Vec<f64> = text.lines().filter_map(|line| line.trim().split_once("s  ")?.0.parse().ok()).collect();
    assert!(times.len() > 3 && times.is_sorted() && text.contains("2.000s  all faults end"), "{text}");
}

#[test]
fn logs_do_not_change_the_trace() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "quiet.toml", QUIET);
    let silent = reenact(folder.path(), &["replay", "quiet.toml"]);
    let logged = reenact(folder.path(), &["replay", "quiet.toml", "--log", "debug"]);
    assert_eq!(stdout(&silent, 0), stdout(&logged, 0));
    assert!(silent.stderr.is_empty(), "{silent:?}");
    let log = String::from_utf8_lossy(&logged.stderr).into_owned();
    let line = log.lines().find(|line| line.contains("became leader")).unwrap_or_else(|| panic!("no leader:\n{log}"));
    for word in ["INFO", "node{name=store-", "raft: ", "term: "] {
        assert!(line.contains(word), "`{word}` is missing in: {line}");
    }
}

#[test]
fn a_kept_failure_repeats_and_passes_without_its_defect() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let run = ["run", "--defect", "tikv-18030", "--seeds", "1..10", "--fail-fast", "--jobs", "1", "--out", "kept"];
    let report = stdout(&reenact(folder.path(), &run), 1);
    let kept = report.lines().find_map(|line| line.strip_prefix("Reproduce: cargo reenact replay "));
    let kept = kept.unwrap_or_else(|| panic!("the command is missing in:\n{report}"));
    let again = stdout(&reenact(folder.path(), &["replay", "--as-recorded", kept]), 0);
    assert!(again.starts_with("crash, as recorded: ") && again.contains("no-panic"), "{again}");
    let place = report.lines().find(|line| line.starts_with("  at: ")).expect("a failure has a place");
    assert!(again.lines().any(|line| line == place), "`{place}` is missing in:\n{again}");

    let sound = read(folder.path(), kept).replace("defects = [\"tikv-18030\"]\n", "");
    write(folder.path(), "sound.toml", &sound);
    let differs = stdout(&reenact(folder.path(), &["replay", "--as-recorded", "sound.toml"]), 5);
    assert!(
        differs.starts_with("pass, not as recorded: ") && differs.contains("recorded crash, now pass"),
        "{differs}"
    );
}

#[test]
fn a_report_has_messages_states_and_the_events_that_a_violation_contradicts() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let plan = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/images/report.toml");
    let text = stdout(&reenact(folder.path(), &["report", plan, "-o", "page.html"]), 0);
    assert!(text.starts_with("Expected: While the durable state of a peer is Applying, all files"), "{text}");
    let page = read(folder.path(), "page.html");
    assert!(page.len() < 2_000_000, "{} bytes", page.len());
    let words = ["the file disappears here", "\"role\",\"leader\"", "MsgAppend term", "without it, the run passes"];
    for word in words {
        assert!(page.contains(word), "`{word}` is missing in the page");
    }
}

#[test]
fn two_defects_that_one_checker_finds_have_two_fingerprints() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let verdicts = |defect: &str| {
        let run = reenact(folder.path(), &["run", "--defect", defect, "--seeds", "1..5", "--json"]);
        let json: serde_json::Value = serde_json::from_str(&stdout(&run, 1)).expect("one JSON object");
        let verdicts = json["failures"].as_array().expect("a list").iter().map(|run| &run["failures"][0]);
        let pair = |verdict: &serde_json::Value| (verdict["check"].to_string(), verdict["fingerprint"].to_string());
        verdicts.map(pair).collect::<BTreeSet<_>>()
    };
    let (one, other) = (verdicts("tikv-17405"), verdicts("tikv-18008"));
    assert_eq!((one.len(), other.len()), (1, 1), "{one:?} {other:?}");
    let ((check, fingerprint), (same, another)) = (&one.first().expect("one"), &other.first().expect("one"));
    assert!(check == same && fingerprint != another, "{one:?} {other:?}");
}

#[test]
fn searches_that_share_their_runs_find_what_separate_searches_find() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let findings = |jobs: &str| {
        let mut args = vec!["defects", "--bases", "1", "--json", "--jobs", jobs];
        args.extend(
            ["tikv-994", "tikv-4716", "tikv-18030", "tikv-9728"].iter().flat_map(|defect| ["--defect", defect]),
        );
        let json: serde_json::Value = serde_json::from_str(&stdout(&reenact(folder.path(), &args), 0)).expect("JSON");
        let rows = json["rows"].as_array().expect("a list").iter();
        rows.map(|row| row["searches"][0]["found"].clone()).collect::<Vec<_>>()
    };
    let shared = findings("1");
    assert_eq!(shared.iter().filter(|found| found.is_object()).count(), 4, "{shared:?}");
    assert_eq!(shared, findings("4"));
}

#[test]
#[ignore = "night: it tries each smaller plan with many seeds"]
fn a_shrunk_plan_needs_each_of_its_steps() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let run = ["run", "--defect", "tikv-17403", "--seeds", "1..5", "--fail-fast", "--json", "--out", "kept"];
    let json: serde_json::Value =
        serde_json::from_str(&stdout(&reenact(folder.path(), &run), 1)).expect("one JSON object");
    let plan = json["failures"][0]["plan"].as_str().expect("the plan is kept").to_owned();
    stdout(&reenact(folder.path(), &["shrink", &plan, "-o", "small.toml"]), 0);
    stdout(&reenact(folder.path(), &["replay", "--as-recorded", "small.toml"]), 0);
    let small = read(folder.path(), "small.toml");
    let (small, recorded) = small.split_once("[recorded]").expect("the outcome is recorded");
    let fingerprint = recorded.lines().find_map(|line| line.strip_prefix("fingerprint = ")).expect("a fingerprint");
    let is_step = |line: &&str| line.starts_with("  { ");
    assert!(small.lines().filter(is_step).count() >= 2, "{small}");
    assert!(!small.contains("after = "), "the test removes single lines, which `after` forbids: {small}");
    for removed in small.lines().filter(is_step) {
        let names: Vec<String> = (1..=20).map(|seed| format!("without-{seed}.toml")).collect();
        for (seed, name) in (1..).zip(&names) {
            let with_seed = |line: &str| match line.starts_with("seed = ") {
                true => format!("seed = \"{seed}\"\n"),
                false => format!("{line}\n"),
            };
            let text: String = small.lines().filter(|line| *line != removed).map(with_seed).collect();
            write(folder.path(), name, &text);
        }
        let args: Vec<&str> = std::iter::once("replay").chain(names.iter().map(String::as_str)).collect();
        let replayed = String::from_utf8_lossy(&reenact(folder.path(), &args).stdout).into_owned();
        assert_eq!(replayed.matches("without-").count(), 20, "every plan ran: {replayed}");
        let is_same = replayed.contains(&format!("fingerprint: {}", fingerprint.trim_matches('"')));
        assert!(!is_same, "without {removed}:\n{replayed}");
    }
}

#[test]
fn the_canary_fails() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "quiet.toml", QUIET);
    let fuzz = reenact(folder.path(), &["fuzz", "--plan", "quiet.toml", "--seeds", "1..1", "--corpus", "c"]);
    assert!(stdout(&fuzz, 0).contains("1 run: 1 pass"), "the campaign continues only if the canary fails");
}

#[test]
fn a_campaign_keeps_a_failure_with_the_hash_of_its_trace() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "plan.toml", include_str!("../../../store/tests/runs/compaction-drops-a-key.toml"));
    let fuzz = ["fuzz", "--plan", "plan.toml", "--seeds", "1..2", "--no-shrink", "--corpus", "c"];
    let text = stdout(&reenact(folder.path(), &fuzz), 1);
    let kept = text.lines().find_map(|line| line.strip_prefix("  saved in ")).expect("a failure is kept");
    let plan = format!("{kept}/original.toml");
    let replayed = stdout(&reenact(folder.path(), &["replay", "--as-recorded", &plan]), 0);
    assert!(replayed.starts_with("safety violation, as recorded: "), "{replayed}");
    let (_, hash) = replayed.split_once(", trace ").expect("the report has the hash");
    assert!(read(folder.path(), &plan).contains(&format!("trace = \"{}\"", &hash[..16])), "{replayed}");
}
