//! Reads from `/proc/PID/pagemap` which pages of a mapping a process has touched since the shim dropped their entries.

#![allow(unsafe_code, reason = "no library has the `ioctl` PAGEMAP_SCAN")]

use std::{
    fs::File,
    ops::Range,
    os::{fd::AsRawFd as _, unix::fs::FileExt as _},
};

use super::{PAGE_BYTES, extents::Extents};
use crate::root;

/// The size of an entry of `pagemap`.
const ENTRY_BYTES: usize = 8;

/// `PM_PRESENT` and `PM_SWAP` of an entry. A page that the kernel is migrating has the second one.
const IN_USE: u64 = 1 << 63 | 1 << 62;

/// The request of Linux 6.7, and its categories `PAGE_IS_PRESENT` and `PAGE_IS_SWAPPED`.
const PAGEMAP_SCAN: libc::Ioctl = 0xc060_6610;
const CATEGORIES: u64 = 1 << 3 | 1 << 4;

/// The most ranges of one scan, and the most entries of one read.
const BATCH: usize = 256;
const ENTRIES_MAX: usize = 4096;

/// Whether page tables keep the entry of each touched page. A host with swap may take one away without a trace.
pub fn keep_their_entries() -> bool {
    rustix::system::sysinfo().totalswap == 0
}

/// The page table that a process had when it was opened.
pub struct PageTable(File);

/// `struct pm_scan_arg`.
#[derive(Default)]
#[repr(C)]
struct ScanArguments {
    size: u64,
    flags: u64,
    start: u64,
    end: u64,
    walk_end: u64,
    vec: u64,
    vec_len: u64,
    max_pages: u64,
    category_inverted: u64,
    category_mask: u64,
    category_anyof_mask: u64,
    return_mask: u64,
}

impl PageTable {
    pub fn open(pid: u32) -> Option<Self> {
        File::open(root::real_folder(pid)?.join("pagemap")).ok().map(Self).filter(Self::exists)
    }

    /// Whether the memory of the process is still there. It goes with an exit, a kill or `execve`.
    pub fn exists(&self) -> bool {
        self.0.read_exact_at(&mut [0; ENTRY_BYTES], 0).is_ok()
    }

    /// The touched ones of some pages of a file, which are mapped from an address on. `None` if they are unknown.
    pub fn touched(&self, address: u64, pages: Range<u64>) -> Option<Vec<Range<u64>>> {
        let first = address / PAGE_BYTES;
        let in_memory = first..first + (pages.end - pages.start);
        let found = self.scan(in_memory.clone()).or_else(|| self.read(in_memory.clone()))?;
        let in_file = |page: u64| page - first + pages.start;
        // A scan of memory that is gone succeeds, and finds nothing.
        self.exists().then(|| found.within(in_memory).map(|part| in_file(part.start)..in_file(part.end)).collect())
    }

    /// Asks the kernel for the pages with an entry. That skips the empty parts of the table.
    fn scan(&self, mut pages: Range<u64>) -> Option<Extents> {
        let (mut found, mut regions) = (Extents::default(), [[0_u64; 3]; BATCH]);
        while !pages.is_empty() {
            let mut arguments = ScanArguments {
                size: size_of::<ScanArguments>() as u64,
                start: pages.start * PAGE_BYTES,
                end: pages.end * PAGE_BYTES,
                vec: regions.as_mut_ptr() as u64,
                vec_len: BATCH as u64,
                category_anyof_mask: CATEGORIES,
                return_mask: CATEGORIES,
                ..ScanArguments::default()
            };
            // SAFETY: the kernel writes only to the arguments, and to at most `vec_len` regions of three numbers.
            let count = unsafe { libc::ioctl(self.0.as_raw_fd(), PAGEMAP_SCAN, &raw mut arguments) };
            let regions = regions.get(..usize::try_from(count).ok()?)?;
            regions.iter().for_each(|[start, end, _]| found.add(start / PAGE_BYTES..end / PAGE_BYTES));
            pages.start = regions.get(BATCH - 1).map_or(pages.end, |[_, end, _]| end / PAGE_BYTES);
        }
        Some(found)
    }

    /// The same for older kernels, which give an entry for each page.
    fn read(&self, pages: Range<u64>) -> Option<Extents> {
        let (mut found, mut entries) = (Extents::default(), vec![[0; ENTRY_BYTES]; ENTRIES_MAX]);
        for first in pages.clone().step_by(ENTRIES_MAX) {
            let entries = &mut entries[..ENTRIES_MAX.min((pages.end - first) as usize)];
            self.0.read_exact_at(entries.as_flattened_mut(), first * ENTRY_BYTES as u64).ok()?;
            let used = (first..).zip(entries).filter(|(_, entry)| u64::from_ne_bytes(**entry) & IN_USE != 0);
            used.for_each(|(page, _)| found.add(page..page + 1));
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous};

    use super::*;

    #[test]
    fn both_ways_find_only_the_touched_pages() {
        const PAGES: u64 = 3 * ENTRIES_MAX as u64;
        let (length, protection) = ((PAGES * PAGE_BYTES) as usize, ProtFlags::READ | ProtFlags::WRITE);
        // SAFETY: the kernel chooses the place.
        let memory = unsafe { mmap_anonymous(std::ptr::null_mut(), length, protection, MapFlags::SHARED) };
        let memory = memory.expect("there is memory").cast::<u8>();
        let wanted: Vec<_> = (0..PAGES).step_by(20).map(|page| page..page + 1).collect();
        for pages in &wanted {
            // SAFETY: the place is in the mapping.
            unsafe { memory.add((pages.start * PAGE_BYTES) as usize).write_volatile(1) };
        }
        let table = PageTable(File::open("/proc/self/pagemap").expect("a process can read its own page table"));
        assert_eq!(table.touched(memory as u64, 0..PAGES).as_ref(), Some(&wanted));
        let first = memory as u64 / PAGE_BYTES;
        let read = table.read(first..first + PAGES).expect("the memory exists");
        assert_eq!(Vec::from_iter(read.within(first..u64::MAX).map(|it| it.start - first..it.end - first)), wanted);
    }
}
