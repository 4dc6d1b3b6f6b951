//! Simpler setups, defaults instead of knobs, and fewer defects.

use super::Reduction;
use crate::{
    plan::Plan,
    system::{Setup as _, System},
};

/// Every simplification except those of steps.
pub(super) fn simpler<S: System>(plan: &Plan<S>) -> Vec<Reduction<S>> {
    let setups = plan.setup.simpler().into_iter();
    let mut all: Vec<_> = setups.map(|(what, setup)| Reduction::new(what, Plan { setup, ..plan.clone() })).collect();
    all.extend(knobs(plan));
    all.extend(defects(plan));
    all
}

/// Smaller values of a count: the least, half-way to it, and one less.
pub fn smaller_counts(now: u64, least: u64) -> impl Iterator<Item = u64> {
    let mut counts = vec![least, least + now.saturating_sub(least) / 2, now.saturating_sub(1)];
    counts.dedup();
    counts.into_iter().filter(move |next| (least..now).contains(next))
}

fn knobs<S: System>(plan: &Plan<S>) -> Vec<Reduction<S>> {
    let defaults = Plan { knobs: plan.default_knobs(), ..plan.clone() };
    let mut all = vec![Reduction::new("all knobs at their defaults", defaults)];
    for name in plan.resettable_knobs() {
        let mut plan = plan.clone();
        plan.knobs.reset(name);
        all.push(Reduction::new(format!("`{name}` at its default"), plan));
    }
    all
}

/// Leaves out defects. One of them stays, because a plan without defects would fail for another
/// reason.
fn defects<S: System>(plan: &Plan<S>) -> Vec<Reduction<S>> {
    let mut all = Vec::new();
    if plan.defects.len() + plan.test_defects.len() < 2 {
        return all;
    }
    for defect in plan.defects.iter().chain(&plan.test_defects) {
        let mut plan = plan.clone();
        plan.defects.retain(|other| other != defect);
        plan.test_defects.retain(|other| other != defect);
        all.push(Reduction::new(format!("without the defect {defect}"), plan));
    }
    all
}
