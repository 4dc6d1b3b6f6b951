//! Runs the plan of a violation once more without its faults.
//!
//! A failure that needs no fault is often a mistake of the system file or of its client. No text of a message shows
//! that as reliably as this experiment.

use std::ops::ControlFlow;

use crate::{
    any::AnyPlan,
    cli::{campaign::pool::Pool, worker::Job},
    report::blame::Blame,
    run::RunOptions,
    verdict::Verdict,
};

/// Runs a plan without its faults, and compares the result with `verdict`, which the whole plan gave. `without_checks`
/// are the checkers that the first run left out. Returns `None` if the verdict is no violation, the system cannot
/// remove faults, or the user interrupts the run.
pub fn find(
    pool: &Pool,
    plan: &AnyPlan,
    verdict: &Verdict,
    without_checks: &[String],
) -> std::io::Result<Option<Blame>> {
    let backend = plan.system.backend;
    let Some(calm) = verdict.class.is_violation().then(|| backend.without_faults(plan)).flatten() else {
        return Ok(None);
    };
    let text = |plan: &AnyPlan| AnyPlan { recorded: None, ..plan.clone() }.to_string();
    let mut other = (text(&calm) == text(plan)).then(|| verdict.clone());
    if other.is_none() {
        let options = RunOptions { without_checks: without_checks.to_vec(), ..RunOptions::default() };
        let pool = Pool { jobs: 1, confirm: false, repeat_one_of: 0, forward_stderr: false, ..*pool };
        pool.run(std::iter::once(Job { options, ..Job::new(0, &calm) }), |done| {
            other = Some(done.result.verdict);
            ControlFlow::Continue(())
        })?;
    }
    let advice = |other: &Verdict| other.class.is_violation().then(|| backend.advice_without_faults(plan, other));
    Ok(other.map(|other| Blame::new(verdict, &other, advice(&other).flatten())))
}
