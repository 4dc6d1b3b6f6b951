//! The released `Installed` as an `External`.

use std::path::{Path, PathBuf};

use harness::{
    GenerateOptions, Outcome, Plan,
    cli::input::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, Recorded},
    registry::Entry,
    run::{Coverage, LeftOut},
    system::{Asked, External, FalliblePlanner, PlannerWithEvidence, PlansFor, Unplanned},
    verdict::Verdict,
};

use super::{Description, Installed, private, released, view};
use crate::spec::Installed as Private;

impl External<Self> for Installed {
    fn read(&self, name: &Path) -> Option<Result<Description, Refused>> {
        Some(Private.read(name)?.map(view))
    }

    fn planner(&self, system: &Description, plans: PlansFor) -> Option<FalliblePlanner<Self>> {
        let planner = self.planner_with_evidence(system, plans)?;
        Some(Box::new(move |scenario, seed, options| planner(scenario, seed, options).map(|(plan, _)| plan)))
    }

    fn planner_with_evidence(&self, system: &Description, plans: PlansFor) -> Option<PlannerWithEvidence<Self>> {
        let planner = Private.planner_with_evidence(&system.file(), plans)?;
        Some(Box::new(move |scenario, seed, options| match planner(scenario, seed, options) {
            Ok((plan, evidence)) => Ok((released(plan), evidence)),
            Err(failed) => Err(Box::new(Unplanned::new(released(failed.plan), failed.why))),
        }))
    }

    fn first_at_hand(&self, system: &Description, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        Private.first_at_hand(&system.file(), wanted, options)
    }

    fn failed_recording(&self, system: &Description) -> Option<Plan<Self>> {
        Private.failed_recording(&system.file()).map(released)
    }

    fn left_out(&self, system: &Description) -> Vec<LeftOut> {
        Private.left_out(&system.file())
    }

    fn draws(&self, system: &Description) -> String {
        Private.draws(&system.file())
    }

    fn list(&self, system: &Description, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        Private.list(&system.file(), list, pattern)
    }

    fn words(&self, term: &Term) -> Option<String> {
        Private.words(term)
    }

    fn summary(&self, system: &Description, coverage: &Coverage) -> Vec<String> {
        Private.summary(&system.file(), coverage)
    }

    fn used_files(&self, outcome: &Outcome) -> Vec<String> {
        Private.used_files(outcome)
    }

    fn programs(&self, system: &Description) -> Vec<String> {
        Private.programs(&system.file())
    }

    fn place_of_file(&self, system: &Description, name: &str) -> PathBuf {
        Private.place_of_file(&system.file(), name)
    }

    fn listing(&self, system: &Description, outcome: Option<&Outcome>) -> Vec<String> {
        Private.listing(&system.file(), outcome)
    }

    fn releases(&self, system: &Description) -> [Option<PathBuf>; 2] {
        Private.releases(&system.file())
    }

    fn moved(&self, plan: &Plan<Self>, system: &Description) -> (Plan<Self>, Vec<String>) {
        let (moved, differences) = Private.moved(&private(plan), &system.file());
        (released(moved), differences)
    }

    fn add_needs(&self, plan: &Plan<Self>, failure: &Recorded, evidence: &Evidence, needs: &mut Needs) {
        Private.add_needs(&private(plan), failure, evidence, needs);
    }

    fn has_had(&self, plan: &Plan<Self>, evidence: &Evidence, term: &Term) -> bool {
        Private.has_had(&private(plan), evidence, term)
    }

    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool {
        Private.can_hide(excuse, failure)
    }

    fn ingredients(&self, plan: &Plan<Self>, outcome: &Outcome) -> Option<Vec<String>> {
        Private.ingredients(&private(plan), outcome)
    }

    fn shortcuts(&self, plan: &Plan<Self>, outcome: &Outcome) -> Vec<(String, Plan<Self>)> {
        Private.shortcuts(&private(plan), outcome).into_iter().map(|(what, plan)| (what, released(plan))).collect()
    }

    fn without_faults(&self, plan: &Plan<Self>) -> Option<Plan<Self>> {
        Private.without_faults(&private(plan)).map(released)
    }

    fn advice_without_faults(&self, system: &Description, verdict: &Verdict) -> Option<String> {
        Private.advice_without_faults(&system.file(), verdict)
    }

    fn explain(&self, plan: &Plan<Self>, asked: Asked<'_>) -> Vec<String> {
        Private.explain(&private(plan), asked)
    }

    fn script(&self, plan: &Plan<Self>) -> Vec<String> {
        Private.script(&private(plan))
    }

    fn output(&self, outcome: &Outcome) -> Vec<String> {
        Private.output(outcome)
    }

    fn can_open(&self, system: &Description) -> bool {
        Private.can_open(&system.file())
    }

    fn can_enter(&self) -> bool {
        Private.can_enter()
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        Private.earlier_worker_variables()
    }
}
