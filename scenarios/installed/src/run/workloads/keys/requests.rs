//! The run's own operations on keys.

use super::{
    client_id, keys_mut,
    state::{Answering, Keys},
};
use crate::{
    client::orders::{Kind, What},
    facts::text,
    run::{
        core::Stop,
        parts::clients::{ANSWER_MAX, OperationError},
        script::requests::request_one,
        world::World,
    },
};

/// Lets a client make one operation on a key for a node, and returns the result. A write gets a new value, and returns
/// it.
pub fn request_key(
    world: &mut World<'_>,
    client: usize,
    kind: Kind,
    key: &str,
    node: usize,
) -> Result<Result<String, OperationError>, Stop> {
    let value = (kind == Kind::Write).then(|| keys_mut(world).bursts().value(client));
    let what = What::Key { kind, key: key.to_owned(), value, old: None };
    Ok(request_one(world, client_id(client), what, node)?.map(|value| text(&value)))
}

/// Asks one node with data after the other, until an operation on a key succeeds. Replicas may refuse it.
pub fn request_of_any(
    world: &mut World<'_>,
    client: usize,
    kind: Kind,
    key: &str,
) -> Result<Result<String, OperationError>, Stop> {
    let mut first = None;
    for node in world.machines().holders() {
        match request_key(world, client, kind, key, node)? {
            Ok(value) => return Ok(Ok(value)),
            Err(why) => first = first.or(Some(why)),
        }
    }
    Ok(Err(first.expect("a machine has data")))
}

/// A client of keys that can answer questions with this kind of operation, if there is one. With `is_fresh`, it has new
/// connections.
pub fn answering(world: &mut World<'_>, kind: Kind, is_fresh: bool) -> Result<Option<usize>, Stop> {
    let (state, mut around) = world.lend::<Keys>();
    match state.answering(&mut around, kind, is_fresh)? {
        Some(Answering::New(client)) => {
            let until_ns = world.after(ANSWER_MAX);
            world.go_on(until_ns, &|world| world.clients().get(client_id(client)).is_idle())?;
            Ok(Some(client))
        }
        Some(Answering::Ready(client)) => Ok(Some(client)),
        None => Ok(None),
    }
}
