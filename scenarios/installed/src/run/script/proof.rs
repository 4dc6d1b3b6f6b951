//! Decides whether a run without a violation has proved anything, and notes what it could not check.

use harness::{run::Failure, verdict::Class};

use super::{
    survival,
    workload::{self, Workload, each},
};
use crate::{
    facts::Function,
    run::{
        core::{Stop, fail},
        parts::successes::{CALM_MIN, CALM_SHARE},
        world::World,
    },
    spec::terms::Gap,
};

/// Ends a run that has tested too little.
pub fn demand_proof(world: &mut World<'_>, of_workload: Option<Failure>) -> Result<(), Stop> {
    if world.core.system.lone_test().is_some() {
        return Ok(());
    }
    world.logs.demand_files(&world.core)?;
    world.entries.demand_functions(&mut world.core)?;
    survival::demand_proof(world)?;
    let has_client = world.core.system.client.count > 0 && !world.core.system.has_only_operations();
    if has_client && !world.clients.has_talked(&world.core) {
        let words = world.keys.reason(&world.clients);
        let words = words.map(|words| format!("; it printed `{}`", crate::last_words::shown(&words)));
        let problem = "the client never talked to a machine, so the run proves nothing";
        return fail("client-works", format!("{problem}{}", words.unwrap_or_default()));
    }
    each(world, Workload::demand_proof)?;
    of_workload.map_or(Ok(()), |failure| Err(Stop::Failed(failure)))?;
    for (function, counts) in world.clients.counts() {
        if counts.calm >= CALM_MIN && counts.calm_succeeded * CALM_SHARE < counts.calm {
            let (succeeded, all, function) = (counts.calm_succeeded, counts.calm, function.as_str());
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

/// Whether a write of a key has succeeded.
pub fn has_writes(world: &World<'_>) -> bool {
    world.clients.counts_of_keys().any(|(function, counts)| function != Function::Read && counts.succeeded > 0)
}

/// Notes the guarantees that this system file gives no way to check.
fn note_gaps(world: &mut World<'_>) {
    let alarms = &world.core.system.alarms;
    let has_states = !world.core.system.operator.states.is_empty();
    let gaps = [
        (world.core.system.client.count == 0 && world.template.is_none() && !has_states, Gap::NoClient),
        (world.workers.is_none() && !world.core.system.workload_tables.is_empty(), Gap::OnlyKeys),
        (world.core.plan.steps.is_empty(), Gap::NoFaults),
    ];
    let of_workloads: Vec<_> = workload::all(world).iter().flat_map(|workload| workload.gaps(world)).collect();
    gaps.into_iter().chain(of_workloads).filter(|(applies, _)| *applies).for_each(|(_, gap)| world.core.gap(gap));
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
