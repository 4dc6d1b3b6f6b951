//! Checks that a report traces a failure's subject back to the fault that caused it, and that `shrink` tries that fault
//! first.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Fingerprint, Is, Not, Prints, Says},
        expect,
    },
    wording,
};

/// A set that a restart empties, beside a machine that has nothing to do with it.
const SYSTEM: &str = "[node.db]\ncommand = 'exec /here/keeper services log --loses'\n\
    [node.bystander]\ncommand = 'exec sleep 1d'\nready = 'true'\nholds = 'nothing'\n\
    [workload.set]\nadd = './keeper add db $VALUE'\nread = './keeper elements db'\nevery = '300ms'\n\
    [run]\ntime = '4s'\nrecovery = '3s'\n";

/// Returns a directory whose plan kills `db` as step 3, among 32 power losses of the other machine.
fn with_plan() -> Folder {
    let folder = Folder::new("").explaining();
    let step = |number: u64| match number {
        3 => "{ at = '1s', do = 'kill', node = 'db', down = '10ms' }".to_owned(),
        _ => format!("{{ at = '{}ms', do = 'power-loss', node = 'bystander', down = '1ms' }}", 790 + 70 * number),
    };
    folder.write_plan(SYSTEM, &Vec::from_iter((1..=33).map(step)).join(", "));
    folder
}

#[test]
fn the_report_of_a_lost_element_names_the_fault_that_lost_it() {
    let folder = with_plan();
    expect(folder.line("replay plan.toml"), 1, &[Fingerprint("set/lost"), Is("/plans/0/runs/0/suspects/0", "3")]);
    let (status, text) = folder.run(&["replay", "plan.toml"]);
    let kill = "1.000s  step 3: kill, node = \"db\"";
    let places = wording::STORY.map(|phrase| text.find(phrase));
    assert!(status == 1 && places[0].is_some() && places.is_sorted(), "{text}");
    let (_, experiment) = text.split_once(wording::TRIGGERING_FAULT).expect(&text);
    let (_, story) = text.split_once(wording::STORY[0]).expect(&text);
    assert!(story.contains(kill) && experiment.lines().nth(1).is_some_and(|line| line.contains(kill)), "{text}");
    expect((status, text), 1, &[Not(&Says(wording::LOST_WRITES_HINT)), Not(&Says(wording::ONLY_LATE))]);
}

#[test]
fn the_text_file_and_a_passing_replay_have_the_whole_timeline() {
    let folder = with_plan();
    expect(folder.line("fuzz --plan plan.toml --seeds 1..1 --no-shrink --corpus target/c"), 1, &[]);
    let failure = fs::read_dir(folder.path("target/c/failures")).unwrap().next().unwrap().unwrap().path();
    let report = fs::read_to_string(failure.join("report.txt")).unwrap();
    assert!((1..=33).all(|number| report.contains(&format!("s  step {number}: "))), "{report}");
    folder.write_plan(&SYSTEM.replace("--loses", "--"), "{ at = '1s', do = 'kill', node = 'db' }");
    expect(
        folder.run(&["replay", "plan.toml", "--timeline"]),
        0,
        &[Prints("1.000s  step 1: kill"), Prints("1.500s  db ")],
    );
}

#[test]
#[ignore = "night: it shrinks a long plan"]
fn shrinking_tries_the_suspect_first() {
    let folder = with_plan();
    let attempts = |folder: &Folder| -> u64 {
        let (status, text) = folder.run(&["shrink", "plan.toml", "--jobs", "1"]);
        expect((status, text.clone()), 0, &[Not(&Prints("node = \"bystander\""))]);
        text.split(wording::BEFORE_ATTEMPTS).nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok()).expect(&text)
    };
    let of_all = attempts(&folder);
    folder.write_plan(SYSTEM, "{ at = '1s', do = 'kill', node = 'db', down = '10ms' }");
    // One attempt finds the kill, and one takes back the early end of its run.
    assert!(of_all <= attempts(&folder) + 2, "{of_all}");
}

#[test]
fn a_shrunk_fault_waits_for_an_event_and_survives_a_change_of_timing() {
    let system = "[node.db]\ncommand = 'sh /here/serve'\nready = 'true'\n[run]\ntime = '3s'\nrecovery = '2s'\n";
    let serve = |pause: &str| {
        format!("[ ! -e busy ] || exit 1; sleep {pause}; : > new; mv new busy; sleep 0.01; rm busy; exec sleep 1d")
    };
    let folder = Folder::new("").explaining();
    folder.write("serve", &serve("2.5"));
    // The window is 10 ms long, and its place depends on the time that the start takes.
    let hits =
        |millis: &u64| folder.replay(system, &format!("{{ at = '{millis}ms', do = 'kill', node = 'db' }}")).status == 1;
    (1450..1510).rev().step_by(8).find(hits).expect("a kill hits the window");
    expect(folder.run(&["shrink", "plan.toml", "-o", "small.toml"]), 0, &[Prints("fact = \"file-renamed\"")]);
    folder.write("serve", &serve("2.7"));
    folder.write("system.toml", system);
    expect(folder.line("replay plan.toml --system system.toml"), 0, &[]);
    expect(folder.line("replay small.toml --system system.toml"), 1, &[]);
}
