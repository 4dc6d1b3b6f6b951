//! A saved failure's regression test, which `replay`, `confirm` and `fuzz` run on a later build.
//!
//! A minimal plan explains a bug well, but often fails with few seeds. So `measure` looks for a stronger variant while
//! the buggy build is still there, and records how often it fails. That rate decides how many seeds a `trial` runs.
//! An edit can also move the bug to another event or time, so `aims` then tries the faults there.

mod aims;
mod fixed_times;
pub mod measure;
pub mod trial;

use std::{collections::BTreeSet, io, ops::ControlFlow, sync::Arc, time::Duration};

use self::measure::MEASURED_SEEDS_MAX;
use crate::{
    any::AnyPlan,
    experiment::{Answer, Experiment, Rerun, Why, stop_if},
    notices::progress::{Progress, Work},
    outcome::Outcome,
    plan::measured::MeasuredTest,
    pool::{NOT_REPEATABLE, Pool},
    questions::{
        fix_confidence::Sightings,
        regression_plan::{RegressionPlan, may_hide_failure},
    },
    run::RUN_TIMEOUT,
    verdict::Class,
};

/// The [work](crate::experiment::work) after which a test gets no further seed, once it has had [`SEEDS_GRANTED`].
const WORK_MAX: Duration = Duration::from_secs(30);

/// The number of seeds that a test gets unless its answer is clear sooner, however expensive they are.
pub const SEEDS_GRANTED: u64 = 200;

/// The number of seeds that a test gets if it has no failure rate, so that no passes can rule out its bug.
const SEEDS_WITHOUT_RATE: u64 = 10;

/// The number of seeds with which a test gets to meet an event that replaces a missing one.
const REPLACEMENT_SEEDS: usize = 2;

/// The advice for a test that fails too rarely, or has no rate.
pub const WEAK_TEST_REMEDY: &str = "`shrink` the plan on a build that has the bug, with a larger --budget";

/// The problem of a test that [needs an exact time](RegressionTest::needs_exact_time), with the remedy.
pub const EXACT_TIME_PROBLEM: &str = "the failure needs a step at an exact time, so any change of timing can hide it; make \
                                      that step wait for an event, and `shrink` the plan again";

/// The test for a saved failure, ready to run on one build.
#[derive(Clone)]
pub struct RegressionTest {
    /// The test's plan, with the conditions that a pass must meet.
    pub regression: RegressionPlan,
    /// The test's results on the build with the bug.
    pub measured: Option<Arc<MeasuredTest>>,
    /// Whether the test may pass with fewer passes than it needs.
    pub accepts_weak: bool,
    /// The stronger variant that was measured before the saved plan was edited.
    outdated: Option<AnyPlan>,
    /// The numbers of the steps that wait for another event than in the saved plan.
    replaced_steps: BTreeSet<usize>,
}

impl RegressionTest {
    /// Combines the `saved` plan's measurement with `regression`, which comes from [`AnyPlan::regression_test`].
    pub fn new(saved: &AnyPlan, regression: RegressionPlan) -> Self {
        // A checker that was off when the plan was saved must not stay off for good.
        let plan = saved.system.typed.without_checks(regression.plan, &[]);
        let regression = RegressionPlan { plan, ..regression };
        Self {
            accepts_weak: saved.accepts_weak,
            outdated: saved.outdated_test.as_ref().and_then(|text| regression.plan.with_knobs_and_steps(text)),
            regression: RegressionPlan { is_sampled: true, ..regression },
            measured: saved.measured.clone(),
            replaced_steps: BTreeSet::new(),
        }
    }

    /// Returns the recorded failure rate.
    pub fn rate(&self) -> Option<Sightings> {
        self.measured.as_deref().map(Sightings::from)
    }

    /// Returns the number of passes that rule out the bug.
    pub fn passes_needed(&self) -> u64 {
        self.rate().map_or(SEEDS_WITHOUT_RATE, Sightings::passes_to_rule_out)
    }

    /// Whether the failure was seen only with a step at one exact time, so that no passes can rule it out.
    pub fn needs_exact_time(&self) -> bool {
        self.measured.as_ref().is_some_and(|measured| measured.needs_exact_time)
    }

    /// Returns the seeds that failed on the build with the bug. After a small edit, they are the likeliest to fail.
    pub fn failed_seeds(&self) -> Vec<u64> {
        self.measured.iter().flat_map(|measured| &measured.failed).copied().collect()
    }

    /// Returns the seeds that the measurement did not use.
    pub fn fresh_seeds(&self) -> impl Iterator<Item = u64> + use<> {
        // The measurement got further than its count says if some of its runs said nothing.
        let last_failed = self.failed_seeds().last().copied().unwrap_or(0);
        let later = self.regression.other_seeds().skip(self.rate().map_or(0, |rate| rate.seeds as usize));
        let next = last_failed.min(MEASURED_SEEDS_MAX as u64 + 1) + 1;
        later.filter(move |seed| *seed >= next)
    }

    /// Returns all seeds, with the likeliest to fail first.
    fn likeliest_seeds(&self) -> impl Iterator<Item = u64> + use<> {
        self.failed_seeds().into_iter().chain(self.fresh_seeds())
    }

    /// Whether other seeds can say more than the validated `result` of the plan's own seed.
    pub fn needs_more_seeds(&self, result: &Outcome) -> bool {
        match result.verdict.class {
            Class::Pass => true,
            Class::Unarmed => !may_hide_failure(result) && self.regression.changed_settings.is_empty(),
            _ => self.has_flaky_setup() && fails_in_setup(result),
        }
    }

    /// Whether the setup also failed with some seeds on the build with the bug.
    pub fn has_flaky_setup(&self) -> bool {
        self.measured.as_ref().is_some_and(|measured| measured.setup_fails)
    }

    /// Aims the test at the event that a fix has put in the place of an awaited one, such as a rename in place of a
    /// removal. This happens only if the awaited event is missing with as many seeds as would have shown the bug.
    /// Returns a line for the user if the test changed.
    pub fn follow_replaced_event(&mut self, pool: Pool) -> io::Result<Option<String>> {
        let plan = self.regression.plan.clone();
        let backend = plan.system.backend;
        let all_steps = (1..=plan.body.steps.len()).collect();
        if self.passes_needed() > SEEDS_GRANTED
            || self.measured.is_none()
            || backend.with_replaced_event(&plan, &all_steps).is_none()
        {
            return Ok(None);
        }

        let seeds: Vec<u64> = self.likeliest_seeds().take(self.passes_needed() as usize).collect();
        let missed = steps_always_missed(&self.regression, pool, &seeds)?;
        if let Some((description, plan)) = backend.with_replaced_event(&plan, &missed) {
            let replaced = RegressionPlan { plan, ..self.regression.clone() };
            if steps_always_missed(&replaced, pool, &seeds[..REPLACEMENT_SEEDS.min(seeds.len())])?.is_empty() {
                self.regression = replaced;
                self.replaced_steps = missed;
                return Ok(Some(format!("an awaited event no longer occurs, so the test waits for {description}\n")));
            }
        }
        Ok(None)
    }
}

/// Returns the needed steps that have no effect with any of the seeds. There are none if a run fails.
fn steps_always_missed(regression: &RegressionPlan, pool: Pool, seeds: &[u64]) -> io::Result<BTreeSet<usize>> {
    let mut always: BTreeSet<usize> = (1..=regression.plan.body.steps.len()).collect();
    let mut has_answer = false;
    run_seeds(&mut Experiment::new(&pool), regression, seeds, "for a missing event", &mut |rerun| {
        if rerun.answer != Answer::Unknown(Why::Host) {
            let missed = regression.missed_steps(&rerun.done.result);
            always.retain(|step| missed.iter().any(|idle| idle.step == *step));
            has_answer = true;
        }
        stop_if(always.is_empty())
    })?;
    Ok(if has_answer { always } else { BTreeSet::new() })
}

/// Runs a plan with each seed, in order, and shows the progress under `label`.
pub fn run_seeds(
    experiment: &mut Experiment<'_>,
    regression: &RegressionPlan,
    seeds: &[u64],
    label: &str,
    on_run: &mut dyn FnMut(Rerun) -> ControlFlow<()>,
) -> io::Result<()> {
    let bar = Progress::begin(Work::Runs(None), label);
    experiment.each(seeds.iter().map(|seed| regression.with_seed(*seed)), |rerun| {
        bar.add_run();
        on_run(rerun)
    })?;
    Ok(())
}

/// Whether the system started, but the run ended without a verdict before the plan's steps began.
pub fn fails_in_setup(result: &Outcome) -> bool {
    result.verdict.class == Class::Harness
        && ![NOT_REPEATABLE, RUN_TIMEOUT].contains(&result.verdict.check.as_str())
        && result.stats.steps > 0
        && result.stats.began_ns == 0
}
