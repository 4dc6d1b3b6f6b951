//! Keeps all events and network messages of a run in memory, so that an HTML report can be built from them at the end.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    history::{Band, Fate, RunHistory},
    select,
};
use crate::{
    event::{Body, Event, Exit, NodeId, SimulatorEvent},
    plan::{FactSpec, step::describe_step},
    recorder::{Stamp, ViolationRecord},
    system::System,
};

/// A closure that describes a network message's content. It is only called for messages that a report may show.
pub type Describe = Box<dyn Fn() -> String + Send>;

pub use events::MessageEnd;

/// Everything that happened in a run, kept in memory for its HTML report.
pub struct Recording<S: System> {
    /// The name of each process, indexed by its `NodeId`.
    pub(super) node_names: Vec<String>,
    /// The name and fields of each kind of event that processes report.
    pub(super) fact_specs: Arc<[FactSpec]>,
    /// All events, executed steps and fired failpoints, in order. A *position* in the recording is an index into this
    /// list.
    pub(super) entries: Vec<Entry<S>>,
    /// All network messages, in the order in which they were first reported.
    pub(super) messages: Vec<RecordedMessage>,
    /// The messages that a fault delayed, blocked or duplicated, and that may still arrive. Maps each message's number
    /// to its index in `messages`.
    messages_in_flight: BTreeMap<u64, usize>,
    /// The periods during which the plan's lasting faults were active. The period of a fault that is still active ends
    /// at `u64::MAX`.
    fault_bands: Vec<Band>,
    /// The lasting faults that are still active. Maps each one's step index in the plan to its index in `fault_bands`.
    active_faults: BTreeMap<usize, usize>,
    /// The time at which the plan's steps began.
    pub(super) began_ns: u64,
    /// The plan indices of the steps that had no effect, or that only wait or count. They cannot explain a failure.
    pub(crate) idle_steps: BTreeSet<usize>,
    /// The sequence numbers of further facts to highlight.
    pub(crate) rare_facts: BTreeSet<u64>,
    /// The trace step and time of the latest entry.
    latest: Stamp,
}

/// An event, executed step or fired failpoint in a [`Recording`], with the point in the run at which it happened.
pub(super) struct Entry<S: System> {
    pub(super) at: Stamp,
    pub(super) content: EntryContent<S>,
}

/// The thing that happened in one entry of a [`Recording`].
pub(super) enum EntryContent<S: System> {
    Event(Event<S>),
    /// A step was executed. `position` is its index in the plan.
    Step {
        position: usize,
        description: String,
    },
    /// The failpoint named `site` fired in a process.
    Failpoint {
        node: NodeId,
        site: &'static str,
    },
}

impl<S: System> EntryContent<S> {
    /// Returns the process that the entry is about, or `None` for a step or an event about the whole run.
    pub(super) fn node(&self) -> Option<NodeId> {
        match self {
            Self::Event(Event { body: Body::Simulator(event), .. }) if event.concerns_all() => None,
            Self::Event(event) => Some(event.node),
            Self::Failpoint { node, .. } => Some(*node),
            Self::Step { .. } => None,
        }
    }

    /// Returns the entry's event, or `None` if it is a step or a failpoint.
    pub(super) fn as_event(&self) -> Option<&Event<S>> {
        match self {
            Self::Event(event) => Some(event),
            Self::Step { .. } | Self::Failpoint { .. } => None,
        }
    }
}

/// A network message in a [`Recording`]. Its description is only produced on demand.
pub(super) struct RecordedMessage {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) sent: Stamp,
    /// When the message arrived or was lost. While it is in flight, this is when a fault interfered with it.
    pub(super) end: Stamp,
    /// Whether the message arrived, and whether a fault interfered with it.
    pub(super) fate: Fate,
    pub(super) describe: Describe,
}

impl RecordedMessage {
    /// Returns whether the message reached its receiver, possibly late.
    pub(super) fn has_arrived(&self) -> bool {
        !matches!(self.fate, Fate::Stuck | Fate::Lost | Fate::Reset)
    }
}

/// The state of a process that is not running, which the report's diagram shows as a labelled band.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    /// The process shut down cleanly, as the plan asked.
    Stopped,
    /// The process exited, crashed or was killed.
    Down,
    Paused,
}

impl Outage {
    /// Creates the diagram band for a period that `node` spent in this state.
    fn band(self, node: NodeId, from_ns: u64, to_ns: u64) -> Band {
        let label = match self {
            Self::Stopped => "stopped",
            Self::Down => "down",
            Self::Paused => "paused",
        };
        Band { from_ns, to_ns, lanes: vec![node], text: label.to_owned() }
    }
}

impl<S: System> Recording<S> {
    /// Creates an empty recording for a run with these process names, and these kinds of events that processes report.
    pub fn new(node_names: Vec<String>, fact_specs: Arc<[FactSpec]>) -> Self {
        Self {
            node_names,
            fact_specs,
            entries: Vec::new(),
            messages: Vec::new(),
            messages_in_flight: BTreeMap::new(),
            fault_bands: Vec::new(),
            active_faults: BTreeMap::new(),
            began_ns: 0,
            idle_steps: BTreeSet::new(),
            rare_facts: BTreeSet::new(),
            latest: Stamp::default(),
        }
    }

    /// Records the time at which the plan's steps begin.
    pub fn begin(&mut self, now_ns: u64) {
        self.began_ns = now_ns;
    }

    /// Records an event that occurred in the given step of the simulator's trace.
    pub fn event(&mut self, trace_step: u64, event: Event<S>) {
        let at = Stamp { step: trace_step, time_ns: event.time_ns };
        self.push(at, EntryContent::Event(event));
    }

    /// Records that the step at index `position` in the plan is being executed.
    pub fn step(&mut self, now_ns: u64, position: usize, action: &S::Action) {
        let at = Stamp { step: self.latest.step, time_ns: now_ns };
        self.push(at, EntryContent::Step { position, description: describe_step(position, action) });
    }

    /// Records that the step at index `position` started a lasting fault. The diagram shows it as a band. Does nothing
    /// unless that step was recorded.
    pub fn fault_began(&mut self, position: usize, now_ns: u64) {
        let description = self.entries.iter().rev().find_map(|entry| match &entry.content {
            EntryContent::Step { position: step, description } if *step == position => Some(description.clone()),
            _ => None,
        });
        let Some(description) = description else { return };

        // `Action` cannot list the processes that it affects, so look for their quoted names in the printed step.
        let is_affected = |name: &str| description.contains(&format!("\"{name}\""));
        let lanes = (0..).zip(&self.node_names).filter(|(_, name)| is_affected(name)).map(|(lane, _)| lane).collect();

        self.active_faults.insert(position, self.fault_bands.len());
        self.fault_bands.push(Band { from_ns: now_ns, to_ns: u64::MAX, lanes, text: description });
    }

    /// Records that the lasting fault of the step at index `position` ended.
    pub fn fault_ended(&mut self, position: usize, now_ns: u64) {
        if let Some(index) = self.active_faults.remove(&position) {
            self.fault_bands[index].to_ns = now_ns;
        }
    }

    /// Records that the failpoint named `site` fired in a process.
    pub fn failpoint(&mut self, node: NodeId, at: Stamp, site: &'static str) {
        self.push(at, EntryContent::Failpoint { node, site });
    }

    /// Appends an event, step or failpoint to the recording, and remembers `at` as the latest point in the run.
    fn push(&mut self, at: Stamp, content: EntryContent<S>) {
        self.latest = at;
        self.entries.push(Entry { at, content });
    }

    /// Records what happened to the network message with this number.
    ///
    /// If a fault delays, blocks or duplicates a message, a later call with the same number says whether it arrived.
    pub fn message(
        &mut self,
        number: u64,
        (from, to): (NodeId, NodeId),
        (sent, now): (Stamp, Stamp),
        end: MessageEnd,
        describe: Describe,
    ) {
        if let Some(&index) = self.messages_in_flight.get(&number) {
            let message = &mut self.messages[index];
            match end {
                MessageEnd::Delivered if message.fate == Fate::Stuck => message.fate = Fate::Held,
                MessageEnd::Delivered => {}
                MessageEnd::Dropped | MessageEnd::Reset => message.fate = Fate::Lost,
                // The message is still in flight, and keeps the fate that the first fault gave it.
                MessageEnd::Stalled | MessageEnd::Delayed | MessageEnd::Duplicated => return,
            }
            message.end = now;
            self.messages_in_flight.remove(&number);
            return;
        }

        let fate = match end {
            MessageEnd::Delivered => Fate::Arrived,
            MessageEnd::Dropped => Fate::Lost,
            MessageEnd::Reset => Fate::Reset,
            MessageEnd::Stalled => Fate::Stuck,
            MessageEnd::Delayed => Fate::Delayed,
            MessageEnd::Duplicated => Fate::Duplicate,
        };
        if matches!(fate, Fate::Stuck | Fate::Delayed | Fate::Duplicate) {
            self.messages_in_flight.insert(number, self.messages.len());
        }
        self.messages.push(RecordedMessage { from, to, sent, end: now, fate, describe });
    }

    /// Reduces the recording to the part that explains how the run ended. `state` is the system's final run state.
    pub fn history(self, violation: Option<&ViolationRecord>, state: &S::State) -> RunHistory {
        let end_ns = violation.map_or(self.latest.time_ns, |record| record.time_ns);
        select::history(&self, violation, state, end_ns)
    }

    /// Returns the index in `entries` of the event with this sequence number.
    pub(super) fn find_event(&self, seq: u64) -> Option<usize> {
        self.entries.iter().rposition(|entry| matches!(&entry.content, EntryContent::Event(event) if event.seq == seq))
    }

    /// Returns all periods to show as bands in the diagram, ordered by their start: the lasting faults of steps, and
    /// the times when a process was down or paused. They are cut off at `end_ns`.
    pub(super) fn bands(&self, end_ns: u64) -> Vec<Band> {
        let mut bands = self.fault_bands.clone();
        bands.extend(self.outage_bands(end_ns));

        for band in &mut bands {
            band.to_ns = band.to_ns.min(end_ns);
        }
        bands.retain(|band| band.from_ns < band.to_ns);
        bands.sort_by_key(|band| band.from_ns);
        bands
    }

    /// Returns a diagram band for each period during which a process was stopped, down or paused. A period that is
    /// still open lasts until `end_ns`.
    fn outage_bands(&self, end_ns: u64) -> Vec<Band> {
        let mut bands = Vec::new();
        // For each process that is not running, its state and the time since when it has been in that state.
        let mut ongoing = BTreeMap::<NodeId, (Outage, u64)>::new();
        for entry in &self.entries {
            let EntryContent::Event(Event { node, body: Body::Simulator(event), time_ns, .. }) = &entry.content else {
                continue;
            };
            let new_outage = match event {
                SimulatorEvent::ProcessExited { cause: Exit::Stopped } => Some(Outage::Stopped),
                SimulatorEvent::ProcessExited { .. } => Some(Outage::Down),
                SimulatorEvent::Paused {} => Some(Outage::Paused),
                SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::Resumed {} => None,
                _ => continue,
            };
            if let Some((outage, from_ns)) = ongoing.remove(node) {
                bands.push(outage.band(*node, from_ns, *time_ns));
            }
            if let Some(outage) = new_outage {
                ongoing.insert(*node, (outage, *time_ns));
            }
        }

        for (node, (outage, from_ns)) in ongoing {
            // A process that was stopped and never restarted had finished its work, so it needs no band.
            if outage != Outage::Stopped {
                bands.push(outage.band(node, from_ns, end_ns));
            }
        }
        bands
    }
}
