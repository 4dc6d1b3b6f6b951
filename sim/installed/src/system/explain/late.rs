//! Reruns a failing plan to test whether a missing item is only late.

use harness::{Outcome, Plan, plan::Nanos, verdict::Class};

use crate::{
    run::{self, used::RunNotes},
    spec::{Installed, secrets},
};

/// The number of system calls that an extra run may spend waiting, to see whether a missing item, such as a job or a
/// message, arrives late.
const LATE_ITEM_CALLS_MAX: u64 = 500_000;

/// The longest simulated time that an extra run waits for a missing item. Task queues often redeliver a lost job after
/// one hour.
const LATE_ITEM_WAIT_MAX: Nanos = Nanos::secs(2 * 3600);

/// An extra run that waits for a missing item is worthwhile only if it can wait at least this many times as long as the
/// system file's `recovery` time.
const LATE_ITEM_WAIT_FACTOR_MIN: u64 = 3;

/// Tests whether a missing item, such as a job or a message, was only late, by rerunning the plan with a much longer
/// `recovery` time. Returns a report line with the result.
///
/// Returns `None` unless the run failed because an item never arrived while others arrived late. `budget_factor`
/// multiplies the usual budget for that run.
pub fn check_if_only_late(plan: &Plan<Installed>, result: &Outcome, budget_factor: u64) -> Option<String> {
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

    let subject = |result: &Outcome| result.failure_details().and_then(|about| about.subject.clone());
    if subject(&rerun) == subject(result) && rerun.verdict.fingerprint == result.verdict.fingerprint {
        return Some(format!("it is still missing in a run that waits {wait}"));
    }
    let detail = secrets::Mask::for_system(&plan.setup).hide(&rerun.verdict.detail);
    Some(format!("a run that waits {wait} fails in another way: {detail}"))
}

/// Estimates how much simulated time a rerun can spend waiting for a missing item within its budget of system calls.
/// The estimate uses the rate of calls in the failing run after its faults ended. The result is rounded down to whole
/// minutes.
fn affordable_wait(result: &Outcome, budget_factor: u64) -> Nanos {
    let (calls, waited_ns) = RunNotes::from_result(result).recovery;
    let budget = LATE_ITEM_CALLS_MAX * budget_factor;
    let affordable_ns = u128::from(waited_ns) * u128::from(budget) / u128::from(calls.max(1));
    let wait_ns = u64::try_from(affordable_ns).unwrap_or(u64::MAX).min(LATE_ITEM_WAIT_MAX.0);
    let minutes = wait_ns / Nanos::secs(60).0;
    Nanos::secs(minutes * 60)
}
