//! The trace of a run: a rolling hash of all system calls, and a list of the first ones.
//!
//! Two runs with the same seed must have the same trace, so comparing the hashes checks determinism. If they differ,
//! the first entry that differs shows the call at which the runs diverged.

use core::fmt;

use super::call;

/// The number of calls that are kept for comparing runs. Later ones are only hashed. Only the used part of the list
/// takes up memory.
pub const ENTRIES: usize = 1 << 20;

/// One completed system call in the trace.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The system call number.
    pub call: u16,
    /// The slot of the calling thread.
    pub thread: u16,
    /// The low 32 bits of the simulated time, so that a difference in timing shows up early.
    pub digest: u32,
    /// The return value, or the negated errno.
    pub result: i64,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { call, thread, digest, result } = *self;
        write!(f, "thread {thread}: {} = {result} at {digest}", call::name(call.into()))
    }
}

/// A summary of all system calls so far.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Trace {
    /// The rolling hash of all entries.
    pub hash: u64,
    /// The number of entries.
    pub count: u64,
}

impl Trace {
    /// Returns an empty trace.
    pub const fn new() -> Self {
        Self { hash: 0, count: 0 }
    }

    /// Adds a call to the hash and the count. Returns the index at which the caller should store the entry in
    /// [`Layout::calls`](super::Layout::calls). After [`ENTRIES`] calls, the index is out of bounds, and the entry is
    /// not stored.
    pub fn add(&mut self, entry: Entry) -> usize {
        let packed = u64::from(entry.call) << 48 | u64::from(entry.thread) << 32 | u64::from(entry.digest);
        self.hash = mix(mix(self.hash, packed), entry.result as u64);
        self.count += 1;
        self.count as usize - 1
    }
}

/// Mixes a word into a hash. The model also uses this function for its hash tables, and to derive seeds.
pub fn mix(hash: u64, word: u64) -> u64 {
    let mixed = (hash ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ (mixed >> 29)
}
