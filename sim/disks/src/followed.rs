//! Lets a simulator that tracks file changes itself use the disk model. Such a simulator keeps its own files, because
//! programs read them all the time.
//!
//! At a power loss, it gives the model the durable state and the changes since then, with its own sequence numbers.

use std::time::Duration;

use super::{Contents, DIRECTORY, Disk, Inode, Name, Node, PAGE, Through};

/// ext4 writes its journal to the disk after this time, even if no program asks for it.
pub const COMMITTED_AFTER: Duration = Duration::from_secs(6);

/// The same for the contents of files.
pub const WRITTEN_AFTER: Duration = Duration::from_secs(35);

/// The parts of a call that writes many pages have numbers of their own.
const PARTS: u64 = 1 << 20;

impl Disk {
    /// The next change has this number. The changes of each file come in order, and so do those of names.
    pub fn begin(&mut self, number: u64) {
        self.operations = number * PARTS;
    }

    /// A durable name, before any change.
    pub fn has_name(&mut self, name: Name, inode: Inode) {
        self.durable.insert(name.clone(), inode);
        self.visible.insert(name, inode);
    }

    /// A file or a directory, with its durable bytes. A renamed file may have replaced another, by the change
    /// with this number.
    pub fn has_file(&mut self, inode: Inode, is_directory: bool, durable: Contents, replaced: u64) {
        let mode = if is_directory { DIRECTORY | 0o755 } else { 0o100_644 };
        let node = Node { mode, length: durable.length(), durable, replaced: replaced * PARTS, ..Node::default() };
        self.nodes.insert(inode, node);
    }

    /// A call writes bytes, which can be many.
    pub fn write_all(&mut self, inode: Inode, offset: u64, bytes: &[u8]) {
        let (mut from, end) = (offset, offset + bytes.len() as u64);
        while from < end {
            let to = (from / PAGE * PAGE + PAGE).min(end);
            let through = if to == end { Through::Call } else { Through::PartOfCall };
            self.write(inode, from, &bytes[(from - offset) as usize..(to - offset) as usize], through);
            from = to;
        }
    }

    /// The journal is durable up to the change with this number.
    pub fn commit_up_to(&mut self, number: u64) {
        self.commit((number + 1) * PARTS - 1);
    }

    /// All names, and the inodes.
    pub fn names(&self) -> impl Iterator<Item = (&Name, Inode)> {
        self.visible.iter().map(|(name, inode)| (name, *inode))
    }

    /// The bytes of a file without pending changes.
    pub fn bytes(&self, inode: Inode) -> Option<&Contents> {
        self.nodes.get(&inode).map(|node| &node.durable)
    }
}
