//! Starts and stops the workers of a `[workload.KIND]` table, and makes single calls for the run itself, such as those
//! before the first fault, and the final reads.
//!
//! Unlike the random operations of the fault phase, each call lets simulated time pass until the worker responds.

use std::cmp::Reverse;

use histories::workload::Kind;
use serde_json::Value;

use super::{
    pool,
    rounds::write_function,
    state::{WorkerPool, WorkerRole, counter_key},
    worker_id,
};
use crate::{
    client::{
        orders::RequestAction,
        results::{has_content, normalize_position},
    },
    facts::frozen::{self, FrozenText},
    log_tail::display_line,
    run::{
        components::clients::{ClientDown, OperationError},
        phases::requests::request_one,
        state::Stop,
        world::World,
    },
    spec::workloads::Function,
};

/// Reading a whole log or queue fails as endless once it has returned this many more results than there were writes.
const EXCESS_RESULTS_MAX: u64 = 1000;

/// The reason why a call to one of the user's workload functions did not work.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error(transparent)]
    Operation(OperationError),
    /// The call succeeded, but its result shows no effect: for example, a read that finds nothing after a write.
    #[error("it gives {result}")]
    UselessResult { result: String },
    /// A log or a queue returned far more entries than were written.
    #[error("its results never end")]
    EndlessResults,
    /// The system refused to let the holder of a lease renew or release it.
    #[error("it says no to the holder")]
    HolderRefused,
}

impl FrozenText for CallError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Operation(error) => error.frozen_text(),
            Self::UselessResult { result } => frozen::useless_result(result),
            Self::EndlessResults => frozen::ENDLESS_RESULTS.to_owned(),
            Self::HolderRefused => frozen::HOLDER_REFUSED.to_owned(),
        }
    }
}

/// Starts a process that calls the workload's functions, and returns its index. Use [`wait_for_worker`] before sending
/// it a request.
pub fn start_worker(world: &mut World<'_>, role: WorkerRole) -> Result<usize, Stop> {
    let (pool, mut context) = world.state_with_context::<WorkerPool>();
    pool.start(&mut context, role)
}

/// Waits until a worker process is ready to receive requests. The inner error says why it is not: it exited, or the
/// recovery time ran out.
pub fn wait_for_worker(world: &mut World<'_>, worker: usize) -> Result<Result<(), ClientDown>, Stop> {
    let until_ns = world.deadline_after(world.system().limits.recovery);
    world.run_until(until_ns, &|world| world.clients().get(worker_id(worker)).is_idle())?;
    let process = world.clients().get(worker_id(worker));
    Ok(if process.is_idle() && !process.is_gone() { Ok(()) } else { Err(process.down_error()) })
}

/// Kills all of the workload's worker processes, and stops replacing them. Their calls in flight have unknown outcomes.
pub fn kill_all_workers(world: &mut World<'_>) {
    let (pool, mut context) = world.state_with_context::<WorkerPool>();
    pool.kill_all(&mut context);
}

/// Sets the accounts for the bank workload's further transfers from `balances`, the result of its `read` function.
/// Returns whether a transfer is possible, which needs two accounts and some money.
pub fn update_accounts(world: &mut World<'_>, balances: &Value) -> bool {
    let mut richest_first: Vec<(&String, &Value)> = balances.as_object().into_iter().flatten().collect();
    richest_first.sort_by_key(|(_, balance)| Reverse(balance.as_i64()));
    // JSON keys are strings, so this turns an account that is a number back into one.
    let accounts = richest_first.iter().map(|(account, _)| normalize_position(&account.as_str().into())).collect();
    pool(world).generator().set_accounts(accounts);

    match richest_first[..] {
        [(_, highest_balance), _, ..] => highest_balance.as_i64() > Some(0),
        _ => false,
    }
}

/// Has a worker process call `function` on each node that stores data, until a call succeeds with a useful result, such
/// as a read that is not empty. Returns that result, or the first node's error.
pub fn call_on_any_node(
    world: &mut World<'_>,
    worker: usize,
    function: Function,
) -> Result<Result<Value, CallError>, Stop> {
    let kind = pool(world).table().kind;
    let mut first_error = None;
    for node in world.machines().data_nodes() {
        let generator = pool(world).generator();
        let operation = match function {
            Function::Read | Function::Completed | Function::Follow | Function::Take => generator.read_operation(),
            Function::Release => RequestAction::Release { crashes: false },
            _ => generator.write_operation(),
        };
        let error = match request_one(world, worker_id(worker), operation, node)? {
            Ok(result) if is_useful_result(kind, function, &result) => return Ok(Ok(result)),
            Ok(result) => CallError::UselessResult { result: display_line(&result.to_string()) },
            Err(error) => CallError::Operation(error),
        };
        first_error.get_or_insert(error);
    }
    Ok(Err(first_error.expect("a machine has data")))
}

/// Whether the result of a successful call shows that the function really works, given that a write came before it.
/// Reads must return some data, and a lease must be granted.
fn is_useful_result(kind: Kind, function: Function, result: &Value) -> bool {
    match function {
        // The transaction appends a value and then reads that list. Each step is `[operation, key, value]`.
        Function::Transact => {
            let appended = &result[0][2];
            result[1][2].as_array().is_some_and(|list| list.contains(appended))
        }
        Function::Completed | Function::Follow | Function::Take | Function::Acquire | Function::Renew => {
            has_content(result)
        }
        Function::Read if kind == Kind::Set => has_content(result),
        Function::Read => !result.is_null() && *result != 0,
        _ => true,
    }
}

/// Has a worker process read all of the workload's data through `node`, which empties a queue. Returns the result of
/// each call, except for the empty one that marks the end of a log or a queue.
pub fn read_all_data(world: &mut World<'_>, worker: usize, node: usize) -> Result<Result<Vec<Value>, CallError>, Stop> {
    let writes = counter_key(write_function(pool(world).table().kind));
    let results_max = world.clients().counts()[&writes].begun + EXCESS_RESULTS_MAX;

    let mut results = Vec::new();
    for operation in pool(world).generator().full_read_operations() {
        let repeats_until_empty = !matches!(operation, RequestAction::Call { .. });
        loop {
            let result = match request_one(world, worker_id(worker), operation.clone(), node)? {
                Ok(result) => result,
                Err(error) => return Ok(Err(CallError::Operation(error))),
            };
            if !repeats_until_empty {
                results.push(result);
                break;
            }
            if !has_content(&result) {
                break;
            }
            if results.len() as u64 == results_max {
                return Ok(Err(CallError::EndlessResults));
            }
            results.push(result);
        }
    }
    Ok(Ok(results))
}
