//! Chooses which recorded events, steps and failpoints an HTML report keeps, and which of those it highlights.
//!
//! A *position* is an index into the recording's entries.

use std::collections::{BTreeMap, BTreeSet};

use super::causal_past::CausalPast;
use crate::{
    account::{
        Subject,
        crash_loops::{CrashAnalysis, Edit},
        recording::{EntryContent, Recording},
        scope::ViolationScope,
    },
    event::{Body, NodeId, is_client},
    system::System,
    trigger::Triggers,
};

/// The target size of an HTML report, in events, steps and failpoints. After the important entries, the run's last ones
/// are added until the report has this many.
const ENTRIES_MAX: usize = 3_000;

/// The limit on the entries that a report highlights, that is, shows in its initial view. Steps, the first error, and
/// the events and operations that the violation refers to are highlighted even beyond this limit.
const HIGHLIGHTED_MAX: usize = 120;

/// The number of most recent events about the violation's objects, such as its key, that a report's initial view shows
/// per process. This applies to two processes: the one where the violation occurred, and the last one that sent it a
/// related message.
const RECENT_EVENTS_PER_NODE: usize = 6;

/// The recorded entries that an HTML report includes, by their index in the recording.
pub(super) struct Selection {
    /// The entries that help to explain the violation. The report's initial view shows only these.
    pub(super) highlighted: BTreeSet<usize>,
    /// All entries in the report, including the highlighted ones.
    pub(super) kept: BTreeSet<usize>,
}

/// The analysis results that decide which recorded entries an HTML report keeps, and which of them its initial view
/// shows.
pub(super) struct EntrySelector<'a, S: System> {
    pub(super) recording: &'a Recording<S>,
    /// The objects that each entry is about, indexed like the recording's entries.
    pub(super) subjects: &'a [Vec<Subject>],
    /// The process, objects and operations that the violation involves.
    pub(super) scope: &'a ViolationScope,
    /// The events that can have influenced the violation.
    pub(super) past: &'a CausalPast,
    /// The first error, and the repeated crashes to hide.
    pub(super) crashes: &'a CrashAnalysis,
    /// The process where the violation occurred, and the last one that sent it a related message. Empty if the
    /// violation is not about a single process.
    pub(super) closest_nodes: &'a [NodeId],
}

impl<S: System> EntrySelector<'_, S> {
    /// Chooses the report's entries: first the highlighted ones, which its initial view shows, then other possible
    /// causes of the violation, and then the run's last entries, until the report is full.
    pub(super) fn select(&self) -> Selection {
        let trigger_events = self.last_trigger_events();
        let mut highlighted = BTreeSet::new();
        let mut possible_causes = Vec::new();
        let mut recent_counts = BTreeMap::new();

        // Go backwards from the violation, so that the limits favour the latest entries.
        for position in (0..self.scope.end_position).rev() {
            let entry = &self.recording.entries[position];
            let is_contradicted = self.scope.contradicted.contains_key(&position);
            let is_before_steps = entry.at.time_ns < self.recording.began_ns;
            let is_collapsed = matches!(self.crashes.edits.get(&position), Some(Edit::Hide));
            if (is_before_steps || is_collapsed) && !is_contradicted {
                continue;
            }

            let is_possible_cause = self.is_possible_cause(position);
            let mut is_recent_cause = false;
            if is_possible_cause {
                possible_causes.push(position);
                is_recent_cause = self.count_as_recent(entry.content.node(), &mut recent_counts);
            }

            let is_important = is_recent_cause
                || is_contradicted
                || trigger_events.contains(&position)
                || self.is_important_kind(&entry.content, is_possible_cause);
            let ignores_limit = is_contradicted
                || matches!(entry.content, EntryContent::Step { .. })
                || self.crashes.first_error == Some(position);
            if is_important && (highlighted.len() < HIGHLIGHTED_MAX || ignores_limit) {
                highlighted.insert(position);
            }
        }
        for operation in &self.scope.operations {
            highlighted.extend([operation.request_position, operation.response_position]);
        }

        let mut kept = highlighted.clone();
        kept.extend(possible_causes.into_iter().take(ENTRIES_MAX / 2));
        for position in (0..self.recording.entries.len()).rev() {
            if kept.len() >= ENTRIES_MAX {
                break;
            }
            kept.insert(position);
        }
        Selection { highlighted, kept }
    }

    /// Returns whether the entry at `position` may have caused the violation: it is about one of the same objects, such
    /// as a key, and a chain of network messages or of events in one process leads from it to the violation.
    fn is_possible_cause(&self, position: usize) -> bool {
        let entry = &self.recording.entries[position];
        let subjects = &self.subjects[position];
        !subjects.is_empty() && self.scope.involves(subjects) && self.past.contains(entry.content.node(), entry.at.step)
    }

    /// Returns whether an event of `node` is one of the last few possible causes of the violation, which the report's
    /// initial view shows. If so, counts the event in `counts`. Call this for the newest event first.
    ///
    /// Each of `closest_nodes` has its own quota in `counts`, and other processes have none. If there are no closest
    /// nodes, all processes share one quota.
    fn count_as_recent(&self, node: Option<NodeId>, counts: &mut BTreeMap<Option<NodeId>, usize>) -> bool {
        let quota_owner = if self.closest_nodes.is_empty() {
            None
        } else if node.is_some_and(|node| self.closest_nodes.contains(&node)) {
            node
        } else {
            return false;
        };
        let count = counts.entry(quota_owner).or_default();
        let has_room = *count < RECENT_EVENTS_PER_NODE;
        if has_room {
            *count += 1;
        }
        has_room
    }

    /// Returns whether an entry belongs in the report's initial view because of its kind. That applies to steps that
    /// had an effect, to failpoints, and to major simulator events on servers, such as a start or a power loss. It also
    /// applies to the events in [`System::timeline_facts`], but only if they may have caused the violation.
    fn is_important_kind(&self, content: &EntryContent<S>, is_possible_cause: bool) -> bool {
        match content {
            EntryContent::Step { position, .. } => !self.recording.idle_steps.contains(position),
            EntryContent::Failpoint { .. } => true,
            EntryContent::Event(event) if self.recording.rare_facts.contains(&event.seq) => true,
            EntryContent::Event(event) => match &event.body {
                Body::Node(fact) => is_possible_cause && S::timeline_facts().contains(&S::fact_name(fact)),
                Body::Simulator(event) => {
                    let node = usize::from(content.node().unwrap_or(0));
                    event.in_words().is_some() && !is_client(&self.recording.node_names[node])
                }
                Body::Client(_) => false,
            },
        }
    }

    /// Returns the index of the last event that reached each trigger (an event that a scenario requires its runs to
    /// reach). Only possible causes of the violation count. The report's initial view shows these events.
    ///
    /// This considers the triggers of all the system's scenarios, not only those of the plan, because reaching any of
    /// them shows that the run got into a dangerous state.
    fn last_trigger_events(&self) -> BTreeSet<usize> {
        let histories = S::scenarios().iter().flat_map(|scenario| scenario.histories);
        let distinct_triggers: BTreeSet<&str> = histories.flat_map(|history| history.trigger).copied().collect();
        let triggers: Vec<String> = distinct_triggers.into_iter().map(str::to_owned).collect();

        let entries = self.recording.entries[..self.scope.end_position].iter().enumerate();
        let events = entries.filter_map(|(position, entry)| Some((position, entry.content.as_event()?)));
        Triggers::<S>::new(&triggers, &self.recording.fact_specs)
            .last_reached(events, |position| self.is_possible_cause(position))
    }
}
