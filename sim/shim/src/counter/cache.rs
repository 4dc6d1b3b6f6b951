//! The copy of a process's code: finds, links and invalidates its blocks, and maps its addresses back to true ones.
//!
//! A *block* is the copy of a short run of instructions, which `translate` makes when the program first gets there. It
//! starts with a five-byte *head*, at which all jumps to it arrive. The head does nothing at first. It becomes a jump
//! if the block needs to be checked or was copied again, so the other blocks never need to be unlinked.
//!
//! A direct jump to code that has no copy yet leads to an *exit*, which asks the shim for the block, and is then
//! bypassed. An indirect jump hashes its target, and follows a chain of *entries*, each of which compares the target
//! with the address of one block.

mod translate;

use core::ops::Range;

use super::{
    assembler::{Assembler, JMP, Register},
    list::List,
    ranges::{CodeKind, CodeRanges},
    scratch::{EXIT, SAVED_OTHER, SAVED_RAX},
    source::{BLOCK_BYTES_MAX, Source},
};
use crate::{prelude::*, start, vdso};

/// The space for copied code. If this or any table fills up, the whole copy is discarded.
const CODE_BYTES: usize = 192 << 20;
const BLOCKS_MAX: usize = 1 << 20;
const EXITS_MAX: usize = 1 << 22;
const MARKS_MAX: usize = 1 << 22;

/// The length of the code of one exit.
const EXIT_BYTES: usize = 15;

/// An upper bound on the bytes of code, and on the table rows, that one block needs.
const BLOCK_RESERVE: usize = 1 << 13;

/// The number of chains in each of the two hash tables.
const CHAINS: usize = 1 << 16;

/// Blocks that start within the same this many bytes share a chain, so that those around an address are easy to find.
const CHAIN_SPAN_BYTES: usize = 64;

/// The index of the exit that an indirect jump takes if its target has no entry.
pub const INDIRECT_EXIT: usize = 0;

/// The instruction in the head of a block that is up to date.
const FIVE_BYTE_NOP: [u8; 5] = [0x0f, 0x1f, 0x44, 0, 0];

/// The copy of a process's code, and its tables. When zeroed, it can track `ranges`, and is ready for [`Cache::start`].
#[repr(C)]
pub struct Cache {
    routines: Routines,
    pub ranges: CodeRanges,
    /// For each chain of blocks, the index of its first one, or zero.
    block_chains: [u32; CHAINS],
    /// For each hash of a target, the position in `code` of the first entry. Position zero leads to [`INDIRECT_EXIT`].
    entry_chains: [u32; CHAINS],
    code: Assembler<CODE_BYTES>,
    /// The code of the exits. Each runs about once, so they are kept out of the way of the blocks.
    exit_code: Assembler<{ EXITS_MAX * EXIT_BYTES }>,
    /// The blocks. The one at index zero is unused.
    blocks: List<Block, BLOCKS_MAX>,
    exits: List<Exit, EXITS_MAX>,
    /// The marks, sorted by position.
    marks: List<Mark, MARKS_MAX>,
}

/// The addresses of the shim's routines to which the copy jumps.
#[derive(Clone, Copy)]
pub struct Routines {
    /// Handles the exit whose index is in [`EXIT`].
    pub on_exit: usize,
    /// Calls the vDSO function in r11, and continues in the copy when that returns.
    pub call_vdso: usize,
}

/// The copy of the instructions at one address. Positions refer to [`Cache::code`].
#[derive(Clone, Copy, Default)]
struct Block {
    /// The true address of the first instruction.
    address: usize,
    /// The position of the head.
    head: u32,
    /// The position of the newest copy of the instructions, or zero if there is none yet.
    body: u32,
    /// The checksum of the original when it was copied.
    checksum: u32,
    /// The index of the next block in the same chain, or zero.
    next: u32,
    /// The index of the exit through which the block has itself compared with the original, or zero if it has none yet.
    check_exit: u32,
    /// The length of the original.
    length: u8,
    is_generated: bool,
    /// Whether the original may have changed. The head then leads to `check_exit`.
    is_suspect: bool,
    /// Whether indirect jumps can find the block.
    has_entry: bool,
}

/// A way out of the copy into the shim.
#[derive(Clone, Copy)]
#[repr(C, packed(4))]
struct Exit {
    /// The true address at which the program continues.
    target: usize,
    /// The position of the distance in the jump that should lead straight to the target's block, or zero.
    jump: u32,
}

/// Says which of the program's instructions the code from one position on stands for, in case it faults.
#[derive(Clone, Copy)]
struct Mark {
    /// The true address for `position`. Unless a register is borrowed, both advance in step up to the next mark.
    address: usize,
    position: u32,
    /// Whether the program's rax is in [`SAVED_RAX`], because the block is checking its original.
    is_checking: bool,
    /// The register whose true value is in [`SAVED_OTHER`].
    borrowed: Option<Register>,
}

impl Cache {
    /// Prepares the empty cache for its first block. Returns the address of the code that continues the program in the
    /// copy, at the true address in [`TARGET`](super::scratch::TARGET). That address never changes.
    pub fn start(&mut self, routines: Routines) -> usize {
        self.routines = routines;
        self.blocks.push(Block::default());
        self.add_exit(0, 0);
        self.emit_shared_code()
    }

    /// Returns the true address to which an exit other than [`INDIRECT_EXIT`] leads.
    pub fn exit_target(&self, exit: usize) -> usize {
        self.exits[exit].target
    }

    /// Returns the address of an up-to-date copy of the code at `target`, and lets later jumps bypass `exit`, through
    /// which the thread came. Returns `None` if the instruction there cannot be copied.
    pub fn resolve(&mut self, mut exit: usize, target: usize) -> Option<usize> {
        if self.is_nearly_full() {
            self.discard();
            exit = INDIRECT_EXIT;
        }

        let found = self.find(target);
        let is_current = found.is_some_and(|index| {
            let block = &self.blocks[index];
            let has_failed_own_check = exit != INDIRECT_EXIT && exit == block.check_exit as usize;
            !block.is_suspect && !has_failed_own_check
        });
        let needs_source = !is_current && !start::is_shim_code(target);
        let source = if needs_source { Some(Source::read(target, self.ranges.find(target)?)?) } else { None };

        let index = found.unwrap_or_else(|| self.add_block(target, exit == INDIRECT_EXIT));
        match &source {
            Some(source) => self.refresh(index, source),
            None if found.is_none() => self.emit_jump_into_shim(target, vdso::is_function(target)),
            None => {}
        }

        let head = self.code.address(self.blocks[index].head);
        if exit == INDIRECT_EXIT && !self.blocks[index].has_entry {
            self.blocks[index].has_entry = true;
            self.emit_entry(target);
            self.code.jump(head);
        } else if self.exits[exit].jump != 0 {
            self.code.link(self.exits[exit].jump, head);
        }
        Some(head)
    }

    /// Makes the blocks that overlap `range` compare themselves with the original before they run again.
    pub fn invalidate(&mut self, range: Range<usize>) {
        let spans =
            range.start.saturating_sub(BLOCK_BYTES_MAX) / CHAIN_SPAN_BYTES..range.end.div_ceil(CHAIN_SPAN_BYTES);
        for span in spans.take(CHAINS) {
            let mut index = self.block_chains[span % CHAINS] as usize;
            while index != 0 {
                let Block { address, length, head, is_suspect, next, .. } = self.blocks[index];
                if !is_suspect && address < range.end && range.start < address + usize::from(length) {
                    self.blocks[index].is_suspect = true;
                    let exit = self.check_exit(index);
                    self.redirect_head(head, exit);
                }
                index = next as usize;
            }
        }
    }

    /// Gives the registers of a thread that faulted in the copy the values that they would have had in the original.
    pub fn restore_registers(&self, registers: &mut Registers) {
        let position = (registers.rip - self.code.address(0)) as u32;
        let mark = self.marks[self.marks.partition_point(|mark| mark.position <= position) - 1];
        registers.rip = mark.address;
        if mark.is_checking {
            registers.rax = SAVED_RAX.get();
        }
        match mark.borrowed {
            None => registers.rip += (position - mark.position) as usize,
            Some(Register::Rax) => registers.rax = SAVED_OTHER.get(),
            Some(Register::Rcx) => registers.rcx = SAVED_OTHER.get(),
            Some(Register::Rbx) => registers.rbx = SAVED_OTHER.get(),
            Some(Register::Rsi) => registers.rsi = SAVED_OTHER.get(),
            Some(Register::Rdi) => registers.rdi = SAVED_OTHER.get(),
        }
    }

    /// Returns the index of the block that starts at a true address.
    fn find(&self, address: usize) -> Option<usize> {
        let mut index = self.block_chains[address / CHAIN_SPAN_BYTES % CHAINS] as usize;
        while index != 0 && self.blocks[index].address != address {
            index = self.blocks[index].next as usize;
        }
        (index != 0).then_some(index)
    }

    /// Starts a new block, whose body the caller must append next. Returns its index.
    fn add_block(&mut self, address: usize, has_entry: bool) -> usize {
        if has_entry {
            self.emit_entry(address);
        }
        let head = self.code.position();
        self.code.emit(FIVE_BYTE_NOP);
        let chain = &mut self.block_chains[address / CHAIN_SPAN_BYTES % CHAINS];
        *chain = self.blocks.push(Block { address, head, next: *chain, has_entry, ..Block::default() });
        *chain as usize
    }

    /// Copies a block's instructions if it is new or its original has changed, and makes its head lead to them.
    fn refresh(&mut self, index: usize, source: &Source) {
        let old = self.blocks[index];
        let is_generated = source.kind == CodeKind::Generated;
        if old.body == 0 || old.is_generated != is_generated || old.checksum != source.checksum(old.length.into()) {
            let body = self.code.position();
            if is_generated {
                let exit = self.check_exit(index);
                self.emit_check(source, exit);
            }
            let length = self.translate(source);
            let checksum = source.checksum(length);
            self.blocks[index] = Block { body, checksum, length: length as u8, is_generated, ..self.blocks[index] };
        }

        self.blocks[index].is_suspect = false;
        let Block { head, body, .. } = self.blocks[index];
        if body == head + FIVE_BYTE_NOP.len() as u32 {
            self.code.overwrite(head, FIVE_BYTE_NOP);
        } else {
            self.redirect_head(head, self.code.address(body));
        }
    }

    fn redirect_head(&mut self, head: u32, address: usize) {
        self.code.overwrite(head, [JMP]);
        self.code.link(head + 1, address);
    }

    /// Returns the address of the exit through which a block has itself compared with its original.
    fn check_exit(&mut self, index: usize) -> usize {
        if self.blocks[index].check_exit == 0 {
            self.blocks[index].check_exit = self.exits.len() as u32;
            self.add_exit(self.blocks[index].address, 0);
        }
        self.exit_code.address(self.blocks[index].check_exit * EXIT_BYTES as u32)
    }

    /// Adds an [`Exit`] with these fields, and returns the address of its code.
    fn add_exit(&mut self, target: usize, jump: u32) -> usize {
        let index = self.exits.push(Exit { target, jump });
        self.exit_code.store_constant(&EXIT, index);
        self.exit_code.jump(self.routines.on_exit);
        self.exit_code.address(index * EXIT_BYTES as u32)
    }

    /// Whether another block might not fit. Each existing block may still need one more exit.
    fn is_nearly_full(&self) -> bool {
        let free_exits = self.exits.room().saturating_sub(self.blocks.len());
        let rooms = [CODE_BYTES - self.code.length, self.blocks.room(), free_exits, self.marks.room()];
        rooms.into_iter().any(|room| room < BLOCK_RESERVE)
    }

    /// Drops all blocks. That is safe at any exit, because no stack or sleeping thread holds an address in the copy.
    fn discard(&mut self) {
        self.block_chains.fill(0);
        self.entry_chains.fill(0);
        self.code.length = 0;
        self.exit_code.length = 0;
        self.blocks.clear();
        self.exits.clear();
        self.marks.clear();
        self.start(self.routines);
    }
}
