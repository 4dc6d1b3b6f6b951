//! Decides whether a disk state that failed in a sweep reveals a bug.
//!
//! A sweep rewinds the disks to many earlier times, and checks what a power loss would have left. A failure there is
//! only a *suspect*. Runs are deterministic, so the same plan with an ordinary power loss at the suspect's time
//! produces the same disks, and the result of that control run replaces the sweep's. Sweeps therefore need no rules of
//! their own, and their failures have the usual fingerprints.

use harness::{
    Outcome, Plan,
    evidence::Row,
    plan::{Nanos, Step, When},
    verdict::{Class, Verdict},
};

use crate::spec::{
    Installed,
    steps::{Action, StepKind, Target},
    terms::CoverageGap,
};

pub use crate::run::components::sweep::SweptPowerLoss;

/// The name of the counter, in a run's result, of the power losses that `sweep` steps tried and the system recovered
/// from.
pub const SWEEP_STATES_ROW: &str = "sweep-states";

impl SweptPowerLoss {
    /// Returns `plan` with this power loss as ordinary steps, instead of its `sweep` steps, so that a normal run can
    /// confirm the failure. If only one machine loses power, the other running machines are killed at the same time.
    /// The existing steps keep their numbers.
    pub fn to_ordinary_plan(&self, plan: &Plan<Installed>) -> Plan<Installed> {
        let mut plan = Plan { trigger: Vec::new(), ..plan.clone() };
        for step in &mut plan.steps {
            if step.action.step_kind() == StepKind::Sweep {
                step.action = Action::Mark {};
            }
        }

        let at_power_loss = |action| Step { when: When::At(Nanos(self.at_ns)), action };
        for name in &self.members {
            let node = Target::new(name);
            let loses_power = self.only.as_ref().is_none_or(|only| only == name);
            let crash = if loses_power {
                Action::PowerLoss { node, down: Nanos::secs(1), disk: None, draw: self.draw }
            } else {
                Action::Kill { node, down: Nanos::millis(500) }
            };
            plan.steps.push(at_power_loss(crash));
        }
        // The clients must stop here, because later writes would hide a lost one.
        plan.steps.push(at_power_loss(Action::Finish {}));
        plan
    }
}

/// Confirms a failure that a `sweep` step found by rewinding the disks. It reruns the plan with an ordinary power loss
/// at the time of `suspect`, and returns that run's result, which replaces the original one. If the failure does not
/// recur, wrong data leaves the run without a verdict. Any other failure only leaves the sweep unfinished, because
/// clocks that were not rewound can keep a server from starting.
///
/// `run_power_loss` runs the plan with the given power loss instead of its sweeps.
pub fn confirm_suspect(suspect: &SweptPowerLoss, run_power_loss: impl Fn(&SweptPowerLoss) -> Outcome) -> Outcome {
    let mut power_loss = suspect.clone();
    let mut result = run_power_loss(&power_loss);
    if !result.verdict.class.is_violation() {
        // If a timer woke the writing thread at exactly this time, the power loss came before the thread's file
        // operation. So try again a nanosecond later.
        power_loss.at_ns += 1;
        result = run_power_loss(&power_loss);
    }

    let machines = power_loss.only.as_deref().unwrap_or("every machine");
    let at = Nanos(power_loss.at_ns);
    if result.verdict.class.is_violation() {
        result.append_to_message(&format!("the sweep has found this with a power loss of {machines} at {at}"));
    } else {
        result.stats.idle_steps.clear();
        result.evidence.set(Row::Gap(CoverageGap::UnfinishedSweep.into()), 1);
        if suspect.has_wrong_data {
            let detail = format!(
                "a sweep found wrong data after a power loss of {machines} at {at}, but a rerun with that power loss \
                 did not; if the data depends on the time, add `sweeps` to `without` in [run]"
            );
            let Verdict { step, time_ns, trace, .. } = result.verdict;
            result.set_verdict(Verdict::new(Class::Inconclusive, "sweep", detail, step, time_ns, trace));
        }
    }
    result
}
