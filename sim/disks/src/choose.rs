//! Chooses which pending changes survive a power loss.

use std::collections::BTreeSet;

use seeds::Stream;

use super::{Change, Contents, Disk, DiskModel, Inode, NameChange, PAGE, Survivors, Through, pages};

/// A pending change, or a piece of one, that a power loss keeps or loses as a whole.
#[derive(Clone, Debug)]
pub struct Item {
    /// The operation that it belongs to.
    pub operation: u64,
    /// The change.
    pub part: Part,
}

/// The part of the disk that an item changes.
#[derive(Clone, Debug)]
pub enum Part {
    /// A change of names, by its position.
    Name(usize),
    /// A length that was set, by inode and position.
    Length(Inode, usize),
    /// The length that a file got by a write.
    Growth {
        /// The file.
        inode: Inode,
        /// The new length.
        to: u64,
        /// Whether the journal has it at once. Otherwise the file grows when it gets its blocks.
        at_once: bool,
    },
    /// A piece of a write.
    Piece {
        /// The file.
        inode: Inode,
        /// The position of the write.
        change: usize,
        /// The first byte of the write that belongs to the piece.
        from: usize,
        /// The byte behind the last one.
        to: usize,
        /// Whether the file had no block at this place.
        needs_block: bool,
    },
}

impl Item {
    /// Whether the journal has the change as soon as it is made.
    pub(crate) fn is_journaled(&self) -> bool {
        matches!(self.part, Part::Name(_) | Part::Length(..) | Part::Growth { at_once: true, .. })
    }
}

/// The number of bytes that the disk writes atomically.
fn piece_bytes(model: DiskModel) -> u64 {
    if model == DiskModel::Ext4 { PAGE } else { 512 }
}

/// The operation of a random item.
pub fn cut(items: &[Item], stream: &mut Stream) -> u64 {
    stream.pick(items).map_or(0, |item| item.operation)
}

/// The number of equally likely modes of a power loss.
pub(crate) const LOSS_MODES: u64 = 7;

/// Returns the rule for a mode below [`LOSS_MODES`]. One mode keeps the changes before the operation `cut`.
pub(crate) fn survivors_in_mode(mode: u64, cut: u64) -> Survivors {
    match mode {
        0 | 3 => Survivors::Nothing,
        1 => Survivors::Before(cut),
        2 => Survivors::Half,
        4 => Survivors::Most,
        5 => Survivors::Names,
        _ => Survivors::Bytes,
    }
}

impl Disk {
    /// Everything that a power loss may lose, the oldest first.
    pub fn items(&self, model: DiskModel) -> Vec<Item> {
        let names = self.pending.iter().enumerate();
        let mut items: Vec<Item> =
            names.map(|(position, (at, _))| Item { operation: *at, part: Part::Name(position) }).collect();
        for inode in self.nodes.keys() {
            self.items_of_file(*inode, model, &mut items);
        }
        items.sort_by_key(|item| item.operation);
        items
    }

    fn items_of_file(&self, inode: Inode, model: DiskModel, items: &mut Vec<Item>) {
        let (node, piece_bytes) = (&self.nodes[&inode], piece_bytes(model));
        let mut length = node.durable.length();
        // A file that was cut gets new blocks from this page on.
        let mut first_new = u64::MAX;
        // These pages can have got their blocks since.
        let mut written = BTreeSet::new();
        for (position, (at, change)) in node.pending.iter().enumerate() {
            let mut add = |part| items.push(Item { operation: *at, part });
            let (offset, bytes, through) = match change {
                Change::Length(new) => {
                    if *new < length {
                        first_new = first_new.min(new.div_ceil(PAGE));
                        written.retain(|page| *page < first_new);
                    }
                    length = *new;
                    add(Part::Length(inode, position));
                    continue;
                }
                Change::Write { offset, bytes, through } => (*offset, bytes, *through),
            };
            let has_block = |at: u64| at / PAGE < first_new && node.durable.has_page(at / PAGE);
            let end = offset + bytes.len() as u64;
            let grows = through != Through::Memory && end > length;
            let is_end = through == Through::Call;
            let at_once = model == DiskModel::Ext4 && grows && is_end && has_block(end - 1);
            // The rest of the last block can be there before new blocks are.
            let fills_block = length > offset / PAGE * PAGE;
            if grows && model == DiskModel::Ext4 && (fills_block || is_end) {
                add(Part::Growth { inode, to: end, at_once });
            }
            let mut from = 0;
            while from < bytes.len() {
                let start = offset + from as u64;
                let piece_end = (start / piece_bytes * piece_bytes + piece_bytes).min(end);
                let to = (piece_end - offset) as usize;
                if grows && model != DiskModel::Ext4 && piece_end > length {
                    add(Part::Growth { inode, to: piece_end, at_once: false });
                }
                let needs_block = !has_block(start) && !written.contains(&(start / PAGE));
                add(Part::Piece { inode, change: position, from, to, needs_block });
                from = to;
            }
            written.extend(pages(offset, bytes.len()));
            if grows {
                length = end;
            }
        }
    }

    /// The page that a piece of a write belongs to.
    pub(crate) fn page_of(&self, inode: Inode, change: usize, from: usize) -> u64 {
        match self.nodes[&inode].pending[change].1 {
            Change::Write { offset, .. } => (offset + from as u64) / PAGE,
            Change::Length(length) => length / PAGE,
        }
    }

    /// Draws which items survive. It never keeps all on purpose, since a kill does that already.
    pub fn draw(&self, items: &[Item], model: DiskModel, stream: &mut Stream) -> Vec<bool> {
        if model == DiskModel::Kill {
            return vec![true; items.len()];
        }
        let mode = stream.below(LOSS_MODES);
        let survivors = survivors_in_mode(mode, cut(items, stream));
        self.draw_as(items, model, survivors, stream)
    }

    /// Draws which items survive by this rule, as far as the model allows it.
    pub fn draw_as(&self, items: &[Item], model: DiskModel, survivors: Survivors, stream: &mut Stream) -> Vec<bool> {
        let survives = |item: &Item| {
            let is_name = !matches!(item.part, Part::Piece { .. });
            survivors.contain(item.operation, is_name, stream)
        };
        let mut kept: Vec<bool> = items.iter().map(survives).collect();
        self.make_possible(items, model, &mut kept);
        kept
    }

    /// Whether the file system can leave this combination behind.
    pub fn is_possible(&self, items: &[Item], model: DiskModel, kept: &[bool]) -> bool {
        let mut possible = kept.to_vec();
        self.make_possible(items, model, &mut possible);
        possible == kept
    }

    /// Changes a combination into one that the file system can leave behind.
    pub fn make_possible(&self, items: &[Item], model: DiskModel, kept: &mut [bool]) {
        match model {
            DiskModel::Kill => return kept.fill(true),
            DiskModel::Posix => return,
            DiskModel::Ext4 | DiskModel::Rough => {}
        }
        // Once a change is not in the journal, no later one is.
        let mut journal_goes_on = true;
        // The disk gets the contents that a page had at some time. So once a change of a page is lost,
        // all later ones are.
        let mut outdated = BTreeSet::new();
        for (item, kept) in items.iter().zip(&mut *kept) {
            if item.is_journaled() {
                journal_goes_on &= *kept || item.operation <= self.committed;
                *kept = journal_goes_on;
            }
            match item.part {
                Part::Name(_) | Part::Growth { at_once: true, .. } => {}
                Part::Length(inode, position) => {
                    if let (true, Change::Length(length)) = (*kept, &self.nodes[&inode].pending[position].1) {
                        outdated.retain(|(file, place)| *file != inode || place * piece_bytes(model) < *length);
                    }
                }
                Part::Growth { inode, .. } => {
                    *kept = *kept && journal_goes_on || item.operation < self.nodes[&inode].replaced;
                }
                Part::Piece { inode, change, from, needs_block, .. } => {
                    let Change::Write { offset, .. } = self.nodes[&inode].pending[change].1 else { continue };
                    let place = (inode, (offset + from as u64) / piece_bytes(model));
                    *kept &= (journal_goes_on || !needs_block) && !outdated.contains(&place);
                    if !*kept {
                        outdated.insert(place);
                    }
                }
            }
        }
        self.keep_replacements(items, kept);
    }

    /// A file that replaces another has its blocks, if the rename survives.
    fn keep_replacements(&self, items: &[Item], kept: &mut [bool]) {
        for position in 0..items.len() {
            let Part::Name(name) = items[position].part else { continue };
            let NameChange::Rename { inode: renamed, replaces: true, .. } = self.pending[name].1 else { continue };
            if !kept[position] {
                continue;
            }
            for (earlier, kept) in items[..position].iter().zip(&mut *kept) {
                *kept |= matches!(earlier.part, Part::Growth { inode, .. } if inode == renamed);
            }
        }
    }

    /// Does what an item stands for to the contents of its file.
    fn apply_to(&self, contents: &mut Contents, part: &Part) {
        match part {
            Part::Name(_) => {}
            Part::Length(inode, position) => self.nodes[inode].pending[*position].1.apply(contents),
            Part::Growth { to, .. } => contents.set_length(contents.length().max(*to)),
            Part::Piece { inode, change, from, to, .. } => {
                if let Change::Write { offset, bytes, .. } = &self.nodes[inode].pending[*change].1 {
                    contents.put(offset + *from as u64, &bytes[*from..*to]);
                }
            }
        }
    }

    /// The contents of a file after a power loss that keeps these items.
    pub(crate) fn contents_after(&self, inode: Inode, items: &[Item], kept: &[bool]) -> Contents {
        let mut contents = self.nodes[&inode].durable.clone();
        let kept = items.iter().zip(kept).filter(|(item, kept)| **kept && item.part.inode() == Some(inode));
        kept.for_each(|(item, _)| self.apply_to(&mut contents, &item.part));
        contents.trim();
        contents
    }

    /// The disk after a power loss that keeps these items.
    pub fn after_loss(&self, items: &[Item], kept: &[bool]) -> Disk {
        let mut names = self.durable.clone();
        let mut nodes = self.nodes.clone();
        for node in nodes.values_mut() {
            node.pending.clear();
            node.forgotten.clear();
        }
        for (item, _) in items.iter().zip(kept).filter(|(_, kept)| **kept) {
            match (&item.part, item.part.inode().and_then(|inode| nodes.get_mut(&inode))) {
                (Part::Name(position), _) => self.pending[*position].1.apply(&mut names),
                (part, Some(node)) => self.apply_to(&mut node.durable, part),
                (_, None) => {}
            }
        }
        nodes.values_mut().for_each(|node| node.durable.trim());
        let mut disk = Disk { nodes, ..Disk::new(self.root) };
        disk.keep_reachable(names);
        disk
    }
}

impl Part {
    /// The file that the item changes.
    pub(crate) fn inode(&self) -> Option<Inode> {
        match self {
            Self::Name(_) => None,
            Self::Length(inode, _) | Self::Growth { inode, .. } | Self::Piece { inode, .. } => Some(*inode),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seeds::Seed;

    use crate::{Found, Name, Synced, Tree};

    const FILE: Inode = 2;

    fn name(last: &str) -> Name {
        Name { directory: 1, last: last.to_owned() }
    }

    /// A disk with a file of 8 KiB that is durable.
    fn disk() -> Disk {
        let mut disk = Disk::new(1);
        disk.create(&name("file"), FILE, 0o100_644, None);
        disk.write(FILE, 0, &[7; 8_192], Through::Call);
        disk.sync(FILE, &Synced::All, DiskModel::Ext4);
        disk
    }

    fn write(disk: &mut Disk, offset: u64, bytes: &[u8]) {
        disk.write(FILE, offset, bytes, Through::Call);
    }

    /// All states that a power loss can leave of a file. `None` means that it does not exist.
    fn states(disk: &Disk, model: DiskModel, last: &str) -> BTreeSet<Option<Vec<u8>>> {
        let items = disk.items(model);
        let draws = (0..400).map(|seed| disk.draw(&items, model, &mut Seed::new(seed).stream()));
        draws.map(|kept| disk.after_loss(&items, &kept).read(&name(last))).collect()
    }

    #[test]
    fn no_change_of_a_page_survives_an_earlier_one() {
        let mut disk = disk();
        [(0, 1), (9, 2), (5_000, 3)].into_iter().for_each(|(offset, byte)| write(&mut disk, offset, &[byte]));
        let states = states(&disk, DiskModel::Ext4, "file");
        let has = |found: [u8; 3]| states.iter().flatten().any(|bytes| [bytes[0], bytes[9], bytes[5_000]] == found);
        assert!(has([1, 7, 3]) && has([7, 7, 3]) && has([1, 2, 7]) && !has([7, 2, 3]));
    }

    #[test]
    fn an_earlier_truncation_does_not_remove_a_durable_write() {
        for model in [DiskModel::Ext4, DiskModel::Posix] {
            let mut disk = disk();
            disk.set_length(FILE, 0);
            disk.write_durably(FILE, 0, &[1; 10], model);
            assert_eq!(states(&disk, model, "file"), BTreeSet::from([Some(vec![1; 10])]));
        }
    }

    #[test]
    fn a_length_survives_without_its_bytes() {
        let mut disk = disk();
        disk.create(&name("log"), 3, 0o100_644, None);
        disk.write(3, 0, &[1; 100], Through::Call);
        disk.sync(3, &Synced::All, DiskModel::Ext4);
        disk.write(3, 100, &[2; 50], Through::Call);
        let zeros = [vec![1; 100], vec![0; 50]].concat();
        let whole = [vec![1; 100], vec![2; 50]].concat();
        assert_eq!(
            states(&disk, DiskModel::Ext4, "log"),
            BTreeSet::from([Some(vec![1; 100]), Some(zeros), Some(whole)])
        );
    }

    #[test]
    fn a_file_that_replaces_another_can_contain_zeros() {
        let mut disk = disk();
        disk.create(&name("new"), 3, 0o100_644, None);
        disk.write(3, 0, &[9; 10], Through::Call);
        disk.rename(&name("new"), &name("file"));
        let expected = [vec![7; 8_192], vec![0; 10], vec![9; 10]].map(Some);
        assert_eq!(states(&disk, DiskModel::Ext4, "file"), BTreeSet::from(expected.clone()));
        disk.sync(3, &Synced::Data, DiskModel::Ext4);
        assert_eq!(states(&disk, DiskModel::Ext4, "file"), BTreeSet::from([expected[0].clone(), expected[2].clone()]));
        disk.sync(1, &Synced::All, DiskModel::Ext4);
        assert_eq!(states(&disk, DiskModel::Ext4, "file"), BTreeSet::from([expected[2].clone()]));
    }

    #[test]
    fn fdatasync_of_a_directory_makes_its_names_durable() {
        let mut disk = disk();
        disk.rename(&name("file"), &name("other"));
        disk.sync(1, &Synced::Data, DiskModel::Ext4);
        assert_eq!(states(&disk, DiskModel::Ext4, "file"), BTreeSet::from([None]));
    }

    #[test]
    fn a_sync_commits_only_up_to_the_last_change_of_its_file() {
        let mut disk = disk();
        disk.create(&name("other"), 3, 0o100_644, None);
        write(&mut disk, 0, &[1]);
        disk.sync(FILE, &Synced::Data, DiskModel::Ext4);
        assert!(states(&disk, DiskModel::Ext4, "other").contains(&None));
        write(&mut disk, 8_192, &[1]);
        disk.sync(FILE, &Synced::Data, DiskModel::Ext4);
        assert!(!states(&disk, DiskModel::Ext4, "other").contains(&None));
    }

    #[test]
    fn a_file_grows_only_after_all_earlier_changes_of_names() {
        let mut disk = disk();
        disk.create(&name("segment"), 3, 0o100_644, None);
        write(&mut disk, 8_192, b"segment");
        let items = disk.items(DiskModel::Ext4);
        for seed in 0..400 {
            let kept = disk.draw(&items, DiskModel::Ext4, &mut Seed::new(seed).stream());
            let after = disk.after_loss(&items, &kept);
            let has_grown = after.read(&name("file")).is_some_and(|bytes| bytes.len() > 8_192);
            assert!(!has_grown || after.read(&name("segment")).is_some());
        }
    }

    #[test]
    fn a_sync_of_a_range_covers_no_other_page() {
        let mut disk = disk();
        [(0, 1), (5_000, 2)].into_iter().for_each(|(at, byte)| disk.write(FILE, at, &[byte], Through::Memory));
        disk.sync(FILE, &Synced::Range(0..4_096), DiskModel::Ext4);
        let states = states(&disk, DiskModel::Ext4, "file");
        let found: BTreeSet<_> = states.iter().flatten().map(|bytes| (bytes[0], bytes[5_000])).collect();
        assert_eq!(found, BTreeSet::from([(1, 2), (1, 7)]));
    }

    #[test]
    fn bytes_that_a_failed_sync_forgot_return_with_their_page() {
        let mut disk = disk();
        write(&mut disk, 0, &[1]);
        write(&mut disk, 5_000, &[2]);
        disk.fail_sync(FILE);
        write(&mut disk, 9, &[3]);
        disk.sync(FILE, &Synced::All, DiskModel::Ext4);
        let mut expected = vec![7; 8_192];
        (expected[0], expected[9]) = (1, 3);
        assert_eq!(states(&disk, DiskModel::Ext4, "file"), BTreeSet::from([Some(expected)]));
    }

    #[test]
    fn a_change_through_memory_does_not_extend_a_file() {
        let mut disk = disk();
        disk.write(FILE, 8_190, &[1; 4], Through::Memory);
        disk.sync(FILE, &Synced::All, DiskModel::Ext4);
        assert_eq!(disk.nodes[&FILE].durable.length(), 8_192);
    }

    #[test]
    fn every_state_that_the_model_draws_can_be_explained() {
        let mut disk = disk();
        disk.create(&name("new"), 3, 0o100_644, None);
        disk.write(3, 0, &[1; 4_096], Through::PartOfCall);
        disk.write(3, 4_096, &[1; 900], Through::Call);
        disk.set_length(FILE, 100);
        write(&mut disk, 100, &[2; 50]);
        disk.rename(&name("new"), &name("file"));
        disk.write(3, 4_000, &[3; 10], Through::Call);
        let items = disk.items(DiskModel::Ext4);
        for seed in 0..400 {
            let kept = disk.draw(&items, DiskModel::Ext4, &mut Seed::new(seed).stream());
            let tree = disk.after_loss(&items, &kept).tree();
            disk.explain(DiskModel::Ext4, &tree).expect("the model has drawn it");
            if let Some(Found::File(bytes)) = tree.get("/file").filter(|_| !kept.contains(&false)) {
                let wrong = Tree::from([("/file".to_owned(), Found::File(vec![8; bytes.len()]))]);
                disk.explain(DiskModel::Ext4, &wrong).expect_err("no program wrote these bytes");
            }
        }
    }
}
