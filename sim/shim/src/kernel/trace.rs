//! The trace of a run: a rolling hash over all calls, and the calls themselves.
//!
//! Two runs of one seed must have the same trace. If they differ, the first entry that differs
//! names the call.

use core::fmt;

use super::call;

/// The number of calls that the machine keeps for a comparison. Only the used part takes memory.
pub const ENTRIES: usize = 1 << 20;

/// One call.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The number of the call.
    pub call: u16,
    /// The thread.
    pub thread: u16,
    /// The time, so that a difference in clocks shows early.
    pub digest: u32,
    /// The result.
    pub result: i64,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { call, thread, digest, result } = *self;
        write!(f, "thread {thread}: {} = {result} at {digest}", call::name(call.into()))
    }
}

/// The hash and the number of all calls.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Trace {
    /// The hash.
    pub hash: u64,
    /// The number.
    pub count: u64,
}

impl Trace {
    /// An empty trace.
    pub const fn new() -> Self {
        Self { hash: 0, count: 0 }
    }

    /// Adds a call. Returns its place among the entries.
    pub fn add(&mut self, entry: Entry) -> usize {
        let head = u64::from(entry.call) << 48 | u64::from(entry.thread) << 32 | u64::from(entry.digest);
        self.hash = mix(mix(self.hash, head), entry.result as u64);
        self.count += 1;
        self.count as usize - 1
    }
}

/// Adds a word to a hash.
pub fn mix(hash: u64, word: u64) -> u64 {
    let mixed = (hash ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ (mixed >> 29)
}
