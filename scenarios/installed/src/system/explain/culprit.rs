//! Reruns a failing plan to find the fault that triggers its failure, and to test whether a missing item is only late.
//!
//! Runs are deterministic, so a plan with its later faults disabled behaves identically up to the first of them. A
//! bisection can therefore find the shortest prefix of the faults that still fails. It starts at the most likely
//! suspect, and so usually needs only two runs.

use harness::{Plan, RunOptions, System as _, cli::interrupt, plan::Nanos, result::RunResult, verdict::Class};

use crate::{
    run::{
        self,
        used::{RunNotes, StepTiming},
    },
    spec::{
        Installed, secrets,
        steps::{Action, StepKind},
    },
    system::faults::InjectedFaults,
};

/// The total number of system calls that the extra runs may make to bisect a failing plan's faults. The budget counts
/// calls instead of time, so that reports are reproducible.
const BISECTION_CALLS_MAX: u64 = 2_000_000;

/// The number of system calls that an extra run may spend waiting, to see whether a missing item, such as a job or a
/// message, arrives late.
const LATE_ITEM_CALLS_MAX: u64 = 500_000;

/// The longest simulated time that an extra run waits for a missing item. Task queues often redeliver a lost job after
/// one hour.
const LATE_ITEM_WAIT_MAX: Nanos = Nanos::secs(2 * 3600);

/// An extra run that waits for a missing item is worthwhile only if it can wait at least this many times as long as the
/// system file's `recovery` time.
const LATE_ITEM_WAIT_FACTOR_MIN: u64 = 3;

/// The result of bisecting a failing plan's faults.
#[derive(Default)]
pub struct Culprit {
    /// The report lines that name the fault that triggers the failure. Empty if the bisection showed nothing.
    pub lines: Vec<String>,
    /// Whether the bisection ended with a failing prefix of the faults that contains no power loss. Lost writes then
    /// cannot be the cause.
    pub fails_without_power_loss: bool,
}

/// Bisects the faults of a failing run, to find the earliest one after which the plan fails with the same fingerprint.
/// Faults that happen at the same instant count as one.
///
/// Returns an empty result if the run had fewer than two faults, contains a `sweep` step (which tries many power
/// losses), or is too long to repeat twice within the budget.
pub fn find_triggering_fault(plan: &Plan<Installed>, result: &RunResult) -> Culprit {
    let faults = InjectedFaults::new(plan, result);
    let has_sweep = plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Sweep);
    // `verdict.step` counts the run's system calls. It is zero after an endless loop, which rules out reruns, because
    // each would take many seconds.
    let runs_max = BISECTION_CALLS_MAX.checked_div(result.verdict.step).unwrap_or(0);
    if faults.count() < 2 || has_sweep || runs_max < 2 {
        return Culprit::default();
    }

    // The run fails in the same way with the first `upper` faults, but not with fewer than `lower`.
    let mut lower = 0;
    let mut upper = faults.count();
    // First try stopping just after the most likely suspect, and then just before it.
    let mut guesses = [faults.suspects[0] + 1, faults.suspects[0]].into_iter();
    for _ in 0..runs_max {
        if lower >= upper || interrupt::happened() {
            break;
        }

        let count = guesses.find(|count| (lower..upper).contains(count)).unwrap_or((lower + upper) / 2);
        let prefix = faults.plan_disabling_from(count);
        let verdict = run::run_plan(&prefix, &RunOptions::default(), Some(Installed::RUN_TIMEOUT)).verdict;
        if verdict.class == Class::Harness {
            break;
        }
        if verdict.fingerprint == result.verdict.fingerprint {
            upper = count;
        } else {
            lower = count + 1;
        }
    }

    let mut failing_prefix = (0..upper).flat_map(|index| faults.steps(index));
    let has_power_loss =
        failing_prefix.any(|timing| plan.steps[timing.position].action.step_kind() == StepKind::PowerLoss);
    let damage_lines = if lower >= upper { confirm_earlier_damage(&faults, upper) } else { None };
    let lines = damage_lines.unwrap_or_else(|| describe_bisection(&faults, lower, upper));
    Culprit { lines, fails_without_power_loss: !has_power_loss }
}

/// Tests the guess that a fault before the triggering one did the damage, by running the first `count` faults without
/// it. If that run passes, returns the report lines that name both faults.
fn confirm_earlier_damage(faults: &InjectedFaults<'_>, count: usize) -> Option<Vec<String>> {
    let damaging = faults.damaging.filter(|index| index + 1 < count)?;
    let mut plan = faults.plan_disabling_from(count);
    for timing in faults.steps(damaging) {
        plan.steps[timing.position].action = Action::Mark {};
    }
    let class = run::run_plan(&plan, &RunOptions::default(), Some(Installed::RUN_TIMEOUT)).verdict.class;
    if class != Class::Pass {
        return None;
    }
    let damage = "the fault that does the damage (the run passes without it):";
    let trigger = "the step that reveals it (the failure does not occur if the faults stop just before this one):";
    Some([describe_fault(faults, damage, damaging), describe_fault(faults, trigger, count - 1)].concat())
}

/// Returns the report lines for a bisection which showed that the first `upper` faults reproduce the failure, and that
/// fewer than `lower` do not. The two bounds differ if the bisection stopped early.
fn describe_bisection(faults: &InjectedFaults<'_>, lower: usize, upper: usize) -> Vec<String> {
    if upper == 0 {
        return vec!["the failure also occurs without any step, so the knobs of the plan cause it".to_owned()];
    }
    let title = if lower >= upper {
        "the fault that triggers the failure (it does not occur if the faults stop just before this one):"
    } else if upper < faults.count() {
        "the failure also occurs if the faults stop after this one; `shrink` finds the faults that it requires:"
    } else {
        return Vec::new();
    };
    describe_fault(faults, title, upper - 1)
}

/// Returns `title`, followed by a report line for each step of the fault with this index.
fn describe_fault(faults: &InjectedFaults<'_>, title: &str, index: usize) -> Vec<String> {
    let describe_step = |timing: &StepTiming| {
        let seconds = timing.at_ns / 1_000_000_000;
        let millis = timing.at_ns / 1_000_000 % 1000;
        let action = faults.resolved_action(timing.position).in_words();
        format!("  {seconds:>4}.{millis:03}s  step {}: {action}", timing.position + 1)
    };
    [title.to_owned()].into_iter().chain(faults.steps(index).map(describe_step)).collect()
}

/// Tests whether a missing item, such as a job or a message, was only late, by rerunning the plan with a much longer
/// `recovery` time. Returns a report line with the result.
///
/// Returns `None` unless the run failed because an item never arrived while others arrived late. `budget_factor`
/// multiplies the usual budget for that run.
pub fn check_if_only_late(plan: &Plan<Installed>, result: &RunResult, budget_factor: u64) -> Option<String> {
    if !result.story.as_ref().is_some_and(|story| story.may_be_late) {
        return None;
    }

    let wait = affordable_wait(result, budget_factor);
    let is_worth_a_run = wait.0 / LATE_ITEM_WAIT_FACTOR_MIN >= plan.setup.limits.recovery.0;
    let rerun = if is_worth_a_run { Some(run::run_with_recovery_time(plan, wait)) } else { None };
    let Some(rerun) = rerun.filter(|rerun| rerun.verdict.class != Class::Harness) else {
        return Some(
            "others came late in this run, so it may only be late; a longer `recovery` would show that".to_owned(),
        );
    };
    if !rerun.verdict.class.is_violation() {
        return Some(format!("it is only late: the run passes with `recovery = \"{wait}\"`"));
    }

    let subject = |result: &RunResult| result.failure_details().and_then(|about| about.subject.clone());
    if subject(&rerun) == subject(result) && rerun.verdict.fingerprint == result.verdict.fingerprint {
        return Some(format!("it is still missing in a run that waits {wait}"));
    }
    let detail = secrets::Mask::for_system(&plan.setup).hide(&rerun.verdict.detail);
    Some(format!("a run that waits {wait} fails in another way: {detail}"))
}

/// Estimates how much simulated time a rerun can spend waiting for a missing item within its budget of system calls.
/// The estimate uses the rate of calls in the failing run after its faults ended. The result is rounded down to whole
/// minutes.
fn affordable_wait(result: &RunResult, budget_factor: u64) -> Nanos {
    let (calls, waited_ns) = RunNotes::from_result(result).recovery;
    let budget = LATE_ITEM_CALLS_MAX * budget_factor;
    let affordable_ns = u128::from(waited_ns) * u128::from(budget) / u128::from(calls.max(1));
    let wait_ns = u64::try_from(affordable_ns).unwrap_or(u64::MAX).min(LATE_ITEM_WAIT_MAX.0);
    let minutes = wait_ns / Nanos::secs(60).0;
    Nanos::secs(minutes * 60)
}
