//! Tests the scenarios of a system file, and bugs that appear only with aimed faults, slow disks or a randomly chosen
//! value.

use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::{
    folder::{CLIENT, Folder, SERVER},
    outcome::{
        Outcome,
        Sign::{
            All, Checked, Class, EndsAt, ExcusedOnce, Idle, Machine, NoVerdict, Passed, Prints, Quotes, Says, Subject,
        },
        expect, items,
    },
    promises::{CLOCK, LOST},
    wording,
};

const RUN: &str = "[run]\ntime = '3s'\nrecovery = '2s'\n";

/// Runs some seeds, up to the first failure.
fn run(folder: &Folder, arguments: &[&str]) -> Outcome {
    folder.outcome(&[&["run", "system.toml", "--fail-fast"], arguments].concat())
}

/// Demands a failure that quotes these words, and whose saved plan has this part of a step.
#[track_caller]
fn expect_in_plan(folder: &Folder, found: Outcome, words: &str, step: &str) {
    let found = expect(found, 1, &[Quotes(words)]);
    let plan = fs::read_to_string(folder.path(found.run()["plan"].as_str().expect("the plan is saved")));
    assert!(plan.as_ref().is_ok_and(|plan| plan.contains(step)), "{plan:?}");
}

/// A server that replaces its file `state` with a command, and cannot start without it.
fn replacing(replace: &str, more: &str) -> Folder {
    Folder::new(&format!(
        "[node.db]\nfiles.state = 'x'\ncommand = '''[ -e state ] || {{ echo no state; exit 1; }}\n{replace}\n\
         exec /here/keeper serve log'''\n{RUN}faults = ['kill']\n{more}"
    ))
}

#[test]
#[ignore = "night: it searches many seeds"]
fn an_aimed_fault_meets_a_window_of_microseconds() {
    let every = |replace: &str| replacing(&format!("while sleep 0.3; do echo x > new; {replace}; done &"), "");
    let folder = every("rm state; mv new state");
    expect_in_plan(&folder, run(&folder, &["--seeds", "1..30"]), "no state", "file-removed");
    assert_eq!(run(&every("mv new state"), &["--seeds", "1..6"]).status, 0);
}

#[test]
fn a_kept_plan_kills_a_machine_right_after_a_file_operation() {
    let step = "{ on = { fact = 'file-removed' }, within = '3s', do = 'kill', node = 'db', down = '100ms' }";
    for (replace, status, sign) in [("rm state; mv new state", 1, Quotes("no state")), ("rm new", 0, Passed(1))] {
        let folder = replacing(&format!("while sleep 0.3; do echo x > new; {replace}; done &"), "");
        folder.expect(&fs::read_to_string(folder.path("system.toml")).expect("it exists"), step, status, sign);
    }
}

#[test]
fn the_scenario_of_an_admin_table_aims_into_it() {
    let with = |replace| replacing("", &format!("[admin.save]\nlocal = true\ncommand = 'echo x > next; {replace}'"));
    let folder = with("rm -f state; mv next state");
    expect_in_plan(&folder, run(&folder, &["save", "--seeds", "1..30"]), "no state", "do = \"admin\", name = \"save\"");
    let found = expect(run(&with("mv next state"), &["--seeds", "1..3"]), 0, &[Checked("procedures-end")]);
    assert_eq!(items(&found.json["rows"]).count(), 2, "each scenario has a row: {found}");
}

#[test]
fn a_run_whose_procedure_did_not_happen_is_unarmed() {
    let folder = Folder::new(&format!("{SERVER}{RUN}[admin.shrink]\nmachines = 3\ncommand = 'true'"));
    expect(run(&folder, &["shrink", "--seed", "1"]), 3, &[Class("unarmed"), Quotes("admin-ended")]);
}

#[test]
fn a_slow_sync_leaves_a_window_for_a_power_loss() {
    let system = "[node.db]\ncommand = '''[ ! -e log ] || [ -s state ] || { echo no state; exit 1; }\n\
                  (sleep 2; echo x > state; echo saving; sync state .) & exec /here/keeper serve log'''\n";
    let steps = "{ on = { fact = 'log', line = 'sav*' }, within = '3s', do = 'mark' }, \
                 { after = 1, wait = '20ms', do = 'power-loss', node = 'same', disk = 'posix' }";
    let folder = Folder::new("");
    for (knobs, more, wanted) in
        [("", "", 0), ("sync-time = '200ms'", "", 1), ("", ", { at = '0s', do = 'stall', node = 'db' }", 1)]
    {
        folder.write_plan(&format!("{system}{RUN}"), &format!("{steps}{more}"));
        let plan = fs::read_to_string(folder.path("plan.toml")).expect("it was just written");
        folder.write("plan.toml", &format!("{plan}knobs = {{ {knobs} }}\n"));
        expect(folder.line("replay plan.toml --seeds 1..6"), wanted, &[]);
    }
}

#[test]
fn a_held_thread_stands_while_others_go_on() {
    let system = format!(
        "[node.db]\nfiles.a = ''\ncommand = '''(sleep 2; mv a b && mv b a) & (sleep 2.5; [ -e a ] || echo missing) &\n\
         exec /here/keeper serve log'''\n{RUN}alarms = ['missing']"
    );
    let step =
        |time| format!("{{ on = {{ fact = 'file-renamed', to = 'b' }}, within = '3s', do = 'hold', for = '{time}' }}");
    Folder::new("").expect(&system, &step("100ms"), 0, Checked("no-alarms"));
    Folder::new("").expect(&system, &step("1s"), 1, Subject("missing"));
    Folder::new("").expect(&system, "{ at = '1s', do = 'hold' }", 3, All(&[Class("unarmed"), Idle(1)]));
}

#[test]
fn a_plan_has_the_values_that_its_run_has_drawn() {
    let node =
        "[node.db]\ncount = [2, 1]\ncommand = '[ $SIZE$NODES != 7db-1 ] || exit 1; exec /here/keeper serve log'\n";
    let folder = Folder::new(&format!(
        "{node}{RUN}faults = ['pause']\nwithout = ['aimed-faults']\n[choices]\nSIZE = [100, 7]\n"
    ));
    let plan = |seed: u64| folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]).1;
    let has = |seed: &u64, size: &str| {
        plan(*seed).contains("count = 1\n") && plan(*seed).contains(&format!("SIZE = {size}\n"))
    };
    for (size, status) in [("7", 3), ("100", 0)] {
        let seed = (1..40).find(|seed| has(seed, size)).expect("some seed draws these values");
        assert_eq!(run(&folder, &["--seed", &seed.to_string()]).status, status);
    }
}

#[test]
fn an_upgrade_rolls_through_the_machines_and_goes_back() {
    let folder = Folder::new(&format!("[node.db]\ncount = 3\ncommand = 'server'\n{RUN}faults = ['pause']\n"));
    // Machines see no folder below /tmp but that of the system file.
    let releases = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder can be made");
    let release = |name: &str, first: &str| {
        let program = releases.path().join(name).join("bin/server");
        fs::create_dir_all(program.parent().expect("it is in a folder")).expect("the folder is writable");
        fs::write(&program, format!("#!/bin/sh\n{first}\nexec /here/keeper serve log\n"))
            .expect("the folder is writable");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("the file exists");
        releases.path().join(name).display().to_string()
    };
    let old = release("old", "[ ! -e format ] || { echo unknown format; exit 1; }");
    let (sound, broken) = (release("sound", ""), release("broken", "echo 2 > format"));
    let with =
        |new: &str| run(&folder, &["upgrade-rollback", "--seeds", "1..8", "--path", &old, "--upgrade-path", new]);
    assert_eq!(with(&sound).status, 0);
    expect_in_plan(&folder, with(&broken), "unknown format", "back = true");
    expect(with("/usr/share"), 2, &[Says(wording::UNUSED_RELEASE)]);
    let plan = |seed: u64| {
        folder
            .run(&["plan", "system.toml", "upgrade-rollback", "--seed", &seed.to_string(), "--upgrade-path", &sound])
            .1
    };
    let ends_upgraded =
        |plan: String| plan.matches("do = \"upgrade\"").count() == 3 + 2 * plan.matches("back = true").count();
    assert!((1..20).map(plan).any(ends_upgraded));
}

#[test]
fn only_a_sync_with_work_takes_time() {
    let system = |change: &str| {
        let syncs = format!("sleep 2; for n in 1 2 3 4 5 6; do {change} sync a; done; echo finished");
        format!(
            "[node.db]\nfiles.a = 'x'\ncommand = '({syncs}) & exec /here/keeper serve log'\n{RUN}alarms = ['finished']"
        )
    };
    let folder = Folder::with_knobs("sync-time = '1s'");
    folder.expect(&system(""), CLOCK, 1, All(&[Subject("finished"), EndsAt(&(0..1000))]));
    // Syncs are slow until the faults end.
    folder.expect(&system("echo >> a;"), CLOCK, 1, All(&[Subject("finished"), EndsAt(&(3000..4000))]));
}

#[test]
#[ignore = "night: it searches many seeds"]
fn random_plans_meet_the_state_that_another_table_leaves() {
    let table =
        |name, command| format!("[admin.{name}]\nsteps = [{{ do = 'check', local = true, command = '{command}' }}]\n");
    let tables = [table("one", "touch one"), table("two", "! test -e one || touch two"), table("three", "! ls two")];
    expect(
        run(&replacing("", &tables.concat()), &["faults", "--seeds", "1..100"]),
        1,
        &[Subject("three"), Machine("db")],
    );
}

#[test]
fn clients_can_stand_still_during_an_admin_command() {
    let client = "[client]\nwrite = './keeper set db $KEY $VALUE'\nread = './keeper get db $KEY'\nevery = '10ms'\n";
    let command = "sleep 0.1; cp log old; sleep 0.5; cmp -s log old || rm log";
    let system = format!("{SERVER}{client}{RUN}[admin.look]\nlocal = true\ncommand = '{command}'");
    let steps = "{ at = '2s', do = 'admin', name = 'look' }, { at = '2.9s', do = 'kill', node = 'db' }";
    Folder::with_knobs("quiet = '700ms'").expect(&system, steps, 0, Checked("acknowledged"));
    Folder::new("").expect(&system, steps, 1, LOST);
}

#[test]
fn a_run_ends_early_but_has_its_last_steps() {
    let system = |command: &str| format!("[node.db]\ncommand = '{command}'\n{CLIENT}alarms = ['late']");
    let (early, whole) = (Folder::with_knobs("rest = '1s'"), Folder::new(""));
    let slow = system("(sleep 9; echo late) & exec /here/keeper serve log");
    early.expect(&slow, CLOCK, 0, All(&[Checked("acknowledged"), ExcusedOnce(&["early-end"])]));
    whole.expect(&slow, CLOCK, 1, Subject("late"));
    for step in [
        "{ at = '9s', do = 'clock', node = 'db', by = '1s' }",
        "{ at = '0s', do = 'slow-link', from = 'db', to = 'client', delay = '1ms', for = '9s' }",
        "{ on = { fact = 'log', line = 'never' }, within = '9s', do = 'mark' }",
    ] {
        early.expect(&slow, &format!("{CLOCK}, {step}"), 1, Subject("late"));
    }
    let forgetful = system("rm -f log; exec /here/keeper serve log");
    early.expect(&forgetful, "{ at = '9.9s', do = 'kill', node = 'db' }", 1, LOST);
}

#[test]
#[ignore = "night: it draws the plans of many seeds"]
fn random_plans_can_do_without_each_part_of_the_search() {
    let plans = |without: &str| {
        let folder = Folder::new(&format!(
            "[node.db]\ncount = 3\n\
             command = 'while sleep 0.3; do sync .; echo still here; done & exec /here/keeper serve log'\n\
             {RUN}faults = ['kill', 'pause']\nwithout = {without}"
        ));
        let plan = |seed: u64| folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]);
        (1..=10).map(plan).inspect(|(status, text)| assert_eq!(*status, 0, "{text}")).map(|(_, text)| text).collect()
    };
    type Sign = fn(&str) -> bool;
    let parts: [(&str, Sign); 9] = [
        ("aimed-faults", |plan| plan.contains("do = \"check\"")),
        ("slow-syncs", |plan| plan.contains("sync-time")),
        // Outside rotations, only a fault that underlies a whole round needs healing.
        ("composed-faults", |plan| plan.contains("do = \"heal\"") && !plan.contains("overtime")),
        ("pairs", |plan| plan.contains("fact = \"file-synced\", node = ")),
        ("rotations", |plan| plan.contains("overtime")),
        ("idling", |plan| plan.contains("do = \"idle\"")),
        ("hot-loads", |plan| plan.contains("\"pace\" = ")),
        ("forks", |plan| plan.contains("\"forks\" = true")),
        ("early-ends", |plan| plan.contains("\"rest\" = ")),
    ];
    // Recording runs take most of the time, so the other parts are compared without them.
    let (with_all, unaimed): (Vec<String>, Vec<String>) = (plans("[]"), plans("['aimed-faults']"));
    for (part, sign) in parts {
        let with_part = if part == "aimed-faults" { &with_all } else { &unaimed };
        assert!(with_part.iter().any(|plan| sign(plan)), "no plan has {part}");
        assert_eq!(plans(&format!("['aimed-faults', '{part}']")).into_iter().find(|plan| sign(plan)), None, "{part}");
    }
    let aimed_parts: [(&str, Sign); 2] = [
        ("crash-points", |plan| plan.lines().any(|step| step.contains("path = ") && step.contains("do = \"kill\""))),
        ("checks", |plan| plan.contains("do = \"check\"")),
    ];
    for (part, sign) in aimed_parts {
        assert!(with_all.iter().any(|plan| sign(plan)), "no plan has {part}");
        assert_eq!(plans(&format!("['{part}']")).into_iter().find(|plan| sign(plan)), None, "{part}");
    }
    assert_eq!(plans("['aimed-faults', 'flapping']").len(), 10);
    expect(run(&Folder::new(&format!("{SERVER}{RUN}without = 'rotation'")), &[]), 2, &[Prints("rotations")]);
}

#[test]
fn all_runs_begin_with_the_files_of_once() {
    let folder = Folder::new("");
    let system = |once: &str, alarm: &str| {
        format!(
            "[node.db]\ncount = 2\nuser = 'user'\nenv.A = '$SIZE'\nonce = '{once}'\nsetup = 'echo $NODE >> made/a'\n\
             command = 'echo $(cat made/a); exec /here/keeper serve log'\n{RUN}alarms = ['{alarm}']\n\
             [choices]\nSIZE = [7]\n[admin.renew]\nsteps = [{{ do = 'wipe' }}, {{ do = 'start' }}]"
        )
    };
    let once = "mkdir made; echo $A-$SIZE-$NODE $(od -An -N8 -tx8 /dev/urandom) > made/a";
    let chance = |seed: &str| {
        folder.write("system.toml", &system(once, "7-- * db-2"));
        let found = expect(
            run(&folder, &["faults", "--seed", seed, "--no-cache"]),
            1,
            &[Machine("db-2"), Says(wording::CHOICE_EMPTY_IN_ONCE)],
        );
        let line = found.failure()["quoted"].as_str().expect("an alarm quotes its line");
        line.strip_prefix("7-- ")
            .and_then(|rest| rest.strip_suffix(" db-2"))
            .unwrap_or_else(|| panic!("{found}"))
            .to_owned()
    };
    assert_eq!(chance("1"), chance("2"));
    let steps = "{ at = '0s', do = 'admin', name = 'renew' }, { at = '2s', do = 'power-loss', node = 'db-1' }";
    folder.expect(&system(once, "No such file"), steps, 0, Checked("procedures-end"));
    folder.expect(
        &system("echo no space; false", "x"),
        steps,
        3,
        All(&[NoVerdict("node-setup"), Quotes("`once`"), Quotes("no space")]),
    );
    folder.write("system.toml", &system("while :; do ls; done >/dev/null", "x").replace("[run]", "[run]\nfaults = []"));
    let found = run(&folder, &["faults", "--seed", "1", "--run-timeout", "2s"]);
    expect(found, 3, &[Quotes("`once`"), Quotes("`db`"), Says(wording::REAL_TIME)]);
}
