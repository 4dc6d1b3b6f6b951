//! Tests that causes, fixes and suggested entries say no more than their runs show.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{InCorpus, Is, Lacked, Prints},
        expect,
    },
    wording::{REFUTED_STEP, TRIGGERING_FAULT},
};

const REPLAY: &str = "replay kept.toml --present";
const ENDS: &str = "{ echo cannot go on; exit 1; }";

/// A machine whose command `save` runs the script of that name, and whose invariant runs the script `check`.
const SAVER: &str = "[node.pc]\nsetup = 'echo 1 > a && echo 1 > b && sync'\ncommand = 'exec sleep 1d'\nready = 'true'\n\
    [admin.save]\nlocal = true\ncommand = '. /here/save'\n[invariant.sound]\nlocal = true\ncommand = '. /here/check'\n\
    [run]\ntime = '2s'\nrecovery = '2s'\nfaults = ['kill']\n";

/// A server that runs the script `serve`.
fn server(script: &str, steps: &str) -> Folder {
    let folder = Folder::new("").explaining();
    folder.write("serve", script);
    let system =
        "[node.db]\ncommand = '. /here/serve; exec sleep 1d'\nready = 'true'\n[run]\ntime = '2s'\nrecovery = '1s'\n";
    folder.write_plan(system, steps);
    folder
}

/// Returns the steps that run `save`, and kill its machine at an event.
fn save_and_kill(number: u32, at: &str, event: &str) -> String {
    format!(
        "{{ at = '{at}', do = 'admin', name = 'save' }}, \
         {{ after = {number}, on = {{ {event} }}, within = '100ms', do = 'kill', node = 'pc', down = '10ms' }}"
    )
}

/// Shrinks a failure of `save` to `kept.toml`, and returns the output too.
fn shrunk_saver(save: &str, check: &str, steps: &str) -> (Folder, String) {
    let folder = Folder::new("").explaining();
    folder.write("save", save);
    folder.write("check", check);
    folder.write_plan(SAVER, steps);
    let (status, text) = folder.run(&["shrink", "plan.toml", "-o", "kept.toml"]);
    assert_eq!(status, 0, "{text}");
    (folder, text)
}

/// Returns the lines below the heading of a confirmed cause.
fn confirmed_lines(report: &str) -> String {
    let section = report.lines().skip_while(|line| !line.contains(TRIGGERING_FAULT)).skip(1);
    section.take_while(|line| line.starts_with("    ")).collect()
}

#[test]
fn a_cause_has_every_needed_step_and_no_other() {
    let steps = "{ at = '100ms', do = 'kill', node = 'db', down = '10ms' }, \
        { at = '400ms', do = 'pause', node = 'db', for = '10ms' }, { at = '700ms', do = 'restart', node = 'db', down = '10ms' }";
    let folder = server(&format!("echo >>starts; [ $(wc -l <starts) -lt 3 ] || {ENDS}"), steps);
    let (_, report) = folder.run(&["replay", "plan.toml"]);
    let cause = confirmed_lines(&report);
    assert_eq!(["kill", "pause", "restart"].map(|step| cause.contains(step)), [true, false, true], "{report}");
}

#[test]
fn a_step_that_only_changes_a_chance_is_never_confirmed() {
    // A restart draws other random numbers.
    let script = format!("/here/keeper one-in 2; sleep 1; /here/keeper one-in 2 && {ENDS}");
    let folder = server(&script, "{ at = '0s', do = 'kill', node = 'db', down = '10ms' }");
    let plan = fs::read_to_string(folder.path("plan.toml")).unwrap();
    let seed_line = plan.lines().find(|line| line.starts_with("seed")).unwrap();
    let refuted = (1..=24).find(|seed| {
        folder.write("seeded.toml", &plan.replace(seed_line, &format!("seed = '{seed}'")));
        let (_, report) = folder.run(&["replay", "seeded.toml"]);
        assert!(!report.contains(TRIGGERING_FAULT), "{report}");
        report.contains(REFUTED_STEP)
    });
    assert!(refuted.is_some());
}

#[test]
fn a_saved_plan_fails_if_its_bug_moves_to_another_event_or_operation() {
    for (plan, check, moved) in [
        (include_str!("shrunk/between-writes.toml"), "cmp a b", "echo >>log; echo >>log; echo >>a; echo >>b"),
        (include_str!("shrunk/after-removal.toml"), "test -e a", "touch new; mv a old; mv new a"),
    ] {
        let folder = Folder::new("");
        for (name, text) in [("kept.toml", plan), ("check", check), ("save", moved)] {
            folder.write(name, text);
        }
        let found = expect(folder.line(REPLAY), 1, &[Is("/plans/0/outcome", "fails")]);
        assert!(found.runs.len() > 1, "the plan's own event still shows the bug: {found}");
        folder.write("save", "echo >>log; cp a new; mv new a");
        expect(folder.line("confirm kept.toml --runs 10"), 0, &[Is("/answer", "fixed")]);
    }
}

#[test]
#[ignore = "night: it confirms several fixes"]
fn a_regression_test_follows_its_bug_to_another_event() {
    let steps = save_and_kill(1, "0s", "fact = 'file-written', nth = 2");
    let (folder, _) = shrunk_saver("echo >>log; echo >>a; echo >>b", "cmp a b", &steps);
    expect(folder.line(REPLAY), 1, &[Is("/plans/0/outcome", "fails")]);
    folder.write("save", "echo >>log; echo >>log; echo >>log; echo >>a; echo >>b");
    expect(folder.line(REPLAY), 1, &[Is("/plans/0/outcome", "fails")]);
    expect(folder.line("confirm kept.toml --runs 10"), 1, &[Is("/answer", "not-fixed")]);
    // Teams list a bug until it is fixed.
    folder.write("known.toml", &format!("{SAVER}known = ['invariants when any cause']\n"));
    expect(folder.line("confirm kept.toml --runs 10 --system known.toml"), 1, &[Is("/answer", "not-fixed")]);
    folder.write("save", "echo >>log; echo >>log; echo >>log; echo >>b; echo >>a");
    expect(folder.line("confirm kept.toml --runs 10"), 1, &[]);
    folder.write("save", "echo >>log; echo >>log; echo >>log");
    expect(folder.line(REPLAY), 0, &[Is("/plans/0/outcome", "ruled-out")]);
}

#[test]
fn a_regression_test_follows_its_bug_to_another_time() {
    // The server crashes if it is stopped within a window that no event announces. The steps begin after one second.
    let script = |start: &str, width: &str| {
        format!("sleep {start}; trap 'kill -SEGV $$' TERM; sleep {width} & wait; trap - TERM")
    };
    let shrunk = |width: &str| {
        let folder = server(&script("1.3", width), "{ at = '302ms', do = 'restart', node = 'db' }");
        expect(folder.run(&["shrink", "plan.toml", "-o", "kept.toml"]), 0, &[]);
        folder
    };
    let wide = shrunk("0.1");
    wide.write("serve", &script("1.5", "0.1"));
    expect(wide.line(REPLAY), 1, &[Is("/plans/0/outcome", "fails")]);
    wide.write("serve", ":");
    expect(wide.line("confirm kept.toml --runs 10"), 0, &[]);

    let narrow = shrunk("0.004");
    narrow.write("serve", &script("1.515", "0.004"));
    expect(narrow.line("confirm kept.toml --runs 10"), 3, &[Is("/answer", "exact-time")]);
}

#[test]
#[ignore = "night: it shrinks a failure, and measures its rate"]
fn a_regression_test_tries_each_operation_that_replaced_its_event() {
    let steps = save_and_kill(1, "0s", "fact = 'file-removed', path = 'a'");
    let (folder, _) = shrunk_saver("rm a; touch a", "test -e a", &steps);
    for (save, status) in [("touch new; mv a old; mv new a", 1), ("touch new; mv new a", 0)] {
        folder.write("save", save);
        expect(folder.line(REPLAY), status, &[]);
    }
}

#[test]
#[ignore = "night: it shrinks a failure, and measures its rate"]
fn a_suggested_entry_accepts_the_original_plan_and_no_other_file() {
    let first = save_and_kill(1, "0s", "fact = 'file-removed', path = 'a'");
    let steps = format!("{first}, {}", save_and_kill(3, "1s", "fact = 'file-created', path = 'a'"));
    let save = "[ -s a ] && [ -s b ] || exit 0; for f in a b; do rm $f; echo 1 >$f; done";
    let (folder, text) = shrunk_saver(save, "[ -s a ] && [ -s b ]", &steps);
    let advice = text.split_once("Accept:").expect("there is advice").1;
    let entry = &advice[advice.find('"').expect(advice)..=advice.rfind('"').unwrap()];
    let system = format!("{SAVER}known = [{entry}]\n");
    // A run that only has a known failure tests nothing.
    folder.write_plan(&system, &steps);
    expect(folder.line("replay plan.toml"), 3, &[Is("/plans/0/doubts/0", "only-known")]);
    folder.write_plan(&system, &steps.replace("path = 'a'", "path = 'b'"));
    expect(folder.line("replay plan.toml"), 1, &[]);
}

#[test]
#[ignore = "night: it runs several campaigns"]
fn a_campaign_runs_the_regression_test_of_a_saved_failure() {
    let system = "[node.db]\ncommand = '. /here/serve; exec sleep 1d'\nready = 'true'\n\
        [run]\ntime = '1s'\nrecovery = '1s'\nfaults = ['kill']\nwithout = ['aimed-faults']\n";
    let folder = Folder::new(system);
    folder.write("serve", &format!("mkdir began || {ENDS}"));
    expect(folder.line("fuzz system.toml --seeds 1..4 --no-shrink --corpus target/c"), 1, &[]);
    folder.write("serve", "mkdir began || :");
    expect(folder.line("fuzz system.toml --seeds 1..8 --new-build --corpus target/c"), 0, &[InCorpus("resolved")]);
    // The seeds of this campaign find nothing, and neither does the own seed of each saved plan.
    folder.write(
        "serve",
        &format!("mkdir began || {{ [ -e drawn ] || {{ : >drawn; /here/keeper one-in 5 && {ENDS}; }}; }}"),
    );
    let (status, text) =
        folder.run(&["fuzz", "system.toml", "--seeds", "5..5", "--new-build", "--no-shrink", "--corpus", "target/c"]);
    assert!(status == 1 && text.contains("ongoing"), "{text}");
}

#[test]
fn the_entry_for_a_case_has_no_wildcard() {
    let folder = Folder::new("");
    let test = "[test]\ncommand = ['sh', 'check.sh']\nsurroundings = 'shell'\nresults = '-'\n";
    let run = |known: &str, other: &str| {
        folder.write("test.toml", &format!("{test}[run]\nknown = [{known}]\n"));
        let cases = format!("ok 1 - connects\nnot ok 2 - sesame-opens is *\n{other} 3 - redis is fine");
        folder.write("check.sh", &format!("echo '1..3\n{cases}'; exit 1"));
        Folder::finish(folder.command(&["run", "test.toml", "--seed", "1"]).env("DB_PASSWORD", "sesame-opens"))
    };
    let (_, report) = run("", "ok");
    let entry =
        format!("'{}'", report.lines().find_map(|line| line.trim().strip_prefix("fingerprint: ")).expect(&report));
    assert_eq!([run(&entry, "ok").0, run(&entry, "not ok").0], [0, 1], "{entry}");
}

#[test]
fn a_pass_needs_the_variables_of_the_runner() {
    let folder = Folder::new("");
    folder.write("make", "#!/bin/sh\n! env | grep -q =-DFAST");
    let mut test = folder.command(&["test", "--seed", "1", "--", "sh", "make"]);
    expect(Folder::finish(test.env("CFLAGS", "-DFAST")), 1, &[]);
    expect(
        folder.line("replay target/reenact/faults-1.toml --present --seeds 1"),
        3,
        &[Lacked(&["variable", "CFLAGS"])],
    );
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_regression_test_follows_its_case_to_another_number() {
    let folder = Folder::new("");
    let write_rows = |rows: &str| {
        let cases =
            "for n, row in enumerate(ROWS):\n    setattr(T, f'test_{n}', lambda self, row=row: self.assertTrue(row))";
        folder.write(
            "test_rows.py",
            &format!("import unittest\nROWS = {rows}\nclass T(unittest.TestCase): pass\n{cases}\n"),
        );
    };
    write_rows("[0, 1]");
    let (_, report) = folder.run(&["test", "--seed", "1", "--delay", "0s", "--", "python3", "-Bm", "unittest"]);
    let plan = report.lines().rev().find_map(|line| line.split_once(" replay ")).expect(&report).1;
    fs::copy(folder.path(plan), folder.path("kept.toml")).unwrap();
    write_rows("[1, 0, 1]");
    expect(folder.run(&["replay", "kept.toml", "--present"]), 1, &[Prints("test_1")]);
}
