//! Decides whether a run without a violation has proved anything, and notes what it could not check.

use harness::{run::Failure, verdict::Class};

use crate::{
    run::{
        core::Stop,
        parts::{
            clients::Counts,
            successes::{CALM_MIN, CALM_SHARE},
        },
        world::{World, workload::Stage},
    },
    spec::terms::Gap,
};

/// Ends a run that has tested too little.
pub fn demand_proof(world: &mut World<'_>) -> Result<(), Stop> {
    if !world.core.system.has_servers() {
        return Ok(());
    }
    world.logs.demand_files(&world.core)?;
    world.entries.demand_functions(&mut world.core)?;
    world.play(Stage::Proof)?;
    for (function, counts) in world.clients.counts() {
        if counts.calm >= CALM_MIN && counts.calm_succeeded * CALM_SHARE < counts.calm {
            let Counts { calm: all, calm_succeeded: succeeded, .. } = counts;
            let function = function.name;
            let error = counts.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
            return unarmed(format!("while no fault lasted, only {succeeded} of {all} {function}s succeeded{error}"));
        }
    }
    note_gaps(world);
    Ok(())
}

/// Ends a run whose operations have failed too often.
pub fn unarmed(detail: String) -> Result<(), Stop> {
    Err(Stop::Failed(Failure { class: Class::Unarmed, check: "operations-succeed", detail }))
}

/// Notes the guarantees that this system file gives no way to check.
fn note_gaps(world: &mut World<'_>) {
    let alarms = &world.core.system.alarms;
    if !world.statuses().any(|status| status.has_checks) {
        world.core.gap(Gap::NoClient);
    }
    if world.core.plan.steps.is_empty() {
        world.core.gap(Gap::NoFaults);
    }
    // The last calls have covered the functions of clients that take orders.
    for function in world.clients.successes().stuck() {
        world.core.gap(Gap::AfterFaults.with(&[&function.name]));
    }
    for node in
        world.core.machines.members().into_iter().filter(|node| !world.logs.has_printed(*node) && !alarms.is_empty())
    {
        world.core.gap(Gap::SilentLog.with(&[&world.core.name(node)]));
    }
}
