//! Reruns a failing plan without its faults, to find out whether they are to blame.
//!
//! A failure that needs no fault is often a mistake in the system file or its client. This *control run* detects such
//! mistakes more reliably than any inspection of error messages could.

use crate::{any::AnyPlan, experiment::Experiment, pool::Pool, report::blame::Blame, verdict::Verdict};

/// Runs `plan` without its faults, and compares the result with `verdict`, the result of the complete plan.
///
/// The returned [`Blame`] tells the report whether the failure needs the faults. Returns `None` if `verdict` is not a
/// violation, the system cannot remove faults, or the pool is stopped.
pub fn run_without_faults(pool: &Pool, plan: &AnyPlan, verdict: &Verdict) -> std::io::Result<Option<Blame>> {
    if !verdict.class.is_violation() {
        return Ok(None);
    }
    let backend = plan.system.backend;
    let Some(control_plan) = backend.without_faults(plan) else { return Ok(None) };

    let plan_text = |plan: &AnyPlan| AnyPlan { recorded: None, ..plan.clone() }.to_string();
    let control = if plan_text(&control_plan) == plan_text(plan) {
        // The plan has no faults, so the failing run is its own control run.
        Some(verdict.clone())
    } else {
        Experiment::new(pool).one(control_plan)?.map(|control| control.done.result.verdict)
    };
    Ok(control.map(|control| from_control(plan, verdict, &control)))
}

/// Compares a failure's `verdict` with `control`, that of a run without faults, and adds the system's advice.
pub(super) fn from_control(plan: &AnyPlan, verdict: &Verdict, control: &Verdict) -> Blame {
    let backend = plan.system.backend;
    let advice = if control.class.is_violation() { backend.advice_without_faults(plan, control) } else { None };
    Blame::new(verdict, control, advice)
}
