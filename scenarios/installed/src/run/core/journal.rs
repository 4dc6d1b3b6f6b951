//! Remembers the events of a run that explain its failure later.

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

/// A step that has taken effect. Its times count from the beginning of the steps.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Timing {
    pub position: usize,
    pub at_ns: u64,
    /// The time and the fact of the last file operation of its machine before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_file: Option<(u64, String)>,
}

/// An event, with its number in the recorder.
pub struct Entry {
    pub seq: u64,
    pub at_ns: u64,
    pub host: usize,
    pub body: Body<Installed>,
}

/// The events of a run so far.
#[derive(Default)]
pub struct Journal {
    /// The operations of clients, log lines, checks and power losses. Only a run for a report keeps them.
    entries: Option<Vec<Entry>>,
    seq: u64,
    has_lost_writes: bool,
    healed: Option<Stamp>,
    /// For the position of a step, the last file operation of its machine before it.
    files: BTreeMap<usize, (u64, &'static str)>,
}

impl Journal {
    pub fn new(is_for_report: bool) -> Self {
        Self { entries: is_for_report.then(Vec::new), ..Self::default() }
    }

    /// Takes the next event that the recorder gets.
    pub fn on(&mut self, host: usize, at: Stamp, body: &Body<Installed>) {
        self.seq += 1;
        match body {
            Body::Node(Fact::PowerLost { lost, .. }) => self.has_lost_writes |= *lost > 0,
            Body::Simulator(SimulatorEvent::Healed {}) => self.healed = Some(at),
            _ => {}
        }
        let is_kept =
            matches!(body, Body::Client(_) | Body::Node(Fact::Log { .. } | Fact::Checked {} | Fact::PowerLost { .. }));
        if let Some(entries) = self.entries.as_mut().filter(|_| is_kept) {
            entries.push(Entry { seq: self.seq, at_ns: at.time_ns, host, body: body.clone() });
        }
    }

    /// Notes the last file operation of a node, just before the step at `position` acts on it.
    pub fn before_step(&mut self, position: usize, cluster: &mut Cluster, node: usize) {
        let Some((at_ns, operation)) = cluster.last_disk_operation(node as HostId) else { return };
        let fact = match operation {
            Operation::Write { .. } => FILE_WRITTEN,
            Operation::Sync { .. } | Operation::SyncData { .. } => "file-synced",
            Operation::Create { .. } => "file-created",
            Operation::Rename { .. } => "file-renamed",
            Operation::Remove { .. } => "file-removed",
            Operation::Length { .. } => "file-truncated",
            _ => return,
        };
        self.files.insert(position, (at_ns, fact));
    }

    /// Returns the timing of a step that took effect at `at_ns`, in a run whose steps began at `began_ns`.
    pub(super) fn timing(&self, position: usize, at_ns: u64, began_ns: u64) -> Timing {
        let since_steps = |(at_ns, fact): &(u64, &str)| Some((at_ns.checked_sub(began_ns)?, (*fact).to_owned()));
        Timing { position, at_ns: at_ns - began_ns, after_file: self.files.get(&position).and_then(since_steps) }
    }

    pub fn entries(&self) -> &[Entry] {
        self.entries.as_deref().unwrap_or_default()
    }

    pub fn has_lost_writes(&self) -> bool {
        self.has_lost_writes
    }

    /// Returns the system calls and the simulated time since the faults ended.
    pub fn recovery(&self, now: Stamp) -> (u64, u64) {
        self.healed.map_or((0, 0), |healed| (now.step - healed.step, now.time_ns - healed.time_ns))
    }
}
