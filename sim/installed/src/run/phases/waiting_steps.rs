//! The plan steps that take time without injecting a fault: `check`, `work` and `idle`. A step that follows one of them
//! is timed from its end.
//!
//! A `check` step reports only data that replication lag cannot explain. If the nodes merely disagree, it keeps the
//! clients paused, because new writes would hide the difference. The final checks report a difference that remains.

use harness::plan::{Nanos, When};

use super::{early_end::steps_outlast_clients, invariants, load_limit::LoadLimiter, start::are_all_ready};
use crate::{
    facts::{Fact, excuse::Excused},
    run::{
        components::{invariants::are_due_at_check, pairs::Activity},
        state::{NoEffect, Phase, RunState, Stop, Task},
        world::{
            WHOLE_SYSTEM, World,
            data::{Agreement, ComparisonPurpose, PendingComparisons},
            steps::begin_step,
            workload::Stage,
        },
    },
    spec::{
        knobs,
        operator::Invariant,
        steps::{Action, StepKind},
        terms::CoverageGap,
    },
};

/// The time between two checks of the condition that a step waits for.
const POLL_INTERVAL: Nanos = Nanos::millis(100);

/// The limit up to which the delay between two attempts of a `check` step doubles.
const CHECK_DELAY_MAX: Nanos = Nanos::secs(10);

/// A `check` step waits for a server that is down only if its restart is due within this time.
const RESTART_WAIT_MAX: Nanos = Nanos::secs(1);

/// The longest time that a `work` step waits for writes, if no write has succeeded in this run so far.
const WORK_TIMEOUT_WITHOUT_WRITES: Nanos = Nanos::secs(2);

/// If the plan may outlast the system file's `time` (the `overtime` knob), one `work` step waits for writes for at most
/// the length of the fault phase divided by this number.
const WORK_TIMEOUT_DIVISOR: u64 = 8;

/// A callback that executes the `admin` step at the given position in the plan.
type ExecuteAdminStep<'f> = &'f dyn Fn(&mut World<'_>, usize) -> Result<(), Stop>;

/// Callbacks into `fault_phase`, with which a `work` or `check` step runs admin commands.
pub struct AdminCallbacks<'f> {
    /// Executes an `admin` step that becomes due during a `work` step.
    pub execute_step: ExecuteAdminStep<'f>,
    /// Retries the admin commands that failed earlier, until they succeed.
    pub retry_failed: &'f dyn Fn(&mut World<'_>) -> Result<(), Stop>,
}

/// Executes the `check`, `work` or `idle` step at `position`, and returns when it has ended.
pub fn execute(world: &mut World<'_>, position: usize, admin: &AdminCallbacks<'_>) -> Result<(), Stop> {
    begin_step(world, position);
    let outcome = match world.plan().steps[position].action {
        Action::Check { lasting } => {
            let outcome = execute_check(world, lasting, are_due_at_check(world.run(), position))?;
            // Retry the failed admin commands now, because the next restart may clean up whatever the failed system
            // call left behind.
            if outcome.is_ok() && has_failed_call_since_last_check(world.run()) {
                (admin.retry_failed)(world)?;
            }
            outcome
        }
        Action::Work { writes, lasting } => {
            world.recorder().hide_step(position);
            execute_work(world, writes, lasting, admin.execute_step)?;
            Ok(())
        }
        Action::Idle { lasting } => {
            execute_idle(world, lasting)?;
            Ok(())
        }
        _ => unreachable!("no other step waits for the operator"),
    };
    world.end_step(position, outcome.map(|()| None));
    Ok(())
}

/// Whether a `failed-call` step has made a system call fail since the last successful `check` step.
fn has_failed_call_since_last_check(run: &RunState<'_>) -> bool {
    let effective_kinds =
        run.effective_steps_until(u64::MAX).map(|position| run.plan.steps[position].action.step_kind());
    effective_kinds.filter(|kind| matches!(kind, StepKind::FailedCall | StepKind::Check)).last()
        == Some(StepKind::FailedCall)
}

/// Runs the simulation until `is_done` returns true, `deadline_ns` passes, or the fault phase ends.
fn poll_until(world: &mut World<'_>, deadline_ns: u64, is_done: &dyn Fn(&mut World<'_>) -> bool) -> Result<(), Stop> {
    while world.phase() == Phase::Work && world.now_ns() < deadline_ns && !is_done(world) {
        world.run_for(POLL_INTERVAL)?;
    }
    Ok(())
}

/// Executes a `work` step. It lets the clients run until the steps in progress have finished, and then until `writes`
/// more writes have succeeded. `timeout` limits only the second wait.
fn execute_work(
    world: &mut World<'_>,
    writes: u64,
    mut timeout: Nanos,
    execute_admin_step: ExecuteAdminStep<'_>,
) -> Result<(), Stop> {
    let mut limiter = LoadLimiter::new(world);
    poll_with_admin_steps(world, u64::MAX, execute_admin_step, &mut |world| {
        limiter.update(world);
        !has_steps_in_progress(world)
    })?;
    limiter.resume_clients(world);

    // In a generated plan, which sets the `overtime` knob, one step must not use up the time of all the others.
    if world.plan().knobs.get(knobs::OVERTIME) > Nanos::ZERO {
        timeout = timeout.min(Nanos(world.run().fault_phase_length().0 / WORK_TIMEOUT_DIVISOR));
    }
    let writes_before = successful_writes(world);
    if writes_before == 0 {
        timeout = timeout.min(WORK_TIMEOUT_WITHOUT_WRITES);
    }
    let mut deadline_ns = world.deadline_after(timeout);
    if steps_outlast_clients(world) {
        let clients_exit_ns = world.run().faults_began_ns() + world.system().limits.time.0;
        deadline_ns = deadline_ns.min(clients_exit_ns);
    }
    poll_with_admin_steps(world, deadline_ns, execute_admin_step, &mut |world| {
        successful_writes(world) >= writes_before + writes
    })
}

/// Whether an admin command is running, or a plan step is waiting for an event or for its delay after another step.
fn has_steps_in_progress(world: &mut World<'_>) -> bool {
    let now_ns = world.now_ns();
    let run = world.run();
    let is_delayed_step = |task| match task {
        Task::Step(position) => matches!(run.plan.steps[position].when, When::After { .. }),
        _ => false,
    };
    world.operator().has_running_commands()
        || run.recorder.is_waiting(now_ns)
        || run.tasks().any(|(_, task)| is_delayed_step(task))
}

/// Runs the simulation until `is_done` returns true, `deadline_ns` passes, or the fault phase ends. Meanwhile, it
/// executes each `admin` step as soon as it is due, ahead of other queued steps such as `check`.
fn poll_with_admin_steps(
    world: &mut World<'_>,
    deadline_ns: u64,
    execute_admin_step: ExecuteAdminStep<'_>,
    is_done: &mut dyn FnMut(&mut World<'_>) -> bool,
) -> Result<(), Stop> {
    while world.phase() == Phase::Work && world.now_ns() < deadline_ns {
        if let Some(position) = first_queued_admin_step(world) {
            world.operator_mut().remove_queued(position);
            execute_admin_step(world, position)?;
        } else if is_done(world) {
            break;
        } else {
            let next_poll_ns = world.deadline_after(POLL_INTERVAL);
            world.run_until(next_poll_ns, &|world| first_queued_admin_step(world).is_some())?;
        }
    }
    Ok(())
}

/// Returns the plan position of the first `admin` step that is due and waiting to be executed.
fn first_queued_admin_step(world: &World<'_>) -> Option<usize> {
    let steps = &world.plan().steps;
    world.operator().queued().find(|position| matches!(steps[*position].action, Action::Admin { .. }))
}

/// The number of successful client operations that changed the data. Reads do not count, because a node may serve them
/// before the system has recovered.
fn successful_writes(world: &World<'_>) -> u64 {
    world.clients().counts().iter().filter(|(function, _)| function.is_write).map(|(_, counts)| counts.succeeded).sum()
}

/// Executes an `idle` step: runs the system for `duration` without invariant queries or client operations. Clients that
/// choose their own operations keep running.
fn execute_idle(world: &mut World<'_>, duration: Nanos) -> Result<(), Stop> {
    world.note_activity(Activity::Idle);
    world.run_stage(Stage::Interrupt)?;
    keep_clients_paused(world, world.clients_take_orders());
    world.set_invariant_queries_paused(true);

    let until_ns = world.deadline_after(duration);
    world.run_until(until_ns, &|world| world.phase() != Phase::Work)?;

    world.set_invariant_queries_paused(false);
    keep_clients_paused(world, false);
    world.run_stage(Stage::Resume)
}

/// Pauses or resumes the client machines for the current `check` or `idle` step. This is remembered, so that the end of
/// a pause from the `quiet` knob does not resume them too early.
fn keep_clients_paused(world: &mut World<'_>, are_paused: bool) {
    world.operator_mut().set_keeps_clients_paused(are_paused);
    world.set_clients_paused(are_paused);
}

/// Executes a `check` step: pauses the clients until all nodes return the correct data. With `include_invariants`, they
/// must also satisfy the invariants. The inner error says why the check was skipped or did not finish.
fn execute_check(
    world: &mut World<'_>,
    timeout: Option<Nanos>,
    include_invariants: bool,
) -> Result<Result<(), NoEffect>, Stop> {
    poll_until(world, u64::MAX, &|world| !world.operator().has_running_commands())?;
    if let Some(reason) = reason_to_skip_check(world) {
        return Ok(Err(reason));
    }

    keep_clients_paused(world, true);
    // As in the final checks, syncs take no time.
    world.cluster().set_sync_time(0);
    let deadline_ns = timeout.map_or(u64::MAX, |timeout| world.deadline_after(timeout));
    let outcome = retry_until_consistent(world, deadline_ns, include_invariants)?;

    if world.phase() == Phase::Work {
        let sync_time = world.plan().knobs.get(knobs::SYNC_TIME);
        world.cluster().set_sync_time(sync_time.0);
    }
    keep_clients_paused(world, false);
    if outcome.is_err() {
        world.record_gap(CoverageGap::UnfinishedCheck);
    }
    Ok(outcome)
}

/// Returns the reason why a `check` step cannot expect the nodes to agree right now, such as an active fault.
fn reason_to_skip_check(world: &mut World<'_>) -> Option<NoEffect> {
    let restart_deadline_ns = world.deadline_after(RESTART_WAIT_MAX);
    let run = world.run();
    if run.phase() != Phase::Work {
        return Some(NoEffect::FaultPhaseOver);
    }
    if !world.clients_take_orders() || !run.machines.has_operator() {
        return Some(NoEffect::ClientsNotPausable);
    }

    let has_late_restart =
        run.tasks().any(|(at_ns, task)| matches!(task, Task::StartServer(_)) && at_ns > restart_deadline_ns);
    if world.faults().any_active() || has_late_restart {
        return Some(NoEffect::FaultActive);
    }
    if run.machines.members().into_iter().any(|node| run.is_excused(node, Excused::Silence)) {
        return Some(NoEffect::MachineDamaged);
    }
    if !run.system.has_rollback && is_partly_upgraded(world) {
        return Some(NoEffect::MixedReleases);
    }
    None
}

/// Whether some, but not all, of the members that have a second release are set to run it.
fn is_partly_upgraded(world: &World<'_>) -> bool {
    let mut upgradable = world.machines().members();
    upgradable.retain(|node| world.system().nodes[*node].upgrade.is_some());
    let upgraded = upgradable.iter().filter(|node| world.servers().wants_upgrade(**node)).count();
    0 < upgraded && upgraded < upgradable.len()
}

/// The result of one attempt of a `check` step to find all nodes consistent.
enum CheckAttempt {
    /// All nodes returned the correct data, and satisfied the invariants.
    Consistent,
    /// The data differs from what is expected, or an invariant is not satisfied yet.
    Inconsistent,
    /// A node was not ready or did not return its data, or a fault or a restart interfered with reading it.
    NoData,
}

/// Repeats the comparison of a `check` step with exponential backoff, until all nodes are consistent. It gives up at
/// `deadline_ns`, when a new fault invalidates the comparison, or when the fault phase ends. The inner error says why
/// it gave up.
fn retry_until_consistent(
    world: &mut World<'_>,
    deadline_ns: u64,
    include_invariants: bool,
) -> Result<Result<(), NoEffect>, Stop> {
    let invariants = if include_invariants { &world.system().operator.invariants[..] } else { &[] };
    let faults_before = world.faults().injected_count();
    let is_undisturbed =
        |world: &World<'_>| world.faults().injected_count() == faults_before && world.phase() == Phase::Work;
    poll_until(world, deadline_ns, &|world| !is_undisturbed(world) || are_all_listening(world))?;

    let overdue_ns = world.deadline_after(Nanos(world.system().limits.recovery.0 / 2));
    let mut comparisons = PendingComparisons::begin(world, ComparisonPurpose::Check);
    let has_anything_to_check = !comparisons.is_empty() || !invariants.is_empty();
    let mut delay = POLL_INTERVAL;
    while is_undisturbed(world) && world.now_ns() < deadline_ns {
        match attempt_check(world, &mut comparisons, invariants, &is_undisturbed)? {
            CheckAttempt::Consistent if is_undisturbed(world) => {
                if has_anything_to_check {
                    world.record_fact(WHOLE_SYSTEM, Fact::Checked {});
                } else if knobs::is_hand_written(world.plan()) {
                    // A random plan also uses the step to wait for its servers.
                    return Ok(Err(NoEffect::NothingToCheck));
                }
                return Ok(Ok(()));
            }
            // The reading client itself may be at fault. Resuming the clients is safe, because new writes cannot hide
            // an unresponsive node from the final checks.
            CheckAttempt::NoData if world.now_ns() >= overdue_ns => return Ok(Err(NoEffect::NoData)),
            CheckAttempt::Inconsistent if world.now_ns() >= overdue_ns && deadline_ns == u64::MAX => {
                end_extended_fault_phase(world);
            }
            CheckAttempt::Consistent | CheckAttempt::Inconsistent | CheckAttempt::NoData => {}
        }

        let next_attempt_ns = world.deadline_after(delay);
        world.run_until(next_attempt_ns, &|world| !is_undisturbed(world))?;
        delay = CHECK_DELAY_MAX.min(Nanos(delay.0 * 2));
    }
    Ok(Err(NoEffect::NoAgreement))
}

/// Whether every member's server is up and listening on its ports, or is a job that has completed.
fn are_all_listening(world: &mut World<'_>) -> bool {
    world.machines().members().into_iter().all(|node| {
        world.servers().is_finished_job(node) || (world.servers().is_up(node) && world.is_listening(node).is_ok())
    })
}

/// Ends the fault phase now if it was extended beyond the system file's `time`. A `check` step that cannot succeed
/// would otherwise wait through minutes of that extra time.
fn end_extended_fault_phase(world: &mut World<'_>) {
    if world.run().fault_phase_length() > world.system().limits.time && world.phase() == Phase::Work {
        world.end_fault_phase_early();
    }
}

/// Checks once whether all servers are ready, return the correct data, and satisfy `invariants`. Data that an earlier
/// attempt found correct is not read again. `is_undisturbed` returns false once a new fault or the end of the fault
/// phase invalidates the attempt.
fn attempt_check(
    world: &mut World<'_>,
    comparisons: &mut PendingComparisons,
    invariants: &[Invariant],
    is_undisturbed: &dyn Fn(&World<'_>) -> bool,
) -> Result<CheckAttempt, Stop> {
    if !comparisons.is_empty() {
        if !are_all_ready(world, comparisons)? {
            return Ok(CheckAttempt::NoData);
        }
        let starts_before = total_server_starts(world);
        if !comparisons.query(world)? || !is_undisturbed(world) || total_server_starts(world) != starts_before {
            return Ok(CheckAttempt::NoData);
        }
        if comparisons.compare(world)? != Agreement::Right {
            return Ok(CheckAttempt::Inconsistent);
        }
    }

    // Drain the background queries, so that the checker does not see a newer output before an older one.
    world.set_invariant_queries_paused(true);
    world.run_until(u64::MAX, &|world| !world.invariant_queries().any_pending())?;
    let mut result = CheckAttempt::Consistent;
    for invariant in invariants {
        if !is_undisturbed(world) || !invariants::check_once(world, invariant)? {
            result = CheckAttempt::Inconsistent;
            break;
        }
    }
    world.set_invariant_queries_paused(false);
    Ok(result)
}

/// The number of server starts in this run, summed over all nodes.
fn total_server_starts(world: &World<'_>) -> u32 {
    world.machines().nodes().map(|node| world.run().start_count(node)).sum()
}
