//! Tracks the current names of the files on a machine's disk.
//!
//! The shim's log of file operations refers to files by inode, and to directory entries by the parent's inode and the
//! last component. Events and reports need whole paths, so the harness mirrors the directory tree here.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    disk::Disk,
    record::{Inode, Name, Operation},
};

/// The directory entries on a machine's disk as its programs see them, whether or not they are durable. It turns inodes
/// into paths, which are relative to the disk.
#[derive(Default)]
pub(super) struct FileNames {
    /// The most recent name of each inode. It stays after the file is removed.
    name_by_inode: BTreeMap<Inode, Name>,
    /// The directory entries that currently exist.
    inode_by_name: BTreeMap<Name, Inode>,
}

impl FileNames {
    pub(super) fn from_disk(disk: &Disk) -> Self {
        let mut names = Self::default();
        for (name, inode) in disk.names() {
            names.insert(name, inode);
        }
        names
    }

    /// Adds a directory entry, and makes it the most recent name of `inode`.
    fn insert(&mut self, name: &Name, inode: Inode) {
        self.name_by_inode.insert(inode, name.clone());
        self.inode_by_name.insert(name.clone(), inode);
    }

    /// Updates the names for an operation that creates, links, renames or removes a file. Ignores all others.
    pub(super) fn apply(&mut self, operation: &Operation) {
        match operation {
            Operation::Create { name, inode, .. } | Operation::Link { name, inode } => self.insert(name, *inode),
            Operation::Rename { from, to } => {
                if let Some(inode) = self.inode_by_name.remove(from) {
                    self.insert(to, inode);
                }
            }
            Operation::Remove { name, .. } => {
                self.inode_by_name.remove(name);
            }
            Operation::Exchange { from, to } => self.exchange(from, to),
            _ => {}
        }
    }

    /// Swaps the files of two directory entries, as `RENAME_EXCHANGE` does.
    fn exchange(&mut self, one: &Name, other: &Name) {
        let moves = [(self.inode_by_name.remove(one), other), (self.inode_by_name.remove(other), one)];
        for (inode, name) in moves {
            if let Some(inode) = inode {
                self.insert(name, inode);
            }
        }
    }

    /// Returns the most recent path of a file, even if it was removed. The path of the disk's root is empty.
    pub(super) fn inode_path(&self, inode: Inode) -> String {
        self.name_by_inode.get(&inode).map(|name| self.name_path(name)).unwrap_or_default()
    }

    /// Returns the whole path of a directory entry, relative to the disk. The entry doesn't have to exist.
    pub(super) fn name_path(&self, name: &Name) -> String {
        let directory = self.inode_path(name.directory);
        if directory.is_empty() { name.last.clone() } else { format!("{directory}/{}", name.last) }
    }

    /// Returns the paths of all files and directories that currently exist on the disk.
    pub(super) fn existing_paths(&self) -> BTreeSet<String> {
        self.inode_by_name.keys().map(|name| self.name_path(name)).collect()
    }

    /// Whether an inode is a directory with at least one entry.
    pub(super) fn has_entries(&self, directory: Inode) -> bool {
        let lowest_name = Name { directory, last: String::new() };
        self.inode_by_name.range(lowest_name..).next().is_some_and(|(name, _)| name.directory == directory)
    }
}
