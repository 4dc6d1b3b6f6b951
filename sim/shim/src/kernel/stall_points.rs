//! The *stall points* of a run: the instructions before which a thread can be made to stall, to expose races.
//!
//! The harness finds them by decoding a process's code when the process first needs them, and stores them here. At any
//! time, only a selection of them has a breakpoint. The [`stalls`](super::stalls) module makes that selection.

use super::{random::Random, trace::mix};

/// The maximum number of stall points (instructions before which a thread can stall) in a run. A file whose stall
/// points do not fit gets none.
pub const STALL_POINTS_MAX: usize = 1 << 21;

/// The maximum number of code mappings in one process in which threads can be stalled.
pub const MAPPINGS_MAX: usize = 32;

/// Marks an [`Operand`] as having no base or no index register. Real registers have their x86-64 numbers, 0 to 15.
pub const NO_REGISTER: u8 = 16;

/// The base register of an [`Operand`] whose address is relative to the start of its own instruction.
pub const INSTRUCTION_POINTER: u8 = 17;

/// How many more times the share of selected stall points is halved in CPython's interpreter loop. Every bytecode runs
/// through the same few instructions, so the loop gets fewer stall points, each of which may be hit more often.
const INTERPRETER_EXTRA_HALVINGS: u32 = 3;

/// The kind of instruction at a stall point.
#[repr(u8)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// An instruction that reads memory outside the stack.
    #[default]
    Read = 0,
    /// An instruction that may write memory outside the stack.
    Write,
    /// An instruction with the `lock` prefix, or `xchg`.
    Atomic,
    /// A function call. Its first argument is taken as the address of the memory that it accesses.
    Call,
    /// An instruction in the loop in which CPython interprets bytecode.
    Interpreter,
    /// A `pause` instruction, which marks a spin loop. It is never selected for a stall. The shim sets a breakpoint on
    /// it to notice threads that spin while another thread stalls.
    Pause,
}

/// An instruction before which a thread can be made to stall.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct StallPoint {
    /// The file offset of the instruction.
    pub offset: u32,
    /// The hash that seeds all random choices about this stall point. It stays the same in another build of the
    /// program, unless the enclosing function changes.
    pub key: u32,
    /// The original byte that `int3` replaces.
    pub byte: u8,
    /// The kind of instruction.
    pub kind: Kind,
    /// The memory that the instruction accesses.
    pub operand: Operand,
    /// How many times threads hit this stall point in the round `last_hit_round`.
    pub(crate) hits_in_round: u8,
    /// The [`Selection::round`] in which a thread last hit this stall point, or zero.
    pub(crate) last_hit_round: u32,
    /// How many times threads hit this stall point in the whole run. It gives each hit its own random numbers.
    pub(crate) total_hits: u32,
}

/// The memory operand of an instruction. Its address is `base + index * scale + displacement`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Operand {
    /// The constant part of the address.
    pub displacement: i32,
    /// A register number, [`NO_REGISTER`] or [`INSTRUCTION_POINTER`].
    pub base: u8,
    /// A register number, or [`NO_REGISTER`].
    pub index: u8,
    /// The factor by which the index register is multiplied.
    pub scale: u8,
}

/// A process's memory mapping of a file that contains stall points, the instructions before which a thread can stall.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Mapping {
    /// The start and end address of the mapping.
    pub addresses: [usize; 2],
    /// The file offset of the mapping's first byte.
    pub offset: usize,
    /// The start and end of the mapping's stall points in [`StallPointTable::points`]. They are sorted by offset.
    pub point_range: [usize; 2],
    /// The start and end of the mapping's `pause` instructions in [`StallPointTable::points`], also sorted by offset.
    pub pause_range: [usize; 2],
}

/// The code mappings of one process that contain stall points.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Mappings {
    /// The mappings. Only the first `count` are valid.
    pub entries: [Mapping; MAPPINGS_MAX],
    /// The number of valid mappings in `entries`.
    pub count: usize,
    /// The start and end address of CPython's runtime state, which contains the global interpreter lock. Both are zero
    /// in other programs.
    pub python_runtime: [usize; 2],
}

impl Mappings {
    /// An empty list of mappings.
    pub const NONE: Self = Self {
        entries: [Mapping { addresses: [0; 2], offset: 0, point_range: [0; 2], pause_range: [0; 2] }; MAPPINGS_MAX],
        count: 0,
        python_runtime: [0; 2],
    };
}

/// The stall points of all executables and libraries that the harness has decoded. It is empty when zeroed.
#[repr(C)]
pub struct StallPointTable {
    /// The harness's response to the last process that asked for its stall points.
    pub response: Mappings,
    /// The stall points and `pause` instructions. Those of one file are contiguous.
    pub points: [StallPoint; STALL_POINTS_MAX],
}

/// A rule that selects the stall points that have a breakpoint during one *round*, a period of the run. The default
/// selects none.
#[repr(C)]
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    /// The seed of this round's random choices.
    pub seed: u64,
    /// The number of the round, counting from 1.
    pub round: u32,
    /// One in `2^halvings` stall points is selected. A higher value selects a subset of what a lower value does.
    pub halvings: u32,
    /// A bit mask of the [`Kind`]s of stall points that can be selected.
    pub kinds: u8,
    /// A stall point loses its breakpoint after this many hits in the round, so that a hot loop soon runs at full
    /// speed again.
    pub hits_max: u8,
}

impl Selection {
    /// Selects no stall point.
    pub const NONE: Self = Self { seed: 0, round: 0, halvings: 0, kinds: 0, hits_max: 0 };

    /// Returns the random stream of a stall point in this round. The stream's first number decides whether the point
    /// gets a breakpoint, and later ones how long threads stall there.
    pub fn random_for(&self, point: &StallPoint) -> Random {
        Random::new(mix(self.seed, point.key.into()))
    }

    /// Returns whether this round selects a stall point, however often it has been hit.
    pub fn includes(&self, point: &StallPoint) -> bool {
        let (is_eligible, halvings) = match point.kind {
            Kind::Interpreter => (self.kinds != 0, self.halvings + INTERPRETER_EXTRA_HALVINGS),
            kind => (self.kinds >> kind as u8 & 1 != 0, self.halvings),
        };
        is_eligible && self.random_for(point).draw().leading_zeros() >= halvings
    }

    /// Returns whether a stall point is selected in this round, and has not yet reached its limit of hits.
    pub fn needs_breakpoint(&self, point: &StallPoint) -> bool {
        let hits_max = if point.kind == Kind::Interpreter { u8::MAX } else { self.hits_max };
        let has_hits_left = point.last_hit_round != self.round || point.hits_in_round < hits_max;
        has_hits_left && self.includes(point)
    }
}
