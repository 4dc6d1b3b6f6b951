//! The answers of installed programs to the commands that read a system file.

use std::path::{Path, PathBuf};

use harness::{
    GenerateOptions, Outcome, Plan,
    cli::input::Refused,
    evidence::{Evidence, Term},
    losses::Effort,
    plan::{Needs, Recorded},
    registry::Entry,
    run::{Coverage, LeftOut, Target},
    system::{Asked, External, FalliblePlanner, PlannerWithEvidence, PlansFor},
    verdict::Verdict,
};

use super::{
    delays, explain, functions, ingredients, moving, needs, operations, rounds, scenarios, script, shortcuts, sweeps,
};
use crate::{
    check,
    run::{self, summary, used},
    search::{self, Planner},
    spec::{Installed, SystemFile, faults, file, terms},
};

impl External<Self> for Installed {
    fn read(&self, name: &Path) -> Option<Result<SystemFile, Refused>> {
        file::is_named(name).then(|| file::read(name).map_err(Refused))
    }

    fn planner(&self, system: &SystemFile, plans: PlansFor) -> Option<FalliblePlanner<Self>> {
        let planner = self.planner_with_evidence(system, plans)?;
        Some(Box::new(move |scenario, seed, options| planner(scenario, seed, options).map(|(plan, _)| plan)))
    }

    fn planner_with_evidence(&self, system: &SystemFile, plans: PlansFor) -> Option<PlannerWithEvidence<Self>> {
        let planner = if plans == PlansFor::Costs { Planner::new(system).of_costs() } else { Planner::new(system) };
        Some(Box::new(move |scenario, seed, options| planner.plan_with_evidence(scenario, seed, options)))
    }

    fn first_at_hand(&self, system: &SystemFile, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        Planner::new(system).first_at_hand(wanted, options)
    }

    fn failed_recording(&self, system: &SystemFile) -> Option<Plan<Self>> {
        Planner::new(system).failed_recording()
    }

    fn left_out(&self, system: &SystemFile) -> Vec<LeftOut> {
        let reason = "the system file does not ask for it";
        let knobs =
            search::knobs_left_out(system).into_iter().map(|name| LeftOut { target: Target::Knob, name, reason });
        super::left_out(&faults::drawn(system)).into_iter().chain(knobs).collect()
    }

    fn draws(&self, system: &SystemFile) -> String {
        moving::draws(system)
    }

    fn list(&self, system: &SystemFile, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        match list {
            "scenarios" => Some(Ok(scenarios::of(system, pattern))),
            _ => (list == functions::LIST.name).then(|| functions::of(system, pattern)),
        }
    }

    fn words(&self, term: &Term) -> Option<String> {
        terms::words(term)
    }

    fn summary(&self, system: &SystemFile, coverage: &Coverage) -> Vec<String> {
        summary::lines(system, coverage)
    }

    fn used_files(&self, outcome: &Outcome) -> Vec<String> {
        used::Notes::of(outcome).used
    }

    fn programs(&self, system: &SystemFile) -> Vec<String> {
        used::of_system(system)
    }

    fn place_of_file(&self, system: &SystemFile, name: &str) -> PathBuf {
        used::place(system, name)
    }

    fn listing(&self, system: &SystemFile, outcome: Option<&Outcome>) -> Vec<String> {
        outcome.map_or_else(|| used::listing(system), |outcome| used::Notes::of(outcome).listing)
    }

    fn releases(&self, system: &SystemFile) -> [Option<PathBuf>; 2] {
        let paths = system.paths.clone();
        [paths.first, paths.upgrade].map(|directory| directory.map(Into::into))
    }

    fn moved(&self, plan: &Plan<Self>, system: &SystemFile) -> (Plan<Self>, Vec<String>) {
        moving::moved(plan, system)
    }

    fn add_needs(&self, plan: &Plan<Self>, failure: &Recorded, evidence: &Evidence, needs: &mut Needs) {
        needs::add(plan, failure, evidence, needs);
    }

    fn has_had(&self, plan: &Plan<Self>, evidence: &Evidence, term: &Term) -> bool {
        needs::has_had(plan, evidence, term)
    }

    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool {
        needs::can_hide(excuse, failure)
    }

    fn ingredients(&self, plan: &Plan<Self>, outcome: &Outcome) -> Option<Vec<String>> {
        Some(ingredients::of(sweeps::ordinary(plan, outcome).as_ref().unwrap_or(plan), outcome))
    }

    fn shortcuts(&self, plan: &Plan<Self>, outcome: &Outcome) -> Vec<(String, Plan<Self>)> {
        if let Some(ordinary) = sweeps::ordinary(plan, outcome) {
            return vec![("one power loss in the place of the sweep".to_owned(), ordinary)];
        }
        let all = [operations::fewer, rounds::smaller, shortcuts::fewer_holds, delays::halves];
        all.into_iter().flat_map(|smaller| smaller(plan, outcome)).collect()
    }

    fn without_faults(&self, plan: &Plan<Self>) -> Option<Plan<Self>> {
        Some(run::without_faults(plan))
    }

    fn advice_without_faults(&self, system: &SystemFile, verdict: &Verdict) -> Option<String> {
        explain::advice(system, verdict)
    }

    fn explain(&self, plan: &Plan<Self>, asked: Asked<'_>) -> Vec<String> {
        let losses = match asked {
            Asked::No(outcome) => explain::losses_if_cheap(plan, outcome),
            Asked::Until(ends) => explain::losses(plan, Effort::Until(ends)),
            _ => explain::losses(plan, Effort::Full),
        };
        [explain::deliveries(plan), losses].concat()
    }

    fn script(&self, plan: &Plan<Self>) -> Vec<String> {
        script::of(plan)
    }

    fn output(&self, outcome: &Outcome) -> Vec<String> {
        let is_of_test = outcome.verdict.check == check::TEST_PASSES;
        is_of_test.then(|| used::Notes::of(outcome).test).flatten().unwrap_or_default().lines
    }

    fn can_open(&self, system: &SystemFile) -> bool {
        system.lone_test().is_none()
    }

    fn can_enter(&self) -> bool {
        true
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        &["REENACT_SYSTEM"]
    }
}
