//! Shrinks plans that consist of several rounds of faults, each of which ends with a `check` step.
//!
//! The data was still correct at the last `check` before the failure, so the round after it is often enough to
//! reproduce the failure. The generic shrinker removes halves and quarters of the steps, which would cut through that
//! round.

use std::ops::Range;

use harness::{Outcome, Plan, shrink::without_step};

use super::{Candidate, seeds_to_try};
use crate::{
    run::used,
    spec::{Installed, steps::StepKind},
};

/// The number of seeds, besides the plan's own, with which `shrink` tries the failing round (a group of steps that ends
/// with a `check`) alone. Without the earlier rounds, its timing is completely different.
const OTHER_SEED_COUNT: usize = 2;

/// If a failing plan has at least this many rounds (groups of steps that end with a `check`), the `run` command retries
/// the failing round alone. Plans that consist of a few lengthy rounds stay below this.
const CHECK_STEPS_MIN: usize = 5;

/// Returns variants of a failing plan with fewer rounds (groups of steps that end with a `check`). They keep the
/// failing round alone, then the last 2, 4, 8 and more rounds up to it, and then all rounds up to it.
pub fn fewer_rounds(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let kinds = step_kinds(plan);
    let mut candidates = Vec::new();
    if let Some(round) = last_active_round(&kinds, &used::RunNotes::from_result(result).effective) {
        let round_alone = keep_steps(plan, round.clone());
        for seed in seeds_to_try(plan, OTHER_SEED_COUNT) {
            candidates.push(("the last round alone".to_owned(), Plan { seed, ..round_alone.clone() }));
        }

        // The first position of each round that follows a `check`, going backwards from the failing round.
        let round_starts: Vec<usize> = (0..round.start)
            .rev()
            .filter(|position| kinds[*position] == StepKind::Check)
            .map(|check| check + 1)
            .collect();
        let mut count = 2;
        while count <= round_starts.len() {
            let smaller = keep_steps(plan, round_starts[count - 1]..round.end);
            candidates.push((format!("the last {count} rounds"), smaller));
            count *= 2;
        }

        if round.end < kinds.len() {
            candidates.push(("without the later rounds".to_owned(), keep_steps(plan, 0..round.end)));
        }
    }
    candidates
}

/// For a failing plan with many rounds (groups of steps that end with a `check`), returns a plan with only the round in
/// which it failed. Returns `None` if the plan has fewer than [`CHECK_STEPS_MIN`] rounds, or if no fault took effect.
pub fn failing_round(plan: &Plan<Installed>, result: &Outcome) -> Option<Plan<Installed>> {
    let kinds = step_kinds(plan);
    let check_count = kinds.iter().filter(|kind| **kind == StepKind::Check).count();
    if check_count < CHECK_STEPS_MIN {
        return None;
    }
    let round = last_active_round(&kinds, &used::RunNotes::from_result(result).effective)?;
    Some(keep_steps(plan, round))
}

/// Returns the kind of each of the plan's steps, such as `kill` or `check`, in order.
fn step_kinds(plan: &Plan<Installed>) -> Vec<StepKind> {
    plan.steps.iter().map(|step| step.action.step_kind()).collect()
}

/// Returns a copy of the plan with only the steps at the `kept` positions. It also drops the plan's triggers,
/// because the steps that lead to them may be gone.
fn keep_steps(plan: &Plan<Installed>, kept: Range<usize>) -> Plan<Installed> {
    let mut smaller = Plan { trigger: Vec::new(), ..plan.clone() };
    for position in (0..plan.steps.len()).rev() {
        if !kept.contains(&position) {
            smaller = without_step(&smaller, position);
        }
    }
    smaller
}

/// Returns the step positions of the last round in which a fault or an admin step took effect. A round is a group of
/// steps up to and including a `check`. Returns `None` if there is no such round, or if it is the whole plan.
///
/// `kinds` are the kinds of the plan's steps, and `effective` the positions of those that took effect.
fn last_active_round(kinds: &[StepKind], effective: &[usize]) -> Option<Range<usize>> {
    let is_fault = |position: &usize| kinds.get(*position).is_some_and(|kind| !kind.is_passive());
    let last_fault = effective.iter().copied().filter(is_fault).max()?;

    let is_check = |position: &usize| kinds[*position] == StepKind::Check;
    let start = (0..last_fault).rev().find(is_check).map_or(0, |check| check + 1);
    let end = (last_fault..kinds.len()).find(is_check).map_or(kinds.len(), |check| check + 1);
    (end - start < kinds.len()).then_some(start..end)
}

#[cfg(test)]
mod tests {
    use super::{StepKind::*, last_active_round};

    #[test]
    fn last_active_round_contains_the_last_fault_that_took_effect() {
        let kinds = [Mark, Kill, Check, Work, PowerLoss, Mark, Check, Kill, Check];
        assert_eq!(last_active_round(&kinds, &[0, 1, 2, 3, 4, 5, 6]), Some(3..7));
        assert_eq!(last_active_round(&kinds, &[0, 1, 2, 3]), Some(0..3));
        assert_eq!(last_active_round(&kinds[3..7], &[0, 1, 2, 3]), None);
        assert_eq!(last_active_round(&kinds, &[0]), None);
    }
}
