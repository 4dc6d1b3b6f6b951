//! Implements the released `External` trait, through which earlier releases queried a system file and explained its
//! failures.
//!
//! This mirrors `system/backend`, which the harness itself uses. The methods here receive an `Outcome` instead of a
//! `RunResult`, so [`to_run_result`] recovers as much of the latter as it can.

use std::path::{Path, PathBuf};

use harness::{
    GenerateOptions, Outcome, Plan,
    any::{Backend as _, Depth},
    error::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, Recorded},
    registry::Entry,
    result::{RunResult, SystemNotes},
    run::{Coverage, LeftOut},
    system::{Asked, External, FalliblePlanner, PlannerWithEvidence, PlansFor, Unplanned},
    verdict::Verdict,
};

use super::{Description, Installed, to_private_plan, to_released_plan};
use crate::{
    run::{self, summary, used},
    search::Planner,
    spec::Installed as PrivateInstalled,
    system::{
        self,
        explain::{self, cause, script},
        regression::{needs, rebase},
        shrink,
    },
};

/// Rebuilds a `RunResult` from a released `Outcome`, which lacks two of its fields.
///
/// The run's notes, which the crate needs to shrink or explain a failure, come from their JSON copy in `outcome.state`.
/// The program output that a failure quotes comes from the verdict's message, after its first line.
fn to_run_result(outcome: &Outcome) -> RunResult {
    let notes: Option<used::RunNotes> = outcome.state.as_deref().and_then(|state| serde_json::from_str(state).ok());
    let message = outcome.verdict.detail.as_str();
    let quoted = message.split_once('\n').map_or(message, |(_, later_lines)| later_lines);

    let mut result = RunResult::from(outcome.clone());
    result.notes = SystemNotes::new(&notes);
    for failure in &mut result.failures {
        failure.quoted = quoted.to_owned();
    }
    result
}

impl External<Self> for Installed {
    fn read(&self, name: &Path) -> Option<Result<Description, Refused>> {
        Some(system::read_system_file(name)?.map(Description::from_system_file))
    }

    fn planner(&self, system: &Description, plans: PlansFor) -> Option<FalliblePlanner<Self>> {
        let planner = self.planner_with_evidence(system, plans)?;
        Some(Box::new(move |scenario, seed, options| planner(scenario, seed, options).map(|(plan, _)| plan)))
    }

    fn planner_with_evidence(&self, system: &Description, plans: PlansFor) -> Option<PlannerWithEvidence<Self>> {
        let planner = system::planner(&system.to_system_file(), plans);
        Some(Box::new(move |scenario, seed, options| match planner(scenario, seed, options) {
            Ok((plan, evidence)) => Ok((to_released_plan(plan), evidence)),
            Err(unplanned) => Err(Box::new(Unplanned::new(to_released_plan(unplanned.plan), unplanned.why))),
        }))
    }

    fn first_at_hand(&self, system: &Description, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        Planner::new(&system.to_system_file()).first_without_recording(wanted, options)
    }

    fn failed_recording(&self, system: &Description) -> Option<Plan<Self>> {
        Planner::new(&system.to_system_file()).failed_recording().map(to_released_plan)
    }

    fn left_out(&self, system: &Description) -> Vec<LeftOut> {
        system::omitted_steps_and_knobs(&system.to_system_file())
    }

    fn draws(&self, system: &Description) -> String {
        rebase::plan_generation_inputs(&system.to_system_file())
    }

    fn list(&self, system: &Description, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        system::list_entries(&system.to_system_file(), list, pattern)
    }

    fn words(&self, term: &Term) -> Option<String> {
        PrivateInstalled.describe_term_as_released(term)
    }

    fn summary(&self, system: &Description, coverage: &Coverage) -> Vec<String> {
        summary::lines(&system.to_system_file(), coverage, &Evidence::of(&coverage.points_reached))
    }

    fn used_files(&self, outcome: &Outcome) -> Vec<String> {
        PrivateInstalled.used_files(&to_run_result(outcome))
    }

    fn programs(&self, system: &Description) -> Vec<String> {
        used::files_used_by_system(&system.to_system_file())
    }

    fn place_of_file(&self, system: &Description, name: &str) -> PathBuf {
        used::host_path(&system.to_system_file(), name)
    }

    fn listing(&self, system: &Description, outcome: Option<&Outcome>) -> Vec<String> {
        match outcome {
            Some(outcome) => used::RunNotes::from_result(&to_run_result(outcome)).listing,
            None => used::project_listing(&system.to_system_file()),
        }
    }

    fn releases(&self, system: &Description) -> [Option<PathBuf>; 2] {
        system::release_directories(&system.to_system_file())
    }

    fn moved(&self, plan: &Plan<Self>, system: &Description) -> (Plan<Self>, Vec<String>) {
        let (rebased, differences) = rebase::rebase_plan(&to_private_plan(plan), &system.to_system_file());
        (to_released_plan(rebased), differences)
    }

    fn add_needs(&self, plan: &Plan<Self>, failure: &Recorded, evidence: &Evidence, needs: &mut Needs) {
        needs::add_failure_needs(&to_private_plan(plan), &failure.clone().into(), evidence, needs);
    }

    fn has_had(&self, plan: &Plan<Self>, evidence: &Evidence, term: &Term) -> bool {
        needs::is_met_by_evidence(&to_private_plan(plan), evidence, term)
    }

    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool {
        needs::can_hide(excuse, &failure.clone().into())
    }

    fn ingredients(&self, plan: &Plan<Self>, outcome: &Outcome) -> Option<Vec<String>> {
        Some(cause::possible_causes(&to_private_plan(plan), &to_run_result(outcome)))
    }

    fn shortcuts(&self, plan: &Plan<Self>, outcome: &Outcome) -> Vec<(String, Plan<Self>)> {
        let candidates = shrink::candidates(&to_private_plan(plan), &to_run_result(outcome));
        candidates.into_iter().map(|(description, smaller)| (description, to_released_plan(smaller))).collect()
    }

    fn without_faults(&self, plan: &Plan<Self>) -> Option<Plan<Self>> {
        Some(to_released_plan(run::without_faults(&to_private_plan(plan))))
    }

    fn advice_without_faults(&self, system: &Description, verdict: &Verdict) -> Option<String> {
        explain::advice_without_faults(&system.to_system_file(), verdict)
    }

    fn explain(&self, plan: &Plan<Self>, asked: Asked<'_>) -> Vec<String> {
        let (system_calls, depth) = match asked {
            Asked::No(outcome) => (outcome.verdict.step, Depth::IfCheap),
            // Only `Depth::IfCheap` looks at the number of system calls.
            Asked::Until(deadline) => (0, Depth::Until(deadline)),
            _ => (0, Depth::Full),
        };
        explain::report_lines_without_result(&to_private_plan(plan), system_calls, depth)
    }

    fn script(&self, plan: &Plan<Self>) -> Vec<String> {
        script::reproduction_script(&to_private_plan(plan))
    }

    fn output(&self, outcome: &Outcome) -> Vec<String> {
        PrivateInstalled.test_output(&to_run_result(outcome))
    }

    fn can_open(&self, system: &Description) -> bool {
        system.to_system_file().standalone_test().is_none()
    }

    fn can_enter(&self) -> bool {
        PrivateInstalled.can_enter()
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        PrivateInstalled.earlier_worker_variables()
    }
}
