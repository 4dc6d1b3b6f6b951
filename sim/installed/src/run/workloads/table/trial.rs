//! The trial of a `[workload.KIND]` table: before the first fault, each of the user's functions must succeed once.
//!
//! If a function never succeeds, the setup is wrong. So a failure here stops the run without a verdict.

use histories::workload::Kind;
use serde_json::Value;

use super::{
    pool,
    requests::{call_on_any_node, start_worker, update_accounts, wait_for_worker},
    state::{WorkerPool, WorkerRole},
};
use crate::{
    log_tail::display_line,
    run::{
        state::{Stop, fail},
        world::World,
    },
    spec::workloads::Function,
};

/// Runs the fault-free first phase of a `[workload.KIND]` table: starts its clients and its history, and returns once
/// each of the user's functions has succeeded.
pub fn run_trial(world: &mut World<'_>) -> Result<(), Stop> {
    let table = pool(world).table();
    let name = table.kind.as_str();
    for number in 0..table.clients as usize {
        start_worker(world, WorkerRole::Client(number))?;
    }
    for worker in pool(world).indices() {
        if let Err(error) = wait_for_worker(world, worker)? {
            let remedy = format!("it must call `reenact.run_{name}`");
            return fail("client-works", format!("the workload `{name}` does not begin: {error}; {remedy}"));
        }
    }
    let (state, context) = world.state_with_context::<WorkerPool>();
    state.begin_history(context.run);

    // A transfer needs the names of the accounts.
    if table.kind == Kind::Bank {
        let balances = require_success(world, Function::Read)?;
        if !update_accounts(world, &balances) {
            let remedy = "let `setup` of [client] open at least two accounts, with money in them";
            return fail("client-works", format!("`read` gives {}; {remedy}", display_line(&balances.to_string())));
        }
    }

    // A worker calls `acknowledge` by itself, after each `take`.
    for &function in Function::for_workload(table.kind).iter().filter(|function| **function != Function::Acknowledge) {
        let result = require_success(world, function)?;
        if function == Function::Acquire && table.guarantees.has_tokens && !result.is_i64() {
            return fail("client-works", "the file has `tokens = true`, but `acquire` gives no number");
        }
    }
    pool(world).set_trial_passed();
    Ok(())
}

/// Has the first worker retry one of the user's functions until it gives a useful result on some node, and returns that
/// result. Stops the run without a verdict if it still fails after the recovery time.
fn require_success(world: &mut World<'_>, function: Function) -> Result<Value, Stop> {
    let first_worker = 0;
    let result = world.retry(|world, _| call_on_any_node(world, first_worker, function))?;
    result.or_else(|error| {
        fail("client-works", format!("no `{}` succeeded, although no fault occurred: {error}", function.as_str()))
    })
}
