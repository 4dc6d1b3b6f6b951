//! Situations in which stores join and leave the cluster.

use harness::Stream;

use super::step_group::*;
use crate::plan::{
    Action, Cluster, General, Key, Nanos, Node, Plan,
    builder::{failpoint, partition, restart},
    knobs,
};

/// The whole key space becomes one table. If a TiFlash store may leave, another one can take over
/// its replicas.
pub fn table(plan: &Plan, has_tombstone: bool, stream: &mut Stream) -> Steps {
    let most = plan.setup.cluster.tiflash - u64::from(has_tombstone);
    let count = stream.range(1..=most.max(1));
    one(Action::SetTiflashReplica { table: 1, start: None, end: None, count })
}

/// The spare store starts. It may register late, and regions may get replicas on it before that.
pub fn join(plan: &Plan, late_ms: u64, stream: &mut Stream) -> Steps {
    let node = Cluster::store(plan.setup.cluster.stores + 1);
    let mut steps = Vec::new();
    if late_ms > 0 {
        let site = node::store::site::BEFORE_REGISTER.name();
        steps.push((Nanos::ZERO, failpoint(&node, site, format!("1*sleep({late_ms}ms)"))));
    }
    steps.push((Nanos::millis(10), restart(&node, None)));
    for _ in 0..stream.range(0..=2) {
        let key = Key::numbered(stream.below(plan.setup.workload.keys));
        let at = Nanos::millis(stream.range(300..=late_ms + 1_500));
        let learner = stream.ratio(1, 2);
        steps.push((at, Action::AddPeer { key, store: node.clone(), learner }));
    }
    steps
}

/// Sets the failpoint before which the snapshots of the joining store wait.
pub fn hold_snapshots(plan: &Plan, action: &str) -> Action {
    let site = node::store::snapshot::site::BEFORE_DELIVER.name();
    failpoint(&Cluster::store(plan.setup.cluster.stores + 1), site, action)
}

/// The placement driver drains a store, and may take it back. Its record may be deleted while other
/// stores still use its address.
pub fn drain(plan: &Plan, stream: &mut Stream) -> Steps {
    let is_tiflash = plan.setup.cluster.tiflash > 1 && stream.ratio(2, 3);
    let node = match is_tiflash {
        true => Cluster::tiflash(stream.range(1..=plan.setup.cluster.tiflash)),
        false => any_store(plan, stream),
    };
    let destroyed = stream.ratio(1, 4);
    let mut steps = one(Action::RemoveStore { node: node.clone(), destroyed });
    if is_tiflash && stream.ratio(2, 3) {
        let lasting = Nanos::millis(stream.range(1_500..=5_000));
        steps.insert(0, (Nanos::ZERO, cut_off_targets(plan, &node, lasting)));
    }
    if stream.ratio(1, 3) {
        steps.push((Nanos::millis(stream.range(100..=4_000)), Action::UpStore { node: node.clone() }));
    }
    for _ in 0..stream.range(0..=4) {
        steps.push((Nanos::millis(stream.range(300..=8_000)), Action::RemoveTombstone {}));
    }
    let wait = Nanos::millis(stream.range(500..=9_000));
    // The store may still have replicas. A region with fewer than three replicas needs all of them.
    let is_needed = !is_tiflash && plan.knobs.get(knobs::PD_REPLICAS) < 3;
    match stream.below(4) {
        0 | 1 if is_needed => {}
        0 => steps.push((wait, General::Stop { node }.into())),
        1 => steps.push((wait, General::Crash { node, keep: keep(stream) }.into())),
        2 => {
            let down = Nanos::millis(stream.range(100..=2_000));
            steps.push((wait, General::PowerLoss { node, keep: keep(stream), down }.into()));
        }
        _ => {}
    }
    steps
}

/// The TiFlash stores that should take over the replicas of another one reach only the placement
/// driver.
pub fn cut_off_targets(plan: &Plan, leaving: &Node, lasting: Nanos) -> Action {
    let targets = (1..=plan.setup.cluster.tiflash).map(Cluster::tiflash).filter(|other| other != leaving);
    let voters: Vec<Node> = (1..=plan.setup.cluster.stores).map(Cluster::store).collect();
    partition(&voters, &targets.collect::<Vec<_>>(), Some(lasting))
}

/// A store crashes and becomes a tombstone with replicas. Its record may be deleted. If there are
/// several TiFlash stores, one of them leaves at the same time.
pub fn tombstone(plan: &Plan, stream: &mut Stream) -> Steps {
    let node = any_store(plan, stream);
    let crash_ms = stream.range(0..=500);
    let mut steps = vec![(Nanos::millis(crash_ms), General::Crash { node: node.clone(), keep: keep(stream) }.into())];
    let tombstone_ms = crash_ms + stream.range(1_200..=2_500);
    steps.push((Nanos::millis(tombstone_ms), Action::TombstoneStore { node }));
    // The first request comes before the other stores take over the replicas, and another one soon
    // after that.
    let mut request_ms = tombstone_ms + stream.range(1..=20);
    for _ in 0..stream.range(5..=9) {
        steps.push((Nanos::millis(request_ms), Action::RemoveTombstone {}));
        request_ms += stream.range(100..=600);
    }
    if plan.setup.cluster.tiflash > 1 {
        steps.splice(0..0, columnar_store_leaves(plan, stream));
    }
    steps
}

/// The placement driver drains a TiFlash store while the others cannot take over its replicas. It
/// may take the store back.
pub fn columnar_store_leaves(plan: &Plan, stream: &mut Stream) -> Steps {
    let node = Cluster::tiflash(stream.range(1..=plan.setup.cluster.tiflash));
    let lasting = Nanos::millis(stream.range(1_500..=3_500));
    let mut steps = vec![
        (Nanos::ZERO, cut_off_targets(plan, &node, lasting)),
        (Nanos::ZERO, Action::RemoveStore { node: node.clone(), destroyed: false }),
    ];
    if stream.ratio(1, 4) {
        steps.push((Nanos::millis(stream.range(2_000..=5_000)), Action::UpStore { node }));
    }
    steps
}

pub fn any_store(plan: &Plan, stream: &mut Stream) -> Node {
    Cluster::store(stream.range(1..=plan.setup.cluster.stores))
}
