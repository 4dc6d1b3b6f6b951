//! Checks the acknowledged writes before a procedure that may lose some, whose excuse would hide an earlier loss.
//!
//! On one replica, a missing write looks like lag. So the clients stop until all replicas agree. A fault may last until
//! the procedure ends, so the check never waits for one.

use harness::plan::Nanos;

use super::{
    loss::{REREAD_PAUSE, probe_replicas, read_node_data, readable_kind, without_load},
    pool,
    requests::{start_worker, wait_for_worker},
    state::WorkerRole,
    worker_id,
};
use crate::{
    facts::excuse::Excused,
    run::{
        phases::{loss::has_time_left, requests::kill_client},
        state::{Stop, Task},
        world::{World, data::Lag},
    },
    spec::terms::CoverageGap,
};

/// The longest wait for a server's start, and for a replica that may be detached.
const SHORT_WAIT: Nanos = Nanos::secs(2);

pub fn check(world: &mut World<'_>, admin_name: &str, lag: Lag) -> Result<(), Stop> {
    let Some(kind) = readable_kind(world).filter(|_| world.machines().data_nodes().len() > 1) else { return Ok(()) };
    let is_checked =
        can_catch_up(world) && without_load(world, |world| Ok(await_agreement(world, lag)? && read_replicas(world)?))?;
    if !is_checked && lag == Lag::MustEnd {
        world.record_gap(CoverageGap::EarlierLoss.with(&[admin_name, kind.as_str()]));
    }
    Ok(())
}

fn can_catch_up(world: &mut World<'_>) -> bool {
    let soon_ns = world.deadline_after(SHORT_WAIT);
    let is_silent = |node| world.servers().is_held_down(node) || world.run().is_excused(node, Excused::Silence);
    !world.faults().any_active()
        && !world.run().tasks().any(|(at_ns, task)| matches!(task, Task::StartServer(_)) && at_ns > soon_ns)
        && !world.machines().members().into_iter().any(is_silent)
}

/// Returns whether each replica must have all acknowledged writes now: they agree, or have had enough time.
fn await_agreement(world: &mut World<'_>, lag: Lag) -> Result<bool, Stop> {
    let deadline_ns =
        world.deadline_after(if lag == Lag::MustEnd { world.system().limits.recovery } else { SHORT_WAIT });
    let mut pause = REREAD_PAUSE;
    while !probe_replicas(world)? {
        if !can_catch_up(world) {
            return Ok(false);
        }
        if world.now_ns() >= deadline_ns {
            return Ok(lag == Lag::MustEnd);
        }
        world.run_for(pause)?;
        pause = Nanos(2 * pause.0).min(SHORT_WAIT);
    }
    Ok(true)
}

/// Makes final reads of all replicas, so that the checker reports a missing write at the loss. Returns whether each
/// replica answered.
fn read_replicas(world: &mut World<'_>) -> Result<bool, Stop> {
    let began_ns = world.now_ns();
    loop {
        // No loss names this group, so these reads need not survive it.
        let read_group = pool(world).indices().end as u64;
        let reader = start_worker(world, WorkerRole::LossReader(read_group))?;
        let mut have_answered = wait_for_worker(world, reader)?.is_ok();
        for node in world.machines().data_nodes() {
            if !world.clients().get(worker_id(reader)).is_gone() {
                let name = world.machine_name(node);
                pool(world).set_final_read_target(reader, name);
                // A follower of a log may be slow to deliver its first entry.
                let may_lag = true;
                have_answered &= read_node_data(world, reader, node, may_lag, began_ns, &mut Vec::new())?;
            }
        }
        kill_client(world, worker_id(reader));
        if !pool(world).are_final_reads_incomplete() || !has_time_left(world, began_ns) {
            return Ok(have_answered);
        }
        world.run_for(SHORT_WAIT)?;
    }
}
