//! Triggers: events that a run must reach to prove anything.
//!
//! A trigger is the name of a fact, of a pattern of several events, or of a coverage mark in the
//! code. It shows that the run reached a dangerous state, not that the system failed. A correct
//! system reaches it too.
//!
//! A trigger can demand an order, as in `snapshot-sent then merge-prepared`, and a process, as in `elected on store-1`.
//! Only events since the beginning of the steps count, because the start of a cluster has elections and snapshots of
//! its own.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    event::{Body, Event, NodeId, SimulatorEvent},
    plan::FactSpec,
    system::System,
};

/// Recognises a pattern of several events.
pub trait EventPattern<S: System>: Send {
    /// Processes an event. Returns true each time the pattern is complete.
    fn on(&mut self, event: &Event<S>) -> bool;
}

/// One row of the table of patterns.
pub struct PatternSpec<S: System> {
    /// The name in plans.
    pub name: &'static str,
    /// The meaning, in one sentence.
    pub doc: &'static str,
    /// Creates the pattern's state for one run.
    pub make: fn() -> Box<dyn EventPattern<S>>,
}

/// The word between the parts of a trigger that demands an order.
const THEN: &str = "then";

/// Returns the names in a trigger, in the order that it demands.
pub(crate) fn parts(trigger: &str) -> Vec<String> {
    let words: Vec<&str> = trigger.split_whitespace().collect();
    words.split(|word| *word == THEN).map(|name| name.join(" ")).collect()
}

/// The text between a fact and the process that must report it.
pub(crate) const ON: &str = " on ";

/// A process that reports nothing.
const NOBODY: NodeId = NodeId::MAX;

/// Splits one part of a trigger into its name and the process that it demands.
pub(crate) fn name_and_node(part: &str) -> (&str, Option<&str>) {
    part.split_once(ON).map_or((part, None), |(name, node)| (name, Some(node)))
}

/// The triggers of one plan.
pub struct Triggers<S: System> {
    watched: Vec<Watched<S>>,
}

struct Watched<S: System> {
    name: String,
    count: u64,
    /// The events that must come before the last one.
    before: Vec<Watch<S>>,
    /// The number of those that have come in their order.
    seen: usize,
    last: Watch<S>,
    /// The hits that the last part had when it began to count, if it is a coverage mark.
    earlier_hits: Option<u64>,
}

enum Watch<S: System> {
    Pattern(Box<dyn EventPattern<S>>),
    /// A fact, by its position in the list of facts, and the process that must report it.
    Fact(usize, Option<NodeId>),
    /// A coverage mark. It is no event, so the processes count it.
    Mark(String),
}

impl<S: System> Watch<S> {
    fn new(part: String, facts: &[FactSpec], nodes: &[String]) -> Self {
        if let Some(spec) = S::patterns().iter().find(|spec| spec.name == part) {
            return Self::Pattern((spec.make)());
        }
        let (name, node) = name_and_node(&part);
        let number = |node| nodes.iter().position(|own| own == node).map_or(NOBODY, |at| at as NodeId);
        match facts.iter().position(|fact| fact.name == name) {
            Some(index) => Self::Fact(index, node.map(number)),
            None => Self::Mark(part),
        }
    }

    #[inline]
    fn matches(&mut self, event: &Event<S>) -> bool {
        match (self, &event.body) {
            (Self::Pattern(pattern), _) => pattern.on(event),
            (Self::Fact(index, node), Body::Node(fact)) => {
                *index == S::fact_index(fact) && node.is_none_or(|node| node == event.node)
            }
            // A plan names a process to describe its incident. What happens during the recovery is not part of that.
            (Self::Fact(_, Some(node)), Body::Simulator(SimulatorEvent::Healed {})) => {
                *node = NOBODY;
                false
            }
            (Self::Fact(..) | Self::Mark(_), _) => false,
        }
    }
}

impl<S: System> Watched<S> {
    #[inline]
    fn is_reached(&mut self, event: &Event<S>) -> bool {
        let next = self.seen;
        // Patterns need all events, even before it is their turn.
        for (position, watch) in self.before.iter_mut().enumerate() {
            self.seen += usize::from(watch.matches(event) && position == next);
        }
        self.last.matches(event) && next == self.before.len()
    }
}

impl<S: System> Triggers<S> {
    /// Watches triggers. Each name is a pattern of the system's table, a fact or a coverage mark.
    pub fn new(names: &[String], facts: &[FactSpec]) -> Self {
        Self::among(names, facts, &[])
    }

    /// Watches triggers that may name one of these processes.
    pub(crate) fn among(names: &[String], facts: &[FactSpec], nodes: &[String]) -> Self {
        let watch = |name: &String| {
            let mut before: Vec<_> = parts(name).into_iter().map(|part| Watch::new(part, facts, nodes)).collect();
            let last = before.pop().expect("every text has a part");
            let earlier_hits = before.is_empty().then_some(0);
            Watched { name: name.clone(), count: 0, before, seen: 0, last, earlier_hits }
        };
        Self { watched: names.iter().map(watch).collect() }
    }

    /// Forgets all that the run has reached before its steps.
    pub(crate) fn begin(&mut self, hits: &dyn Fn(&str) -> u64) {
        for watched in &mut self.watched {
            (watched.count, watched.seen, watched.earlier_hits) = (0, 0, None);
        }
        self.begin_marks(hits);
    }

    /// Lets the coverage marks count whose turn has come. `hits` returns the present hits of a mark.
    #[inline]
    pub(crate) fn begin_marks(&mut self, hits: &dyn Fn(&str) -> u64) {
        for watched in &mut self.watched {
            if let (Watch::Mark(name), None) = (&watched.last, watched.earlier_hits) {
                watched.earlier_hits = (watched.seen == watched.before.len()).then(|| hits(name));
            }
        }
    }

    /// Counts the triggers that this event reaches.
    #[inline]
    pub fn on(&mut self, event: &Event<S>) {
        for watched in &mut self.watched {
            watched.count += u64::from(watched.is_reached(event));
        }
    }

    /// Returns for each trigger the last event that reaches it, of those that `counts` accepts. An
    /// event is named by its position.
    pub(crate) fn last_reached<'a>(
        mut self,
        events: impl Iterator<Item = (usize, &'a Event<S>)>,
        counts: impl Fn(usize) -> bool,
    ) -> BTreeSet<usize> {
        let mut last = vec![None; self.watched.len()];
        for (position, event) in events {
            for (watched, last) in self.watched.iter_mut().zip(&mut last) {
                if watched.is_reached(event) && counts(position) {
                    *last = Some(position);
                }
            }
        }
        last.into_iter().flatten().collect()
    }

    /// How often the run reached each trigger. `points` has the hits of coverage marks.
    pub fn counts(&self, points: &BTreeMap<String, u64>) -> Vec<(String, u64)> {
        let count = |watched: &Watched<S>| match &watched.last {
            Watch::Mark(name) => {
                points.get(name).zip(watched.earlier_hits).map_or(0, |(all, earlier)| all.saturating_sub(earlier))
            }
            Watch::Pattern(_) | Watch::Fact(..) => watched.count,
        };
        self.watched.iter().map(|watched| (watched.name.clone(), count(watched))).collect()
    }
}
