//! Checks that the key operations that the final write did not exercise still work after the faults.
//!
//! These calls come after all other checks, so they cannot disturb the data that those checks look at.

use harness::plan::Nanos;

use super::{
    bursts::key_name,
    key_clients,
    requests::{KEEP_CONNECTIONS, obtain_query_client, request_cas, request_on_any_node},
};
use crate::{
    client::orders::KeyOperation,
    run::{
        components::clients::OperationError,
        phases::last_calls::{CallFailure, require_function},
        state::Stop,
        world::World,
    },
};

/// Checks that `remove` and `cas` succeed after the faults, if the clients support them, and `read` too if nothing else
/// exercised it. Reports a violation if one of them keeps failing for the recovery time.
pub fn check_remaining_operations(world: &mut World<'_>) -> Result<(), Stop> {
    let mut kinds = vec![KeyOperation::Remove, KeyOperation::Cas];
    // The run already used `read` if it read the final write back, or if it has no `dump` for the final reads.
    if !key_clients(world).any_supports(KeyOperation::Write) && world.system().client.dump.is_some() {
        kinds.push(KeyOperation::Read);
    }

    for kind in kinds {
        if key_clients(world).any_supports(kind) {
            require_function(world, kind.as_str(), Nanos::ZERO, |world, is_late| {
                attempt_operation(world, kind, is_late)
            })?;
        }
    }

    // The keys of such a client may be in different shards.
    let client = &world.system().client;
    if client.routes && key_clients(world).any_supports(KeyOperation::Write) {
        for key in (0..client.keys).map(key_name) {
            require_function(world, KeyOperation::Write.as_str(), Nanos::ZERO, |world, is_late| {
                let Some(client) = obtain_query_client(world, KeyOperation::Write, is_late)? else {
                    return Ok(Err(CallFailure::Preparation));
                };
                let reply = request_on_any_node(world, client, KeyOperation::Write, &key)?;
                Ok(reply.map(drop).map_err(CallFailure::Function))
            })?;
        }
    }
    Ok(())
}

/// Writes each key once, up to the first failure.
pub fn write_each_key(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(client) = obtain_query_client(world, KeyOperation::Write, KEEP_CONNECTIONS)? else { return Ok(()) };
    for key in (0..world.system().client.keys).map(key_name) {
        if request_on_any_node(world, client, KeyOperation::Write, &key)?.is_err() {
            break;
        }
    }
    Ok(())
}

/// Makes one attempt at an operation of this `kind` after the faults, on the key `k0`. It first writes that key if the
/// client can. Returns [`CallFailure::Preparation`] if no client is available or that write fails, because the
/// operation itself is then not to blame.
///
/// `wants_new_connections` restarts the user's client program first.
fn attempt_operation(
    world: &mut World<'_>,
    kind: KeyOperation,
    wants_new_connections: bool,
) -> Result<Result<(), CallFailure<OperationError>>, Stop> {
    let client = obtain_query_client(world, kind, wants_new_connections)?;
    let Some(client) = client.filter(|client| key_clients(world).supports(*client, kind)) else {
        return Ok(Err(CallFailure::Preparation));
    };

    let key = key_name(0);
    let mut written = None;
    if key_clients(world).supports(client, KeyOperation::Write) {
        let Ok(value) = request_on_any_node(world, client, KeyOperation::Write, &key)? else {
            return Ok(Err(CallFailure::Preparation));
        };
        written = Some(value);
    }

    let reply = match kind {
        KeyOperation::Cas => cas_on_any_node(world, client, &key, written)?,
        _ => request_on_any_node(world, client, kind, &key)?.map(drop),
    };
    Ok(reply.map_err(CallFailure::Function))
}

/// Tries a compare-and-set of `key` from `expected` to a new value on each node that stores data, until one succeeds.
/// Otherwise returns the last node's error.
fn cas_on_any_node(
    world: &mut World<'_>,
    client: usize,
    key: &str,
    expected: Option<String>,
) -> Result<Result<(), OperationError>, Stop> {
    let mut reply = Ok(());
    for node in world.machines().data_nodes() {
        reply = request_cas(world, client, key, expected.clone(), node)?;
        if reply.is_ok() {
            break;
        }
    }
    Ok(reply)
}
