//! Pairs each client request in a recording with its response, so that a report can show the two as one operation.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::recording::{EntryContent, RecordedMessage, Recording};
use crate::{
    event::{Body, Event, NodeId},
    recorder::Stamp,
    system::{ClientEvent as _, System},
};

/// A completed client operation in a recording: a request event and its response event.
#[derive(Clone)]
pub(super) struct Operation {
    /// The client that sent the request.
    client: NodeId,
    /// The index of the request among the recording's entries.
    pub(super) request_position: usize,
    /// The index of the response among the recording's entries.
    pub(super) response_position: usize,
    /// The steps of the simulator's trace (not of the plan) from the request to the response.
    trace_steps: RangeInclusive<u64>,
    /// The times from the request to the response.
    times_ns: RangeInclusive<u64>,
}

impl Operation {
    /// Returns whether a network message belongs to this operation: its client sent or received the message between
    /// the request and the response.
    pub(super) fn includes(&self, message: &RecordedMessage) -> bool {
        // Neither measure is precise enough alone. With installed programs, many messages share a trace step. In
        // simulated Rust systems, many share a time.
        let is_during = |at: Stamp| self.trace_steps.contains(&at.step) && self.times_ns.contains(&at.time_ns);
        (message.from == self.client && is_during(message.sent))
            || (message.to == self.client && is_during(message.end))
    }
}

/// Returns all client operations in the recording that got a response, keyed by the index of the response's entry.
pub(super) fn completed<S: System>(recording: &Recording<S>) -> BTreeMap<usize, Operation> {
    let mut pending_requests = BTreeMap::new();
    let mut operations = BTreeMap::new();
    for (position, entry) in recording.entries.iter().enumerate() {
        let EntryContent::Event(Event { node, body: Body::Client(event), .. }) = &entry.content else { continue };
        if let Some((number, _)) = event.begins() {
            pending_requests.insert(number, position);
        } else if let Some((number, _)) = event.ends()
            && let Some(request_position) = pending_requests.remove(&number)
        {
            let requested = recording.entries[request_position].at;
            let operation = Operation {
                client: *node,
                request_position,
                response_position: position,
                trace_steps: requested.step..=entry.at.step,
                times_ns: requested.time_ns..=entry.at.time_ns,
            };
            operations.insert(position, operation);
        }
    }
    operations
}
