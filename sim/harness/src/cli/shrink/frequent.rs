//! Chooses, among plans with equally many steps, the one that fails with more seeds.
//!
//! Shorter times and default knobs make a plan easier to read, but they can narrow the window of the bug. `confirm`
//! then pays for each seed that passes.

use std::{ops::ControlFlow, time::Instant};

use super::{Runner, is_same_failure};
use crate::{
    any::AnyPlan,
    cli::{campaign::pool::Pool, worker::Job},
    run::Outcome,
};

/// The further seeds that each of the two plans gets.
const SEEDS: usize = 10;

/// The plan that is harder to read must fail with so many more seeds. A smaller lead is often luck.
const LEAD: usize = 2;

impl Runner {
    /// Whether `untidy` fails like `wanted` clearly more often than `tidy`. False if the time runs out first.
    pub(super) fn fails_more_often(&self, untidy: &AnyPlan, tidy: &AnyPlan, wanted: &Outcome) -> std::io::Result<bool> {
        // Each plan was chosen because it fails with its own seed, so those seeds do not count.
        let seeds: Vec<u64> = (1..).filter(|seed| ![untidy.seed, tidy.seed].contains(seed)).take(SEEDS).collect();
        let Some(of_tidy) = self.failures(tidy, &seeds, wanted)? else { return Ok(false) };
        if of_tidy * 2 >= SEEDS {
            return Ok(false);
        }
        Ok(self.failures(untidy, &seeds, wanted)?.is_some_and(|of_untidy| of_untidy >= of_tidy + LEAD))
    }

    /// Counts the seeds with which a plan fails like `wanted`. Returns `None` unless all of them have run.
    fn failures(&self, plan: &AnyPlan, seeds: &[u64], wanted: &Outcome) -> std::io::Result<Option<usize>> {
        let in_time = seeds.iter().take_while(|_| Instant::now() < self.ends);
        let jobs = in_time.map(|seed| Job::new(*seed, &AnyPlan { seed: *seed, ..plan.clone() }));
        let (mut runs, mut failures) = (0, 0);
        Pool { ends: self.pool.ends.map(|_| self.ends), ..self.pool }.run(jobs, |done| {
            runs += 1;
            failures += usize::from(is_same_failure(&done.outcome, wanted));
            ControlFlow::Continue(())
        })?;
        Ok((runs == seeds.len()).then_some(failures))
    }
}
