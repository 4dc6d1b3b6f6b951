//! The shim's requests to the harness about the pages of a mapped file, and the answers.
//!
//! `lseek` finds the holes of a file, and `/proc/PID/pagemap` the pages that a process has touched. Both need a
//! descriptor. The shim cannot keep one, because the program would see it, and closing that of a file would release the
//! program's locks. So the harness keeps them.

/// The most pages of one answer. Only the used part takes memory.
const ANSWERED_MAX: usize = 1 << 14;

/// The size of the filter for inodes. Inodes that share a place only cause needless requests.
const FILTER_PLACES: usize = 4096;

/// The number of a mapping whose page table the harness does not read.
pub const UNWATCHED: u64 = 0;

/// The last request about a mapped file on the disk, and its answer.
#[repr(C)]
#[non_exhaustive]
pub struct Pages {
    /// The kind of the request.
    pub request: Request,
    /// The file.
    pub inode: u64,
    /// The first page of the request, and the one behind its last.
    pub range: [u64; 2],
    /// The running thread's descriptor of the file if it is mapping the file now, and -1 otherwise.
    pub descriptor: i32,
    /// The address of the mapping.
    pub address: u64,
    /// The number that the harness has given to the mapping, or [`UNWATCHED`].
    pub watch: u64,
    /// Whether a file with such an inode may have a large writable mapping.
    is_mapped: [bool; FILTER_PLACES],
    count: usize,
    found: [u64; ANSWERED_MAX],
}

/// The kinds of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
#[non_exhaustive]
pub enum Request {
    /// The process has a new small mapping, of which the shim compares all pages.
    MapSmall,
    /// The process has a new large mapping. The answer is its number.
    Map,
    /// A large mapping ends.
    Unmap,
    /// The pages may have changed, although no page table shows it.
    Change,
    /// The answer is the pages that may have changed since the last such request for this mapping.
    List,
    /// The answer is the rest of that list.
    ListMore,
}

impl Pages {
    /// Stores the first of some pages, which are in ascending order.
    pub fn answer(&mut self, pages: impl Iterator<Item = u64>) {
        self.count = self.found.iter_mut().zip(pages).map(|(place, page)| *place = page).count();
    }

    /// Notes that a file has a large writable mapping.
    pub(crate) fn note_mapped(&mut self, inode: u64) {
        self.is_mapped[inode as usize % FILTER_PLACES] = true;
    }

    /// Whether a file may have one.
    pub(crate) fn may_be_mapped(&self, inode: u64) -> bool {
        self.is_mapped[inode as usize % FILTER_PLACES]
    }

    /// A page of the answer, by position.
    pub(crate) fn get(&self, position: usize) -> Option<u64> {
        self.found[..self.count].get(position).copied()
    }

    /// The page with which the next question begins, if the answer had no room for all.
    pub fn rest(&self) -> Option<u64> {
        self.get(ANSWERED_MAX - 1).map(|last| last + 1)
    }
}
