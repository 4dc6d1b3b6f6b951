//! Reads from `/proc/PID/pagemap` which pages of a mapping a process has touched.
//!
//! The shim drops a mapping's page table entries after it has compared the mapping. So a page that has an entry again
//! was read or written since then.

#![allow(unsafe_code, reason = "no library has the `ioctl` PAGEMAP_SCAN")]

use std::{
    fs::File,
    ops::Range,
    os::{fd::AsRawFd as _, unix::fs::FileExt as _},
};

use super::{PAGE_BYTES, extents::Extents};
use crate::root;

/// The size of the entry that `pagemap` has for each page.
const ENTRY_BYTES: usize = 8;

/// The bits `PM_PRESENT` and `PM_SWAP` of a `pagemap` entry. Either one means that the page was touched, because the
/// kernel also reports a page as swapped while it migrates it.
const PRESENT_OR_SWAPPED: u64 = 1 << 63 | 1 << 62;

/// The `ioctl` that lists the ranges of pages that have given properties. It exists since Linux 6.7.
const PAGEMAP_SCAN: libc::Ioctl = 0xc060_6610;

/// The [`PAGEMAP_SCAN`] categories `PAGE_IS_PRESENT` and `PAGE_IS_SWAPPED`, which select the touched pages.
const TOUCHED_CATEGORIES: u64 = 1 << 3 | 1 << 4;

/// The most page ranges that one [`PAGEMAP_SCAN`] call returns.
const REGIONS_PER_SCAN: usize = 256;

/// The most `pagemap` entries that are fetched with one `read`.
const ENTRIES_PER_READ: usize = 4096;

/// Whether page tables keep an entry for every touched page, which is true if the host has no swap. With swap, the
/// kernel may remove an entry without leaving a trace.
pub fn are_reliable() -> bool {
    rustix::system::sysinfo().totalswap == 0
}

/// An open `/proc/PID/pagemap`. It refers to the address space that the process had when the file was opened.
pub struct PageTable(File);

/// Linux's `struct pm_scan_arg`, the argument of [`PAGEMAP_SCAN`].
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
    /// Opens the page table of process `pid`. Returns `None` if that fails, or if the process has exited.
    pub fn open(pid: u32) -> Option<Self> {
        let file = File::open(root::real_proc_dir(pid)?.join("pagemap")).ok()?;
        Some(Self(file)).filter(Self::is_alive)
    }

    /// Whether the address space still exists. It disappears when the process exits, is killed or calls `execve`.
    pub fn is_alive(&self) -> bool {
        self.0.read_exact_at(&mut [0; ENTRY_BYTES], 0).is_ok()
    }

    /// Returns which of the `file_pages` that are mapped at `address` the process has touched, as page numbers in the
    /// file. Returns `None` if the page table cannot be read.
    pub fn touched(&self, address: u64, file_pages: Range<u64>) -> Option<Vec<Range<u64>>> {
        let first_memory_page = address / PAGE_BYTES;
        let memory_pages = first_memory_page..first_memory_page + (file_pages.end - file_pages.start);
        let touched = self.scan(memory_pages.clone()).or_else(|| self.read_entries(memory_pages.clone()))?;
        // A scan of an address space that is gone succeeds, and finds nothing.
        if !self.is_alive() {
            return None;
        }
        let to_file_page = |memory_page: u64| memory_page - first_memory_page + file_pages.start;
        Some(touched.within(memory_pages).map(|range| to_file_page(range.start)..to_file_page(range.end)).collect())
    }

    /// Finds the virtual `pages` that have a page table entry, with [`PAGEMAP_SCAN`], which skips the empty parts of
    /// the table. Returns `None` if the call fails, as it does on older kernels.
    fn scan(&self, mut pages: Range<u64>) -> Option<Extents> {
        let mut touched = Extents::default();
        // Each region is a `struct page_region`: a start address, an end address and the categories.
        let mut buffer = [[0_u64; 3]; REGIONS_PER_SCAN];
        while !pages.is_empty() {
            let mut arguments = ScanArguments {
                size: size_of::<ScanArguments>() as u64,
                start: pages.start * PAGE_BYTES,
                end: pages.end * PAGE_BYTES,
                vec: buffer.as_mut_ptr() as u64,
                vec_len: REGIONS_PER_SCAN as u64,
                category_anyof_mask: TOUCHED_CATEGORIES,
                return_mask: TOUCHED_CATEGORIES,
                ..ScanArguments::default()
            };
            // SAFETY: the kernel writes only to the arguments, and to at most `vec_len` regions in the buffer.
            let count = unsafe { libc::ioctl(self.0.as_raw_fd(), PAGEMAP_SCAN, &raw mut arguments) };
            let regions = buffer.get(..usize::try_from(count).ok()?)?;
            for [start, end, _] in regions {
                touched.add(start / PAGE_BYTES..end / PAGE_BYTES);
            }
            // If the buffer is full, there may be more regions after the last one.
            pages.start = regions.get(REGIONS_PER_SCAN - 1).map_or(pages.end, |[_, end, _]| end / PAGE_BYTES);
        }
        Some(touched)
    }

    /// Finds the virtual `pages` that have a page table entry, by reading the `pagemap` entry of every page. This is
    /// the fallback for kernels without [`PAGEMAP_SCAN`]. Returns `None` if a read fails.
    fn read_entries(&self, pages: Range<u64>) -> Option<Extents> {
        let mut touched = Extents::default();
        let mut buffer = vec![[0; ENTRY_BYTES]; ENTRIES_PER_READ];
        for first_page in pages.clone().step_by(ENTRIES_PER_READ) {
            let entries = &mut buffer[..ENTRIES_PER_READ.min((pages.end - first_page) as usize)];
            self.0.read_exact_at(entries.as_flattened_mut(), first_page * ENTRY_BYTES as u64).ok()?;
            for (page, entry) in (first_page..).zip(entries) {
                if u64::from_ne_bytes(*entry) & PRESENT_OR_SWAPPED != 0 {
                    touched.add(page..page + 1);
                }
            }
        }
        Some(touched)
    }
}

#[cfg(test)]
mod tests {
    use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous};

    use super::*;

    #[test]
    fn scanning_and_reading_both_find_exactly_the_touched_pages() {
        const PAGES: u64 = 3 * ENTRIES_PER_READ as u64;
        let length = (PAGES * PAGE_BYTES) as usize;
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the kernel chooses the address, so the mapping replaces nothing.
        let memory = unsafe { mmap_anonymous(std::ptr::null_mut(), length, protection, MapFlags::SHARED) };
        let memory = memory.expect("there is memory").cast::<u8>();
        let expected: Vec<_> = (0..PAGES).step_by(20).map(|page| page..page + 1).collect();
        for pages in &expected {
            // SAFETY: the address is within the mapping.
            unsafe { memory.add((pages.start * PAGE_BYTES) as usize).write_volatile(1) };
        }

        let table = PageTable(File::open("/proc/self/pagemap").expect("a process can read its own page table"));
        assert_eq!(table.touched(memory as u64, 0..PAGES).as_ref(), Some(&expected));

        let first = memory as u64 / PAGE_BYTES;
        let touched = table.read_entries(first..first + PAGES).expect("the memory exists");
        let relative: Vec<_> =
            touched.within(first..u64::MAX).map(|range| range.start - first..range.end - first).collect();
        assert_eq!(relative, expected);
    }
}
