//! Chooses between two shrunk plans with equally many steps, by how many seeds reproduce the failure.
//!
//! Shorter times and default settings make a plan easier to read, but they can narrow the bug's timing window.
//! `confirm` would then need more seeds.

use std::{
    ops::{ControlFlow, Range},
    sync::atomic::{AtomicBool, Ordering},
    time::Instant,
};

use crate::{
    any::AnyPlan,
    pool::worker::Job,
    questions::shrinker::{Shrinker, is_same_failure},
    result::RunResult,
};

/// The number of extra seeds with which each of two shrunk plans runs, to compare their failure rates.
const SAMPLE_SEEDS: usize = 10;

/// Shrinking compares its final plan with an earlier one that has as many steps, but less simple times and settings. If
/// the final plan fails with this many of the extra seeds, it is kept without running the earlier one.
const FAILURES_ENOUGH: usize = SAMPLE_SEEDS / 2;

/// Shrinking goes back from its final plan to an earlier, less simplified one only if that fails with at least this
/// many more seeds. A smaller lead is often luck.
const LEAD_MIN: usize = 2;

impl Shrinker {
    /// Whether the plan `untidy` reproduces the failure `wanted` with clearly more seeds than its simplified version
    /// `tidy`. Returns false if time runs out first.
    pub(super) fn fails_more_often(
        &self,
        untidy: &AnyPlan,
        tidy: &AnyPlan,
        wanted: &RunResult,
    ) -> std::io::Result<bool> {
        // Each plan was chosen because it fails with its own seed, so those seeds do not count.
        let seeds: Vec<u64> =
            (1..).filter(|seed| ![untidy.seed, tidy.seed].contains(seed)).take(SAMPLE_SEEDS).collect();
        let tidy_failures = match self.count_failures(tidy, &seeds, wanted, 0..FAILURES_ENOUGH)? {
            Some(count) if count < FAILURES_ENOUGH => count,
            _ => return Ok(false),
        };
        let enough = tidy_failures + LEAD_MIN;
        let untidy_failures = self.count_failures(untidy, &seeds, wanted, enough..enough)?;
        Ok(untidy_failures.is_some_and(|count| count >= enough))
    }

    /// Counts the seeds with which a plan reproduces the failure `wanted`.
    ///
    /// The caller needs the exact count only if it lies within `relevant`. So no more seeds start once the count has
    /// reached the end of that range, or can no longer reach its start. Returns `None` if time runs out first.
    fn count_failures(
        &self,
        plan: &AnyPlan,
        seeds: &[u64],
        wanted: &RunResult,
        relevant: Range<usize>,
    ) -> std::io::Result<Option<usize>> {
        let is_decided = AtomicBool::new(false);
        let needed = seeds.iter().take_while(|_| Instant::now() < self.deadline && !is_decided.load(Ordering::Relaxed));
        let jobs = needed.map(|seed| Job::new(*seed, &AnyPlan { seed: *seed, ..plan.clone() }));

        let mut left = seeds.len();
        let mut failures = 0;
        self.candidate_pool().run(jobs, |done| {
            left -= 1;
            failures += usize::from(is_same_failure(&done.result, wanted));
            let is_outside = failures >= relevant.end || failures + left < relevant.start;
            if is_outside || left == 0 {
                is_decided.store(true, Ordering::Relaxed);
            }
            ControlFlow::Continue(())
        })?;
        Ok(is_decided.into_inner().then_some(failures))
    }
}
