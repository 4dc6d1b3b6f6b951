//! Gives the last start of each program the time to fail, before a run passes.
//!
//! A program can be ready, answer, and exit a moment later. This wait comes after all other checks, so it changes
//! nothing in a run that one of them fails.

use harness::plan::Nanos;

use super::{
    comeback::{MARGIN, report_loop},
    recovery::silent,
    start::wait_until_ready,
};
use crate::{
    facts::frozen::NoRecovery,
    run::{core::Stop, world::World},
    spec::terms::Gap,
};

/// Each program runs for at least this time after its last start.
const WATCH_MIN: Nanos = Nanos::secs(5);

/// After a restart, a program runs for this time or for the time of recovery, whichever is shorter, as long as the wait
/// is cheap.
const WATCH_MAX: Nanos = Nanos::secs(30);

/// The wait is cheap up to the run's system calls divided by `CHEAP_PARTS`, or up to `CHEAP_CALLS` calls. Unlike CPU
/// time, the number of calls is the same in each replay.
const CHEAP_PARTS: u64 = 20;
const CHEAP_CALLS: u64 = 2000;

/// The time between two looks at the programs.
const LOOK: Nanos = Nanos::millis(250);

/// The number of exits during the wait that counts as a crash loop, if the wait outlasts the time of recovery.
const LOOP_EXITS: u32 = 2;

/// Waits until each program has stayed up for long enough, and reports the crashes that the run has survived.
pub fn watch(world: &mut World<'_>) -> Result<(), Stop> {
    let recovery = world.system().limits.recovery;
    let calls = world.stamp().step;
    let until_ns = world.after(recovery);
    let calls_max = calls + CHEAP_CALLS.max(calls / CHEAP_PARTS);
    let exits: Vec<u32> = world.machines().nodes().map(|node| world.servers().exits(node).0).collect();
    loop {
        world.report_late_crash();
        world.pause(Nanos::ZERO)?;
        let now_ns = world.now_ns();
        let is_cheap = world.stamp().step < calls_max;
        let mut young = world.machines().members();
        young.retain(|node| is_young(world, *node, now_ns, is_cheap));
        let has_loop = |node: &usize| world.servers().exits(*node).0 >= exits[*node] + LOOP_EXITS;
        // A program that is down has just ended, so its log has the reason.
        match young.iter().copied().filter(has_loop).find(|node| !world.servers().runs(*node)) {
            Some(node) if now_ns > until_ns => return report_loop(world, node),
            _ if young.is_empty() => break,
            _ => world.pause(LOOK)?,
        }
    }
    for node in world.machines().members() {
        demand_ready(world, node)?;
    }
    world.report_late_crash();
    world.end_all_lines()
}

/// Whether the last start of a program has not had the time to fail.
fn is_young(world: &World<'_>, node: usize, now_ns: u64, is_cheap: bool) -> bool {
    if world.servers().is_repeated_job(node) {
        return false;
    }
    if !world.servers().runs(node) {
        return world.core().will_start(node);
    }
    let (exits, longest_life) = world.servers().exits(node);
    let after_exit = if exits > 0 { Nanos(longest_life.0 + MARGIN.0) } else { Nanos::ZERO };
    let after_restart = if is_cheap && world.core().starts(node) > 1 { WATCH_MAX } else { Nanos::ZERO };
    let life = after_exit.max(after_restart).min(world.system().limits.recovery).max(WATCH_MIN);
    now_ns < world.servers().started_ns(node) + life.0
}

/// Demands that a program which has started again is still ready, because a wrapper can outlive its server.
fn demand_ready(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    if world.servers().is_repeated_job(node) {
        world.gap(Gap::RepeatedJob.with(&[&world.name(node)]));
        return Ok(());
    }
    if world.core().starts(node) == 1 {
        return Ok(());
    }
    let until_ns = world.after(world.system().limits.recovery);
    wait_until_ready(world, node, until_ns)?.or_else(|why| {
        let frozen = NoRecovery::not_ready_after_last_start(why.error.frozen_summary());
        silent(world, node, format!("soon after its last start: {why}"), &frozen)
    })
}
