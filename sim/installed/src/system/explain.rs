//! Adds explanations to the report of a failure, often by running variants of the failing plan.
//!
//! This file finds the smallest set of unsynced writes whose loss reproduces a failure, and provides smaller parts of
//! reports, such as advice and caveats. `culprit` finds the guilty fault, and `late` waits longer for a missing item.
//! `cause` labels the possible causes of a failure, and `script` turns a plan into a shell script.

pub mod cause;
pub(super) mod culprit;
mod late;
pub mod script;
pub mod suspects;

use std::time::Instant;

use harness::{
    Body, Event, Outcome, Plan,
    any::Depth,
    losses::{self, Effort},
    plan::Ratio,
    report::Subject,
    verdict::Verdict,
};
use machine::disk::DiskModel;

use crate::{
    check::{ACKNOWLEDGED, CheckerTag, PROCEDURES_END, SURVIVES, TEST_PASSES, has_tag},
    facts::Operation,
    run::used,
    spec::{
        Installed, SystemFile,
        faults::effective_disk_model,
        knobs,
        steps::{Action, StepKind},
    },
};

/// The total number of system calls that the extra runs may make to find out which lost writes cause a failure. The
/// limit does not apply if the user asked for that search. The budget counts calls instead of time, so that reports are
/// reproducible.
pub const LOST_WRITE_SEARCH_CALLS_MAX: u64 = 1_000_000;

/// Roughly how many runs it takes to find the lost writes that cause a failure, even if a power loss lost only a few. A
/// report skips that search if its budget does not cover this many.
const LOST_WRITE_SEARCH_RUNS_MIN: u64 = 20;

/// An ordinary report uses the unscaled budget for the run that tests whether a missing item is only late.
const REPORT_BUDGET_FACTOR: u64 = 1;

/// `shrink` may spend this many times as much as a report on the run that tests whether a missing item is only late.
const SHRINK_BUDGET_FACTOR: u64 = 10;

/// Returns the report lines that explain a run's failure: for example, whether a missing item
/// is only late, and which lost writes cause it. `depth` selects the experiments, and limits their extra runs.
pub fn report_lines(plan: &Plan<Installed>, result: &Outcome, depth: Depth) -> Vec<String> {
    let mut lines = network_knob_lines(plan);
    match depth {
        Depth::IfCheap => {
            lines.extend(late::check_if_only_late(plan, result, REPORT_BUDGET_FACTOR));
            // A power loss that lost writes is the far likelier cause.
            if !used::RunNotes::from_result(result).has_lost_writes {
                lines.extend(client_mistake(&result.verdict).map(str::to_owned));
            }

            if !result.story.as_ref().is_some_and(|story| story.fails_without_power_loss) {
                let had_power_loss =
                    result.stats.faults_fired.iter().any(|(kind, _)| kind == StepKind::PowerLoss.as_str());
                if used::RunNotes::from_result(result).has_lost_writes {
                    let system_calls = result.verdict.step;
                    lines.extend(lost_write_lines_if_cheap(plan, system_calls));
                } else if had_power_loss {
                    lines.push(losses::NOTHING_LOST.to_owned());
                }
            }
        }
        Depth::Until(deadline) => {
            if Instant::now() < deadline {
                lines.extend(late::check_if_only_late(plan, result, SHRINK_BUDGET_FACTOR));
            }
            lines.extend(lost_write_lines(plan, Effort::Until(deadline)));
        }
        Depth::Full => lines.extend(lost_write_lines(plan, Effort::Full)),
    }
    lines
}

/// If the user's own test (the `[test]` table) failed the run, returns its output, followed by its threads' stacks if
/// it hung. Returns nothing for other failures.
pub fn test_output(result: &Outcome) -> Vec<String> {
    if result.verdict.check != TEST_PASSES {
        return Vec::new();
    }

    let notes = used::RunNotes::from_result(result).test.unwrap_or_default();
    let mut lines = notes.lines;
    if let Some((_, stacks)) = notes.hang
        && !stacks.is_empty()
    {
        lines.push("[thread stacks]".to_owned());
        lines.extend(stacks);
    }
    lines
}

/// For a saved failing plan that passed in the run with `result`, returns the reasons why the bug might still be there.
pub fn caveats(plan: &Plan<Installed>, result: &Outcome) -> Vec<String> {
    let mut caveats = Vec::new();
    if let Some(test) = &plan.setup.test {
        if result.cases.is_none() {
            caveats.push(
                "Reenact saw only the exit status of the test, and not whether the case that failed has run".to_owned(),
            );
        }
        if test.is_standalone && test.delay.0 > 0 {
            caveats
                .push(format!("threads stall for at most {}, so a sleep that is longer would pass, too", test.delay));
        }
    }
    if plan.knobs.get(knobs::STALL).0 > 0 {
        caveats.push(
            "in a changed function, threads stall at other places, so only many seeds show that a race is gone"
                .to_owned(),
        );
    }
    caveats
}

/// Reruns a failing plan to find the smallest set of unsynced writes whose loss reproduces the failure, and returns the
/// report lines that list them. For a plan without a power loss, it performs no runs, and returns no lines.
pub fn lost_write_lines(plan: &Plan<Installed>, effort: Effort) -> Vec<String> {
    // Every attempt would repeat the whole `sweep` step, which tries a power loss at many points. `shrink` first
    // replaces the sweep with a single power loss.
    if plan.steps.iter().any(|step| matches!(step.action, Action::Sweep { .. })) {
        return vec![losses::LEFT_TO_SHRINK.to_owned()];
    }
    match least_safe_disk_model(plan) {
        Some(model) => losses::explain_with(plan, model, effort),
        None => Vec::new(),
    }
}

/// Searches for the lost writes that cause a failure, as [`lost_write_lines`] does, if the failing run made few enough
/// `system_calls` for that to be cheap. Otherwise returns a line that refers the user to `shrink`.
fn lost_write_lines_if_cheap(plan: &Plan<Installed>, system_calls: u64) -> Vec<String> {
    if least_safe_disk_model(plan).is_some() && !is_lost_write_search_cheap(system_calls) {
        return vec![losses::LEFT_TO_SHRINK.to_owned()];
    }
    lost_write_lines(plan, Effort::Calls(LOST_WRITE_SEARCH_CALLS_MAX))
}

/// Whether a report can afford to search for the lost writes of a run that made this many system calls.
fn is_lost_write_search_cheap(system_calls: u64) -> bool {
    system_calls <= LOST_WRITE_SEARCH_CALLS_MAX / LOST_WRITE_SEARCH_RUNS_MIN
}

/// For a plan without steps, returns report lines that point out the network faults that its knobs (settings) enable:
/// split TCP writes and duplicated UDP datagrams. Returns nothing if the plan has steps.
fn network_knob_lines(plan: &Plan<Installed>) -> Vec<String> {
    let mut lines = Vec::new();
    if !plan.steps.is_empty() {
        return lines;
    }

    let segment = plan.knobs.get(knobs::TCP_SEGMENT);
    if segment.0 > 0 {
        lines.push(format!("in this plan, a write to TCP of over {segment} arrives in pieces"));
    }
    let duplicates = plan.knobs.get(knobs::UDP_DUPLICATES);
    if duplicates != Ratio::percent(0) {
        lines.push(format!("in this plan, {duplicates} of datagrams arrive twice"));
    }
    lines
}

/// Returns the disk model with the weakest guarantees among the plan's `power-loss` steps, or `None` if it has none.
fn least_safe_disk_model(plan: &Plan<Installed>) -> Option<DiskModel> {
    let models = plan.steps.iter().filter_map(|step| match step.action {
        Action::PowerLoss { disk, .. } => Some(effective_disk_model(&plan.setup, disk)),
        _ => None,
    });
    models.max()
}

/// For a failure that also occurs without any fault, returns a hint on which command in the system file may be wrong.
/// Only some checkers have such a hint.
pub fn advice_without_faults(system: &SystemFile, verdict: &Verdict) -> Option<String> {
    let advice = match verdict.check.as_str() {
        ACKNOWLEDGED if system.client.dump.is_some() => {
            "if `dump` never shows this key, it is to blame: it must print every key"
        }
        SURVIVES => "if such lines change by themselves, give them a deadline, or name them in `ignore`",
        PROCEDURES_END => "the system refuses this step, or its command is wrong",
        _ => client_mistake(verdict)?,
    };
    Some(advice.to_owned())
}

/// Names the mistake of a client that gives the same failure with a sound system.
fn client_mistake(verdict: &Verdict) -> Option<&'static str> {
    let rule = verdict.fingerprint.split('/').nth(1).filter(|_| has_tag(&verdict.check, CheckerTag::Data))?;
    match rule {
        "lost" | "lost-write" | "lost-removal" | "too-low" => Some("a client that hides an error could cause this too"),
        "doubled" | "duplicate-elements" | "too-high" | "refused-write" => {
            Some("a client or library that retries a write could cause this too")
        }
        _ => None,
    }
}

/// Returns the things that an event is about, so that the HTML report can relate events to each other. The start of a
/// client operation concerns its key, and the operation's response inherits that. Other events concern nothing.
pub fn event_subjects(event: &Event<Installed>) -> Vec<Subject> {
    match &event.body {
        Body::Client(Operation::Begins { key, .. }) => vec![Subject::new(key)],
        _ => Vec::new(),
    }
}
