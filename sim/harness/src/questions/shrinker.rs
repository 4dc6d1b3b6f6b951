//! Runs the candidate plans of a shrink on workers, and keeps the smallest one that fails in the same way.

use std::time::{Duration, Instant};

use crate::{
    any::AnyPlan,
    experiment::{Answer, Ending, Experiment, Rerun, Variant},
    notices::progress::{self, Progress, Work},
    outcome::Outcome,
    pool::{Pool, interrupt},
    questions::shrunk::ShrunkPlan,
    report::RunHistory,
    run::RunOptions,
};

/// The checker name in the placeholder verdict of a run that an interruption or the end of the budget stopped.
pub const INTERRUPTED_CHECK: &str = "interrupted";

/// Shrinking reserves one part in this many of its remaining time for its last phase. That phase makes faults wait for
/// an event instead of a fixed time, so that the plan survives changes in timing.
const ANCHORING_TIME_DIVISOR: u32 = 5;

/// A plan with at most this many steps gets no spare time. It is easy to read already, so a regression test is worth
/// more than one step less.
const SHORT_PLAN_STEPS: usize = 8;

/// Any plan gets spare time until this many attempts are over. If runs are that slow, the time would not suffice to
/// measure a failure rate.
const ATTEMPTS_BEFORE_MEASURING: u64 = 10;

/// Shrinks a failing plan by running candidate plans on a worker pool, until a wall-clock deadline.
pub struct Shrinker {
    /// The pool that runs the candidates. It need not confirm each failure, because the search verifies its final
    /// result in a fresh process.
    pub pool: Pool,
    /// The wall-clock time at which the search abandons its candidates.
    pub deadline: Instant,
    /// The time after the deadline that the search may use to remove the steps of a long or slow plan.
    pub spare_time: Duration,
}

/// A search in progress.
struct Shrinking<'a> {
    experiment: Experiment<'static>,
    best: ShrunkPlan,
    bar: Progress,
    on_better: &'a mut dyn FnMut(&ShrunkPlan) -> anyhow::Result<()>,
}

impl Shrinker {
    /// Runs a plan, and repeats a failure in a second process. Returns the result, and the data for its HTML report. If
    /// the two runs differ, or the run is interrupted, the class is `harness`.
    pub fn run_confirmed(&self, plan: &AnyPlan) -> anyhow::Result<(Outcome, Option<Box<RunHistory>>)> {
        let confirm = true;
        self.run_for_report(plan, confirm)
    }

    /// Reproduces the failure of the plan to shrink, and checks that it is deterministic. Returns the result, and the
    /// data for its HTML report. One run is enough if its trace hash matches the one recorded in the plan, because
    /// another process computed that.
    pub fn reproduce(&self, plan: &AnyPlan) -> anyhow::Result<(Outcome, Option<Box<RunHistory>>)> {
        let Some(recorded) = &plan.recorded else { return self.run_confirmed(plan) };
        let confirm = false;
        let (result, history) = self.run_for_report(plan, confirm)?;
        let needs_no_second_run = result.verdict.trace == recorded.trace || !result.verdict.class.is_violation();
        if needs_no_second_run { Ok((result, history)) } else { self.run_confirmed(plan) }
    }

    /// Runs a plan in a fresh process, and returns the result and the data for its HTML report. With `confirm`, a
    /// failure is repeated in a second process.
    fn run_for_report(&self, plan: &AnyPlan, confirm: bool) -> anyhow::Result<(Outcome, Option<Box<RunHistory>>)> {
        let pool = Pool { confirm_failures: confirm, collect_report: true, keeps_disks: false, ..self.pool };
        // A result may contain its plan. Drop the recorded outcome, as the candidates do, so that results stay
        // comparable.
        let plan = AnyPlan { recorded: None, ..plan.clone() };
        // With `confirm`, the pool collects the report's data in the second run.
        let options = RunOptions { report: !confirm, ..RunOptions::default() };
        Ok(match Experiment::for_report(&pool).one(Variant::with_options(&plan, options))? {
            Some(Rerun { done, .. }) => (done.result, done.history),
            None => (Outcome::harness(INTERRUPTED_CHECK, "the run was interrupted"), None),
        })
    }

    /// Shrinks `plan`, and returns the smallest plan found. `first` is the result of the failing run of `plan`. Calls
    /// `on_better` with each improvement, so that the caller can save it.
    ///
    /// The search first tries the shorter plans that the system suggests, and then general simplifications. Last, it
    /// makes faults wait for events instead of fixed times. It returns an error if the final plan gives a different
    /// trace in a fresh process.
    pub fn search(
        &self,
        plan: &AnyPlan,
        first: Outcome,
        mut on_better: impl FnMut(&ShrunkPlan) -> anyhow::Result<()>,
    ) -> anyhow::Result<ShrunkPlan> {
        let backend = plan.system.backend;
        let mut shrinking = Shrinking::new(Experiment::new(&self.pool), plan, first, &mut on_better);

        let last_deadline = self.deadline + self.spare_time;
        loop {
            let deadline = if shrinking.may_use_spare_time() { last_deadline } else { self.deadline };
            if !shrinking.try_suggestions(deadline, |best| backend.shrink_shortcuts(&best.plan, &best.result))? {
                break;
            }
        }

        // Reserve time for tying the faults to events, because simplifying could use up all of it.
        let left = self.deadline.saturating_duration_since(Instant::now());
        let reserve = if plan.system.needs_system_file { left / ANCHORING_TIME_DIVISOR } else { Duration::ZERO };
        let spare_reserve = self.spare_time / ANCHORING_TIME_DIVISOR;
        shrinking.simplify(self.deadline - reserve, self.spare_time - spare_reserve)?;

        let deadline = (Instant::now() + spare_reserve).clamp(self.deadline, last_deadline);
        shrinking.try_suggestions(deadline, |best| backend.event_anchored_plans(&best.plan, &best.result))?;
        let mut best = shrinking.finish();
        if interrupt::happened() {
            best.is_done = false;
            return Ok(best);
        }

        // Each candidate ran only once, in a worker that had run others before. The result must also reproduce in a
        // fresh process.
        let confirm = false;
        match progress::during("verifying the smallest plan", || self.run_for_report(&best.plan, confirm))? {
            (result, history) if best.result.is_repeated_by(&result) => Ok(ShrunkPlan { result, history, ..best }),
            _ if self.pool.is_over() => Ok(ShrunkPlan { is_done: false, ..best }),
            _ => anyhow::bail!("the shrunk plan gives another trace in a fresh process:\n{}", best.plan),
        }
    }

    /// Returns the pool with the search's deadline.
    pub fn candidate_pool(&self) -> Pool {
        Pool { deadline: Some(self.deadline), ..self.pool }
    }
}

impl<'a> Shrinking<'a> {
    fn new(
        experiment: Experiment<'static>,
        plan: &AnyPlan,
        first: Outcome,
        on_better: &'a mut dyn FnMut(&ShrunkPlan) -> anyhow::Result<()>,
    ) -> Self {
        let experiment = experiment.about(&first);
        let best = ShrunkPlan {
            plan: AnyPlan { recorded: None, ..plan.clone() },
            result: first,
            history: None,
            attempts: 0,
            is_done: false,
            blame: None,
            test: None,
            earlier_plans: Vec::new(),
        };
        let bar = Progress::begin(Work::Runs(None), &format!("{} steps", plan.body.steps.len()));
        Self { experiment, best, bar, on_better }
    }

    /// Applies the general simplifications until none is left or time runs out: fewer steps, shorter times and default
    /// settings. Only removing the steps of a long or slow plan may use the `spare_time` after the `deadline`.
    fn simplify(&mut self, deadline: Instant, spare_time: Duration) -> anyhow::Result<()> {
        let mut search = self.best.plan.system.typed.start_shrinking(&self.best.plan);
        let mut has_skipped_candidates = false;
        while !search.is_finished() {
            // The last round is long and rarely removes a step, so it would only use up the spare time.
            let gets_spare_time = !search.is_in_last_round() && self.may_use_spare_time();
            let removal_deadline = if gets_spare_time { deadline + spare_time } else { deadline };
            let found = match self.find(removal_deadline, search.candidates(true))? {
                Err(Ending::Exhausted) => self.find(deadline, search.candidates(false))?,
                Err(_) => break,
                found => found,
            };
            match found {
                Ok((simplification, rerun)) => {
                    search.adopt(simplification.clone(), &rerun.plan);
                    self.adopt(&simplification.description, rerun)?;
                }
                Err(ending) => {
                    has_skipped_candidates |= ending != Ending::Exhausted;
                    search.reject();
                }
            }
        }
        // A candidate that timed out might have failed on another host.
        self.best.is_done = search.is_finished() && !has_skipped_candidates && self.experiment.host_failures() == 0;
        Ok(())
    }

    fn may_use_spare_time(&self) -> bool {
        self.best.plan.body.steps.len() > SHORT_PLAN_STEPS || self.best.attempts < ATTEMPTS_BEFORE_MEASURING
    }

    /// Adopts the first of the plans that the system suggests, if one reproduces the failure. Returns whether one did.
    fn try_suggestions(
        &mut self,
        deadline: Instant,
        suggest: impl Fn(&ShrunkPlan) -> Vec<(String, AnyPlan)>,
    ) -> anyhow::Result<bool> {
        let Ok((change, rerun)) = self.find(deadline, suggest(&self.best))? else { return Ok(false) };
        self.adopt(&change, rerun)?;
        Ok(true)
    }

    /// Returns the first candidate that reproduces the failure, with its label. If the best plan reaches all its
    /// triggers, so must the candidate. Otherwise it would prove nothing as a regression test after the fix.
    fn find<L>(
        &mut self,
        deadline: Instant,
        candidates: impl IntoIterator<Item = (L, AnyPlan)>,
    ) -> std::io::Result<Result<(L, Rerun), Ending>> {
        let mut labels = Vec::new();
        let plans = candidates.into_iter().map(|(label, plan)| {
            self.bar.add_run();
            labels.push(label);
            plan
        });
        let (needs_triggers, runs_before) = (self.best.result.is_armed(), self.experiment.runs());
        self.experiment.set_deadline(Some(deadline));
        let is_wanted = |answer, result: &Outcome| answer == Answer::Same && (result.is_armed() || !needs_triggers);
        let found = self.experiment.first(plans, is_wanted)?;
        self.best.attempts += self.experiment.runs() - runs_before;
        Ok(found.map(|rerun| (labels.swap_remove(rerun.position), rerun)))
    }

    fn adopt(&mut self, change: &str, Rerun { plan, done, .. }: Rerun) -> anyhow::Result<()> {
        self.bar.set_message(format!("{} steps: {change}", plan.body.steps.len()));
        if plan.body.steps.len() < self.best.plan.body.steps.len() {
            self.best.earlier_plans.push(plan.clone());
        }
        (self.best.plan, self.best.result) = (plan, done.result);
        (self.on_better)(&self.best)
    }

    fn finish(self) -> ShrunkPlan {
        self.best
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Plan,
        counter::{Action, Counter},
        experiment::InProcess,
        plan::{Nanos, Step, When},
        pool::worker::Job,
        verdict::{Class, Verdict},
    };

    fn failure() -> Outcome {
        let mut result = Outcome::harness("", "");
        result.set_verdict(Verdict::new(Class::Safety, "fake", "", 0, 0, 0));
        result
    }

    /// Shrinks a plan whose steps are all needless, with only the spare time left. Returns how many steps remain.
    fn steps_left(steps: usize, attempts: u64) -> usize {
        let mut plan = Plan::<Counter>::new("hand-written", 0, ());
        let step = |by| Step { when: When::At(Nanos::secs(by)), action: Action::Add { by } };
        plan.steps.extend((1..=steps as u64).map(step));
        let (experiment, mut on_better) = (Experiment::on(InProcess(|_: &Job| failure())), |_: &ShrunkPlan| Ok(()));
        let mut shrinking = Shrinking::new(experiment, &AnyPlan::from_typed(&plan), failure(), &mut on_better);
        shrinking.best.attempts = attempts;
        shrinking.simplify(Instant::now(), Duration::from_secs(3600)).unwrap();
        shrinking.finish().plan.body.steps.len()
    }

    #[test]
    fn a_short_plan_leaves_the_spare_time_for_measuring_unless_its_runs_are_slow() {
        assert_eq!(steps_left(SHORT_PLAN_STEPS, ATTEMPTS_BEFORE_MEASURING), SHORT_PLAN_STEPS);
        assert!(steps_left(SHORT_PLAN_STEPS, 0) < SHORT_PLAN_STEPS);
        assert!(steps_left(5 * SHORT_PLAN_STEPS, ATTEMPTS_BEFORE_MEASURING) <= SHORT_PLAN_STEPS);
    }
}
