//! Replays the store's regression plans. Each one found a bug, and must reach its triggers and pass with the fix. If a
//! defect brings the bug back, the plan must fail with it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::Value;

use crate::{QUIET, read, reenact, stdout, write};

/// A plan whose bug a defect brings back.
struct Relapse {
    plan: &'static str,
    /// The key of plans that switches the defect on.
    key: &'static str,
    defect: &'static str,
    /// The checker that must report the bug.
    check: &'static str,
}

const fn historic(plan: &'static str, defect: &'static str, check: &'static str) -> Relapse {
    Relapse { plan, key: "defects", defect, check }
}

const RELAPSES: &[Relapse] = &[
    historic("batched-append-skips-entries", "raft-rs-unguarded", "no-panic"),
    historic("campaign-before-the-log-is-durable", "raft-rs-489", "no-panic"),
    historic("campaign-before-the-log-is-durable-long", "raft-rs-489", "no-panic"),
    Relapse {
        plan: "leader-with-a-hung-disk",
        key: "test-defects",
        defect: "hung-disks-lead",
        check: "work-ends-in-time",
    },
    historic("leadership-transfer-during-a-snapshot", "raft-rs-unguarded", "no-panic"),
    historic("learner-campaigns-after-a-restore", "raft-rs-unguarded", "columnar-peers-never-vote"),
    historic("removed-leader-is-still-writing", "raft-rs-unguarded", "no-panic"),
    historic("removed-leader-receives-an-acknowledgement", "raft-rs-unguarded", "no-panic"),
    historic("repeated-read-index-stale-read", "etcd-20418", "linearizable"),
    historic("repeated-read-index-stale-read-long", "etcd-20418", "linearizable"),
    historic("repeated-read-index-two-leases", "etcd-20418", "one-lease"),
    historic("repeated-read-index-two-leases-long", "etcd-20418", "one-lease"),
    historic("sole-voter-leads-a-term-twice", "raft-rs-sole-voter", "log-matching"),
    historic("sole-voter-leads-a-term-twice-long", "raft-rs-sole-voter", "log-matching"),
    historic("split-repeats-a-vote", "split-repeats-vote", "votes-durable"),
    historic("split-repeats-a-vote-long", "split-repeats-vote", "votes-durable"),
];

fn plans() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../regressions")
}

#[test]
fn every_plan_reaches_its_bug_and_passes() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let plans = plans();
    let text = stdout(&reenact(folder.path(), &["replay", "--present", &plans.to_string_lossy()]), 0);
    let count = fs::read_dir(plans).expect("the folder of regressions exists").count();
    assert!(count > 0 && text.matches("scenario: ").count() >= count, "{text}");
}

#[test]
fn a_plan_fails_with_the_defect_that_brings_its_bug_back() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for Relapse { plan, key, defect, check } in RELAPSES {
        let name = format!("{plan}.toml");
        write(folder.path(), &name, &format!("{key} = ['{defect}']\n{}", read(&plans(), &name)));
        let output = reenact(folder.path(), &["replay", "--present", "--json", &name]);
        let json: Value = stdout(&output, 1).parse().expect("the output is JSON");
        let runs = json["plans"][0]["runs"].as_array().expect("a list");
        let fingerprints: Vec<_> = runs.iter().filter_map(|run| run["fingerprint"].as_str()).collect();
        assert!(fingerprints.iter().any(|found| found.starts_with(&format!("{check}/"))), "{plan}: {fingerprints:?}");
    }
}

#[test]
fn every_plan_that_mentions_a_defect_is_replayed_with_it() {
    for entry in fs::read_dir(plans()).expect("the folder of regressions exists") {
        let name = entry.expect("the folder can be read").file_name().to_string_lossy().into_owned();
        let is_listed = RELAPSES.iter().any(|relapse| name == format!("{}.toml", relapse.plan));
        assert_eq!(read(&plans(), &name).contains("defect"), is_listed, "{name}: its comment and `RELAPSES` disagree");
    }
}

#[test]
fn a_plan_gets_ten_seeds_to_reach_its_trigger() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let replay = |keys: String, status| {
        write(folder.path(), "plan.toml", &format!("{QUIET}{keys}\n"));
        stdout(&reenact(folder.path(), &["replay", "--present", "plan.toml"]), status)
    };
    let never = replay("trigger = ['merge-prepared']".to_owned(), 3);
    assert!(never.contains("10 of 10 seeds prove nothing"), "{never}");

    // Each seed elects only one of the two remaining stores, so some of these plans need another seed.
    let steps = "steps = [{ at = '100ms', do = 'isolate', node = 'leader of k0000', for = '3s' }]";
    let texts = [1, 2, 3].map(|store| replay(format!("trigger = ['elected on store-{store}']\n{steps}"), 0));
    assert!(texts.iter().any(|text| text.contains("seeds prove")), "{texts:?}");

    // A violation counts, whether or not its run has reached the trigger.
    let forbidden = "steps = [{ on = { fact = 'entry-applied' }, within = '2s', do = 'forbid' }]";
    replay(format!("trigger = ['merge-prepared']\n{forbidden}"), 1);
}

#[test]
#[ignore = "night: it shrinks a failure, and measures its rate"]
fn a_shrunk_failure_has_a_confirmed_cause_and_a_test_for_other_timings() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let run = |line: &str, status| stdout(&reenact(folder.path(), &Vec::from_iter(line.split(' '))), status);
    run("run --defect tikv-11746 --seed 1 --out out", 1);
    let text = run("shrink out/snapshot-gc-1-tikv-11746.toml -o kept.toml", 0);
    assert!(text.contains("cause (confirmed by experiment)"), "{text}");

    let kept = read(folder.path(), "kept.toml");
    write(folder.path(), "fixed.toml", &kept.replace("defects = [\"tikv-11746\"]\n", ""));
    let fixed = run("replay fixed.toml --present --json", 0);
    assert!(fixed.contains(r#""outcome":"ruled-out""#), "{fixed}");
}
