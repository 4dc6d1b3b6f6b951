//! The *places* of a run: the instructions in front of which a thread can stall.
//!
//! The harness finds them when a process first needs them; see `places` of the crate `machine`.

use super::{random::Random, trace::mix};

/// The most places of a run. Files that come later get none.
pub const PLACES: usize = 1 << 21;

/// The most mappings with places in one process.
pub const MAPPINGS: usize = 32;

/// The number of a register that an address does not have. Others have the numbers of the instruction set.
pub const NO_REGISTER: u8 = 16;

/// The base of an address that is relative to the beginning of its instruction.
pub const INSTRUCTION: u8 = 17;

/// The kinds of places.
#[repr(u8)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// It reads memory outside of the stack.
    #[default]
    Read = 0,
    /// It may write such memory.
    Write,
    /// It has the prefix `lock`, or is `xchg`.
    Atomic,
    /// A call. Its first argument stands for the memory that it uses.
    Call,
    /// An instruction of the loop in which CPython interprets its bytecode.
    Interpreter,
    /// `pause`, with which a thread waits in a loop. No round chooses it.
    Pause,
}

/// An instruction.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Place {
    /// Its position in the file.
    pub offset: u32,
    /// The hash from which its stalls are drawn. It stays the same in another build, unless its function changes.
    pub key: u32,
    /// The byte that `int3` replaces.
    pub byte: u8,
    /// Its kind.
    pub kind: Kind,
    /// The memory that it uses.
    pub operand: Operand,
    /// Its hits in the round of its last one, that round, and all its hits.
    pub(crate) count: u8,
    pub(crate) round: u32,
    pub(crate) hits: u32,
}

/// The address `base + index * scale + displacement`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Operand {
    /// A constant.
    pub displacement: i32,
    /// A register, [`NO_REGISTER`] or [`INSTRUCTION`].
    pub base: u8,
    /// A register, or [`NO_REGISTER`].
    pub index: u8,
    /// The factor of the index.
    pub scale: u8,
}

/// A mapping of a file with places.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Mapping {
    /// Its addresses.
    pub addresses: [usize; 2],
    /// The position of its first byte in the file.
    pub offset: usize,
    /// The range of its places, which are in the order of their offsets.
    pub places: [usize; 2],
    /// The same for its instructions `pause`.
    pub pauses: [usize; 2],
}

/// The mappings of one process.
#[repr(C)]
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Mappings {
    /// The mappings, and their number.
    pub all: [Mapping; MAPPINGS],
    /// See `all`.
    pub used: usize,
    /// The addresses of CPython's runtime, which has the global interpreter lock.
    pub interpreter: [usize; 2],
}

impl Mappings {
    /// No mapping.
    pub const NONE: Self = Self {
        all: [Mapping { addresses: [0; 2], offset: 0, places: [0; 2], pauses: [0; 2] }; MAPPINGS],
        used: 0,
        interpreter: [0; 2],
    };
}

/// All places. Zeroes mean that there are none.
#[repr(C)]
#[non_exhaustive]
pub struct Places {
    /// The harness's answer to the last process that has asked.
    pub answer: Mappings,
    /// The places of all files.
    pub all: [Place; PLACES],
}

/// The places that have a breakpoint in a round. The default has none.
#[repr(C)]
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Choice {
    pub seed: u64,
    /// The round, from 1 on.
    pub round: u32,
    /// The share of chosen places is halved so many times. Each halving keeps a part of those before.
    pub halvings: u32,
    /// The kinds of places, as bits.
    pub kinds: u8,
    /// A place loses its breakpoint after so many hits in a round, so that a hot loop soon has its full speed.
    pub hits_max: u8,
}

impl Choice {
    pub const NONE: Self = Self { seed: 0, round: 0, halvings: 0, kinds: 0, hits_max: 0 };

    /// The numbers of a place in this round. The first one chooses it.
    pub fn draws(&self, place: &Place) -> Random {
        Random::new(mix(self.seed, place.key.into()))
    }

    /// Each bytecode passes the same few instructions. So an interpreter has fewer places, with more hits.
    pub fn has(&self, place: &Place) -> bool {
        let (is_of_kind, halvings) = match place.kind {
            Kind::Interpreter => (self.kinds != 0, self.halvings + 3),
            kind => (self.kinds >> kind as u8 & 1 != 0, self.halvings),
        };
        is_of_kind && self.draws(place).draw().leading_zeros() >= halvings
    }

    /// Whether a place needs its breakpoint now.
    pub fn needs(&self, place: &Place) -> bool {
        let hits_max = if place.kind == Kind::Interpreter { u8::MAX } else { self.hits_max };
        (place.round != self.round || place.count < hits_max) && self.has(place)
    }
}
