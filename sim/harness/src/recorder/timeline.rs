//! A short timeline of a run: the plan's steps as they took effect, and the facts that matter most.
//!
//! The system names these facts in [`System::timeline_facts`]. The recorder keeps the entries as
//! values, and makes text only when a checker has reported a violation. Of a long run it keeps the
//! end.

use std::{collections::VecDeque, sync::Arc};

use super::ViolationRecord;
use crate::{
    event::{Body, Event, SimulatorEvent, readable},
    plan::{Action as _, FactSpec},
    system::System,
};

/// The number of entries that are kept.
const LENGTH: usize = 40;

/// The length at which a line is cut.
const WIDTH: usize = 150;

pub(super) struct Timeline<S: System> {
    nodes: Vec<String>,
    facts: Arc<[FactSpec]>,
    /// Whether a kind of fact is shown, by its position in `facts`.
    is_shown: Vec<bool>,
    /// When the steps of the plan began. Earlier events are not kept.
    pub(super) began_ns: Option<u64>,
    entries: VecDeque<(u64, Entry<S>)>,
    left_out: u64,
}

enum Entry<S: System> {
    Step(usize, S::Action),
    Event(Event<S>),
}

impl<S: System> Timeline<S> {
    pub(super) fn new(nodes: Vec<String>, facts: Arc<[FactSpec]>) -> Self {
        let is_shown = facts.iter().map(|fact| S::timeline_facts().contains(&fact.name)).collect();
        Self { nodes, facts, is_shown, began_ns: None, entries: VecDeque::new(), left_out: 0 }
    }

    /// Adds a step of the plan that takes effect.
    pub(super) fn step(&mut self, time_ns: u64, position: usize, action: &S::Action) {
        self.keep(time_ns, Entry::Step(position, action.clone()));
    }

    /// Takes a step out again.
    pub(super) fn forget_step(&mut self, position: usize) {
        self.entries.retain(|(_, entry)| !matches!(entry, Entry::Step(known, _) if *known == position));
    }

    /// Adds an event if the timeline shows its kind, or if a step waited for it.
    #[inline]
    pub(super) fn on(&mut self, event: &Event<S>, is_awaited: bool) {
        let is_shown = match &event.body {
            Body::Node(fact) => is_awaited || self.is_shown[S::fact_index(fact)],
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. }) => {
                self.nodes.get(usize::from(event.node)).is_some_and(|name| !name.starts_with("client-"))
            }
            Body::Simulator(SimulatorEvent::Healed {}) => true,
            Body::Simulator(_) => is_awaited,
            Body::Client(_) => false,
        };
        if is_shown {
            self.keep(event.time_ns, Entry::Event(event.clone()));
        }
    }

    fn keep(&mut self, time_ns: u64, entry: Entry<S>) {
        if self.began_ns.is_none() {
            return;
        }
        if self.entries.len() == LENGTH {
            self.entries.pop_front();
            self.left_out += 1;
        }
        self.entries.push_back((time_ns, entry));
    }

    /// The timeline as text. The last line is the violation.
    pub(super) fn lines(&self, record: &ViolationRecord, state: &S::State) -> Vec<String> {
        let left_out = (self.left_out > 0).then(|| format!("{} earlier lines are left out", self.left_out));
        let entries = self.entries.iter().map(|(time_ns, entry)| self.line(*time_ns, &self.text(entry, state)));
        let ViolationRecord { violation, time_ns, .. } = record;
        let end = self.line(*time_ns, &format!("{}: {}", violation.check, violation.headline()));
        left_out.into_iter().chain(entries).chain([end]).collect()
    }

    fn line(&self, time_ns: u64, text: &str) -> String {
        let millis = time_ns.saturating_sub(self.began_ns.unwrap_or_default()) / 1_000_000;
        let mut line = format!("{:>4}.{:03}s  {text}", millis / 1_000, millis % 1_000);
        if let Some((cut, _)) = line.char_indices().nth(WIDTH) {
            line.truncate(cut);
            line.push('…');
        }
        line
    }

    fn text(&self, entry: &Entry<S>, state: &S::State) -> String {
        let event = match entry {
            Entry::Step(position, action) => {
                let mut text = format!("step {}: {}", position + 1, action.kind());
                action.write(&mut text);
                return text;
            }
            Entry::Event(event) => event,
        };
        let node = self.nodes.get(usize::from(event.node)).map_or("simulator", String::as_str);
        let (words, concerns_all) = match &event.body {
            Body::Simulator(event) => (event.in_words(), event.concerns_all()),
            _ => (None, false),
        };
        match words {
            Some(words) if concerns_all => words,
            Some(words) => format!("{node} {words}"),
            None => format!("{node}: {}", readable::event(&event.body, &self.facts, state, true)),
        }
    }
}
