//! Prints the summary of `run` or `test`: as text or as JSON, and for a CI server.

use std::collections::BTreeMap;

use serde_json::json;

use super::{
    Jobs, Target,
    summary::{FailedRun, Summary},
};
use crate::{
    cases::{CHECKER, RETRIED},
    cli::{
        campaign::{interrupt, known, planned::SETUP_FAILED, proof::Doubt, tally::Tally},
        exit, input,
        output::{self, any_failure, brief, case::Case, counted, table, text},
        test::Conclusion,
    },
    evidence::{Evidence, Row, released},
    report::blame,
    result::RunResult,
    run::Outcome,
    verdict::Class,
};

/// The number of failures that are shown in full. All are kept.
const SHOWN: usize = 3;

/// Advice if no run tested anything.
const SILENT: &str = "\
no process reported a fact, and no checker had anything to check, so the runs prove nothing
remedy: report facts with `Env::emit`, and write a checker for them
";

/// Prints a summary in all forms that the arguments ask for, and returns the exit status.
pub(in crate::cli) fn report(jobs: &Jobs<'_>, summary: Summary) -> anyhow::Result<u8> {
    let table = totals(jobs, &summary);
    if jobs.args.json {
        output::print(&format!("{}\n", as_json(jobs, &summary)));
    } else {
        print_text(jobs, &summary, &table);
    }
    known::warn_about_prefixes(&summary.known_entries, known_met(jobs, &summary).keys());
    let (cases, further_runs) = cases(jobs, &summary);
    // The explanation of a failure can take long, so the user may have interrupted it.
    let is_interrupted = interrupt::happened() && summary.status != exit::USAGE;
    let reported = jobs.server.report_with_runs("Reenact", &table, &cases, further_runs);
    match summary.results.failures.into_values().find_map(|failure| failure.kept.err()) {
        Some(error) => Err(input::not_kept(error)),
        None => reported.map(|()| if is_interrupted { exit::INTERRUPTED } else { summary.status }),
    }
}

fn print_text(jobs: &Jobs<'_>, summary: &Summary, table: &str) {
    let Summary { results, proof, status, .. } = summary;
    let system = jobs.tested.system;
    let is_of_system = matches!(jobs.target, Target::System);
    let has_file = is_of_system && system.needs_file;
    if has_file && *status == exit::PASSED && !jobs.args.verbose {
        return output::print(
            &(brief::lines(system, &results.tally, &summary.obligations) + &known_lines(jobs, summary)),
        );
    }
    let failures = results.failures.values().filter(|failure| !failure.is_known()).collect();
    if has_file && *status == exit::VIOLATION {
        show(failures, has_file);
        let short = || brief::counts(&results.tally) + &known_lines(jobs, summary);
        output::print(&format!("\n{}", if jobs.args.verbose { table.to_owned() } else { short() }));
    } else {
        output::print(&format!("{}{table}", if is_of_system { "\n" } else { "" }));
        if proof.doubts.contains(&Doubt::Silent) && *status == exit::VOID {
            output::print(SILENT);
        }
        show(failures, has_file);
    }
    if interrupt::happened() {
        let finished = results.tally.total().drawn;
        output::print(&format!("interrupted after {finished} of {}\n", counted(jobs.total(), "run")));
    }
}

/// The totals as text. For a test without a system, one sentence takes the place of the table.
fn totals(jobs: &Jobs<'_>, summary: &Summary) -> String {
    let mut text = String::new();
    if summary.test.is_none() || jobs.args.verbose {
        text += &table::tally(&summary.results.tally, jobs.args.verbose);
        text += &any_failure::summed_up(&summary.lines, "");
    }
    text.extend(summary.test.as_ref().map(|test| test.sentence() + "\n"));
    text += &summary.listing.lines();
    text.extend(notes(jobs).iter().map(|note| format!("{}\n", text::inline(note))));
    text += &known_lines(jobs, summary);
    let never_held = summary.proof.doubts.iter().filter(|doubt| matches!(doubt, Doubt::NeverHeld(_)));
    text.extend(never_held.map(|doubt| format!("{}\n", doubt.line())));
    text.extend((summary.results.has_failed_setup && jobs.total() > 1).then(|| format!("{SETUP_FAILED}\n")));
    text
}

/// The sentences that say what the runs of a test without a system have seen, and what they have left out.
fn notes<'a>(jobs: &Jobs<'a>) -> &'a [String] {
    match jobs.target {
        Target::LoneTest(experiments) => &experiments.baseline().notes,
        Target::System => &[],
    }
}

/// The lines about failures that do not count: those of cases that passed on a retry, and the known ones.
fn known_lines(jobs: &Jobs<'_>, summary: &Summary) -> String {
    let totals = &summary.results.tally.totals;
    let mut lines = String::new();
    for (row, runs) in totals.evidence.rows() {
        if let Row::Excuse(excuse) = row
            && excuse.kind() == RETRIED
        {
            lines += &format!("passed only on a retry: {} ({})\n", text::inline(excuse.name(0)), counted(runs, "run"));
        }
    }
    lines + &known::lines(&summary.known_entries, &known_met(jobs, summary), totals.count(Class::Pass), totals.failed())
}

/// The number of runs with each known failure. Some show only in the comparison with the baseline.
fn known_met(jobs: &Jobs<'_>, summary: &Summary) -> BTreeMap<String, u64> {
    let mut met = summary.results.tally.totals.known.clone();
    if let Target::LoneTest(experiments) = jobs.target {
        experiments.baseline().known.iter().for_each(|fingerprint| _ = met.entry(fingerprint.clone()).or_insert(1));
    }
    met
}

/// Shows the first failure of each fingerprint. Violations come before runs without a verdict. `has_file` says whether
/// the user has a system file in which to accept one.
fn show(mut failures: Vec<&FailedRun>, has_file: bool) {
    failures.sort_by_key(|failure| !failure.done.result.verdict.class.is_violation());
    let mut groups: Vec<(&FailedRun, usize)> = Vec::new();
    for failure in failures {
        let fingerprint = &failure.done.result.verdict.fingerprint;
        match groups.iter_mut().find(|(first, _)| first.done.result.verdict.fingerprint == *fingerprint) {
            Some((_, count)) => *count += 1,
            None => groups.push((failure, 1)),
        }
    }
    for (position, (failure @ FailedRun { plan, done, .. }, count)) in groups.into_iter().enumerate() {
        let result = &done.result;
        let class = done.result.verdict.class;
        let mut text = match position < SHOWN {
            true => any_failure::summary(plan, result, &done.stderr) + &any_failure::concerned(done),
            false if class.is_violation() => {
                let what = any_failure::outcome(class, &result.verdict.check);
                format!("{what}: {}\n", text::inline(&result.verdict.fingerprint))
            }
            false => format!(
                "{}: seed {}\n{}",
                any_failure::label(class),
                plan.seed,
                any_failure::message(plan.system, result)
            ),
        };
        // The explanation can take many runs, so the failure comes first.
        output::print(&format!("\n{}", blame::around(done.blame.as_ref(), &text)));
        text = if position < SHOWN { any_failure::blamed_explanation(plan, done) } else { String::new() };
        text.extend((count > 1).then(|| format!("{count} runs failed the same way.\n")));
        let not_kept = || text::guarded(&format!("This failure could not be saved. Its plan:\n\n{plan}\n"));
        text.push_str(&commands(failure).unwrap_or_else(not_kept));
        if class.is_violation() && has_file {
            let is_vague = plan.ingredients(result).is_some_and(|all| !all.is_empty());
            text += &if is_vague {
                known::SHRINK_FIRST.to_owned()
            } else {
                known::advice(&result.verdict.fingerprint, &[])
            };
        }
        output::print(&text);
    }
}

/// Commands that repeat a failure, if it could be kept.
fn commands(FailedRun { plan, done, kept }: &FailedRun) -> Option<String> {
    Some(any_failure::commands(plan.system, done.result.verdict.class, kept.as_ref().ok()?))
}

/// Returns the runs and the doubts as a CI server shows them. If the runner of a test reports its cases, they take the
/// place of the runs that have a verdict, and those runs are returned separately.
fn cases(jobs: &Jobs<'_>, summary: &Summary) -> (Vec<Case>, Vec<Case>) {
    let Summary { results, listing, .. } = summary;
    let by_case = matches!(jobs.target, Target::LoneTest(_)) && !results.test_cases.is_empty();
    let mut runs = results.cases.clone();
    for (number, failure @ FailedRun { plan, done, .. }) in &results.failures {
        let mut case = Case::any_failed(plan, &done.result, &done.stderr, commands(failure).unwrap_or_default());
        case.text = any_failure::blamed_report(plan, done);
        if summary.test.as_ref().is_some_and(Conclusion::blames_simulation) {
            case.class = Class::Harness;
        }
        runs.insert(*number, if failure.is_known() { case.known() } else { case });
    }
    let is_outside_of_cases =
        |number: &u64| results.failures.get(number).is_some_and(|failure| failure.done.result.verdict.check != CHECKER);
    let (shown, replaced): (BTreeMap<_, _>, BTreeMap<_, _>) =
        runs.into_iter().partition(|(number, _)| !by_case || is_outside_of_cases(number));
    let of_test = if by_case { listing.for_server(&results.test_cases) } else { listing.of_baseline_for_server() };
    let has_runs = results.tally.total().drawn > 0 || of_test.is_empty();
    let cases = shown.into_values().chain(of_test).chain(summary.proof.cases().filter(|_| has_runs)).collect();
    (cases, replaced.into_values().collect())
}

fn as_json(jobs: &Jobs<'_>, summary: &Summary) -> serde_json::Value {
    let Summary { results, test, .. } = summary;
    let totals = &results.tally.totals;
    let (known, new): (Vec<_>, Vec<_>) = results.failures.values().partition(|failure| failure.is_known());
    json!({
        "runs": results.tally.total().drawn,
        "rows": rows(&results.tally),
        "failures": Vec::from_iter(new.into_iter().map(failed_run_as_json)),
        "known": Vec::from_iter(known.into_iter().map(failed_run_as_json)),
        "unarmed": Vec::from_iter(results.unarmed.values()),
        "known_not_met": known::unmet(&summary.known_entries, &known_met(jobs, summary)),
        "setup_failed": results.has_failed_setup,
        "evidence": output::json::evidence(&totals.evidence),
        "facts": totals.facts,
        "obligations": summary.obligations,
        "explored": summary.explored,
        "summary": summary.lines,
        "test": test.as_ref().map(Conclusion::sentence),
        "test_verdict": test.as_ref().map(Conclusion::verdict),
        "test_cases": summary.listing.as_json(),
        "test_notes": notes(jobs),
        "doubts": summary.proof.doubt_kinds(),
        "status": summary.status,
    })
}

fn failed_run_as_json(FailedRun { plan, done, kept }: &FailedRun) -> serde_json::Value {
    let kept = kept.as_ref().ok();
    // The released field `outcome` has the evidence as sentences among the counts of failpoints.
    let mut outcome = Outcome::from(RunResult { evidence: Evidence::default(), ..done.result.clone() });
    outcome.stats.coverage.points_reached.extend(released::marks(plan.system, &done.result.evidence, |_| true));
    let mut object = output::json::run(plan, &done.result);
    let further = [
        ("history", json!(plan.history)),
        ("defects", json!(plan.defects)),
        ("armed", json!(done.result.is_armed())),
        ("outcome", json!(outcome)),
        ("without_faults", json!(done.blame)),
        ("plan", json!(kept.map(|kept| &kept.plan))),
        ("report", json!(kept.map(|kept| &kept.report))),
        ("page", json!(kept.and_then(|kept| kept.page.as_ref()))),
        ("not-kept", json!(kept.is_none().then(|| plan.to_string()))),
    ];
    further.into_iter().for_each(|(key, value)| object[key] = value);
    object
}

fn rows(tally: &Tally) -> Vec<serde_json::Value> {
    let rows = tally.rows.iter().map(|((scenario, history), row)| {
        json!({
            "scenario": scenario,
            "history": if history.is_empty() { None } else { Some(history) },
            "tally": row,
        })
    });
    rows.collect()
}
