//! Summarizes a power loss by file, for reports.

use std::collections::BTreeSet;

use super::{Disk, Item, Name, NameChange, Part};

/// The effect of a power loss on one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileLoss {
    /// The file is gone, because its directory entry was not durable.
    Name,
    /// The file exists again, because its removal was not durable.
    Removal,
    /// The rename that gave the file its name is undone.
    Rename {
        /// The path before that rename.
        from: String,
    },
    /// The file is shorter.
    Tail {
        /// The length after the power loss.
        kept: u64,
        /// The length before the power loss.
        length: u64,
    },
    /// The file is no shorter, but lacks some of its changes.
    Writes,
}

impl Disk {
    /// Returns the path, relative to the disk, and the loss of each file that a power loss changed. `after` is the
    /// result of [`Disk::after_loss`] for `items` and `kept`.
    pub fn lost_files(&self, items: &[Item], kept: &[bool], after: &Disk) -> Vec<(String, FileLoss)> {
        let path = |disk: &Disk, name: &Name| disk.path_of(name).trim_start_matches('/').to_owned();
        let mut losses = Vec::new();
        let mut changed = BTreeSet::new();
        for (item, _) in items.iter().zip(kept).filter(|(_, kept)| !**kept) {
            match &item.part {
                Part::Length(inode, _) | Part::Growth { inode, .. } | Part::Piece { inode, .. } => {
                    changed.insert(*inode);
                }
                Part::Name(position) => {
                    let (name, loss) = match &self.pending[*position].1 {
                        NameChange::Add { name, .. } if after.visible.contains_key(name) => continue,
                        NameChange::Add { name, .. } => (name, FileLoss::Name),
                        NameChange::Remove { name, .. } if !after.visible.contains_key(name) => continue,
                        NameChange::Remove { name, .. } => (name, FileLoss::Removal),
                        NameChange::Rename { from, to, .. } | NameChange::Exchange { from, to, .. } => {
                            (to, FileLoss::Rename { from: path(self, from) })
                        }
                    };
                    // A temporary file that exists neither before nor after the power loss is no damage.
                    if self.visible.get(name) != after.visible.get(name) {
                        losses.push((path(self, name), loss));
                    }
                }
            }
        }

        for (name, inode) in after.visible.iter().filter(|(_, inode)| changed.contains(inode)) {
            let (Some(old), Some(new)) = (self.nodes.get(inode), after.nodes.get(inode)) else { continue };
            let (kept, length) = (new.durable.length(), old.length);
            let loss = if kept < length { FileLoss::Tail { kept, length } } else { FileLoss::Writes };
            losses.push((path(after, name), loss));
        }
        let mut seen = BTreeSet::new();
        losses.retain(|(path, _)| seen.insert(path.clone()));
        losses
    }
}
