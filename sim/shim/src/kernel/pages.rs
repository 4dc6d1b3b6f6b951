//! The shim's question to the harness about the pages of a mapped file, and the answer.
//!
//! `lseek` finds the holes of a file, but needs a descriptor. The program may close its own. The shim cannot keep
//! another one, because the program would see it, and closing it would release the program's locks. So the harness
//! keeps one.

/// The most pages of one answer. Only the used part takes memory.
const ANSWERED_MAX: usize = 1 << 14;

/// Which pages of a file on the disk have had data since a program mapped it. All others are holes.
#[repr(C)]
#[non_exhaustive]
pub struct Pages {
    /// The file.
    pub inode: u64,
    /// The first page of the question, and the one behind its last.
    pub range: [u64; 2],
    /// The running thread's descriptor of the file if it is mapping the file now, and -1 otherwise.
    pub descriptor: i32,
    count: usize,
    found: [u64; ANSWERED_MAX],
}

impl Pages {
    /// Stores the first of some pages, which are in ascending order.
    pub fn answer(&mut self, pages: impl Iterator<Item = u64>) {
        self.count = self.found.iter_mut().zip(pages).map(|(place, page)| *place = page).count();
    }

    /// A page of the answer, by position.
    pub(crate) fn get(&self, position: usize) -> Option<u64> {
        self.found[..self.count].get(position).copied()
    }

    /// The page with which the next question begins, if the answer had no room for all.
    pub(crate) fn rest(&self) -> Option<u64> {
        self.get(ANSWERED_MAX - 1).map(|last| last + 1)
    }
}
