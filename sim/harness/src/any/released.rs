//! Adapts the released traits [`System`] and [`External`](external::External) to [`Backend`].
//!
//! This is the edge at which the store and the systems of users get their typed plans and their [`Outcome`]s.

use std::{
    marker::PhantomData,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{AnyPlan, AnyPlanner, AnySystem, Backend, Depth};
use crate::{
    cli::input::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, Plan, RecordedFailure},
    registry::Entry,
    result::RunResult,
    run::{Coverage, LeftOut, Outcome, RunOptions},
    scenario::GenerateOptions,
    system::{Asked, PlansFor, System, external},
    verdict::Verdict,
};

/// The backend of a system that has none of its own.
pub(super) struct Adapter<S>(pub PhantomData<S>);

fn outcome(result: &RunResult) -> Outcome {
    result.clone().into()
}

impl<S: System> Backend for Adapter<S> {
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> RunResult {
        match limit {
            Some(limit) => S::run_within(&plan.typed(), options, limit).into(),
            None => S::run(&plan.typed(), options).into(),
        }
    }

    fn read(&self, system: &'static AnySystem, name: &Path) -> Option<Result<AnyPlan, Refused>> {
        Some(external::of::<S>().read(name)?.map(|setup| AnyPlan::of_setup::<S>(system, setup)))
    }

    fn planner(&self, setup: &AnyPlan, plans: PlansFor) -> Option<AnyPlanner> {
        Some(setup.planner(external::of::<S>().planner_with_evidence(setup.setup::<S>(), plans)?))
    }

    fn first_at_hand(&self, setup: &AnyPlan, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        external::of::<S>().first_at_hand(setup.setup::<S>(), wanted, options)
    }

    fn failed_recording(&self, setup: &AnyPlan) -> Option<AnyPlan> {
        Some(setup.of_same_system(external::of::<S>().failed_recording(setup.setup::<S>())?))
    }

    fn left_out(&self, setup: &AnyPlan) -> Vec<LeftOut> {
        external::of::<S>().left_out(setup.setup::<S>())
    }

    fn draws(&self, setup: &AnyPlan) -> String {
        external::of::<S>().draws(setup.setup::<S>())
    }

    fn list(&self, setup: &AnyPlan, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        external::of::<S>().list(setup.setup::<S>(), list, pattern)
    }

    fn words(&self, term: &Term) -> Option<String> {
        external::of::<S>().words(term)
    }

    fn summary(&self, setup: &AnyPlan, coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
        let mut coverage = coverage.clone();
        evidence.write(&mut coverage.points_reached);
        external::of::<S>().summary(setup.setup::<S>(), &coverage)
    }

    fn used_files(&self, result: &RunResult) -> Vec<String> {
        external::of::<S>().used_files(&outcome(result))
    }

    fn programs(&self, setup: &AnyPlan) -> Vec<String> {
        external::of::<S>().programs(setup.setup::<S>())
    }

    fn place_of_file(&self, setup: &AnyPlan, name: &str) -> PathBuf {
        external::of::<S>().place_of_file(setup.setup::<S>(), name)
    }

    fn listing(&self, setup: &AnyPlan, result: Option<&RunResult>) -> Vec<String> {
        external::of::<S>().listing(setup.setup::<S>(), result.map(outcome).as_ref())
    }

    fn releases(&self, setup: &AnyPlan) -> [Option<PathBuf>; 2] {
        external::of::<S>().releases(setup.setup::<S>())
    }

    fn moved(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>) {
        let (moved, differences) = external::of::<S>().moved(&plan.typed(), setup.setup::<S>());
        (plan.of_same_system(moved), differences)
    }

    fn add_needs(&self, plan: &AnyPlan, failure: &RecordedFailure, evidence: &Evidence, needs: &mut Needs) {
        external::of::<S>().add_needs(&plan.typed(), &failure.verdict, evidence, needs);
    }

    fn unmet_needs(&self, plan: &AnyPlan, RunResult { evidence, .. }: &RunResult, needs: &Needs) -> Vec<Term> {
        let plan: Plan<S> = plan.typed();
        needs.had.iter().filter(|term| !external::of::<S>().has_had(&plan, evidence, term)).cloned().collect()
    }

    fn can_hide(&self, excuse: &Term, failure: &RecordedFailure) -> bool {
        external::of::<S>().can_hide(excuse, &failure.verdict)
    }

    fn ingredients(&self, plan: &AnyPlan, result: &RunResult) -> Option<Vec<String>> {
        external::of::<S>().ingredients(&plan.typed(), &outcome(result))
    }

    fn shortcuts(&self, plan: &AnyPlan, result: &RunResult) -> Vec<(String, AnyPlan)> {
        let all = external::of::<S>().shortcuts(&plan.typed(), &outcome(result)).into_iter();
        all.map(|(what, smaller)| (what, plan.of_same_system(smaller))).collect()
    }

    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan> {
        Some(plan.of_same_system(external::of::<S>().without_faults(&plan.typed())?))
    }

    fn advice_without_faults(&self, setup: &AnyPlan, verdict: &Verdict) -> Option<String> {
        external::of::<S>().advice_without_faults(setup.setup::<S>(), verdict)
    }

    fn explain(&self, plan: &AnyPlan, result: &RunResult, depth: Depth) -> Vec<String> {
        let outcome = outcome(result);
        let asked = match depth {
            Depth::IfCheap => Asked::No(&outcome),
            Depth::Until(ends) => Asked::Until(ends),
            Depth::Full => Asked::Fully,
        };
        external::of::<S>().explain(&plan.typed(), asked)
    }

    fn script(&self, plan: &AnyPlan) -> Vec<String> {
        external::of::<S>().script(&plan.typed())
    }

    fn output(&self, result: &RunResult) -> Vec<String> {
        external::of::<S>().output(&outcome(result))
    }

    fn can_open(&self, setup: &AnyPlan) -> bool {
        external::of::<S>().can_open(setup.setup::<S>())
    }

    fn can_enter(&self) -> bool {
        external::of::<S>().can_enter()
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        external::of::<S>().earlier_worker_variables()
    }
}
