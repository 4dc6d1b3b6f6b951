//! Chooses the apparent duplicates that get a second run.
//!
//! A rare bug can share its fingerprint and its kinds of steps with a common one. Only the guessed cause tells them
//! apart, and that takes the second run, which records the story.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::{any::AnyPlan, known, pool::FinishedJob, questions::explanation};

/// This many apparent duplicates of a fingerprint all get a second run. After them, one in `SAMPLED_ONE_IN` does.
const EXAMINED_MAX: u64 = 200;
const SAMPLED_ONE_IN: u64 = 4;

/// The number of apparent duplicates of each fingerprint that this process has seen.
#[derive(Default)]
pub struct Duplicates(Mutex<BTreeMap<String, u64>>);

impl Duplicates {
    /// Whether a violation that the corpus would drop should be repeated, to see whether it suggests a new cause.
    pub fn deserves_second_run(&self, plan: &AnyPlan, done: &FinishedJob, known: &[known::KnownEntry]) -> bool {
        let has_faults = plan.system.needs_system_file && !done.result.stats.faults_fired.is_empty();
        if !has_faults || known::accepts(known, plan, &done.result) || explanation::skips_experiments() {
            return false;
        }
        let mut counts = self.0.lock();
        let count = counts.entry(done.result.verdict.fingerprint.clone()).or_default();
        *count += 1;
        *count <= EXAMINED_MAX || count.is_multiple_of(SAMPLED_ONE_IN)
    }
}
