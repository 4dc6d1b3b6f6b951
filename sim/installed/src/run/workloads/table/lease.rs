//! Checks that a lease can be renewed and released after the faults. The workload's final write only has to acquire it.
//!
//! These calls come after all other checks, and are not part of the history.

use harness::plan::Nanos;

use super::{
    pool,
    requests::{CallError, start_worker, wait_for_worker},
    state::WorkerRole,
    worker_id,
};
use crate::{
    client::{orders::RequestAction, results::has_content},
    run::{
        components::programs::ClientId,
        phases::{
            last_calls::{CallFailure, require_function},
            requests::{kill_client, request_one},
        },
        state::Stop,
        world::World,
    },
    spec::workloads::Function,
};

/// A worker process that holds the lease, and the node that granted it.
#[derive(Clone, Copy)]
struct LeaseHolder {
    worker: ClientId,
    node: usize,
}

/// Reports a violation if the user's `renew` or `release` function keeps failing after the faults, although the lease
/// can be acquired. Each may take the recovery time plus `ttl`, the time after which a lease expires.
pub fn check_renew_and_release(world: &mut World<'_>, ttl: Nanos) -> Result<(), Stop> {
    // The run killed the last holder. Until its lease expires, each attempt would only waste the start of a program.
    world.run_for(ttl)?;
    let mut holder = None;
    for function in [Function::Renew, Function::Release] {
        require_function(world, function.as_str(), ttl, |world, _| attempt_call(world, &mut holder, function))?;
    }
    Ok(())
}

/// Makes one attempt to renew or release the lease, on the node that granted it. If there is no `holder`, a new worker
/// acquires the lease first, and [`CallFailure::Preparation`] means that it could not.
fn attempt_call(
    world: &mut World<'_>,
    holder: &mut Option<LeaseHolder>,
    function: Function,
) -> Result<Result<(), CallFailure<CallError>>, Stop> {
    if holder.is_none() {
        *holder = acquire_with_new_worker(world)?;
    }
    let Some(LeaseHolder { worker, node }) = *holder else { return Ok(Err(CallFailure::Preparation)) };

    let operation = match function {
        Function::Release => RequestAction::Release { crashes: false },
        // For the holder of a lease, this operation renews it.
        _ => pool(world).generator().write_operation(),
    };
    let result = match request_one(world, worker, operation, node)? {
        Ok(reply) if reply == false => Err(CallError::HolderRefused),
        Ok(_) => Ok(()),
        Err(error) => Err(CallError::Operation(error)),
    };

    // After a failure or a release, the worker's next request would call `acquire` instead.
    if result.is_err() || function == Function::Release {
        kill_client(world, worker);
        *holder = None;
    }
    Ok(result.map_err(CallFailure::Function))
}

/// Starts a worker, and has it ask each node that stores data for the lease. If none grants it, for example because the
/// lease of a killed holder has not expired, kills the worker and returns `None`.
fn acquire_with_new_worker(world: &mut World<'_>) -> Result<Option<LeaseHolder>, Stop> {
    let index = start_worker(world, WorkerRole::Probe)?;
    let worker = worker_id(index);
    if wait_for_worker(world, index)?.is_ok() {
        for node in world.machines().data_nodes() {
            let acquire = pool(world).generator().write_operation();
            if request_one(world, worker, acquire, node)?.is_ok_and(|grant| has_content(&grant)) {
                return Ok(Some(LeaseHolder { worker, node }));
            }
        }
    }
    kill_client(world, worker);
    Ok(None)
}
