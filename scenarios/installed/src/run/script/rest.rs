//! Ends the time of faults early if nothing more can happen in it.

use harness::plan::Nanos;

use crate::{
    facts::excuse::Cause,
    run::{core::Task, world::World},
    spec::knobs,
};

/// The time between two looks whether the plan is over.
const LOOK: Nanos = Nanos::millis(500);

/// Steps from this time on belong to the end of a run that lasts for `time`, and move with it.
pub fn finale(time: Nanos) -> Nanos {
    Nanos::millis(time.0 / 1_000_000 * 99 / 100)
}

/// Brings the end forward if only the end is left. Returns the time of the next look.
pub fn skip_idle_time(World { core, servers, keys, operator, template, .. }: &mut World<'_>) -> u64 {
    let (rest, time) = (core.plan.knobs.get(knobs::REST), core.system.limits.time);
    // Other programs work for the time that they were told.
    let takes_orders = template.is_none() && keys.all().all(|client| keys.takes_orders(client));
    if rest >= time || !takes_orders {
        return u64::MAX;
    }
    let (now_ns, finale_ns) = (core.cluster.now_ns(), core.began_ns() + finale(time).0);
    let is_end = |at_ns: u64, task: Task| matches!(task, Task::Step(_) | Task::Heal) && at_ns >= finale_ns;
    let is_routine = |task: Task| matches!(task, Task::Ask(_) | Task::Halt);
    let is_over = operator.is_idle()
        && !core.recorder.is_waiting(now_ns)
        && !servers.is_any_stopping()
        && core.tasks().all(|(at_ns, task)| is_end(at_ns, task) || is_routine(task));
    let skipped_ns = finale_ns.saturating_sub(now_ns + rest.0);
    if is_over && skipped_ns > 0 {
        core.excuse(Cause::EarlyEnd, &core.machines.members());
        core.reschedule(|at_ns, task| at_ns - if is_end(at_ns, task) { skipped_ns } else { 0 });
    }
    core.after(LOOK)
}
