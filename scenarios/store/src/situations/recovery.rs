//! Situations in which regions permanently lose their majority, and unsafe recovery restores them.

use harness::Stream;
use node::store::site as store_site;

use super::{failpoints, focus::Focus, step_group::*};
use crate::plan::{
    Action, Cluster, General, Key, Nanos, Node, Nodes,
    builder::{failpoint, one_of, restart},
};

/// Stores are lost at once, and later the operator requests the recovery of their regions.
pub fn lose_and_recover(lost: &[Node], at: Nanos, requested: Nanos) -> Steps {
    let mut steps: Steps = lost.iter().map(|node| (at, General::Lose { node: node.clone() }.into())).collect();
    steps.push((requested, Action::UnsafeRecover { stores: Nodes(lost.to_vec()), timeout: Nanos::secs(40) }));
    steps
}

/// A store joins, and some regions move a replica there. All stores but the joining one and the
/// source of the moves are lost, perhaps during a move. So the placement driver has to recover
/// regions on both, and one of the two refuses at first, always or in two of three plans.
pub fn recover_last_replicas(focus: &Focus<'_>, always_refuses: bool, stream: &mut Stream) -> Steps {
    let (cluster, keys) = (&focus.plan.setup.cluster, focus.plan.setup.workload.keys);
    let joining = Cluster::store(cluster.stores + 1);
    let mut lost = focus.shuffled_stores(stream);
    let source = lost.pop().expect("a cluster has stores");
    lost.sort();
    let mut steps = one(restart(&joining, None));
    // The store needs almost a second to join.
    let early_ms = stream.range(1_000..=1_300);
    let late_ms = early_ms + stream.range(300..=800);
    for region in 0..cluster.regions {
        let key = Key::numbered(keys * region / cluster.regions + 1);
        if stream.ratio(3, 4) {
            let at = Nanos::millis(stream.range(300..=900));
            steps.push((at, Action::TransferLeader { key: key.clone(), to: one_of(stream, &lost) }));
        }
        if let Some(at_ms) = one_of(stream, &[None, Some(early_ms), Some(late_ms)]) {
            let (from, to) = (source.clone(), joining.clone());
            steps.push((Nanos::millis(at_ms), Action::ReplacePeer { key, from, to }));
        }
    }
    // The late moves have begun, and most of them have not ended.
    let lost_ms = late_ms + stream.range(10..=80);
    if always_refuses || stream.ratio(2, 3) {
        let (node, site) = (one_of(stream, &[source, joining]), store_site::BEFORE_FORCE_LEADER.name());
        steps.push((Nanos::millis(lost_ms), failpoint(&node, site, one_of(stream, &["1*return", "2*return"]))));
    }
    let requested = Nanos::millis(lost_ms + stream.range(100..=1_500));
    steps.extend(lose_and_recover(&lost, Nanos::millis(lost_ms), requested));
    steps
}

/// Survivors of a loss are slow or refuse a request once, while the placement driver recovers their
/// regions.
pub fn slow_survivors(focus: &Focus<'_>, survivors: &[Node], stream: &mut Stream) -> Steps {
    let Some(node) = stream.pick(survivors).cloned() else { return Vec::new() };
    if stream.ratio(1, 2) {
        let site = store_site::BEFORE_FORCE_LEADER.name();
        return vec![(Nanos::ZERO, failpoint(&node, site, one_of(stream, &["1*return", "2*return"])))];
    }
    let component = one_of(stream, &[None, Some("snapshot"), Some("snapshot")]);
    let lasting = Nanos::millis(stream.range(500..=9_000));
    failpoints::delay_components(
        focus.plan,
        &[node],
        component,
        lasting,
        one_of(stream, &["pause", "sleep(900ms)"]),
        stream,
    )
}
