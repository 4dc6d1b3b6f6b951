//! Records which stall points (instructions before which a thread can stall) access memory that threads share.
//!
//! Even a tiny program passes hundreds of stall points, and only a few of them can be part of a race. So a short
//! recording run first logs the memory that each one accesses. Other runs then skip the stall points that accessed only
//! private memory.

use super::{random::Random, stall_points::Kind, trace::mix};

/// The preliminary run that finds out which instructions access shared memory ends after this many system calls, so
/// that it adds little to a long test.
const CALLS_MAX: u64 = 4_000;

/// The preliminary run that finds out which instructions access shared memory ends after it has logged this many memory
/// accesses.
const ACCESSES_MAX: usize = 1 << 13;

/// The size of the hash table of accessed memory words. Each access adds at most one, so it is never over half full.
const WORD_BUCKETS: usize = 2 * ACCESSES_MAX;

/// The value of [`Access::word_bucket`] for an access without a valid address. It is past the end of the hash table.
const NO_WORD: usize = WORD_BUCKETS;

/// The granularity at which sharing is tracked: accesses within the same aligned four bytes count as the same memory.
const WORD_BYTES: usize = 4;

/// Values below this are not treated as addresses. A function call's first argument counts as the memory that the call
/// accesses, but it may be a plain number.
const LOWEST_ADDRESS: usize = 1 << 16;

/// How threads have accessed four bytes of memory.
#[repr(C)]
#[derive(Clone, Copy)]
struct Word {
    /// The address divided by [`WORD_BYTES`], or zero if this bucket of the hash table is empty.
    number: usize,
    /// The ID of the first thread that accessed the word.
    first_tid: u32,
    /// Whether any thread other than `first_tid` accessed the word.
    has_several_threads: bool,
    /// Whether any access may have written the word. Function calls and atomic instructions count as writes.
    is_written: bool,
}

impl Word {
    /// Returns whether threads could race on this memory: several of them accessed it, and at least one may have
    /// written it.
    fn is_shared(&self) -> bool {
        self.has_several_threads && self.is_written
    }
}

/// One memory access at a stall point, an instruction before which a thread can stall.
#[repr(C)]
struct Access {
    /// The index of the stall point in the run's table of stall points.
    point: u32,
    /// The index of the accessed memory in [`Sharing::words`], or [`NO_WORD`].
    word_bucket: u32,
}

/// The log of memory accesses at stall points, the instructions before which a thread can stall. Later runs use it to
/// skip the points that accessed only private memory. When zeroed, the log is empty, and the run records nothing.
#[repr(C)]
pub struct Sharing {
    /// Whether this run records the memory accesses at stall points.
    pub is_recording: bool,
    access_count: usize,
    accesses: [Access; ACCESSES_MAX],
    /// A hash table with linear probing, keyed by address.
    words: [Word; WORD_BUCKETS],
}

impl Sharing {
    /// Returns whether this run records memory accesses and should end, because its log is full or because it has made
    /// enough system calls. `calls` is the number of calls so far.
    pub(crate) fn is_done(&self, calls: u64) -> bool {
        self.is_recording && (calls > CALLS_MAX || self.access_count == ACCESSES_MAX)
    }

    /// Logs that the thread `tid` accesses `address` at the stall point with the index `point`, unless the log is full.
    ///
    /// The same address in different processes counts as the same memory, because they may share it.
    pub(crate) fn record_access(&mut self, (point, kind): (usize, Kind), tid: u32, address: usize) {
        if self.access_count == ACCESSES_MAX {
            return;
        }
        let may_write = kind != Kind::Read;
        let word_bucket = if address >= LOWEST_ADDRESS { self.update_word(address, tid, may_write) } else { NO_WORD };
        self.accesses[self.access_count] = Access { point: point as u32, word_bucket: word_bucket as u32 };
        self.access_count += 1;
    }

    /// Marks the memory word at `address` as accessed by the thread `tid`, adding it to the hash table if it is new.
    /// Returns its bucket.
    fn update_word(&mut self, address: usize, tid: u32, may_write: bool) -> usize {
        let number = address / WORD_BYTES;
        let first_bucket = Random::new(mix(0, number as u64)).below(WORD_BUCKETS as u64) as usize;
        let is_empty_or_match = |bucket: &usize| [0, number].contains(&self.words[*bucket].number);
        let mut probe_sequence = (first_bucket..WORD_BUCKETS).chain(0..first_bucket);
        let bucket = probe_sequence.find(is_empty_or_match).unwrap_or(first_bucket);

        let word = &mut self.words[bucket];
        if word.number == 0 {
            word.number = number;
            word.first_tid = tid;
        }
        word.has_several_threads |= word.first_tid != tid;
        word.is_written |= may_write;
        bucket
    }

    /// Returns, for each logged access, the index of its stall point and whether its memory turned out to be shared.
    /// Memory is shared if several threads accessed it, and at least one may have written it.
    pub fn accesses(&self) -> impl Iterator<Item = (usize, bool)> {
        self.accesses[..self.access_count].iter().map(|access| {
            let is_shared = self.words.get(access.word_bucket as usize).is_some_and(Word::is_shared);
            (access.point as usize, is_shared)
        })
    }
}
