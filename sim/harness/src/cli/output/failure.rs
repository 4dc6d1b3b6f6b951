//! The released functions that format failure reports for typed plans. They erase the types, and call `any_failure`.

use std::path::Path;

use crate::{
    any::{AnyPlan, AnySystem},
    campaign::failure_text,
    plan::Plan,
    run::Outcome,
    system::System,
};

/// Returns the full report of a failed run: a title that identifies the run, followed by [`details`].
pub fn report<S: System>(plan: &Plan<S>, outcome: &Outcome, stderr: &str) -> String {
    failure_text::full_report(&AnyPlan::from_typed(plan), &outcome.clone().into(), stderr)
}

/// Returns the short report of a failed run: a title that identifies the run, followed by [`short`].
pub fn summary<S: System>(plan: &Plan<S>, outcome: &Outcome, stderr: &str) -> String {
    failure_text::short_report(&AnyPlan::from_typed(plan), &outcome.clone().into(), stderr)
}

/// Returns the short report of a failed run without its title: the message, the events that led to it, and the
/// fingerprint.
pub fn short<S: System>(outcome: &Outcome, stderr: &str) -> String {
    failure_text::short_report_body(AnySystem::of::<S>(), &outcome.clone().into(), stderr)
}

/// Returns the full report of a failed run without the title that names its scenario and seed.
pub fn details<S: System>(plan: &Plan<S>, outcome: &Outcome, stderr: &str) -> String {
    failure_text::full_report_body(&AnyPlan::from_typed(plan), &outcome.clone().into(), stderr)
}

/// Asks the system to explain a violation, which may take further runs, and returns the text.
pub fn explanation<S: System>(plan: &Plan<S>, outcome: &Outcome) -> String {
    failure_text::explanation(&AnyPlan::from_typed(plan), &outcome.clone().into())
}

/// Returns the `replay` and `shrink` command lines for the plan saved at `plan`.
pub fn to_repeat<S: System>(plan: &Path) -> String {
    failure_text::replay_and_shrink_commands(AnySystem::of::<S>(), plan)
}
