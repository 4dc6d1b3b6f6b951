//! Decides whether the key-value clients tested enough for a pass to count, and lists what they could not check.

use super::{
    key_clients,
    state::operation_counts,
    trial::{describe_failing_operation, require_read_or_dump},
};
use crate::{
    check::evidence::KEY_WORKLOAD,
    client::orders::KeyOperation,
    facts::KeyFunction,
    log_tail::display_line,
    run::{
        phases::{evidence, sufficiency::fail_as_unarmed},
        state::{Stop, fail},
        world::World,
    },
    spec::terms::{CoverageGap, UnmetReason},
};

/// Stops the run without a pass if the key-value clients tested too little: they never contacted a server, their writes
/// cannot be read, `linearizable` has no operations to check, or some kind of operation never worked.
pub fn check_sufficient(world: &mut World<'_>) -> Result<(), Stop> {
    let config = &world.system().client;
    // A file with only a `[workload.operations]` table has no key-value client that could contact a server.
    // With a monitor, the client machine may serve only as the place for settings.
    let is_idle = world.system().operator.monitor.is_some() && !world.has_clients();
    let has_client = config.count > 0 && !world.system().has_only_operations() && !is_idle;
    if has_client && !world.have_clients_talked() {
        let log_tail = key_clients(world).first_log_tail(world.clients());
        let quote = log_tail.map(|line| format!("; it printed `{}`", display_line(&line))).unwrap_or_default();
        let problem = "the client never talked to a machine, so the run proves nothing";
        return fail("client-works", format!("{problem}{quote}"));
    }

    if has_acknowledged_write(world) {
        require_read_or_dump(world)?;
    }
    let state = key_clients(world);
    if config.is_linearizable() && !state.has_history() {
        return fail("data-judged", "the file asks for `linearizable`, but the client prints no operations");
    }

    // Clients that receive their operations from the run were tested before the first fault. So only check the programs
    // that choose their own. The system file's clients come first, before any that the run added for itself.
    let mut configured_clients = state.indices().take(config.count as usize);
    if configured_clients.any(|client| !state.takes_orders(client))
        && let Some(problem) = describe_failing_operation(world)
    {
        return fail_as_unarmed(problem);
    }
    Ok(())
}

/// Adds to the run's summary each guarantee that could not be checked with this `[client]` table, such as the absence
/// of stale reads.
pub fn record_gaps(world: &mut World<'_>) {
    let config = &world.system().client;
    let state = key_clients(world);
    let was_used = |wanted| operation_counts(world.clients()).any(|(function, _)| function == wanted);
    let has_operations = state.has_history();
    let has_writes = has_acknowledged_write(world);
    let has_reads = was_used(KeyFunction::Read) || state.any_supports(KeyOperation::Read);
    let has_failed_cas =
        operation_counts(world.clients()).any(|(function, counts)| function == KeyFunction::Cas && counts.failed > 0);
    let has_only_verify = config.verify.is_some() && world.system().workload_tables.is_empty();

    let mut gaps = Vec::new();
    if (config.has_program() || has_only_verify) && !has_operations {
        gaps.push(CoverageGap::NoOperations);
    }
    if has_operations && !has_writes {
        gaps.push(CoverageGap::NoWrites);
    }
    if has_operations && config.dump.is_none() && !config.routes {
        gaps.push(CoverageGap::UnknownKeys);
    }
    if has_reads && config.accepts_any_order() {
        gaps.push(CoverageGap::StaleReads);
    }
    // A client program replaces the shell commands for writing and removing, so those never run.
    if config.command.is_some() && (config.write.is_some() || config.remove.is_some()) {
        gaps.push(CoverageGap::ReplacedCommands);
    }
    if has_failed_cas && !config.accepts_any_order() && !state.has_cas_mismatch() {
        gaps.push(CoverageGap::FailedCas);
    }
    if was_used(KeyFunction::Append) && config.accepts_any_order() {
        gaps.push(CoverageGap::Appends);
    }
    // If the keys that `setup` wrote are unknown, the first value that a read returns cannot be checked.
    if has_operations && world.recorder().with_state(|ledger| ledger.initial_contents().is_none()) {
        gaps.push(CoverageGap::FirstValue);
    }
    // A program that chooses its own operations makes the final write itself, and nothing reads that write back.
    if has_writes && !state.any_supports(KeyOperation::Write) {
        gaps.push(CoverageGap::LastWrite);
    }

    for gap in gaps {
        world.record_gap(gap);
    }
}

/// Records, for each key operation that the clients support, whether it kept working after the fault-free first phase
/// of the run. A set of runs passes only if each operation did so in at least one of them. `is_complete_run` says
/// whether the run got through all of its phases.
pub fn add_evidence(world: &mut World<'_>, is_complete_run: bool) {
    for kind in [KeyOperation::Write, KeyOperation::Read, KeyOperation::Remove, KeyOperation::Cas] {
        if key_clients(world).any_supports(kind) {
            world.obligations().declare_operation(kind.as_str());
        }
    }
    evidence::record_client_functions(world, KEY_WORKLOAD, is_complete_run);

    // A program that only does its own checks must still have been working after the first fault. That is not required
    // if another workload changes data too.
    let is_only_writer = world.statuses().filter(|status| status.changes_data).count() == 1;
    if is_complete_run && world.system().client.has_program() && is_only_writer {
        evidence::record_test_under_faults(world, UnmetReason::TestEndsEarly);
    }
}

/// Whether the history contains a successful write, removal, `cas` or append of a key.
pub fn has_acknowledged_write(world: &World<'_>) -> bool {
    operation_counts(world.clients()).any(|(function, counts)| function != KeyFunction::Read && counts.succeeded > 0)
}
