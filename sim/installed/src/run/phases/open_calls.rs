//! Reports a call that stays open for the `recovery` time without a fault.
//!
//! The report comes last, because a server that is silent for good fails another check, which says more.

use super::recovery::report_no_recovery;
use crate::{
    facts::frozen::NoRecovery,
    run::{
        state::{Phase, Stop},
        world::World,
    },
};

/// Waits until the calls that no fault excuses have returned, or one is overdue. Call it before their clients end. It
/// does not hold up the fault phase.
pub fn await_answers(world: &mut World<'_>) -> Result<(), Stop> {
    let now_ns = world.now_ns();
    let is_decided = |world: &World<'_>| !world.clients().open_calls().awaits_call_from(now_ns);
    if world.phase() == Phase::Work || is_decided(world) {
        return Ok(());
    }
    let until_ns = world.deadline_after(world.system().limits.recovery);
    world.run_until(until_ns, &is_decided)
}

/// Stops the run with a violation if a call has stayed open for too long.
pub fn require_answers(world: &mut World<'_>) -> Result<(), Stop> {
    let calls = world.clients().open_calls();
    let Some(call) = calls.overdue() else { return Ok(()) };
    let client = world.machine_name(world.clients().get(call.key.0).host());
    let message = calls.describe(call, &client, world.run().faults_began_ns());
    let node = world.machines().data_nodes().first().copied().unwrap_or(0);
    report_no_recovery(world, node, message, &NoRecovery::call_hangs())
}
