//! Finds the cause of a shrunk failure: the step kinds, crash points and choices that it needs.
//!
//! Shrinking already removed the unnecessary steps. But it cannot tell whether a *choice* matters: a list of values in
//! the system file, from which each plan picks one. A plan contains only the picked value. So this module tries the
//! other values from the campaign's system file.

use std::time::Instant;

use crate::{
    any::AnyPlan,
    experiment::{Answer, Experiment},
    known,
    pool::Pool,
    questions::shrunk::ShrunkPlan,
};

/// The number of seeds with which a shrunk plan tries to reproduce its failure after one of the system file's choices
/// (such as a server option) is switched to another value.
const SEEDS_PER_ALTERNATIVE: u64 = 3;

/// Returns the step kinds, crash points and choices that a shrunk failure needs, or `None` if its fingerprint is enough
/// to identify the bug. `setup` is the campaign's system file, and `known` lists the failures that the user tolerates.
///
/// A choice is a value that the plan picked from a list in the system file. It is dropped from the result only if runs
/// before `deadline` reproduce the failure with each of the other values. Dropping it sooner would let a `known` entry
/// with this cause accept a failure with a value that is meant to be safe.
pub fn find(
    pool: Pool,
    shrunk: &ShrunkPlan,
    setup: Option<&AnyPlan>,
    known: &[known::KnownEntry],
    deadline: Instant,
) -> std::io::Result<Option<Vec<String>>> {
    let plan = &shrunk.plan;
    let Some(mut cause) = known::ingredients(known, plan, &shrunk.result) else { return Ok(None) };
    let Some(setup) = setup else { return Ok(Some(cause)) };

    let mut experiment = Experiment::new(&Pool { deadline: Some(deadline), ..pool }).about(&shrunk.result);
    for (choice, alternatives) in plan.system.typed.other_choices(plan, setup) {
        if cause.contains(&choice) && all_reproduce(&mut experiment, &alternatives)? {
            cause.retain(|ingredient| *ingredient != choice);
        }
    }
    Ok(Some(cause))
}

/// Returns the cause for a shrunk failure's `known` entry, without the choices that [`find`] left out of `needed`.
pub fn suggest(ShrunkPlan { plan, result, .. }: &ShrunkPlan, needed: &[String]) -> Vec<String> {
    let possible = plan.possible_causes(result).unwrap_or_default();
    let mut parts = plan.system.backend.suggested_cause(plan, result);
    parts.retain(|part| needed.contains(part) || !possible.contains(part));
    parts
}

/// Whether each of the plans reproduces the failure with one of [`SEEDS_PER_ALTERNATIVE`] seeds.
fn all_reproduce(experiment: &mut Experiment<'_>, plans: &[AnyPlan]) -> std::io::Result<bool> {
    for plan in plans {
        let with_seed = |offset| AnyPlan { seed: plan.seed.wrapping_add(offset), ..plan.clone() };
        if experiment.first((0..SEEDS_PER_ALTERNATIVE).map(with_seed), |answer, _| answer == Answer::Same)?.is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}
