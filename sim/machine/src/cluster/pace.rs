//! Slow disks, the changes of files and the messages as events, and changes of a disk from outside.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::Path,
};

use super::{Attempt, Cluster, HostId, Remover};
use crate::{
    MachineError, Tried as _,
    disk::Disk,
    kernel::{pace::MESSAGE, record::Kind, version::Fix},
    record::{Inode, Name, Operation},
};

/// A change of a file that a program has just made. Paths begin at the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileChange {
    /// A file or a directory was made.
    Created(String),
    /// A file was synced.
    Synced(String),
    /// A directory was synced.
    DirectorySynced(String),
    /// A file got this length.
    Truncated(String, u64),
    /// A name was moved: from, and to.
    Renamed(String, String),
    /// A name was removed.
    Removed(String),
    /// Bytes were written to a file.
    Written(String),
}

/// A program has just sent bytes to another host, or received some.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Message {
    /// The host of the program.
    pub host: HostId,
    /// The other host.
    pub peer: HostId,
    /// Whether the program has sent it.
    pub is_sent: bool,
}

impl Message {
    /// Reads the note of the shim, if it is about a message.
    pub(super) fn of_note(note: &str, host: HostId) -> Option<Self> {
        let (sign, peer) = note.strip_prefix(MESSAGE)?.split_at_checked(1)?;
        Some(Self { host, peer: peer.parse().ok()?, is_sent: sign == ">" })
    }
}

/// The watched calls that the harness has not taken yet.
#[derive(Default)]
pub(super) struct Reported {
    watched: Watched,
    file_changes: Vec<(HostId, FileChange)>,
    pub(super) messages: Vec<Message>,
    pub(super) attempts: Vec<Attempt>,
}

impl Reported {
    pub(super) fn is_empty(&self) -> bool {
        self.file_changes.is_empty() && self.messages.is_empty() && self.attempts.is_empty()
    }

    /// Notes an operation on the disk of a host, if it is watched.
    pub(super) fn follow(&mut self, host: HostId, names: &Names, operation: &Operation) {
        let change = match operation {
            Operation::Write { inode, is_part: false, .. } if self.watched.writes => {
                Some(FileChange::Written(names.path(*inode)))
            }
            _ => self.watched.files.then(|| names.change(operation)).flatten(),
        };
        self.file_changes.extend(change.map(|change| (host, change)));
    }
}

/// The calls after which the harness gets the turn at once.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Watched {
    /// Those that cause a [`FileChange`], other than writes.
    pub files: bool,
    /// Those that write to a file on the disk.
    pub writes: bool,
    /// Those that cause a [`Message`].
    pub messages: bool,
    /// Those that print.
    pub output: bool,
}

/// The names of the files of a disk, as programs see them.
#[derive(Default)]
pub(super) struct Names {
    of_inodes: BTreeMap<Inode, Name>,
    inodes: BTreeMap<Name, Inode>,
}

impl Names {
    pub(super) fn of(disk: &Disk) -> Self {
        let mut names = Self::default();
        disk.names().for_each(|(name, inode)| names.give(name, inode));
        names
    }

    fn give(&mut self, name: &Name, inode: Inode) {
        self.of_inodes.insert(inode, name.clone());
        self.inodes.insert(name.clone(), inode);
    }

    /// A file keeps its last name after its removal. The root has none.
    pub(super) fn path(&self, inode: Inode) -> String {
        self.of_inodes.get(&inode).map(|name| self.path_of(name)).unwrap_or_default()
    }

    /// The paths of all files and directories.
    pub(super) fn paths(&self) -> BTreeSet<String> {
        self.inodes.keys().map(|name| self.path_of(name)).collect()
    }

    pub(super) fn path_of(&self, name: &Name) -> String {
        let directory = self.path(name.directory);
        if directory.is_empty() { name.last.clone() } else { format!("{directory}/{}", name.last) }
    }

    fn has_entries(&self, directory: Inode) -> bool {
        let mut after = self.inodes.range(Name { directory, last: String::new() }..);
        after.next().is_some_and(|(name, _)| name.directory == directory)
    }

    /// Follows an operation.
    pub(super) fn follow(&mut self, operation: &Operation) {
        match operation {
            Operation::Create { name, inode, .. } | Operation::Link { name, inode } => self.give(name, *inode),
            Operation::Rename { from, to } => {
                self.inodes.remove(from).into_iter().for_each(|moved| self.give(to, moved))
            }
            Operation::Remove { name, .. } => drop(self.inodes.remove(name)),
            _ => {}
        }
    }

    /// The change that an operation makes.
    fn change(&self, operation: &Operation) -> Option<FileChange> {
        Some(match operation {
            Operation::Create { name, .. } | Operation::Link { name, .. } => FileChange::Created(self.path_of(name)),
            Operation::Remove { name, .. } => FileChange::Removed(self.path_of(name)),
            Operation::Rename { from, to } => FileChange::Renamed(self.path_of(from), self.path_of(to)),
            Operation::Length { inode, length } => FileChange::Truncated(self.path(*inode), *length),
            Operation::Sync { inode } | Operation::SyncData { inode } | Operation::SyncRange { inode, .. } => {
                let change = if self.has_entries(*inode) { FileChange::DirectorySynced } else { FileChange::Synced };
                change(self.path(*inode))
            }
            _ => return None,
        })
    }
}

impl Cluster {
    /// From now on, [`Cluster::go_on`] returns right after these calls of the first `hosts` hosts.
    pub fn watch(&mut self, watched: Watched, hosts: usize) {
        let of_files = [Kind::Create, Kind::Link, Kind::Remove, Kind::Rename, Kind::Length, Kind::Sync];
        let kinds = of_files.into_iter().filter(|_| watched.files).chain(watched.output.then_some(Kind::Output));
        let kinds = kinds.chain(watched.writes.then_some(Kind::Write));
        let pace = &mut self.memory.kernel().pace;
        pace.watches_messages = watched.messages;
        pace.watched_kinds = kinds.map(|kind| 1 << kind as u32).sum();
        pace.watched_hosts = (0..hosts).map(|host| 1 << host).sum();
        (pace.reporter, self.reported.watched) = (0, watched);
    }

    /// The changes of files since the last call, if they are watched.
    pub fn take_file_changes(&mut self) -> Vec<(HostId, FileChange)> {
        std::mem::take(&mut self.reported.file_changes)
    }

    /// The same for the messages.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.reported.messages)
    }

    /// The thread that has just made a watched call stays in it for a time. Other threads go on. Returns false if
    /// there was no such call since the last [`Cluster::watch`].
    pub fn hold(&mut self, lasting_ns: u64) -> bool {
        let until_ns = self.now_ns().saturating_add(lasting_ns);
        let pace = &mut self.memory.kernel().pace;
        pace.hold(until_ns);
        pace.reporter != 0
    }

    /// Ends all holds of a host, unless the version of the kernel cannot do that.
    #[doc(hidden)]
    pub fn end_holds(&mut self, host: HostId) {
        let kernel = self.memory.kernel();
        if kernel.schedule.has(Fix::LongHolds) {
            kernel.end_holds(host);
        }
    }

    /// Sets the mean time of a sync, for all hosts.
    pub fn set_sync_time(&mut self, mean_ns: u64) {
        self.memory.kernel().pace.sync_ns = mean_ns;
    }

    /// No sync that a host begins from now on ends before this time.
    pub fn stall(&mut self, host: HostId, until_ns: u64) {
        let known_ns = &mut self.memory.kernel().pace.stalled_until_ns[host as usize];
        *known_ns = until_ns.max(*known_ns);
    }

    /// Kills the programs of a host, and gives it an empty disk.
    pub fn wipe(&mut self, host: HostId) -> Result<(), MachineError> {
        self.replace_disk(host, self.first_disk(host))
    }

    /// Kills the programs of a host, and gives it another disk.
    pub fn replace_disk(&mut self, host: HostId, disk: crate::disk::Disk) -> Result<(), MachineError> {
        self.kill(host);
        self.read_record();
        self.lay_out(host, disk, &Remover::OtherDisk)
    }

    /// Overwrites bytes of a file on a host's disk, for good. `path` comes from [`Cluster::real_path`].
    pub fn overwrite(&mut self, host: HostId, path: &Path, offset: u64, bytes: &[u8]) -> Result<(), MachineError> {
        self.sync_disk(host);
        let file = fs::OpenOptions::new().write(true).open(path).tried("damage a file")?;
        let inode = file.write_all_at(bytes, offset).and_then(|()| file.metadata()).tried("damage a file")?.ino();
        self.memory.mapped_files().note_write(inode);
        let write = Operation::Write { inode, offset, bytes: bytes.to_vec(), durable: true, is_part: false };
        let now_ns = self.now_ns();
        self.hosts[host as usize].operations.push((now_ns, write));
        Ok(())
    }
}
