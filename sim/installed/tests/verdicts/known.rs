//! Tests the `known` entries that blame one fault, and their notes.

use crate::{
    folder::{Folder, one_line},
    outcome::{
        Sign::{Doubt, Is, Prints},
        expect,
    },
};

/// A kill leaves `a` or `b` behind, which are two bugs with the same fingerprint. A leftover `c` is harmless.
const SERVER: &str = "if [ -e a ] || [ -e b ]; then echo fatal: stale lock; exit 1; fi; rm -f c; \
                      while sleep 0.3; do for f in a b c; do : > $f; rm $f; done; done";

fn system(known: &str) -> String {
    let run = "[run]\ntime = '2s'\nrecovery = '2s'\nfaults = ['kill']";
    format!("[node.db]\ncommand = '{SERVER}'\nready = 'true'\n{run}\nknown = [{known}]\n")
}

fn entry(file: &str) -> String {
    format!("{{ failure = 'stale lock when caused by kill at file-created {file}', resembles = 'lock', note = 'B-7' }}")
}

/// Returns steps that kill the server when it creates each of the files, in this order.
fn kills(files: &[&str]) -> String {
    let mut steps = "{ at = '0s', do = 'mark' }".to_owned();
    for (previous, file) in (1..).zip(files) {
        let on = format!("on = {{ fact = 'file-created', path = '{file}' }}, within = '1s'");
        steps += &format!(", {{ after = {previous}, {on}, do = 'kill', node = 'db', down = '10ms' }}");
    }
    steps
}

#[test]
fn an_entry_accepts_only_the_failure_that_its_step_causes() {
    let folder = Folder::new("");
    for (blamed, is_known) in [("a", true), ("b", false), ("c", false)] {
        folder.write_plan(&system(&entry(blamed)), &kills(&["c", "a"]));
        let (status, text) = folder.run(&["replay", "plan.toml"]);
        let note = if is_known { "known bug: B-7" } else { "may be a new one: B-7" };
        assert!((status == 1) != is_known && one_line(&text).contains(note), "{blamed}, {status}: {text}");
    }
}

#[test]
fn a_step_that_only_leads_to_the_guilty_one_is_not_the_cause() {
    // The server creates `b` only while it recovers from a kill at `c`.
    let system = system(&entry("c")).replace("rm -f c;", "[ ! -e c ] || { : > b; rm b c; };").replace("a b c", "c");
    Folder::new("").expect(&system, &kills(&["c", "b"]), 1, Is("/plans/0/runs/0/known", "false"));
}

#[test]
fn shrink_suggests_the_fault_with_its_file() {
    let folder = Folder::new("");
    folder.write_plan(&system(&entry("c")), &kills(&["c", "a"]));
    expect(folder.run(&["shrink", "plan.toml"]), 0, &[Prints("stale lock when caused by kill at file-created a\"")]);
}

#[test]
fn a_campaign_accepts_only_the_failure_that_the_step_causes() {
    for (blamed, status) in [("a", 3), ("c", 1)] {
        let folder = Folder::new("");
        folder.write_plan(&system(&entry(blamed)), &kills(&["c", "a"]));
        let fuzz = ["fuzz", "--plan", "plan.toml", "--seeds", "1..1", "--no-shrink"];
        expect(folder.run(&fuzz), status, &[Prints("B-7")]);
    }
}

#[test]
fn a_malformed_entry_is_refused() {
    for (entry, remedy) in [
        ("{ note = 'a' }", "add `failure`"),
        ("{ resembles = 'a' }", "add a `note`"),
        ("{ resembles = 'a when caused by kill', note = 'a' }", "remove `caused by`"),
    ] {
        expect(Folder::new(&system(entry)).run(&["run", "system.toml"]), 2, &[Prints(remedy)]);
    }
}

#[test]
fn an_entry_that_names_no_reason_or_half_a_word_accepts_nothing() {
    for (entry, status) in [("db: exit", 1), ("tale lock", 1), ("db: exit when any cause", 3), ("stale lock", 3)] {
        let folder = Folder::new("");
        folder.write_plan(&system(&format!("'{entry}'")), &kills(&["a"]));
        expect(folder.line("replay plan.toml"), status, &[]);
    }
}

#[test]
fn known_failures_may_end_a_written_scenario_but_not_most_random_runs() {
    let system = |failing: &str| {
        let node = "[node.db]\ncommand = '[ ! -e lock ] || { echo fatal: stale lock; exit 1; }; $LOCK; exec sleep 1d'";
        let run = "[run]\ntime = '2s'\nrecovery = '2s'\nfaults = ['kill']\nknown = ['stale lock']";
        let written = "[scenario.kill]\nsteps = [{ at = '0s', do = 'kill', node = 'db' }]";
        Folder::new(&format!("{node}\nready = 'true'\n{written}\n[choices]\nLOCK = [{failing}, 'true']\n{run}"))
    };
    let mostly = system("'touch lock', 'touch ./lock', 'touch .//lock', 'touch .///lock'");
    expect(mostly.line("run system.toml faults"), 3, &[Doubt("mostly-known")]);
    expect(system("'touch lock', ':', 'sync'").line("run system.toml faults"), 0, &[]);
    expect(mostly.run(&["run", "system.toml", "kill"]), 0, &[Prints("the scenario `kill` ended in a known failure")]);
}
