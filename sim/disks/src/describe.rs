//! Describes files and pending changes in human-readable form.

use super::{Change, Disk, Inode, Item, Name, NameChange, Part};

impl Disk {
    /// The path of a file, from the root of the disk.
    pub fn path(&self, inode: Inode) -> String {
        match self.visible.iter().find(|(_, named)| **named == inode) {
            _ if inode == self.root => "/".to_owned(),
            Some((name, _)) => self.path_of(name),
            None => "a removed file".to_owned(),
        }
    }

    /// The path of a name.
    pub fn path_of(&self, name: &Name) -> String {
        let parent = self.path(name.directory);
        format!("{}/{}", parent.trim_end_matches('/'), name.last)
    }

    /// Describes something that a power loss may lose.
    pub fn describe_item(&self, item: &Item) -> String {
        match &item.part {
            Part::Name(position) => match &self.pending[*position].1 {
                NameChange::Add { name, .. } => format!("the name {}", self.path_of(name)),
                NameChange::Remove { name, .. } => format!("the removal of {}", self.path_of(name)),
                NameChange::Rename { from, to, .. } => {
                    format!("the renaming of {} to {}", self.path_of(from), self.path_of(to))
                }
                NameChange::Exchange { from, to, .. } => {
                    format!("the exchange of {} and {}", self.path_of(from), self.path_of(to))
                }
            },
            Part::Length(inode, position) => match self.nodes[inode].pending[*position].1 {
                Change::Length(length) => format!("the length {length} of {}", self.path(*inode)),
                Change::Write { .. } => unreachable!("the item names a length"),
            },
            Part::Growth { inode, to, .. } => format!("the growth of {} to {to} bytes", self.path(*inode)),
            Part::Piece { inode, change, from, to, .. } => match &self.nodes[inode].pending[*change].1 {
                Change::Write { offset, .. } => {
                    let (from, to) = (offset + *from as u64, offset + *to as u64);
                    format!("bytes {from}..{to} of {}", self.path(*inode))
                }
                Change::Length(_) => unreachable!("the item names a write"),
            },
        }
    }
}
