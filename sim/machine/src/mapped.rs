//! Tells the shim which pages of a large mapped file it must compare: those that may have changed, and are no holes.
//!
//! The list may have more pages on one host than on another, but it never lacks a changed one. So the record is the
//! same on all hosts. `lseek` finds the holes. `mincore` would need no descriptor, but misses pages that are in swap.
//!
//! | module | contents |
//! |---|---|
//! | `changes` | the pages that may have changed since each mapping was compared |
//! | `page_table` | the pages that a process has touched |
//! | `extents` | sets of pages |

mod changes;
mod extents;
mod page_table;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    ops::Range,
    os::unix::fs::MetadataExt as _,
};

use rustix::fs::{SeekFrom, seek};

use self::{changes::Changes, extents::Extents};
use crate::{
    kernel::pages::{Pages, Request},
    root,
};

const PAGE_BYTES: u64 = 4096;

/// All pages of a file.
const ALL: Range<u64> = 0..u64::MAX;

/// The most files that stay open. The other descriptors of the harness are for sockets.
const OPEN_MAX: usize = 256;

/// The files of which programs have made writable mappings.
#[derive(Default)]
pub struct MappedFiles {
    open: BTreeMap<u64, Mapped>,
    /// The inodes of files whose holes count as data. That never ends, because their history is unknown.
    whole: BTreeSet<u64>,
    changes: Changes,
}

struct Mapped {
    file: File,
    /// The pages that have had data. A page that becomes a hole again stays here, because the shim's copy has its
    /// bytes.
    data: Extents,
}

impl MappedFiles {
    /// Answers a request of the process with this number.
    pub fn answer(&mut self, pages: &mut Pages, pid: u32) {
        let (inode, range) = (pages.inode, pages.range[0]..pages.range[1]);
        match pages.request {
            Request::MapSmall => self.changes.add_unwatched(inode, range),
            Request::Map => {
                self.open(inode, pid, pages.descriptor);
                pages.watch = self.changes.watch(inode, range, pid, pages.address);
            }
            Request::Unmap => self.changes.unwatch(inode, pages.watch),
            Request::List => {
                self.changes.collect(inode);
                self.list(pages);
            }
            Request::ListMore => self.list(pages),
            _ => self.changes.note(inode, range),
        }
    }

    /// A process calls `execve`, so it may get another page table.
    pub fn note_exec(&mut self, pid: u32) {
        self.changes.forget_process(pid);
    }

    /// The harness has written to a file.
    pub fn note_write(&mut self, inode: u64) {
        self.changes.note(inode, ALL);
    }

    /// Closes the files that have no name any more, because they would keep their space.
    pub fn close_removed(&mut self) {
        let is_removed = |_: &u64, mapped: &mut Mapped| mapped.file.metadata().is_ok_and(|file| file.nlink() == 0);
        for (inode, _) in self.open.extract_if(.., is_removed) {
            self.whole.insert(inode);
            // The next comparison fills the holes. Programs can see that, so it must happen on all hosts.
            self.changes.note(inode, ALL);
        }
    }

    /// Opens a file through the descriptor with which a process maps it, if it has one.
    fn open(&mut self, inode: u64, pid: u32, descriptor: i32) {
        if descriptor < 0 {
            return;
        }
        self.close_removed();
        if self.open.len() < OPEN_MAX
            && !self.open.contains_key(&inode)
            && !self.whole.contains(&inode)
            && let Some(process) = root::real_folder(pid)
            && let Ok(file) = File::open(process.join(format!("fd/{descriptor}")))
        {
            self.open.insert(inode, Mapped { file, data: Extents::default() });
        }
    }

    /// Answers with the pages that the shim must compare.
    fn list(&mut self, pages: &mut Pages) {
        let (inode, [start, end]) = (pages.inode, pages.range);
        let mut listed = self.changes.pending(inode, pages.watch, start..end);
        match self.open.get_mut(&inode) {
            Some(mapped) => listed = listed.into_iter().flat_map(|range| mapped.data_in(range)).collect(),
            None => drop(self.whole.insert(inode)),
        }
        pages.answer(listed.into_iter().flatten());
        // The last page stays pending, because the shim compares it only up to the end of the file, which can grow.
        let compared_end = pages.rest().unwrap_or(end).min(end.saturating_sub(1));
        self.changes.settle(inode, pages.watch, start..compared_end);
    }
}

impl Mapped {
    /// The pages of a range that have or had data.
    fn data_in(&mut self, range: Range<u64>) -> Vec<Range<u64>> {
        // The search for a hole visits each page before it, so it begins only at pages that are not known.
        let mut at = self.data.next_missing(range.start);
        while at < range.end
            && let Some(extent) = next_extent(&self.file, at, range.end)
        {
            let end = extent.end;
            self.data.add(extent);
            at = self.data.next_missing(end);
        }
        self.data.within(range).collect()
    }
}

/// The first pages in a row that have data, if they begin between two pages.
fn next_extent(file: &File, start: u64, end: u64) -> Option<Range<u64>> {
    let data = seek(file, SeekFrom::Data(start * PAGE_BYTES)).ok().filter(|data| data / PAGE_BYTES < end)?;
    let hole = seek(file, SeekFrom::Hole(data)).ok()?;
    Some(data / PAGE_BYTES..hole.div_ceil(PAGE_BYTES))
}
