//! Tries the round in which a plan has failed on its own.
//!
//! A plan may chain dozens of rounds, and most failures need only one. That costs a single short run to find out.

use std::ops::ControlFlow;

use crate::{
    any::AnyPlan,
    cli::{
        campaign::{
            known,
            pool::{Done, Pool},
        },
        worker::Job,
    },
    run::RunOptions,
};

/// Returns the failing round as a plan, with its run, if it fails in the same way as the whole plan did in `done`.
pub fn alone(
    pool: &Pool,
    plan: &AnyPlan,
    done: &Done,
    without_checks: &[String],
) -> std::io::Result<Option<(AnyPlan, Done)>> {
    let is_violation = done.result.verdict.class.is_violation();
    let Some(round) = is_violation.then(|| plan.system.backend.failing_round(plan, &done.result)).flatten() else {
        return Ok(None);
    };
    let options = RunOptions { without_checks: without_checks.to_vec(), ..RunOptions::default() };
    let job = Job { options, ..Job::new(done.number, &round) };
    let mut same = None;
    Pool { jobs: 1, repeat_one_of: 0, ..*pool }.run(std::iter::once(job), |other| {
        same = Some(other).filter(|other| other.result.verdict.fingerprint == done.result.verdict.fingerprint);
        ControlFlow::Continue(())
    })?;
    // The round may have a cause that an entry of `known` names, although the whole plan did not.
    let same = same.filter(|same| !known::accepts(&plan.body.known_failures, &round, &same.result));
    Ok(same.map(|same| (round, same)))
}
