//! Checks that files written by release 0.6.0 are still readable.

use std::{path::Path, process::Command};

use harness::plan::Vocabulary;
use scenarios::{Store, plan::Plan};

use crate::{read, reenact, released::files_of, stdout, write};

const RELEASE: &str = "bd0db542";

pub fn paths(folder: &Path, directory: &str) -> Vec<String> {
    let entries = std::fs::read_dir(folder.join(directory)).expect("the directory exists").flatten();
    entries.map(|entry| format!("{directory}/{}", entry.file_name().display())).collect()
}

#[test]
fn its_plans_system_files_and_corpus_stay_readable() {
    let folder = files_of(RELEASE);
    let run = |args: &[&str], status| stdout(&reenact(folder.path(), args), status);
    let merged = run(&["corpus", "merge", "redis/corpus", "--corpus", "all"], 1);
    assert!(merged.contains("5 failures, 5 of them new"), "{merged}");
    let of_corpus = paths(folder.path(), "all/failures").into_iter().map(|failure| format!("{failure}/original.toml"));
    let single = ["redis/faults-7.toml", "race/race.toml", "flaky/flaky.toml"].map(String::from);
    let files: Vec<String> = of_corpus.chain(paths(folder.path(), "init")).chain(single).collect();
    assert_eq!(files.len(), 5 + 5 + 3);
    for file in &files {
        assert!(run(&["list", "steps", file, "--json"], 0).contains("\"failed-call\""), "{file}");
    }
    let of_store = paths(folder.path(), "plans");
    assert_eq!(of_store.len(), 3);
    for file in of_store {
        assert!(Plan::parse(&read(folder.path(), &file), &Vocabulary::of::<Store>()).is_ok(), "{file}");
    }
}

#[test]
fn its_known_plan_of_the_store_becomes_an_entry() {
    let folder = files_of(RELEASE);
    write(folder.path(), "quiet.toml", crate::QUIET);
    let args = ["fuzz", "--plan", "quiet.toml", "--seeds", "1..1", "--known", "store"];
    let text = stdout(&reenact(folder.path(), &args), 0);
    let plan = read(folder.path(), "store/stale-peer-of-a-merged-region.toml");
    let fingerprint = plan.lines().find_map(|line| line.strip_prefix("fingerprint = \"")).expect("it has a record");
    let entry = format!("the known failure \"{} when ", fingerprint.trim_end_matches('"'));
    assert!(text.contains(&entry), "{text}");
}

#[test]
fn its_plan_with_stalls_shows_its_race_in_another_directory() {
    assert_race_is_shown(RELEASE);
}

pub fn assert_race_is_shown(release: &str) {
    let files = files_of(release);
    let folder = files.path().join("race");
    let compiled = Command::new("cc").args(["-g", "-pthread", "-o", "bank", "bank.c"]).current_dir(&folder).status();
    assert!(compiled.expect("the command `cc`").success());
    // Another compiler moves the stalls, so the plan gets several seeds.
    let text = stdout(&reenact(&folder, &["replay", "race.toml", "--seeds", "1..20", "--fail-fast", "--json"]), 1);
    assert!(text.contains("test-passes/fails/exit: bank: main: Assertion"), "{text}");
}
