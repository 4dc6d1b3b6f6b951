//! Proves that a loop is *idle*: it cannot end until another thread or a signal changes something.
//!
//! A [`Probe`] follows the thread through single steps. It notes each word of memory before an instruction first
//! touches it. If all registers and all those words return to their first values, the thread would repeat the same
//! steps forever. Work is therefore never taken for a wait, wherever it keeps its progress.

use super::{
    decode::{FS_PREFIX, Instruction},
    list::List,
    source::WORD_BYTES,
};
use crate::{kernel::trace::mix, prelude::*};

/// The most instructions in one round of an idle loop.
const STEPS_MAX: u32 = 512;

/// The most words of memory that an idle loop touches.
const WORDS_MAX: usize = 384;

/// An attempt to prove that the running thread is in an idle loop.
#[derive(Clone, Copy)]
pub struct Probe {
    /// The hash of the registers at the first step.
    first_registers: u64,
    steps: u32,
    /// The operand of the last step, if that was an atomic instruction.
    atomic_operand: Option<TouchedWord>,
    /// Whether an atomic instruction has changed memory, so that the thread may hold a lock in a part of its loop.
    pub takes_lock: bool,
    /// The words that the thread has touched, with their values at the first step.
    words: List<TouchedWord, WORDS_MAX>,
}

/// An aligned word of the program's memory, and a value that it had.
#[derive(Clone, Copy)]
struct TouchedWord {
    address: Ptr<u64>,
    value: u64,
}

impl TouchedWord {
    /// Reads the word that contains the program's byte at `address`, unless that is not readable.
    fn read(address: usize) -> Option<Self> {
        // SAFETY: the address comes from the program's registers.
        let address = unsafe { Ptr::from_address(address - address % WORD_BYTES) };
        Some(Self { address, value: address.load().ok()? })
    }

    fn is_unchanged(&self) -> bool {
        self.address.load() == Ok(self.value)
    }
}

/// The result of a [`Probe`] after one step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Finding {
    /// The thread must make another step.
    Undecided,
    Idle,
    /// The thread makes progress, or the probe cannot follow it.
    NotProven,
}

impl Probe {
    /// A probe that has not seen a step yet.
    pub const NEW: Self = Self {
        first_registers: 0,
        steps: 0,
        atomic_operand: None,
        takes_lock: false,
        words: List::new(TouchedWord { address: Ptr::NULL, value: 0 }),
    };

    /// Looks at a thread that is about to execute `instruction`, whose encoding is `code`.
    pub fn before_step(&mut self, registers: &Registers, instruction: &Instruction, code: &[u8]) -> Finding {
        self.takes_lock |= self.atomic_operand.take().is_some_and(|word| !word.is_unchanged());
        let hash = hash_registers(registers);
        if self.steps == 0 {
            self.first_registers = hash;
        } else if hash == self.first_registers {
            return if self.is_memory_unchanged() { Finding::Idle } else { Finding::NotProven };
        }
        self.steps += 1;
        let can_follow = self.steps <= STEPS_MAX && self.note_operands(registers, instruction, code).is_some();
        if can_follow { Finding::Undecided } else { Finding::NotProven }
    }

    /// Whether all memory that the loop touches has the same contents as at the first step.
    pub fn is_memory_unchanged(&self) -> bool {
        self.words.iter().all(TouchedWord::is_unchanged)
    }

    /// Notes all memory that an instruction may write, and what it reads through its ModRM operand. Returns `None` if
    /// that is not known, or too much.
    fn note_operands(&mut self, registers: &Registers, instruction: &Instruction, code: &[u8]) -> Option<()> {
        // Pushes and calls write here.
        self.note(registers.rsp.wrapping_sub(WORD_BYTES), WORD_BYTES)?;
        let address = instruction.operand_address(code, registers.rip, &registers.by_number());
        let bytes = operand_bytes_max(instruction, address.is_some())?;
        let Some(address) = address else { return Some(()) };
        let segment_base = match instruction.segment {
            None => 0,
            Some(FS_PREFIX) => {
                // SAFETY: the call writes one word.
                unsafe { real::call_with_output(|base| sys!(__NR_arch_prctl, ARCH_GET_FS, base)) }.ok()?
            }
            Some(_) => return None,
        };
        let address = address.wrapping_add(segment_base);
        if instruction.is_atomic() {
            self.atomic_operand = TouchedWord::read(address);
        }
        self.note(address, bytes)
    }

    /// Notes the readable words in a range of memory that are new. Returns `None` if there are too many.
    fn note(&mut self, start: usize, bytes: usize) -> Option<()> {
        if bytes == 0 {
            return Some(());
        }
        let addresses = (start - start % WORD_BYTES..start.checked_add(bytes)?).step_by(WORD_BYTES);
        for word in addresses.filter_map(TouchedWord::read) {
            if self.words.room() == 0 {
                return None;
            }
            if self.words.iter().all(|known| known.address != word.address) {
                self.words.push(word);
            }
        }
        Some(())
    }
}

/// Returns an upper bound on the size of an instruction's memory operand. Returns `None` if the instruction may touch
/// other memory, or state that [`hash_registers`] leaves out.
fn operand_bytes_max(instruction: &Instruction, has_memory_operand: bool) -> Option<usize> {
    match instruction.opcode {
        _ if instruction.is_evex => None,
        // String instructions, `mov` with an absolute address, `enter`, `xlat`, `pop` into memory and `maskmovq`.
        0xa0..=0xa7 | 0xaa..=0xaf | 0xc8 | 0xd7 | 0x8f | 0x1f7 => None,
        // System instructions, gathers, `movdir64b`, and the group of `rdrand` and `xsavec` without `cmpxchg16b`.
        0x100..=0x103 | 0x290..=0x293 | 0x2f8 => None,
        0x1c7 if instruction.reg_field() != 1 => None,
        // Bit tests, whose offset can reach any address, and the group of `xsave`.
        0x1a3 | 0x1ab | 0x1b3 | 0x1bb | 0x1ae if has_memory_operand => None,
        // `lea` and `nop`.
        0x8d | 0x11f => Some(0),
        // The largest x87 operand is that of `fnsave`.
        0xd8..=0xdf => Some(108),
        0..=0xff => Some(WORD_BYTES),
        _ => Some(32),
    }
}

/// Hashes the general, x87 and vector registers of a thread that entered the shim through a signal.
pub fn hash_registers(registers: &Registers) -> u64 {
    /// The arithmetic flags and the direction flag.
    const PROGRAM_FLAGS: usize = 0xcd5;
    /// The positions of the registers in the area that `xsave` writes.
    const X87_OFFSET: usize = 32;
    const XMM_OFFSET: usize = 160;
    const YMM_UPPER_HALVES_OFFSET: usize = 576;

    let general = registers.by_number().into_iter().chain([registers.rip, registers.eflags & PROGRAM_FLAGS]);
    let mut hash = general.fold(0, |hash, value| mix(hash, value as u64));
    for [mantissa, exponent] in registers.fpstate.field::<[[u64; 2]; 8]>(X87_OFFSET).load().unwrap_or_default() {
        hash = mix(mix(hash, mantissa), exponent & 0xffff);
    }
    for offset in [XMM_OFFSET, YMM_UPPER_HALVES_OFFSET] {
        hash = registers.fpstate.field::<[u64; 32]>(offset).load().unwrap_or_default().into_iter().fold(hash, mix);
    }
    hash
}
