//! Ends the fault phase early if the plan has nothing left to do.
//!
//! The phase is scheduled to last for the system file's `time`, plus any *overtime* that the plan grants its remaining
//! steps. Once the steps are done, most of that time can be skipped.

use harness::plan::Nanos;

use crate::{
    facts::excuse::ExcuseReason,
    run::{state::Task, world::World},
    spec::knobs,
};

/// The time between two checks of whether the plan has anything left to do. If it has not, the fault phase can end
/// early.
const POLL_INTERVAL: Nanos = Nanos::millis(500);

/// A fault that outlasts the fault phase by this much is meant to last until the other steps are done.
const OPEN_ENDED: Nanos = Nanos::secs(3600);

/// Returns the offset at which the last 1% of a fault phase with this `duration` begins, in whole milliseconds. Steps
/// from then on are *closing steps*: if the phase ends early, they move along with its end.
pub fn closing_steps_start(duration: Nanos) -> Nanos {
    let duration_ms = duration.0 / 1_000_000;
    Nanos::millis(duration_ms * 99 / 100)
}

/// Whether all of the run's operations come from plan steps, such as `apply`, rather than from clients. The fault phase
/// then lasts until those steps are done, even past the system file's `time`.
pub fn has_only_planned_operations(world: &World<'_>) -> bool {
    !world.has_clients() && world.plan().steps.iter().any(|step| !step.action.operations().is_empty())
}

/// Whether the plan's steps may continue past the system file's `time`, although the clients exit by themselves at that
/// time.
///
/// This applies to plans that compare the output of `survives` invariants across a fault. Such a comparison pauses the
/// clients anyway, so it tests just as much after they have exited.
pub fn steps_outlast_clients(world: &World<'_>) -> bool {
    let plan = world.plan();
    plan.knobs.get(knobs::OVERTIME) > Nanos::ZERO
        && !world.clients_take_orders()
        && world.statuses().all(|status| status.unpausable_programs.is_none())
        && plan.steps.iter().any(|step| step.action.step_kind().is_state_step())
}

/// Moves the end of the fault phase earlier if the plan has nothing else left to do. The phase then continues only for
/// as long as the plan's `rest` knob says.
///
/// Returns the time at which to call this again, or `u64::MAX` if this run cannot end early.
pub fn skip_idle_time(world: &mut World<'_>) -> u64 {
    let outlasts_clients = steps_outlast_clients(world);
    let is_named = world.system().named_scenario(&world.plan().scenario).is_some();
    let may_end_early = is_named || world.clients_take_orders() || world.run().observer.is_some() || outlasts_clients;
    let duration_with_overtime = world.run().fault_phase_length();
    let regular_duration = world.system().limits.time;
    // Clients that keep their own schedule work for the entire regular duration.
    let rest = if outlasts_clients { regular_duration } else { world.plan().knobs.get(knobs::REST) };
    let has_nothing_to_skip = rest >= duration_with_overtime && duration_with_overtime == regular_duration;
    if has_nothing_to_skip || !may_end_early {
        return u64::MAX;
    }

    let now_ns = world.now_ns();
    let began_ns = world.run().faults_began_ns();
    // A named scenario has no closing steps, and a long overtime.
    let closing_ns =
        began_ns + if is_named { duration_with_overtime } else { closing_steps_start(duration_with_overtime) }.0;
    if !is_only_closing_left(world, now_ns, closing_ns) {
        return world.deadline_after(POLL_INTERVAL);
    }

    // The `rest` knob never extends a run past the system file's `time`.
    let regular_closing_ns = began_ns + closing_steps_start(regular_duration).0;
    let new_closing_ns = (now_ns + rest.0).min(regular_closing_ns.max(now_ns));
    let skipped_ns = closing_ns.saturating_sub(new_closing_ns);
    let has_scheduled_steps = world.run().tasks().any(|(_, task)| matches!(task, Task::Step(_)));
    if has_only_planned_operations(world) && !has_scheduled_steps {
        world.end_fault_phase_early();
    } else if skipped_ns > 0 {
        if new_closing_ns < regular_closing_ns {
            // The summary tells the user that this run may have missed late failures.
            world.excuse(ExcuseReason::EarlyEnd, &world.machines().members());
        }
        world.move_tasks_earlier(skipped_ns, |at_ns, task| is_closing_task(task, at_ns, closing_ns));
    }
    world.deadline_after(POLL_INTERVAL)
}

/// Whether the plan has nothing left to do before `closing_ns`, the start of the last 1% of the fault phase. No admin
/// command or queued step may be in progress, no server may be stopping, and no step may be waiting for an event.
fn is_only_closing_left(world: &World<'_>, now_ns: u64, closing_ns: u64) -> bool {
    let run = world.run();
    let has_state_invariants = !run.system.operator.states.is_empty();
    let is_skippable = |task: Task| match task {
        Task::QueryInvariant(_) | Task::Halt => true,
        // Other plans wait for the timeout of each clean stop, and some saved failures need that time.
        Task::StopTimeout(..) => {
            has_state_invariants || run.system.operator.monitor.is_some() || run.system.client.routes
        }
        _ => false,
    };
    let never_ns = closing_ns + OPEN_ENDED.0;
    world.operator().is_idle()
        && !world.servers().is_any_stopping()
        && !run.recorder.is_waiting(now_ns)
        && run
            .tasks()
            .all(|(at_ns, task)| is_closing_task(task, at_ns, closing_ns) || is_skippable(task) || at_ns > never_ns)
}

/// Whether a task that is due at `at_ns` moves earlier if the fault phase is shortened. That holds for the plan steps
/// and for the end of the phase itself, if they are due at or after `closing_ns`, where the last 1% of the phase
/// begins.
fn is_closing_task(task: Task, at_ns: u64, closing_ns: u64) -> bool {
    matches!(task, Task::Step(_) | Task::Heal) && at_ns >= closing_ns
}
