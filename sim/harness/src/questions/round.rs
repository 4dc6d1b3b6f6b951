//! Reruns only the round in which a plan failed, as a cheap first attempt at a smaller reproduction.
//!
//! A generated plan may chain several rounds: groups of steps that combine a cluster condition, an activity and a
//! fault. Most failures need only one of them, and a single short run shows whether that is the case.

use crate::{
    any::AnyPlan,
    experiment::{Answer, Experiment, Rerun},
    known,
    pool::{FinishedJob, Pool},
};

/// Runs the round (a self-contained group of steps) in which `plan` failed as a plan of its own, to get a shorter
/// reproduction. `done` is the run of the whole plan.
///
/// Returns the shorter plan and its run if it fails with the same fingerprint, and is not accepted as a known failure.
pub fn run_failing_round(
    pool: &Pool,
    plan: &AnyPlan,
    done: &FinishedJob,
) -> std::io::Result<Option<(AnyPlan, FinishedJob)>> {
    if !done.result.verdict.class.is_violation() {
        return Ok(None);
    }
    let Some(round) = plan.system.backend.failing_round(plan, &done.result) else { return Ok(None) };

    let rerun = Experiment::for_report(pool).about(&done.result).one(round)?;
    let Some(Rerun { plan: round, done: mut round_run, answer: Answer::Same, .. }) = rerun else { return Ok(None) };
    round_run.number = done.number;
    // The round may match the `when` clause of a `known` entry, although the whole plan did not.
    let is_known = known::accepts(&plan.body.known_failures, &round, &round_run.result);
    Ok((!is_known).then_some((round, round_run)))
}
