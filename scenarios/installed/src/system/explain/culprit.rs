//! Finds by experiment which fault has caused a failure, and whether a missing item is only late.
//!
//! Runs repeat exactly, so a plan without its later faults has the same run until the first of them. A bisection thus
//! finds the first fault with which the failure occurs. It begins at the likeliest suspect, and then mostly needs two
//! runs.

use harness::{Plan, RunOptions, System as _, cli::interrupt, plan::Nanos, result::RunResult, verdict::Class};

use crate::{
    run::{self, used::Notes},
    spec::{Installed, secrets, steps::Kind},
    system::faults::Faults,
};

/// The most system calls of the runs that look for the fault, and of the one that waits for a late item. Calls stand
/// for the time, because a report must not depend on the clock.
const SEARCH_CALLS: u64 = 2_000_000;
const WAIT_CALLS: u64 = 500_000;

/// The longest wait for a late item. Task queues often deliver a lost job again after one hour.
const WAIT_MAX: Nanos = Nanos::secs(2 * 3600);

/// A wait is worth a run if it is at least this many times as long as `recovery`.
const WAIT_FACTOR_MIN: u64 = 3;

/// The result of the search for the fault.
#[derive(Default)]
pub struct Culprit {
    pub lines: Vec<String>,
    /// Whether the failure occurs although no power loss comes before it.
    pub needs_no_power_loss: bool,
}

/// Looks for the first fault with which a plan fails as it has.
pub fn find(plan: &Plan<Installed>, result: &RunResult) -> Culprit {
    let faults = Faults::of(plan, result);
    let has_sweep = plan.steps.iter().any(|step| step.action.sort() == Kind::Sweep);
    // Each run of an endless loop costs many seconds, and has few calls.
    let runs_max = SEARCH_CALLS.checked_div(result.verdict.step).unwrap_or(0);
    if faults.count() < 2 || has_sweep || runs_max < 2 {
        return Culprit::default();
    }
    let fails = |count: usize| {
        let other = run::outside(&faults.first(count), &RunOptions::default(), Some(Installed::RUN_TIMEOUT)).verdict;
        (other.class != Class::Harness).then(|| other.fingerprint == result.verdict.fingerprint)
    };
    // With fewer faults than `least` the run does not fail in this way, and with `enough` it does.
    let (mut least, mut enough) = (0, faults.count());
    let mut guesses = [faults.suspects[0] + 1, faults.suspects[0]].into_iter();
    for _ in 0..runs_max {
        if least >= enough || interrupt::happened() {
            break;
        }
        let count = guesses.find(|count| (least..enough).contains(count)).unwrap_or((least + enough) / 2);
        match fails(count) {
            Some(true) => enough = count,
            Some(false) => least = count + 1,
            None => break,
        }
    }
    let mut needed = (0..enough).flat_map(|number| faults.steps(number));
    let needs_no_power_loss = !needed.any(|step| plan.steps[step.position].action.sort() == Kind::PowerLoss);
    Culprit { lines: sentences(&faults, least, enough), needs_no_power_loss }
}

fn sentences(faults: &Faults<'_>, least: usize, enough: usize) -> Vec<String> {
    let line = |step: &run::used::Timing| {
        let (seconds, millis) = (step.at_ns / 1_000_000_000, step.at_ns / 1_000_000 % 1000);
        format!("  {seconds:>4}.{millis:03}s  step {}: {}", step.position + 1, faults.action(step.position).in_words())
    };
    let title = match enough {
        0 => return vec!["the failure also occurs without any step, so the knobs of the plan cause it".to_owned()],
        _ if least >= enough => {
            "the fault that triggers the failure (it does not occur if the faults stop just before this one):"
        }
        _ if enough == faults.count() => return Vec::new(),
        _ => "the failure also occurs if the faults stop after this one; `shrink` finds the faults that it requires:",
    };
    [title.to_owned()].into_iter().chain(faults.steps(enough - 1).map(line)).collect()
}

/// Waits much longer for a missing item, if the run suggests that it may be late. `effort` multiplies the usual cost.
pub fn lateness(plan: &Plan<Installed>, result: &RunResult, effort: u64) -> Option<String> {
    result.story.as_ref().filter(|story| story.may_be_late)?;
    let (calls, waited_ns) = Notes::of(result).recovery;
    let affordable_ns = u128::from(waited_ns) * u128::from(WAIT_CALLS * effort) / u128::from(calls.max(1));
    let wait = Nanos::secs(u64::try_from(affordable_ns).unwrap_or(u64::MAX).min(WAIT_MAX.0) / 60_000_000_000 * 60);
    let other = (wait.0 / WAIT_FACTOR_MIN >= plan.setup.limits.recovery.0).then(|| run::with_recovery(plan, wait));
    let subject = |result: &RunResult| result.about().and_then(|about| about.subject.clone());
    Some(match other.filter(|other| other.verdict.class != Class::Harness) {
        Some(other)
            if other.verdict.class.is_violation()
                && subject(&other) == subject(result)
                && other.verdict.fingerprint == result.verdict.fingerprint =>
        {
            format!("it is still missing in a run that waits {wait}")
        }
        Some(other) if other.verdict.class.is_violation() => {
            let detail = secrets::Mask::of(&plan.setup).hide(&other.verdict.detail);
            format!("a run that waits {wait} fails in another way: {detail}")
        }
        Some(_) => format!("it is only late: the run passes with `recovery = \"{wait}\"`"),
        None => "others came late in this run, so it may only be late; a longer `recovery` would show that".to_owned(),
    })
}
