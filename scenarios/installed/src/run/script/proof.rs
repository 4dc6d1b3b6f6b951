//! Decides whether a run without a violation has proved anything, and notes what it could not judge.

use harness::{run::Failure, verdict::Class};
use histories::workload;

use super::trial::{demand_final_read, never_worked};
use crate::{
    client::orders::Kind,
    facts::Function,
    run::{
        core::{Stop, fail},
        parts::successes::{CALM_MIN, CALM_SHARE},
        world::World,
    },
    spec::{terms::Gap, workloads::Workload},
};

/// Ends a run that has tested too little.
pub fn demand_proof(world: &mut World<'_>, of_workload: Option<Failure>) -> Result<(), Stop> {
    world.logs.demand_files(&world.core)?;
    world.entries.demand_functions(&mut world.core)?;
    if world.core.system.client.count > 0 && !world.clients.has_talked(&world.core) {
        let words = world.keys.reason(&world.clients);
        let words = words.map(|words| format!("; it printed `{}`", crate::last_words::shown(&words)));
        let problem = "the client never talked to a machine, so the run proves nothing";
        return fail("client-works", format!("{problem}{}", words.unwrap_or_default()));
    }
    demand_final_read(world, has_writes(world))?;
    if world.core.system.client.is_linearizable && !world.keys.has_history() {
        return fail("data-judged", "the file asks for `linearizable`, but the client prints no operations");
    }
    let unarmed = |detail| Err(Stop::Failed(Failure { class: Class::Unarmed, check: "operations-succeed", detail }));
    // The trial has shown that the operations of clients with orders work.
    let mut clients = world.keys.all().take(world.core.system.client.count as usize);
    if clients.any(|client| !world.keys.takes_orders(client))
        && let Some(problem) = never_worked(world)
    {
        return unarmed(problem);
    }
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

/// Whether a write of a key has succeeded.
pub fn has_writes(world: &World<'_>) -> bool {
    world.clients.counts_of_keys().any(|(function, counts)| function != Function::Read && counts.succeeded > 0)
}

/// Notes the promises that this system file gives no way to judge.
fn note_gaps(world: &mut World<'_>) {
    let (file, has_operations) = (&world.core.system.client, world.keys.has_history());
    let has = |function| world.clients.counts_of_keys().any(|(known, _)| known == function);
    let has_reads = has(Function::Read) || world.keys.can(Kind::Read);
    let has_failed_cas = world.clients.counts_of_keys().any(|(it, counts)| it == Function::Cas && counts.failed > 0);
    let has_only_verify = file.verify.is_some() && world.core.settings.workloads.is_empty();
    let alarms = &world.core.system.alarms;
    let gaps = [
        (file.count == 0 && world.template.is_none(), Gap::NoClient),
        ((file.has_program() || has_only_verify) && !has_operations, Gap::NoOperations),
        (has_operations && !has_writes(world), Gap::NoWrites),
        (has_operations && file.dump.is_none(), Gap::UnknownKeys),
        (has_reads && !file.is_linearizable && !world.core.settings.are_reads_fresh, Gap::StaleReads),
        (file.command.is_some() && (file.write.is_some() || file.remove.is_some()), Gap::ReplacedCommands),
        (has_failed_cas && file.is_linearizable && !world.keys.has_mismatch(), Gap::FailedCas),
        (has(Function::Append) && !file.is_linearizable, Gap::Appends),
        (has_operations && world.core.recorder.with_state(|ledger| ledger.first().is_none()), Gap::FirstValue),
        (has_writes(world) && !world.keys.can(Kind::Write), Gap::LastWrite),
        (world.workers.is_none() && !world.core.settings.workloads.is_empty(), Gap::OnlyKeys),
        (world.core.plan.steps.is_empty(), Gap::NoFaults),
    ];
    let of_workload = world.workers.as_ref().map(|workers| gaps_of_workload(workers.table()));
    gaps.into_iter()
        .chain(of_workload.into_iter().flatten())
        .filter(|(applies, _)| *applies)
        .for_each(|(_, gap)| world.core.gap(gap));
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

/// The promises that the table of a workload may leave out, each with whether it does.
fn gaps_of_workload(Workload { kind, clients, promise, .. }: &Workload) -> [(bool, Gap); 4] {
    [
        (*clients == 1, Gap::OneClient),
        (
            matches!(kind, workload::Kind::Set | workload::Kind::Counter) && !promise.is_linearizable,
            Gap::StaleWorkloadReads,
        ),
        (*kind == workload::Kind::Queue && !promise.is_once, Gap::Redelivery),
        (*kind == workload::Kind::Lease && !promise.has_tokens, Gap::Tokens),
    ]
}
