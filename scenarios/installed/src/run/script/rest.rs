//! Ends the time of faults early if nothing more can happen in it.

use harness::plan::Nanos;

use crate::{
    facts::excuse::Cause,
    run::{core::Task, world::World},
    spec::{kernel, knobs},
};

/// The time between two checks whether the plan is over.
const LOOK: Nanos = Nanos::millis(500);

/// Returns the beginning of the last hundredth of a run that lasts for `time`. Steps from then on belong to the end of
/// the run, and move with it if the run ends early.
pub fn finale(time: Nanos) -> Nanos {
    Nanos::millis(time.0 / 1_000_000 * 99 / 100)
}

/// Whether the steps of the plan have all operations of the run, so that it ends when they are done.
pub fn is_led_by_operations(world: &World<'_>) -> bool {
    !world.has_clients() && world.plan().steps.iter().any(|step| !step.action.operations().is_empty())
}

/// Whether the steps go on after `time`, although the clients exit by themselves then. A comparison of states pauses
/// the clients anyway, so it tests as much without them.
pub fn outlasts_clients(world: &World<'_>) -> bool {
    let plan = world.plan();
    plan.knobs.get(knobs::OVERTIME) > Nanos::ZERO
        && kernel::states_have_overtime(&plan.knobs)
        && !world.takes_orders()
        && world.statuses().all(|status| status.unpausable.is_none())
        && plan.steps.iter().any(|step| step.action.sort().is_of_state())
}

/// Brings the end forward if only the end is left. Returns the time of the next look.
pub fn skip_idle_time(world: &mut World<'_>) -> u64 {
    let outlasts_clients = outlasts_clients(world);
    let may_skip = world.takes_orders() || world.core().observer.is_some() || outlasts_clients;
    let is_led = is_led_by_operations(world);
    let is_busy = !world.operator().is_idle() || world.servers().is_any_stopping();
    let time = world.core().time();
    let promised = world.system().limits.time;
    // Clients that take no orders work for all of `time`.
    let rest = if outlasts_clients { promised } else { world.plan().knobs.get(knobs::REST) };
    if rest >= time && time == promised || !may_skip {
        return u64::MAX;
    }
    let now_ns = world.now_ns();
    let core = world.core();
    let finale_ns = core.began_ns() + finale(time).0;
    let has_states = !core.system.operator.states.is_empty();
    let is_end = |at_ns: u64, task: Task| matches!(task, Task::Step(_) | Task::Heal) && at_ns >= finale_ns;
    let is_routine = |task: Task| match task {
        Task::Ask(_) | Task::Halt => true,
        // Kept plans of clients have waited for the time of each stop, although its program had ended.
        Task::Kill(..) => has_states,
        _ => false,
    };
    let is_over = !is_busy
        && !core.recorder.is_waiting(now_ns)
        && core.tasks().all(|(at_ns, task)| is_end(at_ns, task) || is_routine(task));
    // The knob `rest` does not extend a run into its overtime.
    let promised_ns = core.began_ns() + finale(promised).0;
    let ends_ns = (now_ns + rest.0).min(promised_ns.max(now_ns));
    let skipped_ns = finale_ns.saturating_sub(ends_ns);
    if is_over && is_led && core.tasks().all(|(_, task)| !matches!(task, Task::Step(_))) {
        world.end_fault_phase_early();
    } else if is_over && skipped_ns > 0 {
        if ends_ns < promised_ns {
            world.excuse(Cause::EarlyEnd, &world.machines().members());
        }
        world.advance_tasks(skipped_ns, is_end);
    }
    world.after(LOOK)
}
