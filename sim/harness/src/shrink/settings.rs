//! Proposes simplifications of everything in a plan except its steps: a simpler setup, knobs (settings) at their
//! defaults, and fewer defects.

use super::Reduction;
use crate::{
    plan::Plan,
    system::{Setup as _, System},
};

/// Returns the simplifications for shrinking to try outside a plan's steps: a simpler setup (such as fewer nodes),
/// settings at their defaults, and fewer enabled defects, in that order.
pub(super) fn reductions<S: System>(plan: &Plan<S>) -> Vec<Reduction<'_, S>> {
    let mut reductions = Vec::new();
    for (description, setup) in plan.setup.simpler() {
        reductions.push(Reduction::new(description, plan, |plan| plan.setup = setup));
    }
    reductions.extend(knob_resets(plan));
    reductions.extend(defect_removals(plan));
    reductions
}

/// Returns smaller values to try for a count such as the number of nodes: `minimum`, the value halfway to it, and
/// `current - 1`. It returns nothing if `current` is already the minimum.
pub fn smaller_counts(current: u64, minimum: u64) -> impl Iterator<Item = u64> {
    let halfway = minimum + current.saturating_sub(minimum) / 2;
    let mut counts = vec![minimum, halfway, current.saturating_sub(1)];
    counts.dedup();
    counts.into_iter().filter(move |count| (minimum..current).contains(count))
}

/// Proposes resetting all of a plan's knobs (settings) to their defaults at once, and then each one on its own.
fn knob_resets<S: System>(plan: &Plan<S>) -> Vec<Reduction<'_, S>> {
    let reset_all = |plan: &mut Plan<S>| plan.knobs = plan.default_knobs();
    let mut reductions = vec![Reduction::new("all knobs at their defaults", plan, reset_all)];
    for name in plan.resettable_knobs() {
        reductions.push(Reduction::new(format!("`{name}` at its default"), plan, |plan| plan.knobs.reset(name)));
    }
    reductions
}

/// Proposes disabling each of the plan's defects (deliberately enabled bugs) in turn. At least one defect always stays,
/// because a plan without defects could only fail for a different reason.
fn defect_removals<S: System>(plan: &Plan<S>) -> Vec<Reduction<'_, S>> {
    if plan.defects.len() + plan.test_defects.len() < 2 {
        return Vec::new();
    }

    let mut reductions = Vec::new();
    for defect in plan.defects.iter().chain(&plan.test_defects) {
        reductions.push(Reduction::new(format!("without the defect {defect}"), plan, move |plan| {
            plan.defects.retain(|other| other != defect);
            plan.test_defects.retain(|other| other != defect);
        }));
    }
    reductions
}
