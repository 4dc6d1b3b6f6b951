//! Chooses the apparent duplicates that get a second run.
//!
//! A rare bug can share its fingerprint and its kinds of steps with a common one. Only the guessed cause tells them
//! apart, and that takes the second run, which records the story. A sample would miss a cause that occurs once in a
//! night, so none is skipped.

use crate::{any::AnyPlan, known, pool::FinishedJob, questions::explanation};

/// Whether a violation that the corpus would drop should be repeated, to see whether it suggests a new cause.
pub fn deserves_second_run(plan: &AnyPlan, done: &FinishedJob, known: &[known::KnownEntry]) -> bool {
    let has_faults = plan.system.needs_system_file && !done.result.stats.faults_fired.is_empty();
    has_faults && !known::accepts(known, plan, &done.result) && !explanation::skips_experiments()
}
