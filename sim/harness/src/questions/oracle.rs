//! Compares the conclusions about causes and fixes with generated systems whose truth is known.
//!
//! A fake backend decides each run from the system's truth and a hash of the plan, so removing any step draws the
//! chance again, as in a real run. `ci/benchmark/conclusions` prints the counts for 2,000 systems.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    cause_proof::{self, Comparison, Finding, SHRINK_WORK},
    regression_plan::RegressionPlan,
    regression_test::{
        RegressionTest,
        measure::{self, MEASURED_SEEDS_MAX},
        trial::{self, Conclusion, Trial},
    },
};
use crate::{
    Plan, Seed,
    any::{AnyPlan, AnySystem},
    counter::{Action, Counter},
    experiment::{Experiment, InProcess},
    outcome::Outcome,
    plan::{Nanos, On, Recorded, Step, When},
    pool::worker::Job,
    run::IdleStep,
    verdict::{Class, Verdict},
};

/// The failure rates of the systems, in percent. Only those from `FREQUENT` on must get a definite answer.
const RATES: [u64; 7] = [3, 10, 20, 35, 50, 80, 100];
const FREQUENT: u64 = 20;

/// The behaviour of one build. Its plan has one step for each entry of `is_needed`, and the first waits for an event.
#[derive(Clone)]
struct Build {
    name: Seed,
    is_needed: Vec<bool>,
    /// The share of seeds that fail if all needed steps take effect, in hundredths of a percent.
    rate: u64,
    /// The number of events that the first step matches.
    events: u64,
    /// The event at which it must take effect, if it is needed.
    critical_event: u64,
    trace_steps: u64,
}

/// A change to a build.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Edit {
    Fixes,
    IsUnrelated,
    ShiftsEvents,
    MakesRarer,
}

impl Build {
    fn generate(number: u64) -> Self {
        let name = Seed::new(number);
        let mut stream = name.stream();
        let events = stream.range(1..=8);
        Self {
            name,
            is_needed: (0..stream.range(1..=5)).map(|_| stream.ratio(1, 2)).collect(),
            rate: 100 * *stream.pick(&RATES).unwrap(),
            events,
            critical_event: stream.range(1..=events),
            trace_steps: *stream.pick(&[1_000, 10_000, 100_000]).unwrap(),
        }
    }

    fn edited(&self, edit: Edit) -> Self {
        let mut build = Self { name: self.name.split("edited"), ..self.clone() };
        let mut stream = build.name.stream();
        match edit {
            Edit::Fixes => build.rate = 0,
            Edit::IsUnrelated => {}
            Edit::ShiftsEvents => {
                build.events += 3;
                build.critical_event = stream.range(1..=build.events);
            }
            Edit::MakesRarer => build.rate /= stream.range(2..=4),
        }
        build
    }

    fn plan(&self, system: &'static AnySystem) -> AnyPlan {
        let mut plan = Plan::<Counter>::new("hand-written", 0, ());
        for position in 0..self.is_needed.len() as u64 {
            let event = When::On(On { nth: self.critical_event, ..On::new("added", Nanos::secs(1)) });
            let when = if position == 0 { event } else { When::At(Nanos::secs(position)) };
            plan.steps.push(Step { when, action: Action::Add { by: 10 + position } });
        }
        AnyPlan::new(system, plan)
    }

    fn run(&self, job: &Job) -> Outcome {
        let nth = job.plan.split_once("nth = ").map_or(1, |(_, rest)| rest.split(' ').next().unwrap().parse().unwrap());
        let takes_effect = |position: usize| {
            job.plan.contains(&format!("by = {}", 10 + position)) && (position > 0 || nth == self.critical_event)
        };
        let has_needed_steps = self.is_needed.iter().enumerate().all(|(at, is_needed)| !is_needed || takes_effect(at));
        let fails = has_needed_steps && self.name.split(job.plan.as_str()).stream().ratio(self.rate, 10_000);
        let mut result = self.result(fails);
        if nth > self.events {
            result.stats.idle_steps.push(IdleStep { step: 1, kind: "add".into(), why: "no event".into() });
        }
        result
    }

    fn result(&self, fails: bool) -> Outcome {
        let mut result = Outcome::harness("", "");
        result.set_verdict(if fails {
            Verdict::new(Class::Safety, "fake", "", 0, 0, 0)
        } else {
            Verdict::pass(0, 0, 0)
        });
        result.stats.steps = self.trace_steps;
        result
    }

    fn experiment(&self) -> Experiment<'_> {
        Experiment::on(InProcess(|job: &Job| self.run(job))).about(&self.result(true))
    }
}

/// For each question, the number of cases in which the answer was yes, and the number of all cases.
#[derive(Default)]
struct Tally(BTreeMap<String, (u64, u64)>);

impl Tally {
    fn for_systems(numbers: std::ops::Range<u64>) -> Self {
        let mut tally = Self::default();
        let system = AnySystem::of::<Counter>();
        for number in numbers {
            let build = Build::generate(number);
            let edits = [Edit::Fixes, Edit::IsUnrelated, Edit::Fixes, Edit::ShiftsEvents, Edit::MakesRarer];
            tally.add_causes(&build, &build.plan(system));
            tally.add_edit(&build, &build.plan(system), edits[number as usize % edits.len()]);
        }
        tally
    }

    fn add(&mut self, question: &str, is_yes: bool) {
        let (yes, all) = self.0.entry(question.to_owned()).or_default();
        (*yes, *all) = (*yes + u64::from(is_yes), *all + 1);
    }

    fn add_causes(&mut self, build: &Build, plan: &AnyPlan) {
        let failure = build.result(true);
        let suspects = plan.system.backend.suspects(plan, &failure);
        let findings =
            cause_proof::test(&mut build.experiment(), &Comparison::new(plan, &suspects), &failure, SHRINK_WORK);
        for (finding, is_needed) in findings.unwrap().unwrap().steps.into_iter().zip(&build.is_needed) {
            let question = match is_needed {
                false => "harmless steps that are confirmed",
                true if build.rate >= 100 * FREQUENT => "causes of frequent failures that are confirmed",
                true => "causes of rare failures that are confirmed",
            };
            self.add(question, matches!(finding, Finding::Needed | Finding::Enables));
            assert!(!is_needed || !matches!(finding, Finding::NotNeeded(_)));
        }
    }

    fn add_edit(&mut self, build: &Build, plan: &AnyPlan, edit: Edit) {
        let failure = build.result(true);
        let measurement =
            measure::measure_with(&mut build.experiment(), None, plan, &failure, Vec::new(), MEASURED_SEEDS_MAX);
        let measured = Arc::new(measurement.unwrap().unwrap().test);
        let saved =
            AnyPlan { recorded: Some(Recorded::of(&failure.verdict, "")), measured: Some(measured), ..plan.clone() };
        let test = RegressionTest::new(&saved, RegressionPlan::pinned(&saved.regression_test()));

        let mut trials = [Trial::new(test)];
        trial::run_all(&mut build.edited(edit).experiment(), &mut trials, "", &mut |_, _, _| {}).unwrap();
        let conclusion = trials[0].conclusion();
        let is_ruled_out = conclusion == Conclusion::RuledOut;
        if edit == Edit::Fixes {
            let kind = if build.rate >= 100 * FREQUENT { "frequent" } else { "rare" };
            self.add(&format!("fixes of {kind} failures that are accepted"), is_ruled_out);
            assert_ne!(conclusion, Conclusion::Fails);
        } else {
            self.add("unfixed builds that are accepted", is_ruled_out);
            self.add(&format!("unfixed builds that are accepted, {edit:?}"), is_ruled_out);
        }
    }

    fn percent(&self, question: &str) -> f64 {
        let (yes, all) = self.0[question];
        100.0 * yes as f64 / all as f64
    }

    /// Checks that at most `wrong_percent` of the conclusions are wrong, and saves the counts if a benchmark asks.
    fn check(&self, wrong_percent: f64) {
        if let Some(path) = std::env::var_os("REENACT_ORACLE_COUNTS") {
            let lines = self.0.iter().map(|(question, (yes, all))| format!("{question}: {yes} of {all}\n"));
            std::fs::write(path, lines.collect::<String>()).unwrap();
        }
        assert!(self.percent("harmless steps that are confirmed") <= wrong_percent);
        assert!(self.percent("unfixed builds that are accepted") <= wrong_percent);
        assert!(self.percent("causes of frequent failures that are confirmed") >= 90.0);
        assert!(self.percent("fixes of frequent failures that are accepted") >= 90.0);
    }
}

#[test]
fn the_conclusions_about_a_sample_of_systems_are_true() {
    Tally::for_systems(0..100).check(2.0);
}

#[test]
#[ignore = "night: it generates 2,000 systems"]
fn the_conclusions_about_many_systems_are_true() {
    Tally::for_systems(100..2100).check(1.0);
}
