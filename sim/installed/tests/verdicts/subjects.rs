//! Checks that a pass counts only if it checked the original failure's subject, such as a kind of state line, with
//! settings that cannot hide the failure.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{InCorpus, Is, Lacked, Not},
        expect,
    },
};

/// A server that loses the field `colour` at each start, if the file `switch` says so.
const SYSTEM: &str = "[node.db]\ncommand = 'exec /here/keeper records $(cat /here/switch)'\n\
    [workload.operations]\nfiles = 'requests'\napply = 'sh apply'\n\
    [invariant.state]\ncommand = 'sh dump'\nholds = 'survives'\n\
    [run]\nfaults = ['kill']\nrecovery = '2s'\ndate = 2028-02-29\n";

const PLAN: &str = "target/reenact/faults-2.toml";

fn write_files(folder: &Folder, switch: &str) {
    folder.write("switch", switch);
    folder.write("requests", "put a size=1 colour=red\nput b size=2 colour=blue\n");
    folder.write("apply", "./keeper apply db");
    folder.write("dump", "./keeper fields db");
}

fn with_failure() -> Folder {
    let folder = Folder::new(SYSTEM);
    write_files(&folder, "restart");
    expect(folder.line("run system.toml --seed 2"), 1, &[]);
    folder.accept_weak(PLAN);
    folder
}

#[test]
fn one_seed_proves_nothing_without_the_lost_line_or_with_another_date() {
    let folder = with_failure();
    let replay = || folder.line(&format!("replay {PLAN} --system system.toml --seeds 2..2"));
    folder.write("dump", "./keeper fields db | sed /^colour/d");
    expect(replay(), 3, &[Lacked(&["lines", "state", "colour"])]);
    write_files(&folder, "");
    expect(replay(), 0, &[]);
    folder.write("system.toml", &SYSTEM.replace("2028-02-29", "2028-03-05"));
    expect(replay(), 3, &[Lacked(&["setting", "run.date"])]);
}

#[test]
#[ignore = "night: it replays many variants of a failure"]
fn a_pass_needs_a_line_of_the_kind_that_was_lost() {
    let folder = with_failure();
    let replay = || folder.line(&format!("replay {PLAN} --system system.toml"));
    let hiding =
        [("apply", "sed s/colour/color/ | ./keeper apply db"), ("dump", "./keeper fields db | sed /^colour/d")];
    for (file, text) in hiding {
        write_files(&folder, "restart");
        folder.write(file, text);
        expect(replay(), 3, &[Lacked(&["lines", "state", "colour"])]);
    }
    write_files(&folder, "");
    expect(replay(), 0, &[]);
}

#[test]
#[ignore = "night: it shrinks a failure, and measures its rate"]
fn a_renamed_request_is_neither_fixed_nor_resolved() {
    let (folder, old) = (with_failure(), with_failure());
    let fuzz = |more: &str| folder.line(&format!("fuzz system.toml --no-shrink --corpus target/c {more}"));
    expect(fuzz("--seeds 1..4"), 1, &[]);
    folder.write("apply", "sed s/colour/color/ | ./keeper apply db");
    let confirm = format!("confirm {PLAN} --old {} --runs 8", old.root().display());
    expect(folder.line(&confirm), 3, &[Is("/answer", "no-pass")]);
    let found = fuzz("--seeds 1..20 --new-build");
    assert!(found.has(Not(&InCorpus("resolved"))), "{found}");
    expect(folder.line("corpus prune --corpus target/c"), 0, &[]);
    assert!(fs::read_dir(folder.path("target/c/failures")).unwrap().count() > 0);
}

#[test]
#[ignore = "night: it replays many variants of a failure"]
fn a_changed_setting_proves_nothing_unless_it_is_harmless() {
    let folder = with_failure();
    write_files(&folder, "");
    let replay = |system: String| {
        folder.write("system.toml", &system);
        folder.line(&format!("replay {PLAN} --system system.toml"))
    };
    for (from, to, key) in [
        ("2028-02-29", "2028-03-05", "run.date"),
        ("date = 2028-02-29", "", "run.date"),
        ("'sh dump'", "'sh ./dump'", "invariant.state.command"),
        ("'sh apply'", "'sh apply'\ntimeout = '1m'", "workload.operations.timeout"),
    ] {
        expect(replay(SYSTEM.replace(from, to)), 3, &[Lacked(&["setting", key])]);
    }
    let more = "[invariant.other]\ncommand = 'true'\n[admin.compact]\ncommand = './keeper compact db'\n[run]";
    for (from, to) in [("'2s'", "'9s'"), ("['kill']", "['kill', 'pause']"), ("exec ", "nice "), ("[run]", more)] {
        expect(replay(SYSTEM.replace(from, to)), 0, &[]);
    }
}
