//! Works out which pending changes must have survived a power loss to produce a given disk state.

use std::collections::BTreeMap;

use super::{Disk, DiskModel, Inode, Item, Name, PAGE, Part};

/// The files of a disk as programs find them, by path.
pub type Tree = BTreeMap<String, Found>;

/// A file or a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A directory.
    Directory,
    /// A file with these bytes.
    File(Vec<u8>),
}

impl Disk {
    /// All files as programs see them, if nothing is pending.
    pub fn tree(&self) -> Tree {
        let found = |(name, inode): (&Name, &Inode)| {
            let found = if self.is_directory(*inode) { None } else { self.read(name) };
            (self.path_of(name), found.map_or(Found::Directory, Found::File))
        };
        self.visible.iter().map(found).collect()
    }

    /// The bytes of a file, if nothing is pending. `None` if there is no such name.
    pub fn read(&self, name: &Name) -> Option<Vec<u8>> {
        self.visible.get(name).map(|inode| self.nodes[inode].durable.to_vec())
    }

    /// Finds the changes that survived if a power loss has left this state. Fails with the reason if the model
    /// does not allow it.
    pub fn explain(&self, model: DiskModel, found: &Tree) -> Result<Vec<bool>, String> {
        let items = self.items(model);
        let mut ends: Vec<u64> = items.iter().map(|item| item.operation).collect();
        ends.push(self.committed);
        ends.sort_unstable();
        ends.dedup();
        let mut why = Vec::new();
        for end in ends.into_iter().rev().filter(|end| *end >= self.committed) {
            match self.explain_until(end, &items, model, found) {
                Ok(kept) => return Ok(kept),
                Err(reason) => why.push(format!("if the journal ends with operation {end}, {reason}")),
            }
        }
        Err(why.join("\n"))
    }

    /// The same if the journal ends with an operation.
    fn explain_until(&self, end: u64, items: &[Item], model: DiskModel, found: &Tree) -> Result<Vec<bool>, String> {
        let mut kept: Vec<bool> = items.iter().map(|item| item.is_journaled() && item.operation <= end).collect();
        let after = self.after_loss(items, &kept);
        let files: BTreeMap<String, Inode> = after.visible.values().map(|inode| (after.path(*inode), *inode)).collect();
        let names: BTreeMap<String, Inode> =
            after.visible.iter().map(|(name, inode)| (after.path_of(name), *inode)).collect();
        if let Some(path) = names.keys().find(|path| !found.contains_key(*path)) {
            return Err(format!("there is {path}"));
        }
        if let Some(path) = found.keys().find(|path| !names.contains_key(*path)) {
            return Err(format!("there is no {path}"));
        }
        for inode in files.values() {
            let path = after.path(*inode);
            match (&found[&path], after.is_directory(*inode)) {
                (Found::Directory, true) => {}
                (Found::File(bytes), false) => self.explain_file(*inode, end, items, &mut kept, bytes)?,
                _ => return Err(format!("{path} is of another kind")),
            }
        }
        // The file system allows only some combinations, but several can lead to the same state.
        self.make_possible(items, model, &mut kept);
        let after = self.after_loss(items, &kept);
        for (name, inode) in &after.visible {
            let path = after.path_of(name);
            if let Some(Found::File(bytes)) = found.get(&path)
                && !after.nodes[inode].durable.is(bytes)
            {
                return Err(format!("{path} cannot have these bytes together with the other files"));
            }
        }
        Ok(kept)
    }

    /// Finds out which bytes of a file survived, and which lengths.
    fn explain_file(
        &self,
        inode: Inode,
        end: u64,
        items: &[Item],
        kept: &mut [bool],
        found: &[u8],
    ) -> Result<(), String> {
        let grows =
            |item: &Item| matches!(item.part, Part::Growth { inode: file, at_once: false, .. } if file == inode);
        let last = items.iter().filter(|item| grows(item) && item.operation <= end).map(|item| item.operation);
        let mut why = format!("{} never has {} bytes", self.path(inode), found.len());
        for last in last.chain([0]) {
            for (item, kept) in items.iter().zip(&mut *kept).filter(|(item, _)| grows(item)) {
                *kept = item.operation <= last;
            }
            if self.contents_after(inode, items, kept).length() != found.len() as u64 {
                continue;
            }
            match self.explain_bytes(inode, items, kept, found) {
                Ok(()) => return Ok(()),
                Err(page) => why = format!("page {page} of {} never has these bytes", self.path(inode)),
            }
        }
        Err(why)
    }

    /// Finds out how many changes of each page survived. Fails with the first page that no number explains.
    fn explain_bytes(&self, inode: Inode, items: &[Item], kept: &mut [bool], found: &[u8]) -> Result<(), u64> {
        let mut changes: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        for (position, item) in items.iter().enumerate() {
            if let Part::Piece { inode: file, change, from, .. } = item.part
                && file == inode
            {
                changes.entry(self.page_of(inode, change, from)).or_default().push(position);
            }
        }
        let most = changes.values().map(Vec::len).max().unwrap_or(0);
        let mut missing: Vec<u64> = (0..(found.len() as u64).div_ceil(PAGE)).collect();
        let mut explained: Vec<(u64, usize)> = Vec::new();
        for count in 0..=most {
            for positions in changes.values() {
                positions.iter().enumerate().for_each(|(number, position)| kept[*position] = number < count);
            }
            let contents = self.contents_after(inode, items, kept);
            missing.retain(|page| {
                let start = (page * PAGE) as usize;
                let bytes = &found[start..found.len().min(start + PAGE as usize)];
                let is_equal = contents.page(*page)
                    == &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)];
                if is_equal {
                    explained.push((*page, count));
                }
                !is_equal
            });
        }
        for positions in changes.values() {
            positions.iter().for_each(|position| kept[*position] = false);
        }
        for (page, count) in explained {
            changes.get(&page).into_iter().flatten().take(count).for_each(|position| kept[*position] = true);
        }
        missing.first().map_or(Ok(()), |page| Err(*page))
    }
}
