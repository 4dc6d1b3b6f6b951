//! The stages of the key-value workload after the faults: it waits for the clients, reads every machine's keys for the
//! checkers, shuts the clients down, and runs the user's `verify` command.

use harness::plan::Nanos;

use super::{
    bursts::key_name,
    client_id,
    contents::{ReadMethod, known_keys, read_until_converged, record_differences},
    key_clients,
    requests::{KEEP_CONNECTIONS, obtain_query_client},
    state::KeyClients,
};
use crate::{
    check::ledger,
    client::orders::KeyOperation,
    facts::{
        Fact,
        frozen::{self, FrozenText, NoRecovery},
    },
    run::{
        components::{
            clients::{CLIENT_RESPONSE_TIMEOUT, any_client_contacted},
            commands::client_shell_program,
        },
        phases::{
            open_calls,
            recovery::{remove_if_damaged, report_no_recovery},
            requests::QueryError,
        },
        state::{CommandError, Stop, fail},
        world::{FIRST_CLIENT, WHOLE_SYSTEM, World},
    },
    spec::obligations::ObligationKind,
};

/// The number of highest-numbered keys that the final reads include even if no operation used them, when there is no
/// `dump`. A value in an unused key was not written by any client.
const UNUSED_KEYS_TO_READ: usize = 8;

/// A failure of the user's `verify` command, which counts as a violation.
#[derive(Debug, thiserror::Error)]
#[error("`verify` fails: {0}")]
struct VerifyError(#[source] CommandError);

impl FrozenText for VerifyError {
    fn frozen_text(&self) -> String {
        frozen::command_fails("verify", &self.0.frozen_text())
    }
}

/// Waits until every key-value client has exited or finished the operations that the run sent it. If one is still busy
/// after the client timeout plus the `recovery` timeout, stops the run without a verdict.
pub fn wait_for_clients(world: &mut World<'_>) -> Result<(), Stop> {
    let system = world.system();
    // If the fault phase ended early, the clients' last orders may still last until its planned end.
    let planned_end_ns = world.run().faults_began_ns().saturating_add(world.run().fault_phase_length().0);
    let end_ns = world.now_ns().max(planned_end_ns);
    let until_ns = end_ns.saturating_add(system.client.timeout.0).saturating_add(system.limits.recovery.0);
    world.run_until(until_ns, &|world| key_clients(world).are_all_idle(world.clients()))?;

    let state = key_clients(world);
    let Some(busy_client) = state.indices().find(|client| !world.clients().get(client_id(*client)).is_idle()) else {
        return wait_for_slow_calls(world);
    };
    open_calls::require_answers(world)?;
    let state = key_clients(world);
    let remedy = if state.has_pending_operation(busy_client) {
        "an operation never ends; give its connection a timeout"
    } else if state.takes_orders(busy_client) {
        "it must end when `reenact.run` returns"
    } else {
        "it must end by itself after `$SECONDS_TO_RUN`"
    };
    let name = world.machine_name(world.clients().get(client_id(busy_client)).host());
    let time = system.limits.time;
    fail("client-ends", format!("`{name}` still runs long after the {time} of the run; {remedy}"))
}

/// Makes the final reads: reads all keys from each machine that stores data, and passes them to the checkers. Reports a
/// violation if a machine does not respond within the recovery time, unless a step damaged its files.
pub fn check_final_contents(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(method) = final_read_method(world)? else { return Ok(()) };
    match read_until_converged(world, &method)? {
        Ok(replicas) => {
            if matches!(method, ReadMethod::Dump) && key_clients(world).has_history() {
                world.obligations().meet(ObligationKind::Dump.named(""));
            }
            record_differences(world, &replicas);
            for (node, contents) in replicas {
                world.record_fact(
                    node,
                    Fact::Contents { machine: world.machine_name(node), entries: ledger::encode_entries(&contents) },
                );
            }
            // This stops the run if a checker reported a violation.
            world.run_for(Nanos::ZERO)
        }
        Err(QueryError { node, error }) => {
            if remove_if_damaged(world, node)? {
                // The damaged node has left the system, so start over with the others.
                return check_final_contents(world);
            }
            let command = method.command_name();
            let frozen = NoRecovery::read_fails(command, error.frozen_text());
            report_no_recovery(
                world,
                node,
                format!("`{command}` fails although all faults have ended: {error}"),
                &frozen,
            )
        }
    }
}

/// Chooses how the final reads fetch the data: with the user's `dump` command, or else with one read per key, for which
/// it may start a client. Returns `None` if there are no keys to check, or no way to read them.
fn final_read_method(world: &mut World<'_>) -> Result<Option<ReadMethod>, Stop> {
    let config = &world.system().client;
    if config.dump.is_some() {
        return Ok(config.has_program().then_some(ReadMethod::Dump));
    }
    if !key_clients(world).has_history() || obtain_query_client(world, KeyOperation::Read, KEEP_CONNECTIONS)?.is_none()
    {
        return Ok(None);
    }

    let mut keys = known_keys(world);
    // A program that chooses its own operations also has its own key names.
    if key_clients(world).takes_orders(FIRST_CLIENT) {
        keys.extend((0..config.keys).rev().take(UNUSED_KEYS_TO_READ).map(key_name));
    }
    Ok(Some(ReadMethod::EachKey(keys)))
}

/// Tells the key-value clients that receive their operations from the run to exit, and waits for them. With
/// `linearizable = true`, it then tells the checker that the history is complete.
pub fn shut_down_clients(world: &mut World<'_>) -> Result<(), Stop> {
    open_calls::await_answers(world)?;
    let (state, context) = world.state_with_context::<KeyClients>();
    for client in state.indices().filter(|client| state.takes_orders(*client)) {
        // `None` tells the client to exit.
        context.clients.send_order(client_id(client), None)?;
    }
    // The run's own queries must not count as evidence that a client contacted the system.
    world.cluster().wire.forget_contacts();
    wait_for_clients(world)?;
    if world.system().client.is_linearizable() {
        world.record_fact(WHOLE_SYSTEM, Fact::HistoryEnded {});
    }
    Ok(())
}

/// Runs the user's `verify` command on the first client machine, if `[client]` has one, and passes its result to the
/// checkers.
pub fn verify(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(command) = &world.system().client.verify else { return Ok(()) };
    let host = world.machines().client(0);
    let program = client_shell_program(world.machines(), command, FIRST_CLIENT);
    let verdict = world.run_command(host, &program, CLIENT_RESPONSE_TIMEOUT)?.map(drop).map_err(VerifyError);

    world.obligations().meet(ObligationKind::Verify.named(""));
    let has_contacted_node = world.machines().nodes().any(|node| any_client_contacted(world.run(), node));
    world.note_test_activity(has_contacted_node);
    world.record_verdict(host, verdict)
}

/// A wrong reply is often a late one, so it gets the `recovery` time.
fn wait_for_slow_calls(world: &mut World<'_>) -> Result<(), Stop> {
    let until_ns = world.deadline_after(world.system().limits.recovery);
    let has_slow_calls = |world: &World<'_>| key_clients(world).has_slow_calls(world.clients());
    if has_slow_calls(world) {
        world.run_until(until_ns, &|world| !has_slow_calls(world))?;
    }
    if has_slow_calls(world) {
        world.record_gap(crate::spec::terms::CoverageGap::OpenCalls);
    }
    Ok(())
}
