//! Replaces a `sweep` step with the one power loss that fails.
//!
//! A sweep checks the effect of a power loss at many earlier points in a run. When it finds a bad point, Reenact
//! confirms the failure with an ordinary `power-loss` step there, and notes that point in the result.

use harness::{Outcome, Plan};

use crate::{run::used, spec::Installed};

/// If a `sweep` step, which tries a power loss at many points, found the run's failure, returns the plan that confirmed
/// it. That plan replaces the sweep with an ordinary power loss at the failing point.
pub fn with_single_power_loss(plan: &Plan<Installed>, result: &Outcome) -> Option<Plan<Installed>> {
    used::RunNotes::from_result(result).swept.map(|crash_point| crash_point.to_ordinary_plan(plan))
}
