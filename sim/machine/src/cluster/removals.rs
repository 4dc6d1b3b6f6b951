//! Remembers how files disappeared from the machines' disks, so that a report can explain why a file is missing.

use std::collections::VecDeque;

use super::{Cluster, HostId, ProgramId, file_names::FileNames};
use crate::record::Operation;

/// The number of recent file removals that each machine remembers. There must be a limit, because a database removes
/// thousands of temporary files.
const REMOVALS_MAX: usize = 4096;

/// The disappearance of a file or a directory from a machine's disk.
#[derive(Clone, Debug)]
pub struct Removal {
    /// The path that it had, relative to the disk.
    pub path: String,
    /// The simulated time at which it disappeared.
    pub at_ns: u64,
    /// The reason why it disappeared.
    pub by: Remover,
}

/// The cause of a [`Removal`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remover {
    /// A process removed or renamed the file. The fields are its program, if known, and the new path after a rename.
    Program(Option<ProgramId>, Option<String>),
    /// The directory entry was not durable when the machine lost power.
    PowerLoss,
    /// The machine's disk was wiped or replaced.
    OtherDisk,
}

/// The most recent file removals on one machine's disk, oldest first.
#[derive(Default)]
pub(super) struct RecentRemovals(VecDeque<Removal>);

impl RecentRemovals {
    /// Adds a removal, and forgets the oldest one if the list is full.
    fn push(&mut self, removal: Removal) {
        if self.0.len() == REMOVALS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(removal);
    }

    /// Records a removal for each path that existed `before` a power loss or a disk replacement, but not `after` it.
    pub(super) fn record_missing(&mut self, before: &FileNames, after: &FileNames, at_ns: u64, by: &Remover) {
        for path in before.existing_paths().difference(&after.existing_paths()) {
            self.push(Removal { path: path.clone(), at_ns, by: by.clone() });
        }
    }
}

impl Cluster {
    /// Returns the recent removals on a machine's disk, newest first. Paths that exist again are left out.
    pub fn removals(&self, host: HostId) -> Vec<Removal> {
        let machine = &self.hosts[host as usize];
        let existing = machine.file_names.existing_paths();
        machine.removals.0.iter().rev().filter(|removal| !existing.contains(&removal.path)).cloned().collect()
    }

    /// Records a [`Removal`] if the operation of the process in slot `process` removes or renames a file. Call it
    /// before the operation is applied to the machine's file names.
    pub(super) fn record_removal(&mut self, host: HostId, process: u32, at_ns: u64, operation: &Operation) {
        let names = &self.hosts[host as usize].file_names;
        let (path, new_path) = match operation {
            Operation::Remove { name, .. } => (names.name_path(name), None),
            Operation::Rename { from, to } => (names.name_path(from), Some(names.name_path(to))),
            _ => return,
        };
        let by = Remover::Program(self.owning_program(process), new_path);
        self.hosts[host as usize].removals.push(Removal { path, at_ns, by });
    }
}
