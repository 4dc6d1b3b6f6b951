//! The runner for reruns: it runs variants of a plan, and says how each run relates to the original failure.
//!
//! Variants are built only when a worker is free, and run in parallel on workers that last as long as the
//! [`Experiment`]. Their answers are delivered in order, and only delivered runs are charged to the [`Budget`]. So a
//! conclusion depends neither on the number of workers nor on the host's load. Real time is only a safety net, and
//! both [`Ending::OutOfTime`] and a hint for the user say when it has fired.
//!
//! A variant is a plan, which holds everything that affects its verdict. A run that the host ended confirms nothing,
//! and enters no rate.
//!
//! These reruns do not use the runner:
//!
//! * The second run of a failure, `determinism` and `compare` compare processes or builds, not variants.
//! * `system/known` and `run/controls` in `installed` decide the verdict, so they run inside the worker's job, each
//!   with its own timeout.
//! * `system/explain/late` and `commands/test` in `installed` set options of the isolated process that a plan cannot
//!   express.
//! * `cli/defects` measures CPU time, and forks a run for each defect.

mod answer;
mod executor;
mod schedule;
#[cfg(test)]
mod tests;
pub mod work;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    io,
    ops::ControlFlow,
    time::Instant,
};

use self::{answer::Symptom, executor::Workers};
pub use self::{
    answer::{Answer, Counts, Why},
    executor::{Executor, InProcess},
};
use crate::{
    any::AnyPlan,
    notices,
    outcome::Outcome,
    pool::{FinishedJob, Pool, interrupt, worker::Job},
    run::RunOptions,
};

/// A plan to run. Whatever affects its verdict is part of the plan.
#[derive(Clone)]
pub struct Variant {
    pub plan: AnyPlan,
    /// The data that the run records, and its overrides of chance.
    pub options: RunOptions,
    /// See [`Job::tried_entry`].
    pub tried_entry: Option<String>,
}

/// A variant that has run.
pub struct Rerun {
    /// The index of the variant among those of its call.
    pub position: usize,
    pub plan: AnyPlan,
    /// The run. Its number is the plan's seed.
    pub done: FinishedJob,
    pub answer: Answer,
}

/// The limits of an experiment, which are the same on every host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    pub runs: u64,
    /// The number of trace steps. The run that exceeds it is still delivered.
    pub work: u64,
}

/// The reason why a call ran no further variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// None was left.
    Exhausted,
    /// The caller had its answer.
    Decided,
    BudgetSpent,
    /// The deadline passed, or the user interrupted the command.
    OutOfTime,
}

/// A series of reruns that share their workers and their budget.
pub struct Experiment<'a> {
    executor: Box<dyn Executor + 'a>,
    /// The failure with which runs are compared. Without one, each violation is [`Answer::Other`].
    original: Option<Symptom>,
    left: Budget,
    deadline: Option<Instant>,
    /// The hashes of the variants that [`Self::first`] has rejected.
    rejected: BTreeSet<u128>,
    /// The runs that had finished ahead of their turn when the time ran out.
    early: Vec<Rerun>,
    runs: u64,
    host_failures: u64,
}

impl Variant {
    pub fn with_options(plan: &AnyPlan, options: RunOptions) -> Self {
        Self { options, ..plan.clone().into() }
    }

    fn job(&self) -> Job {
        Job {
            options: self.options.clone(),
            tried_entry: self.tried_entry.clone(),
            ..Job::new(self.plan.seed, &self.plan)
        }
    }
}

impl From<AnyPlan> for Variant {
    fn from(plan: AnyPlan) -> Self {
        Self { plan, options: RunOptions::default(), tried_entry: None }
    }
}

impl Budget {
    pub const UNLIMITED: Self = Self { runs: u64::MAX, work: u64::MAX };

    fn is_spent(self) -> bool {
        self.runs == 0 || self.work == 0
    }
}

impl<'a> Experiment<'a> {
    /// Starts an experiment that needs only the answers, so it runs each variant once and silently.
    pub fn new(pool: &Pool) -> Self {
        Self::for_report(&Pool { confirm_failures: false, forward_stderr: false, keeps_disks: false, ..*pool })
    }

    /// Starts an experiment whose failures may be reported and saved, so the pool repeats them as usual.
    pub fn for_report(pool: &Pool) -> Self {
        let workers = Workers::new(Pool { spot_check_one_in: 0, deadline: None, ..*pool });
        Self { deadline: pool.deadline, ..Self::on(workers) }
    }

    pub fn on(executor: impl Executor + 'a) -> Self {
        Self {
            executor: Box::new(executor),
            original: None,
            left: Budget::UNLIMITED,
            deadline: None,
            rejected: BTreeSet::new(),
            early: Vec::new(),
            runs: 0,
            host_failures: 0,
        }
    }

    /// Compares all runs with the failure of `original`.
    #[must_use]
    pub fn about(self, original: &Outcome) -> Self {
        Self { original: Some(Symptom::from_result(original)), ..self }
    }

    #[must_use]
    pub fn within(self, budget: Budget) -> Self {
        Self { left: budget, ..self }
    }

    /// Moves the safety net: the real time at which runs are abandoned.
    pub fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }

    /// Whether the deadline has passed, or the user has interrupted the command.
    pub fn is_out_of_time(&self) -> bool {
        interrupt::happened() || self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Returns the number of runs that were delivered.
    pub fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the number of delivered runs that the host ended. Another host could have reached another conclusion.
    pub fn host_failures(&self) -> u64 {
        self.host_failures
    }

    /// Returns the runs that had finished ahead of their turn when the time ran out. Quick runs are more often among
    /// them, so they must not enter a rate. But a violation among them is still one.
    pub fn take_early(&mut self) -> Vec<Rerun> {
        std::mem::take(&mut self.early)
    }

    /// Passes the runs of `variants` to `on_run`, in order, until it breaks.
    pub fn each<V: Into<Variant>>(
        &mut self,
        variants: impl IntoIterator<Item = V>,
        mut on_run: impl FnMut(Rerun) -> ControlFlow<()>,
    ) -> io::Result<Ending> {
        self.run(&mut variants.into_iter().map(Into::into).enumerate(), &|_, _| false, &mut on_run)
    }

    /// Runs one variant. Returns `None` if the budget or the time is used up.
    pub fn one(&mut self, variant: impl Into<Variant>) -> io::Result<Option<Rerun>> {
        let mut only = None;
        self.each([variant], |rerun| {
            only = Some(rerun);
            ControlFlow::Continue(())
        })?;
        Ok(only)
    }

    /// Returns the first variant whose run is `wanted`, or else why there is none. It skips the variants that an
    /// earlier call has rejected, so all calls must want the same.
    pub fn first<V: Into<Variant>>(
        &mut self,
        variants: impl IntoIterator<Item = V>,
        is_wanted: impl Fn(Answer, &Outcome) -> bool,
    ) -> io::Result<Result<Rerun, Ending>> {
        // Rejections are noted only afterwards, because a variant may be pulled before an earlier one has finished.
        let mut seen = self.rejected.clone();
        let hashes = RefCell::new(Vec::new());
        let mut unseen = variants.into_iter().map(Into::into).enumerate().filter(|(_, variant): &(_, Variant)| {
            let request = serde_json::to_vec(&variant.job()).expect("a job is plain data");
            let hash = xxhash_rust::xxh3::xxh3_128(&request);
            hashes.borrow_mut().push(hash);
            seen.insert(hash)
        });

        let (mut found, mut rejected) = (None, Vec::new());
        let ending = self.run(&mut unseen, &is_wanted, &mut |rerun| {
            if is_wanted(rerun.answer, &rerun.done.result) {
                found = Some(rerun);
                return ControlFlow::Break(());
            }
            if rerun.answer != Answer::Unknown(Why::Host) {
                rejected.push(hashes.borrow()[rerun.position]);
            }
            ControlFlow::Continue(())
        })?;
        self.rejected.extend(rejected);
        Ok(found.ok_or(ending))
    }

    /// Counts the answers to `variants`, until `is_enough` says so. Returns `None` if the budget or the time ended the
    /// count.
    pub fn count<V: Into<Variant>>(
        &mut self,
        variants: impl IntoIterator<Item = V>,
        is_enough: impl Fn(Counts) -> bool,
    ) -> io::Result<Option<Counts>> {
        let mut counts = Counts::default();
        let ending = self.each(variants, |rerun| {
            counts.add(rerun.answer);
            stop_if(is_enough(counts))
        })?;
        Ok(matches!(ending, Ending::Exhausted | Ending::Decided).then_some(counts))
    }

    /// Runs variants with their positions. No later one starts after a run that `is_last`, even ahead of its turn.
    fn run(
        &mut self,
        variants: &mut dyn Iterator<Item = (usize, Variant)>,
        is_last: &dyn Fn(Answer, &Outcome) -> bool,
        on_run: &mut dyn FnMut(Rerun) -> ControlFlow<()>,
    ) -> io::Result<Ending> {
        let original = self.original.as_ref();
        let to_rerun = |(position, plan), done: FinishedJob| {
            let answer = Answer::new(original, &done.result);
            Rerun { position, plan, done, answer }
        };
        let (left, is_cut_short) = (Cell::new(self.left), Cell::new(false));
        let (mut runs_left, mut is_decided) = (self.left.runs, false);
        let mut jobs = variants.map_while(|(position, variant)| {
            is_cut_short.set(runs_left == 0 || left.get().is_spent());
            runs_left = runs_left.saturating_sub(1);
            (!is_cut_short.get()).then(|| (variant.job(), (position, variant.plan)))
        });

        let is_last = |done: &FinishedJob| is_last(Answer::new(original, &done.result), &done.result);
        let early = schedule::run_in_order(&*self.executor, self.deadline, &mut jobs, &is_last, &mut |tag, done| {
            let Budget { runs, work } = left.get();
            if left.get().is_spent() {
                is_cut_short.set(true);
                return ControlFlow::Break(());
            }
            left.set(Budget { runs: runs - 1, work: work.saturating_sub(done.result.stats.steps) });
            let rerun = to_rerun(tag, done);
            self.runs += 1;
            self.host_failures += u64::from(rerun.answer == Answer::Unknown(Why::Host));
            let flow = on_run(rerun);
            is_decided = flow.is_break();
            flow
        })?;

        self.left = left.get();
        Ok(match early {
            Some(early) => {
                if !interrupt::happened() {
                    notices::hint_once("a time limit ended some reruns, so a faster host may get a better result");
                }
                self.early = early.into_iter().map(|(tag, done)| to_rerun(tag, done)).collect();
                Ending::OutOfTime
            }
            None if is_decided => Ending::Decided,
            None if is_cut_short.get() => Ending::BudgetSpent,
            None => Ending::Exhausted,
        })
    }
}

/// Ends the runs if `is_done`.
pub fn stop_if(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}
