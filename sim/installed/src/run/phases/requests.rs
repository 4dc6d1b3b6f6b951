//! Sends the script's own requests, such as the final reads, to a client of any workload, and waits for the replies.

use harness::plan::Nanos;
use serde_json::Value;

use crate::{
    client::orders::{Request, RequestAction},
    run::{
        components::{
            clients::{CLIENT_RESPONSE_TIMEOUT, OperationError},
            programs::ClientId,
        },
        state::Stop,
        world::World,
    },
};

/// The failure of a query that goes to several nodes in turn: the first node that did not respond, and why.
#[derive(Clone, Debug)]
pub struct QueryError<E> {
    pub node: usize,
    pub error: E,
}

/// Sends `requests` to a client, and waits while it executes them. The client stops at the first failure. Returns the
/// results in order.
///
/// A client that exits, hangs or skips requests is killed. The last result is then an error.
pub fn request_batch(
    world: &mut World<'_>,
    id: ClientId,
    requests: Vec<Request>,
) -> Result<Vec<Result<Value, OperationError>>, Stop> {
    // The client of a `[workload.KIND]` table may skip requests. For example, it cannot release a lease that it does
    // not hold.
    let replies_min = if world.clients().get(id).is_worker() { 0 } else { requests.len() };
    world.workload_context().clients.send_requests(id, requests)?;
    wait_while_progressing(world, id)?;
    if !world.clients().get(id).is_idle() {
        super::open_calls::await_answers(world)?;
    }

    let mut replies = world.workload_context().clients.take_replies(id);
    let client = world.clients().get(id);
    let ends_with_error = replies.last().is_some_and(Result::is_err);
    let has_stopped_early = replies.len() < replies_min && !ends_with_error;
    if has_stopped_early || client.is_gone() || !client.is_idle() {
        if !ends_with_error {
            replies.push(Err(client.down_error().into()));
        }
        kill_client(world, id);
    }
    Ok(replies)
}

/// Waits until a client has finished its requests or exited. It gives up when a whole timeout period passes without a
/// new reply.
fn wait_while_progressing(world: &mut World<'_>, id: ClientId) -> Result<(), Stop> {
    let timeout = Nanos(CLIENT_RESPONSE_TIMEOUT.0.saturating_add(world.system().client.timeout.0));
    loop {
        let deadline_ns = world.deadline_after(timeout);
        let replies_before = world.clients().get(id).reply_count();
        world.run_until(deadline_ns, &|world| world.clients().get(id).is_idle())?;

        let client = world.clients().get(id);
        if client.is_idle() || client.reply_count() == replies_before {
            return Ok(());
        }
    }
}

/// Kills a client through its workload, so that the workload can update its own state.
pub fn kill_client(world: &mut World<'_>, id: ClientId) {
    world.workload(id.workload).kill_client(world, id);
}

/// Has a client execute one request against `node`, and waits for it. A request can result in several operations.
/// Returns the first error among them, or else the first operation's result. That is `null` if the client performed no
/// operation.
pub fn request_one(
    world: &mut World<'_>,
    id: ClientId,
    operation: RequestAction,
    node: usize,
) -> Result<Result<Value, OperationError>, Stop> {
    let replies = request_batch(world, id, vec![Request { what: operation, node: world.machine_name(node) }])?;
    let values: Result<Vec<Value>, OperationError> = replies.into_iter().collect();
    Ok(values.map(|values| values.into_iter().next().unwrap_or_default()))
}
