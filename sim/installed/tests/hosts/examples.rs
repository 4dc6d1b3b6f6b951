//! Tests the scripts for GitHub and Slurm, with the environment variables that those systems set.

use std::{fs, path::Path, process::Command};

use crate::place::{Place, assert_contains, expect, succeed};

/// A program that never starts again.
const FRAGILE: &str = "[node.db]\ncommand = 'test -e started && exit 7; touch started; exec sleep 1000'\n\
                       [run]\ntime = '5s'\nfaults = ['kill']\n";

fn script(place: &Place, path: &str) -> Command {
    place.write("my system.toml", FRAGILE);
    let mut command = Command::new("bash");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).current_dir(place.work());
    command
}

#[test]
#[ignore = "slow: it needs curl"]
fn the_action_installs_an_archive_and_leaves_the_failures() {
    let place = Place::new();
    succeed(Command::new("sh").args(["-c", "tar -c ./reenact | gzip -1 > release.tgz"]).current_dir(place.root()));
    let mut action = script(&place, "ci/github/action.sh");
    action.envs([("SYSTEM", "my system.toml"), ("PACKAGES", ""), ("COMMAND", "run"), ("OPTIONS", "--seeds 1..4\n")]);
    action.env("ARCHIVE", format!("file://{}/release.tgz", place.root().display())).env_remove("RUNNER_ENVIRONMENT");
    action.env("RUNNER_TEMP", place.root()).env("GITHUB_PATH", place.root().join("path"));
    assert_contains(&expect(&mut action, 1), &["This host can run system files.", "4 runs"]);
    assert!(fs::read_dir(place.work().join("target/reenact")).is_ok_and(|files| files.count() > 0));
    action.envs([("SYSTEM", ""), ("OPTIONS", "--seed 1 --results -"), ("TEST", "echo not ok 1 - saves")]);
    assert_contains(&expect(&mut action, 1), &["test-passes/fails/saves"]);
    assert_contains(&expect(action.env("TEST", ""), 2), &["`system` or `test`"]);
}

#[test]
#[ignore = "slow: it needs curl"]
fn a_task_of_slurm_runs_a_campaign_of_a_system_file() {
    let place = Place::new();
    let mut task = script(&place, "ci/deploy/slurm/campaign.sh");
    task.env("REENACT", place.program()).envs([("SLURM_ARRAY_TASK_ID", "2"), ("MINUTES", "0.05")]);
    expect(task.args(["my system.toml", "--no-shrink"]), 1);
    assert!(place.work().join("corpus/2/failures").is_dir());
}
