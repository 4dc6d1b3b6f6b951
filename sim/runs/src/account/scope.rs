//! Works out what a violation is about: where it occurred, which objects and client operations it involves, and which
//! earlier events it contradicts. `select` uses this to decide which events and messages a report highlights, that is,
//! shows in its initial view.
//!
//! The objects, such as keys or regions, come from the events involved. They also come from the violation's message and
//! from the descriptions of network messages, which are searched for the objects' names.

use std::collections::{BTreeMap, BTreeSet};

use super::{Subject, operations::Operation, recording::Recording};
use crate::{event::NodeId, recorder::ViolationRecord, system::System};

/// The number of most recent client operations on a violation's objects, such as its key, that the HTML report shows in
/// its initial view.
const RECENT_OPERATIONS: usize = 6;

/// The part of a recorded run that its violation involves. If the run passed, this covers the whole run.
///
/// A *position* is an index into the recording's entries.
pub(super) struct ViolationScope {
    /// The process whose event exposed the violation, or `None` if it concerns all processes.
    pub(super) node: Option<NodeId>,
    /// The trace step at which the violation was detected, or `u64::MAX` if the run passed.
    pub(super) trace_step: u64,
    /// The position just after the event that exposed the violation. Later entries cannot explain it.
    pub(super) end_position: usize,
    /// The names of the objects that the violation is about, such as `region 6`. If there are none, everything counts
    /// as related.
    pub(super) objects: BTreeSet<String>,
    /// The positions of the earlier events that the violation contradicts, each with the checker's explanation.
    pub(super) contradicted: BTreeMap<usize, String>,
    /// The client operations to show in the report's initial view: those that exposed or contradict the violation, and
    /// the most recent ones on its objects.
    pub(super) operations: Vec<Operation>,
}

impl ViolationScope {
    /// Determines what the violation in `record` involves. `subjects` lists the objects, such as keys or regions, that
    /// each entry of the recording is about. `operations` lists the completed client operations, by the position of
    /// their response.
    pub(super) fn new<S: System>(
        recording: &Recording<S>,
        subjects: &[Vec<Subject>],
        operations: &BTreeMap<usize, Operation>,
        record: Option<&ViolationRecord>,
    ) -> Self {
        let mut scope = Self {
            node: None,
            trace_step: u64::MAX,
            end_position: recording.entries.len(),
            objects: BTreeSet::new(),
            contradicted: BTreeMap::new(),
            operations: Vec::new(),
        };
        let Some(ViolationRecord { violation, step, .. }) = record else { return scope };

        // Locate the events that the checker refers to.
        scope.trace_step = *step;
        let violating_event = violation.seq.and_then(|seq| recording.find_event(seq));
        if let Some(position) = violating_event {
            scope.node = recording.entries[position].content.node();
            scope.end_position = position + 1;
        }
        for earlier in &violation.contradicts {
            if let Some(position) = recording.find_event(earlier.seq) {
                scope.contradicted.insert(position, earlier.why.clone());
            }
        }

        // The violation is about the objects that its message names, and about those of these events.
        let object_names = subjects.iter().flatten().map(|subject| subject.name.as_str()).collect();
        scope.add_mentioned_objects(&violation.detail, &object_names);
        for position in violating_event.iter().chain(scope.contradicted.keys()) {
            scope.objects.extend(subjects[*position].iter().map(|subject| subject.name.clone()));
            if let Some(operation) = operations.get(position) {
                scope.operations.push(operation.clone());
            }
        }

        // The order matters. Recent operations are picked by the objects found so far, and their own network messages
        // must not add more objects.
        let recent_operations = scope.recent_operations(subjects, operations);
        scope.add_objects_from_messages(recording, subjects);
        scope.operations.extend(recent_operations);
        scope
    }

    /// Returns whether any of `subjects` is an object that the violation is about. Always true if the violation is
    /// about no particular object.
    pub(super) fn involves(&self, subjects: &[Subject]) -> bool {
        self.objects.is_empty() || subjects.iter().any(|subject| self.objects.contains(&subject.name))
    }

    /// Returns the last few client operations that completed by the time of the violation, and that are about the same
    /// objects, such as its key. The newest comes first.
    fn recent_operations(&self, subjects: &[Vec<Subject>], operations: &BTreeMap<usize, Operation>) -> Vec<Operation> {
        if self.objects.is_empty() {
            return Vec::new();
        }
        let newest_first = operations.range(..self.end_position).rev().map(|(_, operation)| operation);
        let related = newest_first.filter(|operation| self.involves(&subjects[operation.request_position]));
        related.take(RECENT_OPERATIONS).cloned().collect()
    }

    /// Extends the objects that the violation is about with those that the network messages of its client operations
    /// name. Only objects with a tracked state are added. For example, this finds the region that holds a key.
    fn add_objects_from_messages<S: System>(&mut self, recording: &Recording<S>, subjects: &[Vec<Subject>]) {
        let stateful = subjects.iter().flatten().filter(|subject| !subject.fields.is_empty());
        let stateful_names = stateful.map(|subject| subject.name.as_str()).collect();

        for message in &recording.messages {
            if self.operations.iter().any(|operation| operation.includes(message)) {
                self.add_mentioned_objects(&(message.describe)(), &stateful_names);
            }
        }
    }

    /// Adds those object names in `candidates` that appear in `text` to the objects that the violation is about.
    fn add_mentioned_objects(&mut self, text: &str, candidates: &BTreeSet<&str>) {
        for name in candidates {
            if mentions(text, name) {
                self.objects.insert((*name).to_owned());
            }
        }
    }
}

/// Returns whether `text` contains `name` as a whole word, so that `region 12` does not mention `region 1`.
pub(crate) fn mentions(text: &str, name: &str) -> bool {
    if name.is_empty() {
        return false;
    }
    let is_boundary = |neighbor: Option<char>| neighbor.is_none_or(|c| !c.is_alphanumeric());
    text.match_indices(name).any(|(start, _)| {
        let before = text[..start].chars().next_back();
        let after = text[start + name.len()..].chars().next();
        is_boundary(before) && is_boundary(after)
    })
}

#[cfg(test)]
mod tests {
    use super::mentions;

    #[test]
    fn only_whole_words_count_as_mentions() {
        assert!(mentions("request 4 region 1: Get", "region 1") && mentions("region 1", "region 1"));
        assert!(!mentions("region 12", "region 1") && !mentions("subregion 1", "region 1") && !mentions("x", ""));
    }
}
