//! Performs single key operations for the run itself, such as those before the first fault, and the final write.
//!
//! Unlike the random operations of the fault phase, each of these lets simulated time pass until the client responds.

use harness::plan::Nanos;

use super::{
    client_id, key_clients_mut,
    state::{KeyClients, QueryClient},
};
use crate::{
    client::orders::{KeyOperation, RequestAction},
    facts::json_to_text,
    run::{
        components::clients::{CLIENT_RESPONSE_TIMEOUT, OperationError},
        phases::requests::request_one,
        state::Stop,
        world::World,
    },
};

/// The value for `wants_new_connections` that lets [`obtain_query_client`] reuse a running client.
pub const KEEP_CONNECTIONS: bool = false;

/// Has a client read, write or remove `key` through `node`, and waits for the result. Returns the value that was read.
/// A write stores a new unique value, and returns that value.
pub fn request_on_node(
    world: &mut World<'_>,
    client: usize,
    kind: KeyOperation,
    key: &str,
    node: usize,
) -> Result<Result<String, OperationError>, Stop> {
    let (began_ns, mut failures) = (world.now_ns(), 0);
    loop {
        let value = (kind == KeyOperation::Write).then(|| key_clients_mut(world).generator().unique_value(client));
        let what = RequestAction::Key { kind, key: key.to_owned(), value, old: None };
        let reply = request_one(world, client_id(client), what, node)?;
        if reply.is_ok() || !is_still_routing(world, began_ns, failures) {
            return Ok(reply.map(|value| json_to_text(&value)));
        }
        failures += 1;
    }
}

/// Tries a read, write or removal of `key` on each node that stores data, until one succeeds, because replicas may
/// refuse it. Returns the value that was read or written, or the first node's error.
pub fn request_on_any_node(
    world: &mut World<'_>,
    client: usize,
    kind: KeyOperation,
    key: &str,
) -> Result<Result<String, OperationError>, Stop> {
    let mut first_error = None;
    for node in world.machines().data_nodes() {
        match request_on_node(world, client, kind, key, node)? {
            Ok(value) => return Ok(Ok(value)),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Ok(Err(first_error.expect("a machine has data")))
}

/// Whether to repeat a failed call at once. A client with `routes` may need several to find the right machine.
pub fn is_still_routing(world: &mut World<'_>, began_ns: u64, failures: u32) -> bool {
    const CALLS_MAX: u32 = 50;
    const TIME_MAX: Nanos = Nanos::secs(2);
    world.system().client.routes && failures < CALLS_MAX && world.now_ns() - began_ns < TIME_MAX.0
}

/// Has a client compare-and-set `key` through `node`, from the value `expected` to a new unique value, and waits for
/// the result.
pub fn request_cas(
    world: &mut World<'_>,
    client: usize,
    key: &str,
    expected: Option<String>,
    node: usize,
) -> Result<Result<(), OperationError>, Stop> {
    let value = Some(key_clients_mut(world).generator().unique_value(client));
    let what = RequestAction::Key { kind: KeyOperation::Cas, key: key.to_owned(), value, old: expected };
    let reply = request_one(world, client_id(client), what, node)?;
    Ok(reply.map(drop))
}

/// Returns the index of a client that can perform this kind of operation for the run itself, such as a final read.
/// Returns `None` if no client program supports it. If a client has to be started, waits a limited time until it
/// accepts requests.
///
/// `wants_new_connections` restarts the user's program, in case faults broke its connections.
pub fn obtain_query_client(
    world: &mut World<'_>,
    kind: KeyOperation,
    wants_new_connections: bool,
) -> Result<Option<usize>, Stop> {
    let (state, mut context) = world.state_with_context::<KeyClients>();
    match state.find_or_start_query_client(&mut context, kind, wants_new_connections)? {
        Some(QueryClient::Starting(client)) => {
            let until_ns = world.deadline_after(CLIENT_RESPONSE_TIMEOUT);
            world.run_until(until_ns, &|world| world.clients().get(client_id(client)).is_idle())?;
            Ok(Some(client))
        }
        Some(QueryClient::Ready(client)) => Ok(Some(client)),
        None => Ok(None),
    }
}
