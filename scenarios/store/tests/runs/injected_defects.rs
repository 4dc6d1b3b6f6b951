//! Tests that every injected defect is caught by its checker in a full run, and that the same plan passes without the
//! defect.

use harness::{RunOptions, plan::Vocabulary, verdict::Class};
use scenarios::{Store, plan::Plan, run, swarm};

/// Plans with an injected defect, and the checker that must report it.
const PLANS: &[(&str, &str)] = &[
    (include_str!("timestamps-start-anew.toml"), "timestamps-grow"),
    (include_str!("reads-below-the-safe-point.toml"), "snapshot-scans"),
    (include_str!("obsolete-files-stay.toml"), "converges"),
    (include_str!("safe-point-stays.toml"), "converges"),
    (include_str!("grown-regions-stay.toml"), "converges"),
    (include_str!("load-stays-uneven.toml"), "converges"),
    (include_str!("loads-never-end.toml"), "converges"),
    (include_str!("columnar-voters.toml"), "columnar-peers-never-vote"),
    (include_str!("busy-for-no-reason.toml"), "available-at-rest"),
    (include_str!("old-versions-stay.toml"), "converges"),
    (include_str!("apply-dawdles.toml"), "converges"),
    (include_str!("drained-stores-stay.toml"), "work-ends-in-time"),
    (include_str!("hung-disks-lead.toml"), "work-ends-in-time"),
    (include_str!("lease-starts-late.toml"), "lease-begins-with-round"),
    (include_str!("segments-go-early.toml"), "durable-before-deleted"),
];

/// Defects that random plans must find, the checker that must report each, and the most seeds that it may take. Only a
/// quarter of the plans delete a segment of the raft log.
const FOUND_BY_THE_SWARM: &[(&str, &str, u64)] =
    &[("lease-starts-late", "lease-begins-with-round", 4), ("segments-go-early", "durable-before-deleted", 32)];

#[test]
fn the_swarm_finds_late_leases_and_early_deletions() {
    for &(defect, check, seeds) in FOUND_BY_THE_SWARM {
        let is_found = (1..=seeds).any(|seed| {
            let plan = Plan { test_defects: vec![defect.to_owned()], ..swarm::generate(seed) };
            run::run(&plan, &RunOptions::default()).verdict.check == check
        });
        assert!(is_found, "{check} does not find {defect} in {seeds} seeds");
    }
}

#[test]
fn every_injected_defect_is_caught_by_its_checker() {
    let vocabulary = Vocabulary::of::<Store>();
    for (text, check) in PLANS {
        let plan = Plan::parse(text, &vocabulary).unwrap_or_else(|error| panic!("{}", error.render(check, text)));
        assert!(!plan.test_defects.is_empty(), "{check}: the plan has no defect");
        let outcome = run::run(&plan, &RunOptions::default());
        assert_eq!(outcome.verdict.check, *check, "{:?}: {:?}", plan.test_defects, outcome.verdict);
        let sound = Plan { test_defects: Vec::new(), ..plan };
        let outcome = run::run(&sound, &RunOptions::default());
        assert_eq!(outcome.verdict.class, Class::Pass, "{check}: {:?}", outcome.verdict);
    }
}
