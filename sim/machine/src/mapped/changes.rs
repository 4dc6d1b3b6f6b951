//! Keeps, for each large writable mapping, the pages that may have changed since the shim last compared it.
//!
//! Any process that maps the file can change a page, so the page tables of all of them count. Where no table can be
//! trusted, all pages of that mapping count as changed. That costs time, but never loses a change.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use super::{
    ALL,
    extents::Extents,
    page_table::{self, PageTable},
};
use crate::kernel::pages::UNWATCHED;

/// The most processes whose page tables stay open. Each needs a descriptor.
const PROCESSES_MAX: usize = 64;

/// The state of all mappings.
#[derive(Default)]
pub struct Changes {
    files: BTreeMap<u64, Mappings>,
    /// The page tables by process, which its mappings share.
    tables: BTreeMap<u32, Arc<PageTable>>,
    last_watch: u64,
}

/// The writable mappings of one file.
#[derive(Default)]
struct Mappings {
    watched: BTreeMap<u64, Watched>,
    /// The pages of all other mappings that the file has ever had. They can change at any time.
    unwatched: Extents,
}

struct Watched {
    table: Arc<PageTable>,
    address: u64,
    pages: Range<u64>,
    /// The pages that the next comparison needs.
    pending: Extents,
}

impl Changes {
    /// Adds a mapping of a process. Returns its number, or [`UNWATCHED`].
    pub fn watch(&mut self, inode: u64, pages: Range<u64>, pid: u32, address: u64) -> u64 {
        let Some(table) = self.table(pid) else {
            self.add_unwatched(inode, pages);
            return UNWATCHED;
        };
        let mut pending = Extents::default();
        pending.add(pages.clone());
        self.last_watch += 1;
        let watched = Watched { table, address, pages, pending };
        self.files.entry(inode).or_default().watched.insert(self.last_watch, watched);
        self.last_watch
    }

    pub fn add_unwatched(&mut self, inode: u64, pages: Range<u64>) {
        self.files.entry(inode).or_default().unwatched.add(pages);
    }

    pub fn unwatch(&mut self, inode: u64, watch: u64) {
        self.files.entry(inode).or_default().end_if(|number, _| number == watch);
    }

    /// Later mappings of the process get a new page table.
    pub fn forget_process(&mut self, pid: u32) {
        self.tables.remove(&pid);
    }

    /// Notes pages of a file that may have changed.
    pub fn note(&mut self, inode: u64, pages: Range<u64>) {
        if let Some(file) = self.files.get_mut(&inode) {
            file.note(&pages);
        }
    }

    /// Notes the pages of a file that any process has touched.
    pub fn collect(&mut self, inode: u64) {
        let Some(file) = self.files.get_mut(&inode) else { return };
        if !page_table::keep_their_entries() {
            return file.note(&ALL);
        }
        let mut changed: Vec<Range<u64>> = file.unwatched.within(ALL).collect();
        let mut has_gaps = false;
        for watched in file.watched.values() {
            let touched = watched.table.touched(watched.address, watched.pages.clone());
            has_gaps |= touched.is_none();
            changed.extend(touched.unwrap_or_else(|| vec![watched.pages.clone()]));
        }
        if has_gaps {
            file.end_if(|_, watched| !watched.table.exists());
        }
        changed.iter().for_each(|pages| file.note(pages));
    }

    /// The pages of a range that a mapping must compare.
    pub fn pending(&self, inode: u64, watch: u64, pages: Range<u64>) -> Vec<Range<u64>> {
        match self.files.get(&inode).and_then(|file| file.watched.get(&watch)) {
            Some(watched) => watched.pending.within(pages).collect(),
            None => vec![pages],
        }
    }

    /// A mapping compares these pages now.
    pub fn settle(&mut self, inode: u64, watch: u64, pages: Range<u64>) {
        if let Some(watched) = self.files.get_mut(&inode).and_then(|file| file.watched.get_mut(&watch)) {
            watched.pending.remove(pages);
        }
    }

    /// The page table of a process, if it can show the touched pages.
    fn table(&mut self, pid: u32) -> Option<Arc<PageTable>> {
        if !page_table::keep_their_entries() {
            return None;
        }
        if let Some(table) = self.tables.get(&pid).filter(|table| table.exists()) {
            return Some(Arc::clone(table));
        }
        self.tables.retain(|_, table| table.exists());
        self.files.values_mut().for_each(|file| file.end_if(|_, watched| !watched.table.exists()));
        if self.tables.len() >= PROCESSES_MAX {
            return None;
        }
        let table = Arc::new(PageTable::open(pid)?);
        self.tables.insert(pid, Arc::clone(&table));
        Some(table)
    }
}

impl Mappings {
    fn note(&mut self, pages: &Range<u64>) {
        self.watched.values_mut().for_each(|watched| watched.pending.add(pages.clone()));
    }

    /// Removes mappings. Their page tables no longer show their last changes, so all their pages count as changed.
    fn end_if(&mut self, has_ended: impl Fn(u64, &Watched) -> bool) {
        let ended: Vec<_> = self.watched.extract_if(.., |number, watched| has_ended(*number, watched)).collect();
        ended.iter().for_each(|(_, watched)| self.note(&watched.pages));
    }
}
