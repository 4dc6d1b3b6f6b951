//! Lets the shim ask the harness which pages of a memory-mapped file may have changed.
//!
//! The shim detects writes through a mapping by comparing it with a copy. For a large mapping, it skips the file's
//! holes, which `lseek` finds, and the pages that no process touched, which `/proc/PID/pagemap` shows.
//!
//! Both checks need a descriptor, which the shim cannot keep open. The program would see the descriptor, and closing it
//! would release the program's locks on the file. So the harness keeps the descriptors; see `mapped` in `machine`.

/// The maximum number of possibly changed pages of a mapped file that the harness lists in one response. Only the used
/// part of the list takes up memory.
const RESPONSE_PAGES_MAX: usize = 1 << 14;

/// The size of the filter that tells whether a file may have a large writable mapping. Inodes are reduced modulo this
/// number, and a collision only causes needless requests to the harness.
const MAPPED_FILTER_SIZE: usize = 4096;

/// The value of [`Pages::watch`] for a file mapping whose touched pages the harness does not track, such as a small
/// one.
pub const UNWATCHED: u64 = 0;

/// The shim's latest request to the harness for tracking which pages of a memory-mapped file may have changed, and the
/// harness's response. The file is on a simulated disk.
#[repr(C)]
pub struct Pages {
    /// The kind of request.
    pub request: Request,
    /// The inode of the file.
    pub inode: u64,
    /// The first page of the file that the request covers, and the page after the last.
    pub range: [u64; 2],
    /// The running thread's descriptor for the file if it is mapping the file right now, and -1 otherwise.
    pub descriptor: i32,
    /// The address of the mapping.
    pub address: u64,
    /// The ID that the harness assigned to the mapping, or [`UNWATCHED`].
    pub watch: u64,
    /// For each inode modulo the filter size, whether such a file has ever had a large writable mapping.
    mapped_filter: [bool; MAPPED_FILTER_SIZE],
    response_length: usize,
    /// The numbers of the pages that may have changed, in ascending order.
    response: [u64; RESPONSE_PAGES_MAX],
}

/// A kind of request with which the shim and the harness track which pages of a memory-mapped file may have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Request {
    /// Reports a new small mapping. The shim always compares all of its pages.
    MapSmall,
    /// Reports a new large mapping. The harness responds with its ID in [`Pages::watch`].
    Map,
    /// Reports that a large mapping was removed.
    Unmap,
    /// Reports that the pages may have changed in a way that no page table shows, as by a `write` call.
    Change,
    /// Asks for the pages that may have changed since the last such request for this mapping.
    List,
    /// Asks for the next part of a list that did not fit into one response.
    ListMore,
}

impl Pages {
    /// Stores the harness's response: the numbers of the pages that may have changed, as many as fit. They must be in
    /// ascending order.
    pub fn answer(&mut self, pages: impl Iterator<Item = u64>) {
        self.response_length = 0;
        for (entry, page) in self.response.iter_mut().zip(pages) {
            *entry = page;
            self.response_length += 1;
        }
    }

    /// Notes that a file has a large writable mapping, so that the shim reports other changes to the file, such as
    /// those by `write`, to the harness.
    pub(crate) fn note_mapped(&mut self, inode: u64) {
        self.mapped_filter[inode as usize % MAPPED_FILTER_SIZE] = true;
    }

    /// Returns whether a file may have a large writable mapping. There can be false positives, but no false negatives.
    pub(crate) fn may_be_mapped(&self, inode: u64) -> bool {
        self.mapped_filter[inode as usize % MAPPED_FILTER_SIZE]
    }

    /// Returns the page number at `index` in the harness's list of possibly changed pages, or `None` past its end.
    pub(crate) fn listed_page(&self, index: usize) -> Option<u64> {
        self.response[..self.response_length].get(index).copied()
    }

    /// Returns the page at which the next [`Request::ListMore`] must start, if the harness's list of possibly changed
    /// pages filled the whole response. Returns `None` if the list is complete.
    pub fn rest(&self) -> Option<u64> {
        self.listed_page(RESPONSE_PAGES_MAX - 1).map(|last_page| last_page + 1)
    }
}
