//! The last calls of a lease: the final reads neither renew nor release it.

use harness::plan::Nanos;

use super::{
    requests::{CallError, start_worker, wait_for_worker},
    state::Seat,
    worker_id, workers,
};
use crate::{
    client::{orders::What, results::has_content},
    run::{
        core::Stop,
        parts::programs::ClientId,
        script::{
            last_calls::{Failed, demand},
            requests::{dismiss, request_one},
        },
        world::World,
    },
    spec::workloads::Function,
};

/// A worker that has the lease, and the node that has granted it.
#[derive(Clone, Copy)]
struct Holder {
    worker: ClientId,
    node: usize,
}

/// Demands that a lease with this time to live can be renewed and released.
pub fn call_lease(world: &mut World<'_>, ttl: Nanos) -> Result<(), Stop> {
    let mut holder = None;
    // The run has killed the last holder. Each earlier attempt would only cost the start of a program.
    world.pause(ttl)?;
    for function in [Function::Renew, Function::Release] {
        demand(world, function.as_str(), ttl, |world, _| use_lease(world, &mut holder, function))?;
    }
    Ok(())
}

/// Lets a worker renew or release the lease, on the node that has granted it.
fn use_lease(
    world: &mut World<'_>,
    holder: &mut Option<Holder>,
    function: Function,
) -> Result<Result<(), Failed<CallError>>, Stop> {
    if holder.is_none() {
        *holder = acquire(world)?;
    }
    let Some(Holder { worker, node }) = *holder else { return Ok(Err(Failed::Before)) };
    let what = match function {
        Function::Release => What::Release { crashes: false },
        _ => workers(world).rounds().write(),
    };
    let reply = match request_one(world, worker, what, node)? {
        Ok(result) if result == false => Err(CallError::HolderRefused),
        Ok(_) => Ok(()),
        Err(error) => Err(CallError::Operation(error)),
    };
    // After a "no" or a release, the next request of the worker would call `acquire`.
    if reply.is_err() || function == Function::Release {
        dismiss(world, worker);
        *holder = None;
    }
    Ok(reply.map_err(Failed::Itself))
}

/// Lets a new worker acquire the lease. That fails until the lease of a killed holder has ended.
fn acquire(world: &mut World<'_>) -> Result<Option<Holder>, Stop> {
    let position = start_worker(world, Seat::Probe)?;
    let worker = worker_id(position);
    let has_begun = wait_for_worker(world, position)?.is_ok();
    for node in world.machines().holders().into_iter().filter(|_| has_begun) {
        let what = workers(world).rounds().write();
        if request_one(world, worker, what, node)?.is_ok_and(|grant| has_content(&grant)) {
            return Ok(Some(Holder { worker, node }));
        }
    }
    dismiss(world, worker);
    Ok(None)
}
