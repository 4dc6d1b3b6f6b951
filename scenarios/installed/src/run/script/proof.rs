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
    if !world.system().has_servers() {
        return Ok(());
    }
    world.logs().demand_files(world.core())?;
    world.demand_functions()?;
    world.play(Stage::Proof)?;
    for (function, counts) in world.clients().counts() {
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
    let alarms = &world.system().alarms;
    if !world.statuses().any(|status| status.has_checks) {
        world.gap(Gap::NoClient);
    }
    if world.plan().steps.is_empty() {
        world.gap(Gap::NoFaults);
    }
    // The last calls have covered the functions of clients that take orders.
    let mut gaps: Vec<_> = world.clients().successes().stuck().map(|it| Gap::AfterFaults.with(&[&it.name])).collect();
    let silent = world.machines().members().into_iter().filter(|node| !world.logs().has_printed(*node));
    gaps.extend(silent.filter(|_| !alarms.is_empty()).map(|node| Gap::SilentLog.with(&[&world.name(node)])));
    gaps.into_iter().for_each(|gap| world.gap(gap));
}
