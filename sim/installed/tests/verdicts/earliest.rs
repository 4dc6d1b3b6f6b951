//! Tests runs with several failures: the earliest new one is the verdict, and `known` must accept them all.

use crate::{
    folder::Folder,
    outcome::{
        Outcome,
        Sign::{Cause, Is, Prints},
        expect,
    },
};

const KILL: &str = "{ at = '0s', do = 'kill', node = 'db', down = '10ms' }";
const PANIC: &str = "printf \"thread 'a' panicked at src/log.rs:3:5:\\nindex is ahead\\n\"";
const GO_CRASH: &str = "printf 'panic: term is behind\\n\\ngoroutine 1 [running]:\\n'";
const EXIT: &str = "echo error: applier is gone; exit 1";
const KNOWN: &str = "/plans/0/runs/0/known";

/// Writes a plan in which `db` runs `script` after a kill. A later start does nothing.
fn with_plan(script: &str, node_keys: &str, known: &str) -> Folder {
    let folder = Folder::new("");
    let starts = "echo >> starts; [ $(wc -l < starts) = 2 ] || exec sleep 999";
    folder.write("server.sh", &format!("{starts}\n{script}\nexec sleep 999"));
    let node = format!("[node.db]\ncommand = 'exec sh /here/server.sh'\nready = 'true'\n{node_keys}");
    folder.write_plan(&format!("{node}\n[run]\ntime = '5s'\nrecovery = '5s'\nknown = [{known}]"), KILL);
    folder
}

fn replay(script: &str, node_keys: &str, known: &str) -> Outcome {
    with_plan(script, node_keys, known).line("replay plan.toml")
}

#[test]
fn the_earliest_new_failure_leads_and_a_known_one_hides_no_other() {
    for (first, name) in [(PANIC, "index is ahead"), (GO_CRASH, "term is behind")] {
        let script = format!("{first}; sleep 3; {EXIT}");
        for (known, verdict) in [
            (String::new(), name),
            ("'applier is gone'".to_owned(), name),
            (format!("'applier is gone', '{name} when pause'"), name),
            (format!("'{name}'"), "applier is gone"),
        ] {
            expect(replay(&script, "", &known), 1, &[Cause(verdict), Is(KNOWN, "false")]);
        }
        let both = replay(&script, "", &format!("'applier is gone', '{name} when kill'"));
        assert_eq!(both.run()["known"], true, "{both}");
    }
}

#[test]
fn a_report_lists_the_later_failure() {
    let folder = with_plan(&format!("{PANIC}; sleep 3; {EXIT}"), "", "");
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("index is ahead"), Prints("applier is gone")]);
}

#[test]
fn a_known_crash_before_a_restart_hides_no_panic() {
    let script = format!("{PANIC}; sleep 2; {GO_CRASH}; exit 2");
    expect(replay(&script, "restart = 'always'", "'term is behind'"), 1, &[Cause("index is ahead")]);
}

#[test]
fn the_signs_of_one_crash_are_one_failure() {
    for node_keys in ["", "restart = 'always'"] {
        let found = replay(&format!("sleep 1; {PANIC}; exit 101"), node_keys, "'programs-go-on/ended when any cause'");
        assert_eq!(found.run()["known"], true, "{found}");
    }
}

#[test]
fn a_panic_counts_if_the_run_cannot_continue() {
    let script = format!("{PANIC}; sleep 1; yes");
    let folder = with_plan(&script, "", "");
    let plan = std::fs::read_to_string(folder.path("plan.toml")).unwrap();
    folder.write("plan.toml", &plan.replace("[run]", "[run]\\nlog-space = '4KiB'"));
    expect(folder.line("replay plan.toml"), 1, &[Cause("index is ahead")]);
}

#[test]
fn equal_messages_from_different_places_are_two_failures() {
    let script = format!("{PANIC}; sleep 3; {}; exit 101", PANIC.replace("log.rs", "main.rs"));
    expect(replay(&script, "", "'programs-go-on/ended'"), 1, &[Cause("panicked/db: log.rs")]);
}

#[test]
fn an_alarm_for_a_panic_is_not_a_second_failure() {
    let found = replay(PANIC, "", "'no-alarms when any cause']\nalarms = ['panicked'");
    assert_eq!(found.run()["known"], true, "{found}");
}

#[test]
fn a_known_invariant_hides_no_other_at_rest() {
    let node = "[node.db]\ncount = 2\ncommand = 'echo >> starts; exec sleep 999'\nready = 'test -e starts'\n";
    let fails = "command = '[ $(wc -l < starts) = 1 ]'";
    let differs = "command = '[ $(wc -l < starts) = 1 ] && echo first || hostname'\nholds = 'equal-at-rest'";
    for (first, second) in [(fails, differs), (differs, fails)] {
        let invariants = format!("[invariant.early]\nlocal = true\n{first}\n[invariant.late]\nlocal = true\n{second}");
        let run = |known: &str| {
            let keys = format!("time = '5s'\nrecovery = '5s'\nfaults = ['kill']\nknown = [{known}]");
            Folder::new(&format!("{node}{invariants}\n[run]\n{keys}")).line("run system.toml --seed 1")
        };
        expect(run("'early'"), 1, &[Cause("late"), Is("/known_not_met", "[]")]);
        expect(run("'late'"), 1, &[Cause("early")]);
        let both = run("'early', 'late'");
        assert_eq!(both.run()["known"], true, "{both}");
    }
}
