//! Runs regression tests on the build under test, and decides what their runs show.
//!
//! `replay`, `confirm` and `fuzz` need the same evidence. Several trials share the workers. In each round, every
//! undecided one proposes the runs that it needs if they all pass. A run counts only if its trial still wants it when
//! its turn comes, so the workers do not affect the outcome.

use std::{cell::RefCell, io, ops::ControlFlow, time::Duration};

use super::{
    RegressionTest, SEEDS_GRANTED, SEEDS_WITHOUT_RATE, WORK_MAX,
    aims::{AimedRun, Aims},
    fails_in_setup,
};
use crate::{
    any::AnyPlan,
    experiment::{Answer, Ending, Experiment, Rerun, work},
    known,
    notices::progress::{Progress, Work},
    pool::FinishedJob,
    questions::{fix_confidence::Sightings, regression_plan::may_hide_failure},
    verdict::Class,
};

/// The most seeds that a trial proposes in one round.
const SEEDS_PER_ROUND_MAX: u64 = 256;

/// A test stops early only after this many passes, because a wrong fix often just makes the bug rarer.
const CLEAR_PASSES_MIN: u64 = 20;

/// It stops early only after this many system calls, which cost some seconds. A cheap test thus also finds a bug that
/// became much rarer.
const CLEAR_CALLS_MIN: u64 = 300_000;

/// It stops early only if the bug would have shown, except with this probability.
const CLEAR_MISS_CHANCE: f64 = 0.001;

/// The answer of a regression test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Conclusion {
    /// A run has a violation.
    Fails,
    /// The bug would have shown in as many runs as passed.
    RuledOut,
    /// Too few runs passed, there is no rate to compare them with, or a run may have hidden the failure.
    ProvesNothing,
}

/// A regression test in progress.
pub struct Trial {
    /// The test. If it fails at another event, its plan becomes the one that failed.
    pub test: RegressionTest,
    /// The failures and seeds of the build with the bug.
    rate: Sightings,
    /// The exact number of fresh seeds, if the user chose it.
    seed_count: Option<u64>,
    /// Whether the test goes on after a violation that `known` accepts.
    tolerates_known: bool,
    seeds: Box<dyn Iterator<Item = u64>>,
    /// The number of seeds to come that failed with the bug. They run first, and are left out of the statistics.
    selected_seeds: u64,
    /// The number of other seeds that have run.
    finished: u64,
    /// Those of them that passed.
    passed: Vec<u64>,
    /// The number of runs that are left out because their setup failed, as it did on the build with the bug.
    pub setup_failures: u64,
    work: Duration,
    calls: u64,
    has_failed: bool,
    /// Whether a seed had a violation that `known` accepts.
    has_known_failure: bool,
    may_hide: bool,
    /// Set once enough seeds have passed, or the seeds are over.
    aims: Option<Aims>,
    /// Whether all runs at other events are over, and the host ended none.
    has_tried_aims: bool,
}

/// A run that a trial proposes.
#[derive(Clone, Copy)]
enum Proposal {
    Seed(u64),
    Aimed(AimedRun),
}

/// Runs the trials until all are decided, or the time runs out. `on_run` gets the index of a trial, and each of its
/// validated runs, except for those that passed at another event.
pub fn run_all(
    experiment: &mut Experiment<'_>,
    trials: &mut [Trial],
    label: &str,
    on_run: &mut dyn FnMut(usize, &Trial, FinishedJob),
) -> io::Result<()> {
    let bar = Progress::begin(Work::Runs(None), label);
    let trials = RefCell::new(trials);
    loop {
        let mut round = Vec::new();
        for (index, trial) in trials.borrow_mut().iter_mut().enumerate() {
            round.extend(trial.propose().into_iter().map(|proposal| (index, proposal)));
        }
        if round.is_empty() {
            return Ok(());
        }

        let started = RefCell::new(Vec::new());
        let plans = round.into_iter().filter(|(index, proposal)| trials.borrow()[*index].wants(*proposal));
        let plans = plans.map(|(index, proposal)| {
            started.borrow_mut().push((index, proposal));
            trials.borrow()[index].plan(proposal)
        });
        let mut deliver = |rerun: Rerun| {
            let (index, proposal) = started.borrow()[rerun.position];
            let trial = &mut trials.borrow_mut()[index];
            bar.add_run();
            if trial.wants(proposal)
                && let Some(done) = trial.add(proposal, rerun.done)
            {
                on_run(index, trial, done);
            }
        };
        let ending = experiment.each(plans, |rerun| {
            deliver(rerun);
            ControlFlow::Continue(())
        })?;
        if ending != Ending::Exhausted {
            experiment.take_early().into_iter().filter(|rerun| rerun.answer == Answer::Other).for_each(deliver);
            return Ok(());
        }
    }
}

impl Trial {
    /// Starts a test with its recorded rate.
    pub fn new(test: RegressionTest) -> Self {
        Self {
            seeds: Box::new(test.likeliest_seeds()),
            selected_seeds: test.failed_seeds().len() as u64,
            rate: test.rate().unwrap_or_default(),
            seed_count: None,
            tolerates_known: true,
            test,
            finished: 0,
            passed: Vec::new(),
            setup_failures: 0,
            work: Duration::ZERO,
            calls: 0,
            has_failed: false,
            has_known_failure: false,
            may_hide: false,
            aims: None,
            has_tried_aims: false,
        }
    }

    /// Starts the test of a fix. Teams list a failure in `known` until it is fixed, so no entry accepts one here.
    pub fn for_fix(test: RegressionTest, rate: Sightings, seed_count: Option<u64>) -> Self {
        Self { rate, seed_count, tolerates_known: false, ..Self::new(test) }
    }

    pub fn conclusion(&self) -> Conclusion {
        if self.has_failed || self.has_known_failure {
            Conclusion::Fails
        } else if self.has_enough_passes() && self.has_tried_aims && !self.may_hide && !self.test.needs_exact_time() {
            Conclusion::RuledOut
        } else {
            Conclusion::ProvesNothing
        }
    }

    /// Whether the passes with fresh seeds suffice, whatever the runs at other events show.
    pub fn has_enough_passes(&self) -> bool {
        self.passes() >= self.rate.passes_to_rule_out()
    }

    /// Returns the number of passes that count.
    pub fn passes(&self) -> u64 {
        self.passed.len() as u64
    }

    /// Whether a run may have hit the bug without reporting it.
    pub fn may_hide_failure(&self) -> bool {
        self.may_hide
    }

    /// Returns the lines that say at which other events the faults were tried.
    pub fn aim_lines(&self) -> String {
        self.aims.as_ref().filter(|_| !self.has_failed).map(Aims::lines).unwrap_or_default()
    }

    /// Returns the number of further seeds that the trial needs if they all pass. It may stop sooner.
    fn seeds_wanted(&self) -> u64 {
        let Self { finished, rate, .. } = *self;
        let passes = self.passes();
        let is_futile = passes == 0 && finished >= rate.seeds.max(self.test.regression.retry_seeds() as u64);
        if self.has_failed || self.may_hide || is_futile {
            return 0;
        }
        let is_clear = self.has_enough_passes()
            && self.test.regression.plan.system.needs_system_file
            && self.calls >= CLEAR_CALLS_MIN
            && passes >= rate.passes_needed(CLEAR_MISS_CHANCE).max(CLEAR_PASSES_MIN);
        let total = match self.seed_count {
            count if rate.failures == 0 && self.test.measured.is_none() => {
                count.unwrap_or(u64::MAX).min(SEEDS_WITHOUT_RATE)
            }
            Some(count) => count,
            None if is_clear => 0,
            None if self.has_enough_passes() || self.work >= WORK_MAX => SEEDS_GRANTED,
            None => SEEDS_GRANTED.max(finished + SEEDS_PER_ROUND_MAX),
        };
        self.selected_seeds.saturating_add(total.saturating_sub(finished))
    }

    fn propose(&mut self) -> Vec<Proposal> {
        if self.has_failed || self.may_hide {
            return Vec::new();
        }
        let mut count = self.seeds_wanted().min(SEEDS_PER_ROUND_MAX);
        // The aims come before the optional seeds, for which the time may not suffice.
        if self.aims.is_none() && (count == 0 || self.has_enough_passes()) {
            let runs = self.aims.insert(Aims::new(&self.test, &self.passed)).runs();
            if !runs.is_empty() {
                return runs.into_iter().map(Proposal::Aimed).collect();
            }
        }
        match &self.aims {
            Some(aims) => self.has_tried_aims = !aims.has_lost_run(),
            None => count = count.min(self.rate.passes_to_rule_out().saturating_add(self.selected_seeds)),
        }
        self.seeds.by_ref().take(count as usize).map(Proposal::Seed).collect()
    }

    /// Whether a proposed run is still of use. Once that is false, it stays so.
    fn wants(&self, proposal: Proposal) -> bool {
        match proposal {
            Proposal::Seed(_) => self.seeds_wanted() > 0,
            Proposal::Aimed(run) => !self.has_failed && self.aims.as_ref().is_some_and(|aims| aims.wants(run)),
        }
    }

    fn plan(&self, proposal: Proposal) -> AnyPlan {
        match proposal {
            Proposal::Seed(seed) => self.test.regression.with_seed(seed),
            Proposal::Aimed(run) => self.aims.as_ref().expect("it proposed the run").test(run).with_seed(run.seed),
        }
    }

    /// Records a run, and returns it if the command should count it too.
    fn add(&mut self, proposal: Proposal, mut done: FinishedJob) -> Option<FinishedJob> {
        if let (Proposal::Aimed(run), Some(aims)) = (proposal, &mut self.aims) {
            self.has_failed = aims.add(run, &done.result);
            if self.has_failed {
                self.test.regression = aims.test(run);
                self.test.regression.validate_pass(&mut done.result);
            }
            return self.has_failed.then_some(done);
        }

        let regression = &self.test.regression;
        let result = &mut done.result;
        regression.validate_pass(result);
        self.work += work::estimate(regression.plan.system, result);
        self.calls += result.stats.steps;
        if self.selected_seeds > 0 {
            self.selected_seeds -= 1;
        } else {
            self.finished += 1;
            if result.verdict.class == Class::Pass {
                self.passed.push(done.number);
            }
        }

        let is_tolerated =
            self.tolerates_known && known::accepts(&regression.plan.body.known_failures, &regression.plan, result);
        self.has_failed = result.verdict.class.is_violation() && !is_tolerated;
        self.has_known_failure |= is_tolerated;
        self.may_hide = may_hide_failure(result);
        self.setup_failures += u64::from(self.test.has_flaky_setup() && fails_in_setup(result));
        Some(done)
    }
}
