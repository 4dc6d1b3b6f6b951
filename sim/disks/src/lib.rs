//! Decides which changes to a disk survive a power loss.
//!
//! A [`Disk`] tracks the file operations of programs. It knows which changes are durable and which are *pending*. A
//! power loss may keep or lose each pending change, and [`DiskModel`] limits the combinations.
//!
//! The `ext4` model follows Linux with the default mount options:
//!
//! * Name changes, and lengths that a program sets explicitly, enter the journal immediately. The journal reaches the
//!   disk in order. Syncing a file commits the journal up to that file's last change.
//! * Written bytes reach the disk page by page, at any time. Each page on disk is a snapshot from some point in time.
//! * If a file grows into new blocks, its length is updated when the blocks are allocated. The new pages contain zeros
//!   until their data arrives, so the length can survive without the data.
//! * If a file grows within a block, its length goes through the journal, and can also survive without the data.
//! * Before a file replaces another, all of its blocks are allocated, but their data may not be written yet.
//!
//! The `real-ext4` example compares the model with a real file system.
//!
//! | module | contents |
//! |---|---|
//! | `choose` | chooses which pending changes survive |
//! | `per_file` | makes that choice with a random stream for each file |
//! | `other` | alternative outcomes of a power loss, for explaining a failure |
//! | `explain` | finds the changes that must have survived to produce a given state |
//! | `describe` | describes pending changes in words |
//! | `followed` | the interface for simulators that track file changes themselves |
//! | `image` | converts a disk into a saved image, or into real files |
//! | `contents` | the bytes of a file |
//! | `salvage` | reuses real files after a power loss |

mod choose;
mod contents;
mod describe;
mod explain;
mod followed;
mod image;
mod lost_files;
mod model;
mod other;
mod per_file;
mod salvage;

use std::{collections::BTreeMap, ops::Range};

use serde::{Deserialize, Serialize};

pub use choose::{Item, Part, cut};
pub use contents::Contents;
pub use explain::{Found, Tree};
pub use followed::{COMMITTED_AFTER, WRITTEN_AFTER};
pub use image::Image;
pub use lost_files::FileLoss;
pub use model::{DiskModel, Survivors};
pub use other::{Losses, Lost, OtherLoss, OtherLosses, PowerLoss, Wanted};
pub use salvage::Salvaged;

/// The number of a file, which names keep when they change.
pub type Inode = u64;

/// A name: its directory and its last part.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Name {
    /// The directory.
    pub directory: Inode,
    /// The last part of the path.
    pub last: String,
}

/// The part of a file that a sync covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Synced {
    /// Everything, as with `fsync`.
    All,
    /// Its bytes, and what is needed to read them, as with `fdatasync`.
    Data,
    /// The same for a range of bytes, as with `msync`.
    Range(Range<u64>),
}

/// The way in which bytes get into a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Through {
    /// A call, which extends the file if necessary.
    Call,
    /// A call whose next part follows.
    PartOfCall,
    /// Memory. This does not extend the file.
    Memory,
}

/// A file, a directory or a symbolic link.
#[derive(Clone, Debug, Default)]
struct Node {
    mode: u32,
    /// The target, if this is a symbolic link.
    target: Option<String>,
    durable: Contents,
    /// The length that programs see.
    length: u64,
    pending: Vec<(u64, Change)>,
    /// The bytes that a failed sync has forgotten, in pieces of one page. Programs still read them,
    /// and they reach the disk only with another change of their page.
    forgotten: Vec<(u64, Vec<u8>)>,
    /// The last operations whose place in the journal `fsync` and `fdatasync` wait for.
    journaled: [u64; 2],
    /// The operation by which the file replaced another one.
    replaced: u64,
    /// The time of the last change, in nanoseconds since 1970.
    modified_ns: u64,
    /// The extended attributes, in a form of the simulator. They survive, as the mode does.
    attributes: Vec<u8>,
}

/// A pending change of a file's contents.
#[derive(Clone, Debug)]
enum Change {
    Write { offset: u64, bytes: Vec<u8>, through: Through },
    Length(u64),
}

/// The file system caches and writes the contents of files in pages.
const PAGE: u64 = 4096;

/// The pages that a range of bytes touches.
fn pages(offset: u64, length: usize) -> Range<u64> {
    offset / PAGE..(offset + length as u64).div_ceil(PAGE)
}

/// A pending change of names.
#[derive(Clone, Debug)]
enum NameChange {
    Add { name: Name, inode: Inode },
    Remove { name: Name, inode: Inode },
    Rename { from: Name, to: Name, inode: Inode, replaces: bool },
    Exchange { from: Name, to: Name, inodes: [Inode; 2] },
}

type Names = BTreeMap<Name, Inode>;

/// A disk with its history since the last power loss.
#[derive(Clone, Debug)]
pub struct Disk {
    root: Inode,
    nodes: BTreeMap<Inode, Node>,
    /// The names that programs see.
    visible: Names,
    durable: Names,
    pending: Vec<(u64, NameChange)>,
    /// The number of operations so far.
    operations: u64,
    /// The operation up to which the journal is durable.
    committed: u64,
}

const DIRECTORY: u32 = 0o040_000;
const TYPE: u32 = 0o170_000;

impl Disk {
    /// An empty disk, whose root directory has this inode.
    pub fn new(root: Inode) -> Self {
        let node = Node { mode: DIRECTORY | 0o755, ..Node::default() };
        Self {
            root,
            nodes: BTreeMap::from([(root, node)]),
            visible: Names::new(),
            durable: Names::new(),
            pending: Vec::new(),
            operations: 0,
            committed: 0,
        }
    }

    /// The files that do not belong to root, and their users.
    pub fn owners(&self) -> impl Iterator<Item = (Inode, u32)> {
        // The upper half of a mode is the user.
        self.nodes.iter().map(|(inode, node)| (*inode, node.mode >> 16)).filter(|(_, user)| *user != 0)
    }

    /// The files whose end [`Disk::lay_out`] leaves as a hole, and their lengths. The model does not know whether a
    /// program has written the zeros there.
    pub fn ending_in_zeros(&self) -> impl Iterator<Item = (Inode, u64)> {
        let all = self.nodes.iter().filter(|(_, node)| node.durable.has_implied_zeros());
        all.map(|(inode, node)| (*inode, node.durable.length()))
    }

    /// The total size of the files' durable contents, without the holes at their ends.
    pub fn stored_bytes(&self) -> u64 {
        self.nodes.values().map(|node| node.durable.stored()).sum()
    }

    /// The files with extended attributes.
    pub fn attributes(&self) -> impl Iterator<Item = (Inode, &[u8])> {
        self.nodes.iter().map(|(inode, node)| (*inode, &node.attributes[..])).filter(|(_, all)| !all.is_empty())
    }

    /// The extended attributes of a file, if the disk has it.
    pub fn attributes_mut(&mut self, inode: Inode) -> Option<&mut Vec<u8>> {
        self.nodes.get_mut(&inode).map(|node| &mut node.attributes)
    }

    /// A file or a directory is made, or a symbolic link with its target.
    pub fn create(&mut self, name: &Name, inode: Inode, mode: u32, target: Option<String>) {
        self.nodes.insert(inode, Node { mode, target, ..Node::default() });
        self.change_names(NameChange::Add { name: name.clone(), inode });
        self.journal(inode, true);
    }

    /// A file gets another name.
    pub fn link(&mut self, name: &Name, inode: Inode) {
        self.change_names(NameChange::Add { name: name.clone(), inode });
        self.journal(inode, false);
    }

    /// A name is removed.
    pub fn remove(&mut self, name: &Name, inode: Inode) {
        self.change_names(NameChange::Remove { name: name.clone(), inode });
        self.journal(inode, false);
    }

    /// A name is moved, and replaces another if there is one.
    pub fn rename(&mut self, from: &Name, to: &Name) {
        let Some(&inode) = self.visible.get(from) else { return };
        let replaces = self.visible.contains_key(to);
        self.change_names(NameChange::Rename { from: from.clone(), to: to.clone(), inode, replaces });
        self.journal(inode, false);
    }

    /// Two names are exchanged.
    pub fn exchange(&mut self, from: &Name, to: &Name) {
        let (Some(&a), Some(&b)) = (self.visible.get(from), self.visible.get(to)) else { return };
        self.change_names(NameChange::Exchange { from: from.clone(), to: to.clone(), inodes: [a, b] });
        self.journal(a, false);
        self.journal(b, false);
    }

    fn change_names(&mut self, change: NameChange) {
        self.operations += 1;
        for directory in change.directories() {
            self.journal(directory, false);
        }
        change.apply(&mut self.visible);
        self.pending.push((self.operations, change));
    }

    /// The last operation has put a change of this file into the journal.
    fn journal(&mut self, inode: Inode, concerns_data: bool) {
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.journal(self.operations, concerns_data);
        }
    }

    /// A mode is set. It survives: a program that depends on its loss would be strange.
    pub fn set_mode(&mut self, inode: Inode, mode: u32) {
        self.operations += 1;
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.mode = mode;
        }
    }

    /// The contents of a file have changed at this time, in nanoseconds since 1970.
    pub fn set_modified(&mut self, inode: Inode, modified_ns: u64) {
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.modified_ns = modified_ns;
        }
    }

    /// Bytes are written into one page of a file.
    pub fn write(&mut self, inode: Inode, offset: u64, bytes: &[u8], through: Through) {
        self.operations += 1;
        let Some(node) = self.nodes.get_mut(&inode) else { return };
        let touched = pages(offset, bytes.len());
        // The next sync writes whole pages, with the bytes that were forgotten.
        for (offset, bytes) in node.forgotten.extract_if(.., |(offset, _)| touched.contains(&(*offset / PAGE))) {
            node.pending.push((self.operations, Change::Write { offset, bytes, through: Through::Memory }));
        }
        if through != Through::Memory {
            node.length = node.length.max(offset + bytes.len() as u64);
        }
        if node.needs_blocks(offset, bytes.len()) {
            node.journal(self.operations, true);
        }
        node.pending.push((self.operations, Change::Write { offset, bytes: bytes.to_vec(), through }));
    }

    /// Bytes are on the disk when the call returns. Older ones stay pending, but must not come back over
    /// them.
    pub fn write_durably(&mut self, inode: Inode, offset: u64, bytes: &[u8], model: DiskModel) {
        self.write(inode, offset, bytes, Through::Call);
        let Some(node) = self.nodes.get_mut(&inode) else { return };
        let Some((_, Change::Write { offset, bytes, .. })) = node.pending.pop() else { return };
        let end = offset + bytes.len() as u64;
        // Linux also syncs the length, so an earlier truncation cannot remove these bytes later.
        let truncates = |(_, change): &(u64, Change)| matches!(change, Change::Length(length) if *length < end);
        if let Some(last) = node.pending.iter().rposition(truncates) {
            node.pending.drain(..=last).for_each(|(_, change)| change.apply(&mut node.durable));
        }
        for (_, change) in &mut node.pending {
            let Change::Write { offset: old_offset, bytes: old, .. } = change else { continue };
            let from = offset.max(*old_offset);
            let to = end.min(*old_offset + old.len() as u64);
            if from < to {
                let new = &bytes[(from - offset) as usize..(to - offset) as usize];
                old[(from - *old_offset) as usize..(to - *old_offset) as usize].copy_from_slice(new);
            }
        }
        node.durable.write(offset, &bytes);
        if model != DiskModel::Posix {
            let journaled = node.journaled[1];
            self.commit(journaled);
        }
    }

    /// The length of a file is set.
    pub fn set_length(&mut self, inode: Inode, length: u64) {
        self.operations += 1;
        let Some(node) = self.nodes.get_mut(&inode) else { return };
        if length < node.length && !length.is_multiple_of(PAGE) {
            // The rest of the last page gets zeros, which reach the disk like other bytes.
            let end = node.length.min(length.next_multiple_of(PAGE));
            let bytes = vec![0; (end - length) as usize];
            let zeros = Change::Write { offset: length, bytes, through: Through::Memory };
            node.pending.push((self.operations, zeros));
        }
        node.length = length;
        node.forgotten.retain(|(offset, bytes)| offset + bytes.len() as u64 <= length);
        node.pending.push((self.operations, Change::Length(length)));
        node.journal(self.operations, true);
    }

    /// A file or a directory is synced.
    pub fn sync(&mut self, inode: Inode, synced: &Synced, model: DiskModel) {
        self.operations += 1;
        let Some(node) = self.nodes.get_mut(&inode) else { return };
        match synced {
            Synced::Range(range) if !node.has_new_length() => node.settle_range(range),
            _ => node.settle(),
        }
        let journaled = node.journaled;
        // ext4 commits its journal for every sync of a directory, also for `fdatasync`, which SQLite uses.
        let journaled = journaled[usize::from(*synced != Synced::All && !self.is_directory(inode))];
        if model != DiskModel::Posix {
            self.commit(journaled);
        } else if self.is_directory(inode) {
            let is_inside = |change: &NameChange| change.directories().contains(&inode);
            let (synced, rest) =
                std::mem::take(&mut self.pending).into_iter().partition(|(_, change)| is_inside(change));
            self.pending = rest;
            let synced: Vec<(u64, NameChange)> = synced;
            synced.iter().for_each(|(_, change)| change.apply(&mut self.durable));
        }
    }

    /// The whole disk is synced.
    pub fn sync_all(&mut self) {
        self.operations += 1;
        self.nodes.values_mut().for_each(Node::settle);
        self.commit(self.operations);
    }

    /// The journal reaches the disk, as it does every few seconds.
    pub fn commit_all(&mut self) {
        self.commit(self.operations);
    }

    /// A sync of a file fails. Linux then forgets the bytes that it could not write.
    pub fn fail_sync(&mut self, inode: Inode) {
        self.operations += 1;
        let Some(node) = self.nodes.get_mut(&inode) else { return };
        let lost = node.pending.extract_if(.., |(_, change)| matches!(change, Change::Write { .. }));
        for (_, change) in lost {
            let Change::Write { offset, bytes, .. } = change else { continue };
            for page in pages(offset, bytes.len()) {
                let from = (page * PAGE).max(offset);
                let to = (page * PAGE + PAGE).min(offset + bytes.len() as u64);
                node.forgotten.push((from, bytes[(from - offset) as usize..(to - offset) as usize].to_vec()));
            }
        }
    }

    /// Makes names and set lengths durable, up to an operation.
    fn commit(&mut self, last: u64) {
        if last <= self.committed {
            return;
        }
        self.committed = last;
        let rest = self.pending.partition_point(|(at, _)| *at <= last);
        for (at, change) in self.pending.drain(..rest) {
            if let NameChange::Rename { inode, replaces: true, .. } = change
                && let Some(node) = self.nodes.get_mut(&inode)
            {
                node.replaced = at;
            }
            change.apply(&mut self.durable);
        }
    }

    fn is_directory(&self, inode: Inode) -> bool {
        self.nodes.get(&inode).is_some_and(|node| node.mode & TYPE == DIRECTORY)
    }
}

impl Node {
    fn journal(&mut self, operation: u64, concerns_data: bool) {
        self.journaled[0] = operation;
        if concerns_data {
            self.journaled[1] = operation;
        }
    }

    /// Whether bytes need new blocks, or a new length.
    fn needs_blocks(&self, offset: u64, length: usize) -> bool {
        offset + length as u64 > self.durable.length() || pages(offset, length).any(|page| !self.durable.has_page(page))
    }

    fn has_new_length(&self) -> bool {
        self.pending.iter().any(|(_, change)| matches!(change, Change::Length(_)))
    }

    /// Makes all contents durable.
    fn settle(&mut self) {
        for (_, change) in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Makes the pages of a range durable.
    fn settle_range(&mut self, range: &Range<u64>) {
        let range = range.start / PAGE * PAGE..range.end.next_multiple_of(PAGE).min(self.length);
        for (at, change) in std::mem::take(&mut self.pending) {
            let Change::Write { offset, bytes, through } = change else { continue };
            let end = offset + bytes.len() as u64;
            let from = range.start.clamp(offset, end);
            let to = range.end.clamp(offset, end);
            let (from, to) = ((from - offset) as usize, (to.max(from) - offset) as usize);
            self.durable.write_at(offset + from as u64, &bytes[from..to], true);
            for (start, rest) in [(0, &bytes[..from]), (to, &bytes[to..])] {
                if !rest.is_empty() {
                    let offset = offset + start as u64;
                    let bytes = rest.to_vec();
                    self.pending.push((at, Change::Write { offset, bytes, through }));
                }
            }
        }
    }
}

impl Change {
    fn apply(&self, contents: &mut Contents) {
        match self {
            Self::Write { offset, bytes, through } => contents.write_at(*offset, bytes, *through != Through::Memory),
            Self::Length(length) => contents.set_length(*length),
        }
    }
}

impl NameChange {
    /// The directories that contain the names.
    fn directories(&self) -> [Inode; 2] {
        match self {
            Self::Add { name, .. } | Self::Remove { name, .. } => [name.directory; 2],
            Self::Rename { from, to, .. } | Self::Exchange { from, to, .. } => [from.directory, to.directory],
        }
    }

    /// Changes the names. An earlier change may be lost, so a name can belong to another file.
    fn apply(&self, names: &mut Names) {
        let remove = |names: &mut Names, name: &Name, inode: Inode| {
            if names.get(name) == Some(&inode) {
                names.remove(name);
            }
        };
        match self {
            Self::Add { name, inode } => drop(names.insert(name.clone(), *inode)),
            Self::Remove { name, inode } => remove(names, name, *inode),
            Self::Rename { from, to, inode, .. } => {
                remove(names, from, *inode);
                names.insert(to.clone(), *inode);
            }
            Self::Exchange { from, to, inodes: [a, b] } => {
                names.insert(from.clone(), *b);
                names.insert(to.clone(), *a);
            }
        }
    }
}
