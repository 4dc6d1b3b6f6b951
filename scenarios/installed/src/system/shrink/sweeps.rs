//! Shrinks the failure of a sweep to a plan with an ordinary power loss.

use harness::{Plan, result::RunResult};

use crate::{run::used, spec::Installed};

/// Returns the plan with the ordinary power loss that has really failed, if a sweep has found the failure.
pub fn ordinary(plan: &Plan<Installed>, result: &RunResult) -> Option<Plan<Installed>> {
    used::Notes::of(result).swept.map(|moment| moment.ordinary(plan))
}
