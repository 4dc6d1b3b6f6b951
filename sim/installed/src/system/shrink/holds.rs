//! Shrinks plans with several `hold` steps, each of which suspends a thread at a function while the others keep
//! running.
//!
//! Every hold shifts all later events, so a plan often stops failing when an unrelated hold is removed. But a race
//! usually needs only one hold, and recurs with other seeds. So instead of dropping one hold at a time, the candidates
//! keep only one or a few, and try several seeds.

use harness::{Outcome, Plan, plan::Nanos, shrink::without_step};

use super::{Candidate, seeds_to_try};
use crate::{
    run::used,
    spec::{
        Installed,
        function_steps::awaited_function,
        steps::{Action, StepKind},
    },
};

/// The number of seeds, besides the plan's own, with which `shrink` tries each subset of a plan's `hold` steps, which
/// suspend one thread at a function.
const OTHER_SEED_COUNT: usize = 4;

/// Returns variants of a failing plan that keep only some of its `hold` steps, which suspend one thread at a function.
/// The most promising variant comes first. Returns none if the plan has fewer than two such steps.
pub fn fewer_holds(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let is_function_hold = |position: &usize| {
        let step = &plan.steps[*position];
        step.action.step_kind() == StepKind::Hold && awaited_function(step).is_some()
    };
    let holds: Vec<usize> = (0..plan.steps.len()).filter(is_function_hold).collect();
    if holds.len() < 2 {
        return Vec::new();
    }
    let effective = used::RunNotes::from_result(result).effective;
    let fired: Vec<usize> = holds.iter().copied().filter(|position| effective.contains(position)).collect();

    // Try no holds, then each half, and then each hold alone. Later holds come first, because they are closer to the
    // failure.
    let (early_half, late_half) = fired.split_at(fired.len() / 2);
    let mut subsets: Vec<&[usize]> = Vec::new();
    for subset in [&[][..], late_half, early_half].into_iter().chain(fired.chunks(1).rev()) {
        if subset.len() < holds.len() && !subsets.contains(&subset) {
            subsets.push(subset);
        }
    }

    let keep_only = |kept: &[usize], seed: u64| {
        let mut smaller = Plan { seed, ..plan.clone() };
        for position in holds.iter().rev().filter(|position| !kept.contains(position)) {
            smaller = without_step(&smaller, *position);
        }
        (format!("with {} of {} holds", kept.len(), holds.len()), smaller)
    };
    let mut candidates = Vec::new();
    // A hold whose function was never called had no effect, so dropping those is the safest change.
    if fired.len() < holds.len() {
        candidates.push(keep_only(&fired, plan.seed));
    }
    for seed in seeds_to_try(plan, OTHER_SEED_COUNT) {
        candidates.extend(subsets.iter().map(|subset| keep_only(subset, seed)));
    }
    candidates
}

/// Returns the longest time for which one of the plan's `hold` steps suspends a thread, or `None` if it has no such
/// step.
///
/// `shrink` must not increase this by resetting a duration to its default. A longer hold could cause the same failure
/// for a different reason, by triggering a timeout.
pub fn longest_hold(plan: &Plan<Installed>) -> Option<Nanos> {
    let durations = plan.steps.iter().filter_map(|step| match step.action {
        Action::Hold { lasting } => Some(lasting),
        _ => None,
    });
    durations.max()
}
