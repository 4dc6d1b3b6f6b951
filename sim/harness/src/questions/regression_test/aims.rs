//! Tries the faults of a regression test at the other events that they match on the build under test.
//!
//! Suppose that a plan kills a server at its third write. After an edit that adds a write, every seed misses the bug in
//! the same way. So each step that waits for an event also waits for the earlier and later ones, nearest first. The
//! first event that does not occur gives their number. Steps with a fixed time move in the same way, from one slot of
//! `fixed_times` to the next.

use std::{collections::BTreeSet, time::Duration};

use super::{RegressionTest, fixed_times::FixedTimes};
use crate::{
    any::{Aim, AnyPlan},
    evidence::Row,
    experiment::work,
    known,
    outcome::Outcome,
    plan::{On, RecordedFailure, When},
    pool::is_ended_by_host,
    questions::regression_plan::RegressionPlan,
    text::counted,
    verdict::Class,
};

/// A step tries at most this many events on each side of its own.
const DISTANCE_MAX: u64 = 32;

/// A plan with more steps that wait for events was not shrunk, and its steps are too many to try.
const AIMED_STEPS_MAX: usize = 6;

/// The [work](crate::experiment::work) after which no further event is tried, once [`RUNS_GRANTED`] runs are over.
const WORK_MAX: Duration = Duration::from_secs(10);
const RUNS_GRANTED: u64 = 4;

/// The other places at which a regression test looks for its bug, and the results so far.
pub struct Aims {
    series: Vec<Series>,
    /// The seeds with which each event is tried.
    seeds: Vec<u64>,
    /// Events and times have separate budgets, so that neither crowds out the other.
    on_events: Spent,
    on_times: Spent,
    has_lost_run: bool,
}

#[derive(Default)]
struct Spent {
    runs: u64,
    work: Duration,
}

/// A variant of the test, in which one step may wait for each of its matching events in turn.
struct Series {
    test: RegressionPlan,
    /// The positions of the steps with that event, in all rounds. Without any, the variant only runs as it is.
    positions: Vec<usize>,
    /// Set if the variant moves its steps in time. Each `nth` is then a slot.
    times: Option<FixedTimes>,
    /// The `nth` that the step has in the variant.
    own: u64,
    /// Whether the variant is the test itself, whose own event has been tried.
    is_original: bool,
    /// Whether the first seed is not enough.
    needs_all_seeds: bool,
    /// The first `nth` that did not occur.
    end: Option<u64>,
    tried: BTreeSet<u64>,
}

/// One run of a [`Series`].
#[derive(Clone, Copy)]
pub struct AimedRun {
    series: usize,
    nth: u64,
    pub seed: u64,
}

impl Aims {
    /// Lists the aims of a test. With the `passed` seeds, its steps are known to take effect.
    pub fn new(test: &RegressionTest, passed: &[u64]) -> Self {
        let regression = &test.regression;
        let plan = &regression.plan;
        let needed =
            regression.failure.iter().flat_map(|(_, needs)| &needs.steps).filter_map(|number| number.checked_sub(1));
        let events = awaited_events(plan);
        let mut aimed = Vec::<usize>::new();
        for position in needed.filter(|position| events.get(*position).is_some_and(Option::is_some)) {
            if aimed.iter().all(|earlier| events[*earlier] != events[position]) {
                aimed.push(position);
            }
        }
        if aimed.len() > AIMED_STEPS_MAX {
            aimed.clear();
        }

        let mut series = Vec::new();
        for position in aimed {
            let is_original = true;
            series.push(Series::new(regression, Aim { plan: plan.clone(), position: Some(position) }, is_original));
        }
        series.extend(Series::in_time(regression));
        let outdated = test.outdated.clone().map(|plan| Aim { plan, position: None });
        for aim in plan.system.backend.other_aims(plan, &test.replaced_steps).into_iter().chain(outdated) {
            let is_original = false;
            series.push(Series::new(regression, aim, is_original));
        }

        // If every seed failed, then the event alone decides. Without a rate, only a whole variant gets more seeds.
        for series in &mut series {
            series.needs_all_seeds = test.rate().map_or(series.positions.is_empty(), |rate| rate.failures < rate.seeds);
        }
        let seeds = passed.iter().copied().chain([plan.seed]).take(test.passes_needed() as usize).collect();
        Self { series, seeds, on_events: Spent::default(), on_times: Spent::default(), has_lost_run: false }
    }

    /// Returns all runs that may be needed: each event with the first seed, nearest first, then with the next seed.
    pub fn runs(&self) -> Vec<AimedRun> {
        let mut events = Vec::new();
        for distance in 0..=DISTANCE_MAX {
            for (index, series) in self.series.iter().enumerate() {
                events.extend(series.events_at(distance).into_iter().map(|nth| (index, nth)));
            }
        }
        let with_seed = |seed| events.iter().map(move |&(series, nth)| AimedRun { series, nth, seed });
        self.seeds.iter().copied().flat_map(with_seed).collect()
    }

    pub fn wants(&self, run: AimedRun) -> bool {
        let series = &self.series[run.series];
        let spent = if series.times.is_some() { &self.on_times } else { &self.on_events };
        let is_affordable = spent.runs < RUNS_GRANTED || spent.work < WORK_MAX;
        is_affordable
            && (series.needs_all_seeds || run.seed == self.seeds[0])
            && series.end.is_none_or(|end| run.nth < end)
    }

    /// Returns the test for a run, without its seed.
    pub fn test(&self, run: AimedRun) -> RegressionPlan {
        let Series { test, positions, times, .. } = &self.series[run.series];
        if let Some(times) = times {
            return RegressionPlan { plan: times.in_slot(&test.plan, run.nth), ..test.clone() };
        }
        let mut schedule = test.plan.system.typed.schedule(&test.plan);
        for position in positions {
            if let When::On(on) = &mut schedule[*position] {
                on.nth = run.nth;
            }
        }
        RegressionPlan { plan: test.plan.system.typed.with_schedule(&test.plan, schedule), ..test.clone() }
    }

    /// Records a run, and returns whether it has a new violation, or the recorded one even if `known` accepts that.
    pub fn add(&mut self, run: AimedRun, result: &Outcome) -> bool {
        let series = &mut self.series[run.series];
        let RegressionPlan { plan, failure, .. } = &series.test;
        let verdict = &result.verdict;
        let spent = if series.times.is_some() { &mut self.on_times } else { &mut self.on_events };
        spent.runs += 1;
        spent.work += work::estimate(plan.system, result);
        self.has_lost_run |= is_ended_by_host(verdict);

        let is_idle = |position: &usize| {
            result.evidence.count(&Row::Needless(position + 1)) > 0
                || result.stats.idle_steps.iter().any(|idle| idle.step == position + 1)
        };
        // Without its steps, the plan may ask too much of a correct system, so not even a failure counts.
        let has_missed = match &series.times {
            Some(times) => times.needed.iter().any(is_idle) && !series.test.is_reproduced_by(verdict),
            None => !series.positions.is_empty() && series.positions.iter().all(is_idle),
        };
        if has_missed {
            let is_past_end = series.times.as_ref().is_none_or(|times| times.needed.iter().all(is_idle));
            if is_past_end && run.seed == self.seeds[0] && (run.nth > series.own || !series.is_original) {
                series.end = Some(run.nth);
            }
            return false;
        }

        let Some((RecordedFailure { verdict: recorded, .. }, _)) = failure else { return false };
        if series.test.is_reproduced_by(verdict) || result.evidence.count(&Row::Known(recorded.fingerprint.clone())) > 0
        {
            return true;
        }
        if verdict.class.is_violation() && !known::accepts(&plan.body.known_failures, plan, result) {
            return true;
        }
        if verdict.class == Class::Pass {
            series.tried.insert(run.nth);
        }
        false
    }

    /// Whether the host ended a run, which might have failed.
    pub fn has_lost_run(&self) -> bool {
        self.has_lost_run
    }

    /// Returns a line about the events that were tried, and one about the times.
    pub fn lines(&self) -> String {
        let aimed = || self.series.iter().filter(|series| series.times.is_none() && !series.positions.is_empty());
        let count = aimed().map(|series| series.tried.len() as u64).sum();
        let mut text = String::new();
        if count > 0 {
            let events = counted(count, "other matching event");
            let rest = match aimed().all(Series::is_complete) {
                false => "there may be more",
                true if self.on_events.work >= WORK_MAX && aimed().any(|series| series.needs_all_seeds) => {
                    "each got few seeds"
                }
                true => "there are no more",
            };
            text += &format!("the steps were also tried at {events}; {rest}\n");
        }
        for series in self.series.iter().filter(|series| series.times.is_some() && !series.tried.is_empty()) {
            text += &format!("the steps were also tried at {}\n", counted(series.tried.len() as u64, "other time"));
        }
        text
    }
}

impl Series {
    fn new(original: &RegressionPlan, Aim { plan, position }: Aim, is_original: bool) -> Self {
        let step_count = plan.body.steps.len();
        let round = original.failure.as_ref().and_then(|(_, needs)| needs.round).unwrap_or(step_count);
        let events = awaited_events(&plan);
        let event = position.and_then(|position| events[position].as_ref());
        // Steps that wait for the same event stay together, as the loss of a majority and its recovery must.
        let together = (0..round.min(step_count)).filter(|other| event.is_some() && events[*other].as_ref() == event);
        let positions = together.flat_map(|first| (first..step_count).step_by(round)).collect();
        let own = event.map_or(1, |event| event.nth);
        let test = RegressionPlan { plan: original.plan.with_body_of(plan), ..original.clone() };
        let tried = BTreeSet::new();
        Self { test, positions, times: None, own, is_original, needs_all_seeds: false, end: None, tried }
    }

    /// Returns the series that moves the test's steps in time, if any has a fixed one.
    fn in_time(test: &RegressionPlan) -> Option<Self> {
        let times = FixedTimes::find(&test.plan, &test.failure.as_ref()?.1)?;
        let is_original = true;
        let series = Self::new(test, Aim { plan: test.plan.clone(), position: None }, is_original);
        Some(Self { positions: times.needed.clone(), own: times.own_slot, times: Some(times), ..series })
    }

    /// Returns the values of `nth` at this distance from the step's own.
    fn events_at(&self, distance: u64) -> Vec<u64> {
        match distance {
            0 if self.is_original => Vec::new(),
            0 => vec![self.own],
            _ if self.positions.is_empty() => Vec::new(),
            _ if distance < self.own => vec![self.own.saturating_add(distance), self.own - distance],
            _ => vec![self.own.saturating_add(distance)],
        }
    }

    fn is_complete(&self) -> bool {
        self.end.is_some_and(|end| self.tried.len() as u64 + u64::from(self.is_original) + 1 >= end)
    }
}

/// Returns the event that each step waits for, if any.
fn awaited_events(plan: &AnyPlan) -> Vec<Option<On>> {
    let schedule = plan.system.typed.schedule(plan).into_iter();
    schedule.map(|when| if let When::On(on) = when { Some(on) } else { None }).collect()
}
