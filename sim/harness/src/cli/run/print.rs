//! Prints the summary of `run` or `test` as text or JSON, and reports it to CI servers.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::{
    Jobs, RunKind,
    experiments::{self, FAILURES_IN_FULL},
    summary::{FailedRun, Summary},
};
use crate::{
    called,
    campaign::{exit_status::InconclusiveReason, failure_text, planned::SETUP_FAILED, tally::Tally},
    cases::TEST_CHECKER,
    cli::{
        input,
        output::{self, brief, case::Case, table, terminal},
        test::TestConclusion,
    },
    exit, known, limits,
    obligations::ObligationState,
    pool::interrupt,
    report::{blame, cause},
    text::{self, counted},
    verdict::Class,
};

/// The advice printed when no process reported any event and no checker had anything to check, so that the runs tested
/// nothing.
const NOTHING_CHECKED_ADVICE: &str = "\
no checker had anything to check, so the runs prove nothing
remedy: report facts with `Env::emit`, and write a checker for them
";

/// Prints the summary as text or JSON, reports it to CI servers, and returns the exit status. Returns an error if a
/// failure could not be saved.
pub(in crate::cli) fn report(jobs: &Jobs<'_>, summary: Summary) -> anyhow::Result<u8> {
    let table = totals_text(jobs, &summary);
    if jobs.args.json {
        output::print(&format!("{}\n", as_json(jobs, &summary)));
    } else {
        print_text(jobs, &summary, &table);
    }

    let CiCases { reported, junit_only } = ci_cases(jobs, &summary);
    // Explaining a failure can take long, so the user may have interrupted after the status was computed.
    let is_interrupted = interrupt::happened() && summary.status != exit::USAGE;
    let ci_result = jobs.server.report_with_runs("Reenact", &table, &reported, junit_only);

    // An unsaved failure is more important than an error from the CI report.
    if let Some(error) = summary.results.failures.into_values().find_map(|failure| failure.files.err()) {
        return Err(input::save_error(error));
    }
    ci_result?;
    Ok(if is_interrupted { exit::INTERRUPTED } else { summary.status })
}

/// Prints the new failures and the totals to the terminal. `table` is the long form of the totals. For a user's system
/// that passes or fails, a short form replaces it unless `--verbose` is given.
fn print_text(jobs: &Jobs<'_>, summary: &Summary, table: &str) {
    let Summary { results, assessment, status, .. } = summary;
    let system = jobs.tested.system;
    let tests_system = matches!(jobs.kind, RunKind::System);
    let is_brief = tests_system && system.has_obligations() && !jobs.args.verbose;
    let totals = &results.tally.totals;
    if is_brief && *status == exit::PASSED {
        let brief = brief::passing_summary(system, totals, &summary.obligations);
        output::print(&terminal::fit(&(brief + &tolerated_failure_lines(jobs, summary))));
        return;
    }

    let mut totals_text = if is_brief && *status == exit::VIOLATION {
        brief::counts_line(totals)
            + &brief::notice_lines(system, &totals.evidence)
            + &tolerated_failure_lines(jobs, summary)
    } else {
        table.to_owned()
    };
    if assessment.inconclusive_reasons.contains(&InconclusiveReason::NothingChecked) && *status == exit::VOID {
        totals_text += NOTHING_CHECKED_ADVICE;
    }

    let groups = experiments::group(results.failures.values().filter(|failure| !failure.is_known()).collect());
    for (position, group) in groups.iter().enumerate() {
        // The list of a test's failing cases names the plans of the others.
        if tests_system
            || position < FAILURES_IN_FULL
            || group[0].done.result.verdict.check != TEST_CHECKER
            || group[0].files.is_err()
        {
            print_failure(jobs, group, position < FAILURES_IN_FULL);
        }
    }
    if tests_system {
        let lines: String = groups.iter().map(|group| closing_line(group[0], group.len())).collect();
        output::print(&format!("\n{}{lines}", terminal::fit(&totals_text)));
    } else {
        let separator = if groups.is_empty() { "" } else { "\n" };
        output::print(&format!("{separator}{totals_text}"));
    }

    if interrupt::happened() {
        let finished = results.tally.total().runs;
        output::print(&format!("interrupted after {finished} of {}\n", counted(jobs.total(), "run")));
    }
}

/// Returns the long form of the totals, for the terminal and the GitHub job summary. For a user's test suite that runs
/// by itself, one sentence and its failing cases replace the scenario table, unless `--verbose` is given.
fn totals_text(jobs: &Jobs<'_>, summary: &Summary) -> String {
    let mut text = String::new();
    let has_table = summary.test.is_none() || jobs.args.verbose;
    if has_table {
        text += &table::tally(&summary.results.tally, jobs.args.verbose);
        text += &failure_text::summary_lines(&summary.checked_lines, "");
    }
    if let Some(test) = &summary.test {
        text += &test.sentence();
        text += "\n";
    }
    text += &summary.failing_cases.lines();
    text.extend(baseline_notes(jobs).iter().map(|note| format!("{}\n", text::inline(note))));
    text += &tolerated_failure_lines(jobs, summary);
    if !has_table && summary.status != exit::VIOLATION {
        let unmet = summary.obligations.iter().filter(|obligation| obligation.state != ObligationState::Met);
        text.extend(unmet.map(|obligation| obligation.line() + "\n"));
    }
    let never_met = summary.assessment.inconclusive_reasons.iter().filter(|reason| {
        reason.needs_own_line()
            || matches!(reason, InconclusiveReason::NeverHeld(_) | InconclusiveReason::NeverReached(_))
    });
    text.extend(never_met.map(|reason| format!("{}\n", reason.line())));
    if summary.results.setup_failed && jobs.total() > 1 {
        text += &format!("{SETUP_FAILED}\n");
    }
    if summary.status == exit::PASSED {
        text += &limits::line(&summary.results.tally.totals.limits());
    }
    text
}

/// Returns the remarks from the runs that `test` does before its seeds (the baseline), such as how many test cases ran
/// and were skipped. A system under faults has none.
fn baseline_notes<'a>(jobs: &Jobs<'a>) -> &'a [String] {
    match jobs.kind {
        RunKind::StandaloneTest(experiments) => &experiments.baseline().notes,
        RunKind::System => &[],
    }
}

/// Returns the lines about known failures, and about the `known` entries that no run matched.
fn tolerated_failure_lines(jobs: &Jobs<'_>, summary: &Summary) -> String {
    let totals = &summary.results.tally.totals;
    let known_counts = known_failure_counts(jobs, summary);
    let mut lines =
        known::summary_lines(&summary.known_entries, &known_counts, totals.count(Class::Pass), totals.failed());
    for (scenario, runs) in totals.written_ended_known() {
        let (scenario, runs) = (text::inline(scenario), counted(runs, "run"));
        lines += &format!("the scenario `{scenario}` ended in a known failure ({runs})\n");
    }
    lines
}

/// Returns the number of runs that hit each known failure, by fingerprint. A failure that `test` hit only in its
/// baseline runs, before the seeds, counts as one run.
fn known_failure_counts(jobs: &Jobs<'_>, summary: &Summary) -> BTreeMap<String, u64> {
    let mut counts = summary.results.tally.totals.known.clone();
    if let RunKind::StandaloneTest(experiments) = jobs.kind {
        for fingerprint in &experiments.baseline().known {
            counts.entry(fingerprint.clone()).or_insert(1);
        }
    }
    counts
}

/// Returns the line below the totals for a failure that `count` runs had, with the command to run next.
fn closing_line(FailedRun { plan, done, files, .. }: &FailedRun, count: usize) -> String {
    let verdict = &done.result.verdict;
    let (label, command) =
        if verdict.class.is_violation() { (&verdict.fingerprint, "shrink") } else { (&verdict.check, "replay") };
    let next = match files {
        Ok(files) => format!("{} {command} {}", plan.system.command, called::word(&files.shortest)),
        Err(_) => "not saved".to_owned(),
    };
    let label = cause::add_to_label(label, done.result.confirmed_cause());
    let mut frequency = counted(count as u64, "run");
    // Without a file or a function, only the fingerprint connects these runs.
    if count > 1 && done.result.story.is_some() && done.result.confirmed_cause().is_none() {
        frequency += ", whose causes may differ";
    }
    brief::failure_line(verdict.class, &label, &frequency, &next)
}

/// Returns the lines that count the runs of a group, and list the fingerprints that differ from that of its first run.
/// Unless `is_complete`, the closing line has the count, so there are no lines if all fingerprints are equal.
fn other_runs_lines(group: &[&FailedRun], is_complete: bool) -> String {
    let mut fingerprints = BTreeSet::from([&group[0].symptom.fingerprint]);
    let mut others = String::new();
    for FailedRun { plan, symptom, .. } in group.iter().copied() {
        if fingerprints.insert(&symptom.fingerprint) {
            others += &format!("  {}: {}\n", plan.title(), text::inline(&symptom.fingerprint));
        }
    }
    match group.len() {
        count if count == 1 || (others.is_empty() && !is_complete) => String::new(),
        count if others.is_empty() => format!("{count} runs failed the same way.\n"),
        count => format!("{count} runs have this cause, some with another symptom:\n{others}"),
    }
}

/// Prints the first failure of a group, followed by the commands that replay and shrink it. `in_full` adds the
/// report and the explanation.
fn print_failure(jobs: &Jobs<'_>, group: &[&FailedRun], in_full: bool) {
    let failure = group[0];
    let tests_system = matches!(jobs.kind, RunKind::System);
    let has_system_file = tests_system && jobs.tested.system.needs_system_file;
    let is_complete = jobs.args.verbose || !has_system_file;
    let FailedRun { plan, done, .. } = failure;
    let result = &done.result;
    let class = result.verdict.class;
    let report = if in_full {
        failure_text::short_report(plan, result, &done.stderr) + &failure_text::involved_operations(done)
    } else if class.is_violation() && !is_complete && failure.files.is_ok() {
        // The line below the totals says as much.
        return;
    } else if class.is_violation() {
        let outcome = failure_text::outcome_label(class, &result.verdict.check);
        format!("{outcome}: {}\n", text::inline(&result.verdict.fingerprint))
            + &failure_text::tested_cause_lines(result)
    } else {
        format!(
            "{}: seed {}\n{}",
            failure_text::class_label(class),
            plan.seed,
            failure_text::message(plan.system, result)
        )
    };
    // The explanation can take many runs, so print the failure first.
    output::print(&format!("\n{}", blame::add_to_report(done.blame.as_ref(), &report)));

    let mut text = if in_full { failure_text::explanation_if_faults_matter(plan, done) } else { String::new() };
    text += &other_runs_lines(group, is_complete);
    text += &match &failure.files {
        Ok(files) => failure_text::follow_up_commands(plan.system, class, files),
        Err(_) => text::guarded(&format!("This failure could not be saved. Its plan:\n\n{plan}\n")),
    };
    if class.is_violation() && has_system_file {
        // If the plan has several possible causes, the fingerprint alone would also accept other bugs.
        let needs_cause = plan.possible_causes(result).is_some_and(|candidates| !candidates.is_empty());
        if !needs_cause {
            text += &known::accept_advice(&result.verdict.fingerprint, &[]);
        } else if is_complete {
            text += known::SHRINK_FIRST_ADVICE;
        }
    }
    output::print(&text);
}

/// Returns the commands that replay and shrink a failed run, or `None` if its plan could not be saved.
fn saved_failure_commands(FailedRun { plan, done, files, .. }: &FailedRun) -> Option<String> {
    let files = files.as_ref().ok()?;
    Some(failure_text::follow_up_commands(plan.system, done.result.verdict.class, files))
}

/// The results of `run` or `test` as test cases for CI servers.
struct CiCases {
    /// The cases for both the JUnit file and GitHub.
    reported: Vec<Case>,
    /// The runs that a test suite's own cases already cover. On GitHub, they would only repeat annotations.
    junit_only: Vec<Case>,
}

/// Converts the runs, and the reasons why they are inconclusive, to CI test cases. If the runner of a user's test suite
/// reported individual cases, those are reported instead of the runs. A run that failed for a reason other than the
/// test is still reported.
fn ci_cases(jobs: &Jobs<'_>, summary: &Summary) -> CiCases {
    let Summary { results, failing_cases, .. } = summary;
    let mut runs = results.ci_cases.clone();
    for (number, failure @ FailedRun { plan, done, .. }) in &results.failures {
        let mut case =
            Case::for_failed_run(plan, &done.result, &done.stderr, saved_failure_commands(failure).unwrap_or_default());
        case.text = failure_text::full_report_with_control(plan, done);
        if summary.test.as_ref().is_some_and(TestConclusion::blames_simulation) {
            case.class = Class::Harness;
        }
        runs.insert(*number, if failure.is_known() { case.into_known() } else { case });
    }

    let by_test_case = matches!(jobs.kind, RunKind::StandaloneTest(_)) && !results.test_cases.is_empty();
    let mut reported = Vec::new();
    let mut junit_only = Vec::new();
    for (number, case) in runs {
        let failed_outside_test =
            results.failures.get(&number).is_some_and(|failure| failure.done.result.verdict.check != TEST_CHECKER);
        if by_test_case && !failed_outside_test {
            junit_only.push(case);
        } else {
            reported.push(case);
        }
    }

    let test_cases =
        if by_test_case { failing_cases.ci_cases(&results.test_cases) } else { failing_cases.baseline_ci_cases() };
    let has_only_baseline = results.tally.total().runs == 0 && !test_cases.is_empty();
    reported.extend(test_cases);
    if !has_only_baseline {
        reported.extend(summary.assessment.cases());
    }
    CiCases { reported, junit_only }
}

/// Returns the object that `run --json` and `test --json` print.
fn as_json(jobs: &Jobs<'_>, summary: &Summary) -> serde_json::Value {
    let Summary { results, test, .. } = summary;
    let totals = &results.tally.totals;
    let (known, new): (Vec<_>, Vec<_>) = results.failures.values().partition(|failure| failure.is_known());
    json!({
        "runs": results.tally.total().runs,
        "rows": rows_as_json(&results.tally),
        "failures": failed_runs_as_json(&new),
        "known": failed_runs_as_json(&known),
        "unarmed": results.unarmed.values().collect::<Vec<_>>(),
        "known_not_met": known::unused_entries(&summary.known_entries, &known_failure_counts(jobs, summary)),
        "setup_failed": results.setup_failed,
        "evidence": output::json::evidence(&totals.evidence),
        "facts": totals.facts,
        "obligations": summary.obligations,
        "explored": summary.explored,
        "summary": summary.checked_lines,
        "test": test.as_ref().map(TestConclusion::sentence),
        "test_verdict": test.as_ref().map(TestConclusion::verdict),
        "test_cases": summary.failing_cases.as_json(),
        "test_notes": baseline_notes(jobs),
        "doubts": summary.assessment.inconclusive_kinds(),
        "status": summary.status,
    })
}

/// Returns the `--json` objects for failed runs. A run that was not repeated has no HTML report, so it names that of
/// the first run with its fingerprint. It has no suspects either, but scripts expect an array.
fn failed_runs_as_json(runs: &[&FailedRun]) -> Vec<serde_json::Value> {
    let mut first_pages = BTreeMap::new();
    for FailedRun { done, files, .. } in runs.iter().copied() {
        if let Some(page) = files.as_ref().ok().and_then(|files| files.page.as_ref()) {
            first_pages.entry(&done.result.verdict.fingerprint).or_insert(page);
        }
    }

    let mut objects = Vec::new();
    for run in runs {
        let mut object = failed_run_as_json(run);
        if run.done.is_second_run_skipped && object["page"].is_null() {
            object["page"] = json!(first_pages.get(&run.done.result.verdict.fingerprint));
        }
        if run.done.is_second_run_skipped && object["suspects"].is_null() {
            object["suspects"] = json!([]);
        }
        objects.push(object);
    }
    objects
}

/// Returns the `--json` object for a failed run: the fields of any run, plus the result of the same plan without
/// faults, and the paths of its saved files. If saving failed, `not-kept` holds the text of the plan.
fn failed_run_as_json(run @ FailedRun { plan, done, files, .. }: &FailedRun) -> serde_json::Value {
    let files = files.as_ref().ok();
    let mut object = output::json::run(plan, &done.result);
    object["history"] = json!(plan.history);
    object["defects"] = json!(plan.defects);
    object["armed"] = json!(done.result.is_armed());
    object["without_faults"] = json!(done.blame);
    object["unconfirmed"] = json!(done.is_unconfirmed || (done.is_second_run_skipped && !run.is_known()));
    object["plan"] = json!(files.map(|files| &files.plan));
    object["cut_plan"] = json!(files.and_then(|files| files.cut.as_ref()));
    object["report"] = json!(files.map(|files| &files.report));
    object["page"] = json!(files.and_then(|files| files.page.as_ref()));
    object["state"] = json!(files.and_then(|files| files.state.as_ref()));
    object["not-kept"] = json!(files.is_none().then(|| plan.to_string()));
    object
}

/// Returns the `rows` array of `--json`: the totals for each scenario and re-enacted upstream issue.
fn rows_as_json(tally: &Tally) -> Vec<serde_json::Value> {
    let rows = tally.rows.iter().map(|((scenario, history), row)| {
        json!({
            "scenario": scenario,
            "history": if history.is_empty() { None } else { Some(history) },
            "tally": row,
        })
    });
    rows.collect()
}
