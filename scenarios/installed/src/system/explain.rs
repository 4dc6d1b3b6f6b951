//! Explains a failure: the fault that triggers it, the smallest set of unsynced writes whose loss reproduces it, and
//! the things that its page is about.

pub mod cause;
mod culprit;
pub mod script;

use std::time::Instant;

use harness::{
    Body, Event, Plan,
    any::Depth,
    losses::{self, Effort},
    plan::Ratio,
    report::Subject,
    result::RunResult,
    verdict::Verdict,
};
use machine::disk::DiskModel;

use super::shrink::anchors;
use crate::{
    check::{ACKNOWLEDGED, PROCEDURES_END, SURVIVES, TEST_PASSES},
    facts::Operation,
    run::used,
    spec::{
        Installed, SystemFile,
        faults::disk_of,
        knobs,
        steps::{Action, Kind},
        test::Test,
    },
};

/// The most system calls that all runs of a search for lost writes may make together, unless the user asks for the
/// search. Calls stand for the time, because the explanation must not depend on the clock.
pub const CALLS_MAX: u64 = 1_000_000;

/// A search for lost writes needs about this many runs, even if a power loss has lost only a few writes.
const RUNS_MIN: u64 = 20;

/// `shrink` may spend this many times as much as a report to wait for a late item.
const SHRINK_EFFORT: u64 = 10;

/// Explains the failure of a run.
pub fn lines(plan: &Plan<Installed>, result: &RunResult, depth: Depth) -> Vec<String> {
    let mut lines = deliveries(plan);
    match depth {
        Depth::IfCheap => {
            let found = culprit::find(plan, result);
            lines.extend(found.lines.into_iter().chain(culprit::lateness(plan, result, 1)));
            let has_power_loss = result.stats.faults_fired.iter().any(|(kind, _)| kind == Kind::PowerLoss.as_str());
            match used::Notes::of(result).has_lost_writes {
                _ if found.needs_no_power_loss => {}
                true => lines.extend(losses_if_cheap(plan, result.verdict.step)),
                false => lines.extend(has_power_loss.then(|| losses::NOTHING_LOST.to_owned())),
            }
        }
        Depth::Until(ends) => {
            lines.extend(anchors::warning(plan, result));
            lines.extend((Instant::now() < ends).then(|| culprit::lateness(plan, result, SHRINK_EFFORT)).flatten());
            lines.extend(losses(plan, Effort::Until(ends)));
        }
        Depth::Full => lines.extend(losses(plan, Effort::Full)),
    }
    lines
}

/// Explains the failure of a plan if only the number of its system calls is known, as in the released crate.
pub fn without_story(plan: &Plan<Installed>, calls: u64, depth: Depth) -> Vec<String> {
    let losses = match depth {
        Depth::IfCheap => losses_if_cheap(plan, calls),
        Depth::Until(ends) => losses(plan, Effort::Until(ends)),
        Depth::Full => losses(plan, Effort::Full),
    };
    [deliveries(plan), losses].concat()
}

/// Returns the lines that the user's own test printed, if that test failed the run.
pub fn test_output(result: &RunResult) -> Vec<String> {
    let is_of_test = result.verdict.check == TEST_PASSES;
    let notes = is_of_test.then(|| used::Notes::of(result).test).flatten().unwrap_or_default();
    let stacks = notes.hang.map(|(_, stacks)| stacks).filter(|stacks| !stacks.is_empty());
    [notes.lines, stacks.map(|stacks| [vec!["[thread stacks]".to_owned()], stacks].concat()).unwrap_or_default()]
        .concat()
}

/// Returns sentences about what a pass does not show about an earlier failure.
pub fn caveats(plan: &Plan<Installed>, result: &RunResult) -> Vec<String> {
    let moved = "in a changed function, threads stall at other places, so only many seeds show that a race is gone";
    let of_stalls = (plan.knobs.get(knobs::STALL).0 > 0).then(|| moved.to_owned());
    plan.setup.test.iter().flat_map(|test| of_test(test, result)).chain(of_stalls).collect()
}

fn of_test(test: &Test, result: &RunResult) -> Vec<String> {
    let no_cases = "Reenact saw only the exit status of the test, and not whether the case that failed has run";
    let delays = format!("threads stall for at most {}, so a sleep that is longer would pass, too", test.delay);
    let has_delays = test.is_alone && test.delay.0 > 0;
    result.cases.is_none().then(|| no_cases.to_owned()).into_iter().chain(has_delays.then_some(delays)).collect()
}

/// Returns the lines that name the unsynced writes whose loss reproduces the failure. A plan without a power loss has
/// none, and costs no run.
pub fn losses(plan: &Plan<Installed>, effort: Effort) -> Vec<String> {
    // Each attempt would repeat the whole sweep.
    if plan.steps.iter().any(|step| matches!(step.action, Action::Sweep { .. })) {
        return vec![losses::LEFT_TO_SHRINK.to_owned()];
    }
    roughest_model(plan).map_or_else(Vec::new, |model| losses::explain_with(plan, model, effort))
}

/// Returns the lines that name the unsynced writes whose loss reproduces the failure, if the failing run was short.
/// Otherwise, the lines name the commands that search for those writes.
fn losses_if_cheap(plan: &Plan<Installed>, calls: u64) -> Vec<String> {
    let is_long = calls > CALLS_MAX / RUNS_MIN;
    match roughest_model(plan) {
        Some(_) if is_long => vec![losses::LEFT_TO_SHRINK.to_owned()],
        _ => losses(plan, Effort::Calls(CALLS_MAX)),
    }
}

/// The lines about the faults of the network that no step names. They stand only for a plan without steps.
fn deliveries(plan: &Plan<Installed>) -> Vec<String> {
    let segment = plan.knobs.get(knobs::TCP_SEGMENT);
    let duplicates = plan.knobs.get(knobs::UDP_DUPLICATES);
    let pieces = (segment.0 > 0).then(|| format!("in this plan, a write to TCP of over {segment} arrives in pieces"));
    let twice =
        (duplicates != Ratio::percent(0)).then(|| format!("in this plan, {duplicates} of datagrams arrive twice"));
    pieces.into_iter().chain(twice).filter(|_| plan.steps.is_empty()).collect()
}

fn roughest_model(plan: &Plan<Installed>) -> Option<DiskModel> {
    let models = plan.steps.iter().filter_map(|step| match step.action {
        Action::PowerLoss { disk, .. } => Some(disk_of(&plan.setup, disk)),
        _ => None,
    });
    models.max()
}

/// The command that may be to blame for a failure that needs no fault.
pub fn advice(system: &SystemFile, verdict: &Verdict) -> Option<String> {
    let advice = match &verdict.check[..] {
        ACKNOWLEDGED if system.client.dump.is_some() => {
            "if `dump` never shows this key, it is to blame: it must print every key"
        }
        SURVIVES => "if such lines change by themselves, give them a deadline, or name them in `ignore`",
        PROCEDURES_END => "the system refuses this step, or its command is wrong",
        _ => return None,
    };
    Some(advice.to_owned())
}

/// The key of an operation, in quotes as in the messages of checkers. Its answer has the same subject.
pub fn subjects(event: &Event<Installed>) -> Vec<Subject> {
    match &event.body {
        Body::Client(Operation::Begins { key, .. }) => vec![Subject::new(key)],
        _ => Vec::new(),
    }
}
