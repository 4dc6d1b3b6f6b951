//! Implements [`Backend`], the trait through which the harness's commands run plans and query system files.
//!
//! The harness passes type-erased plans. Each method recovers the typed plan or its system file, and forwards to the
//! module that does the work. The trait documents what the methods mean.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use harness::{
    GenerateOptions, Outcome, Plan, RunOptions,
    any::{Aim, AnyPlan, AnyPlanner, AnySystem, Backend, Depth, Diagnosis, RunVariant, Search, StrongerPlan, Suspect},
    error::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, RecordedFailure},
    registry::Entry,
    run::{Coverage, LeftOut},
    system::PlansFor,
    verdict::Verdict,
};

use super::{
    explain::{self, cause, script},
    known,
    regression::{aims, needs, rebase, settings, stronger, variables},
    shrink::{self, anchors, delays, rounds},
};
use crate::{
    run::{self, FinalDisks, jump_counter, summary, used},
    search::Planner,
    spec::{Installed, SystemFile, knobs, project_files, repin, settings::SearchPart, terms},
};

/// Returns the parsed system file inside a type-erased plan. The harness calls that part of a plan its *setup*.
fn system_file(setup: &AnyPlan) -> &SystemFile {
    setup.setup::<Installed>()
}

impl Backend for Installed {
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> Outcome {
        let known_entries = plan.known_entries().to_vec();
        let mut plan: Plan<Self> = plan.typed();
        let disks = harness::pool::disks::directory().map_or(FinalDisks::Dropped, FinalDisks::InDirectory);
        let mut result = run::run_leaving_disks(&plan, options, limit, &disks);
        let mut control_options = RunOptions::default();
        control_options.without_checks.clone_from(&options.without_checks);
        plan.setup.known = known_entries;
        known::identify(&plan, &mut result, &|control| {
            run::run_leaving_disks(control, &control_options, limit, &FinalDisks::Dropped)
        });
        result
    }

    fn read_system_file(&self, system: &'static AnySystem, name: &Path) -> Option<Result<AnyPlan, Refused>> {
        Some(super::read_system_file(name)?.map(|file| AnyPlan::from_setup::<Self>(system, file)))
    }

    fn planner(&self, setup: &AnyPlan, plans: PlansFor) -> Option<AnyPlanner> {
        Some(setup.erase_planner(super::planner(system_file(setup), plans)))
    }

    fn focused_planner(&self, setup: &AnyPlan, words: &[String]) -> Option<AnyPlanner> {
        let system = system_file(setup);
        let can_aim_faults = system.has_servers() && system.has_faults && system.searches_with(SearchPart::AimedFaults);
        if !can_aim_faults {
            return None;
        }

        let planner = Planner::new(system).with_focus(words);
        Some(setup.erase_planner::<Self>(Box::new(move |name, seed, options| {
            planner.plan_with_evidence(name, seed, options)
        })))
    }

    fn failing_round(&self, plan: &AnyPlan, result: &Outcome) -> Option<AnyPlan> {
        Some(plan.erase_plan(rounds::failing_round(&plan.typed(), result)?))
    }

    fn first_without_recording(
        &self,
        setup: &AnyPlan,
        wanted: &[(&str, u64)],
        options: &GenerateOptions,
    ) -> Option<usize> {
        Planner::new(system_file(setup)).first_without_recording(wanted, options)
    }

    fn failed_recording(&self, setup: &AnyPlan) -> Option<AnyPlan> {
        Some(setup.erase_plan(Planner::new(system_file(setup)).failed_recording()?))
    }

    fn left_out(&self, setup: &AnyPlan) -> Vec<LeftOut> {
        super::omitted_steps_and_knobs(system_file(setup))
    }

    fn plan_generation_inputs(&self, setup: &AnyPlan) -> String {
        rebase::plan_generation_inputs(system_file(setup))
    }

    fn list_entries(&self, setup: &AnyPlan, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        super::list_entries(system_file(setup), list, pattern)
    }

    fn describe_term(&self, term: &Term) -> Option<String> {
        terms::describe(term)
    }

    fn summary(&self, setup: &AnyPlan, coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
        summary::lines(system_file(setup), coverage, evidence)
    }

    fn used_files(&self, result: &Outcome) -> Vec<String> {
        used::RunNotes::from_result(result).used
    }

    fn timed_files(&self, result: &Outcome) -> Vec<String> {
        used::RunNotes::from_result(result).timed
    }

    fn expected_files(&self, setup: &AnyPlan) -> Vec<String> {
        used::files_used_by_system(system_file(setup))
    }

    fn host_path(&self, setup: &AnyPlan, name: &str) -> PathBuf {
        used::host_path(system_file(setup), name)
    }

    fn directory_listing(&self, setup: &AnyPlan, result: Option<&Outcome>) -> Vec<String> {
        match result {
            Some(result) => used::RunNotes::from_result(result).listing,
            None => used::project_listing(system_file(setup)),
        }
    }

    fn release_directories(&self, setup: &AnyPlan) -> [Option<PathBuf>; 2] {
        super::release_directories(system_file(setup))
    }

    fn rebase(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>) {
        let (rebased, differences) = rebase::rebase_plan(&plan.typed(), system_file(setup));
        (plan.erase_plan(rebased), differences)
    }

    fn changed_settings(&self, plan: &AnyPlan, rebased: &AnyPlan, failure: &RecordedFailure) -> Vec<Term> {
        settings::risky_changes(&plan.typed(), system_file(rebased), failure)
    }

    fn add_needs(&self, plan: &AnyPlan, failure: &RecordedFailure, evidence: &Evidence, needs: &mut Needs) {
        needs::add_failure_needs(&plan.typed(), failure, evidence, needs);
    }

    fn add_test_needs(&self, plan: &AnyPlan, result: &Outcome, needs: &mut Needs) {
        needs::add_test_case_needs(result, needs);
        needs.had.extend(variables::needs(system_file(plan), result));
    }

    fn with_timing_of(&self, setup: &AnyPlan, plan: &AnyPlan) -> (AnyPlan, Vec<String>) {
        let (system, kept) = repin::with_timing_of(system_file(setup), system_file(plan));
        (setup.erase_plan(Plan::<Self> { setup: system, ..setup.typed() }), kept)
    }

    fn stronger_plans(&self, plan: &AnyPlan, result: &Outcome) -> Vec<StrongerPlan> {
        let variants = stronger::variants(&plan.typed(), result).into_iter();
        variants.map(|(variant, round)| StrongerPlan { plan: plan.erase_plan(variant), round }).collect()
    }

    fn with_replaced_event(&self, plan: &AnyPlan, missed: &BTreeSet<usize>) -> Option<(String, AnyPlan)> {
        let (description, variant) = aims::with_replaced_event(&plan.typed(), missed)?;
        Some((description, plan.erase_plan(variant)))
    }

    fn other_aims(&self, plan: &AnyPlan, replaced: &BTreeSet<usize>) -> Vec<Aim> {
        let variants = aims::variants(&plan.typed(), replaced).into_iter();
        variants.map(|(variant, position)| Aim { plan: plan.erase_plan(variant), position }).collect()
    }

    fn unmet_needs(&self, plan: &AnyPlan, result: &Outcome, needs: &Needs) -> Vec<Term> {
        let plan: Plan<Self> = plan.typed();
        // A recorded failure always needs its `time`, so this plan has none.
        if needs.had.is_empty() && (!needs.steps.is_empty() || knobs::is_hand_written(&plan)) {
            return needs::idle_invariants(&result.evidence);
        }
        needs.had.iter().filter(|term| !needs::is_met(&plan, result, term)).cloned().collect()
    }

    fn with_other_seed(&self, plan: &AnyPlan, seed: u64) -> AnyPlan {
        plan.erase_plan(delays::with_other_seed(plan.typed(), seed))
    }

    fn plan_as_run(&self, plan: &AnyPlan, result: &Outcome) -> AnyPlan {
        let notes: used::RunNotes = result.notes.typed();
        plan.erase_plan(jump_counter::plan_as_run(plan.typed(), notes.counts_all_jumps))
    }

    fn plan_for_second_run(&self, plan: &str, result: &Outcome) -> Option<String> {
        jump_counter::plan_for_second_run(plan, result)
    }

    fn caveats(&self, plan: &AnyPlan, result: &Outcome) -> Vec<String> {
        explain::caveats(&plan.typed(), result)
    }

    fn hangs_at_ns(&self, result: &Outcome) -> Option<u64> {
        let (hang_ns, _stacks) = used::RunNotes::from_result(result).test?.hang?;
        // Halt just before the test times out.
        Some(hang_ns.saturating_sub(1))
    }

    fn prepare_output_directory(&self, setup: &AnyPlan, out: &Path) -> std::io::Result<()> {
        if system_file(setup).test.is_some() { project_files::mark_results_directory(out) } else { Ok(()) }
    }

    fn can_hide(&self, excuse: &Term, failure: &RecordedFailure) -> bool {
        needs::can_hide(excuse, failure)
    }

    fn possible_causes(&self, plan: &AnyPlan, result: &Outcome) -> Option<Vec<String>> {
        Some(cause::possible_causes(&plan.typed(), result))
    }

    fn suggested_cause(&self, plan: &AnyPlan, result: &Outcome) -> Vec<String> {
        cause::suggested_cause(&plan.typed(), result)
    }

    fn identifies_cause(&self, fact: &str, field: &str) -> bool {
        cause::identifies_file_operation(fact, field)
    }

    fn shrink_shortcuts(&self, plan: &AnyPlan, result: &Outcome) -> Vec<(String, AnyPlan)> {
        let candidates = shrink::candidates(&plan.typed(), result);
        candidates.into_iter().map(|(description, smaller)| (description, plan.erase_plan(smaller))).collect()
    }

    fn event_anchored_plans(&self, plan: &AnyPlan, result: &Outcome) -> Vec<(String, AnyPlan)> {
        let candidates = anchors::anchored_plans(&plan.typed(), result);
        candidates.into_iter().map(|(description, anchored)| (description, plan.erase_plan(anchored))).collect()
    }

    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan> {
        Some(plan.erase_plan(run::without_faults(&plan.typed())))
    }

    fn advice_without_faults(&self, setup: &AnyPlan, verdict: &Verdict) -> Option<String> {
        explain::advice_without_faults(system_file(setup), verdict)
    }

    fn find_cause(&self, plan: &AnyPlan, result: &Outcome, search: Search, run: RunVariant<'_>) -> Diagnosis {
        explain::culprit::find(plan, result, search, run)
    }

    fn suspects(&self, plan: &AnyPlan, result: &Outcome) -> Vec<Suspect> {
        explain::suspects::list(&plan.typed(), result)
    }

    fn without_steps(&self, plan: &AnyPlan, positions: &[usize]) -> AnyPlan {
        plan.erase_plan(known::without_steps(&plan.typed(), positions))
    }

    fn explain(&self, plan: &AnyPlan, result: &Outcome, depth: Depth) -> Vec<String> {
        let plan = plan.typed();
        let stall_lines = used::RunNotes::from_result(result).stalls.lines(!plan.steps.is_empty());
        [stall_lines, explain::report_lines(&plan, result, depth)].concat()
    }

    fn reproduction_script(&self, plan: &AnyPlan) -> Vec<String> {
        script::reproduction_script(&plan.typed())
    }

    fn test_output(&self, result: &Outcome) -> Vec<String> {
        explain::test_output(result)
    }

    fn can_open(&self, setup: &AnyPlan) -> bool {
        system_file(setup).standalone_test().is_none()
    }

    fn can_enter(&self) -> bool {
        true
    }
}
