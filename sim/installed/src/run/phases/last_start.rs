//! Watches each server for a while after its last start, before the run passes.
//!
//! A server can become ready, respond to the final reads, and exit a moment later. This wait follows the other checks,
//! so it does not affect a run that fails one of them.

use harness::plan::Nanos;
use machine::cluster::HostId;

use super::{
    recovery::report_no_recovery,
    server_recovery::{UPTIME_MARGIN, report_crash_loop},
    start::wait_until_ready,
};
use crate::{
    facts::frozen::NoRecovery,
    run::{state::Stop, world::World},
    spec::terms::CoverageGap,
};

/// The minimum time for which every server must run after its last start.
const UPTIME_MIN: Nanos = Nanos::secs(5);

/// How long a restarted server is watched, unless the `recovery` timeout is shorter, or the wait uses up its budget of
/// system calls.
const UPTIME_AFTER_RESTART: Nanos = Nanos::secs(30);

/// Watching restarted servers for longer than [`UPTIME_MIN`] has a budget: the run's number of system calls so far,
/// divided by this number. It counts calls because they are the same in every replay, unlike CPU time.
const CALL_BUDGET_DIVISOR: u64 = 20;

/// The number of system calls that may always be spent on watching restarted servers at the end of a run, even if the
/// run was short.
const CALL_BUDGET_MIN: u64 = 2000;

/// The time between two checks of the servers' uptimes.
const POLL_INTERVAL: Nanos = Nanos::millis(250);

/// A server counts as being in a crash loop if it exits this many times while it is watched at the end of a run. That
/// is only reported after the `recovery` timeout.
const CRASH_LOOP_EXITS: u32 = 2;

/// Waits until every server has stayed up long enough since its last start, and checks that restarted ones are still
/// ready. It also reports any earlier crash that the system survived.
pub fn watch_servers(world: &mut World<'_>) -> Result<(), Stop> {
    let recovery = world.system().limits.recovery;
    let calls_so_far = world.stamp().step;
    let deadline_ns = world.deadline_after(recovery);
    let calls_max = calls_so_far + CALL_BUDGET_MIN.max(calls_so_far / CALL_BUDGET_DIVISOR);
    let exits_before: Vec<u32> = world.machines().nodes().map(|node| exit_count(world, node)).collect();

    loop {
        world.report_late_crash();
        world.run_for(Nanos::ZERO)?;

        let now_ns = world.now_ns();
        let is_within_budget = world.stamp().step < calls_max;
        let mut watched = world.machines().members();
        watched.retain(|node| needs_more_uptime(world, *node, now_ns, is_within_budget));
        if watched.is_empty() {
            break;
        }

        // Report a crash loop only while the server is down. It has just exited then, so its log ends with the reason.
        let crashing = watched.into_iter().find(|&node| {
            exit_count(world, node) >= exits_before[node] + CRASH_LOOP_EXITS && !world.servers().is_running(node)
        });
        if let Some(node) = crashing
            && now_ns > deadline_ns
        {
            return report_crash_loop(world, node);
        }
        world.run_for(POLL_INTERVAL)?;
    }

    for node in world.machines().members() {
        require_still_ready(world, node)?;
        await_crash_handler(world, node)?;
    }
    world.report_late_crash();
    world.flush_partial_lines()
}

/// Gives a handler of a crash signal the `recovery` timeout to return. Only then does it count as hanging.
fn await_crash_handler(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    let deadline_ns = world.deadline_after(world.system().limits.recovery);
    while world.now_ns() < deadline_ns && world.cluster().has_stuck_crash_handler(node as HostId) {
        world.run_for(Nanos::secs(1))?;
    }
    Ok(())
}

/// The number of times that a node's server exited by itself, and was restarted as its `restart` key allows.
fn exit_count(world: &World<'_>, node: usize) -> u32 {
    let (count, _) = world.servers().allowed_exits(node);
    count
}

/// Whether a server must be watched for longer, because it is about to restart, or started too recently to be trusted.
/// `is_within_budget` says whether the run can still afford the system calls for watching a restarted server for
/// [`UPTIME_AFTER_RESTART`].
fn needs_more_uptime(world: &World<'_>, node: usize, now_ns: u64, is_within_budget: bool) -> bool {
    if world.servers().is_repeated_job(node) {
        return false;
    }
    if !world.servers().is_running(node) {
        return world.run().will_start(node);
    }

    let (exits, longest_uptime) = world.servers().allowed_exits(node);
    let after_exit = if exits > 0 { Nanos(longest_uptime.0 + UPTIME_MARGIN.0) } else { Nanos::ZERO };
    let was_restarted = world.run().start_count(node) > 1;
    let after_restart = if is_within_budget && was_restarted { UPTIME_AFTER_RESTART } else { Nanos::ZERO };
    let required_uptime = after_exit.max(after_restart).min(world.system().limits.recovery).max(UPTIME_MIN);
    now_ns < world.servers().started_ns(node) + required_uptime.0
}

/// Reports a violation if a restarted server is not ready, and does not become so within the `recovery` timeout. A
/// running process is not enough, because a wrapper script can outlive its server.
fn require_still_ready(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    if world.servers().is_repeated_job(node) {
        world.record_gap(CoverageGap::RepeatedJob.with(&[&world.machine_name(node)]));
        return Ok(());
    }
    if world.run().start_count(node) == 1 {
        return Ok(());
    }

    let deadline_ns = world.deadline_after(world.system().limits.recovery);
    let Err(reason) = wait_until_ready(world, node, deadline_ns)? else { return Ok(()) };
    let frozen = NoRecovery::not_ready_after_last_start(reason.error.frozen_summary(&world.run().mask));
    report_no_recovery(world, node, format!("soon after its last start: {reason}"), &frozen)
}
