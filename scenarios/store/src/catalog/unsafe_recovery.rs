//! The scenario in which regions permanently lose their majority, and unsafe recovery has to restore them.
//!
//! Two or more stores are lost at the same time, and the operator requests the recovery soon after
//! that. Upstream had six such bugs, from a learner that is never removed to a plan that makes
//! force leaders step down.
//!
//! Random plans choose the lost stores and the time of the loss at random, and rarely hit these bugs. So most of the
//! histories here script their own steps.

use harness::Stream;

use super::{
    History, Scenario,
    recipe::{self, Recipe},
};
use crate::{
    plan::{
        Action, Cluster, Nanos, On,
        builder::{partition, restart},
        knobs,
    },
    situations::{
        focus::Focus,
        recovery::{lose_and_recover, recover_last_replicas},
        settings::*,
        step_group::{StepGroup, one},
        stores::hold_snapshots,
    },
};

pub static UNSAFE_RECOVERY: Scenario = Scenario {
    name: "unsafe-recovery",
    doc: "Stores are lost for good with the majority of some regions, and unsafe recovery restores them.",
    histories: &[
        History {
            name: "tikv-18458",
            doc: "A majority is lost with a TiFlash store, and then the table gets another replica count.",
            check: "finished-means-covered",
            trigger: &["demotion-names-a-learner"],
        },
        History {
            name: "pd-9624",
            doc: "The remaining voter is behind the only TiFlash replica, so recovery destroys that replica.",
            check: "table-replicas-become-available",
            trigger: &["newest-learner-destroyed"],
        },
        History {
            name: "tikv-18197",
            doc: "The region of a force leader still lists a learner that recovery has destroyed.",
            check: "force-leader-commits",
            trigger: &["newest-learner-destroyed"],
        },
        History {
            name: "pd-6859",
            doc: "A snapshot of a lost region arrives while recovery creates an empty region in its place.",
            check: "finished-means-covered",
            trigger: &["recovery-snapshots-incoming"],
        },
        History {
            name: "pd-5085",
            doc: "One peer fails to become a force leader at first, while peers on other stores succeed.",
            check: "force-leaders-stay",
            trigger: &["force-leader-refused-beside-another"],
        },
        History {
            name: "tikv-12644",
            doc: "Stores are lost during a joint change, and recovery demotes their voters right after its end.",
            check: "recovery-ends",
            trigger: &["demotion-given-up"],
        },
    ],
    generate: |seed, options| recipe::plan(&UNSAFE_RECOVERY, seed, options, recipe),
};

fn recipe(history: &str) -> Recipe {
    match history {
        "tikv-18458" => Recipe::once(REMOVALS, 9_000, lost_learner),
        "pd-9624" | "tikv-18197" => Recipe::once(REMOVALS, 9_000, newest_learner)
            .with(|plan| (plan.setup.cluster.tiflash, plan.setup.workload.rate) = (1, 150)),
        "pd-6859" => Recipe::once(NEW_STORE, 7_000, snapshot_into_empty_region)
            .with(|plan| (plan.setup.cluster.tiflash, plan.setup.cluster.spare) = (0, 1)),
        "pd-5085" => {
            Recipe::once(LAST_REPLICAS, 6_000, |focus, stream| Some(recover_last_replicas(focus, true, stream).into()))
                .with(|plan| (plan.setup.cluster.spare, plan.setup.cluster.regions) = (1, 6))
        }
        "tikv-12644" => Recipe::once(LAST_REPLICAS, 6_000, lost_during_joint_change).with(|plan| {
            plan.setup.cluster.spare = 1;
            // A leader ends a joint change at its next tick.
            plan.knobs.set(knobs::RAFT_TICK, Nanos::millis(200));
            plan.knobs.set(knobs::RAFT_LEASE, Nanos::millis(1_600));
        }),
        _ => unreachable!("`{history}` has no recipe"),
    }
}

/// Makes the whole key space one table with this many TiFlash replicas.
fn table(count: u64) -> Action {
    Action::SetTiflashReplica { table: 1, start: None, end: None, count }
}

/// Only one voter of each region remains, and one of two TiFlash stores. As in the incident, the
/// table gets another replica count after the recovery.
fn lost_learner(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let mut lost = focus.stores();
    lost.remove(stream.below(3) as usize);
    lost.push(Cluster::tiflash(stream.range(1..=2)));
    let lost_ms = stream.range(3_000..=4_500);
    let requested = Nanos::millis(lost_ms + stream.range(200..=1_500));
    let mut steps = one(table(2));
    steps.extend(lose_and_recover(&lost, Nanos::millis(lost_ms), requested));
    let ended = On::new("recovery-ended", Nanos::secs(30));
    Some(StepGroup { steps, then: vec![(ended, vec![(Nanos::millis(stream.range(100..=1_000)), table(3))])] })
}

/// The store that will remain misses the latest writes of the others.
fn newest_learner(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let mut lost = focus.stores();
    let left = lost.remove(stream.below(3) as usize);
    let cut_ms = stream.range(2_500..=3_000);
    let rest: Vec<_> = lost.iter().cloned().chain([Cluster::tiflash(1)]).collect();
    let lasting = Some(Nanos::millis(stream.range(2_600..=3_200)));
    let mut steps = one(table(1));
    steps.push((Nanos::millis(cut_ms), partition(&[left], &rest, lasting)));
    let requested = Nanos::millis(cut_ms + 2_500 + stream.range(200..=1_500));
    steps.extend(lose_and_recover(&lost, Nanos::millis(cut_ms + 2_500), requested));
    Some(steps.into())
}

/// All stores with replicas are lost while their snapshots are on the way to a new store. The
/// snapshots arrive when recovery is about to create empty regions.
fn snapshot_into_empty_region(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let late = Cluster::store(focus.plan.setup.cluster.stores + 1);
    let steps = vec![(Nanos::ZERO, hold_snapshots(focus.plan, "pause")), (Nanos::millis(500), restart(&late, None))];
    let lost_ms = stream.range(50..=600);
    let requested = Nanos::millis(lost_ms + stream.range(100..=800));
    let received = On::new("snapshot-received", Nanos::secs(8)).by(&late);
    let stage = On::new("recovery-stage", Nanos::secs(20)).with("stage", "create-empty-region");
    let then = vec![
        (received, lose_and_recover(&focus.stores(), Nanos::millis(lost_ms), requested)),
        (stage, one(hold_snapshots(focus.plan, "off"))),
    ];
    Some(StepGroup { steps, then })
}

/// A replica moves to a new store, and the other stores are lost during the joint change.
///
/// The general situation `recover_last_replicas` rarely meets the few milliseconds of the change.
fn lost_during_joint_change(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let mut lost = focus.shuffled_stores(stream);
    let (from, to) = (lost.pop()?, Cluster::store(focus.plan.setup.cluster.stores + 1));
    let key = focus.key(stream);
    let lead = Action::TransferLeader { key: key.clone(), to: lost[0].clone() };
    let steps = vec![
        (Nanos::ZERO, restart(&to, None)),
        (Nanos::millis(600), lead),
        (Nanos::millis(stream.range(1_800..=2_300)), Action::ReplacePeer { key, from, to }),
    ];
    // The leader's next tick may come at once, and the change then ends within five milliseconds.
    let (lost_at, requested) = (Nanos::micros(stream.range(500..=1_500)), Nanos::millis(stream.range(100..=1_000)));
    let changed = On::new("conf-changed", Nanos::secs(8));
    Some(StepGroup { steps, then: vec![(changed, lose_and_recover(&lost, lost_at, requested))] })
}
