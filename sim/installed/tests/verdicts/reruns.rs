//! Tests that reruns ask the same question as the original run, and that a campaign loses nothing.

use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Fingerprint, Is, Prints},
        expect, items,
    },
};

fn system(server: &str, run: &str) -> String {
    format!("[node.db]\ncommand = '''{server}'''\nready = 'true'\n[run]\ntime = '2s'\nrecovery = '2s'\n{run}\n")
}

#[test]
fn a_saved_plan_keeps_its_disabled_checkers() {
    let server = "sleep 1; echo CORRUPT; sleep 0.5; echo fatal: broken; exit 1";
    let folder = Folder::new(&system(server, "alarms = ['CORRUPT']\nfaults = ['pause']"));
    expect(folder.line("run system.toml faults --seed 1"), 1, &[Fingerprint("no-alarms/")]);
    let found = expect(folder.line("run system.toml faults --seed 1 --without-check no-alarms"), 1, &[]);
    assert!(!found.fingerprint().starts_with("no-alarms/"), "{}", found.fingerprint());

    let saved = fs::read_to_string(folder.path("target/reenact/faults-1.2.toml")).expect("a saved plan");
    for (names, status) in [("\"no-alarms\"", 0), ("", 5), ("'no-alarm'", 2)] {
        let edited = saved.replace("without-checks = [\"no-alarms\"]", &format!("without-checks = [{names}]"));
        folder.write("target/plan.toml", &edited.replace("directory = \"../..\"", "directory = \"..\""));
        expect(folder.run(&["replay", "--as-recorded", "target/plan.toml"]), status, &[]);
    }
}

#[test]
fn fail_fast_reports_the_lowest_seed_with_any_number_of_workers() {
    let folder = Folder::new(&system("sleep 1; echo CORRUPT; exec sleep 1d", "alarms = ['CORRUPT']"));
    let found = expect(folder.line("run system.toml faults --seeds 1..8 --fail-fast --jobs 4"), 1, &[]);
    assert_eq!(Vec::from_iter(items(&found.json["failures"]).map(|failure| &failure["seed"])), ["1"]);
}

#[test]
fn a_resumed_campaign_retries_the_seeds_that_timed_out() {
    for (ending, status) in [("exec sleep 1d", 0), ("sleep 1; echo CORRUPT; exec sleep 1d", 1)] {
        let folder = Folder::new("");
        folder.write_plan(
            &system(ending, "alarms = ['CORRUPT']"),
            "{ at = '100ms', do = 'pause', node = 'db', for = '10ms' }",
        );
        let fuzz = |options: &[&str]| {
            folder.run(&[&["fuzz", "--plan", "plan.toml", "--seeds", "1..1", "--no-shrink"], options].concat())
        };
        expect(fuzz(&["--run-timeout", "1ns"]), 3, &[Prints("run-timeout")]);
        expect(fuzz(&[]), status, &[]);
    }
}

#[test]
fn a_campaign_keeps_a_rare_cause_that_shares_a_fingerprint() {
    // One first start in eight chooses `spill`. The server never syncs the content of either file.
    let server = "if [ -e started ]; then for f in main spill; do [ ! -e $f ] || [ -s $f ] || echo CORRUPT; done; \
                  else f=main; ! /here/keeper one-in 8 || f=spill; : > $f; : > started; sync; echo data >> $f; fi; \
                  exec sleep 1d";
    let folder = Folder::new("").explaining();
    let loss = "{ at = '500ms', do = 'power-loss', node = 'db', down = '10ms' }";
    folder.write_plan(&system(server, "alarms = ['CORRUPT']"), loss);
    // With these seeds, `spill` comes after the four plans that one cause may have.
    let fuzz = "fuzz --plan plan.toml --seeds 11..50 --no-shrink --corpus target/c --jobs 1";
    expect(folder.run(&Vec::from_iter(fuzz.split(' '))), 1, &[]);

    let mut files = Vec::new();
    for entry in fs::read_dir(folder.path("target/c/failures")).expect("a corpus") {
        let text = fs::read_to_string(entry.expect("a failure").path().join("verdict.json")).expect("a record");
        let record: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        files.push(record["guessed_cause"]["file"].as_str().unwrap_or_default().to_owned());
    }
    files.sort();
    assert_eq!(files, ["main", "main", "main", "main", "spill"]);
}

#[test]
fn several_entries_accept_a_failure_only_if_one_of_them_names_its_cause() {
    let known =
        "known = ['CORRUPT when caused by pause', 'CORRUPT when caused by restart', 'CORRUPT when caused by kill']";
    let steps = "{ at = '100ms', do = 'pause', node = 'db', for = '10ms' }, \
                 { at = '300ms', do = 'restart', node = 'db', down = '10ms' }, \
                 { at = '600ms', do = 'kill', node = 'db', down = '10ms' }";
    for (server, is_known) in [
        ("[ ! -e lock ] || echo CORRUPT; : > lock; trap 'rm lock; exit' TERM; while :; do sleep 0.05; done", "true"),
        ("sleep 1; echo CORRUPT; exec sleep 1d", "false"),
    ] {
        let system = system(server, &format!("alarms = ['CORRUPT']\n{known}"));
        Folder::new("").expect(&system, steps, 1, Is("/plans/0/runs/0/known", is_known));
    }
}

#[test]
fn the_disks_of_a_failure_travel_as_a_file() {
    let server = "echo kept > data; sleep 1; echo CORRUPT; exec sleep 1d";
    let folder = Folder::new(&system(server, "alarms = ['CORRUPT']\nfaults = ['pause']"));
    fs::create_dir_all(folder.path("target/tmp")).expect("a directory");
    let mut command = folder.command(&["run", "system.toml", "faults", "--seed", "1", "--json"]);
    let found = expect(Folder::finish_json(command.env("TMPDIR", folder.path("target/tmp"))), 1, &[]);

    let failure = &found.json["failures"][0];
    let path = failure["state"].as_str().expect("a path");
    assert!(!found.json.to_string().contains("disks\\\":"), "{failure}");
    // Only the files with raw data are private, even if they replace a public one.
    let mode = |path: &str| fs::metadata(folder.path(path)).expect("a saved file").permissions().mode() & 0o777;
    assert_eq!(mode(path), 0o600);
    let plan = failure["plan"].as_str().expect("a path");
    for file in [path, plan] {
        fs::set_permissions(folder.path(file), fs::Permissions::from_mode(0o644)).expect("the file is ours");
    }
    expect(Folder::finish_json(&mut command), 1, &[]);
    folder.run(&["replay", plan, "--record", "target/calls.trace"]);
    assert_eq!([path, "target/calls.trace", plan].map(mode), [0o600, 0o600, 0o644]);
    expect(folder.run(&["open", path, "--only-files", "--out", "target/disk"]), 0, &[]);
    assert_eq!(mode("target/disk"), 0o700);
    assert_eq!(fs::read_to_string(folder.path("target/disk/data")).expect("a file"), "kept\n");
    assert_eq!(fs::read_dir(folder.path("target/tmp")).expect("a directory").count(), 0);
}

#[test]
fn a_power_loss_keeps_the_inode_of_a_file_and_takes_its_unsynced_writes() {
    let server = "if [ -e inode ]; then [ $(stat -c %i data) = $(cat inode) ] && echo same inode; \
                  echo lines: $(wc -l < data); \
                  else echo synced > data; stat -c %i data > inode; sync; echo unsynced >> data; fi; exec sleep 1d";
    let has_lost_the_write = |draw| {
        let loss = format!("{{ at = '500ms', do = 'power-loss', node = 'db', down = '10ms', draw = {draw} }}");
        let found = expect(Folder::new("").log(&system(server, ""), &loss), 0, &[Prints("same inode")]);
        assert!(found.has(Prints("lines: 1")) != found.has(Prints("lines: 2")), "{found}");
        found.has(Prints("lines: 1"))
    };
    assert!((0..8).any(has_lost_the_write));
}
