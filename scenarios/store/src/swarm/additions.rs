//! Extra step groups that any plan may get, whatever its theme: narrow faults, interrupted raft log moves, and a final
//! outage or restart. They either cause little disruption or begin after the other groups.

use harness::Stream;

use super::{ScheduledGroup, schedule::Schedule, topology::TopologyChange};
use crate::{
    plan::{Cluster, General, Nanos, Node, PlanBuilder},
    situations::{
        focus::Focus,
        narrow, outages, releases,
        step_group::{Start, StepGroup, Steps, keep},
    },
};

/// Draws the additions of a plan.
pub(super) fn draw(
    builder: &PlanBuilder,
    focus: &Focus<'_>,
    schedule: &Schedule,
    changes: &[TopologyChange],
    has_theme: bool,
) -> Vec<ScheduledGroup> {
    let (plan, mut groups) = (&builder.plan, Vec::new());
    let mut add = |name, start, group: Option<StepGroup>| {
        let Some(group) = group else { return };
        groups.push(ScheduledGroup { name, start, is_shock: false, is_topology_change: false, is_fixed: true, group });
    };
    let stream = &mut builder.stream("narrow faults");
    let (one_in, count) = if has_theme { (6, 1..=3) } else { (2, 2..=8) };
    for number in 1..=if stream.ratio(1, one_in) { stream.range(count) } else { 0 } {
        add(("narrow", number), schedule.draw_start(stream), narrow::narrow_fault(focus, stream));
    }
    let stream = &mut builder.stream("interrupted moves");
    for number in 1..=if changes.contains(&TopologyChange::Upgrade) { stream.range(0..=3) } else { 0 } {
        let (on, group) = releases::interrupted_move(plan, stream);
        add(("interrupted-move", number), Start::Fact(on, Nanos::ZERO), Some(group));
    }
    // A recovery and a restore need all remaining processes.
    if !changes.iter().any(|change| change.recovers() || *change == TopologyChange::Restore) {
        let (stream, end) = (&mut builder.stream("ending"), Start::At(plan.setup.workload.lasting));
        match stream.below(8) {
            0 => add(("outage", 1), end, outages::outage(focus, stream)),
            1 | 2 => add(("last-restart", 1), end, Some(last_restart(focus, stream).into())),
            _ => {}
        }
    }
    groups
}

/// The placement driver and some stores lose power, so that the checkers see what they have saved.
fn last_restart(focus: &Focus<'_>, stream: &mut Stream) -> Steps {
    let stores = if stream.ratio(1, 2) { focus.stores() } else { vec![focus.store(stream)] };
    let mut lost =
        |node| (Nanos::ZERO, General::PowerLoss { node, keep: keep(stream), down: Nanos::millis(10) }.into());
    stores.into_iter().chain([Node::new(Cluster::PD)]).map(&mut lost).collect()
}
