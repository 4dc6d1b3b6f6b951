//! Works out which events of a run can have influenced its violation.
//!
//! An event is in the violation's *causal past* if a chain of network messages, and of events within one process, leads
//! from it to the violation. This is Lamport's happened-before relation.

use std::cmp::Reverse;

use super::messages::Candidate;
use crate::{
    account::{
        recording::{RecordedMessage, Recording},
        scope::ViolationScope,
    },
    event::NodeId,
    system::System,
};

/// The events that can have influenced a violation, because a chain of network messages leads from them to it.
pub(super) struct CausalPast {
    /// For each process, the last trace step whose events can have influenced the violation.
    last_step_by_node: Vec<u64>,
}

impl CausalPast {
    /// Follows the delivered `messages` backwards from the violation. If the violation is not about a single process,
    /// everything before it counts as its past.
    pub(super) fn new<S: System>(recording: &Recording<S>, scope: &ViolationScope, messages: &[Candidate<'_>]) -> Self {
        let mut last_step_by_node = vec![0; recording.node_names.len()];
        match scope.node {
            Some(node) => last_step_by_node[usize::from(node)] = scope.trace_step,
            None => last_step_by_node.fill(scope.trace_step),
        }

        // Visit the latest arrivals first. A message matters only if its receiver later sent another one that matters.
        // That later message arrived later, too, so it was already visited, and a single pass is enough.
        let mut arrived: Vec<&RecordedMessage> =
            messages.iter().map(|candidate| candidate.message).filter(|message| message.has_arrived()).collect();
        arrived.sort_by_key(|message| Reverse(message.end.step));
        for message in arrived {
            if message.end.step <= last_step_by_node[usize::from(message.to)] {
                let sender_last_step = &mut last_step_by_node[usize::from(message.from)];
                *sender_last_step = (*sender_last_step).max(message.sent.step);
            }
        }
        Self { last_step_by_node }
    }

    /// Returns whether something that happened in process `node` at `trace_step` can have influenced the violation. If
    /// `node` is `None`, as for a step of the plan, the result is always `true`.
    pub(super) fn contains(&self, node: Option<NodeId>, trace_step: u64) -> bool {
        let Some(node) = node else { return true };
        self.last_step_by_node.get(usize::from(node)).is_some_and(|last_step| trace_step <= *last_step)
    }
}
