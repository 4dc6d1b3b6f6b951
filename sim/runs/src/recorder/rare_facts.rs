//! Finds the facts that a report should show although the system does not list them: the one that caused the
//! violation, and the latest ones of rare kinds. A bug mostly needs a rare transition, such as an installed snapshot.

use std::cmp::Reverse;

use crate::{
    check::Violation,
    event::{Body, Event},
    system::System,
};

/// A kind is rare if it has at most this many facts, or at most one in [`RARE_ONE_IN`].
const RARE_COUNT_MAX: u64 = 3;
const RARE_ONE_IN: u64 = 20;

/// The most facts that a report adds.
const SHOWN_MAX: usize = 6;

/// The latest fact of each kind in each process.
pub(super) struct RareFacts<S: System> {
    counts: Vec<u64>,
    /// Indexed by the process, and then by the kind.
    latest: Vec<Option<Event<S>>>,
}

impl<S: System> RareFacts<S> {
    pub(super) fn new(processes: usize, kinds: usize) -> Self {
        let slots = if S::SHOWS_RARE_FACTS { processes * kinds } else { 0 };
        Self { counts: vec![0; kinds], latest: std::iter::repeat_with(|| None).take(slots).collect() }
    }

    #[inline]
    pub(super) fn on_event(&mut self, event: &Event<S>) {
        if S::SHOWS_RARE_FACTS
            && let Body::Node(fact) = &event.body
        {
            let kind = S::fact_index(fact);
            self.counts[kind] += 1;
            self.latest[usize::from(event.node) * self.counts.len() + kind] = Some(event.clone());
        }
    }

    /// Returns the facts to show. Those of the violation's process take precedence, and then the latest.
    pub(super) fn select(&self, violation: &Violation) -> Vec<&Event<S>> {
        let count_max = (self.counts.iter().sum::<u64>() / RARE_ONE_IN).max(RARE_COUNT_MAX);
        let is_shown = |slot: usize, event: &Event<S>| {
            Some(event.seq) == violation.seq || self.counts[slot % self.counts.len()] <= count_max
        };
        let slots = self.latest.iter().enumerate();
        let mut shown: Vec<_> =
            slots.filter_map(|(slot, event)| event.as_ref().filter(|it| is_shown(slot, it))).collect();
        shown.sort_by_key(|event| (Some(event.node) != violation.node, Reverse(event.seq)));
        shown.truncate(SHOWN_MAX);
        shown
    }
}
