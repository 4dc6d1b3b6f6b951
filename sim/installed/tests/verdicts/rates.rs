//! Tests plans with a measured failure rate: their stronger tests, their seeds on another build, and `confirm`.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Class, Doubt, Is, Lacked, Passed, Prints},
        expect,
    },
};

/// A server that runs the script `recover` at each start but the first.
const SERVER: &str = "[node.db]\ncommand = 'mkdir began || . /here/recover; exec sleep 1d'\nready = 'true'\n\
    [run]\ntime = '2s'\nfaults = ['kill']\n";
const KILL: &str = "{ at = '0s', do = 'kill', node = 'db', down = '10ms' }";
const ENDS: &str = "{ echo cannot recover; exit 1; }";
const REPLAY: &str = "replay kept.toml --system system.toml";
const IS_WEAK: &str = "/plans/0/too_weak";

/// A folder in which `kept.toml` is the shrunk failure of these steps.
fn shrunk(recover: &str, steps: &str) -> Folder {
    let folder = Folder::new(SERVER).explaining();
    folder.write("recover", recover);
    folder.write_plan(SERVER, steps);
    expect(folder.line("shrink plan.toml -o kept.toml"), 0, &[]);
    folder
}

/// Saves the first failure of the folder's `plan.toml` as `kept.toml`, without a rate.
fn keep_unshrunk(folder: &Folder) {
    let fuzz = |seed: &u64| {
        folder.line(&format!("fuzz --plan plan.toml --seeds {seed}..{seed} --no-shrink --corpus target/{seed}"))
    };
    let seed = (1..9).find(|seed| fuzz(seed).status == 1).expect("the bug is frequent");
    let failure =
        fs::read_dir(folder.path(&format!("target/{seed}/failures"))).unwrap().next().unwrap().unwrap().path();
    fs::copy(failure.join("original.toml"), folder.path("kept.toml")).unwrap();
}

#[test]
#[ignore = "night: it confirms several fixes"]
fn a_rate_sets_the_seeds_and_replaces_the_old_build_until_the_plan_is_edited() {
    let folder = shrunk(ENDS, KILL);
    assert_eq!(expect(folder.line(REPLAY), 1, &[]).runs.len(), 1);
    expect(folder.line("confirm kept.toml"), 1, &[Is("/answer", "not-fixed")]);
    folder.write("recover", "");
    // The plan's own seed and the ten that failed come first. Only an expensive test stops early.
    expect(folder.line(REPLAY), 0, &[Passed(211), Is(IS_WEAK, "false")]);
    folder.write("recover", "dd if=/dev/zero of=/dev/null bs=1 count=8000");
    expect(folder.line("confirm kept.toml"), 0, &[Is("/sightings", r#"{"failures": 10, "seeds": 10, "passes": 20}"#)]);
    folder.write("recover", "");

    let plan = fs::read_to_string(folder.path("kept.toml")).unwrap();
    folder.write("kept.toml", &plan.replace("at = \"0s\"", "at = \"1ms\""));
    expect(folder.line(REPLAY), 3, &[Passed(11), Is(IS_WEAK, "true")]);
    expect(folder.line("confirm kept.toml --runs 1"), 3, &[Is("/answer", "no-old-build")]);
}

#[test]
fn confirm_edits_the_plan_only_on_request() {
    let (folder, old) = (Folder::new(SERVER).explaining(), Folder::new(""));
    [&folder, &old].iter().for_each(|it| it.write("recover", ENDS));
    folder.write_plan(SERVER, KILL);
    keep_unshrunk(&folder);
    let plan = || fs::read_to_string(folder.path("kept.toml")).unwrap();
    let before = plan();
    folder.write("recover", "");
    for (option, is_edited) in [("", false), ("--update", true)] {
        let confirm = format!("confirm kept.toml --runs 12 --old {} {option}", old.root().display());
        expect(folder.line(&confirm), 0, &[Is("/answer", "fixed")]);
        assert_eq!(plan() != before, is_edited);
    }
}

#[test]
#[ignore = "night: it measures several failure rates"]
fn confirm_records_a_stronger_test_that_catches_what_the_plan_misses() {
    let (folder, old) = (Folder::new(SERVER).explaining(), Folder::new(""));
    let bug = format!("/here/keeper one-in 3 && {ENDS}");
    [&folder, &old].iter().for_each(|it| it.write("recover", &bug));
    folder.write_plan(SERVER, KILL);
    keep_unshrunk(&folder);
    folder.write("recover", "");
    let confirm = format!("confirm kept.toml --update --old {}", old.root().display());
    expect(folder.line(&confirm), 0, &[Is("/answer", "fixed")]);

    // Now only a repeated kill shows the bug.
    folder.write("recover", &format!("mkdir again || {ENDS}"));
    let found = expect(folder.line(REPLAY), 1, &[]);
    assert_eq!([found.count("crash"), found.count("pass")], [1, 1], "{found}");
    expect(folder.line("confirm kept.toml"), 1, &[]);
}

#[test]
#[ignore = "night: it confirms several fixes"]
fn only_a_rename_onto_the_same_file_replaces_a_missing_event() {
    let swap = |how: &str| format!("mkdir made 2>&- && touch data; [ -e data ] || {ENDS}; sleep 0.1; {how}");
    let waits = "{ on = { fact = 'file-removed', path = 'data' }, within = '1s', do = 'kill', node = 'db' }";
    let folder = shrunk(&swap("rm data; touch data"), &format!("{KILL}, {waits}"));
    folder.write("recover", &swap("touch new; mv new data"));
    expect(folder.run(&["replay", "kept.toml", "--present"]), 0, &[Prints("`file-renamed`")]);
    folder.write("recover", &swap("rm data; touch new; mv new data").replace("data", "other"));
    expect(folder.line(REPLAY), 3, &[Doubt("no-pass")]);
    expect(folder.line("confirm kept.toml --runs 1"), 3, &[Is("/answer", "no-pass")]);
}

#[test]
fn a_setup_that_fails_voids_the_passes_only_if_it_is_new() {
    let flaky = SERVER.replace("ready", "setup = '! /here/keeper one-in 3'\nready");
    for (before, status) in [(flaky.as_str(), 0), (SERVER, 3)] {
        let folder = Folder::new(&flaky.replace(". /here/recover", "true"));
        folder.write("recover", ENDS);
        folder.write_plan(before, KILL);
        keep_unshrunk(&folder);
        let line = "confirm kept.toml --system system.toml --runs 30";
        expect(folder.line(line), status, &[Is("/not_counted/0/build", "new")]);
    }
}

#[test]
fn a_pass_needs_only_the_variables_that_the_test_mentions() {
    let folder = Folder::new("");
    folder.write("check.sh", "[ -z \"$CACHE_MODE\" ]");
    let mut test = folder.command(&["test", "--seed", "1", "--", "sh", "check.sh"]);
    expect(Folder::finish(test.env("CACHE_MODE", "lazy").env("UNREAD", "yes")), 1, &[]);
    let replay = "replay target/reenact/faults-1.toml --present --seeds 1";
    expect(folder.line(replay), 3, &[Lacked(&["variable", "CACHE_MODE"])]);
    folder.write("check.sh", "true");
    expect(Folder::finish(folder.command(&Vec::from_iter(replay.split(' '))).env("CACHE_MODE", "eager")), 3, &[]);
    expect(Folder::finish(folder.command(&Vec::from_iter(replay.split(' '))).env("CACHE_MODE", "lazy")), 0, &[]);
}

#[test]
fn a_system_file_in_a_cargo_project_reaches_its_target_and_notices_changes() {
    let folder = Folder::new("");
    for directory in ["tests", "target/debug"] {
        fs::create_dir_all(folder.path(directory)).unwrap();
    }
    let system = SERVER.replace("/here/recover", "/here/target/debug/server") + "without = ['aimed-faults']";
    for (name, text) in [("Cargo.toml", ""), ("tests/db.toml", &system), ("target/debug/server", ENDS)] {
        folder.write(name, text);
    }
    expect(folder.line("run tests/db.toml --seed 1"), 1, &[Class("crash")]);
    folder.write("target/debug/server", "");
    expect(
        folder.run(&["replay", "--as-recorded", "target/reenact/faults-1.toml"]),
        5,
        &[Prints("/here/target/debug/server")],
    );
}

#[test]
fn a_binary_that_is_older_than_its_sources_is_refused() {
    let folder = Folder::new(&SERVER.replace("/here/recover", "/here/target/debug/server"));
    folder.write("src/my main.rs", "");
    folder.write("target/debug/server", "");
    let root = folder.root().display();
    folder.write("target/debug/server.d", &format!("{root}/target/debug/server: /gone.rs {root}/src/my\\ main.rs\n"));
    folder.write_plan(SERVER, "");
    crate::differences::set_day(&folder, "target/debug/server", 2);
    for (source_day, status) in [(1, 0), (3, 2)] {
        crate::differences::set_day(&folder, "src/my main.rs", source_day);
        let found =
            expect(folder.run(&["replay", "plan.toml", "--system", "system.toml", "--seeds", "1"]), status, &[]);
        assert_eq!(found.has(Prints("src/my main.rs")), status == 2, "{found}");
    }
    folder.write_plan(&fs::read_to_string(folder.path("system.toml")).unwrap(), KILL);
    let recorded = "[recorded]\nclass = 'crash'\ncheck = 'a'\nfingerprint = 'a'\nstep = 1\ntrace = '0000000000000000'\nbuild = ''\n";
    folder.write("kept.toml", &(fs::read_to_string(folder.path("plan.toml")).unwrap() + recorded));
    expect(folder.run(&["replay", "kept.toml"]), 2, &[Prints("src/my main.rs")]);
}

#[test]
#[ignore = "night: it shrinks a long plan, and compares many seeds"]
fn the_unshrunk_plan_becomes_the_test_if_it_fails_more_often() {
    let kills: Vec<String> = (0..16).map(|step| KILL.replace("0s", &format!("{}ms", step * 120))).collect();
    let folder = shrunk(&format!("/here/keeper one-in 8 && {ENDS}"), &kills.join(", "));
    // Only a test with many kills shows this bug.
    folder.write("recover", &format!("echo >>starts; [ $(wc -l <starts) -lt 15 ] || {ENDS}"));
    expect(folder.line(REPLAY), 1, &[]);
    folder.write("recover", "");
    expect(folder.line(REPLAY), 0, &[Is(IS_WEAK, "false")]);
}
