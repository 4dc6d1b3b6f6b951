//! Lists the faults of a failing run for the harness, which tests with fresh seeds whether the failure needs each one.

use harness::{Outcome, Plan, any::Suspect};

use crate::{
    spec::{Installed, secrets::Mask, steps::StepKind},
    system::faults::InjectedFaults,
};

/// Returns each fault and command that took effect.
pub fn list(plan: &Plan<Installed>, result: &Outcome) -> Vec<Suspect> {
    // The result of a sweep belongs to another plan. After an endless loop, each rerun would take many seconds.
    if plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Sweep) || result.verdict.step == 0 {
        return Vec::new();
    }
    let faults = InjectedFaults::new(plan, result);
    let mask = Mask::for_system(&plan.setup);
    let to_suspect = |index| Suspect {
        positions: faults.steps(index).map(|timing| timing.position).collect(),
        lines: faults.steps(index).map(|timing| mask.hide(&faults.describe(timing))).collect(),
    };
    (0..faults.count()).map(to_suspect).collect()
}
