//! Runs the candidate plans of a shrink on workers, and keeps the smallest one that fails in the same way.

mod failure_rate;

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use crate::{
    any::AnyPlan,
    notices::progress::{self, Progress, Work},
    pool::{Pool, interrupt, worker::Job},
    questions::shrunk::ShrunkPlan,
    report::RunHistory,
    result::RunResult,
};

/// The checker name in the placeholder verdict of a run that an interruption or the end of the budget stopped.
pub const INTERRUPTED_CHECK: &str = "interrupted";

/// Shrinking reserves one part in this many of its remaining time for its last phase. That phase makes faults wait for
/// an event instead of a fixed time, so that the plan survives changes in timing.
const ANCHORING_TIME_DIVISOR: u32 = 5;

/// Shrinks a failing plan by running candidate plans on a worker pool, until a wall-clock deadline.
pub struct Shrinker {
    /// The pool that runs the candidates. It need not confirm each failure, because the search verifies its final
    /// result in a fresh process.
    pub pool: Pool,
    /// The wall-clock time after which the search starts no more candidates.
    pub deadline: Instant,
    /// The time after the deadline that the search may use to finish removing steps.
    pub spare_time: Duration,
}

/// A description of one simplification, for the progress bar, and the smaller plan to try.
type Candidate = (String, AnyPlan);

/// The outcome of running a batch of candidate plans during shrinking.
struct BatchResult {
    /// The index and the result of the first candidate that reproduced the failure.
    reproduced: Option<(usize, RunResult)>,
    /// The number of candidates up to and including that one, or the number that ran if there is none. Later candidates
    /// may have run too, but counting them would depend on the number of workers.
    attempts: u64,
}

impl Shrinker {
    /// Runs a plan, and repeats a failure in a second process. Returns the result, and the data for its HTML report. If
    /// the two runs differ, or the run is interrupted, the class is `harness`.
    pub fn run_confirmed(&self, plan: &AnyPlan) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let confirm = true;
        self.run_for_report(plan, confirm)
    }

    /// Reproduces the failure of the plan to shrink, and checks that it is deterministic. Returns the result, and the
    /// data for its HTML report. One run is enough if its trace hash matches the one recorded in the plan, because
    /// another process computed that.
    pub fn reproduce(&self, plan: &AnyPlan) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let Some(recorded) = &plan.recorded else { return self.run_confirmed(plan) };
        let confirm = false;
        let (result, history) = self.run_for_report(plan, confirm)?;
        let needs_no_second_run = result.verdict.trace == recorded.trace || !result.verdict.class.is_violation();
        if needs_no_second_run { Ok((result, history)) } else { self.run_confirmed(plan) }
    }

    /// Runs a plan in a fresh process, and returns the result and the data for its HTML report. With `confirm`, a
    /// failure is repeated in a second process.
    fn run_for_report(&self, plan: &AnyPlan, confirm: bool) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let mut finished = None;
        let pool = Pool { confirm_failures: confirm, collect_report: true, workers: 1, ..self.pool };
        // A result may contain its plan. Drop the recorded outcome, as the candidates do, so that results stay
        // comparable.
        let plan = AnyPlan { recorded: None, ..plan.clone() };
        let mut job = Job::single(&plan);
        // With `confirm`, the pool collects the report's data in the second run.
        job.options.report = !confirm;
        pool.run(std::iter::once(job), |done| {
            finished = Some((done.result, done.history));
            ControlFlow::Continue(())
        })?;
        Ok(finished.unwrap_or_else(|| (RunResult::harness(INTERRUPTED_CHECK, "the run was interrupted"), None)))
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
        first: RunResult,
        mut on_better: impl FnMut(&ShrunkPlan) -> anyhow::Result<()>,
    ) -> anyhow::Result<ShrunkPlan> {
        let mut best = ShrunkPlan {
            plan: AnyPlan { recorded: None, ..plan.clone() },
            result: first,
            history: None,
            attempts: 0,
            is_done: false,
            blame: None,
            test: None,
        };
        let bar = Progress::begin(Work::Runs(None), &format!("{} steps", plan.body.steps.len()));
        let backend = plan.system.backend;

        let mut rejected = BTreeSet::new();
        let extended = self.with_spare_time();
        while extended.adopt_first(
            backend.shrink_shortcuts(&best.plan, &best.result),
            &mut best,
            &mut rejected,
            &bar,
        )? {
            on_better(&best)?;
        }

        // Reserve time for tying the faults to events, because simplifying could use up all of it.
        let left = self.deadline.saturating_duration_since(Instant::now());
        let reserve = if plan.system.needs_system_file { left / ANCHORING_TIME_DIVISOR } else { Duration::ZERO };
        let spare_reserve = self.spare_time / ANCHORING_TIME_DIVISOR;
        let simplifier =
            Self { pool: self.pool, deadline: self.deadline - reserve, spare_time: self.spare_time - spare_reserve };
        simplifier.simplify(&mut best, &mut on_better, &bar)?;

        let deadline = (Instant::now() + spare_reserve).clamp(self.deadline, extended.deadline);
        let anchorer = Self { deadline, ..extended };
        anchorer.adopt_first(backend.event_anchored_plans(&best.plan, &best.result), &mut best, &mut rejected, &bar)?;
        drop(bar);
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

    fn with_spare_time(&self) -> Self {
        Self { pool: self.pool, deadline: self.deadline + self.spare_time, spare_time: Duration::ZERO }
    }

    /// Applies the general simplifications to `best` until none is left or time runs out: fewer steps, shorter times
    /// and default settings. Calls `on_better` with each improvement.
    ///
    /// Shorter times and default settings can make the failure rarer. For a system file, this therefore compares the
    /// final plan with the first one that had as few steps, and goes back to that plan if it fails clearly more often.
    fn simplify(
        &self,
        best: &mut ShrunkPlan,
        on_better: &mut dyn FnMut(&ShrunkPlan) -> anyhow::Result<()>,
        bar: &Progress,
    ) -> anyhow::Result<()> {
        let system = best.plan.system;
        let mut search = system.typed.start_shrinking(&best.plan);
        // The first plan that had as few steps as the best one, before its times and settings were tidied up.
        let mut untidy_plan = best.plan.clone();
        let mut untidy_result = best.result.clone();
        let mut has_skipped_candidates = false;
        loop {
            let candidates = search.attempts();
            if candidates.is_empty() {
                best.is_done = !has_skipped_candidates;
                break;
            }
            // The last round is long and rarely removes a step, so it would only use up the spare time.
            let may_use_spare_time = !self.spare_time.is_zero() && !search.is_in_last_round();
            let batch = if may_use_spare_time {
                self.run_batch_with_spare_time(&candidates, best, bar)?
            } else {
                self.run_batch(&candidates, &best.result, bar)?
            };
            best.attempts += batch.attempts;
            match batch.reproduced {
                Some((position, result)) => {
                    let (change, plan) =
                        candidates.into_iter().nth(position).expect("the position is below the length");
                    bar.set_message(format!("{} steps: {change}", plan.body.steps.len()));
                    search.report_result(Some(position));
                    if plan.body.steps.len() < best.plan.body.steps.len() {
                        untidy_plan = plan.clone();
                        untidy_result = result.clone();
                    }
                    best.plan = plan;
                    best.result = result;
                    on_better(best)?;
                }
                None if interrupt::happened() => break,
                None if Instant::now() < self.deadline => search.report_result(None),
                None if may_use_spare_time && Instant::now() < self.deadline + self.spare_time => {
                    has_skipped_candidates = true;
                    search.report_result(None);
                }
                None => break,
            }
        }

        bar.set_message("comparing failure rates".to_owned());
        // Without a system file, `confirm` can run many seeds cheaply, so the failure rate does not matter.
        let should_compare_rates = system.needs_system_file && untidy_plan.to_string() != best.plan.to_string();
        if should_compare_rates && self.fails_more_often(&untidy_plan, &best.plan, &best.result)? {
            best.plan = untidy_plan;
            best.result = untidy_result;
        }
        Ok(())
    }

    /// Runs the candidates, and replaces `best` with the first that reproduces its failure. Returns whether one did.
    ///
    /// `rejected` holds the texts of plans that are known not to reproduce the failure. These are skipped, as are
    /// duplicates. On success, the candidates before the adopted one are added to `rejected`.
    fn adopt_first(
        &self,
        mut candidates: Vec<Candidate>,
        best: &mut ShrunkPlan,
        rejected: &mut BTreeSet<String>,
        bar: &Progress,
    ) -> anyhow::Result<bool> {
        let mut seen = BTreeSet::new();
        candidates.retain(|(_, plan)| {
            let text = plan.to_string();
            !rejected.contains(&text) && seen.insert(text)
        });

        let batch = self.run_batch(&candidates, &best.result, bar)?;
        best.attempts += batch.attempts;
        let Some((position, result)) = batch.reproduced else { return Ok(false) };

        rejected.extend(candidates[..position].iter().map(|(_, plan)| plan.to_string()));
        let (change, plan) = candidates.swap_remove(position);
        bar.set_message(format!("{} steps: {change}", plan.body.steps.len()));
        best.plan = plan;
        best.result = result;
        Ok(true)
    }

    /// Like [`Self::run_batch`], but the leading candidates that remove steps from `best` may use the spare time.
    fn run_batch_with_spare_time(
        &self,
        candidates: &[Candidate],
        best: &ShrunkPlan,
        bar: &Progress,
    ) -> anyhow::Result<BatchResult> {
        let steps = best.plan.body.steps.len();
        let count = candidates.iter().take_while(|(_, plan)| plan.body.steps.len() < steps).count();
        let removals = self.with_spare_time().run_batch(&candidates[..count], &best.result, bar)?;
        if removals.reproduced.is_some() {
            return Ok(removals);
        }
        let others = self.run_batch(&candidates[count..], &best.result, bar)?;
        Ok(BatchResult {
            reproduced: others.reproduced.map(|(position, result)| (count + position, result)),
            attempts: removals.attempts + others.attempts,
        })
    }

    /// Runs the candidates in parallel until the deadline, and finds the first in list order that fails in the same way
    /// as `wanted`.
    fn run_batch(&self, candidates: &[Candidate], wanted: &RunResult, bar: &Progress) -> anyhow::Result<BatchResult> {
        // Once a candidate reproduces the failure, only those before it can still win.
        let limit = AtomicU64::new(candidates.len() as u64);
        let jobs = (0..)
            .zip(candidates)
            .take_while(|(number, _)| *number < limit.load(Ordering::Relaxed) && Instant::now() < self.deadline)
            .map(|(number, (_, plan))| Job::new(number, plan));

        let mut reproduced = None;
        let mut finished = 0;
        self.candidate_pool().run(jobs, |done| {
            finished += 1;
            bar.add_run();
            if is_same_failure(&done.result, wanted) && done.number < limit.load(Ordering::Relaxed) {
                limit.store(done.number, Ordering::Relaxed);
                reproduced = Some((done.number as usize, done.result));
            }
            ControlFlow::Continue(())
        })?;
        let attempts = reproduced.as_ref().map_or(finished, |(position, _)| *position as u64 + 1);
        Ok(BatchResult { reproduced, attempts })
    }

    /// Returns the pool for running candidates. A pool that has a deadline aborts candidates at the search's deadline
    /// instead. A pool without a deadline lets runs in progress finish.
    pub fn candidate_pool(&self) -> Pool {
        let deadline = if self.pool.deadline.is_some() { Some(self.deadline) } else { None };
        Pool { deadline, ..self.pool }
    }
}

/// Whether a candidate's run has the same verdict class and fingerprint as `wanted`. If `wanted` reached all its
/// triggers (the events that a pass must reach), the candidate must reach them too. Otherwise it would prove nothing as
/// a regression test after the fix. A new bug must not turn into a known one with the same fingerprint, or vice versa.
pub fn is_same_failure(result: &RunResult, wanted: &RunResult) -> bool {
    result.verdict.class == wanted.verdict.class
        && result.verdict.fingerprint == wanted.verdict.fingerprint
        && result.confirmed_parts == wanted.confirmed_parts
        && (result.is_armed() || !wanted.is_armed())
}
