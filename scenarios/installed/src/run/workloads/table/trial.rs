//! The trial of the workload: each function must succeed before the first fault.

use histories::workload::Kind;
use serde_json::Value;

use super::{
    requests::{note_accounts, start_worker, use_function, wait_for_worker},
    state::{Seat, Workers},
    workers,
};
use crate::{
    last_words::shown,
    run::{
        core::{Stop, fail},
        world::World,
    },
    spec::workloads::Function,
};

/// Starts the workers, and returns when each function has succeeded.
pub fn try_workload(world: &mut World<'_>) -> Result<(), Stop> {
    let table = workers(world).table();
    let kind = table.kind;
    let name = kind.as_str();
    for seat in 0..table.clients as usize {
        start_worker(world, Seat::Client(seat))?;
    }
    for worker in workers(world).all() {
        if let Err(why) = wait_for_worker(world, worker)? {
            let remedy = format!("it must call `reenact.run_{name}`");
            return fail("client-works", format!("the workload `{name}` does not begin: {why}; {remedy}"));
        }
    }
    let (state, around) = world.lend::<Workers>();
    state.begin(around.core);
    if kind == Kind::Bank {
        let balances = try_function(world, Function::Read)?;
        if !note_accounts(world, &balances) {
            let remedy = "let `setup` of [client] open at least two accounts, with money in them";
            return fail("client-works", format!("`read` gives {}; {remedy}", shown(&balances.to_string())));
        }
    }
    for function in Function::of(kind).iter().filter(|function| **function != Function::Acknowledge) {
        let result = try_function(world, *function)?;
        if *function == Function::Acquire && table.promise.has_tokens && !result.is_i64() {
            return fail("client-works", "the file has `tokens = true`, but `acquire` gives no number");
        }
    }
    workers(world).note_tried();
    Ok(())
}

fn try_function(world: &mut World<'_>, function: Function) -> Result<Value, Stop> {
    world.persist(|world, _| use_function(world, 0, function))?.or_else(|why| {
        fail("client-works", format!("no `{}` succeeded, although no fault occurred: {why}", function.as_str()))
    })
}
