//! The run's own questions to the clients of any workload.

use harness::plan::Nanos;
use serde_json::Value;

use crate::{
    client::orders::{Request, What},
    run::{
        core::Stop,
        parts::{
            clients::{ANSWER_MAX, OperationError},
            programs::ClientId,
        },
        world::World,
    },
};

/// The failure of a query that goes to several nodes in turn: the first node that gave no answer, and why.
#[derive(Clone, Debug)]
pub struct QueryError<E> {
    pub node: usize,
    pub error: E,
}

/// Lets a client make operations until one fails. Returns their results. A client that breaks off is killed.
pub fn request(
    world: &mut World<'_>,
    id: ClientId,
    requests: Vec<Request>,
) -> Result<Vec<Result<Value, OperationError>>, Stop> {
    // A worker makes no operation for a lease that it does not have.
    let wanted = if world.clients().get(id).is_worker() { 0 } else { requests.len() };
    world.around().clients.ask(id, requests)?;
    loop {
        let until_ns = world.after(Nanos(ANSWER_MAX.0.saturating_add(world.system().client.timeout.0)));
        let before = world.clients().get(id).replies();
        world.go_on(until_ns, &|world| world.clients().get(id).is_idle())?;
        if world.clients().get(id).is_idle() || world.clients().get(id).replies() == before {
            break;
        }
    }
    let mut replies = world.around().clients.take_replies(id);
    let client = world.clients().get(id);
    let is_short = replies.len() < wanted && replies.last().is_none_or(Result::is_ok);
    if is_short || client.is_gone() || !client.is_idle() {
        replies.extend(replies.last().is_none_or(Result::is_ok).then(|| Err(client.trouble().into())));
        dismiss(world, id);
    }
    Ok(replies)
}

/// Kills a client.
pub fn dismiss(world: &mut World<'_>, id: ClientId) {
    world.workload(id.workload).dismiss(world, id);
}

/// Lets a client carry out one request for a node. Returns the result of its first operation, if all have succeeded.
pub fn request_one(
    world: &mut World<'_>,
    id: ClientId,
    what: What,
    node: usize,
) -> Result<Result<Value, OperationError>, Stop> {
    let replies: Result<Vec<Value>, OperationError> =
        request(world, id, vec![Request { what, node: world.name(node) }])?.into_iter().collect();
    Ok(replies.map(|results| results.into_iter().next().unwrap_or_default()))
}
