//! Chooses a long chain of commands with which a plan without a theme may begin.
//!
//! If other faults are active, one command in such a chain is nearly always late or refused. So all other steps are
//! postponed, as they are in a plan with aged data.

use harness::Stream;

use super::topology::TopologyChange;
use crate::{
    plan::{Nanos, PlanBuilder, knobs},
    situations::{focus::Focus, merges, narrow, step_group::StepGroup},
};

type Situation = fn(&Focus<'_>, &mut Stream) -> Option<StepGroup>;

/// Draws the opening of a plan, and sets the knobs that it needs. Plans that lose stores have none.
pub(super) fn choose(builder: &mut PlanBuilder, changes: &[TopologyChange]) -> Option<Situation> {
    if changes.iter().any(|change| change.is_exclusive()) {
        return None;
    }
    let (mut stream, plan) = (builder.stream("kind of opening"), &mut builder.plan);
    let stores = plan.setup.cluster.stores;
    if stores >= 4 && stream.ratio(2, 3) {
        plan.knobs.set(knobs::PD_REPLICAS, stores);
        return Some(merges::merge_behind_a_snapshot);
    }
    // An upgrade leaves out spare stores.
    let may_add_spares = plan.setup.cluster.spare == 0 && !changes.contains(&TopologyChange::Upgrade);
    if stores == 3 && may_add_spares && stream.ratio(2, 3) {
        plan.setup.cluster.spare = stores;
        plan.knobs.set(knobs::PD_REPLICAS, stores);
        return Some(merges::merge_on_other_stores);
    }
    if stream.ratio(1, 2) {
        return Some(narrow::replaced_while_held);
    }
    // The placement driver must not give a replica back to the store that is down.
    plan.knobs.set(knobs::PD_STORE_HEARTBEAT, Nanos::millis(stream.range(100..=250)));
    plan.knobs.set(knobs::PD_STORE_DISCONNECTED, Nanos::millis(800));
    Some(merges::merge_into_an_unknown_target)
}
