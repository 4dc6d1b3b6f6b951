//! Remembers how files have vanished from the disks of hosts, so that a report can explain a missing one.

use std::collections::VecDeque;

use super::{Cluster, HostId, ProgramId, pace::Names};
use crate::record::Operation;

/// A host remembers so many removals. A database removes thousands of temporary files.
const REMOVALS_MAX: usize = 4096;

/// A file or a directory has lost its name.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Removal {
    /// Its path, from the disk on.
    pub path: String,
    /// The simulated time.
    pub at_ns: u64,
    /// The cause.
    pub by: Remover,
}

/// The cause of a [`Removal`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remover {
    /// A process of this program has removed the file, or renamed it to this path.
    Program(Option<ProgramId>, Option<String>),
    /// The name was not durable when the host lost power.
    PowerLoss,
    /// The host got another disk.
    OtherDisk,
}

/// The latest removals of a host, in order.
#[derive(Default)]
pub(super) struct Removals(VecDeque<Removal>);

impl Removals {
    fn add(&mut self, removal: Removal) {
        if self.0.len() == REMOVALS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(removal);
    }

    /// Notes the files that a new state of the disk lacks.
    pub(super) fn compare(&mut self, before: &Names, after: &Names, at_ns: u64, by: &Remover) {
        for path in before.paths().difference(&after.paths()) {
            self.add(Removal { path: path.clone(), at_ns, by: by.clone() });
        }
    }
}

impl Cluster {
    /// The latest removals of the files that a host lacks now, the last one first.
    pub fn removals(&self, host: HostId) -> Vec<Removal> {
        let host = &self.hosts[host as usize];
        let present = host.names.paths();
        host.removals.0.iter().rev().filter(|removal| !present.contains(&removal.path)).cloned().collect()
    }

    /// Notes an operation of a process, before the names of the host follow it.
    pub(super) fn note_removal(&mut self, host: HostId, process: u32, at_ns: u64, operation: &Operation) {
        let names = &self.hosts[host as usize].names;
        let (path, to) = match operation {
            Operation::Remove { name, .. } => (names.path_of(name), None),
            Operation::Rename { from, to } => (names.path_of(from), Some(names.path_of(to))),
            _ => return,
        };
        let by = Remover::Program(self.owner(process), to);
        self.hosts[host as usize].removals.add(Removal { path, at_ns, by });
    }
}
