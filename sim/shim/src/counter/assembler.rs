//! Appends x86-64 instructions to a buffer from which they are executed. The methods for particular
//! instructions all leave the flags alone.

use super::scratch::Variable;

/// The opcode of `jmp` with a 32-bit distance.
pub const JMP: u8 = 0xe9;

/// The opcode of the short jump that is taken if rcx is zero. It is the only branch that needs no flags.
pub const JRCXZ: u8 = 0xe3;

/// The registers that the copy of the code borrows from the program, with their x86 numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Register {
    Rax = 0,
    Rcx = 1,
    Rbx = 3,
    Rsi = 6,
    Rdi = 7,
}

/// A buffer of machine code. It is empty when zeroed, and must lie within 2 GiB of the shim.
#[repr(C)]
pub struct Assembler<const CAPACITY: usize> {
    /// The number of bytes in use.
    pub length: usize,
    code: Pages<CAPACITY>,
}

/// Keeps code on pages of its own, because a write to a page with running code stalls the CPU.
#[repr(C, align(4096))]
struct Pages<const BYTES: usize>([u8; BYTES]);

/// A short forward jump whose target is not known yet. It holds the position after the jump.
#[must_use]
pub struct ShortJump(usize);

impl<const CAPACITY: usize> Assembler<CAPACITY> {
    /// The position of the next instruction in the buffer.
    pub fn position(&self) -> u32 {
        self.length as u32
    }

    /// Returns the memory address of a position in the buffer.
    pub fn address(&self, position: u32) -> usize {
        self.code.0.as_ptr() as usize + position as usize
    }

    pub fn emit<const N: usize>(&mut self, bytes: [u8; N]) {
        self.overwrite(self.position(), bytes);
        self.length += N;
    }

    /// Appends the first `length` bytes of `bytes`, which must have at least 16. A copy of a fixed size is faster.
    pub fn emit_first(&mut self, bytes: &[u8], length: usize) {
        self.code.0[self.length..][..16].copy_from_slice(&bytes[..16]);
        self.length += length;
    }

    pub fn overwrite<const N: usize>(&mut self, position: u32, bytes: [u8; N]) {
        self.code.0[position as usize..][..N].copy_from_slice(&bytes);
    }

    /// Appends the 32-bit distance to `address`, as the last field of an instruction.
    pub fn distance_to(&mut self, address: usize) {
        self.link(self.position(), address);
        self.length += 4;
    }

    /// Makes the 32-bit distance at `position` refer to `address`.
    pub fn link(&mut self, position: u32, address: usize) {
        let distance = address.wrapping_sub(self.address(position + 4)) as u32;
        self.overwrite(position, distance.to_le_bytes());
    }

    /// `jmp address`, within 2 GiB.
    pub fn jump(&mut self, address: usize) {
        self.emit([JMP]);
        self.distance_to(address);
    }

    /// `jmp address`, at any distance.
    pub fn jump_far(&mut self, address: usize) {
        self.emit([0xff, 0x25, 0, 0, 0, 0]);
        self.emit(address.to_le_bytes());
    }

    /// Appends a short jump with this opcode. [`Self::land`] sets its target.
    pub fn jump_short(&mut self, opcode: u8) -> ShortJump {
        self.emit([opcode, 0]);
        ShortJump(self.length)
    }

    /// Makes a short jump lead to the next instruction.
    pub fn land(&mut self, ShortJump(end): ShortJump) {
        self.code.0[end - 1] = (self.length - end) as u8;
    }

    /// `mov [variable], register`
    pub fn store(&mut self, variable: &Variable, register: Register) {
        self.emit([0x48, 0x89, (register as u8) << 3 | 5]);
        self.distance_to(variable.address());
    }

    /// `mov dword [variable], value`
    pub fn store_constant(&mut self, variable: &Variable, value: u32) {
        self.emit([0xc7, 0x05]);
        // The distance counts from the end of the value.
        self.distance_to(variable.address() - size_of::<u32>());
        self.emit(value.to_le_bytes());
    }

    /// `mov register, [variable]`
    pub fn load(&mut self, register: Register, variable: &Variable) {
        self.emit([0x48, 0x8b, (register as u8) << 3 | 5]);
        self.distance_to(variable.address());
    }

    /// `mov register, value`
    pub fn load_constant(&mut self, register: Register, value: usize) {
        self.emit([0x48, 0xb8 + register as u8]);
        self.emit(value.to_le_bytes());
    }
}
