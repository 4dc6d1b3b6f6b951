//! The last calls of the operations on keys that the last write has not needed.

use harness::plan::Nanos;

use super::{
    bursts::key,
    client_id, keys, keys_mut,
    requests::{answering, request_of_any},
};
use crate::{
    client::orders::{Kind, What},
    run::{
        core::Stop,
        parts::clients::OperationError,
        script::{
            last_calls::{Failed, demand},
            requests::request_one,
        },
        world::World,
    },
};

/// Demands the operations on keys that the last write has not needed.
pub fn call_keys(world: &mut World<'_>) -> Result<(), Stop> {
    // The last write was read.
    let needs_read = !keys(world).can(Kind::Write) && world.system().client.dump.is_some();
    for kind in [Kind::Remove, Kind::Cas].into_iter().chain(needs_read.then_some(Kind::Read)) {
        if keys(world).can(kind) {
            demand(world, kind.as_str(), Nanos::ZERO, |world, is_late| operate(world, kind, is_late))?;
        }
    }
    Ok(())
}

/// Writes a key if the client can, and makes an operation of this kind on it.
fn operate(world: &mut World<'_>, kind: Kind, is_late: bool) -> Result<Result<(), Failed<OperationError>>, Stop> {
    let client = answering(world, kind, is_late)?.filter(|client| keys(world).has(*client, kind));
    let Some(client) = client else { return Ok(Err(Failed::Before)) };
    let key = key(0);
    let mut old = None;
    if keys(world).has(client, Kind::Write) {
        let Ok(value) = request_of_any(world, client, Kind::Write, &key)? else { return Ok(Err(Failed::Before)) };
        old = Some(value);
    }
    let reply = match kind {
        Kind::Cas => replace(world, client, &key, old)?,
        _ => request_of_any(world, client, kind, &key)?.map(drop),
    };
    Ok(reply.map_err(Failed::Itself))
}

/// Asks one node with data after the other, until a `cas` has replaced this value.
fn replace(
    world: &mut World<'_>,
    client: usize,
    key: &str,
    old: Option<String>,
) -> Result<Result<(), OperationError>, Stop> {
    let mut reply = Ok(());
    for node in world.machines().holders() {
        let value = Some(keys_mut(world).bursts().value(client));
        let what = What::Key { kind: Kind::Cas, key: key.to_owned(), value, old: old.clone() };
        reply = request_one(world, client_id(client), what, node)?.map(drop);
        if reply.is_ok() {
            break;
        }
    }
    Ok(reply)
}
