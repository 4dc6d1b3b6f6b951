//! Notes in a recording run which places use memory that threads share.
//!
//! A tiny program passes hundreds of places, and only a few can be part of a race. The other runs leave out those that
//! this one has seen only with private memory.

use super::{places::Kind, random::Random, trace::mix};

/// A recording run ends after so many calls or uses, so that it costs a long test little.
const CALLS_MAX: u64 = 4_000;
const USES: usize = 1 << 13;

/// The table of words is at most half full.
const WORDS: usize = 2 * USES;

/// Lower numbers are no addresses, but other arguments of calls.
const LOWEST: usize = 1 << 16;

/// Four bytes of memory.
#[repr(C)]
#[derive(Clone, Copy)]
struct Word {
    /// Its address, divided by four, or zero if the entry is free.
    address: usize,
    /// The first thread that has used it.
    tid: u32,
    has_several_threads: bool,
    is_written: bool,
}

/// The uses of memory. Zeroes mean that the run records none.
#[repr(C)]
#[non_exhaustive]
pub struct Sharing {
    /// Whether the run records.
    pub is_on: bool,
    used: usize,
    /// The position of a place, and that of its word if it has one.
    uses: [(u32, u32); USES],
    words: [Word; WORDS],
}

impl Sharing {
    /// Whether a recording run with so many calls has seen enough.
    pub(crate) fn is_done(&self, calls: u64) -> bool {
        self.is_on && (calls > CALLS_MAX || self.used == USES)
    }

    /// A thread uses an address at a place. Processes are not told apart, because they may share the memory.
    pub(crate) fn note(&mut self, (place, kind): (usize, Kind), tid: u32, address: usize) {
        if self.used == USES {
            return;
        }
        let word = (address >= LOWEST).then(|| self.word(address / 4, tid, kind != Kind::Read));
        (self.uses[self.used], self.used) = ((place as u32, word.unwrap_or(WORDS) as u32), self.used + 1);
    }

    fn word(&mut self, address: usize, tid: u32, writes: bool) -> usize {
        let first = Random::new(mix(0, address as u64)).below(WORDS as u64) as usize;
        let mut probes = (first..WORDS).chain(0..first);
        let position = probes.find(|at| [0, address].contains(&self.words[*at].address)).unwrap_or(first);
        let word = &mut self.words[position];
        if word.address == 0 {
            (word.address, word.tid) = (address, tid);
        }
        word.has_several_threads |= word.tid != tid;
        word.is_written |= writes;
        position
    }

    /// The place of each use, and whether several threads have used its memory and one has written it.
    pub fn uses(&self) -> impl Iterator<Item = (usize, bool)> {
        let is_shared = |word: &Word| word.has_several_threads && word.is_written;
        let uses = self.uses[..self.used].iter();
        uses.map(move |(place, word)| (*place as usize, self.words.get(*word as usize).is_some_and(is_shared)))
    }
}
