//! The ranges of files that have blocks on the simulated disk, although the real file has holes there.
//!
//! The real files lie in memory, so `fallocate` gives them no pages. A full disk must still accept writes to such a
//! range. Each file has a list of the ranges that it has got or lost, and the newest one that covers a byte decides.

use core::ops::Range;

use super::INODES;

/// The most ranges in one run. A range that continues the last one of its file does not count.
pub(super) const EXTENTS: usize = 1 << 22;

#[repr(C)]
#[derive(Clone, Copy)]
struct Extent {
    begin: u64,
    end: u64,
    /// The number of the file's previous extent, or zero.
    earlier: u32,
    /// False for a punched hole.
    is_allocated: bool,
}

/// The extents of all files. Their numbers count from 1, and zeroes mean that there are none.
#[repr(C)]
pub struct Extents {
    used: u32,
    /// The number of the newest extent of each file, or zero.
    newest: [u32; INODES],
    all: [Extent; EXTENTS + 1],
}

impl Extents {
    /// A range of a file gets its blocks, or loses them. Returns false if the table is full.
    pub fn set(&mut self, inode: u64, range: Range<u64>, is_allocated: bool) -> bool {
        let Some(newest) = self.newest.get_mut(inode as usize) else { return false };
        let last = &mut self.all[*newest as usize];
        if *newest != 0 && last.is_allocated == is_allocated && (last.begin..=last.end).contains(&range.start) {
            last.end = last.end.max(range.end);
            return true;
        }
        let Some(free) = self.all.get_mut(self.used as usize + 1) else { return false };
        *free = Extent { begin: range.start, end: range.end, earlier: *newest, is_allocated };
        self.used += 1;
        *newest = self.used;
        true
    }

    /// A file loses its blocks from an offset on.
    pub(crate) fn cut(&mut self, inode: u64, offset: u64) {
        let mut number = self.newest_of(inode);
        while number != 0 {
            let extent = &mut self.all[number];
            extent.end = extent.end.min(offset);
            number = extent.earlier as usize;
        }
    }

    /// Whether a byte of a file lies in an allocated range.
    pub(crate) fn is_allocated(&self, inode: u64, offset: u64) -> bool {
        let extent = |number: usize| (number != 0).then(|| &self.all[number]);
        let mut all = core::iter::successors(extent(self.newest_of(inode)), |newer| extent(newer.earlier as usize));
        all.find(|extent| (extent.begin..extent.end).contains(&offset)).is_some_and(|extent| extent.is_allocated)
    }

    fn newest_of(&self, inode: u64) -> usize {
        // A look at the table would take a page of memory for each 1,024 files.
        if self.used == 0 { 0 } else { self.newest.get(inode as usize).map_or(0, |number| *number as usize) }
    }
}
