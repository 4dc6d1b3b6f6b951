//! The reports of failures, for programs that know the type of their system. The module `any_failure` writes them.

use std::path::Path;

use super::any_failure;
use crate::{
    any::{AnyPlan, AnySystem},
    plan::Plan,
    run::Outcome,
    system::System,
};

/// The report of a failed run. The first line says which run it was; see [`details`] for the rest.
pub fn report<S: System>(plan: &Plan<S>, outcome: &Outcome, stderr: &str) -> String {
    any_failure::report(&AnyPlan::of(plan), &outcome.clone().into(), stderr)
}

/// The short report of a failed run. The first line says which run it was.
pub fn summary<S: System>(plan: &Plan<S>, outcome: &Outcome, stderr: &str) -> String {
    any_failure::summary(&AnyPlan::of(plan), &outcome.clone().into(), stderr)
}

/// The failure in one sentence, and the last events that matter.
pub fn short<S: System>(outcome: &Outcome, stderr: &str) -> String {
    any_failure::short(AnySystem::of::<S>(), &outcome.clone().into(), stderr)
}

/// Everything about a failed run except its scenario and seed.
pub fn details<S: System>(plan: &Plan<S>, outcome: &Outcome, stderr: &str) -> String {
    any_failure::details(&AnyPlan::of(plan), &outcome.clone().into(), stderr)
}

/// The system's own explanation of a failure.
pub fn explanation<S: System>(plan: &Plan<S>, outcome: &Outcome) -> String {
    any_failure::explanation(&AnyPlan::of(plan), &outcome.clone().into())
}

/// The commands that repeat the run of a plan and make the plan smaller.
pub fn to_repeat<S: System>(plan: &Path) -> String {
    any_failure::to_repeat(AnySystem::of::<S>(), plan)
}
