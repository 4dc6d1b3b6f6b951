//! Makes the plans of `run` and `fuzz` while the pool runs them.
//!
//! If a seed has no plan because a recording run has failed, that run takes its place. So its failure is reported and
//! kept like any other.
//!
//! A set-up that fails in the first run mostly fails in all, and each of them may wait for a simulated minute. So the
//! first job decides whether the others count. They run beside it, but their results wait for its result. The output is
//! thus the same for any number of workers.

use std::{collections::BTreeMap, ops::ControlFlow};

use parking_lot::Mutex;

use crate::{
    any::{AnyPlan, Planned},
    cli::{
        campaign::pool::{Done, NOT_REPEATABLE, Pool, WORKER_LOST},
        worker::Job,
    },
    explored,
    result::RunResult,
    run::{RUN_TIMEOUT, RunOptions},
    verdict::Class,
};

/// The message of a command that has ended early because the set-up failed in its first run.
pub const SETUP_FAILED: &str = "setup failed in the first run, so the other seeds were not tried";

/// The runs of a command.
pub struct Runs<'a> {
    pub pool: Pool,
    pub options: RunOptions,
    /// Makes the plan of a job from its number.
    pub plan_of: &'a (dyn Fn(u64) -> Planned + Sync),
    /// Whether a failed set-up of the first job ends all runs.
    pub tries_setup: bool,
}

impl Runs<'_> {
    /// Runs the jobs with these numbers, like [`Pool::run`]. Returns whether a failed set-up has ended them.
    pub fn run(
        &self,
        numbers: &mut (dyn Iterator<Item = u64> + Send),
        on_done: &mut dyn FnMut(AnyPlan, Done) -> ControlFlow<()>,
    ) -> std::io::Result<bool> {
        let mut numbers = numbers.peekable();
        let mut awaited = numbers.peek().copied().filter(|_| self.tries_setup);
        // A recording run may end in another way the next time, so each plan is made only once.
        let running = Mutex::new(BTreeMap::new());
        let jobs = numbers.map(|number| {
            let planned = (self.plan_of)(number);
            let job = Job::new(number, planned.as_ref().unwrap_or_else(|unplanned| &unplanned.recording));
            running.lock().insert(number, planned);
            Job { options: self.options.clone(), ..job }
        });
        let mut waiting = Vec::new();
        let mut has_failed = false;
        self.pool.run(jobs, |done| {
            let planned = running.lock().remove(&done.number).expect("each job has a plan");
            let (plan, done) = finished(planned, done);
            if awaited.is_some_and(|first| first != done.number) {
                waiting.push((plan, done));
                return ControlFlow::Continue(());
            }
            has_failed = awaited.take().is_some() && is_failed_setup(&done.result);
            let mut others = std::mem::take(&mut waiting).into_iter();
            on_done(plan, done)?;
            if has_failed { ControlFlow::Break(()) } else { others.try_for_each(|(plan, done)| on_done(plan, done)) }
        })?;
        // Results are left if the user has interrupted the first job.
        let _ = waiting.into_iter().try_for_each(|(plan, done)| on_done(plan, done));
        Ok(has_failed)
    }
}

/// Returns the plan that has run, and its result. If a recording run took the place of the plan, the class of the
/// result is always `harness`.
fn finished(planned: Planned, mut done: Done) -> (AnyPlan, Done) {
    let plan = planned.unwrap_or_else(|unplanned| {
        if done.result.verdict.class != Class::Harness {
            (done.result, done.history) = (RunResult::harness("survey", unplanned.why), None);
        }
        unplanned.recording
    });
    plan.of_planner.iter().for_each(|row| explored::add_planned(row, &mut done.result));
    (plan, done)
}

fn is_failed_setup(RunResult { verdict, stats, .. }: &RunResult) -> bool {
    // These outcomes come from the pool, which does not know how far the run came.
    let is_unknown = stats.steps == 0 && [NOT_REPEATABLE, RUN_TIMEOUT, WORKER_LOST].contains(&verdict.check.as_str());
    verdict.class == Class::Harness && stats.began_ns == 0 && !is_unknown
}
