//! Tests that random plans parse, differ by seed, cover every kind of step and knob, and stay within the fault budget.

use std::collections::BTreeSet;

use harness::{
    System as _,
    plan::{Action as _, Vocabulary},
};

use super::*;
use crate::{
    Store,
    budget::Excess,
    plan::{Action, General, Knobs, Nanos, knobs},
    situations::{facts, failpoints::POINTS_ONLY_WAIT},
};

#[test]
fn every_printed_plan_parses_to_the_same_plan() {
    let vocabulary = Vocabulary::of::<crate::Store>();
    for seed in 0..500 {
        let plan = generate(seed);
        let text = plan.to_string();
        let again = Plan::parse(&text, &vocabulary).unwrap_or_else(|error| panic!("{}", error.render("swarm", &text)));
        assert_eq!(again, plan, "seed {seed}");
    }
}

#[test]
fn plans_depend_on_the_seed_alone() {
    assert_eq!(generate(7), generate(7));
    let different: BTreeSet<String> = (0..50).map(|seed| Plan { seed: 0, ..generate(seed) }.to_string()).collect();
    assert_eq!(different.len(), 50);
}

#[test]
fn every_kind_of_step_occurs_or_is_excluded() {
    let steps_of = |seed| generate(seed).steps.into_iter().map(|step| step.action.kind()).collect::<BTreeSet<_>>();
    let plans: Vec<BTreeSet<&str>> = (0..600).map(steps_of).collect();
    let known: BTreeSet<&str> = plans.iter().flatten().copied().collect();
    for kind in Action::KINDS {
        let is_excluded = EXCLUDED.iter().any(|(what, _)| *what == kind.name);
        let occurs = known.contains(kind.name);
        assert!(occurs || is_excluded, "`{}` never occurs and is not excluded", kind.name);
        let everywhere = plans.iter().all(|plan| plan.contains(kind.name));
        assert!(!everywhere, "`{}` occurs in every plan", kind.name);
    }
}

#[test]
fn every_disk_fault_occurs_or_is_excluded() {
    let mut known = BTreeSet::new();
    for step in (0..300).flat_map(|seed| long_plan(seed).steps) {
        if let Action::General(General::DiskFault { kind, .. }) = step.action {
            known.insert(kind.as_str());
        }
    }
    for kind in crate::plan::DiskFault::ALL {
        let name = format!("disk-fault {kind}");
        let is_excluded = EXCLUDED.iter().any(|(what, _)| *what == name);
        assert!(known.contains(kind.as_str()) != is_excluded, "{name}");
    }
}

#[test]
fn every_knob_is_set_or_is_excluded() {
    let set = |seed| generate(seed).knobs.iter().map(|(name, _)| name).collect::<BTreeSet<_>>();
    let known: BTreeSet<&str> = (0..600).flat_map(set).collect();
    for row in knobs::TABLE {
        let is_excluded = KNOBS_LEFT.iter().any(|(name, _)| *name == row.name);
        assert!(known.contains(row.name) != is_excluded, "`{}`", row.name);
    }
    assert_ne!(generate(1).knobs, Knobs::default());
}

#[test]
fn every_failpoint_and_every_release_occurs() {
    let mut sites = BTreeSet::new();
    let mut releases = BTreeSet::new();
    for seed in 0..400 {
        let plan = long_plan(seed);
        releases.insert(plan.setup.cluster.release.as_str().to_owned());
        for step in plan.steps {
            if let Action::General(General::Failpoint { site, .. }) = step.action {
                sites.insert(site.as_str().to_owned());
            }
        }
    }
    for site in harness::plan::vocabulary::sites::<crate::Store>() {
        assert!(sites.contains(site.name()), "`{}` is never set", site.name());
    }
    for row in node::release::RELEASES {
        assert!(releases.contains(row.name), "no cluster starts as {row}");
    }
    for (name, _) in POINTS_ONLY_WAIT {
        assert!(
            harness::plan::vocabulary::sites::<crate::Store>().any(|site| site.name() == *name),
            "there is no site `{name}`"
        );
    }
}

#[test]
fn plans_stay_within_the_fault_budget() {
    let mut lossy = 0;
    for plan in (0..1_000).map(generate) {
        assert!(Excess::of(&plan).is_none(), "seed {}: {:?}", plan.seed, Excess::of(&plan));
        lossy += u64::from(plan.steps.iter().any(|step| matches!(step.action, Action::General(General::Lose { .. }))));
    }
    assert!(lossy > 50, "{lossy}");
}

#[test]
fn no_membership_changes_if_stores_are_lost_without_recovery() {
    let mut lossy = 0;
    for plan in (0..400).map(long_plan) {
        let kinds: BTreeSet<&str> = plan.steps.iter().map(|step| step.action.kind()).collect();
        let loses = ["wipe", "lose", "tombstone-store"].iter().any(|kind| kinds.contains(kind));
        if !loses || kinds.contains("unsafe-recover") {
            continue;
        }
        lossy += 1;
        for kind in ["add-peer", "remove-peer", "replace-peer"] {
            assert!(!kinds.contains(kind), "seed {}: `{kind}`", plan.seed);
        }
    }
    assert!(lossy > 20, "{lossy}");
}

#[test]
fn exclusions_name_existing_things() {
    let steps = Action::KINDS.iter().map(|kind| kind.name.to_owned());
    let faults = crate::plan::DiskFault::ALL.iter().map(|kind| format!("disk-fault {kind}"));
    let known: BTreeSet<String> = steps.chain(faults).collect();
    for (name, reason) in EXCLUDED {
        assert!(known.contains(*name) && !reason.is_empty(), "`{name}`");
    }
    for (name, reason) in KNOBS_LEFT {
        assert!(knobs::TABLE.iter().any(|row| row.name == *name) && !reason.is_empty(), "`{name}`");
    }
    let facts = Store::facts();
    for name in facts::RARE.iter().chain(&facts::FREQUENT) {
        assert!(facts.iter().any(|fact| fact.name == *name), "`{name}`");
    }
}

#[test]
fn another_group_moves_only_groups_that_collide_with_it() {
    let seed = Seed::new(3).split("a test");
    let schedule = Schedule::draw(&PlanBuilder::new(long_plan(3), seed), &[], None).always_colliding();
    let times = |names: &[&'static str]| -> Vec<u64> {
        let group = |(number, name): (u64, &&'static str)| ScheduledGroup {
            name: (name, 1),
            start: Start::At(Nanos::secs(10 * (number + 1))),
            is_shock: false,
            is_topology_change: false,
            is_fixed: number % 2 == 0,
            group: StepGroup::default(),
        };
        let mut groups: Vec<ScheduledGroup> = (0..).zip(names).map(group).collect();
        schedule.add_collisions(&mut groups, seed);
        let at = |group: &ScheduledGroup| match group.start {
            Start::At(at) => at.0,
            Start::Fact(..) => 0,
        };
        groups.iter().map(at).collect()
    };
    let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p"];
    let (few, more) = (times(&names[..15]), times(&names));
    let added = Nanos::secs(160).0;
    let moved = few.iter().zip(&more).filter(|(before, after)| before != after);
    assert!(moved.clone().all(|(_, after)| *after >= added), "{few:?} {more:?}");
    assert!(moved.count() < 5, "{few:?} {more:?}");
}
