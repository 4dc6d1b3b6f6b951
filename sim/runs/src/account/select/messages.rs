//! Chooses which network messages an HTML report keeps, and which of those it highlights.
//!
//! A message is *related* to the violation if its description names one of the violation's objects, such as a region,
//! or if it belongs to one of the violation's client operations.

use std::collections::{BTreeMap, BTreeSet};

use super::{DESCRIPTION_CHARS_MAX, causal_past::CausalPast};
use crate::{
    account::{
        history::Message,
        recording::{RecordedMessage, Recording},
        scope::{ViolationScope, mentions},
    },
    event::{NodeId, readable},
    system::System,
};

/// The target size of an HTML report, in network messages. After the important messages, the latest ones are added
/// until the report has this many.
const MESSAGES_MAX: usize = 3_000;

/// The number of network messages before the violation that are described and considered for the report. Older ones
/// are ignored.
const CANDIDATES_MAX: usize = 60_000;

/// The number of undelivered (lost, reset or still blocked) network messages that a report's initial view shows. They
/// are the most recent ones that are related to the violation.
const UNDELIVERED_HIGHLIGHTED: usize = 4;

/// The number of final network messages that a report's initial view shows for each client operation that the violation
/// involves.
const HIGHLIGHTED_PER_OPERATION: usize = 4;

/// A network message that is recent enough to be considered for the report, with its description.
pub(super) struct Candidate<'a> {
    pub(super) message: &'a RecordedMessage,
    description: String,
    /// Whether the message is about the violation's objects, or belongs to one of its client operations. Always true if
    /// the violation is about no particular object.
    is_related: bool,
}

impl<'a> Candidate<'a> {
    /// Formats a network message's description, and decides whether the message is related to the violation.
    fn new(message: &'a RecordedMessage, scope: &ViolationScope) -> Self {
        let mut description = (message.describe)();
        let mentions_object = |text: &str| scope.objects.iter().any(|name| mentions(text, name));
        let is_related = scope.objects.is_empty()
            || mentions_object(&description)
            || scope.operations.iter().any(|operation| operation.includes(message));

        // One frame may carry a batch of messages about different objects. Show only the relevant ones.
        let (relevant, others): (Vec<&str>, Vec<&str>) =
            description.split("; ").partition(|part| mentions_object(part));
        if !relevant.is_empty() && !others.is_empty() {
            description = format!("{}; and {} more", relevant.join("; "), others.len());
        }
        Self { message, description, is_related }
    }

    /// Converts the message to report data. `is_highlighted` says whether the report's initial view shows it.
    fn into_report_message(self, is_highlighted: bool) -> Message {
        let message = self.message;
        Message {
            from: message.from,
            to: message.to,
            sent_ns: message.sent.time_ns,
            sent_step: message.sent.step,
            end_ns: message.end.time_ns,
            end_step: message.end.step,
            fate: message.fate,
            text: readable::truncate(self.description, DESCRIPTION_CHARS_MAX),
            matters: is_highlighted,
            related: self.is_related,
        }
    }
}

/// Describes the last network messages before the violation, and returns them in recording order.
pub(super) fn candidates<'a, S: System>(recording: &'a Recording<S>, scope: &ViolationScope) -> Vec<Candidate<'a>> {
    let last_sent = recording.messages.iter().rposition(|message| message.sent.step <= scope.trace_step);
    let end = last_sent.map_or(0, |index| index + 1);
    let start = end.saturating_sub(CANDIDATES_MAX);
    recording.messages[start..end].iter().map(|message| Candidate::new(message, scope)).collect()
}

/// Returns the processes that are closest to the violation: the one where it occurred, and the sender of the last
/// related message that this process received. The result is empty if the violation is not about a single process.
pub(super) fn closest_nodes(scope: &ViolationScope, candidates: &[Candidate<'_>]) -> Vec<NodeId> {
    let Some(node) = scope.node else { return Vec::new() };

    let related = candidates.iter().filter(|candidate| candidate.is_related).map(|candidate| candidate.message);
    let received =
        related.filter(|message| message.to == node && message.end.step <= scope.trace_step && message.has_arrived());
    match received.max_by_key(|message| message.end.step) {
        Some(last_received) => vec![node, last_received.from],
        None => vec![node],
    }
}

/// Chooses the report's network messages: first the highlighted ones, which its initial view shows, then the latest
/// ones that are related to the violation, and then the latest others, until the report is full. Returns them in the
/// order in which they arrived or were lost.
///
/// `highlighted_entries` holds the indices of the recorded events, steps and failpoints in the initial view.
pub(super) fn select<S: System>(
    recording: &Recording<S>,
    candidates: Vec<Candidate<'_>>,
    highlighted_entries: &BTreeSet<usize>,
    scope: &ViolationScope,
    past: &CausalPast,
) -> Vec<Message> {
    let highlighted = choose_highlighted(recording, &candidates, highlighted_entries, scope, past);

    let newest_first = (0..candidates.len()).rev();
    let (related, others): (Vec<usize>, Vec<usize>) = newest_first.partition(|index| candidates[*index].is_related);
    let room = MESSAGES_MAX.saturating_sub(highlighted.len());
    let mut kept = highlighted.clone();
    kept.extend(related.into_iter().chain(others).take(room));

    let mut messages = Vec::with_capacity(kept.len());
    for (index, candidate) in candidates.into_iter().enumerate() {
        if kept.contains(&index) {
            messages.push(candidate.into_report_message(highlighted.contains(&index)));
        }
    }
    messages.sort_by_key(|message| message.end_step);
    messages
}

/// Returns the indices in `candidates` of the messages that the report's initial view shows. These are:
/// * the last undelivered messages that are related to the violation;
/// * the last messages of each client operation that the violation involves;
/// * the last related message that arrived before each of `highlighted_entries`, because it may have caused that event.
fn choose_highlighted<S: System>(
    recording: &Recording<S>,
    candidates: &[Candidate<'_>],
    highlighted_entries: &BTreeSet<usize>,
    scope: &ViolationScope,
    past: &CausalPast,
) -> BTreeSet<usize> {
    let mut undelivered = Vec::new();
    // For each receiver, the related messages in the violation's causal past, keyed by the trace step of their arrival.
    let mut arrivals_by_node = BTreeMap::<NodeId, BTreeMap<u64, usize>>::new();
    for (index, Candidate { message, is_related, .. }) in candidates.iter().enumerate() {
        if !is_related || message.end.time_ns < recording.began_ns {
            continue;
        }
        if !message.has_arrived() {
            undelivered.push(index);
        } else if past.contains(Some(message.to), message.end.step) {
            arrivals_by_node.entry(message.to).or_default().insert(message.end.step, index);
        }
    }

    let mut highlighted: BTreeSet<usize> = undelivered.into_iter().rev().take(UNDELIVERED_HIGHLIGHTED).collect();

    for operation in &scope.operations {
        let newest_first = (0..candidates.len()).rev().filter(|index| operation.includes(candidates[*index].message));
        highlighted.extend(newest_first.take(HIGHLIGHTED_PER_OPERATION));
    }

    // For each highlighted event, find the last message that its process received since its previous highlighted event.
    let mut previous_step_by_node = BTreeMap::<NodeId, u64>::new();
    for position in highlighted_entries {
        let entry = &recording.entries[*position];
        let Some(node) = entry.content.node() else { continue };
        let previous_step = previous_step_by_node.insert(node, entry.at.step).unwrap_or(0);
        if previous_step < entry.at.step
            && let Some(arrivals) = arrivals_by_node.get(&node)
            && let Some((_, index)) = arrivals.range(previous_step..entry.at.step).next_back()
        {
            highlighted.insert(*index);
        }
    }
    highlighted
}
