//! The last events of a run. They become text only when a report needs them.

use std::sync::Arc;

use crate::{
    event::{Event, readable},
    plan::FactSpec,
    system::System,
};

/// The number of events that are kept.
const LENGTH: usize = 30;

/// The length at which the text of an event is cut.
const WIDTH: usize = 220;

pub(super) struct LogRing<S: System> {
    nodes: Vec<String>,
    facts: Arc<[FactSpec]>,
    events: Vec<(u64, Event<S>)>,
    /// The position of the oldest event, once the ring is full.
    first: usize,
}

impl<S: System> LogRing<S> {
    pub(super) fn new(nodes: Vec<String>, facts: Arc<[FactSpec]>) -> Self {
        Self { nodes, facts, events: Vec::with_capacity(LENGTH), first: 0 }
    }

    pub(super) fn push(&mut self, step: u64, event: Event<S>) {
        if self.events.len() < LENGTH {
            return self.events.push((step, event));
        }
        // Events are large and frequent, so each one is moved only once.
        self.events[self.first] = (step, event);
        self.first = (self.first + 1) % LENGTH;
    }

    /// The events as text. Like all times of a report, theirs count from the first step of the plan.
    pub(super) fn lines(&self, state: &S::State, began_ns: u64) -> Vec<String> {
        let (newer, older) = self.events.split_at(self.first);
        older.iter().chain(newer).map(|(step, event)| self.line(*step, event, state, began_ns)).collect()
    }

    fn line(&self, step: u64, event: &Event<S>, state: &S::State, began_ns: u64) -> String {
        let node = self.nodes.get(usize::from(event.node)).map_or("simulator", String::as_str);
        let (sign, since_ns) = (if event.time_ns < began_ns { "-" } else { "" }, event.time_ns.abs_diff(began_ns));
        let (secs, micros) = (since_ns / 1_000_000_000, since_ns % 1_000_000_000 / 1_000);
        let mut text = readable::sentence(&event.body, &self.facts, state, false);
        if let Some((cut, _)) = text.char_indices().nth(WIDTH) {
            text.truncate(cut);
            text.push('…');
        }
        format!("#{step} {sign}{secs}.{micros:06}s {node}: {text}")
    }
}
