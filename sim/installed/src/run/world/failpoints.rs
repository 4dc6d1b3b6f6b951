//! Executes the `failpoint` step: restarts a server with the point, follows its hits, and restarts it without.
//!
//! The second restart could hide what the point did to the server's memory, such as a lock that stays taken. So an
//! action that has used up its hits ends without one, unless processes have started or ended since the first hit.

use harness::plan::Nanos;

use super::World;
use crate::run::{
    components::{failpoints, faults::ActiveFault},
    state::Task,
};

/// Turns on the failpoint of the step at `position`, instead of any earlier one on the node.
pub fn begin(world: &mut World<'_>, position: usize, node: usize, lasting: Nanos) {
    if let Some(earlier) = world.faults.failpoint_step(node) {
        world.run.cancel_tasks(|task| task == Task::EndFault(earlier));
        world.faults.end(&mut world.run, earlier);
    }
    world.faults.begin(&mut world.run, position, ActiveFault::Failpoint(node), lasting);
    // A server that is down gets the point at its next start.
    world.stop_server(node, Nanos::ZERO);
}

/// Restarts a node's server if it still has the point of a step that has ended.
pub fn clear(world: &mut World<'_>, node: usize) {
    let has_ended = world.run.failpoint_step(node).is_some_and(|position| !world.faults.is_active(position));
    let holders = failpoints::holders(&mut world.run, node);
    if has_ended && !world.run.is_failpoint_spent(node, &holders) {
        world.stop_server(node, Nanos::ZERO);
    }
}

/// Waits for the first hit of a server that has just started, if it has a point.
pub fn await_first_hit(world: &mut World<'_>, node: usize) {
    if world.run.failpoint_step(node).is_some() {
        let so_far = 0;
        world.function_entries.await_failpoint(&mut world.run, node, so_far, 1);
    }
}

/// Handles the awaited hit with this `number`.
pub fn on_hit(world: &mut World<'_>, node: usize, number: u64) {
    let run = &mut world.run;
    let Some(point) = failpoints::current(run, node) else { return };
    if world.function_entries.has_own_points(node) || failpoints::has_other_points(run, node, &point) {
        return failpoints::record_shared_hit(run, node, &point);
    }
    if number == 1 {
        failpoints::record_first_hit(run, node, &point);
        let holders = failpoints::holders(run, node);
        run.set_failpoint_holders(node, holders);
    }
    match point.last_hit() {
        Some(last) if last > number => world.function_entries.await_failpoint(run, node, number, last),
        Some(_) => run.mark_failpoint_spent(node),
        None => {}
    }
}

impl World<'_> {
    /// Records the failpoints that were on, and had no hit. Call it at the end of the run.
    pub fn record_missed_failpoints(&mut self) {
        let watcher = &self.function_entries;
        failpoints::record_misses(&mut self.run, |run, node| watcher.observes_failpoints(run, node));
    }
}
