//! Decides whether the clients of keys have tested enough, and notes what they could not check.

use super::{
    keys,
    state::counts,
    trial::{demand_final_read, never_worked},
};
use crate::{
    check::evidence::KEYS,
    client::orders::Kind,
    facts::Function,
    run::{
        core::{Stop, fail},
        script::{evidence, proof::unarmed},
        world::World,
    },
    spec::terms::{Gap, Why},
};

/// Ends a run in which the clients have tested too little.
pub fn demand_proof(world: &mut World<'_>) -> Result<(), Stop> {
    let has_client = world.system().client.count > 0 && !world.system().has_only_operations();
    if has_client && !world.have_clients_talked() {
        let words = keys(world).reason(world.clients());
        let words = words.map(|words| format!("; it printed `{}`", crate::last_words::shown(&words)));
        let problem = "the client never talked to a machine, so the run proves nothing";
        return fail("client-works", format!("{problem}{}", words.unwrap_or_default()));
    }
    demand_final_read(world, has_writes(world))?;
    if world.system().client.is_linearizable && !keys(world).has_history() {
        return fail("data-judged", "the file asks for `linearizable`, but the client prints no operations");
    }
    // The trial has shown that the operations of clients with orders work.
    let mut clients = keys(world).all().take(world.system().client.count as usize);
    if clients.any(|client| !keys(world).takes_orders(client))
        && let Some(problem) = never_worked(world)
    {
        return unarmed(problem);
    }
    Ok(())
}

/// Notes the guarantees that the table `client` gives no way to check.
pub fn note_gaps(world: &mut World<'_>) {
    let file = &world.system().client;
    let has_operations = keys(world).has_history();
    let has = |function| counts(world.clients()).any(|(known, _)| known == function);
    let has_reads = has(Function::Read) || keys(world).can(Kind::Read);
    let has_failed_cas = counts(world.clients()).any(|(it, counts)| it == Function::Cas && counts.failed > 0);
    let has_only_verify = file.verify.is_some() && world.system().workload_tables.is_empty();
    let gaps = [
        ((file.has_program() || has_only_verify) && !has_operations, Gap::NoOperations),
        (has_operations && !has_writes(world), Gap::NoWrites),
        (has_operations && file.dump.is_none(), Gap::UnknownKeys),
        (has_reads && !file.is_linearizable && !file.are_reads_fresh, Gap::StaleReads),
        (file.command.is_some() && (file.write.is_some() || file.remove.is_some()), Gap::ReplacedCommands),
        (has_failed_cas && file.is_linearizable && !keys(world).has_mismatch(), Gap::FailedCas),
        (has(Function::Append) && !file.is_linearizable, Gap::Appends),
        (has_operations && world.recorder().with_state(|ledger| ledger.first().is_none()), Gap::FirstValue),
        (has_writes(world) && !keys(world).can(Kind::Write), Gap::LastWrite),
    ];
    gaps.into_iter().filter(|(applies, _)| *applies).for_each(|(_, gap)| world.gap(gap));
}

/// Adds the evidence for the operations of the clients.
pub fn add_evidence(world: &mut World<'_>, is_whole: bool) {
    for kind in [Kind::Write, Kind::Read, Kind::Remove, Kind::Cas] {
        if keys(world).can(kind) {
            world.witness().declare_operation(kind.as_str());
        }
    }
    evidence::functions(world, KEYS, is_whole);
    let is_alone = world.statuses().filter(|status| status.changes_data).count() == 1;
    if is_whole && world.system().client.has_program() && is_alone {
        evidence::own_test(world, Why::TestEndsEarly);
    }
}

/// Whether a write of a key has succeeded.
pub fn has_writes(world: &World<'_>) -> bool {
    counts(world.clients()).any(|(function, counts)| function != Function::Read && counts.succeeded > 0)
}
