//! Decides whether a run without a violation tested enough to count as a pass, and records what it could not check.
// RENAME-FILE sufficiency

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

// RENAME demand_proof -> require_sufficient_testing
/// Stops a run that found no violation, but tested too little to count as a pass. For example, a log file never
/// appeared, or nearly all calls of a client function failed. Otherwise, it records what the run could not check.
pub fn demand_proof(world: &mut World<'_>) -> Result<(), Stop> {
    if !world.system().has_servers() {
        return Ok(());
    }
    world.logs().demand_files(world.core())?;
    world.require_awaited_functions()?;
    world.play(Stage::Proof)?;
    require_successful_operations(world)?;
    record_gaps(world);
    Ok(())
}

/// Stops the run as `unarmed` if nearly all calls of some client function failed while no fault was active.
fn require_successful_operations(world: &World<'_>) -> Result<(), Stop> {
    for (function, counts) in world.clients().counts() {
        let Counts { calm: attempted, calm_succeeded: succeeded, .. } = *counts;
        if attempted >= CALM_MIN && succeeded * CALM_SHARE < attempted {
            let name = function.name;
            let error = counts.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
            return unarmed(format!("while no fault lasted, only {succeeded} of {attempted} {name}s succeeded{error}"));
        }
    }
    Ok(())
}

// RENAME unarmed -> fail_as_unarmed
/// Stops the run with the verdict `unarmed`, which is neither a pass nor a violation, because too few of its operations
/// worked. `detail` is the message.
pub fn unarmed(detail: String) -> Result<(), Stop> {
    Err(Stop::Failed(Failure { class: Class::Unarmed, check: "operations-succeed", detail }))
}

/// Records what this run could not check, regardless of its workloads: for example, the data if there is no client, or
/// alarms if a server logged nothing.
fn record_gaps(world: &mut World<'_>) {
    if !world.statuses().any(|status| status.has_checks) {
        world.gap(Gap::NoClient);
    }
    if world.plan().steps.is_empty() {
        world.gap(Gap::NoFaults);
    }

    // For clients that take their operations from the run, `Stage::LastCalls` has already covered these functions.
    let failing_functions: Vec<_> =
        world.clients().successes().stuck().map(|function| Gap::AfterFaults.with(&[&function.name])).collect();
    for gap in failing_functions {
        world.gap(gap);
    }

    if !world.system().alarms.is_empty() {
        for node in world.machines().members() {
            if !world.logs().has_printed(node) {
                world.gap(Gap::SilentLog.with(&[&world.name(node)]));
            }
        }
    }
}
