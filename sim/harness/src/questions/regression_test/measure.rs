//! Finds the variant of a failing plan that fails most often, and measures its failure rate.
//!
//! The winner of a comparison was often lucky. So the recorded rate comes from other seeds than those that chose it.

use std::{
    collections::BTreeSet,
    io,
    time::{Duration, Instant},
};

use super::{
    EXACT_TIME_PROBLEM, SEEDS_GRANTED, WEAK_TEST_REMEDY, WORK_MAX, fails_in_setup, fixed_times::FixedTimes, run_seeds,
};
use crate::{
    any::{AnyPlan, StrongerPlan},
    evidence::Evidence,
    experiment::{Answer, Experiment, Why, stop_if, work},
    notices,
    outcome::Outcome,
    plan::{Needs, Recorded, measured::MeasuredTest},
    pool::{FinishedJob, Pool, interrupt},
    questions::{
        explanation,
        fix_confidence::Sightings,
        regression_plan::{RegressionPlan, may_hide_failure},
    },
    text::counted,
};

/// A measurement ends after this many failures. More would save a regression replay only a seed or two.
const FAILURES_WANTED: usize = 10;

/// A measurement ends after this many seeds. Saved plans rely on the number, because later seeds count as fresh.
pub const MEASURED_SEEDS_MAX: usize = 150;

/// The comparison gives this many seeds at a time to the variant that looks best, for at most `TURNS_MAX` turns.
const SEEDS_PER_TURN: usize = 2;
const TURNS_MAX: usize = 24;

/// Then it has as many longer turns, until it has done this much [work](crate::experiment::work).
const SEEDS_PER_LONG_TURN: usize = 8;
const LONG_TURNS_WORK_MAX: Duration = Duration::from_secs(15);

/// A variant wins at once if its [`Candidate::score`] reaches this, as after 4 failures of 4, or 5 of 6.
const WINNING_SCORE: f64 = 0.8;

/// The wall-clock time that a run gets at least, if the deadline allows. A run that takes too long does not count.
const RUN_TIMEOUT_MIN: Duration = Duration::from_secs(40);

/// A measured regression test, and the number of seeds that a replay can afford for it.
pub struct Measurement {
    pub test: MeasuredTest,
    /// The evidence of the failure, with only the conditions that all failing seeds met.
    pub evidence: Evidence,
    affordable_seeds: u64,
}

/// Returns the candidates that come from the `plan` with which shrinking starts, and from the `uncut` plan behind it.
/// Shrinking removes whatever one seed does not need, but those steps and knobs often make other seeds fail.
pub fn unshrunk_variants(plan: &AnyPlan, failure: &Outcome, uncut: Option<&AnyPlan>) -> Vec<StrongerPlan> {
    if explanation::skips_experiments() {
        return Vec::new();
    }
    let fails_alike =
        |uncut: &&AnyPlan| uncut.recorded.as_ref().is_some_and(|it| it.matches_fingerprint(&failure.verdict));
    let mut variants = plan.system.backend.stronger_plans(plan, failure);
    variants.truncate(variants.iter().position(|variant| variant.round.is_some()).map_or(1, |first| first + 1));
    for plan in uncut.filter(fails_alike).into_iter().chain([plan]) {
        variants.push(StrongerPlan { plan: plan.clone(), round: None });
    }
    variants
}

/// Chooses and measures the regression test for `plan`, whose run gave `failure`, with up to `seeds_max` seeds. Returns
/// `None` if the pool's deadline left no time for a single one.
pub fn measure(
    pool: Pool,
    plan: &AnyPlan,
    failure: &Outcome,
    unshrunk: Vec<StrongerPlan>,
    seeds_max: usize,
) -> io::Result<Option<Measurement>> {
    // One very slow seed must not take all the time.
    let run_timeout = pool.deadline.map_or(pool.run_timeout, |end| {
        (end.saturating_duration_since(Instant::now()) / 6).max(RUN_TIMEOUT_MIN).min(pool.run_timeout)
    });
    measure_with(&mut Experiment::new(&Pool { run_timeout, ..pool }), pool.deadline, plan, failure, unshrunk, seeds_max)
}

/// Implements [`measure`] with a given `experiment`.
pub fn measure_with(
    experiment: &mut Experiment<'_>,
    deadline: Option<Instant>,
    plan: &AnyPlan,
    failure: &Outcome,
    unshrunk: Vec<StrongerPlan>,
    seeds_max: usize,
) -> io::Result<Option<Measurement>> {
    let itself = StrongerPlan { plan: plan.clone(), round: None };
    // The time may not suffice for all variants, so each kind gets an early turn.
    let mut stronger = plan.system.backend.stronger_plans(plan, failure).into_iter();
    let mut seen = BTreeSet::from([plan.knobs_and_steps()]);
    let mut candidates = vec![Candidate::new(itself.clone(), plan, failure)];
    for variant in stronger.next().into_iter().chain(unshrunk).chain(stronger) {
        // A test runs on the shrunk plan's system, which may have fewer machines.
        let text = variant.plan.knobs_and_steps();
        if let Some(adapted) = plan.with_knobs_and_steps(&text)
            && seen.insert(text)
        {
            let adapted = AnyPlan { body: adapted.body, ..plan.clone() };
            candidates.push(Candidate::new(StrongerPlan { plan: adapted, ..variant }, plan, failure));
        }
    }

    // The measurement gets two thirds of the time, because an uncertain rate makes every later replay longer.
    experiment.set_deadline(deadline.map(|end| end - end.saturating_duration_since(Instant::now()) * 2 / 3));
    let mut seeds = candidates[0].regression.other_seeds().skip(MEASURED_SEEDS_MAX);
    let mut winner = compare(experiment, &mut candidates, &mut seeds)?;
    // A test that has never failed is hardly worth measuring, so the comparison may take another third.
    if candidates[winner].test.failed.is_empty() {
        experiment.set_deadline(deadline.map(|end| end - end.saturating_duration_since(Instant::now()) / 2));
        winner = compare(experiment, &mut candidates, &mut seeds)?;
    }

    let mut chosen = Candidate::new(candidates[winner].variant.clone(), plan, failure);
    chosen.test.needs.clone_from(&candidates[winner].test.needs);
    let seeds: Vec<u64> = chosen.regression.other_seeds().take(seeds_max.min(MEASURED_SEEDS_MAX)).collect();
    experiment.set_deadline(deadline.map(|end| end - end.saturating_duration_since(Instant::now()) / 6));
    chosen.run(experiment, &seeds, "measuring the failure rate")?;
    if winner > 0 && chosen.is_usable(&candidates[0]) {
        chosen.test.stronger = Some(chosen.variant.plan.knobs_and_steps());
    } else if winner > 0 {
        chosen = Candidate::new(itself, plan, failure);
        chosen.run(experiment, &seeds, "measuring the failure rate")?;
    }

    if experiment.host_failures() > 0 {
        let runs = counted(experiment.host_failures(), "run");
        notices::hint(&format!("the failure rate leaves out {runs} that timed out or lost their worker"));
    }
    if !chosen.other_checks.is_empty() {
        let checks = Vec::from_iter(chosen.other_checks.iter().map(String::as_str)).join("`, `");
        notices::hint(&format!(
            "some seeds of the regression test violate `{checks}`; if that is another bug, fix it too"
        ));
    }
    if chosen.test.stronger.is_none() {
        chosen.narrow_needs(plan, failure);
    } else if chosen.test.round.is_none() && chosen.variant.plan.body.steps.len() > plan.body.steps.len() {
        chosen.drop_unreliable_needs();
    }
    experiment.set_deadline(deadline);
    chosen.test.needs_exact_time = chosen.needs_exact_time(experiment)?;
    chosen.test.setup_fails |= candidates.iter().any(|candidate| candidate.test.setup_fails);
    let has_runs = chosen.test.seeds > 0 || chosen.unknown_runs > experiment.host_failures();
    let runs = u128::from(chosen.test.seeds + chosen.unknown_runs);
    let affordable_seeds = (WORK_MAX.as_micros() * runs / chosen.work.as_micros().max(1)) as u64;
    let affordable_seeds = affordable_seeds.max(SEEDS_GRANTED);
    Ok(has_runs.then_some(Measurement { test: chosen.test, evidence: chosen.evidence, affordable_seeds }))
}

/// Returns the line that tells the user how reliable the regression test is.
pub fn summary_line(measurement: Option<&Measurement>) -> String {
    let Some(Measurement { test, affordable_seeds, .. }) = measurement else {
        let remedy =
            if interrupt::happened() { "shrink again before you fix the bug" } else { "--budget gives more time" };
        return format!("no time was left to measure the failure rate; {remedy}\n");
    };
    let subject = if test.stronger.is_some() { "a stronger variant of the plan" } else { "the plan" };
    let rate = format!("{subject} fails with {} of {}", test.failed.len(), counted(test.seeds, "other seed"));
    let key = "or set `accept-weak = true` in the plan";
    match Sightings::from(test).passes_to_rule_out() {
        needed if needed > *affordable_seeds => {
            format!("{rate}, which is too weak for a regression test; {WEAK_TEST_REMEDY}, {key}\n")
        }
        _ if test.needs_exact_time => format!("{rate}, but {EXACT_TIME_PROBLEM}, {key}\n"),
        needed => format!("{rate}, so a regression test needs {needed}\n"),
    }
}

/// Returns the index of the candidate that fails most often. The first one is the plan itself, and wins a tie.
fn compare(
    experiment: &mut Experiment<'_>,
    candidates: &mut [Candidate<'_>],
    seeds: &mut impl Iterator<Item = u64>,
) -> io::Result<usize> {
    let best = |candidates: &[Candidate<'_>], failures_min: usize| {
        let eligible = candidates.iter().enumerate().filter(|(_, candidate)| {
            candidate.is_usable(&candidates[0]) && candidate.test.failed.len() >= failures_min
        });
        eligible.min_by(|(_, one), (_, other)| other.score().total_cmp(&one.score())).map_or(0, |(index, _)| index)
    };
    for turn in 0..2 * TURNS_MAX {
        let index = best(candidates, 0);
        let work: Duration = candidates.iter().map(|candidate| candidate.work).sum();
        let is_spent = experiment.is_out_of_time() || (turn >= TURNS_MAX && work >= LONG_TURNS_WORK_MAX);
        if candidates.len() == 1 || is_spent || candidates[index].is_decisive() {
            break;
        }
        let count = if turn < TURNS_MAX { SEEDS_PER_TURN } else { SEEDS_PER_LONG_TURN };
        candidates[index].run(experiment, &Vec::from_iter(seeds.by_ref().take(count)), "comparing regression tests")?;
    }
    Ok(best(candidates, 1))
}

/// A possible regression test, with its results so far.
struct Candidate<'a> {
    variant: StrongerPlan,
    regression: RegressionPlan,
    /// The failure to reproduce.
    failure: &'a Outcome,
    test: MeasuredTest,
    evidence: Evidence,
    /// Whether a run was rejected because it may hide the failure.
    may_hide: bool,
    /// The number of runs that said nothing. They enter no rate, but make this a poor test.
    unknown_runs: u64,
    /// The other checkers that reported a violation.
    other_checks: BTreeSet<String>,
    /// The numbers of the steps that had no effect, for each run.
    idle_steps: Vec<BTreeSet<usize>>,
    work: Duration,
}

impl<'a> Candidate<'a> {
    fn new(variant: StrongerPlan, original: &AnyPlan, failure: &'a Outcome) -> Self {
        let saved = AnyPlan {
            recorded: Some(Recorded::of(&failure.verdict, "")),
            failure_details: failure.failure_details().cloned().map(Into::into),
            needs: Some(Needs { steps: BTreeSet::new(), ..original.needs_from_run(failure) }.into()),
            ..variant.plan.clone()
        };
        let needs = (1..=variant.round.unwrap_or(variant.plan.body.steps.len())).collect();
        Self {
            regression: RegressionPlan { is_sampled: true, ..RegressionPlan::pinned(&saved) },
            test: MeasuredTest { needs, round: variant.round, ..MeasuredTest::default() },
            variant,
            failure,
            evidence: failure.evidence.clone(),
            may_hide: false,
            unknown_runs: 0,
            other_checks: BTreeSet::new(),
            idle_steps: Vec::new(),
            work: Duration::ZERO,
        }
    }

    /// Estimates the failure rate hopefully, so that an untried variant gets a turn before a mediocre one gets more.
    fn score(&self) -> f64 {
        (self.test.failed.len() as f64 + 1.0) / ((self.test.seeds + self.unknown_runs) as f64 + 1.5)
    }

    /// Whether the comparison can end, given that this candidate leads it.
    fn is_decisive(&self) -> bool {
        let failures = self.test.failed.len();
        failures >= FAILURES_WANTED || (failures > SEEDS_PER_TURN && self.score() >= WINNING_SCORE)
    }

    /// Whether the variant shows no kind of problem that the `original` plan lacks. Another bug would make it fail on a
    /// fixed build. But one bug often has several symptoms, so a plan that fails with no other seed accepts that risk.
    fn is_usable(&self, original: &Self) -> bool {
        let has_usual_symptoms = self.other_checks.is_subset(&original.other_checks);
        (original.may_hide || !self.may_hide) && (has_usual_symptoms || original.test.failed.is_empty())
    }

    fn run(&mut self, experiment: &mut Experiment<'_>, seeds: &[u64], label: &str) -> io::Result<()> {
        run_seeds(experiment, &self.regression.clone(), seeds, label, &mut |rerun| {
            match rerun.answer {
                Answer::Unknown(_) => self.unknown_runs += 1,
                _ => self.test.seeds += 1,
            }
            if rerun.answer != Answer::Unknown(Why::Host) {
                self.add(rerun.done);
            }
            stop_if(self.test.failed.len() >= FAILURES_WANTED)
        })
    }

    fn add(&mut self, FinishedJob { number: seed, mut result, .. }: FinishedJob) {
        self.work += work::estimate(self.variant.plan.system, &result);
        self.idle_steps.push(result.stats.idle_steps.iter().map(|idle| idle.step).collect());
        self.test.setup_fails |= fails_in_setup(&result);
        if self.regression.is_reproduced_by(&result.verdict) && result.confirmed_parts == self.failure.confirmed_parts {
            self.test.failed.insert(seed);
            self.evidence.keep_shared_conditions(&result.evidence);
            self.narrow_needs(&self.regression.with_seed(seed), &result);
            return;
        }
        self.regression.validate_pass(&mut result);
        let is_other_violation =
            result.verdict.class.is_violation() && result.verdict.check != self.failure.verdict.check;
        self.may_hide |= may_hide_failure(&result);
        if is_other_violation {
            self.other_checks.insert(result.verdict.check);
        }
    }

    /// Whether the failure was not seen with the steps that have a fixed time one slot earlier or later.
    fn needs_exact_time(&self, experiment: &mut Experiment<'_>) -> io::Result<bool> {
        let Self { regression, test, .. } = self;
        let needs = Needs { steps: test.needs.clone(), round: test.round, ..Needs::default() };
        let Some(times) = FixedTimes::find(&regression.plan, &needs).filter(|_| !test.failed.is_empty()) else {
            return Ok(false);
        };
        let slots = [times.own_slot + 1, times.own_slot - 1].into_iter().filter(|slot| *slot > 0);
        let moved: Vec<_> = slots
            .map(|slot| RegressionPlan { plan: times.in_slot(&regression.plan, slot), ..regression.clone() })
            .collect();
        let others = regression.other_seeds().filter(|seed| !test.failed.contains(seed));
        let count = Sightings::from(test).passes_to_rule_out().min(SEEDS_GRANTED);
        let seeds = test.failed.iter().copied().chain(others).take(count as usize);

        let mut has_failed = false;
        experiment.each(seeds.flat_map(|seed| moved.iter().map(move |test| test.with_seed(seed))), |rerun| {
            has_failed |= regression.is_reproduced_by(&rerun.done.result.verdict);
            stop_if(has_failed)
        })?;
        Ok(!has_failed)
    }

    /// Drops the needed steps that miss most often, until half of the runs had all others. A few failures of a long
    /// plan share many steps by chance, and hardly any pass would count.
    fn drop_unreliable_needs(&mut self) {
        let needs = &mut self.test.needs;
        let misses = |step: &usize| self.idle_steps.iter().filter(|idle| idle.contains(step)).count();
        while 2 * self.idle_steps.iter().filter(|idle| idle.is_disjoint(needs)).count() < self.idle_steps.len()
            && let Some(step) = needs.iter().copied().max_by_key(misses)
        {
            needs.remove(&step);
        }
    }

    /// Drops the steps that had no effect in a failing run from those that a pass needs.
    fn narrow_needs(&mut self, plan: &AnyPlan, result: &Outcome) {
        let effective = Needs { round: self.test.round, ..plan.needs_from_run(result) }.steps_within_round();
        self.test.needs.retain(|step| effective.contains(step));
    }
}
