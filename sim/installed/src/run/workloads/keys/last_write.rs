//! Checks that the system accepts a write after the faults end. A system that only returns its old data has not
//! recovered.

use super::{
    bursts::key_name,
    client_id,
    contents::{ReadError, is_allowed_value, parse_dump, run_dump},
    key_clients, key_clients_mut,
    programs::client_program,
    requests::{KEEP_CONNECTIONS, obtain_query_client, request_on_any_node, request_on_node},
    state::{KeyClients, operation_counts},
    sufficiency::has_acknowledged_write,
};
use crate::{
    check::ledger::{normalize_value, quoted},
    client::orders::{KeyOperation, RequestAction},
    facts::{
        Fact, KeyFunction,
        frozen::{self, FrozenText, NoRecovery},
    },
    run::{
        components::clients::{CLIENT_RESPONSE_TIMEOUT, OperationError},
        phases::{
            recovery::report_no_recovery,
            requests::{kill_client, request_one},
        },
        state::{Stop, fail},
        world::{FIRST_CLIENT, World},
    },
    spec::obligations::ObligationKind,
};

/// The reason why the write after the last fault did not work.
#[derive(Debug, thiserror::Error)]
enum LastWriteError {
    #[error(transparent)]
    Write(OperationError),
    /// The write was acknowledged, but reading it back fails.
    #[error(transparent)]
    Read(ReadError),
    /// The write was acknowledged, but reads return other values.
    #[error("{} was confirmed, but no read returns it", quoted(.value))]
    NotVisible { value: String },
}

impl FrozenText for LastWriteError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Write(error) => error.frozen_text(),
            Self::Read(error) => error.frozen_text(),
            Self::NotVisible { value } => frozen::write_not_visible(&quoted(value)),
        }
    }
}

/// Reports a violation unless a write succeeds within the recovery time after the faults. Does nothing if the clients
/// never write. Unless `linearizable = false`, it then also tests that `cas` rejects a wrong value.
pub fn check_final_write(world: &mut World<'_>) -> Result<(), Stop> {
    let result = if key_clients(world).any_supports(KeyOperation::Write) {
        write_and_read_back(world)?
    } else if has_acknowledged_write(world) {
        rerun_program_until_write(world)?.map_err(LastWriteError::Write)
    } else {
        return Ok(());
    };

    let first_node = world.machines().data_nodes()[0];
    if let Err(error) = result {
        let frozen = NoRecovery::write_fails(error.frozen_text());
        return report_no_recovery(
            world,
            first_node,
            format!("no write works although all faults have ended: {error}"),
            &frozen,
        );
    }
    world.record_fact(first_node, Fact::Ready {});

    if !world.system().client.accepts_any_order() {
        try_mismatching_cas(world)?;
    }
    Ok(())
}

/// Writes a new value to the key `k0` after the faults, and waits until some node returns it. The write and the read
/// are each retried for the `recovery` timeout. The write is added to the history that the checkers see, but the reads
/// are not.
fn write_and_read_back(world: &mut World<'_>) -> Result<Result<(), LastWriteError>, Stop> {
    let key = key_name(0);
    let write = |world: &mut World<'_>, is_late| {
        let writer = obtain_query_client(world, KeyOperation::Write, is_late)?.expect("a client can write");
        key_clients_mut(world).set_recorded(writer, true);
        request_on_any_node(world, writer, KeyOperation::Write, &key)
    };
    let mut written_values = match world.retry(write)? {
        Ok(value) => vec![value],
        Err(error) => return Ok(Err(LastWriteError::Write(error))),
    };

    let can_read = obtain_query_client(world, KeyOperation::Read, KEEP_CONNECTIONS)?.is_some();
    world.retry(|world, is_late| {
        let reader = if can_read { obtain_query_client(world, KeyOperation::Read, is_late)? } else { None };
        if let Some(reader) = reader {
            key_clients_mut(world).set_recorded(reader, false);
        }

        let mut last_error = None;
        let mut may_be_overwritten = false;
        for node in world.machines().data_nodes() {
            match read_value(world, reader, &key, node)?.map(|value| normalize_value(&value)) {
                Ok(value) if written_values.contains(&value) => return Ok(Ok(())),
                Ok(value) => {
                    may_be_overwritten |= is_allowed_value(world, &key, &value);
                    last_error = Some(LastWriteError::NotVisible { value: written_values[0].clone() });
                }
                Err(error) => last_error = Some(LastWriteError::Read(error)),
            }
        }

        // An earlier write that got no response may have overwritten this one. It cannot take effect twice, so write
        // again.
        if may_be_overwritten && let Ok(value) = write(world, is_late)? {
            written_values.push(value);
        }
        Ok(Err(last_error.expect("a machine has data")))
    })
}

/// Reads `key` from `node` with the client `reader`, or with the `dump` command if there is no such client. A missing
/// key gives an empty string.
fn read_value(
    world: &mut World<'_>,
    reader: Option<usize>,
    key: &str,
    node: usize,
) -> Result<Result<String, ReadError>, Stop> {
    match reader {
        Some(reader) => {
            Ok(request_on_node(world, reader, KeyOperation::Read, key, node)?.map_err(ReadError::Operation))
        }
        None => match run_dump(world, node)? {
            Ok(output) => Ok(Ok(parse_dump(world, &output)?.remove(key).unwrap_or_default())),
            Err(error) => Ok(Err(ReadError::Dump(error))),
        },
    }
}

/// Sends each node a `cas` that expects a value that no client wrote, to test that `cas` really compares.
///
/// Most generated `cas` operations expect the latest value, so they would also succeed without a comparison. The system
/// has recovered at this point, so a rejection is evidence of a comparison, and not the effect of a fault.
fn try_mismatching_cas(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(client) = obtain_query_client(world, KeyOperation::Cas, KEEP_CONNECTIONS)? else { return Ok(()) };
    key_clients_mut(world).set_recorded(client, true);
    world.obligations().declare(ObligationKind::Comparison.named(""));

    let rejections_before = failed_cas_count(world);
    for node in world.machines().data_nodes() {
        let generator = key_clients_mut(world).generator();
        let value = Some(generator.unique_value(client));
        let never_written = Some(generator.unique_value(client));
        let what = RequestAction::Key { kind: KeyOperation::Cas, key: key_name(0), value, old: never_written };
        // The response is added to the history, where the checker sees it.
        let _ = request_one(world, client_id(client), what, node)?;
    }
    if failed_cas_count(world) > rejections_before {
        world.obligations().meet(ObligationKind::Comparison.named(""));
    }
    Ok(())
}

/// The number of `cas` operations in the history that definitely failed, or `None` if the history contains no `cas`.
fn failed_cas_count(world: &World<'_>) -> Option<u64> {
    let (_, counts) = operation_counts(world.clients()).find(|(function, _)| *function == KeyFunction::Cas)?;
    Some(counts.failed)
}

/// Makes a final write happen with a client program that chooses its own operations. It restarts the program with new
/// seeds until one of its writes succeeds, or the `recovery` timeout expires. The inner error is that of the last
/// attempt.
///
/// These operations are not added to the history, because the program may assume that it starts with an empty system.
/// If it never completes a write, even a failed one, the run stops without a verdict.
fn rerun_program_until_write(world: &mut World<'_>) -> Result<Result<(), OperationError>, Stop> {
    let mut attempts = 0;
    let mut has_tried_to_write = false;
    let result = world.retry(|world, _| {
        attempts += 1;
        let mut program = client_program(world.machines(), FIRST_CLIENT);
        let seed = world.plan().seed.wrapping_add(attempts).to_string();
        program.environment.extend([("SECONDS_TO_RUN".to_owned(), "2".to_owned()), ("SEED".to_owned(), seed)]);
        let (state, mut context) = world.state_with_context::<KeyClients>();
        let client = state.start(&mut context, FIRST_CLIENT, program)?;
        let id = client_id(client);

        let until_ns = world.deadline_after(CLIENT_RESPONSE_TIMEOUT);
        world.run_until(until_ns, &|world| {
            world.clients().get(id).is_gone() || key_clients(world).write_result(client).is_some_and(Result::is_ok)
        })?;

        let write_result = key_clients(world).write_result(client).cloned();
        has_tried_to_write |= write_result.is_some();
        let result = write_result.unwrap_or_else(|| Err(world.clients().get(id).down_error().into()));
        kill_client(world, id);
        Ok(result)
    })?;

    match result {
        Err(error) if !has_tried_to_write => {
            fail("client-works", format!("the client makes no write when it starts again at the end: {error}"))
        }
        result => Ok(result),
    }
}
