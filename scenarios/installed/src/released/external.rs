//! The released `Installed` as an `External`. Its functions get an `Outcome`, from which [`result`] recovers what the
//! private ones need.

use std::path::{Path, PathBuf};

use harness::{
    GenerateOptions, Outcome, Plan,
    any::{Backend as _, Depth},
    cli::input::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, Recorded},
    registry::Entry,
    result::{Notes, RunResult},
    run::{Coverage, LeftOut},
    system::{Asked, External, FalliblePlanner, PlannerWithEvidence, PlansFor, Unplanned},
    verdict::Verdict,
};

use super::{Description, Installed, private, released, view};
use crate::{
    run::{self, summary, used},
    search::Planner,
    spec::Installed as Private,
    system::{
        self,
        explain::{self, cause, script},
        regression::{needs, rebase},
        shrink,
    },
};

/// Returns the result of an outcome. The state has a copy of the notes, and the message quotes the programs below its
/// first line.
fn result(outcome: &Outcome) -> RunResult {
    let notes: Option<used::Notes> = outcome.state.as_deref().and_then(|state| serde_json::from_str(state).ok());
    let detail = &outcome.verdict.detail;
    let quoted = detail.split_once('\n').map_or(&detail[..], |(_, lines)| lines);
    let mut result = RunResult::from(outcome.clone());
    result.notes = Notes::new(&notes);
    result.failures.iter_mut().for_each(|failure| failure.quoted = quoted.to_owned());
    result
}

impl External<Self> for Installed {
    fn read(&self, name: &Path) -> Option<Result<Description, Refused>> {
        Some(system::read(name)?.map(view))
    }

    fn planner(&self, system: &Description, plans: PlansFor) -> Option<FalliblePlanner<Self>> {
        let planner = self.planner_with_evidence(system, plans)?;
        Some(Box::new(move |scenario, seed, options| planner(scenario, seed, options).map(|(plan, _)| plan)))
    }

    fn planner_with_evidence(&self, system: &Description, plans: PlansFor) -> Option<PlannerWithEvidence<Self>> {
        let planner = system::planner(&system.file(), plans);
        Some(Box::new(move |scenario, seed, options| match planner(scenario, seed, options) {
            Ok((plan, rows)) => Ok((released(plan), rows)),
            Err(unplanned) => Err(Box::new(Unplanned::new(released(unplanned.plan), unplanned.why))),
        }))
    }

    fn first_at_hand(&self, system: &Description, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        Planner::new(&system.file()).first_at_hand(wanted, options)
    }

    fn failed_recording(&self, system: &Description) -> Option<Plan<Self>> {
        Planner::new(&system.file()).failed_recording().map(released)
    }

    fn left_out(&self, system: &Description) -> Vec<LeftOut> {
        system::left_out_by(&system.file())
    }

    fn draws(&self, system: &Description) -> String {
        rebase::draws(&system.file())
    }

    fn list(&self, system: &Description, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        system::list(&system.file(), list, pattern)
    }

    fn words(&self, term: &Term) -> Option<String> {
        Private.released_words(term)
    }

    fn summary(&self, system: &Description, coverage: &Coverage) -> Vec<String> {
        summary::lines(&system.file(), coverage, &Evidence::of(&coverage.points_reached))
    }

    fn used_files(&self, outcome: &Outcome) -> Vec<String> {
        Private.used_files(&result(outcome))
    }

    fn programs(&self, system: &Description) -> Vec<String> {
        used::of_system(&system.file())
    }

    fn place_of_file(&self, system: &Description, name: &str) -> PathBuf {
        used::place(&system.file(), name)
    }

    fn listing(&self, system: &Description, outcome: Option<&Outcome>) -> Vec<String> {
        outcome.map_or_else(|| used::listing(&system.file()), |outcome| used::Notes::of(&result(outcome)).listing)
    }

    fn releases(&self, system: &Description) -> [Option<PathBuf>; 2] {
        system::releases(&system.file())
    }

    fn moved(&self, plan: &Plan<Self>, system: &Description) -> (Plan<Self>, Vec<String>) {
        let (moved, differences) = rebase::moved(&private(plan), &system.file());
        (released(moved), differences)
    }

    fn add_needs(&self, plan: &Plan<Self>, failure: &Recorded, evidence: &Evidence, needs: &mut Needs) {
        needs::add(&private(plan), &failure.clone().into(), evidence, needs);
    }

    fn has_had(&self, plan: &Plan<Self>, evidence: &Evidence, term: &Term) -> bool {
        needs::has_had(&private(plan), evidence, term)
    }

    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool {
        needs::can_hide(excuse, &failure.clone().into())
    }

    fn ingredients(&self, plan: &Plan<Self>, outcome: &Outcome) -> Option<Vec<String>> {
        Some(cause::of(&private(plan), &result(outcome)))
    }

    fn shortcuts(&self, plan: &Plan<Self>, outcome: &Outcome) -> Vec<(String, Plan<Self>)> {
        let all = shrink::candidates(&private(plan), &result(outcome)).into_iter();
        all.map(|(what, smaller)| (what, released(smaller))).collect()
    }

    fn without_faults(&self, plan: &Plan<Self>) -> Option<Plan<Self>> {
        Some(released(run::without_faults(&private(plan))))
    }

    fn advice_without_faults(&self, system: &Description, verdict: &Verdict) -> Option<String> {
        explain::advice(&system.file(), verdict)
    }

    fn explain(&self, plan: &Plan<Self>, asked: Asked<'_>) -> Vec<String> {
        match asked {
            Asked::No(outcome) => explain::without_story(&private(plan), outcome.verdict.step, Depth::IfCheap),
            Asked::Until(ends) => explain::without_story(&private(plan), 0, Depth::Until(ends)),
            _ => explain::without_story(&private(plan), 0, Depth::Full),
        }
    }

    fn script(&self, plan: &Plan<Self>) -> Vec<String> {
        script::of(&private(plan))
    }

    fn output(&self, outcome: &Outcome) -> Vec<String> {
        Private.output(&result(outcome))
    }

    fn can_open(&self, system: &Description) -> bool {
        system.file().lone_test().is_none()
    }

    fn can_enter(&self) -> bool {
        Private.can_enter()
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        Private.earlier_worker_variables()
    }
}
