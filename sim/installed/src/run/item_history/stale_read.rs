//! Tells the story of a stale read: the write whose value it returned, the later write that it missed, the machines
//! that answered them, and what changed in between.

use std::collections::BTreeSet;

use harness::{Body, check::Violation, outcome::Story};
use machine::payloads::Channel;

use super::{
    FAULTS_SHOWN_MAX, StoryLine, effective_faults,
    item::{Call, PairedOperation, normalize, pair_operations},
};
use crate::{
    check::ledger,
    facts::{Fact, KeyFunction, Operation},
    log_tail,
    run::state::RunState,
    spec::secrets::Mask,
};

/// The maximum number of log lines in the story, and of characters in each.
const LOG_LINES_MAX: usize = 6;
const LOG_CHARS_MAX: usize = 120;

/// Fills in the `story` if the violation is about a read that missed an acknowledged write.
pub fn add(run: &RunState<'_>, mask: &Mask, violation: &Violation, story: &mut Story) -> Option<()> {
    let operations = pair_operations(run.journal.entries());
    let response_seq = violation.contradicts.last()?.seq;
    let read = operations.iter().find(|operation| operation.response_seq == response_seq)?;
    let Operation::Begins { function: KeyFunction::Read, key, .. } = read.request else { return None };
    let (value, answered_ns) = (normalize(read.result?), read.call.succeeded_ns?);

    let writes = || operations.iter().filter_map(|operation| Some((operation.call, written_value(operation, key)?)));
    let returned = writes().rfind(|(call, written)| *written == value && call.began_ns <= answered_ns);
    let since_ns = returned.as_ref().map_or(0, |(call, _)| call.succeeded_ns.unwrap_or(call.began_ns));
    let (missed, missed_value) = writes().find(|(call, written)| {
        let is_acknowledged = call.succeeded_ns.is_some_and(|at_ns| at_ns <= read.call.began_ns);
        *written != value && call.began_ns >= since_ns && is_acknowledged
    })?;

    let quote = |value: &str| if value.is_empty() { "nothing".to_owned() } else { ledger::abbreviated(value) };
    let answer = |call: Call, searched: &str, verb: &str, rest: String| {
        let server = answering_machine(run, call, searched).map_or("a server".into(), |node| run.machine_name(node));
        let text = format!("{server} {verb} of {}{rest}", run.machine_name(call.client));
        StoryLine { at_ns: call.succeeded_ns.unwrap_or(call.began_ns), text }
    };
    let mut lines = vec![
        answer(missed, "", "acknowledges the write", format!(": {}  <- the read misses it", quote(&missed_value))),
        answer(read.call, &value, "answers the read", format!(" with {}", quote(&value))),
    ];
    if let Some((call, _)) = returned {
        let rest = format!(": {}  <- the read returns it", quote(&value));
        lines.push(match call.succeeded_ns {
            Some(_) => answer(call, "", "acknowledges the write", rest),
            None => StoryLine {
                at_ns: call.began_ns,
                text: format!("{} sends a write{rest}", run.machine_name(call.client)),
            },
        });
    }

    let mut faults = effective_faults(run);
    faults.retain(|fault| fault.ends_ns >= since_ns && fault.at_ns <= answered_ns);
    let shown = faults.iter().rev().take(FAULTS_SHOWN_MAX);
    lines.extend(shown.map(|fault| StoryLine { at_ns: fault.at_ns, text: fault.describe() }));
    lines.extend(new_log_lines(run, mask, since_ns, answered_ns));
    lines.sort_by_key(|line| line.at_ns);

    story.lines = lines.iter().map(|line| line.format(run.faults_began_ns())).collect();
    story.suspects = faults.iter().rev().map(|fault| fault.position).collect();
    story.subject = key.to_string();
    Some(())
}

/// Returns the value that an operation stores if it writes to `key`.
fn written_value(operation: &PairedOperation<'_>, key: &str) -> Option<String> {
    match operation.request {
        Operation::Begins { key: other, .. } if other != key => None,
        Operation::Begins { function: KeyFunction::Write, value, .. } => Some(normalize(value)),
        Operation::Begins { function: KeyFunction::Cas, value, .. } => {
            Some(normalize(&ledger::parse_json(value)[1].to_string()))
        }
        _ => None,
    }
}

/// Returns the node whose message with `text` was the last to reach the client during a call. Clients follow redirects,
/// so only the traffic shows who answered. If no message has the text, the last one counts.
fn answering_machine(run: &RunState<'_>, call: Call, text: &str) -> Option<usize> {
    [text, ""].into_iter().find_map(|text| {
        let mut sightings = run.cluster.sightings(text.as_bytes(), |_, _| true).into_iter().rev();
        sightings.find_map(|sighting| match sighting.channel {
            Channel::From(peer) if sighting.host as usize == call.client && call.was_pending_at(sighting.at_ns) => {
                Some(peer as usize).filter(|peer| run.machines.nodes().contains(peer))
            }
            _ => None,
        })
    })
}

/// Returns the log lines of a period whose wording their node has not used since the steps began, such as those of an
/// election. If there are too many, the earliest and the latest remain.
fn new_log_lines(run: &RunState<'_>, mask: &Mask, since_ns: u64, until_ns: u64) -> Vec<StoryLine> {
    let mut seen = BTreeSet::new();
    let mut lines = Vec::new();
    for entry in run.journal.entries() {
        let Body::Node(Fact::Log { line }) = &entry.body else { continue };
        let is_in_run = (run.faults_began_ns()..=until_ns).contains(&entry.at_ns);
        if !is_in_run || !run.machines.nodes().contains(&entry.host) || log_tail::NetworkError::named_in(line).is_some()
        {
            continue;
        }
        if seen.insert((entry.host, log_tail::cause_with_files(line))) && entry.at_ns >= since_ns {
            let excerpt: String = mask.hide(line).trim().chars().take(LOG_CHARS_MAX).collect();
            lines.push(StoryLine {
                at_ns: entry.at_ns,
                text: format!("{} logs `{excerpt}`", run.machine_name(entry.host)),
            });
        }
    }
    if lines.len() > LOG_LINES_MAX {
        lines.drain(LOG_LINES_MAX / 2..lines.len() - LOG_LINES_MAX / 2);
    }
    lines
}
