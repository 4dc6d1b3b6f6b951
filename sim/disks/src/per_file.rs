//! Chooses which pending changes survive a power loss, with a random stream for each file.
//!
//! A file's stream derives from its path, so other files do not affect its draws. Only ext4's journal connects files:
//! it reaches the disk in order, so it must end at one point for all of them. No choice of that point can ignore every
//! file. One file therefore makes it, and the others have no say, however many changes they have in the journal.

use std::collections::BTreeMap;

use seeds::Seed;

use crate::{
    Disk, DiskModel, Inode, Item, Name, NameChange, Part, Survivors,
    choose::{LOSS_MODES, cut, survivors_in_mode},
};

impl Disk {
    /// Draws which items survive, with a stream for each file. The file system can leave the result behind.
    pub fn draw_per_file(&self, items: &[Item], model: DiskModel, seed: Seed) -> Vec<bool> {
        // This is the first number, as in `draw`, so both choose the same mode for a seed.
        let mode = seed.stream().below(LOSS_MODES);
        let files = self.items_by_file(items, seed.split("files"));
        let can_end_journal = |item: &Item| item.is_journaled() && item.operation > self.committed;

        let mut kept = vec![false; items.len()];
        let mut is_journal_decided = false;
        // The files are sorted by their seeds, so each is equally likely to decide where the journal ends.
        for (file_seed, positions) in files {
            let own: Vec<Item> = positions.iter().map(|position| items[*position].clone()).collect();
            let stream = &mut file_seed.stream();
            let survivors = survivors_in_mode(mode, cut(&own, stream));
            let follows_journal = is_journal_decided && model != DiskModel::Posix && survivors != Survivors::Nothing;
            for (position, item) in positions.into_iter().zip(&own) {
                let is_name = !matches!(item.part, Part::Piece { .. });
                let is_drawn = survivors.contain(item.operation, is_name, stream);
                kept[position] = is_drawn || (follows_journal && item.is_journaled());
            }
            is_journal_decided |= own.iter().any(can_end_journal);
        }
        // This drops everything that comes after the end of the journal.
        self.make_possible(items, model, &mut kept);
        kept
    }

    /// Groups the positions of `items` by the seed of their file, which derives from `seed` and the file's path.
    fn items_by_file(&self, items: &[Item], seed: Seed) -> BTreeMap<Seed, Vec<usize>> {
        let names = self.latest_names();
        let path_seed = |inode: Inode| {
            let components = std::iter::successors(names.get(&inode), |name| names.get(&name.directory));
            // The limit guards against a cycle among the names of removed directories.
            components.take(names.len()).fold(seed, |seed, name| seed.split(&name.last))
        };

        let mut seeds = BTreeMap::new();
        let mut files = BTreeMap::<Seed, Vec<usize>>::new();
        for (position, item) in items.iter().enumerate() {
            let inode = match item.part {
                Part::Name(change) => self.pending[change].1.file_and_name().0,
                Part::Length(inode, _) | Part::Growth { inode, .. } | Part::Piece { inode, .. } => inode,
            };
            let file_seed = *seeds.entry(inode).or_insert_with(|| path_seed(inode));
            files.entry(file_seed).or_default().push(position);
        }
        files
    }

    /// Returns a name for each file that a power loss can leave: its current one, or else the last that it had.
    fn latest_names(&self) -> BTreeMap<Inode, &Name> {
        let mut names = BTreeMap::new();
        names.extend(self.durable.iter().map(|(name, inode)| (*inode, name)));
        names.extend(self.pending.iter().map(|(_, change)| change.file_and_name()));
        names.extend(self.visible.iter().map(|(name, inode)| (*inode, name)));
        names
    }
}

impl NameChange {
    /// Returns the file that the change concerns, and the name that it gets or loses.
    fn file_and_name(&self) -> (Inode, &Name) {
        match self {
            Self::Add { name, inode } | Self::Remove { name, inode } => (*inode, name),
            Self::Rename { to, inode, .. } | Self::Exchange { to, inodes: [inode, _], .. } => (*inode, to),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{PAGE, Through};

    fn name(last: &str) -> Name {
        Name { directory: 1, last: last.to_owned() }
    }

    /// Returns a disk with these files, each of which has `pages` unsynced pages.
    fn disk_with(files: &[&str], pages: u64, are_names_durable: bool) -> Disk {
        let mut disk = Disk::new(1);
        for (inode, file) in (2..).zip(files) {
            disk.create(&name(file), inode, 0o100_644, None);
            (0..pages).for_each(|page| disk.write(inode, page * PAGE, &[1; PAGE as usize], Through::Call));
        }
        if are_names_durable {
            disk.commit_all();
        }
        disk
    }

    #[test]
    fn unrelated_files_do_not_change_which_writes_survive() {
        for model in [DiskModel::Ext4, DiskModel::Rough, DiskModel::Posix] {
            let outcomes = |files: &[&str]| -> Vec<_> {
                let disk = disk_with(files, 4, model != DiskModel::Posix);
                let items = disk.items(model);
                let draws = (0..40).map(|seed| disk.draw_per_file(&items, model, Seed::new(seed)));
                draws.map(|kept| disk.after_loss(&items, &kept).read(&name("data"))).collect()
            };
            let alone = outcomes(&["data"]);
            assert!(alone == outcomes(&["before", "data", "after"]), "{model}");
            assert!(BTreeSet::from_iter(alone).len() > 5, "{model}");
        }
    }

    #[test]
    fn separate_streams_reach_the_same_states_as_a_shared_one() {
        let disk = disk_with(&["a", "b"], 1, false);
        let items = disk.items(DiskModel::Ext4);
        let seeds = || (0..3000).map(Seed::new);
        let shared: BTreeSet<_> = seeds().map(|seed| disk.draw(&items, DiskModel::Ext4, &mut seed.stream())).collect();
        assert_eq!(shared, seeds().map(|seed| disk.draw_per_file(&items, DiskModel::Ext4, seed)).collect());
    }
}
