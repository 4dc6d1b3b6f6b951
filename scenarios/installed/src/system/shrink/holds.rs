//! Shrinks plans with many holds at functions.
//!
//! Each hold moves all later events, so a plan often stops failing if an unrelated hold is removed.
//! But a race mostly needs one hold, and comes again with other seeds. So these plans try to keep one, not to drop one.

use harness::{Plan, plan::Nanos, result::RunResult, shrink::without_step};

use crate::{
    run::used,
    spec::{
        Installed,
        entries::awaited,
        steps::{Action, Kind},
    },
};

/// The seeds that each choice of holds gets, beside that of the plan.
const OTHER_SEEDS: u64 = 4;

/// Plans with fewer holds at functions than a failing one, the most promising first.
pub fn fewer_holds(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    let is_hold = |at: &usize| plan.steps[*at].action.sort() == Kind::Hold && awaited(&plan.steps[*at]).is_some();
    let holds: Vec<usize> = (0..plan.steps.len()).filter(is_hold).collect();
    if holds.len() < 2 {
        return Vec::new();
    }
    let effective = used::Notes::of(result).effective;
    let fired: Vec<usize> = holds.iter().copied().filter(|at| effective.contains(at)).collect();
    let (early, late) = fired.split_at(fired.len() / 2);
    // The last holds are nearest to the failure.
    let mut choices: Vec<&[usize]> = Vec::new();
    for kept in [&[][..], late, early].into_iter().chain(fired.chunks(1).rev()) {
        choices.extend((kept.len() < holds.len() && !choices.contains(&kept)).then_some(kept));
    }
    let only = |kept: &[usize], seed: u64| {
        let gone = holds.iter().rev().filter(|at| !kept.contains(at));
        let what = format!("with {} of {} holds", kept.len(), holds.len());
        (what, gone.fold(Plan { seed, ..plan.clone() }, |plan, at| without_step(&plan, *at)))
    };
    let seeds = [plan.seed].into_iter().chain((1..).filter(|seed| *seed != plan.seed).take(OTHER_SEEDS as usize));
    // A hold whose function never came has changed nothing.
    let without_idle = (fired.len() < holds.len()).then(|| only(&fired, plan.seed));
    without_idle.into_iter().chain(seeds.flat_map(|seed| choices.iter().map(move |kept| only(kept, seed)))).collect()
}

/// The longest hold of a plan. Shrinking must not raise it to the default, because a longer hold can cause the same
/// failure in another way, by a timeout.
pub fn longest_hold(plan: &Plan<Installed>) -> Option<Nanos> {
    plan.steps
        .iter()
        .filter_map(|step| if let Action::Hold { lasting } = step.action { Some(lasting) } else { None })
        .max()
}
