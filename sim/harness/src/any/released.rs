//! Implements [`Backend`] on top of the released traits [`System`] and [`External`](external::External).
//!
//! The built-in store and users' own systems work with typed plans and [`Outcome`]s, while commands work with
//! [`AnyPlan`] and [`RunResult`]. This adapter converts between the two.

use std::{
    marker::PhantomData,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{AnyPlan, AnyPlanner, AnySystem, Backend, Depth};
use crate::{
    error::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, Plan, RecordedFailure},
    registry::Entry,
    result::RunResult,
    run::{Coverage, LeftOut, Outcome, RunOptions},
    scenario::GenerateOptions,
    system::{Asked, PlansFor, System, external},
    verdict::Verdict,
};

/// The [`Backend`] for a system that does not provide its own. It forwards each call to the released traits [`System`]
/// and [`External`](external::External).
pub(super) struct ReleasedBackend<S>(pub PhantomData<S>);

/// Copies a run's result into an [`Outcome`], the older result type that the methods of `External` take.
fn to_outcome(result: &RunResult) -> Outcome {
    result.clone().into()
}

impl<S: System> Backend for ReleasedBackend<S> {
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> RunResult {
        match limit {
            Some(limit) => S::run_within(&plan.typed(), options, limit).into(),
            None => S::run(&plan.typed(), options).into(),
        }
    }

    fn read_system_file(&self, system: &'static AnySystem, name: &Path) -> Option<Result<AnyPlan, Refused>> {
        let parsed = external::for_system::<S>().read(name)?;
        Some(parsed.map(|setup| AnyPlan::from_setup::<S>(system, setup)))
    }

    fn planner(&self, setup: &AnyPlan, plans: PlansFor) -> Option<AnyPlanner> {
        let planner = external::for_system::<S>().planner_with_evidence(setup.setup::<S>(), plans)?;
        Some(setup.erase_planner(planner))
    }

    fn first_without_recording(
        &self,
        setup: &AnyPlan,
        candidates: &[(&str, u64)],
        options: &GenerateOptions,
    ) -> Option<usize> {
        external::for_system::<S>().first_at_hand(setup.setup::<S>(), candidates, options)
    }

    fn failed_recording(&self, setup: &AnyPlan) -> Option<AnyPlan> {
        let recording = external::for_system::<S>().failed_recording(setup.setup::<S>())?;
        Some(setup.erase_plan(recording))
    }

    fn left_out(&self, setup: &AnyPlan) -> Vec<LeftOut> {
        external::for_system::<S>().left_out(setup.setup::<S>())
    }

    fn plan_generation_inputs(&self, setup: &AnyPlan) -> String {
        external::for_system::<S>().draws(setup.setup::<S>())
    }

    fn list_entries(&self, setup: &AnyPlan, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        external::for_system::<S>().list(setup.setup::<S>(), list, pattern)
    }

    fn describe_term(&self, term: &Term) -> Option<String> {
        external::for_system::<S>().words(term)
    }

    fn summary(&self, setup: &AnyPlan, coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
        // `External::summary` has no parameter for the evidence, and expects it among the failpoint counts.
        let mut coverage = coverage.clone();
        evidence.write(&mut coverage.points_reached);
        let mut lines = external::for_system::<S>().summary(setup.setup::<S>(), &coverage);
        lines.extend(evidence.unreachable_steps().map(|term| format!("not checked: {}", term.plain_words())));
        lines
    }

    fn used_files(&self, result: &RunResult) -> Vec<String> {
        external::for_system::<S>().used_files(&to_outcome(result))
    }

    fn expected_files(&self, setup: &AnyPlan) -> Vec<String> {
        external::for_system::<S>().programs(setup.setup::<S>())
    }

    fn host_path(&self, setup: &AnyPlan, name: &str) -> PathBuf {
        external::for_system::<S>().place_of_file(setup.setup::<S>(), name)
    }

    fn directory_listing(&self, setup: &AnyPlan, result: Option<&RunResult>) -> Vec<String> {
        external::for_system::<S>().listing(setup.setup::<S>(), result.map(to_outcome).as_ref())
    }

    fn release_directories(&self, setup: &AnyPlan) -> [Option<PathBuf>; 2] {
        external::for_system::<S>().releases(setup.setup::<S>())
    }

    fn rebase(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>) {
        let (rebased, differences) = external::for_system::<S>().moved(&plan.typed(), setup.setup::<S>());
        (plan.erase_plan(rebased), differences)
    }

    fn add_needs(&self, plan: &AnyPlan, failure: &RecordedFailure, evidence: &Evidence, needs: &mut Needs) {
        external::for_system::<S>().add_needs(&plan.typed(), &failure.verdict, evidence, needs);
    }

    fn unmet_needs(&self, plan: &AnyPlan, result: &RunResult, needs: &Needs) -> Vec<Term> {
        let plan: Plan<S> = plan.typed();
        let is_met = |term: &Term| external::for_system::<S>().has_had(&plan, &result.evidence, term);
        needs.had.iter().filter(|term| !is_met(term)).cloned().collect()
    }

    fn can_hide(&self, excuse: &Term, failure: &RecordedFailure) -> bool {
        external::for_system::<S>().can_hide(excuse, &failure.verdict)
    }

    fn possible_causes(&self, plan: &AnyPlan, result: &RunResult) -> Option<Vec<String>> {
        external::for_system::<S>().ingredients(&plan.typed(), &to_outcome(result))
    }

    fn shrink_shortcuts(&self, plan: &AnyPlan, result: &RunResult) -> Vec<(String, AnyPlan)> {
        let shortcuts = external::for_system::<S>().shortcuts(&plan.typed(), &to_outcome(result)).into_iter();
        shortcuts.map(|(description, smaller)| (description, plan.erase_plan(smaller))).collect()
    }

    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan> {
        let fault_free = external::for_system::<S>().without_faults(&plan.typed())?;
        Some(plan.erase_plan(fault_free))
    }

    fn advice_without_faults(&self, setup: &AnyPlan, verdict: &Verdict) -> Option<String> {
        external::for_system::<S>().advice_without_faults(setup.setup::<S>(), verdict)
    }

    fn explain(&self, plan: &AnyPlan, result: &RunResult, depth: Depth) -> Vec<String> {
        let outcome = to_outcome(result);
        let asked = match depth {
            Depth::IfCheap => Asked::No(&outcome),
            Depth::Until(deadline) => Asked::Until(deadline),
            Depth::Full => Asked::Fully,
        };
        external::for_system::<S>().explain(&plan.typed(), asked)
    }

    fn reproduction_script(&self, plan: &AnyPlan) -> Vec<String> {
        external::for_system::<S>().script(&plan.typed())
    }

    fn test_output(&self, result: &RunResult) -> Vec<String> {
        external::for_system::<S>().output(&to_outcome(result))
    }

    fn can_open(&self, setup: &AnyPlan) -> bool {
        external::for_system::<S>().can_open(setup.setup::<S>())
    }

    fn can_enter(&self) -> bool {
        external::for_system::<S>().can_enter()
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        external::for_system::<S>().earlier_worker_variables()
    }
}
