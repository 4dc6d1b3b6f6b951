//! Tests known failures and `--focus` in campaigns of the store.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{QUIET, documents::repository, read, reenact, stdout, write};

/// A plan that misses an expectation because of a fault of this kind. All such plans have one fingerprint.
fn leaderless(fault: &str) -> String {
    let faults = (1..=3).map(|store| format!("{{ at = '100ms', do = '{fault}', node = 'store-{store}' }},"));
    let expectation = "{ at = '200ms', do = 'expect-leader', key = 'k0000', deadline = '100ms' }";
    format!("{QUIET}steps = [{} {expectation}]\n", String::from_iter(faults))
}

/// Runs a campaign in which the plans take turns with one that passes.
#[track_caller]
fn fuzz(folder: &Path, plans: &[&str], options: &[&str], status: i32) -> String {
    let mut args = vec!["fuzz", "-v", "--seeds", "1..6", "--no-shrink", "--new-build", "--plan", "quiet.toml"];
    plans.iter().for_each(|plan| args.extend(["--plan", plan]));
    stdout(&reenact(folder, &[&args, options].concat()), status)
}

fn folder_with_plans() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "quiet.toml", QUIET);
    ["isolate", "pause"].iter().for_each(|fault| write(folder.path(), &format!("{fault}.toml"), &leaderless(fault)));
    folder
}

#[test]
fn a_known_plan_accepts_its_own_failure_and_not_another_with_the_same_fingerprint() {
    let root = folder_with_plans();
    let folder = root.path();
    fs::create_dir(folder.join("known")).expect("the folder is writable");
    let known = ["--known", "known"];
    let first = fuzz(folder, &["isolate.toml"], &known, 1);
    let saved = first.lines().find_map(|line| line.trim().strip_prefix("Reproduce: cargo reenact replay "));
    let saved = read(folder, saved.unwrap_or_else(|| panic!("{first}")));

    write(folder, "known/bug.toml", &saved);
    fuzz(folder, &["isolate.toml"], &known, 2);
    write(folder, "known/bug.toml", &format!("# Cause: no store reaches another.\n{}", leaderless("isolate")));
    fuzz(folder, &["isolate.toml"], &known, 2);
    write(folder, "known/bug.toml", &format!("# Cause: no store reaches another.\n{saved}"));
    let accepted = fuzz(folder, &["isolate.toml"], &known, 0);
    assert!(accepted.contains("known failure: expectations-met/missed/expect-leader (3 runs)"), "{accepted}");

    fuzz(folder, &["isolate.toml", "pause.toml"], &known, 1);
    stdout(&reenact(folder, &["corpus", "merge", "target/reenact/corpus", "--corpus", "merged"]), 1);
    // The new failure stays in the corpus, although no seed of this campaign finds it.
    fuzz(folder, &["isolate.toml"], &known, 1);
    fuzz(folder, &["pause.toml", "isolate.toml"], &["--known", "known", "--corpus", "fresh"], 1);
    fuzz(folder, &["isolate.toml"], &["--corpus", "without"], 1);
}

#[test]
fn a_known_class_accepts_no_other_class() {
    let root = folder_with_plans();
    let folder = root.path();
    fuzz(folder, &["pause.toml"], &["--known", "liveness"], 0);
    write(folder, "lossy.toml", &read(repository(), "scenarios/store/src/swarm/canary.toml"));
    fuzz(folder, &["pause.toml", "lossy.toml"], &["--known", "liveness"], 1);

    let run = |class| reenact(folder, &["run", "--defect", "tikv-11746", "--seeds", "1..5", "--known", class]);
    stdout(&run("liveness"), 1);
    assert!(stdout(&run("safety"), 0).contains("known failure: durable-applying-has-files/"));
    stdout(&run("livenes"), 2);
}

#[test]
fn each_known_plan_of_the_store_still_fails() {
    let (folder, known) = (tempfile::tempdir().expect("a temporary folder"), repository().join("scenarios/known"));
    let path = known.to_str().expect("the path is text");
    stdout(&reenact(folder.path(), &["run", "leader-change", "--seed", "1", "--known", path]), 0);
    for file in fs::read_dir(&known).expect("the folder exists").map(|file| file.expect("it is readable").path()) {
        if file.extension().is_some_and(|ending| ending == "toml") {
            let output = reenact(folder.path(), &["replay", file.to_str().expect("the path is text"), "--json"]);
            let run: Value = serde_json::from_slice(&output.stdout).expect("the output is JSON");
            let fingerprint = format!("fingerprint = {}", run["plans"][0]["runs"][0]["fingerprint"]);
            let is_recorded = fs::read_to_string(&file).expect("it is readable").contains(&fingerprint);
            assert!(
                is_recorded,
                "{} no longer fails in this way; if it is fixed, make it a regression",
                file.display()
            );
        }
    }
}

#[test]
fn every_plan_of_a_focus_has_all_its_steps() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let plan = |seed: &str, focus: &[&str]| {
        let focus = focus.iter().flat_map(|kind| ["--focus", kind]);
        reenact(folder.path(), &Vec::from_iter(["plan", "swarm", "--seed", seed].into_iter().chain(focus)))
    };
    let plans = ["1", "2", "3"].map(|seed| stdout(&plan(seed, &["unsafe-recover", "replace-peer"]), 0));
    for text in &plans {
        assert!(text.contains("do = \"unsafe-recover\"") && text.contains("do = \"replace-peer\""), "{text}");
    }
    assert_eq!(stdout(&plan("1", &["replace-peer", "unsafe-recover"]), 0), plans[0]);
    assert_ne!(plans[0].split_once("cluster").map(|it| it.1), plans[1].split_once("cluster").map(|it| it.1));
    stdout(&plan("1", &["unsafe-recovery"]), 2);
    stdout(&plan("1", &["expect"]), 2);
    stdout(&reenact(folder.path(), &["run", "snapshot-gc", "--focus", "split"]), 2);
}
