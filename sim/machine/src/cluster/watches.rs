//! Stops the run right after file operations, network messages or output, and reports them to the caller.
//!
//! No other thread runs between a watched system call and the harness's turn. The caller can therefore inject a fault
//! at exactly that point, or *hold* the thread: suspend it there while the other threads keep running.

use super::{CallAttempt, Cluster, HostId, ProgramId, file_names::FileNames, first_hosts_mask};
use crate::{
    kernel::{pace::MESSAGE, record::Kind},
    record::Operation,
};

/// Selects the system calls after which [`Cluster::go_on`] returns at once, before any other thread runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Watched {
    /// Calls that create, link, rename, remove, truncate or sync a file. Each is reported as a [`FileChange`].
    pub files: bool,
    /// Calls that write to a file on the disk. Each is reported as a [`FileChange::Written`].
    pub writes: bool,
    /// Calls that send data to another machine, or receive data from one. Each is reported as a [`Message`].
    pub messages: bool,
    /// Calls that write to standard output or standard error.
    pub output: bool,
}

/// A watched file operation that a program just performed. Paths are relative to the machine's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileChange {
    /// A file, a directory or a hard link was created.
    Created(String),
    /// A file or an empty directory was synced.
    Synced(String),
    /// A directory that has entries was synced.
    DirectorySynced(String),
    /// A file was truncated or extended to this length.
    Truncated(String, u64),
    /// A file or a directory was renamed from the first path to the second.
    Renamed(String, String),
    /// A file or a directory was removed.
    Removed(String),
    /// Data was written to a file.
    Written(String),
}

impl FileChange {
    /// Converts a recorded file operation, which refers to inodes, into a change with whole paths. `names` must be the
    /// file names from before the operation. Returns `None` unless [`Watched::files`] covers the operation, which
    /// excludes writes.
    fn from_operation(operation: &Operation, names: &FileNames) -> Option<Self> {
        match operation {
            Operation::Create { name, .. } | Operation::Link { name, .. } => Some(Self::Created(names.name_path(name))),
            Operation::Remove { name, .. } => Some(Self::Removed(names.name_path(name))),
            Operation::Rename { from, to } => Some(Self::Renamed(names.name_path(from), names.name_path(to))),
            Operation::Length { inode, length } => Some(Self::Truncated(names.inode_path(*inode), *length)),
            Operation::Sync { inode } | Operation::SyncData { inode } | Operation::SyncRange { inode, .. } => {
                let path = names.inode_path(*inode);
                Some(if names.has_entries(*inode) { Self::DirectorySynced(path) } else { Self::Synced(path) })
            }
            _ => None,
        }
    }
}

/// A watched system call with which a program just sent data to another machine, or received data from one.
#[derive(Clone, Copy, Debug)]
pub struct Message {
    /// The machine that the program runs on.
    pub host: HostId,
    /// The machine at the other end.
    pub peer: HostId,
    /// True if the program sent the data, and false if it received it.
    pub is_sent: bool,
}

impl Message {
    /// Parses the note with which the shim reports that a program on `host` sent or received data. Returns `None` for
    /// any other note.
    pub(super) fn from_note(note: &str, host: HostId) -> Option<Self> {
        let (direction, peer) = note.strip_prefix(MESSAGE)?.split_at_checked(1)?;
        Some(Self { host, peer: peer.parse().ok()?, is_sent: direction == ">" })
    }
}

/// The watched file operations, messages and failable system calls that the cluster's caller has not taken yet.
#[derive(Default)]
pub(super) struct WatchReports {
    /// The selection from the last call of [`Cluster::watch`].
    watched: Watched,
    file_changes: Vec<(HostId, FileChange)>,
    pub(super) messages: Vec<Message>,
    pub(super) call_attempts: Vec<CallAttempt>,
}

impl WatchReports {
    pub(super) fn is_empty(&self) -> bool {
        self.file_changes.is_empty() && self.messages.is_empty() && self.call_attempts.is_empty()
    }

    /// Queues a [`FileChange`] for an operation on a machine's disk, if that kind of operation is watched. `names` must
    /// not reflect the operation yet.
    pub(super) fn add_file_operation(&mut self, host: HostId, names: &FileNames, operation: &Operation) {
        let change = match operation {
            // One system call can be recorded as several writes, of which only the last is reported.
            Operation::Write { inode, is_part: false, .. } if self.watched.writes => {
                Some(FileChange::Written(names.inode_path(*inode)))
            }
            _ if self.watched.files => FileChange::from_operation(operation, names),
            _ => None,
        };
        if let Some(change) = change {
            self.file_changes.push((host, change));
        }
    }
}

impl Cluster {
    /// From now on, makes [`Cluster::go_on`] return right after the `watched` system calls on the first `hosts`
    /// machines. This replaces the previous selection.
    pub fn watch(&mut self, watched: Watched, hosts: usize) {
        let bit = |kind: Kind| 1 << kind as u32;
        let mut kinds = 0;
        if watched.files {
            for kind in [Kind::Create, Kind::Link, Kind::Remove, Kind::Rename, Kind::Length, Kind::Sync] {
                kinds |= bit(kind);
            }
        }
        if watched.output {
            kinds |= bit(Kind::Output);
        }
        if watched.writes {
            kinds |= bit(Kind::Write);
        }

        let pace = &mut self.memory.kernel().pace;
        pace.watches_messages = watched.messages;
        pace.watched_kinds = kinds;
        pace.watched_hosts = first_hosts_mask(hosts);
        pace.reporter = 0;
        self.watch_reports.watched = watched;
    }

    /// Returns the watched file operations since the last call, each with its machine. See [`Cluster::watch`].
    pub fn take_file_changes(&mut self) -> Vec<(HostId, FileChange)> {
        std::mem::take(&mut self.watch_reports.file_changes)
    }

    /// Returns the watched sends and receives between machines since the last call. See [`Cluster::watch`].
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.watch_reports.messages)
    }

    /// Suspends the thread that just made a watched call for `lasting_ns`, while the other threads keep running. A
    /// watched call is a system call or a function entry at which [`Cluster::go_on`] stops. Returns false if no thread
    /// made one since the last [`Cluster::watch`].
    pub fn hold(&mut self, lasting_ns: u64) -> bool {
        let until_ns = self.now_ns().saturating_add(lasting_ns);
        let pace = &mut self.memory.kernel().pace;
        pace.hold(until_ns);
        pace.reporter != 0
    }

    /// Returns the program of the thread that just made a watched call.
    pub fn watched_program(&mut self) -> Option<ProgramId> {
        let kernel = self.memory.kernel();
        let process = kernel.schedule.threads.iter().find(|thread| thread.tid == kernel.pace.reporter)?.process;
        self.owning_program(process)
    }

    /// Resumes all of a machine's threads and goroutines that [`Cluster::hold`] suspended.
    pub fn end_holds(&mut self, host: HostId) {
        self.memory.kernel().end_holds(host);
    }
}
