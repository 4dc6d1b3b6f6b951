//! Generates the machine code of the copy.
//!
//! Most instructions are copied unchanged. Jumps are redirected into the copy, and count their ticks. Calls push their
//! true return addresses, and rip-relative operands are rewritten to refer to the original. The added code preserves
//! the flags and the program's stack. It *borrows* registers, whose values wait in `scratch` meanwhile.

use super::{CHAINS, Cache, EXIT_BYTES, INDIRECT_EXIT, Mark};
use crate::counter::{
    assembler::{
        JMP, JRCXZ,
        Register::{self, Rax, Rbx, Rcx, Rdi, Rsi},
        ShortJump,
    },
    decode::{Extension, Flow, Instruction, REX_B, REX_R, REX_W, REX_X, WINDOW_BYTES},
    scratch::{RAN_GENERATED_CODE, SAVED_OTHER, SAVED_RAX, TARGET, TICKS_LEFT},
    source::{self, Source, WORD_BYTES},
};

/// The opcodes that get special treatment, in the form of [`Instruction::opcode`].
const LEA: u16 = 0x8d;
const NOP_OR_PAUSE: u16 = 0x90;
const CPUID: u16 = 0x1a2;
const MOVS_AND_STOS: [u16; 4] = [0xa4, 0xa5, 0xaa, 0xab];

/// One of the program's instructions, with its encoding and its true address.
struct Original<'a> {
    instruction: Instruction,
    code: &'a [u8; WINDOW_BYTES],
    address: usize,
}

impl Cache {
    /// Appends the copy of a block, and returns the length of the original.
    pub(super) fn translate(&mut self, source: &Source) -> usize {
        let mut length = 0;
        while let Some(instruction) = source.instruction(length) {
            let original = Original { instruction, code: source.code(length), address: source.address + length };
            self.translate_instruction(&original);
            length += instruction.length;
            if source::ends_block(instruction.flow) {
                return length;
            }
        }
        self.emit_jump([JMP], source.address + length);
        length
    }

    fn translate_instruction(&mut self, original: &Original<'_>) {
        let Original { instruction, code, address } = original;
        let next = address + instruction.length;
        let target = |distance: i32| next.wrapping_add_signed(distance as isize);
        let condition = instruction.opcode as u8 & 0x0f;
        match instruction.flow {
            Flow::Next => self.translate_ordinary(original),
            Flow::Jump(distance) => self.emit_direct_jump(target(distance), distance < 0),
            Flow::Branch(distance @ 0..) => self.emit_jump([0x0f, 0x80 | condition], target(distance)),
            Flow::Branch(distance) => {
                // The lowest bit inverts a condition.
                let not_taken = self.code.jump_short(0x70 | (condition ^ 1));
                self.emit_direct_jump(target(distance), true);
                self.code.land(not_taken);
            }
            Flow::Loop(distance) => {
                // These have no inverse, so they jump over a two-byte `jmp` that leads to the next instruction.
                self.code.emit_first(*code, instruction.length - 1);
                self.code.emit([2]);
                let not_taken = self.code.jump_short(0xeb);
                self.emit_direct_jump(target(distance), distance < 0);
                self.code.land(not_taken);
            }
            Flow::Call(distance) => {
                self.mark(*address, None);
                self.emit_call(next, |cache| cache.emit_jump([JMP], target(distance)));
            }
            Flow::IndirectCall => {
                self.emit_load_target(original);
                self.emit_call(next, Self::emit_indirect_jump);
            }
            Flow::IndirectJump | Flow::Return(_) => {
                self.emit_load_target(original);
                self.emit_indirect_jump();
            }
            // System calls and breakpoints happen at their true address.
            Flow::Trap | Flow::Unusual => self.code.jump_far(*address),
        }
    }

    /// Copies an instruction after which execution continues with the next one.
    fn translate_ordinary(&mut self, original: &Original<'_>) {
        let Original { instruction, code, address } = original;
        match instruction.opcode {
            _ if instruction.is_rip_relative() => self.translate_rip_relative(original),
            // `pause` would only cost time. With `REX_B`, the opcode means `xchg r8, rax`.
            NOP_OR_PAUSE if instruction.rex & REX_B == 0 => {}
            CPUID if instruction.length == 2 => {
                // `hlt` faults, so that the shim also emulates the `cpuid` instructions in generated code.
                self.mark(*address, None);
                self.code.emit([0xf4]);
            }
            opcode => {
                if instruction.has_repeat_prefix && MOVS_AND_STOS.contains(&opcode) {
                    self.emit_string_ticks(opcode & 1 == 0);
                }
                self.mark(*address, None);
                self.code.emit_first(*code, instruction.length);
            }
        }
    }

    /// Copies an instruction with a rip-relative operand, which is too far from the copy for a 32-bit distance.
    fn translate_rip_relative(&mut self, Original { instruction, code, address }: &Original<'_>) {
        let operand = instruction.rip_relative_address(*code, *address);
        let register = instruction.reg_field();
        if instruction.opcode == LEA && instruction.rex & REX_W != 0 {
            // mov register, operand
            self.code.emit([0x48 | u8::from(instruction.rex & REX_R != 0), 0xb8 + register]);
            self.code.emit(operand.to_le_bytes());
            return;
        }

        // The CPU ignores these two bits in a rip-relative operand, but not in its replacement.
        let mut code = **code;
        match instruction.extension {
            Extension::Rex(position) => code[usize::from(position)] &= !(REX_X | REX_B),
            Extension::Vex(position) => code[usize::from(position)] |= (REX_X | REX_B) << 5,
            Extension::None => {}
        }

        if let (Ok(absolute), ..15) = (i32::try_from(operand), instruction.length) {
            // A low address fits into the instruction, with a SIB byte that names no register.
            let constant_at = instruction.modrm_at + 5;
            self.mark(*address, None);
            self.code.emit_first(&code, instruction.modrm_at);
            self.code.emit([register << 3 | 4, 0x25]);
            self.code.emit(absolute.to_le_bytes());
            self.code.emit_first(&code[constant_at..], instruction.length - constant_at);
            return;
        }

        // A register that the instruction does not use stands in for rip.
        let is_unused = |base: &Register| ![register, instruction.vex_register].contains(&(*base as u8));
        let base = [Rsi, Rdi].into_iter().find(is_unused).unwrap_or(Rbx);
        code[instruction.modrm_at] = 0x80 | register << 3 | base as u8;
        self.code.store(&SAVED_OTHER, base);
        self.code.load_constant(base, address + instruction.length);
        self.mark(*address, Some(base));
        self.code.emit_first(&code, instruction.length);
        self.code.load(base, &SAVED_OTHER);
    }

    /// Borrows rcx, and loads the target of an indirect jump, an indirect call or a return into it.
    fn emit_load_target(&mut self, Original { instruction, code, address }: &Original<'_>) {
        self.code.store(&SAVED_OTHER, Rcx);
        self.mark(*address, Some(Rcx));
        if let Flow::Return(argument_bytes) = instruction.flow {
            // pop rcx
            self.code.emit([0x59]);
            if argument_bytes > 0 {
                // lea rsp, [rsp + argument_bytes]
                self.code.emit([0x48, 0x8d, 0xa4, 0x24]);
                self.code.emit(u32::from(argument_bytes).to_le_bytes());
            }
            return;
        }

        if instruction.is_rip_relative() {
            self.code.load_constant(Rcx, instruction.rip_relative_address(*code, *address));
        }
        if let Some(segment) = instruction.segment {
            self.code.emit([segment]);
        }
        if instruction.is_rip_relative() {
            // mov rcx, [rcx]
            self.code.emit([0x48, 0x8b, 0x09]);
        } else {
            // mov rcx, OPERAND
            let rest_at = instruction.modrm_at + 1;
            self.code.emit([
                0x48 | instruction.rex & (REX_X | REX_B),
                0x8b,
                instruction.modrm & 0xc7 | (Rcx as u8) << 3,
            ]);
            self.code.emit_first(&code[rest_at..], instruction.length - rest_at);
        }
    }

    /// Pushes the true return address of a call, and lets `emit_jump` append the jump to the function.
    fn emit_call(&mut self, return_address: usize, emit_jump: impl FnOnce(&mut Self)) {
        if let Ok(low_address) = i32::try_from(return_address) {
            self.code.emit([0x68]);
            self.code.emit(low_address.to_le_bytes());
            return emit_jump(self);
        }
        // push [constant], where the constant follows the jump
        self.code.emit([0xff, 0x35, 0, 0, 0, 0]);
        let distance = self.code.position() - 4;
        emit_jump(self);
        self.code.link(distance, self.code.address(self.code.position()));
        self.code.emit(return_address.to_le_bytes());
    }

    /// Appends a jump with this opcode to the block for `target`, or to an exit if there is no such block yet.
    fn emit_jump<const N: usize>(&mut self, opcode: [u8; N], target: usize) {
        self.code.emit(opcode);
        let destination = match self.find(target) {
            Some(index) => self.code.address(self.blocks[index].head),
            None => self.add_exit(target, self.code.position()),
        };
        self.code.distance_to(destination);
    }

    /// Appends an unconditional jump to `target`, which counts as a tick if it leads backward.
    fn emit_direct_jump(&mut self, target: usize, is_backward: bool) {
        if !is_backward {
            return self.emit_jump([JMP], target);
        }
        self.code.store(&SAVED_OTHER, Rcx);
        let ran_out = self.emit_tick();
        self.code.load(Rcx, &SAVED_OTHER);
        self.emit_jump([JMP], target);

        self.code.land(ran_out);
        self.code.load(Rcx, &SAVED_OTHER);
        let exit = self.add_exit(target, 0);
        self.code.jump(exit);
    }

    /// Counts a tick in the borrowed rcx. Returns the jump that is taken if it was the last one.
    fn emit_tick(&mut self) -> ShortJump {
        self.code.load(Rcx, &TICKS_LEFT);
        // lea ecx, [rcx - 1]
        self.code.emit([0x8d, 0x49, 0xff]);
        self.code.store(&TICKS_LEFT, Rcx);
        self.code.jump_short(JRCXZ)
    }

    /// Counts ticks for a `rep movs` or `rep stos`, which can take as long as a whole loop: one for every 32 bytes or
    /// four larger elements. The last tick is left to the next jump.
    fn emit_string_ticks(&mut self, has_byte_elements: bool) {
        /// The short jump that is taken if a result is positive.
        const JG: u8 = 0x7f;

        self.code.store(&SAVED_RAX, Rax);
        self.code.store(&SAVED_OTHER, Rcx);
        // lahf; seto al; shr rcx, 5 or 2; sub [TICKS_LEFT], rcx
        self.code.emit([0x9f, 0x0f, 0x90, 0xc0, 0x48, 0xc1, 0xe9, if has_byte_elements { 5 } else { 2 }]);
        self.code.emit([0x48, 0x29, 0x0d]);
        self.code.distance_to(TICKS_LEFT.address());
        let has_ticks_left = self.code.jump_short(JG);
        self.code.load_constant(Rcx, 1);
        self.code.store(&TICKS_LEFT, Rcx);
        self.code.land(has_ticks_left);
        // This restores the flags: add al, 127; sahf
        self.code.emit([0x04, 0x7f, 0x9e]);
        self.code.load(Rax, &SAVED_RAX);
        self.code.load(Rcx, &SAVED_OTHER);
    }

    /// Counts a tick, and jumps to the block for the true address in the borrowed rcx. Each jump has its own lookup,
    /// so that the CPU can predict it separately.
    fn emit_indirect_jump(&mut self) {
        self.code.store(&TARGET, Rcx);
        self.emit_hash();
        let ran_out = self.emit_tick();
        self.emit_jump_to_entries();
        self.code.land(ran_out);
        self.code.jump(self.code.address(0));
    }

    /// Borrows rax, and puts the index of the chain of entries for the address in rcx into it.
    fn emit_hash(&mut self) {
        self.code.store(&SAVED_RAX, Rax);
        // mov eax, 0; crc32 rax, rcx; movzx eax, ax
        self.code.emit([0xb8, 0, 0, 0, 0, 0xf2, 0x48, 0x0f, 0x38, 0xf1, 0xc1, 0x0f, 0xb7, 0xc0]);
    }

    /// Jumps to the first entry of the chain whose index is in rax.
    fn emit_jump_to_entries(&mut self) {
        let code = self.code.address(0);
        // lea rcx, [code]; mov eax, [rcx + rax * 4 + entry_chains - code]; lea rcx, [rcx + rax]; jmp rcx
        self.code.emit([0x48, 0x8d, 0x0d]);
        self.code.distance_to(code);
        self.code.emit([0x8b, 0x84, 0x81]);
        self.code.emit(((self.entry_chains.as_ptr() as usize).wrapping_sub(code) as u32).to_le_bytes());
        self.code.emit([0x48, 0x8d, 0x0c, 0x01, 0xff, 0xe1]);
    }

    /// Appends an entry for indirect jumps to `address`, and puts it at the front of its chain. If the target matches,
    /// the entry returns the borrowed registers, and falls through to the next code.
    pub(super) fn emit_entry(&mut self, address: usize) {
        let chain = &mut self.entry_chains[source::crc32(0, address) as usize % CHAINS];
        let next_entry = core::mem::replace(chain, self.code.position());
        self.code.load_constant(Rax, address.wrapping_neg());
        self.code.load(Rcx, &TARGET);
        // lea rcx, [rcx + rax]
        self.code.emit([0x48, 0x8d, 0x0c, 0x01]);
        let matches = self.code.jump_short(JRCXZ);
        self.code.jump(self.code.address(next_entry));
        self.code.land(matches);
        self.code.load(Rax, &SAVED_RAX);
        self.code.load(Rcx, &SAVED_OTHER);
    }

    /// Appends the code with which a block of generated code jumps to `exit` if its original has changed.
    pub(super) fn emit_check(&mut self, source: &Source, exit: usize) {
        let length = source.measure();
        self.code.store_constant(&RAN_GENERATED_CODE, 1);
        self.code.store(&SAVED_RAX, Rax);
        self.code.store(&SAVED_OTHER, Rcx);
        let position = self.code.position();
        self.marks.push(Mark { address: source.address, position, is_checking: true, borrowed: Some(Rcx) });

        self.code.load_constant(Rax, source.first_word_address());
        // mov ecx, 0
        self.code.emit([0xb9, 0, 0, 0, 0]);
        for word in 0..source.words(length).len() {
            // crc32 rcx, [rax + offset]
            self.code.emit([0xf2, 0x48, 0x0f, 0x38, 0xf1, 0x48, (word * WORD_BYTES) as u8]);
        }
        // lea ecx, [rcx - checksum]
        self.code.emit([0x8d, 0x89]);
        self.code.emit(source.checksum(length).wrapping_neg().to_le_bytes());
        self.code.load(Rax, &SAVED_RAX);

        let is_unchanged = self.code.jump_short(JRCXZ);
        self.code.load(Rcx, &SAVED_OTHER);
        self.code.jump(exit);
        self.code.land(is_unchanged);
        self.code.load(Rcx, &SAVED_OTHER);
    }

    /// Appends the body of a block for the shim's own code, which is never copied.
    pub(super) fn emit_jump_into_shim(&mut self, address: usize, is_vdso_function: bool) {
        if is_vdso_function {
            // mov r11, address
            self.code.emit([0x49, 0xbb]);
            self.code.emit(address.to_le_bytes());
            self.code.jump(self.routines.call_vdso);
        } else {
            self.code.jump(address);
        }
    }

    /// Appends the code at the start of the cache: the end of all chains of entries, and then the code that continues
    /// the program at [`TARGET`] without a tick. Returns the address of the latter.
    pub(super) fn emit_shared_code(&mut self) -> usize {
        self.code.load(Rax, &SAVED_RAX);
        self.code.load(Rcx, &SAVED_OTHER);
        self.code.jump(self.exit_code.address((INDIRECT_EXIT * EXIT_BYTES) as u32));

        let enter = self.code.address(self.code.position());
        self.code.store(&SAVED_OTHER, Rcx);
        self.code.load(Rcx, &TARGET);
        self.emit_hash();
        self.emit_jump_to_entries();
        enter
    }

    /// Notes that the next code stands for the instruction at `address`, unless the last mark already implies that.
    fn mark(&mut self, address: usize, borrowed: Option<Register>) {
        let position = self.code.position();
        let is_implied =
            |last: &Mark| last.borrowed.is_none() && last.address + (position - last.position) as usize == address;
        if borrowed.is_some() || !self.marks.last().is_some_and(is_implied) {
            self.marks.push(Mark { address, position, is_checking: false, borrowed });
        }
    }
}
