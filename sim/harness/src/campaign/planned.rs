//! Generates the plans for `run` and `fuzz` on demand, while the pool runs them.
//!
//! Generating a plan can require a recording run, which finds the points at which to inject faults. If the recording
//! run fails, its own plan runs in place of the seed's, so that the failure is reported and saved like any other.
//!
//! If the system's setup fails in the first run, it usually fails in all of them, and each may wait for a simulated
//! minute. So the first job decides whether the others count. They run in parallel with it, but their results are held
//! back until it finishes. The output is therefore the same for any number of workers.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::ControlFlow,
};

use parking_lot::Mutex;

use crate::{
    any::{AnyPlan, Generator, PlanningResult},
    explored,
    outcome::Outcome,
    pool::{FinishedJob, NOT_REPEATABLE, Pool, Search, WORKER_LOST, worker::Job},
    run::{RUN_TIMEOUT, RunOptions},
    verdict::Class,
};

/// The line that `run` and `fuzz` print when they stop early because the system's setup failed in the first run.
pub const SETUP_FAILED: &str = "setup failed in the first run, so the other seeds were not tried";

/// Runs numbered jobs in a pool of workers, and generates each job's plan only when a worker is ready for it.
pub struct PlanRunner<'a> {
    /// The settings of the worker processes.
    pub pool: Pool,
    /// Whether runs skip the trace hash.
    pub without_hash: bool,
    /// Generates the plan for a job number. The error holds the plan of a preliminary recording run that failed.
    pub generate_plan: &'a (dyn Fn(u64) -> PlanningResult + Sync),
    /// Returns a generator that gives the same plans, if there is one. The pool can then run batches of seeds.
    pub generator: &'a (dyn Fn() -> Option<Generator> + Sync),
    /// Returns the generator's arguments for a job number.
    pub scenario_and_seed: &'a (dyn Fn(u64) -> (&'static str, u64) + Sync),
    /// Whether the command will keep a violation, given its plan and first run. If not, the pool does not repeat it.
    pub will_keep: &'a (dyn Fn(&AnyPlan, &FinishedJob) -> bool + Sync),
    /// Whether to abandon all other jobs if the first one fails while it sets up the system, before any plan step.
    pub stop_if_setup_fails: bool,
    /// Whether results are delivered in the order of the jobs, because a failure stops the command.
    pub is_ordered: bool,
}

impl PlanRunner<'_> {
    /// Runs the jobs with these numbers, and passes each plan and its result to `on_done`, which can stop the runs.
    /// Returns `true` if they stopped because the system's setup failed in the first job.
    pub fn run(
        &self,
        numbers: &mut (dyn Iterator<Item = u64> + Send),
        on_done: &mut dyn FnMut(AnyPlan, FinishedJob) -> ControlFlow<()>,
    ) -> std::io::Result<bool> {
        // The jobs that have started, and that hold back the results of later ones.
        let awaited = Mutex::new(VecDeque::new());
        let numbers = numbers.enumerate().map(|(index, number)| {
            if self.is_ordered || (index == 0 && self.stop_if_setup_fails) {
                awaited.lock().push_back(number);
            }
            (index, number)
        });

        // Remember each plan instead of generating it again, because a recording run may end differently next time.
        let running_plans = Mutex::new(BTreeMap::<u64, (usize, PlanningResult)>::new());
        let mut numbers = numbers.map(|(index, number)| {
            let planned = (self.generate_plan)(number);
            running_plans.lock().insert(number, (index, planned));
            number
        });
        let plan_of = |number| match &running_plans.lock()[&number].1 {
            Ok(plan) => plan.clone(),
            Err(unplanned) => unplanned.recording.clone(),
        };
        let job = |number| {
            let options = RunOptions { without_hash: self.without_hash, ..RunOptions::default() };
            Job { options, ..Job::new(number, &plan_of(number)) }
        };
        let origin = |number| {
            let (scenario, seed) = (self.scenario_and_seed)(number);
            (scenario, seed, self.pool.system.typed.steps_hash(&plan_of(number)))
        };

        let will_keep = |done: &FinishedJob| {
            let plan = running_plans.lock().get(&done.number).and_then(|(_, planned)| planned.as_ref().ok().cloned());
            plan.is_none_or(|plan| (self.will_keep)(&plan, done))
        };

        let mut held_back = BTreeMap::new();
        let (mut setup_failed, mut is_stopped) = (false, false);
        let Self { without_hash, generator, .. } = *self;
        let search = Search { job: &job, without_hash, generator, origin: &origin, will_keep: &will_keep };
        self.pool.search(&mut numbers, &search, &mut |done| {
            let (index, planned) = running_plans.lock().remove(&done.number).expect("each job has a plan");
            held_back.insert(index, finish_job(planned, done));
            while let Some(next) = held_back.first_entry() {
                let mut awaited = awaited.lock();
                if awaited.front().is_some_and(|first| *first != next.get().1.number) {
                    break;
                }
                awaited.pop_front();
                drop(awaited);

                let (index, (plan, done)) = next.remove_entry();
                setup_failed = index == 0 && self.stop_if_setup_fails && is_setup_failure(&done.result);
                is_stopped = on_done(plan, done).is_break() || setup_failed;
                if is_stopped {
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        })?;

        // Results are still held back if the user interrupted an earlier job.
        if !is_stopped {
            let _ = held_back.into_values().try_for_each(|(plan, done)| on_done(plan, done));
        }
        Ok(setup_failed)
    }
}

/// Returns the plan that a job ran, and its result. The result also gets the plan generator's notes, such as the points
/// at which it aimed faults, for the coverage summary.
///
/// If no plan could be generated, because a preliminary recording run failed, the job repeated that run instead. Its
/// result then always gets the class `harness`, which means that there is no verdict.
fn finish_job(planned: PlanningResult, mut done: FinishedJob) -> (AnyPlan, FinishedJob) {
    let plan = match planned {
        Ok(plan) => plan,
        Err(unplanned) => {
            if done.result.verdict.class != Class::Harness {
                done.result = Outcome::harness("survey", unplanned.why);
                done.history = None;
            }
            unplanned.recording
        }
    };
    for row in &plan.planner_evidence {
        explored::add_planner_row(row, &mut done.result);
    }
    (plan, done)
}

/// Whether a run ended without a verdict while it was still setting up the system, before the plan's steps began.
fn is_setup_failure(result: &Outcome) -> bool {
    let Outcome { verdict, stats, .. } = result;
    // The pool creates these results itself, and does not know how far the run got.
    let is_from_pool = stats.steps == 0 && [NOT_REPEATABLE, RUN_TIMEOUT, WORKER_LOST].contains(&verdict.check.as_str());
    verdict.class == Class::Harness && stats.began_ns == 0 && !is_from_pool
}
