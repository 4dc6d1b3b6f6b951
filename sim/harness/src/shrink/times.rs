//! Proposes shorter times and rounder numbers, so that a shrunk plan looks as if a person wrote it.

use super::Reduction;
use crate::{
    plan::{Action, Nanos, Plan, When, rounding::round_down},
    system::System,
};

/// Shrinking tries to halve a time only if it is longer than this.
const HALVING_THRESHOLD: Nanos = Nanos::millis(100);

/// Proposes making one time in one step shorter or rounder: either the time in its schedule, or a duration in its
/// action.
pub(super) fn reductions<S: System>(plan: &Plan<S>) -> Vec<Reduction<'_, S>> {
    let mut reductions = Vec::new();
    for (position, step) in plan.steps.iter().enumerate() {
        let describe =
            |label: &str, time: Nanos| format!("step {}, `{}`: {label} {time}", position + 1, step.action.kind());

        let (label, scheduled) = match &step.when {
            When::At(at) => ("at", *at),
            When::After { wait, .. } => ("waits", *wait),
            When::On(on) => ("within", on.within),
        };
        let mut candidates = simpler(scheduled);
        // For a step that waits for an event, the time is a timeout, so zero is not tried.
        if !matches!(step.when, When::On(_)) && scheduled != Nanos::ZERO {
            candidates.insert(0, Nanos::ZERO);
        }
        for time in candidates {
            let edit = move |plan: &mut Plan<S>| set_scheduled_time(&mut plan.steps[position].when, time);
            reductions.push(Reduction::new(describe(label, time), plan, edit));
        }

        let mut durations = Vec::new();
        step.action.clone().each_time(&mut |duration| durations.push(*duration));
        for (index, duration) in durations.into_iter().enumerate() {
            for time in simpler(duration) {
                let edit = move |plan: &mut Plan<S>| set_duration(&mut plan.steps[position].action, index, time);
                reductions.push(Reduction::new(describe("for", time), plan, edit));
            }
        }
    }
    reductions
}

/// Sets the one time in a step's schedule: its start time, its delay after another step, or its timeout for an event.
fn set_scheduled_time(when: &mut When, time: Nanos) {
    match when {
        When::At(at) => *at = time,
        When::After { wait, .. } => *wait = time,
        When::On(on) => on.within = time,
    }
}

/// Sets the duration field of `action` that [`Action::each_time`] visits at position `index`.
fn set_duration(action: &mut impl Action, index: usize, time: Nanos) {
    let mut visited = 0;
    action.each_time(&mut |duration| {
        if visited == index {
            *duration = time;
        }
        visited += 1;
    });
}

/// Returns simpler times to try in place of `time`: a round number near half of it, and `time` rounded down to one or
/// two significant digits.
///
/// Each result has fewer significant digits or is at most half as long, so repeated simplification terminates.
pub fn simpler(time: Nanos) -> Vec<Nanos> {
    let mut times = Vec::new();
    if time > HALVING_THRESHOLD {
        times.push(round_down(time.0 / 2, 1));
    }
    times.extend([round_down(time.0, 1), round_down(time.0, 2)]);
    times.retain(|next| *next <= time.0 / 2 || significant_digits(*next) < significant_digits(time.0));
    times.dedup();
    times.into_iter().map(Nanos).collect()
}

/// Returns the number of decimal digits in `number`, not counting trailing zeros.
fn significant_digits(number: u64) -> usize {
    number.to_string().trim_end_matches('0').len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::rounding::rounder;

    #[test]
    fn times_become_shorter_and_rounder() {
        let simplify = |ns| simpler(Nanos(ns)).into_iter().map(|time| time.to_string()).collect::<Vec<_>>();
        assert_eq!(simplify(4_333_000_000), ["2s", "4s", "4.3s"]);
        assert_eq!(simplify(4_000_000_000), ["2s"]);
        assert_eq!(simplify(70_000_000), [""; 0]);
        assert_eq!(rounder("1*sleep(4333ms)->25%return"), ["1*sleep(4000ms)->25%return", "1*sleep(4333ms)->20%return"]);
        assert_eq!(rounder("pause"), [""; 0]);
    }
}
