//! Runs one saved plan with several seeds and counts the failures, for `replay --seeds` and `replay --present`.
//!
//! A failure that depends on a race needs the right timing. That timing changes with the seed, and also with the
//! versions of the programs involved, so a single run says little.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    any::AnyPlan,
    campaign::{
        coverage::{RunRecord, Totals},
        exit_status::{Assessment, Assessor},
        failure_text,
    },
    cli::{
        output::{self, progress},
        seeds::Seeds,
    },
    exit,
    experiment::{Experiment, stop_if},
    known,
    limits::{self, Limit},
    pool::{FinishedJob, Pool},
    questions::{
        blame,
        regression_plan::{RegressionPlan, may_hide_failure},
    },
    report::blame::add_to_report,
    run::IdleStep,
    text::inline,
    verdict::Class,
};

/// The runs of one saved plan with different seeds, from which `replay` derives that plan's exit status.
pub struct SeedRuns {
    /// The plan of the next run, and of the failure that the report shows.
    pub regression: RegressionPlan,
    pool: Pool,
    totals: Totals,
    /// The seeds that ran so far.
    seeds: BTreeSet<u64>,
    /// The runs with a violation that is not a known failure.
    failed: RunGroup,
    /// The runs that prove nothing, because they missed what they were meant to test or have no verdict.
    inconclusive: RunGroup,
    /// The steps that had no effect, by step number: the number of such runs, and the reason from the first of them.
    idle_steps: BTreeMap<usize, (u64, IdleStep)>,
    /// Whether some run missed a needed step or a trigger.
    missed_needed_step: bool,
    /// The `--json` object of each run, by seed. `None` without `--json`.
    json: Option<BTreeMap<u64, serde_json::Value>>,
}

/// Returns the `replay --json` object for one run, including the result of the same plan without faults.
pub fn as_json(plan: &AnyPlan, done: &FinishedJob) -> serde_json::Value {
    let mut run = output::json::run(plan, &done.result);
    run["without_faults"] = serde_json::json!(done.blame);
    run
}

/// The seeds whose runs had the same kind of outcome, with one run as an example for the report.
#[derive(Default)]
struct RunGroup {
    seeds: BTreeSet<u64>,
    /// The run with the lowest seed, so that the report does not depend on the order in which runs finish.
    first: Option<FinishedJob>,
}

impl RunGroup {
    /// Adds a run whose job number is its seed, and keeps it as the example if that seed is the lowest so far.
    fn add(&mut self, done: FinishedJob) {
        self.seeds.insert(done.number);
        if self.seeds.first() == Some(&done.number) {
            self.first = Some(done);
        }
    }

    /// Returns the seeds as a suffix for a sentence, such as ": 2, 5", or an empty string if there are none.
    fn seed_list(&self) -> String {
        let seeds: Vec<String> = self.seeds.iter().map(u64::to_string).collect();
        if seeds.is_empty() { String::new() } else { format!(": {}", seeds.join(", ")) }
    }
}

impl SeedRuns {
    /// Starts an empty set of runs for a saved plan. With `keeps_json`, it stores each run for [`Self::take_json`].
    pub fn new(regression: &RegressionPlan, pool: Pool, keeps_json: bool) -> Self {
        Self {
            regression: regression.clone(),
            pool,
            totals: Totals::default(),
            seeds: BTreeSet::new(),
            failed: RunGroup::default(),
            inconclusive: RunGroup::default(),
            idle_steps: BTreeMap::new(),
            missed_needed_step: false,
            json: keeps_json.then(BTreeMap::new),
        }
    }

    /// Removes and returns the `--json` objects of the runs so far, ordered by seed.
    pub fn take_json(&mut self) -> Vec<serde_json::Value> {
        self.json.take().unwrap_or_default().into_values().collect()
    }

    /// Runs the plan with each of `seeds`. With `include_own_seed`, it also runs the plan's own seed, the only one that
    /// is known to fail. With `fail_fast`, it stops at the first new violation.
    pub fn run_seeds(&mut self, seeds: Seeds, include_own_seed: bool, fail_fast: bool) -> std::io::Result<()> {
        let own_seed = self.regression.plan.seed;
        let extra_seed = (include_own_seed && !seeds.iter().contains(&own_seed)).then_some(own_seed);
        let total = seeds.count().saturating_add(u64::from(extra_seed.is_some()));
        let should_stop = |runs: &Self| fail_fast && !runs.failed.seeds.is_empty();
        self.run(&mut extra_seed.into_iter().chain(seeds.iter()), total, &should_stop)
    }

    /// Tries a few more seeds, until a run passes or fails. This happens only if every run so far proved
    /// nothing, and one of them missed a needed step or a trigger. Returns whether there were any seeds to try.
    pub fn retry_missed_steps(&mut self) -> std::io::Result<bool> {
        if self.has_conclusive_run() || !self.missed_needed_step {
            return Ok(false);
        }

        // Every seed after the first counts towards the limit, including those that the user asked for.
        let retries_left = self.regression.retry_seeds().saturating_sub(self.seeds.len() - 1);
        let unused = self.regression.other_seeds().filter(|seed| !self.seeds.contains(seed));
        let seeds: Vec<u64> = unused.take(retries_left).collect();
        self.run(&mut seeds.iter().copied(), seeds.len() as u64, &Self::has_conclusive_run)?;
        Ok(!seeds.is_empty())
    }

    /// Returns the failing run with the lowest seed. Known failures do not count.
    pub fn first_failure(&self) -> Option<&FinishedJob> {
        self.failed.first.as_ref()
    }

    /// Whether some run gave a pass that counts, or a violation.
    fn has_conclusive_run(&self) -> bool {
        self.totals.runs > self.inconclusive.seeds.len() as u64
    }

    /// Runs the plan with each of `seeds`, validates and records the results, and stops early once `should_stop`
    /// returns true. `total` is the length of the progress bar.
    fn run(
        &mut self,
        seeds: &mut dyn Iterator<Item = u64>,
        total: u64,
        should_stop: &dyn Fn(&Self) -> bool,
    ) -> std::io::Result<()> {
        let regression = self.regression.clone();
        let mut experiment = Experiment::for_report(&self.pool);
        let bar = progress::bar(total);
        let mut add = |mut done: FinishedJob| {
            bar.inc(1);
            regression.validate_pass(&mut done.result);
            self.add(done);
            stop_if(should_stop(self))
        };
        experiment.each(seeds.map(|seed| regression.with_seed(seed)), |rerun| add(rerun.done))?;
        let _ = experiment.take_early().into_iter().try_for_each(|rerun| add(rerun.done));
        bar.finish_and_clear();
        Ok(())
    }

    /// Records a finished run, whose job number must be its seed. A result that tests a fix must first go through
    /// [`RegressionPlan::validate_pass`].
    pub fn add(&mut self, done: FinishedJob) {
        let plan = &self.regression.plan;
        let record = RunRecord::new(plan, &done.result, &plan.body.known_failures);
        self.totals.add(&record);
        self.seeds.insert(done.number);
        if let Some(json) = &mut self.json {
            json.insert(done.number, as_json(&self.regression.with_seed(done.number), &done));
        }
        self.missed_needed_step |= self.regression.missed_needed_step(&done.result);
        for step in &done.result.stats.idle_steps {
            let (idle_runs, _) = self.idle_steps.entry(step.step).or_insert((0, step.clone()));
            *idle_runs += 1;
        }
        if record.class.is_void() {
            self.inconclusive.add(done);
        } else if record.class.is_violation() && !record.is_known {
            self.failed.add(done);
        }
    }

    /// Returns the exit status that these runs give, with any reasons why they are inconclusive.
    pub fn assess(&self) -> Assessment {
        Assessor::new(self.regression.plan.system, &self.totals).assess()
    }

    /// Returns the line that names the limits of these runs, if they pass.
    pub fn limits_line(&self) -> String {
        if self.assess().status != exit::PASSED {
            return String::new();
        }
        let mut limits = self.totals.limits();
        if self.regression.has_recorded_failure() {
            limits.insert(Limit::WeakenedChecks);
        }
        limits::line(&limits)
    }

    /// Prints the failure with the lowest seed, and how many seeds failed or proved nothing.
    ///
    /// If no seed failed and `show_inconclusive` is set, it prints the first inconclusive run instead. That run is
    /// omitted if it merely missed what it was meant to test, and other seeds passed.
    pub fn report(&self, show_inconclusive: bool) -> std::io::Result<()> {
        let is_worth_showing = |done: &&FinishedJob| {
            self.totals.count(Class::Pass) == 0
                || may_hide_failure(&done.result)
                || done.result.verdict.class != Class::Unarmed
        };
        let inconclusive = self.inconclusive.first.as_ref().filter(|done| show_inconclusive && is_worth_showing(done));
        if let Some(done) = self.failed.first.as_ref().or(inconclusive) {
            let plan = self.regression.with_seed(done.number);
            let control = blame::run_without_faults(&self.pool, &plan, &done.result.verdict)?;
            output::print(&add_to_report(
                control.as_ref(),
                &failure_text::short_report(&plan, &done.result, &done.stderr),
            ));
        }

        let runs = self.totals.runs;
        let mut text = String::new();
        for (_, idle) in self.idle_steps.values().filter(|(idle_runs, _)| *idle_runs == runs) {
            text += &format!("step {} (`{}`) did nothing with any seed: {}\n", idle.step, idle.kind, inline(&idle.why));
        }
        text += &format!("{} of {runs} seeds fail{}\n", self.failed.seeds.len(), self.failed.seed_list());
        if !self.inconclusive.seeds.is_empty() {
            text += &format!(
                "{} of {runs} seeds prove nothing{}\n",
                self.inconclusive.seeds.len(),
                self.inconclusive.seed_list()
            );
        }
        for (fingerprint, known) in &self.totals.known {
            text += &format!("{known} of {runs} seeds have the known failure {}\n", inline(fingerprint));
            text += &known::note_lines(&self.regression.plan.body.known_failures, fingerprint);
        }
        output::print(&(text + &self.assess().lines()));
        Ok(())
    }
}
