//! Replays the store's regression plans. Each one found a bug, and must reach its triggers and pass with the fix.

use std::{fs, path::Path};

use crate::{QUIET, reenact, stdout, write};

#[test]
fn every_plan_reaches_its_bug_and_passes() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let plans = Path::new(env!("CARGO_MANIFEST_DIR")).join("../regressions");
    let text = stdout(&reenact(folder.path(), &["replay", "--present", &plans.to_string_lossy()]), 0);
    let count = fs::read_dir(plans).expect("the folder of regressions exists").count();
    assert!(count > 0 && text.matches("scenario: ").count() >= count, "{text}");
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

    let kept = crate::read(folder.path(), "kept.toml");
    write(folder.path(), "fixed.toml", &kept.replace("defects = [\"tikv-11746\"]\n", ""));
    let fixed = run("replay fixed.toml --present --json", 0);
    assert!(fixed.contains(r#""outcome":"ruled-out""#), "{fixed}");
}
