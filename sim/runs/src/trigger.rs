//! Triggers: events that a run must reach to count as a pass.
//!
//! A trigger shows that the run reached the dangerous state that its plan is meant to test. It does not mean that the
//! system failed, because a correct system reaches it too. A trigger names one of three things:
//! * a fact, which is an event that a process reports about itself;
//! * a pattern of several events, from [`System::patterns`];
//! * a coverage mark, which is a named place in the system's code.
//!
//! A trigger can also require an order, as in `snapshot-sent then merge-prepared`, or a particular process, as in
//! `elected on store-1`. Only events after the plan's steps begin count, because a starting cluster has elections and
//! snapshots of its own.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    event::{Body, Event, NodeId, SimulatorEvent},
    plan::FactSpec,
    system::System,
};

/// A state machine that recognises a pattern of several events, for use as a trigger.
pub trait EventPattern<S: System>: Send {
    /// Processes an event. Returns `true` each time the pattern is completed.
    fn on(&mut self, event: &Event<S>) -> bool;
}

/// Describes a pattern of events that plans can use as a trigger. [`System::patterns`] lists these.
pub struct PatternSpec<S: System> {
    /// The pattern's name in plans.
    pub name: &'static str,
    /// A one-sentence description.
    pub doc: &'static str,
    /// Creates the pattern's state for one run.
    pub make: fn() -> Box<dyn EventPattern<S>>,
}

/// The keyword between the parts of a trigger that must occur in order, as in `snapshot-sent then merge-prepared`.
const THEN: &str = "then";

/// Splits a trigger (the events that a run must reach), such as `snapshot-sent then merge-prepared`, at the keyword
/// `then`, and returns its parts in the order in which they must occur.
pub(crate) fn parts(trigger: &str) -> Vec<String> {
    let words: Vec<&str> = trigger.split_whitespace().collect();
    words.split(|word| *word == THEN).map(|name| name.join(" ")).collect()
}

/// The separator between an event's name and the process that must report it, as in the trigger `elected on store-1`.
pub(crate) const ON: &str = " on ";

/// A process id that no event has. A trigger that requires this process never matches.
const NO_PROCESS: NodeId = NodeId::MAX;

/// Splits one part of a trigger, such as `elected on store-1`, into the name and the required process, if any.
pub(crate) fn name_and_node(part: &str) -> (&str, Option<&str>) {
    part.split_once(ON).map_or((part, None), |(name, node)| (name, Some(node)))
}

/// Counts how many times a run reaches each of its plan's triggers, which are the events that it must reach to count as
/// a pass.
pub struct Triggers<S: System> {
    /// The progress of each trigger, in plan order.
    states: Vec<TriggerState<S>>,
}

/// The progress of one trigger (an event, or a sequence such as `a then b`, that a run must reach) during a run.
struct TriggerState<S: System> {
    /// The whole trigger, as the plan spells it.
    name: String,
    /// How many times the trigger was reached. This stays 0 if `last` is a coverage mark (a named place in the code),
    /// because the processes count its hits themselves.
    count: u64,
    /// The parts that must match, in order, before `last` counts.
    prerequisites: Vec<Matcher<S>>,
    /// How many of the `prerequisites` have matched so far.
    matched: usize,
    /// The final part. Once the prerequisites are met, each of its matches counts as reaching the trigger.
    last: Matcher<S>,
    /// If `last` is a coverage mark, its hit count at the time when the prerequisites were met. Only later hits count.
    /// `None` until then.
    earlier_hits: Option<u64>,
}

/// Recognises one part of a trigger, such as `snapshot-sent` in `snapshot-sent then merge-prepared`.
enum Matcher<S: System> {
    /// A pattern of several events, which the system defines.
    Pattern(Box<dyn EventPattern<S>>),
    /// A fact, by its index in [`System::facts`], and the process that must report it, if the trigger names one.
    Fact(usize, Option<NodeId>),
    /// A coverage mark: a named place in the system's code. Reaching it produces no event, so the processes count its
    /// hits themselves.
    Mark(String),
}

impl<S: System> Matcher<S> {
    /// Creates the matcher for one part of a trigger, such as `elected on store-1`. The name is looked up among the
    /// system's event patterns, and then in `facts`, the events that processes report. Any other name is taken to be a
    /// coverage mark (a named place in the code).
    fn new(part: String, facts: &[FactSpec], nodes: &[String]) -> Self {
        if let Some(spec) = S::patterns().iter().find(|spec| spec.name == part) {
            return Self::Pattern((spec.make)());
        }
        let (name, node) = name_and_node(&part);
        let node_id = |node| nodes.iter().position(|name| name == node).map_or(NO_PROCESS, |index| index as NodeId);
        match facts.iter().position(|fact| fact.name == name) {
            Some(index) => Self::Fact(index, node.map(node_id)),
            None => Self::Mark(part),
        }
    }

    /// Whether `event` completes this part of the trigger. A coverage mark (a named place in the code) produces no
    /// events, so it never matches.
    #[inline]
    fn matches(&mut self, event: &Event<S>) -> bool {
        match (self, &event.body) {
            (Self::Pattern(pattern), _) => pattern.on(event),
            (Self::Fact(index, node), Body::Node(fact)) => {
                *index == S::fact_index(fact) && node.is_none_or(|node| node == event.node)
            }
            // A trigger that names a process describes the incident, not the recovery. So it stops matching once all
            // faults have ended.
            (Self::Fact(_, Some(node)), Body::Simulator(SimulatorEvent::Healed {})) => {
                *node = NO_PROCESS;
                false
            }
            (Self::Fact(..) | Self::Mark(_), _) => false,
        }
    }
}

impl<S: System> TriggerState<S> {
    /// Feeds an event to all parts of the trigger. Returns `true` if it matches the last part, and earlier events
    /// already matched all prerequisites.
    #[inline]
    fn advance(&mut self, event: &Event<S>) -> bool {
        let matched_before = self.matched;
        // Patterns keep state, so every matcher must see every event, even if its part is not the next one.
        for (position, matcher) in self.prerequisites.iter_mut().enumerate() {
            if matcher.matches(event) && position == matched_before {
                self.matched += 1;
            }
        }
        self.last.matches(event) && matched_before == self.prerequisites.len()
    }
}

impl<S: System> Triggers<S> {
    /// Starts counting the triggers in `names`, each of which refers to patterns, facts or coverage marks. This
    /// constructor knows no process names, so a trigger that requires a particular process never matches.
    pub fn new(names: &[String], facts: &[FactSpec]) -> Self {
        Self::with_processes(names, facts, &[])
    }

    /// Starts counting the triggers in `names`. They may require one of the processes in `nodes`, as the trigger
    /// `elected on store-1` does.
    pub(crate) fn with_processes(names: &[String], facts: &[FactSpec], nodes: &[String]) -> Self {
        let new_state = |name: &String| {
            let mut prerequisites: Vec<_> =
                parts(name).into_iter().map(|part| Matcher::new(part, facts, nodes)).collect();
            let last = prerequisites.pop().expect("every text has a part");
            // Without prerequisites, every hit of a coverage mark counts.
            let earlier_hits = if prerequisites.is_empty() { Some(0) } else { None };
            TriggerState { name: name.clone(), count: 0, prerequisites, matched: 0, last, earlier_hits }
        };
        Self { states: names.iter().map(new_state).collect() }
    }

    /// Resets all progress when the plan's steps begin, so that the cluster's startup does not count. `hits` returns
    /// the current hit count of a coverage mark.
    pub(crate) fn begin(&mut self, hits: &dyn Fn(&str) -> u64) {
        for trigger in &mut self.states {
            trigger.count = 0;
            trigger.matched = 0;
            trigger.earlier_hits = None;
        }
        self.start_counting_marks(hits);
    }

    /// Handles the triggers that end in a coverage mark (a named place in the code). Once all earlier parts of such a
    /// trigger have matched, this saves the mark's hit count, so that only later hits count. `hits` returns the current
    /// hit count of a mark. Call this after each event.
    #[inline]
    pub(crate) fn start_counting_marks(&mut self, hits: &dyn Fn(&str) -> u64) {
        for trigger in &mut self.states {
            if let (Matcher::Mark(name), None) = (&trigger.last, trigger.earlier_hits)
                && trigger.matched == trigger.prerequisites.len()
            {
                trigger.earlier_hits = Some(hits(name));
            }
        }
    }

    /// Counts the triggers that this event completes.
    #[inline]
    pub fn on(&mut self, event: &Event<S>) {
        for trigger in &mut self.states {
            if trigger.advance(event) {
                trigger.count += 1;
            }
        }
    }

    /// Replays `events`, and returns the position of the last event that completed each trigger. Only positions that
    /// `is_eligible` accepts are considered.
    pub(crate) fn last_reached<'a>(
        mut self,
        events: impl Iterator<Item = (usize, &'a Event<S>)>,
        is_eligible: impl Fn(usize) -> bool,
    ) -> BTreeSet<usize> {
        let mut last = vec![None; self.states.len()];
        for (position, event) in events {
            for (trigger, last) in self.states.iter_mut().zip(&mut last) {
                if trigger.advance(event) && is_eligible(position) {
                    *last = Some(position);
                }
            }
        }
        last.into_iter().flatten().collect()
    }

    /// Returns each trigger with the number of times that the run reached it. `points` holds the total hit counts of
    /// the coverage marks.
    pub fn counts(&self, points: &BTreeMap<String, u64>) -> Vec<(String, u64)> {
        let count = |trigger: &TriggerState<S>| match &trigger.last {
            Matcher::Mark(name) => match (points.get(name), trigger.earlier_hits) {
                (Some(total_hits), Some(earlier_hits)) => total_hits.saturating_sub(earlier_hits),
                _ => 0,
            },
            Matcher::Pattern(_) | Matcher::Fact(..) => trigger.count,
        };
        self.states.iter().map(|trigger| (trigger.name.clone(), count(trigger))).collect()
    }
}
