//! A ring buffer with the last events of a run. The events are stored as values, and only formatted at the end.

use std::sync::Arc;

use crate::{
    event::{Event, readable},
    plan::FactSpec,
    system::System,
};

/// The number of most recent events that the ring buffer keeps.
const CAPACITY: usize = 30;

/// The number of characters after which an event's description is truncated.
const DESCRIPTION_CHARS_MAX: usize = 220;

/// A ring buffer with the last events of a run, which are shown to the user if it fails.
pub(super) struct RecentEvents<S: System> {
    /// The name of each process, indexed by its `NodeId`.
    node_names: Vec<String>,
    /// The name and fields of each kind of event that processes report.
    fact_specs: Arc<[FactSpec]>,
    /// The events, each with the number of its step in the simulator's trace.
    events: Vec<(u64, Event<S>)>,
    /// The index of the oldest event in `events`, which is the next to be overwritten once the buffer is full.
    oldest: usize,
}

impl<S: System> RecentEvents<S> {
    pub(super) fn new(node_names: Vec<String>, fact_specs: Arc<[FactSpec]>) -> Self {
        Self { node_names, fact_specs, events: Vec::with_capacity(CAPACITY), oldest: 0 }
    }

    /// Adds an event. If the buffer is full, it replaces the oldest one.
    pub(super) fn push(&mut self, trace_step: u64, event: Event<S>) {
        if self.events.len() < CAPACITY {
            self.events.push((trace_step, event));
        } else {
            // Events are large and frequent, so overwrite in place. That moves each event only once.
            self.events[self.oldest] = (trace_step, event);
            self.oldest = (self.oldest + 1) % CAPACITY;
        }
    }

    /// Formats the events, oldest first. As everywhere in reports, times are relative to `began_ns`, when the plan's
    /// steps began.
    pub(super) fn lines(&self, state: &S::State, began_ns: u64) -> Vec<String> {
        let (newer, older) = self.events.split_at(self.oldest);
        let events = older.iter().chain(newer);
        events.map(|(trace_step, event)| self.format_line(*trace_step, event, state, began_ns)).collect()
    }

    /// Formats one event as `#812 1.250000s store-1: description`. The time is negative if it is before `began_ns`.
    fn format_line(&self, trace_step: u64, event: &Event<S>, state: &S::State, began_ns: u64) -> String {
        let sign = if event.time_ns < began_ns { "-" } else { "" };
        let offset_ns = event.time_ns.abs_diff(began_ns);
        let secs = offset_ns / 1_000_000_000;
        let micros = offset_ns % 1_000_000_000 / 1_000;

        let node = self.node_names.get(usize::from(event.node)).map_or("simulator", String::as_str);
        let is_short = false;
        let description = readable::describe(&event.body, &self.fact_specs, state, is_short);
        let description = readable::truncate(description, DESCRIPTION_CHARS_MAX);
        format!("#{trace_step} {sign}{secs}.{micros:06}s {node}: {description}")
    }
}
