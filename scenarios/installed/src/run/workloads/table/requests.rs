//! Starts and ends workers, and lets them make the run's own calls.

use histories::workload::Kind;
use serde_json::Value;

use super::{
    state::{Seat, Workers, counted},
    worker_id, workers,
};
use crate::{
    client::{
        orders::What,
        results::{has_content, position},
    },
    facts::frozen::{self, FrozenText},
    last_words::shown,
    run::{
        core::Stop,
        parts::clients::{ClientDown, OperationError},
        script::requests::request_one,
        world::World,
    },
    spec::workloads::Function,
};

/// A log or a queue that gives this many more results than were written counts as endless.
const SURPLUS_MAX: u64 = 1000;

/// The reason why a call to a function of the workload did not work.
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

/// Starts a worker. Returns its position.
pub fn start_worker(world: &mut World<'_>, seat: Seat) -> Result<usize, Stop> {
    let (workers, mut around) = world.lend::<Workers>();
    workers.start(&mut around, seat)
}

/// Waits until a worker takes orders.
pub fn wait_for_worker(world: &mut World<'_>, worker: usize) -> Result<Result<(), ClientDown>, Stop> {
    let until_ns = world.after(world.system().limits.recovery);
    world.go_on(until_ns, &|world| world.clients().get(worker_id(worker)).is_idle())?;
    let known = world.clients().get(worker_id(worker));
    Ok(if known.is_idle() && !known.is_gone() { Ok(()) } else { Err(known.trouble()) })
}

/// Ends the workers.
pub fn stop(world: &mut World<'_>) {
    let (workers, mut around) = world.lend::<Workers>();
    workers.stop(&mut around);
}

/// Notes the accounts of a bank. Returns whether a transfer is possible.
pub fn note_accounts(world: &mut World<'_>, balances: &Value) -> bool {
    let mut all: Vec<_> = balances.as_object().into_iter().flatten().collect();
    all.sort_by_key(|(_, balance)| std::cmp::Reverse(balance.as_i64()));
    workers(world).rounds().accounts = all.iter().map(|(account, _)| position(&account.as_str().into())).collect();
    all.len() >= 2 && all[0].1.as_i64() > Some(0)
}

/// Asks one machine with data after the other, until a function succeeds and shows what it should.
pub fn use_function(
    world: &mut World<'_>,
    worker: usize,
    function: Function,
) -> Result<Result<Value, CallError>, Stop> {
    let mut first = None;
    for node in world.machines().holders() {
        let workers = workers(world);
        let what = match function {
            Function::Read | Function::Completed | Function::Follow | Function::Take => workers.rounds().read(),
            Function::Release => What::Release { crashes: false },
            _ => workers.rounds().write(),
        };
        let is_set = workers.table().kind == Kind::Set;
        let shows_nothing = |result: &Value| match function {
            Function::Transact => result[1][2].as_array().is_none_or(|list| !list.contains(&result[0][2])),
            Function::Completed | Function::Follow | Function::Take | Function::Acquire | Function::Renew => {
                !has_content(result)
            }
            Function::Read => {
                if is_set {
                    !has_content(result)
                } else {
                    result.is_null() || *result == 0
                }
            }
            _ => false,
        };
        match request_one(world, worker_id(worker), what, node)? {
            Ok(result) if !shows_nothing(&result) => return Ok(Ok(result)),
            Ok(result) => first = first.or(Some(CallError::UselessResult { result: shown(&result.to_string()) })),
            Err(error) => first = first.or(Some(CallError::Operation(error))),
        }
    }
    Ok(Err(first.expect("a machine has data")))
}

/// Reads all that a node has. Returns the results, without the empty one at the end of a log or a queue.
pub fn read_copy(world: &mut World<'_>, worker: usize, node: usize) -> Result<Result<Vec<Value>, CallError>, Stop> {
    let write = counted(Function::of(workers(world).table().kind)[0]);
    let most = world.clients().counts()[&write].begun + SURPLUS_MAX;
    let mut results = Vec::new();
    for what in workers(world).rounds().final_reads() {
        let is_repeated = !matches!(what, What::Call { .. });
        loop {
            match request_one(world, worker_id(worker), what.clone(), node)? {
                Err(error) => return Ok(Err(CallError::Operation(error))),
                Ok(result) if is_repeated && !has_content(&result) => break,
                Ok(_) if is_repeated && results.len() as u64 == most => {
                    return Ok(Err(CallError::EndlessResults));
                }
                Ok(result) => results.push(result),
            }
            if !is_repeated {
                break;
            }
        }
    }
    Ok(Ok(results))
}
