//! Keeps the details of a run that are needed afterwards to explain or shrink its failure.
//!
//! The events themselves are kept only in a run that produces a report, so they cost nothing in an ordinary run.

use std::collections::BTreeMap;

use harness::{Body, event::SimulatorEvent, recorder::Stamp};
use machine::{
    cluster::{Cluster, HostId},
    record::Operation,
};
use serde::{Deserialize, Serialize};

use crate::{
    facts::{FILE_WRITTEN, Fact},
    spec::Installed,
};

/// The time at which a plan step took effect. All times count from the start of the fault phase.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StepTiming {
    /// The index of the step in the plan.
    pub position: usize,
    pub at_ns: u64,
    /// The last file operation on the step's machine before the step: its time, and the name of its event, such as
    /// `file-synced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_file: Option<(u64, String)>,
}

/// An event that the journal kept for the report of a failure.
pub struct JournalEntry {
    /// The sequence number that the recorder gives this event, starting at 1.
    pub seq: u64,
    pub at_ns: u64,
    /// The simulated machine on which the event happened.
    pub host: usize,
    pub body: Body<Installed>,
}

/// The last change to a file on a step's machine before that step.
pub struct LastFileChange {
    pub at_ns: u64,
    pub path: String,
    pub change: FileChange,
}

/// The way in which a program changed a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FileChange {
    Created,
    Written,
    Truncated,
    Renamed,
    Removed,
}

/// Collects the events and times that explain a run's failure after the run is over.
#[derive(Default)]
pub struct Journal {
    /// The client operations, log lines, checks and file faults so far. `None` unless the run produces a report.
    entries: Option<Vec<JournalEntry>>,
    /// The number of events so far, including those that are not kept.
    event_count: u64,
    /// Whether any power loss discarded an unsynced write.
    has_lost_writes: bool,
    /// The point at which the fault phase ended.
    healed: Option<Stamp>,
    /// For each step's position, the time and the event name of the last file operation on its machine before it.
    last_file_operations: BTreeMap<usize, (u64, &'static str)>,
    /// For each step's position, the file that this operation changed. Empty unless the run produces a report.
    last_file_changes: BTreeMap<usize, LastFileChange>,
}

impl Journal {
    /// Creates an empty journal. It keeps events only if `is_for_report` says that the run produces a failure report.
    pub fn new(is_for_report: bool) -> Self {
        Self { entries: is_for_report.then(Vec::new), ..Self::default() }
    }

    /// Adds an event. It must be called for every event that the recorder gets, so that both number them alike.
    pub(super) fn record(&mut self, host: usize, at: Stamp, body: &Body<Installed>) {
        self.event_count += 1;
        match body {
            Body::Node(Fact::PowerLost { lost, .. }) => self.has_lost_writes |= *lost > 0,
            Body::Simulator(SimulatorEvent::Healed {}) => self.healed = Some(at),
            _ => {}
        }

        let is_kept =
            matches!(body, Body::Client(_) | Body::Node(Fact::Log { .. } | Fact::Checked {} | Fact::PowerLost { .. }))
                || matches!(body, Body::Node(Fact::Calls { .. } | Fact::CallFailed { .. } | Fact::Damaged { .. }));
        if is_kept && let Some(entries) = &mut self.entries {
            entries.push(JournalEntry { seq: self.event_count, at_ns: at.time_ns, host, body: body.clone() });
        }
    }

    /// Remembers the latest file operation on `node`, so that `shrink` can make the step wait for that operation. Call
    /// it just before the step at `position` acts on that node.
    pub fn note_last_file_operation(&mut self, position: usize, cluster: &mut Cluster, node: usize) {
        let Some((at_ns, operation)) = cluster.last_disk_operation(node as HostId) else { return };
        let (fact, change) = match operation {
            Operation::Write { .. } => (FILE_WRITTEN, Some(FileChange::Written)),
            Operation::Sync { .. } | Operation::SyncData { .. } => ("file-synced", None),
            Operation::Create { .. } => ("file-created", Some(FileChange::Created)),
            Operation::Rename { .. } => ("file-renamed", Some(FileChange::Renamed)),
            Operation::Remove { .. } => ("file-removed", Some(FileChange::Removed)),
            Operation::Length { .. } => ("file-truncated", Some(FileChange::Truncated)),
            _ => return,
        };
        self.last_file_operations.insert(position, (at_ns, fact));
        if self.entries.is_some()
            && let Some(change) = change
            && let Some(path) = cluster.last_changed_path(node as HostId)
        {
            self.last_file_changes.insert(position, LastFileChange { at_ns, path, change });
        }
    }

    /// Returns the last file operation before the step at `position` on its machine, if that changed a file.
    pub fn last_file_change(&self, position: usize) -> Option<&LastFileChange> {
        self.last_file_changes.get(&position)
    }

    /// Returns the timing of a step that took effect at `at_ns`, in a run whose fault phase began at `began_ns`.
    pub(super) fn timing(&self, position: usize, at_ns: u64, began_ns: u64) -> StepTiming {
        // A file operation from before the fault phase is left out.
        let after_file = self
            .last_file_operations
            .get(&position)
            .and_then(|(operation_ns, fact)| Some((operation_ns.checked_sub(began_ns)?, (*fact).to_owned())));
        StepTiming { position, at_ns: at_ns - began_ns, after_file }
    }

    /// Returns the client operations, log lines, checks and file faults. Empty unless the run produces a report.
    pub fn entries(&self) -> &[JournalEntry] {
        self.entries.as_deref().unwrap_or_default()
    }

    /// Whether any power loss in this run discarded an unsynced write.
    pub fn has_lost_writes(&self) -> bool {
        self.has_lost_writes
    }

    /// Returns the number of system calls and the simulated nanoseconds between the end of the fault phase and `now`.
    /// Both are 0 if that phase has not ended.
    pub fn recovery_cost(&self, now: Stamp) -> (u64, u64) {
        self.healed.map_or((0, 0), |healed| (now.step - healed.step, now.time_ns - healed.time_ns))
    }
}
