//! Reruns only the round in which a plan failed, as a cheap first attempt at a smaller reproduction.
//!
//! A generated plan may chain several rounds: groups of steps that combine a cluster condition, an activity and a
//! fault. Most failures need only one of them, and a single short run shows whether that is the case.

use std::ops::ControlFlow;

use crate::{
    any::AnyPlan,
    known,
    pool::{FinishedJob, Pool, worker::Job},
    run::RunOptions,
};

/// Runs the round (a self-contained group of steps) in which `plan` failed as a plan of its own, to get a shorter
/// reproduction. `done` is the run of the whole plan, and `without_checks` names the checkers that were disabled in it.
///
/// Returns the shorter plan and its run if it fails with the same fingerprint, and is not accepted as a known failure.
pub fn run_failing_round(
    pool: &Pool,
    plan: &AnyPlan,
    done: &FinishedJob,
    without_checks: &[String],
) -> std::io::Result<Option<(AnyPlan, FinishedJob)>> {
    if !done.result.verdict.class.is_violation() {
        return Ok(None);
    }
    let Some(round) = plan.system.backend.failing_round(plan, &done.result) else { return Ok(None) };

    let options = RunOptions { without_checks: without_checks.to_vec(), ..RunOptions::default() };
    let job = Job { options, ..Job::new(done.number, &round) };
    let mut round_run = None;
    Pool { workers: 1, spot_check_one_in: 0, ..*pool }.run(std::iter::once(job), |finished| {
        round_run = Some(finished);
        ControlFlow::Continue(())
    })?;
    let Some(round_run) = round_run else { return Ok(None) };

    if round_run.result.verdict.fingerprint != done.result.verdict.fingerprint {
        return Ok(None);
    }
    // The round may match the `when` clause of a `known` entry, although the whole plan did not.
    if known::accepts(&plan.body.known_failures, &round, &round_run.result) {
        return Ok(None);
    }
    Ok(Some((round, round_run)))
}
