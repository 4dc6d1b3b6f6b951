//! Reuses real files after a power loss, so that the loss costs in proportion to what was unsynced.

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use super::{Change, Contents, Disk, Inode, Node};

/// Real files that already have the contents that a power loss left. They wait in a directory for
/// [`Disk::lay_out_with`], and keep their inodes.
#[derive(Default)]
pub struct Salvaged {
    directory: PathBuf,
    inodes: BTreeSet<Inode>,
}

impl Salvaged {
    /// Returns the inodes of the files that were taken out.
    pub fn inodes(&self) -> impl Iterator<Item = Inode> {
        self.inodes.iter().copied()
    }

    /// Returns false if the file was not salvaged.
    pub(super) fn move_to(&self, inode: Inode, path: &Path) -> io::Result<bool> {
        let is_salvaged = self.inodes.contains(&inode);
        if is_salvaged {
            fs::rename(self.directory.join(inode.to_string()), path)?;
        }
        Ok(is_salvaged)
    }
}

impl Disk {
    /// Moves the regular files that `after` still has from `real` into the directory `waiting`, and undoes what the
    /// power loss took from them. `self` is the disk before the loss, and `real` has its files.
    ///
    /// It leaves the files for which `is_followed` is false, because they may have changed without the model knowing.
    pub fn salvage(
        &self,
        after: &Self,
        (real, waiting): (&Path, &Path),
        is_followed: &dyn Fn(Inode) -> bool,
    ) -> io::Result<Salvaged> {
        let mut salvaged = Salvaged { directory: waiting.to_owned(), inodes: BTreeSet::new() };
        let mut directories = vec![real.to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()? {
                let (path, metadata) = (entry.path(), entry.metadata()?);
                let inode = metadata.ino();
                if metadata.is_dir() {
                    directories.push(path);
                } else if let (Some(old), Some(new)) = (self.nodes.get(&inode), after.nodes.get(&inode))
                    && metadata.is_file()
                    && metadata.len() == old.length
                    && is_followed(inode)
                    // Linux refuses writes to a program until it has cleaned up after the last process that ran it.
                    && (old.pending.is_empty() || old.mode & 0o111 == 0)
                    && salvaged.inodes.insert(inode)
                {
                    old.undo_pending(&path, &new.durable)?;
                    fs::rename(path, waiting.join(inode.to_string()))?;
                }
            }
        }
        Ok(salvaged)
    }
}

impl Node {
    /// Gives the real file the contents `after`, which differ from its own only where changes are pending.
    fn undo_pending(&self, path: &Path, after: &Contents) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let file = fs::OpenOptions::new().write(true).open(path)?;
        let set_lengths = self.pending.iter().filter_map(|(_, change)| match change {
            Change::Length(length) => Some(*length),
            Change::Write { .. } => None,
        });
        let shortest = set_lengths.fold(self.durable.length().min(after.length()), u64::min);
        file.set_len(shortest)?;
        after.copy_to(&file, shortest..after.stored())?;
        for (_, change) in &self.pending {
            if let Change::Write { offset, bytes, .. } = change {
                after.copy_to(&file, *offset..shortest.min(offset + bytes.len() as u64))?;
            }
        }
        file.set_len(after.length())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use seeds::Seed;

    use super::*;
    use crate::{DiskModel, Name, Synced};

    #[test]
    fn a_salvaged_file_has_exactly_what_the_power_loss_left() {
        for seed in 0..600 {
            let mut stream = Seed::new(seed).stream();
            let model = if seed % 2 == 0 { DiskModel::Ext4 } else { DiskModel::Posix };
            let top = tempfile::tempdir().unwrap();
            let [old, waiting, new] = ["old", "waiting", "new"].map(|name| top.path().join(name));
            [&old, &waiting, &new].into_iter().for_each(|path| fs::create_dir(path).unwrap());
            let file = fs::File::create(old.join("data")).unwrap();
            let (root, inode) = (old.metadata().unwrap().ino(), file.metadata().unwrap().ino());
            let mut disk = Disk::new(root);
            disk.create(&Name { directory: root, last: "data".to_owned() }, inode, 0o100_644, None);
            disk.sync_all();

            for round in 1..9 {
                let (at, bytes) = (stream.below(20_000), vec![round; 1 + stream.below(9_000) as usize]);
                match stream.below(6) {
                    0 => disk.sync(inode, &Synced::All, model),
                    1 => {
                        file.set_len(at).unwrap();
                        disk.set_length(inode, at);
                    }
                    kind => {
                        file.write_all_at(&bytes, at).unwrap();
                        if kind == 2 {
                            disk.write_durably(inode, at, &bytes, model);
                        } else {
                            disk.write_all(inode, at, &bytes);
                        }
                    }
                }
            }

            let items = disk.items(model);
            let after = disk.after_loss(&items, &disk.draw(&items, model, &mut stream));
            let is_followed = seed % 10 != 0;
            let salvaged = disk.salvage(&after, (&old, &waiting), &|_| is_followed).unwrap();
            let after = after.lay_out_with(&new, &salvaged).unwrap();
            assert_eq!(after.difference(&new).unwrap(), None, "seed {seed}");
            assert_eq!(new.join("data").metadata().unwrap().ino() == inode, is_followed);
        }
    }
}
