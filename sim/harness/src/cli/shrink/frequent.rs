//! Chooses, among plans with equally many steps, the one that fails with more seeds.
//!
//! Shorter times and default knobs make a plan easier to read, but they can narrow the window of the bug. `confirm`
//! then needs more seeds.

use std::{
    ops::{ControlFlow, Range},
    sync::atomic::{AtomicBool, Ordering},
    time::Instant,
};

use super::{Runner, is_same_failure};
use crate::{
    any::AnyPlan,
    cli::{campaign::pool::Pool, worker::Job},
    result::RunResult,
};

/// The number of further seeds with which each of the two compared plans runs.
const SEEDS: usize = 10;

/// The plan that is easier to read stays without a comparison if it fails with this many of the further seeds.
const OFTEN: usize = SEEDS / 2;

/// The plan that is harder to read wins only if it fails with at least this many more seeds. A smaller lead is often
/// luck.
const LEAD: usize = 2;

impl Runner {
    /// Whether `untidy` fails like `wanted` clearly more often than `tidy`. False if the time runs out first.
    pub(super) fn fails_more_often(
        &self,
        untidy: &AnyPlan,
        tidy: &AnyPlan,
        wanted: &RunResult,
    ) -> std::io::Result<bool> {
        // Each plan was chosen because it fails with its own seed, so those seeds do not count.
        let seeds: Vec<u64> = (1..).filter(|seed| ![untidy.seed, tidy.seed].contains(seed)).take(SEEDS).collect();
        let Some(of_tidy) = self.failures(tidy, &seeds, wanted, 0..OFTEN)?.filter(|count| *count < OFTEN) else {
            return Ok(false);
        };
        let enough = of_tidy + LEAD;
        Ok(self.failures(untidy, &seeds, wanted, enough..enough)?.is_some_and(|of_untidy| of_untidy >= enough))
    }

    /// Counts the seeds with which a plan fails like `wanted`. It stops when the count has reached the end of
    /// `of_interest`, or cannot reach its start any more. Returns `None` if the time runs out before that.
    fn failures(
        &self,
        plan: &AnyPlan,
        seeds: &[u64],
        wanted: &RunResult,
        of_interest: Range<usize>,
    ) -> std::io::Result<Option<usize>> {
        let is_decided = AtomicBool::new(false);
        let needed = seeds.iter().take_while(|_| Instant::now() < self.ends && !is_decided.load(Ordering::Relaxed));
        let jobs = needed.map(|seed| Job::new(*seed, &AnyPlan { seed: *seed, ..plan.clone() }));
        let mut left = seeds.len();
        let mut failures = 0;
        Pool { ends: self.pool.ends.map(|_| self.ends), ..self.pool }.run(jobs, |done| {
            left -= 1;
            failures += usize::from(is_same_failure(&done.result, wanted));
            let is_outside = failures >= of_interest.end || failures + left < of_interest.start;
            is_decided.fetch_or(is_outside || left == 0, Ordering::Relaxed);
            ControlFlow::Continue(())
        })?;
        Ok(is_decided.into_inner().then_some(failures))
    }
}
