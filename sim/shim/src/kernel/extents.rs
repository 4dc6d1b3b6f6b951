//! Tracks the file ranges that are allocated on the simulated disk, although the real file has a hole there.
//!
//! The real files are kept in memory, so the simulated `fallocate` gives them no pages. But a full disk must still
//! accept writes to an allocated range. Each file therefore has a linked list of the ranges that were allocated or
//! punched out, newest first. The newest range that covers a byte decides whether it is allocated.

use core::ops::Range;

use super::INODES;

/// The maximum number of file ranges that one run can allocate or punch out. A range that merely extends the newest one
/// of its file does not count.
pub(super) const EXTENTS_MAX: usize = 1 << 22;

/// The extent index that ends a file's list. Real extents are numbered from 1.
const NO_EXTENT: u32 = 0;

/// A byte range of a file that was allocated or punched out.
#[repr(C)]
#[derive(Clone, Copy)]
struct Extent {
    begin: u64,
    end: u64,
    /// The index of the same file's next older extent, or [`NO_EXTENT`].
    older: u32,
    /// True if the range was allocated, and false if it was punched out.
    is_allocated: bool,
}

/// The allocated and punched-out ranges of all files on the simulated disks. It is empty when zeroed.
#[repr(C)]
pub struct Extents {
    /// The number of extents, which is also the index of the one added last.
    count: u32,
    /// One more than the highest inode that has an extent.
    inodes_used: usize,
    /// For each inode, the index of its newest extent, or [`NO_EXTENT`].
    newest: [u32; INODES],
    /// The extents of all files. Index 0 is unused.
    extents: [Extent; EXTENTS_MAX + 1],
}

impl Extents {
    /// Marks a byte range of a file as allocated by `fallocate`, so that writes to it succeed on a full disk, or as
    /// punched out. Returns false if the table is full.
    pub fn set(&mut self, inode: u64, range: Range<u64>, is_allocated: bool) -> bool {
        let Some(newest) = self.newest.get_mut(inode as usize) else { return false };
        if *newest != NO_EXTENT {
            let last = &mut self.extents[*newest as usize];
            if last.is_allocated == is_allocated && (last.begin..=last.end).contains(&range.start) {
                last.end = last.end.max(range.end);
                return true;
            }
        }

        let Some(free) = self.extents.get_mut(self.count as usize + 1) else { return false };
        *free = Extent { begin: range.start, end: range.end, older: *newest, is_allocated };
        self.count += 1;
        *newest = self.count;
        self.inodes_used = self.inodes_used.max(inode as usize + 1);
        true
    }

    /// Forgets all files, because a new disk reuses their inodes.
    pub fn clear(&mut self) {
        self.newest[..self.inodes_used].fill(NO_EXTENT);
        (self.count, self.inodes_used) = (0, 0);
    }

    /// Frees all of a file's allocated ranges from `offset` on.
    pub fn truncate(&mut self, inode: u64, offset: u64) {
        let mut index = self.newest_index(inode);
        while index != NO_EXTENT {
            let extent = &mut self.extents[index as usize];
            extent.end = extent.end.min(offset);
            index = extent.older;
        }
    }

    /// Returns whether the byte at `offset` is in a range that was allocated, and not freed since. The table knows
    /// nothing about the blocks that ordinary writes allocate.
    pub(crate) fn is_allocated(&self, inode: u64, offset: u64) -> bool {
        let mut index = self.newest_index(inode);
        while index != NO_EXTENT {
            let extent = &self.extents[index as usize];
            if (extent.begin..extent.end).contains(&offset) {
                return extent.is_allocated;
            }
            index = extent.older;
        }
        false
    }

    /// Returns the index of a file's newest extent, which is the head of its list, or [`NO_EXTENT`].
    fn newest_index(&self, inode: u64) -> u32 {
        // Even reading the table would use up a page of memory for every 1,024 files.
        if self.count == 0 {
            return NO_EXTENT;
        }
        self.newest.get(inode as usize).copied().unwrap_or(NO_EXTENT)
    }
}
