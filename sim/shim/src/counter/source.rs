//! Reads one block of the program's code, and decides where it ends.

use core::arch::asm;

use super::{
    decode::{self, Flow, INSTRUCTION_BYTES_MAX, Instruction, WINDOW_BYTES},
    ranges::{CodeKind, CodeRange},
};
use crate::prelude::*;

/// A block ends with the instruction that reaches this length, unless an unconditional jump comes first.
const BLOCK_BYTES: usize = 96;

/// The most bytes of the program's code that one block covers.
pub const BLOCK_BYTES_MAX: usize = BLOCK_BYTES + INSTRUCTION_BYTES_MAX;

/// The unit in which code is read and checked. An aligned word never crosses into another page.
pub const WORD_BYTES: usize = 8;

/// The program's code from the start of a block on.
pub struct Source {
    /// The true address of the block.
    pub address: usize,
    pub kind: CodeKind,
    /// The memory from the last word boundary at or before `address`.
    bytes: [u8; WORD_BYTES + BLOCK_BYTES + WINDOW_BYTES],
    /// The number of bytes from `address` on that could be read.
    readable: usize,
}

impl Source {
    /// Reads the code at `address`, which lies in `range`. Returns `None` if its first instruction cannot be copied.
    pub fn read(address: usize, range: CodeRange) -> Option<Self> {
        let mut source = Self { address, kind: range.kind, bytes: [0; _], readable: 0 };
        let start = source.first_word_address();
        // SAFETY: the address is in the program's code.
        let memory = unsafe { Ptr::<u8>::from_address(start) };
        let wanted = source.bytes.len().min(range.end - start);
        // The next page may lie beyond the end of a mapped file.
        let lengths = [wanted, wanted.min(PAGE_SIZE - start % PAGE_SIZE)];
        let length = lengths.into_iter().find(|length| memory.read(&mut source.bytes[..*length]).is_ok())?;
        source.readable = start + length - address;
        source.instruction(0).map(|_| source)
    }

    /// Returns the bytes from `offset` in the block on.
    pub fn code(&self, offset: usize) -> &[u8; WINDOW_BYTES] {
        self.bytes[self.address % WORD_BYTES + offset..].first_chunk().expect("the offset is within a block")
    }

    /// Decodes the instruction at `offset`. Returns `None` if the block must end before it.
    #[inline(always)]
    pub fn instruction(&self, offset: usize) -> Option<Instruction> {
        if offset >= BLOCK_BYTES {
            return None;
        }
        let instruction = decode::decode(self.code(offset));
        (instruction.flow != Flow::Unusual && offset + instruction.length <= self.readable).then_some(instruction)
    }

    /// Returns the length of the block.
    pub fn measure(&self) -> usize {
        let mut length = 0;
        while let Some(instruction) = self.instruction(length) {
            length += instruction.length;
            if ends_block(instruction.flow) {
                break;
            }
        }
        length
    }

    /// The address of the aligned word in which the block starts.
    pub fn first_word_address(&self) -> usize {
        self.address - self.address % WORD_BYTES
    }

    /// Returns the aligned words that contain the first `length` bytes of the block.
    pub fn words(&self, length: usize) -> &[[u8; WORD_BYTES]] {
        &self.bytes.as_chunks().0[..(self.address % WORD_BYTES + length).div_ceil(WORD_BYTES)]
    }

    /// Returns the checksum of the [words](Self::words) that contain the first `length` bytes of the block.
    pub fn checksum(&self, length: usize) -> u32 {
        self.words(length).iter().fold(0, |sum, word| crc32(sum, usize::from_le_bytes(*word)))
    }
}

/// Whether an instruction with this control flow is the last one of its block.
pub fn ends_block(flow: Flow) -> bool {
    !matches!(flow, Flow::Next | Flow::Branch(_) | Flow::Loop(_))
}

/// Adds a word to a checksum. The copy of the code uses the same instruction, because it leaves the flags alone.
pub fn crc32(sum: u32, word: usize) -> u32 {
    let mut sum = u64::from(sum);
    // SAFETY: the instruction uses only these two registers.
    unsafe { asm!("crc32 {}, {}", inout(reg) sum, in(reg) word, options(pure, nomem, nostack, preserves_flags)) };
    sum as u32
}
