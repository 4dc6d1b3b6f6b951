//! Implements [`Backend`], the trait through which the harness's commands run plans and query system files.
//!
//! The harness passes type-erased plans. Each method recovers the typed plan or its system file, and forwards to the
//! module that does the work. The trait documents what the methods mean.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use harness::{
    GenerateOptions, Plan, RunOptions,
    any::{AnyPlan, AnyPlanner, AnySystem, Backend, Depth},
    cli::input::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, RecordedFailure},
    registry::Entry,
    result::RunResult,
    run::{Coverage, LeftOut},
    system::PlansFor,
    verdict::Verdict,
};

use super::{
    explain::{self, cause, script},
    regression::{needs, rebase, settings},
    shrink::{self, anchors, delays, rounds},
};
use crate::{
    run::{self, summary, used},
    search::Planner,
    spec::{Installed, SystemFile, files, settings::SearchPart, terms},
};

/// Returns the parsed system file that a type-erased plan contains as its setup.
fn system_file(setup: &AnyPlan) -> &SystemFile {
    setup.setup::<Installed>()
}

impl Backend for Installed {
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> RunResult {
        run::outside(&plan.typed(), options, limit)
    }

    fn read(&self, system: &'static AnySystem, name: &Path) -> Option<Result<AnyPlan, Refused>> {
        Some(super::read_system_file(name)?.map(|file| AnyPlan::of_setup::<Self>(system, file)))
    }

    fn planner(&self, setup: &AnyPlan, plans: PlansFor) -> Option<AnyPlanner> {
        Some(setup.planner(super::planner(system_file(setup), plans)))
    }

    fn focused_planner(&self, setup: &AnyPlan, words: &[String]) -> Option<AnyPlanner> {
        let system = system_file(setup);
        let can_aim_faults = system.has_servers() && system.has_faults && system.searches_with(SearchPart::AimedFaults);
        if !can_aim_faults {
            return None;
        }

        let planner = Planner::new(system).with_focus(words);
        Some(
            setup.planner::<Self>(Box::new(move |name, seed, options| planner.plan_with_evidence(name, seed, options))),
        )
    }

    fn failing_round(&self, plan: &AnyPlan, result: &RunResult) -> Option<AnyPlan> {
        Some(plan.of_same_system(rounds::failing_round(&plan.typed(), result)?))
    }

    fn first_at_hand(&self, setup: &AnyPlan, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        Planner::new(system_file(setup)).first_at_hand(wanted, options)
    }

    fn failed_recording(&self, setup: &AnyPlan) -> Option<AnyPlan> {
        Some(setup.of_same_system(Planner::new(system_file(setup)).failed_recording()?))
    }

    fn left_out(&self, setup: &AnyPlan) -> Vec<LeftOut> {
        super::omitted_steps_and_knobs(system_file(setup))
    }

    fn draws(&self, setup: &AnyPlan) -> String {
        rebase::plan_generation_inputs(system_file(setup))
    }

    fn list(&self, setup: &AnyPlan, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        super::list_entries(system_file(setup), list, pattern)
    }

    fn words(&self, term: &Term) -> Option<String> {
        terms::words(term)
    }

    fn released_words(&self, term: &Term) -> Option<String> {
        terms::released_words(term)
    }

    fn summary(&self, setup: &AnyPlan, coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
        summary::lines(system_file(setup), coverage, evidence)
    }

    fn used_files(&self, result: &RunResult) -> Vec<String> {
        used::Notes::of(result).used
    }

    fn programs(&self, setup: &AnyPlan) -> Vec<String> {
        used::of_system(system_file(setup))
    }

    fn place_of_file(&self, setup: &AnyPlan, name: &str) -> PathBuf {
        used::place(system_file(setup), name)
    }

    fn listing(&self, setup: &AnyPlan, result: Option<&RunResult>) -> Vec<String> {
        match result {
            Some(result) => used::Notes::of(result).listing,
            None => used::listing(system_file(setup)),
        }
    }

    fn releases(&self, setup: &AnyPlan) -> [Option<PathBuf>; 2] {
        super::release_directories(system_file(setup))
    }

    fn moved(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>) {
        let (rebased, differences) = rebase::rebase_plan(&plan.typed(), system_file(setup));
        (plan.of_same_system(rebased), differences)
    }

    fn changed_settings(&self, plan: &AnyPlan, rebased: &AnyPlan, failure: &RecordedFailure) -> Vec<Term> {
        settings::risky_changes(&plan.typed(), system_file(rebased), failure)
    }

    fn add_needs(&self, plan: &AnyPlan, failure: &RecordedFailure, evidence: &Evidence, needs: &mut Needs) {
        needs::add_failure_needs(&plan.typed(), failure, evidence, needs);
    }

    fn add_needs_of_cases(&self, result: &RunResult, needs: &mut Needs) {
        needs::add_test_case_needs(result, needs);
    }

    fn unmet_needs(&self, plan: &AnyPlan, result: &RunResult, needs: &Needs) -> Vec<Term> {
        let plan: Plan<Self> = plan.typed();
        needs.had.iter().filter(|term| !needs::is_met(&plan, result, term)).cloned().collect()
    }

    fn with_other_seed(&self, plan: &AnyPlan, seed: u64) -> AnyPlan {
        plan.of_same_system(delays::with_other_seed(plan.typed(), seed))
    }

    fn caveats(&self, plan: &AnyPlan, result: &RunResult) -> Vec<String> {
        explain::caveats(&plan.typed(), result)
    }

    fn hangs_at_ns(&self, result: &RunResult) -> Option<u64> {
        let (hang_ns, _stacks) = used::Notes::of(result).test?.hang?;
        // Halt just before the test times out.
        Some(hang_ns.saturating_sub(1))
    }

    fn prepare_out(&self, setup: &AnyPlan, out: &Path) -> std::io::Result<()> {
        if system_file(setup).test.is_some() { files::mark(out) } else { Ok(()) }
    }

    fn can_hide(&self, excuse: &Term, failure: &RecordedFailure) -> bool {
        needs::can_hide(excuse, failure)
    }

    fn ingredients(&self, plan: &AnyPlan, result: &RunResult) -> Option<Vec<String>> {
        Some(cause::possible_causes(&plan.typed(), result))
    }

    fn shortcuts(&self, plan: &AnyPlan, result: &RunResult) -> Vec<(String, AnyPlan)> {
        let candidates = shrink::candidates(&plan.typed(), result);
        candidates.into_iter().map(|(description, smaller)| (description, plan.of_same_system(smaller))).collect()
    }

    fn anchored(&self, plan: &AnyPlan, result: &RunResult) -> Vec<(String, AnyPlan)> {
        let candidates = anchors::anchored_plans(&plan.typed(), result);
        candidates.into_iter().map(|(description, anchored)| (description, plan.of_same_system(anchored))).collect()
    }

    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan> {
        Some(plan.of_same_system(run::without_faults(&plan.typed())))
    }

    fn without_kernel_key(&self, plan: &AnyPlan) -> Option<AnyPlan> {
        Some(plan.of_same_system(crate::spec::kernel::without_key(plan.typed())))
    }

    fn advice_without_faults(&self, setup: &AnyPlan, verdict: &Verdict) -> Option<String> {
        explain::advice_without_faults(system_file(setup), verdict)
    }

    fn explain(&self, plan: &AnyPlan, result: &RunResult, depth: Depth) -> Vec<String> {
        let plan = plan.typed();
        let stall_lines = used::Notes::of(result).stalls.lines(!plan.steps.is_empty());
        [stall_lines, explain::report_lines(&plan, result, depth)].concat()
    }

    fn script(&self, plan: &AnyPlan) -> Vec<String> {
        script::reproduction_script(&plan.typed())
    }

    fn output(&self, result: &RunResult) -> Vec<String> {
        explain::test_output(result)
    }

    fn can_open(&self, setup: &AnyPlan) -> bool {
        system_file(setup).lone_test().is_none()
    }

    fn can_enter(&self) -> bool {
        true
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        &["REENACT_SYSTEM"]
    }
}
