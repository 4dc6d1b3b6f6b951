//! Reproduces a failing case without the rest of its suite, or finds the earlier case that it depends on.
//!
//! A seed delays other calls when a case runs alone, so one pass proves nothing. An earlier case gets the blame only if
//! the case fails after it, and passes alone, with each of several seeds and without any delays.

use std::{cell::Cell, time::Duration};

use harness::{
    GenerateOptions, Outcome, Plan,
    any::AnyPlan,
    cases::{
        CaseOutcome,
        cause::{Cause, Diagnosis},
        has_passed,
    },
    cli::test::{CaseFailure, CaseStudy},
    pool::interrupt,
};

use super::delays;
use crate::{
    run::{self, without_faults},
    runners::Selector,
    search::Planner,
    spec::{Installed, knobs, test::Rerun},
};

/// How many of the plans with which the suite failed are tried on the case alone.
const FAILED_PLANS_MAX: usize = 3;

/// How many further seeds are tried on the case alone.
const SEEDS_MAX: u64 = 60;

/// The number of seeds that must agree before the order of cases gets the blame.
const CONFIRMATIONS: u64 = 4;

/// libtest shuffles after it filters, so a selection of its cases is tried in this many orders.
const LIBTEST_ORDERS: u64 = 6;

/// The usual number of runs that a diagnosis or a search for an earlier case takes.
const RUNS_PER_DIAGNOSIS: u64 = 8;

type TestPlan = Plan<Installed>;

/// A run that has the failure.
struct Reproduction {
    plan: TestPlan,
    result: Outcome,
}

/// The reruns for one failure.
struct Search<'a> {
    failure: &'a CaseFailure<'a>,
    /// The first run of the whole suite that had the failure.
    suite: Reproduction,
    selector: Option<Selector>,
    run_timeout: Duration,
    /// The number of system calls that the reruns have made.
    spent_calls: Cell<u64>,
}

/// Finds a plan whose verdict is this failure, with as few cases as possible, and the failure's cause.
/// `passes_in_order` says whether the case passed in an unshuffled run of the suite without delays.
pub fn study(failure: &CaseFailure<'_>, passes_in_order: bool, run_timeout: Duration) -> CaseStudy {
    let (plan, result) = failure.runs[0];
    let suite = Reproduction { plan: plan.typed(), result: result.clone() };
    let selector = suite.plan.setup.test.as_ref().and_then(Selector::for_test);
    let search = Search { failure, suite, selector, run_timeout, spent_calls: Cell::new(0) };

    let (run, diagnosis) = match search.isolate(passes_in_order) {
        Some((run, diagnosis)) => (Some(run), diagnosis),
        None => search.fall_back_to_suite(),
    };
    let run = run.map(|run| (AnyPlan::from_typed(&run.plan), run.result));
    CaseStudy { diagnosis, run, spent_calls: search.spent_calls.get() }
}

impl Search<'_> {
    /// Reproduces and diagnoses the failure with only its own case, or with the earlier cases that it needs.
    fn isolate(&self, passes_in_order: bool) -> Option<(Reproduction, Diagnosis)> {
        let case = self.failure.case.filter(|_| self.selector.is_some() && self.failure.has_other_cases)?;
        let alone = self.select(&self.suite.plan, vec![case.to_owned()])?;
        let first = self.run(&alone)?;
        // A filter cannot select a failed import, or a case whose name changes with each run.
        first.cases.as_ref()?.iter().find(|ran| ran.name == case)?;

        let ran_alone = names(&first);
        let failed_plans = self.failure.runs.iter().take(FAILED_PLANS_MAX).skip(1);
        let mut plans = failed_plans.map(|(plan, _)| Plan { setup: alone.setup.clone(), ..plan.typed::<Installed>() });
        let mut found = self.check(alone.clone(), first).or_else(|| plans.find_map(|plan| self.reproduce(plan)));
        if found.is_none() && !self.failure.is_constant {
            if let Some(blamed) = self.blame_earlier_case(case, &alone, &ran_alone) {
                return Some(blamed);
            }
            found = self.try_other_seeds(&alone);
        }

        let found = found?;
        let diagnosis = self.diagnose(&found);
        if diagnosis.cause == Cause::Inconclusive && passes_in_order && self.always_fails(&alone) {
            // In a suite that keeps its order, this is not the failure that the seed found.
            let is_shuffled = alone.knobs.get(knobs::SHUFFLE_SEED) != 0;
            let why = "it fails alone, and passes in the usual order".to_owned();
            return is_shuffled.then(|| (found, explained(Cause::EarlierCase, why)));
        }
        Some((found, diagnosis))
    }

    /// Tries new seeds on the case alone. Every other one keeps the knobs with which the suite failed.
    fn try_other_seeds(&self, alone: &TestPlan) -> Option<Reproduction> {
        let planner = Planner::new(&alone.setup);
        let mut seeds = (1..=SEEDS_MAX).take_while(|_| self.can_afford(0));
        seeds.find_map(|number| {
            self.reproduce(if number.is_multiple_of(2) {
                planner.plan(&alone.scenario, number / 2, &GenerateOptions::default())
            } else {
                Plan { seed: alone.seed.wrapping_add(number), ..alone.clone() }
            })
        })
    }

    /// Tests whether the order of cases alone decides the failure, and bisects the other cases if it does.
    fn blame_earlier_case(
        &self,
        case: &str,
        alone: &TestPlan,
        ran_alone: &[String],
    ) -> Option<(Reproduction, Diagnosis)> {
        // In the usual order, such a case would fail in every run.
        if alone.knobs.get(knobs::SHUFFLE_SEED) == 0 || !self.can_afford(self.suite.result.stats.steps) {
            return None;
        }
        let mut found = self.reproduce(quiet(&self.select(alone, Vec::new())?, 0))?;
        let passes_alone = |variant| {
            let cases = self.run(&quiet(alone, variant)).and_then(|result| result.cases);
            cases.is_some_and(|cases| has_passed(&cases, case))
        };
        if !(0..=CONFIRMATIONS).all(passes_alone) {
            return None;
        }

        let mut others = names(&found.result);
        others.retain(|name| !ran_alone.contains(name));
        let mut suspects = &others[..];
        while suspects.len() > 1 && self.can_afford(0) {
            let halves = <[_; 2]>::from(suspects.split_at(suspects.len() / 2));
            let try_half = |half| Some((half, self.reproduce_after(&found.plan, half, case)?));
            let Some(smaller) = halves.into_iter().find_map(try_half) else { break };
            (suspects, found) = smaller;
        }
        let why = match suspects {
            [earlier] => format!("it passes alone, and fails after `{earlier}`"),
            _ => format!("it passes alone, and fails together with {} other cases", suspects.len()),
        };
        self.always_fails(&found.plan).then(|| (found, explained(Cause::EarlierCase, why)))
    }

    /// Runs the case together with `others`, and returns the run if it has the failure.
    fn reproduce_after(&self, plan: &TestPlan, others: &[String], case: &str) -> Option<Reproduction> {
        let plan = self.select(plan, [others, &[case.to_owned()]].concat())?;
        let orders = if self.selector == Some(Selector::Libtest) { LIBTEST_ORDERS } else { 1 };
        (0..orders).find_map(|order| {
            let mut plan = plan.clone();
            if order > 0 {
                plan.knobs.set(knobs::SHUFFLE_SEED, order);
            }
            self.reproduce(plan)
        })
    }

    /// Diagnoses the failure in the whole suite. Also returns a new plan, unless that of a seed has the right verdict.
    fn fall_back_to_suite(&self) -> (Option<Reproduction>, Diagnosis) {
        let has_plan = self.suite.result.verdict.fingerprint == self.failure.fingerprint;
        let plan = if has_plan { None } else { self.select(&self.suite.plan, Vec::new()) };
        let run = plan.and_then(|plan| self.reproduce(plan));
        let cost = RUNS_PER_DIAGNOSIS * self.suite.result.stats.steps;
        if self.failure.is_constant || !self.failure.has_other_cases || cost <= self.failure.calls_max {
            return (run, self.diagnose(&self.suite));
        }
        let why = "it failed only in the whole suite, which is too long for experiments; select fewer cases";
        (run, explained(Cause::Inconclusive, why.to_owned()))
    }

    fn diagnose(&self, Reproduction { plan, result }: &Reproduction) -> Diagnosis {
        if self.failure.is_constant {
            return Diagnosis::new(Cause::Always);
        }
        let (diagnosis, calls) = delays::diagnose(plan, result, self.failure.fingerprint, self.run_timeout);
        self.spend(calls);
        diagnosis
    }

    /// Whether the plan's cases have the failure in their order, whatever the seed, and without delays.
    fn always_fails(&self, plan: &TestPlan) -> bool {
        (1..=CONFIRMATIONS).all(|variant| self.reproduce(quiet(plan, variant)).is_some())
    }

    /// Returns a plan about this failure that runs only `cases`, or all cases if there are none.
    fn select(&self, plan: &TestPlan, cases: Vec<String>) -> Option<TestPlan> {
        let setup = plan.setup.with_rerun(&Rerun { cases, failure: self.failure.fingerprint.to_owned() })?;
        Some(Plan { setup, ..plan.clone() })
    }

    fn reproduce(&self, plan: TestPlan) -> Option<Reproduction> {
        let result = self.run(&plan)?;
        self.check(plan, result)
    }

    fn check(&self, plan: TestPlan, result: Outcome) -> Option<Reproduction> {
        (result.verdict.fingerprint == self.failure.fingerprint).then_some(Reproduction { plan, result })
    }

    /// Runs a plan, unless the user interrupted the command.
    fn run(&self, plan: &TestPlan) -> Option<Outcome> {
        if interrupt::happened() {
            return None;
        }
        let result = run::run_cases(plan, &self.suite.result, Some(self.run_timeout));
        self.spend(result.stats.steps);
        Some(result)
    }

    fn spend(&self, calls: u64) {
        self.spent_calls.set(self.spent_calls.get() + calls);
    }

    fn can_afford(&self, calls: u64) -> bool {
        self.spent_calls.get() + calls <= self.failure.calls_max
    }
}

/// Returns a plan with the same order of cases, but with another seed, one test thread and no delays.
fn quiet(plan: &TestPlan, variant: u64) -> TestPlan {
    let mut quiet = Plan { seed: plan.seed.wrapping_add(variant + 1), ..without_faults(plan) };
    quiet.knobs.set(knobs::SHUFFLE_SEED, plan.knobs.get(knobs::SHUFFLE_SEED));
    quiet
}

/// Returns the names of the cases that ran.
fn names(result: &Outcome) -> Vec<String> {
    let ran = result.cases.iter().flatten().filter(|case| case.outcome != CaseOutcome::Skipped);
    ran.map(|case| case.name.clone()).collect()
}

fn explained(cause: Cause, why: String) -> Diagnosis {
    let mut diagnosis = Diagnosis::new(cause);
    diagnosis.why = Some(why);
    diagnosis
}
