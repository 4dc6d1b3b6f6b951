//! Generates topology changes, which alter the set of stores or their releases. Each happens at most once in a plan,
//! but stores may be lost one after the other, with an unsafe recovery after each loss.
//!
//! Without a theme, each change is chosen for half of the plans, unless it conflicts with another one. At most one
//! change in a plan removes replicas permanently. The cluster is given enough stores for the chosen changes.

use harness::Stream;

use super::{ScheduledGroup, schedule::Schedule, theme::Theme};
use crate::{
    plan::{
        Cluster, General, Nanos, Node, On, Plan, PlanBuilder,
        builder::{one_of, restart},
    },
    situations::{
        commands, divergence, effects, faults,
        focus::Focus,
        recovery::{self, lose_and_recover},
        releases,
        step_group::{Start, StepGroup, Steps, delayed, one, short_pause},
        stores::{self, any_store, hold_snapshots},
    },
};

/// A change of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopologyChange {
    /// A spare store joins, perhaps long after its process started.
    Join,
    /// The whole key space becomes one table with TiFlash replicas.
    Table,
    /// Stores change their releases.
    Upgrade,
    /// The placement driver drains a store, and perhaps takes it back.
    Drain,
    /// A dead store becomes a tombstone, though it still has replicas.
    Tombstone,
    /// A store comes back with an empty disk.
    Wipe,
    /// A store is lost for good, and every region keeps its majority.
    Lose,
    /// Stores are lost for good with majorities, and unsafe recovery restores the regions.
    Recover,
    /// Like `Recover`, but a spare store joins, so that the last replicas are on two stores. Only
    /// themes use it.
    RecoverLastReplicas,
    /// Like `Recover`, but the survivors have missed different parts of merges and splits. Only themes use it.
    RecoverDiverged,
    /// All stores are restored from snapshots of their volumes.
    Restore,
}

impl TopologyChange {
    /// The changes of plans without a theme.
    const MIXED: &[Self] = &[
        Self::Join,
        Self::Table,
        Self::Upgrade,
        Self::Drain,
        Self::Tombstone,
        Self::Wipe,
        Self::Lose,
        Self::Recover,
        Self::Restore,
    ];

    /// The name of the random streams. Another name changes all plans.
    fn name(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Table => "table",
            Self::Upgrade => "releases",
            Self::Drain => "drain",
            Self::Tombstone => "bury",
            Self::Wipe => "wipe",
            Self::Lose => "lose",
            Self::Recover => "recover",
            Self::RecoverLastReplicas => "recover-last-replicas",
            Self::RecoverDiverged => "recover-diverged",
            Self::Restore => "restore",
        }
    }

    /// Whether the placement driver makes a store a tombstone.
    pub(super) fn makes_tombstone(self) -> bool {
        matches!(self, Self::Drain | Self::Tombstone)
    }

    /// Whether a spare store joins.
    fn needs_spare(self) -> bool {
        matches!(self, Self::Join | Self::RecoverLastReplicas)
    }

    /// Whether the placement driver recovers regions that have lost their majority.
    pub(super) fn recovers(self) -> bool {
        matches!(self, Self::Recover | Self::RecoverLastReplicas | Self::RecoverDiverged)
    }

    /// Whether the change excludes the others for which this is true. These changes take replicas
    /// away for good or crash all stores.
    pub(super) fn is_exclusive(self) -> bool {
        !matches!(self, Self::Join | Self::Table | Self::Upgrade)
    }

    /// The weight of the change when one of the exclusive changes is drawn. Longer changes
    /// interfere with more events.
    fn weight(self) -> usize {
        match self {
            Self::Recover => 3,
            Self::Drain => 2,
            _ => 1,
        }
    }
}

/// Draws the changes of a plan, and adds the spare store that they need. A theme allows only some
/// of them, but these occur in most of its plans.
pub(super) fn choose(builder: &mut PlanBuilder, theme: Option<&Theme>) -> Vec<TopologyChange> {
    let mut stream = builder.stream("courses");
    let mut changes = theme.map_or(TopologyChange::MIXED, Theme::changes).to_vec();
    changes.retain(|change| {
        let (chance, of) = theme.map_or((1, 2), Theme::change_chance);
        builder.seed("course").split(change.name()).stream().ratio(chance, of)
    });
    let exclusive = changes.iter().copied().filter(|change| change.is_exclusive());
    let exclusive: Vec<_> = exclusive.flat_map(|change| std::iter::repeat_n(change, change.weight())).collect();
    // Without a theme, one of three plans has no exclusive change.
    let chosen = stream.pick(&exclusive).copied().filter(|_| theme.is_some() || stream.ratio(2, 3));
    let cluster = &mut builder.plan.setup.cluster;
    changes.retain(|change| *change != TopologyChange::Table || cluster.tiflash > 0);
    changes.retain(|change| !change.is_exclusive() || Some(*change) == chosen);
    // An upgrade leaves out spare stores, so the two changes exclude each other.
    if changes.contains(&TopologyChange::Join) && changes.contains(&TopologyChange::Upgrade) {
        let removed = if stream.ratio(1, 2) { TopologyChange::Join } else { TopologyChange::Upgrade };
        changes.retain(|change| *change != removed);
    }
    cluster.spare = u64::from(changes.iter().any(|change| change.needs_spare()));
    changes
}

/// The steps of the changes.
pub(super) fn groups(
    changes: &[TopologyChange],
    focus: &Focus<'_>,
    schedule: &Schedule,
    builder: &PlanBuilder,
) -> Vec<ScheduledGroup> {
    use TopologyChange::*;
    let plan = focus.plan;
    let last_ms = plan.setup.workload.lasting.0 / 1_000_000;
    let between = |stream: &mut Stream, least, most| Start::At(Nanos::millis(stream.range(least..=most)));
    // The snapshots of the store that joins wait until a recovery reaches some stage.
    let holds_snapshots = [Join, Recover].iter().all(|change| changes.contains(change))
        && (schedule.is_undisturbed || builder.seed("course").split("held-snapshots").stream().ratio(1, 2));
    let has_tombstone = changes.iter().any(|change| change.makes_tombstone());
    let mut groups = Vec::new();
    for change in changes {
        let seed = builder.seed("course").split(change.name());
        let stream = &mut seed.split("details").stream();
        let mut is_fixed =
            schedule.is_undisturbed || matches!(change, Join | Table | Upgrade | RecoverLastReplicas | Restore);
        let mut then = Vec::new();
        let (start, steps) = match change {
            Join => {
                let start = between(stream, 50, 2_500);
                let late_ms = if stream.ratio(1, 2) { stream.range(300..=5_000) } else { 0 };
                let mut steps = stores::join(plan, late_ms, stream);
                if holds_snapshots {
                    steps.insert(0, (Nanos::ZERO, hold_snapshots(plan, "pause")));
                }
                (start, steps)
            }
            Table => (between(stream, 50, 1_500), stores::table(plan, has_tombstone, stream)),
            Upgrade if schedule.is_undisturbed => (between(stream, 200, 500), releases::release_tour(plan, stream)),
            Upgrade => (between(stream, 200, 2_000), releases::upgrade(plan, stream)),
            Drain => (schedule.draw_change(stream), stores::drain(plan, stream)),
            Tombstone => (schedule.draw_change(stream), stores::tombstone(plan, stream)),
            Wipe => (schedule.draw_start(stream), one(General::Wipe { node: any_store(plan, stream) }.into())),
            Lose => (schedule.draw_start(stream), one(General::Lose { node: any_store(plan, stream) }.into())),
            Recover => {
                // If a new store joins, all others may be lost after it has received data.
                let quarters = if holds_snapshots { 3 } else { 1 };
                let loses_all = changes.contains(&Join) && stream.ratio(quarters, 4);
                is_fixed |= loses_all;
                let (start, mut steps, second) = recover(plan, schedule, loses_all, stream);
                then = second;
                let survivors = remaining(focus, &steps);
                let stream = &mut seed.split("survivors").stream();
                let quarters = if schedule.is_undisturbed { 3 } else { 2 };
                if stream.ratio(quarters, 4) {
                    steps.splice(0..0, recovery::slow_survivors(focus, &survivors, stream));
                }
                (start, steps)
            }
            RecoverLastReplicas => {
                (Start::At(Nanos::millis(10)), recovery::recover_last_replicas(focus, false, stream))
            }
            RecoverDiverged => {
                let group = divergence::recover_diverged_regions(focus, stream);
                then = group.then;
                (between(stream, 500, 2_500), group.steps)
            }
            Restore => {
                // The situations of a theme need time before the restore.
                let least = if schedule.is_undisturbed { last_ms - 500 } else { 1_000 };
                (between(stream, least, last_ms), one(General::Restore {}.into()))
            }
        };
        let mut group = match change {
            Join | Table | Upgrade | RecoverLastReplicas | RecoverDiverged | Restore => steps.into(),
            _ if schedule.is_undisturbed => steps.into(),
            Drain | Tombstone | Wipe | Lose | Recover => {
                among_other_faults(focus, steps, &mut seed.split("company").stream())
            }
        };
        if *change == Recover && holds_snapshots {
            let stage = one_of(stream, &["create-empty-region", "create-empty-region", "force-leader", "finished"]);
            let on = On::new("recovery-stage", Nanos::secs(20)).with("stage", stage);
            group.then.push((on, vec![(Nanos::ZERO, hold_snapshots(plan, "off"))]));
        }
        group.then.extend(then);
        let (name, is_shock) = ((change.name(), 0), change.is_exclusive());
        groups.push(ScheduledGroup { name, start, is_shock, is_topology_change: true, is_fixed, group });
    }
    groups
}

/// Stores are lost at the same time, and soon after that the operator requests the recovery of
/// their regions. Some of the stores may be lost only after the first recovery.
fn recover(plan: &Plan, schedule: &Schedule, loses_all: bool, stream: &mut Stream) -> (Start, Steps, Vec<(On, Steps)>) {
    let mut names: Vec<u64> = (1..=plan.setup.cluster.stores).collect();
    stream.shuffle(&mut names);
    let stores = plan.setup.cluster.stores;
    let lost = match loses_all {
        true => stores,
        // Many regions lose their majority with two stores.
        false if schedule.is_undisturbed => 2,
        false => stream.range(2..=(stores - 1).max(2)),
    };
    let mut lost: Vec<Node> = names.into_iter().take(lost as usize).map(Cluster::store).collect();
    if plan.setup.cluster.tiflash > 1 && stream.ratio(1, 2) {
        // The remaining TiFlash store has to make the tables available again.
        lost.push(Cluster::tiflash(stream.range(1..=plan.setup.cluster.tiflash)));
    }
    lost.sort();
    let start = match loses_all {
        true => {
            let spare = Cluster::store(plan.setup.cluster.stores + 1);
            schedule.draw_fact(Some(spare), |fact| fact.starts_with("snapshot-receiv"), stream)
        }
        false if schedule.is_undisturbed && stream.ratio(1, 2) => {
            // The replicas of a region differ most while its membership changes.
            let on = On { nth: stream.range(1..=3), ..On::new("conf-changed", Nanos::secs(8)) };
            Start::Fact(on, Nanos::millis(stream.range(0..=20)))
        }
        false if schedule.is_undisturbed => schedule.draw_change(stream),
        // A recovery that waits for a fact may never happen.
        false => schedule.draw_time(stream),
    };
    let requested = Nanos::millis(stream.range(100..=1_500));
    let mut second = Vec::new();
    // The placement driver gives up a TiFlash replica only if its region lost its majority, too.
    let may_wait = lost.len() > 1 && !lost.iter().any(Cluster::is_tiflash);
    if may_wait && stream.ratio(1, 4) {
        let rest = lost.split_off(stream.range(1..=lost.len() as u64 - 1) as usize);
        // Stores that have crashed stay down until all faults have ended. The recovery may need them.
        let on = On::new("recovery-ended", Nanos::secs(10));
        let later = Nanos::millis(stream.range(10..=3_000));
        let mut steps = lose_and_recover(&rest, later, Nanos(later.0 + requested.0));
        if stream.ratio(1, 2) {
            // Stores ignore the plans of an earlier recovery, also after this restart.
            steps.push((Nanos::ZERO, restart(&Node::new(Cluster::PD), None)));
        }
        second.push((on, steps));
    }
    (start, lose_and_recover(&lost, Nanos::ZERO, requested), second)
}

/// The stores that no step concerns.
fn remaining(focus: &Focus<'_>, steps: &Steps) -> Vec<Node> {
    let gone: Vec<&Node> = steps.iter().flat_map(|(_, action)| action.effect().nodes).collect();
    let nodes = focus.plan.setup.cluster.nodes().into_iter().filter(|name| name != Cluster::PD).map(Node::new);
    nodes.filter(|node| !gone.contains(&node)).collect()
}

/// Combines the steps that take a store away with faults and commands before, after and meanwhile.
fn among_other_faults(focus: &Focus<'_>, mut steps: Steps, stream: &mut Stream) -> StepGroup {
    let remaining = remaining(focus, &steps);
    let others = |stream: &mut Stream| match stream.pick(&remaining) {
        Some(node) if stream.ratio(1, 2) => faults::process_fault(focus, node, stream),
        _ => commands::command_burst(focus, stream).steps,
    };
    for _ in 0..one_of(stream, &[0, 0, 1, 2]) {
        let later = Nanos::millis(stream.range(0..=5_000));
        steps.extend(delayed(later, others(stream)));
    }
    if stream.ratio(1, 2) {
        return steps.into();
    }
    let mut first = others(stream);
    let caused: Vec<&str> = first.iter().flat_map(|(_, action)| effects::of(action)).copied().collect();
    if let Some(fact) = stream.pick(&caused).filter(|_| stream.ratio(1, 2)) {
        let on = On::new(fact, Nanos::secs(8));
        let then = delayed(short_pause(stream), steps);
        return StepGroup { steps: first, then: vec![(on, then)] };
    }
    let wait = if stream.ratio(1, 2) { short_pause(stream) } else { Nanos::millis(stream.range(800..=4_000)) };
    first.extend(delayed(wait, steps));
    first.into()
}
