//! Chooses between two shrunk plans with equally many steps, by how many seeds reproduce the failure.
//!
//! Shorter times and default settings make a plan easier to read, but they can narrow the bug's timing window.
//! `confirm` would then need more seeds.

use crate::{
    any::AnyPlan,
    experiment::{Counts, Experiment},
};

/// The number of extra seeds with which each of two shrunk plans runs, to compare their failure rates.
const SAMPLE_SEEDS: u64 = 10;

/// Shrinking compares its final plan with an earlier one that has as many steps, but less simple times and settings. If
/// the final plan fails with this many of the extra seeds, it is kept without running the earlier one.
const FAILURES_ENOUGH: u64 = SAMPLE_SEEDS / 2;

/// Shrinking goes back from its final plan to an earlier, less simplified one only if that fails with at least this
/// many more seeds. A smaller lead is often luck.
const LEAD_MIN: u64 = 2;

/// Whether the plan `untidy` reproduces the failure with clearly more seeds than its simplified version `tidy`. Returns
/// false if time runs out first, or the host ends one of the simplified version's runs.
pub fn fails_more_often(experiment: &mut Experiment<'_>, untidy: &AnyPlan, tidy: &AnyPlan) -> std::io::Result<bool> {
    // Each plan was chosen because it fails with its own seed, so those seeds do not count.
    let seeds = || (1..).filter(|seed| ![untidy.seed, tidy.seed].contains(seed)).take(SAMPLE_SEEDS as usize);
    let variants = seeds().map(|seed| AnyPlan { seed, ..tidy.clone() });
    let enough = match experiment.count(variants, |counts| counts.same >= FAILURES_ENOUGH)? {
        Some(Counts { same, lost: 0, .. }) if same < FAILURES_ENOUGH => same + LEAD_MIN,
        _ => return Ok(false),
    };

    let is_decided = |counts: Counts| counts.same >= enough || counts.different + counts.lost > SAMPLE_SEEDS - enough;
    let counts = experiment.count(seeds().map(|seed| AnyPlan { seed, ..untidy.clone() }), is_decided)?;
    Ok(counts.is_some_and(|counts| counts.same >= enough))
}
