//! Looks for a job or a message that is delivered again long after the faults.
//!
//! A redelivery timeout is often far longer than `recovery`, and the system file does not state it. So the run idles
//! while that is cheap. If it has to stop before the longest common timeout, the summary says when.

use harness::plan::Nanos;

use super::{
    pool,
    requests::{kill_all_workers, read_all_data, start_worker, wait_for_worker},
    state::WorkerRole,
};
use crate::{
    run::{state::Stop, world::World},
    spec::terms::CoverageGap,
};

/// The idle times at which the run may stop. Each is just above a common timeout, up to Celery's hour.
const IDLE_SECONDS: [u64; 9] = [5, 15, 35, 70, 130, 320, 630, 1900, 3700];

/// Idling may cost half as many system calls as the run so far, or else this many. The host's speed must not decide.
const CALLS_GRANTED: u64 = 10_000;

/// Idles, and then reads once more. These are no final reads, because the record of a job may have expired by then.
pub fn look_again(world: &mut World<'_>) -> Result<(), Stop> {
    kill_all_workers(world);
    // With a stated guarantee, the run has already waited for `recovery`.
    if pool(world).table().unstated_key.is_some() {
        world.run_for(world.system().limits.recovery)?;
    }

    let calls_before = world.stamp().step;
    let calls_max = (calls_before / 2).max(CALLS_GRANTED);
    let mut idled = 0;
    for seconds in IDLE_SECONDS {
        if (world.stamp().step - calls_before) * seconds > calls_max * idled {
            let watched = Nanos(world.system().limits.recovery.0.saturating_add(Nanos::secs(idled).0));
            world.record_gap(CoverageGap::LateDuplicates.with(&[&watched.to_string()]));
            break;
        }
        world.run_for(Nanos::secs(seconds - idled))?;
        idled = seconds;
    }

    let worker = start_worker(world, WorkerRole::Client(0))?;
    let mut has_read = false;
    if wait_for_worker(world, worker)?.is_ok() {
        for node in world.machines().data_nodes() {
            has_read |= read_all_data(world, worker, node)?.is_ok();
        }
    }
    if !has_read {
        world.record_gap(CoverageGap::LateDuplicates.with(&[&Nanos::ZERO.to_string()]));
    }
    Ok(())
}
