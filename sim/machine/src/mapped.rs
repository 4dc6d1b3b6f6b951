//! Tells the shim which pages of a large memory-mapped file may have changed.
//!
//! A write through `mmap` involves no system call. To record such writes, the shim keeps a copy of each writable shared
//! mapping, and compares the two from time to time. For a large mapping, it asks the harness which pages are worth
//! comparing: those that may have changed and are not holes in the file.
//!
//! The list may be longer on one host than on another, but it never misses a changed page, so the recorded writes are
//! the same on all hosts. Holes are found with `lseek`. `mincore` would not need a descriptor, but it misses
//! swapped-out pages.
//!
//! | module | contents |
//! |---|---|
//! | `changes` | tracks the pages that may have changed since each mapping was last compared |
//! | `page_table` | reads which pages a process has touched |
//! | `extents` | a set of pages, stored as ranges |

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

use self::{changes::ChangeTracker, extents::Extents};
use crate::{
    kernel::pages::{Pages, Request},
    root,
};

/// The size of a memory page. This module numbers the pages of files and of memory in this unit.
const PAGE_BYTES: u64 = 4096;

/// A page range that covers the whole of any file.
const ALL_PAGES: Range<u64> = 0..u64::MAX;

/// The most mapped files that the harness keeps open to find their holes. It needs its other descriptors for sockets.
const OPEN_FILES_MAX: usize = 256;

/// Tracks the files that programs have mapped writable and shared, and answers the shim's requests about their pages.
#[derive(Default)]
pub struct MappedFiles {
    /// The files that are kept open so that their holes can be skipped, by inode.
    open: BTreeMap<u64, OpenFile>,
    /// The inodes of the files whose holes are compared like data. An inode stays here for good, because the harness no
    /// longer knows which of the file's pages once held data.
    holes_unknown: BTreeSet<u64>,
    /// The pages of each mapping that may have changed since the shim last compared them with its copy.
    changes: ChangeTracker,
}

/// A mapped file that the harness keeps open in order to find its holes.
struct OpenFile {
    file: File,
    /// The pages that were ever seen to hold data. A page that becomes a hole again stays in the set, because the
    /// shim's copy still contains its old bytes.
    data_pages: Extents,
}

impl MappedFiles {
    /// Handles the request that the shim in process `pid` put in `pages`, and writes any response there. The shim
    /// reports when a file is mapped, unmapped or changed, and asks which pages it must compare with its copy to find
    /// writes through `mmap`.
    pub fn handle_request(&mut self, pages: &mut Pages, pid: u32) {
        let inode = pages.inode;
        let range = pages.range[0]..pages.range[1];
        match pages.request {
            Request::MapSmall => self.changes.add_unwatched(inode, range),
            Request::Map => {
                self.keep_open(inode, pid, pages.descriptor);
                pages.watch = self.changes.watch(inode, range, pid, pages.address);
            }
            Request::Unmap => self.changes.unwatch(inode, pages.watch),
            Request::List => {
                self.changes.collect_touched(inode);
                self.list_pages_to_compare(pages);
            }
            Request::ListMore => self.list_pages_to_compare(pages),
            // `Request::Change`: the pages changed in a way that no page table shows.
            _ => self.changes.mark_changed(inode, range),
        }
    }

    /// Notes that a process is calling `execve`, which replaces its page table if it succeeds.
    pub fn note_exec(&mut self, pid: u32) {
        self.changes.forget_process(pid);
    }

    /// Notes that the harness itself wrote to a file, so that any of its pages may have changed.
    pub fn note_write(&mut self, inode: u64) {
        self.changes.mark_changed(inode, ALL_PAGES);
    }

    /// Closes the mapped files that were deleted, because an open descriptor would keep their space in use.
    pub fn close_removed(&mut self) {
        let is_removed = |_: &u64, open: &mut OpenFile| open.file.metadata().is_ok_and(|file| file.nlink() == 0);
        for (inode, _) in self.open.extract_if(.., is_removed) {
            self.holes_unknown.insert(inode);
            // The next comparison fills the file's holes. Programs can see that, so it must happen on every host.
            self.changes.mark_changed(inode, ALL_PAGES);
        }
    }

    /// Opens a file through the `descriptor` with which process `pid` is mapping it, so that its holes can be found.
    /// Does nothing if the descriptor is -1, if too many files are open, or if the file is already in `holes_unknown`.
    fn keep_open(&mut self, inode: u64, pid: u32, descriptor: i32) {
        if descriptor < 0 {
            return;
        }
        self.close_removed();
        if self.open.len() < OPEN_FILES_MAX
            && !self.open.contains_key(&inode)
            && !self.holes_unknown.contains(&inode)
            && let Some(proc_dir) = root::real_proc_dir(pid)
            && let Ok(file) = File::open(proc_dir.join(format!("fd/{descriptor}")))
        {
            self.open.insert(inode, OpenFile { file, data_pages: Extents::default() });
        }
    }

    /// Responds to a `List` or `ListMore` request with the pages that may have changed, which the shim must compare
    /// with its copy. Lists as many as fit in `pages`, and marks those as compared.
    fn list_pages_to_compare(&mut self, pages: &mut Pages) {
        let inode = pages.inode;
        let [start, end] = pages.range;
        let mut ranges = self.changes.pending(inode, pages.watch, start..end);
        if let Some(open) = self.open.get_mut(&inode) {
            ranges = ranges.into_iter().flat_map(|range| open.data_pages_in(range)).collect();
        } else {
            self.holes_unknown.insert(inode);
        }
        pages.answer(ranges.into_iter().flatten());

        // The last page stays pending, because the shim compares it only up to the end of the file, which can grow.
        let compared_end = pages.rest().unwrap_or(end).min(end.saturating_sub(1));
        self.changes.mark_compared(inode, pages.watch, start..compared_end);
    }
}

impl OpenFile {
    /// Returns the pages in `range` that hold data or once did, leaving out the holes.
    fn data_pages_in(&mut self, range: Range<u64>) -> Vec<Range<u64>> {
        // `SEEK_HOLE` visits every page on its way, so searches start only at pages that are not known to hold data.
        let mut page = self.data_pages.next_missing(range.start);
        while page < range.end
            && let Some(extent) = next_data_extent(&self.file, page, range.end)
        {
            let extent_end = extent.end;
            self.data_pages.add(extent);
            page = self.data_pages.next_missing(extent_end);
        }
        self.data_pages.within(range).collect()
    }
}

/// Finds the first run of pages in `file` that hold data, searching the pages `start..end`. The run may extend past
/// `end`. Returns `None` if those pages are all holes, or if the search fails.
fn next_data_extent(file: &File, start: u64, end: u64) -> Option<Range<u64>> {
    let data_offset = seek(file, SeekFrom::Data(start * PAGE_BYTES)).ok()?;
    let first_page = data_offset / PAGE_BYTES;
    if first_page >= end {
        return None;
    }
    let hole_offset = seek(file, SeekFrom::Hole(data_offset)).ok()?;
    Some(first_page..hole_offset.div_ceil(PAGE_BYTES))
}
