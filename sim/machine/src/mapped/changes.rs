//! Tracks, for each large writable mapping, the pages that may have changed since the shim last compared it.
//!
//! Any process that maps a file can change its pages, so the page tables of all those processes are read. If a mapping
//! has no page table that can be trusted, all of its pages count as changed. That costs time, but never misses a
//! change.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use super::{
    ALL_PAGES,
    extents::Extents,
    page_table::{self, PageTable},
};
use crate::kernel::pages::UNWATCHED;

/// The most processes whose page tables are kept open, because each one needs a descriptor.
const PAGE_TABLES_MAX: usize = 64;

/// Tracks which pages of each writable file mapping may have changed since the shim last compared them with its copy.
///
/// A mapping is *watched* if its process's page table is read to find the pages that were touched.
#[derive(Default)]
pub struct ChangeTracker {
    /// The mappings of each file, by inode.
    files: BTreeMap<u64, FileMappings>,
    /// The page table of each process, by PID. The process's mappings share it.
    page_tables: BTreeMap<u32, Arc<PageTable>>,
    /// The ID of the most recently watched mapping. IDs start at 1, so they never equal [`UNWATCHED`].
    last_watch_id: u64,
}

/// The writable mappings of one file, in all processes.
#[derive(Default)]
struct FileMappings {
    /// The mappings whose touched pages can be read from a page table, by watch ID.
    watched: BTreeMap<u64, WatchedMapping>,
    /// The pages of all other mappings that the file ever had. They can change unnoticed, so they always count as
    /// changed.
    unwatched: Extents,
}

/// A writable file mapping whose touched pages can be read from its process's page table.
struct WatchedMapping {
    page_table: Arc<PageTable>,
    /// The address at which the mapping starts.
    address: u64,
    /// The pages of the file that are mapped.
    pages: Range<u64>,
    /// The pages of the file that may have changed since this mapping was last compared.
    pending: Extents,
}

impl ChangeTracker {
    /// Starts watching a mapping of `pages` at `address` in process `pid`. At first, all of its pages count as changed.
    ///
    /// Returns the ID by which later requests refer to the mapping, or [`UNWATCHED`] if the process's page table cannot
    /// be used.
    pub fn watch(&mut self, inode: u64, pages: Range<u64>, pid: u32, address: u64) -> u64 {
        let Some(page_table) = self.page_table(pid) else {
            self.add_unwatched(inode, pages);
            return UNWATCHED;
        };
        let mut pending = Extents::default();
        pending.add(pages.clone());
        self.last_watch_id += 1;
        let mapping = WatchedMapping { page_table, address, pages, pending };
        self.files.entry(inode).or_default().watched.insert(self.last_watch_id, mapping);
        self.last_watch_id
    }

    /// Registers a mapping whose page table is not read. From now on, its pages count as changed in every comparison.
    pub fn add_unwatched(&mut self, inode: u64, pages: Range<u64>) {
        self.files.entry(inode).or_default().unwatched.add(pages);
    }

    /// Stops watching a mapping that is being unmapped. Its pages count as changed for the file's other mappings.
    pub fn unwatch(&mut self, inode: u64, watch_id: u64) {
        self.files.entry(inode).or_default().remove_if(|id, _| id == watch_id);
    }

    /// Forgets a process's page table, so that its later mappings open a new one. Existing mappings keep the old one.
    pub fn forget_process(&mut self, pid: u32) {
        self.page_tables.remove(&pid);
    }

    /// Marks pages of a file as possibly changed, for all of its watched mappings.
    pub fn mark_changed(&mut self, inode: u64, pages: Range<u64>) {
        if let Some(file) = self.files.get_mut(&inode) {
            file.mark_changed(&pages);
        }
    }

    /// Reads the page tables of all processes that map a file, and marks the pages that they touched as changed.
    pub fn collect_touched(&mut self, inode: u64) {
        let Some(file) = self.files.get_mut(&inode) else { return };
        if !page_table::are_reliable() {
            file.mark_changed(&ALL_PAGES);
            return;
        }

        let mut changed: Vec<Range<u64>> = file.unwatched.within(ALL_PAGES).collect();
        let mut has_unreadable_table = false;
        for mapping in file.watched.values() {
            match mapping.page_table.touched(mapping.address, mapping.pages.clone()) {
                Some(touched) => changed.extend(touched),
                None => {
                    has_unreadable_table = true;
                    changed.push(mapping.pages.clone());
                }
            }
        }
        if has_unreadable_table {
            file.remove_dead();
        }
        for pages in &changed {
            file.mark_changed(pages);
        }
    }

    /// Returns the parts of `pages` that may have changed since the shim last compared the mapping `watch_id` with its
    /// copy. If the mapping's page table is not read, that is all of `pages`.
    pub fn pending(&self, inode: u64, watch_id: u64, pages: Range<u64>) -> Vec<Range<u64>> {
        match self.files.get(&inode).and_then(|file| file.watched.get(&watch_id)) {
            Some(mapping) => mapping.pending.within(pages).collect(),
            None => vec![pages],
        }
    }

    /// Notes that the shim is comparing `pages` of a mapping, so they are no longer pending for that mapping.
    pub fn mark_compared(&mut self, inode: u64, watch_id: u64, pages: Range<u64>) {
        if let Some(mapping) = self.files.get_mut(&inode).and_then(|file| file.watched.get_mut(&watch_id)) {
            mapping.pending.remove(pages);
        }
    }

    /// Returns a process's page table, and opens it if necessary. Returns `None` if the host has swap, if too many
    /// tables are open, or if this one cannot be opened.
    fn page_table(&mut self, pid: u32) -> Option<Arc<PageTable>> {
        if !page_table::are_reliable() {
            return None;
        }
        if let Some(table) = self.page_tables.get(&pid)
            && table.is_alive()
        {
            return Some(Arc::clone(table));
        }

        // Free the descriptors of dead processes before opening another one.
        self.page_tables.retain(|_, table| table.is_alive());
        for file in self.files.values_mut() {
            file.remove_dead();
        }
        if self.page_tables.len() >= PAGE_TABLES_MAX {
            return None;
        }
        let table = Arc::new(PageTable::open(pid)?);
        self.page_tables.insert(pid, Arc::clone(&table));
        Some(table)
    }
}

impl FileMappings {
    /// Marks `pages` as possibly changed in every watched mapping of this file, so that the shim compares them again.
    fn mark_changed(&mut self, pages: &Range<u64>) {
        for mapping in self.watched.values_mut() {
            mapping.pending.add(pages.clone());
        }
    }

    /// Removes the watched mappings whose process has exited or called `execve`.
    fn remove_dead(&mut self) {
        self.remove_if(|_, mapping| !mapping.page_table.is_alive());
    }

    /// Removes each watched mapping for which `should_remove`, given its ID and its state, returns true. The last
    /// writes through such a mapping can no longer be found in a page table, so all of its pages count as changed for
    /// the remaining mappings.
    fn remove_if(&mut self, should_remove: impl Fn(u64, &WatchedMapping) -> bool) {
        let removed: Vec<_> = self.watched.extract_if(.., |id, mapping| should_remove(*id, mapping)).collect();
        for (_, mapping) in &removed {
            self.mark_changed(&mapping.pages);
        }
    }
}
