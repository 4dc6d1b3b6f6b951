//! Tests how Reenact handles the cases of a user's test: failure causes, the baseline, `known`, hangs, and what counts
//! as a fix. The test runner prints TAP.

use std::fs;

use crate::{
    folder::Folder,
    functions::compile,
    outcome::{
        Outcome,
        Sign::{Fingerprint, Is, Lacked, Passed, Prints, Subject},
        expect, items,
    },
    own_tests::{FLAKY_VERDICT, PASSES, SIMULATED, project, test},
};

const TABLE: &str = "[test]\ncommand = 'sh check.sh'\nsurroundings = 'shell'\nresults = '-'\n";

/// `check NAME CONDITION` is a case.
const RUNNER: &str = "check() { if eval \"$2\"; then echo ok - $1; else echo not ok - $1; fi; }\n";

/// It waits for a job with a sleep.
const SLEEPS: &str = "(cat input; cat input; echo > slow) & sleep 0.02; check sleeps '[ -e slow ]'; wait\n";

fn with_cases(cases: &str) -> Folder {
    project(&format!("{RUNNER}{cases}"))
}

/// The names of the failing cases, each with its cause.
fn causes(found: &Outcome) -> Vec<String> {
    items(&found.json["test_cases"])
        .map(|case| format!("{} {}", case["name"], case["cause"]).replace('"', ""))
        .collect()
}

#[test]
#[ignore = "night: it searches for the causes of several failures"]
fn each_failing_case_has_its_cause_and_a_difference_hides_no_other() {
    let differs = format!("check differs '{SIMULATED}'\n{SIMULATED} && echo ok - skips || echo 'ok - skips # SKIP'\n");
    let folder = with_cases(&format!("check passes true\n{differs}{SLEEPS}"));
    let found =
        expect(test(&folder, "--results - --junit junit.xml", "sh check.sh"), 1, &[FLAKY_VERDICT, Subject("sleeps")]);
    assert_eq!(causes(&found), ["sleeps timing", "differs only-simulated", "skips only-simulated"]);
    // Two commands and their delays must outlast the sleep.
    let delay_ns = found.json["test_cases"][0]["delay_ns"].as_u64().unwrap();
    assert!((1_000_001..30_000_000).contains(&delay_ns), "{delay_ns}");
    let junit = fs::read_to_string(folder.path("junit.xml")).unwrap();
    let (_, junit) = junit.split_once("<testsuite name=\"test\"").unwrap();
    assert_eq!(["<testcase ", "<failure ", "<error "].map(|tag| junit.matches(tag).count()), [4, 1, 2], "{junit}");
    folder.write("check.sh", &format!("{RUNNER}check passes true\n{differs}"));
    expect(test(&folder, "--results - --seeds 1..3", "sh check.sh"), 3, &[Is("/test_verdict", "passes-in-part")]);
    folder.write(
        "system.toml",
        &format!("{TABLE}[run]\nknown = ['test-passes/fails/differs', 'test-passes/skipped/skips']"),
    );
    expect(folder.line("test system.toml --seeds 1..3"), 0, &[PASSES, Is("/known_not_met", "[]")]);
    let race = format!("echo > a & echo > b & wait $!; check races '[ -e a ] || {SIMULATED}'; wait");
    folder.write("check.sh", &format!("{RUNNER}check broken false\n{race}"));
    let found = expect(test(&folder, "--results -", "sh check.sh"), 1, &[Is("/test_verdict", "fails")]);
    assert_eq!(causes(&found), ["broken always", "races race"]);
}

#[test]
fn a_case_that_the_overlays_of_the_baseline_may_have_failed_is_no_pass() {
    let moves = format!("{SIMULATED} && printf 'not ok - moves\\n# Invalid cross-device link\\n' || echo ok - moves");
    let folder = with_cases(&format!("check passes true\n{moves}"));
    let found = expect(test(&folder, "--results - --seeds 1..2", "sh check.sh"), 3, &[]);
    assert_eq!(causes(&found), ["moves isolation"]);
}

#[test]
fn a_known_case_hides_neither_another_case_nor_a_hang_nor_a_crash() {
    let folder = project("");
    folder.write("system.toml", &format!("{TABLE}[run]\nknown = ['test-passes/fails/save']"));
    for (rest, status, sign) in [
        ("check other true", 0, Passed(1)),
        ("true", 3, Is("/doubts/0", "only-known")),
        ("check 'save twice' false", 1, Subject("save twice")),
        ("check other true; sleep 1d", 1, Fingerprint("test-passes/fails/timeout")),
        ("check other true; kill -ABRT $$", 1, Fingerprint("test-passes/fails/exit")),
        ("check other true; echo 1..3", 1, Fingerprint("test-passes/fails/exit")),
    ] {
        folder.write("check.sh", &format!("{RUNNER}check save false\n{rest}"));
        expect(folder.line("run system.toml --seed 1"), status, &[sign]);
    }
}

#[test]
fn only_a_pass_of_the_case_that_failed_is_a_fix() {
    let folder = with_cases("check saves false; check other true");
    expect(test(&folder, "--results - --seed 1", "sh check.sh"), 1, &[]);
    folder.accept_weak("target/reenact/faults-1.toml");
    for (cases, status) in [
        ("echo 'ok - saves # SKIP'", 3),
        ("echo 'not ok - saves # TODO'", 3),
        ("check saves-it true", 3),
        ("check saves true", 0),
    ] {
        folder.write("check.sh", &format!("{RUNNER}{cases}; check other true"));
        let lacked = [Lacked(&["test-case", "saves"])];
        expect(
            folder.line("replay target/reenact/faults-1.toml --present"),
            status,
            &lacked[..usize::from(status == 3)],
        );
    }
}

#[test]
fn a_case_that_is_skipped_whenever_it_would_fail_is_not_fixed() {
    let cases = format!("check other true\n{SLEEPS}");
    let (folder, old) = (with_cases(&cases), with_cases(&cases));
    let found = expect(test(&folder, "--results - --fail-fast", "sh check.sh"), 1, &[]);
    let skips =
        cases.replace("check sleeps '[ -e slow ]'", "[ -e slow ] && echo ok - sleeps || echo 'ok - sleeps # SKIP'");
    folder.write("check.sh", &format!("{RUNNER}{skips}"));
    let confirm = format!("confirm {} --old {} --runs 24", found.run()["plan"].as_str().unwrap(), old.root().display());
    expect(folder.line(&confirm), 3, &[Is("/answer", "may-be-hidden")]);
}

#[test]
fn a_longer_sleep_is_no_fix_although_the_plan_has_only_short_delays() {
    let (folder, old) = (with_cases(SLEEPS), with_cases(SLEEPS));
    let found = expect(test(&folder, "--results - --fail-fast", "sh check.sh"), 1, &[]);
    let plan = fs::read_to_string(folder.path(found.run()["plan"].as_str().unwrap())).unwrap();
    let knobs = plan.lines().find(|line| line.starts_with("knobs = ")).unwrap();
    folder.write("target/short.toml", &plan.replace(knobs, "knobs = { delay = '10ms', delay-percent = 100 }"));
    folder.write("check.sh", &format!("{RUNNER}{}", SLEEPS.replace("0.02", "0.5")));
    expect(folder.line("replay target/short.toml --present --seeds 1..12"), 0, &[]);
    let confirm = format!("confirm target/short.toml --old {} --runs 40", old.root().display());
    expect(folder.line(&confirm), 1, &[Is("/answer", "not-fixed")]);
}

#[test]
fn an_old_or_broken_report_is_no_result() {
    let folder = project("");
    let report = "<testsuite><testcase classname='a' name='b'/></testsuite>";
    folder.write("out/old.xml", report);
    folder.write("report", report);
    for (line, status) in [("true", 3), ("head -c 30 report > out/new.xml", 3), ("cp report out/new.xml", 0)] {
        expect(test(&folder, "--results out/*.xml --seed 1", line), status, &[]);
    }
    assert!(folder.path("out/old.xml").exists());
}

#[test]
fn delays_do_not_use_up_the_timeout() {
    for (last, status) in [("true", 0), ("sleep 1d", 1)] {
        let folder = with_cases(&format!("for i in $(seq 60); do /bin/true; done; {last}; check ends true"));
        expect(test(&folder, "--results - --seeds 2..6 --timeout 1s", "sh check.sh"), status, &[]);
    }
}

#[test]
fn a_hang_shows_the_stacks_and_the_way_to_a_debugger_and_the_log_keeps_tabs() {
    let source = r#"#include <pthread.h>
        #include <stdio.h>
        #include <unistd.h>
        pthread_mutex_t lock;
        void *worker(void *none) { pthread_mutex_lock(&lock); return none; }
        int main(void) {
            pthread_t thread;
            for (int i = 0; i < 300; i++) usleep(1);
            pthread_mutex_lock(&lock), dprintf(1, "12\t34\n"), pthread_create(&thread, 0, worker, 0);
            return pthread_join(thread, 0);
        }"#;
    let folder = Folder::new("[test]\ncommand = './order'\nsurroundings = 'shell'\ntimeout = '5s'\n");
    folder.write("order.c", source);
    compile(&folder, "cc", &["-pthread", "-o", "order", "order.c"]);
    expect(
        folder.run(&["run", "system.toml", "--seed", "1"]),
        1,
        &[Prints("`futex`: main"), Prints("`futex`: worker"), Prints("--stop-at 5s")],
    );
    let (_, log) = folder.run(&["replay", "target/reenact/faults-1.toml", "--log", "info"]);
    assert!(log.contains("test: 12\t34"), "{log}");
}

#[test]
fn each_failing_case_is_the_verdict_of_a_plan() {
    let folder = with_cases("check one false; check two false");
    let found = expect(test(&folder, "--results - --seed 1", "sh check.sh"), 1, &[]);
    for (index, name) in ["one", "two"].into_iter().enumerate() {
        let plan = found.json["test_cases"][index]["plan"].as_str().unwrap();
        expect(folder.line(&format!("replay {plan} --present")), 1, &[Subject(name)]);
    }
    expect(folder.run(&["test", "--shuffle", "--", "sh check.sh"]), 2, &[Prints("`shuffle` needs")]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn shuffling_finds_the_earlier_case_and_removing_the_failing_one_is_no_fix() {
    let source = "import unittest\nused = []\nclass T(unittest.TestCase):
    def test_clean(self): assert not used
    def test_other(self): pass
    def test_uses(self): used.append(1)\n";
    let folder = project("");
    folder.write("test_a.py", source);
    let found = expect(test(&folder, "--shuffle --fail-fast --delay 0s", "python3 -m unittest"), 1, &[]);
    assert_eq!(causes(&found), ["test_a.T.test_clean earlier-case"]);
    let case = &found.json["test_cases"][0];
    assert_eq!(case["why"], "it passes alone, and fails after `test_a.T.test_uses`");

    folder.accept_weak(case["plan"].as_str().unwrap());
    let replay = format!("replay {} --present", case["plan"].as_str().unwrap());
    for (old, new, status) in [("pass", "1 / 1", 1), ("test_clean", "clean", 3), ("used.append(1)", "pass", 0)] {
        folder.write("test_a.py", &source.replace(old, new));
        expect(folder.line(&replay), status, &[]);
    }
}

#[test]
#[ignore = "night: its baseline is slow on purpose"]
fn seeds_run_beside_a_slow_baseline_and_start_again_if_it_finds_a_difference() {
    let plan = "target/reenact/faults-1.toml";
    let run = |cases: &str| {
        let folder = with_cases(&format!("{SIMULATED} && sleep 18; check sound true; {cases}"));
        let found = folder.run(&["test", "--seeds", "1..2", "--results", "-", "--", "sh check.sh"]);
        (folder, found)
    };
    let differs = format!("check differs '{SIMULATED}'");
    // The three commands mostly sleep.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let (folder, found) = run(&differs);
            expect(found, 3, &[Prints("the seeds start again")]);
            assert!(!folder.path(plan).exists());
        });
        for cases in ["check broken false".to_owned(), format!("{differs}; check broken false")] {
            scope.spawn(move || {
                let (folder, found) = run(&cases);
                expect(found, 1, &[]);
                expect(folder.line(&format!("replay --as-recorded {plan}")), 0, &[Subject("broken")]);
            });
        }
    });
}

#[test]
fn a_known_case_does_not_hide_a_case_whose_name_continues_after_a_dot() {
    let folder = with_cases("check parse true; check parse.large false");
    folder.write("system.toml", &format!("{TABLE}[run]\nknown = ['test-passes/fails/parse']"));
    expect(folder.line("run system.toml --seed 5"), 1, &[Subject("parse.large")]);
}

#[test]
fn a_known_case_covers_its_subtests_but_no_sibling_with_a_longer_name() {
    for (known, longer, status) in [
        ("a.TestParse/v1", "/x", 0),
        ("a.TestParse/v1", ".5", 1),
        ("GET /users", "/7", 1),
        ("passes", ".large", 1),
        ("passes", " > 0", 1),
        ("Class", ".case", 0),
    ] {
        let folder = with_cases(&format!("check passes true; check '{known}{longer}' false"));
        folder.write("system.toml", &format!("{TABLE}[run]\nknown = ['test-passes/fails/{known}']"));
        expect(folder.line("run system.toml --seed 5"), status, &[]);
    }
}

#[test]
fn an_ambiguous_known_entry_hides_no_new_failure() {
    let folder = with_cases("check parse true; check parse.large false; check other false");
    folder.write("system.toml", &format!("{TABLE}[run]\nknown = ['test-passes/fails/parse']"));
    expect(folder.line("run system.toml --seed 5"), 1, &[Subject("other")]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_wait_for_a_full_second_does_not_count_against_the_timeout() {
    let folder = project("");
    // The longer case passes without the simulation, so its hang gives no verdict.
    let hangs = [Is("/test_cases/0/fingerprint", "test-passes/hangs/test_s.T.test_a")];
    for (seconds, status, signs) in [(0.2, 0, &[][..]), (1.2, 3, &hangs[..])] {
        let case = format!("(self): time.sleep({seconds})\n");
        let source = format!("import time, unittest\nclass T(unittest.TestCase):\n def test_a{case} def test_b{case}");
        folder.write("test_s.py", &source);
        let line = "test --timeout 1s --seeds 1..6 -- python3 -m unittest test_s";
        expect(folder.line(line), status, signs);
    }
}
