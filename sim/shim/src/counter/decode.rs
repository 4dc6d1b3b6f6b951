//! Decodes x86-64 instructions as far as the jump counter needs: their length, their effect on the control flow, and
//! the position of their memory operand.
//!
//! The shim cannot link a decoder library, because it has no allocator. The tests compare this one with `iced-x86`.

/// The number of bytes that [`decode`] may look at. Invalid code can be longer than [`INSTRUCTION_BYTES_MAX`].
pub const WINDOW_BYTES: usize = 32;

/// The length of the longest instruction that a CPU accepts.
pub const INSTRUCTION_BYTES_MAX: usize = 15;

/// The operands of each one-byte opcode, with 64 opcodes per line.
///
/// | letter | what follows the opcode |
/// |---|---|
/// | `.` | nothing |
/// | `m` | a ModRM operand |
/// | `b`, `w`, `e`, `d` | a constant of 1, 2, 3 or 4 bytes |
/// | `z`, `v` | a constant of the operand size, which has at most 4 bytes for `z` |
/// | `B`, `Z` | a ModRM operand, and a `b` or `z` constant |
/// | `t`, `T` | the same as `B` and `Z` for `test`, and as `m` for the other instructions with that opcode |
/// | `a` | an absolute address |
/// | `p` | the rest of the instruction, because this byte is a prefix |
/// | `x`, `u` | it does not matter, because the instruction is a [`Flow::Trap`] or [`Flow::Unusual`] |
const ONE_BYTE_OPERANDS: &[u8; 256] = b"\
    mmmmbzxxmmmmbzx.mmmmbzxxmmmmbzxxmmmmbzpxmmmmbzpxmmmmbzpxmmmmbzpx\
    pppppppppppppppp................xx.mppppzZbBxxxxbbbbbbbbbbbbbbbb\
    BZxBmmmmmmmmmmmm..........x.....aaaa....bz......bbbbbbbbvvvvvvvv\
    BBw...BZe.uuxxxummmmxux.mmmmmmmmbbbbxxxxddxbxxxxpxppx.tT..xx..mm";

/// The operands of each opcode that follows the byte `0f`, in the notation of [`ONE_BYTE_OPERANDS`].
const TWO_BYTE_OPERANDS: &[u8; 256] = b"\
    mmmmxxxxxxxxxm.Bmmmmmmmmmmmmmmmmxxxxxxxxmmmmmmmmx.x.xxxx.x.xxxxx\
    mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmBBBBmmm.uummmmmm\
    ddddddddddddddddmmmmmmmmmmmmmmmm...mBmuu..xmBmmmmmmmmmmmmxBmmmmm\
    mmBmBBBm........mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmx";

/// The bit of a REX prefix that selects 64-bit operands.
pub const REX_W: u8 = 8;
/// The bit of a REX prefix that extends the number of the register operand.
pub const REX_R: u8 = 4;
/// The bit of a REX prefix that extends the number of the index register.
pub const REX_X: u8 = 2;
/// The bit of a REX prefix that extends the number of the base register.
pub const REX_B: u8 = 1;

/// The prefix for an address that is relative to the `fs` segment, which holds thread-local variables.
pub const FS_PREFIX: u8 = 0x64;

/// Where execution continues after an instruction. Distances count from the end of the instruction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flow {
    /// At the next instruction.
    #[default]
    Next,
    /// `jmp` over this distance.
    Jump(i32),
    /// A jump over this distance that depends on the flags. The low four bits of the opcode are its condition.
    Branch(i32),
    /// `loop` or `jrcxz`, which jump over this distance depending on rcx.
    Loop(i32),
    /// `call` over this distance.
    Call(i32),
    /// `jmp` to the address in the ModRM operand.
    IndirectJump,
    /// `call` of the address in the ModRM operand.
    IndirectCall,
    /// `ret`, which also pops this many bytes of arguments.
    Return(u16),
    /// In the shim, because the instruction always raises a signal, as `syscall` and `int3` do.
    Trap,
    /// Unknown. Compilers do not emit the instruction for the simulated CPU. An example is a far jump.
    Unusual,
}

/// The prefix that extends an instruction's register numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Extension {
    /// There is none, or it cannot extend the registers of an address.
    #[default]
    None,
    /// A REX prefix at this position.
    Rex(u8),
    /// A long VEX or an EVEX prefix, which has the inverted REX bits at the top of the byte at this position.
    Vex(u8),
}

/// A decoded instruction. Positions count from its first byte.
#[derive(Clone, Copy, Debug, Default)]
pub struct Instruction {
    /// The length in bytes. For [`Flow::Trap`] and [`Flow::Unusual`], it may leave out the operands.
    pub length: usize,
    pub flow: Flow,
    /// The opcode in the low byte. The high byte is the opcode map: 1 for `0f`, 2 for `0f 38` and 3 for `0f 3a`.
    pub opcode: u16,
    /// The position of the ModRM byte, or zero if there is none.
    pub modrm_at: usize,
    /// The ModRM byte, or zero if there is none.
    pub modrm: u8,
    pub extension: Extension,
    /// The `REX_*` bits, whichever prefix holds them.
    pub rex: u8,
    /// The low three bits of the further register that a VEX or EVEX prefix names, or zero.
    pub vex_register: u8,
    /// The prefix for the `fs` or `gs` segment, if there is one.
    pub segment: Option<u8>,
    /// Whether the instruction has the prefix `f2` or `f3`.
    pub has_repeat_prefix: bool,
    has_lock_prefix: bool,
    /// Whether a prefix shortens the operands to 16 bits.
    pub has_short_operands: bool,
    /// Whether a prefix shortens the addresses to 32 bits.
    pub has_short_addresses: bool,
    /// Whether the instruction belongs to AVX-512.
    pub is_evex: bool,
}

/// Decodes the instruction at the start of `code`.
#[inline(always)]
pub fn decode(code: &[u8; WINDOW_BYTES]) -> Instruction {
    let mut instruction = Instruction::default();
    instruction.read_prefixes(code);
    let operands = instruction.read_opcode(code);
    instruction.read_operands(code, operands);
    instruction.flow = match operands {
        _ if instruction.length > INSTRUCTION_BYTES_MAX => Flow::Unusual,
        b'x' => Flow::Trap,
        b'u' => Flow::Unusual,
        _ => instruction.classify(code),
    };
    instruction
}

impl Instruction {
    /// The middle field of the ModRM byte, which is a register or an extension of the opcode.
    pub fn reg_field(&self) -> u8 {
        self.modrm >> 3 & 7
    }

    /// Whether the instruction has the `lock` prefix, or is an `xchg`, which needs none.
    pub fn is_atomic(&self) -> bool {
        self.has_lock_prefix || matches!(self.opcode, 0x86 | 0x87)
    }

    /// Whether the address of the memory operand is relative to the end of the instruction.
    pub fn is_rip_relative(&self) -> bool {
        self.modrm & 0xc7 == 5
    }

    /// Returns the address to which a [rip-relative](Self::is_rip_relative) operand refers. `code` is the encoding of
    /// the instruction, and `rip` is its address.
    pub fn rip_relative_address(&self, code: &[u8], rip: usize) -> usize {
        (rip + self.length).wrapping_add_signed(read_i32(code, self.modrm_at + 1) as isize)
    }

    /// Returns the address of the ModRM operand within its segment, or `None` if the operand is not in memory.
    /// `registers` are in the order of their x86 numbers.
    pub fn operand_address(&self, code: &[u8], rip: usize, registers: &[usize; 16]) -> Option<usize> {
        /// In the place of a base register, this announces a SIB byte. In the place of an index, it means none.
        const RSP: usize = 4;
        /// Without a displacement, this base register stands for a 32-bit displacement alone.
        const RBP: usize = 5;

        let mode = self.modrm >> 6;
        if self.modrm_at == 0 || mode == 3 {
            return None;
        }
        if self.is_rip_relative() {
            return Some(self.rip_relative_address(code, rip));
        }

        let extend = |low_bits: u8, bit: u8| usize::from(low_bits & 7) + if self.rex & bit == 0 { 0 } else { 8 };
        let mut position = self.modrm_at + 1;
        let mut base = extend(self.modrm, REX_B);
        let mut scaled_index = 0;
        if base % 8 == RSP {
            let sib = code[position];
            position += 1;
            base = extend(sib, REX_B);
            let index = extend(sib >> 3, REX_X);
            if index != RSP {
                scaled_index = registers[index] << (sib >> 6);
            }
        }
        let (base_value, displacement) = match mode {
            0 if base % 8 == RBP => (0, read_i32(code, position)),
            0 => (registers[base], 0),
            1 => (registers[base], i32::from(code[position] as i8)),
            _ => (registers[base], read_i32(code, position)),
        };
        let address = base_value.wrapping_add(scaled_index).wrapping_add_signed(displacement as isize);
        Some(if self.has_short_addresses { address as u32 as usize } else { address })
    }

    /// Consumes the legacy and REX prefixes.
    fn read_prefixes(&mut self, code: &[u8; WINDOW_BYTES]) {
        while self.length < INSTRUCTION_BYTES_MAX && ONE_BYTE_OPERANDS[usize::from(code[self.length])] == b'p' {
            // A REX prefix counts only if it comes last.
            self.extension = Extension::None;
            self.rex = 0;
            match code[self.length] {
                rex @ 0x40..=0x4f => {
                    self.extension = Extension::Rex(self.length as u8);
                    self.rex = rex & 0x0f;
                }
                segment @ (FS_PREFIX | 0x65) => self.segment = Some(segment),
                0x66 => self.has_short_operands = true,
                0x67 => self.has_short_addresses = true,
                0xf0 => self.has_lock_prefix = true,
                0xf2 | 0xf3 => self.has_repeat_prefix = true,
                _ => {}
            }
            self.length += 1;
        }
        self.has_short_operands &= self.rex & REX_W == 0;
    }

    /// Consumes the opcode and any VEX or EVEX prefix. Returns the letter for its operands; see [`ONE_BYTE_OPERANDS`].
    fn read_opcode(&mut self, code: &[u8; WINDOW_BYTES]) -> u8 {
        let (map, escape_bytes) = match code[self.length..] {
            [0x0f, 0x38, ..] => (2, 2),
            [0x0f, 0x3a, ..] => (3, 2),
            [0x0f, ..] => (1, 1),
            [0xc5, fields, ..] => {
                self.vex_register = !fields >> 3 & 7;
                (1, 2)
            }
            [prefix @ (0xc4 | 0x62), first, second, ..] if first & 7 != 0 => {
                self.extension = Extension::Vex(self.length as u8 + 1);
                self.rex = !first >> 5;
                self.vex_register = !second >> 3 & 7;
                self.is_evex = prefix == 0x62;
                (first & 7, if self.is_evex { 4 } else { 3 })
            }
            _ => (0, 0),
        };
        let opcode = code[self.length + escape_bytes];
        self.length += escape_bytes + 1;
        self.opcode = u16::from_be_bytes([map, opcode]);
        match map {
            0 => ONE_BYTE_OPERANDS[usize::from(opcode)],
            1 => TWO_BYTE_OPERANDS[usize::from(opcode)],
            2 | 5 | 6 => b'm',
            3 => b'B',
            _ => b'u',
        }
    }

    /// Consumes the ModRM operand and the constant that the letter `operands` calls for.
    fn read_operands(&mut self, code: &[u8; WINDOW_BYTES], operands: u8) {
        if matches!(operands, b'm' | b'B' | b'Z' | b't' | b'T') {
            self.modrm_at = self.length;
            self.modrm = code[self.length];
            let mode = self.modrm >> 6;
            let has_sib = mode != 3 && self.modrm & 7 == 4;
            self.length += 1 + usize::from(has_sib);
            let base = code[self.length - 1] & 7;
            self.length += match (mode, base) {
                (1, _) => 1,
                (2, _) | (0, 5) => 4,
                _ => 0,
            };
        }
        self.length += match operands {
            b't' | b'T' if self.reg_field() > 1 => 0,
            b'b' | b'B' | b't' => 1,
            b'w' => 2,
            b'e' => 3,
            b'v' if self.rex & REX_W != 0 => 8,
            b'z' | b'Z' | b'T' | b'v' if self.has_short_operands => 2,
            b'z' | b'Z' | b'T' | b'v' | b'd' => 4,
            b'a' if self.has_short_addresses => 4,
            b'a' => 8,
            _ => 0,
        };
    }

    /// Works out the control flow of an instruction whose other fields are complete.
    fn classify(&self, code: &[u8; WINDOW_BYTES]) -> Flow {
        let short_distance = || i32::from(code[self.length - 1] as i8);
        let long_distance = || read_i32(code, self.length - 4);
        let flow = match (self.opcode, self.reg_field()) {
            (0x70..=0x7f, _) => Flow::Branch(short_distance()),
            (0x180..=0x18f, _) => Flow::Branch(long_distance()),
            (0xe0..=0xe3, _) => Flow::Loop(short_distance()),
            (0xe8, _) => Flow::Call(long_distance()),
            (0xe9, _) => Flow::Jump(long_distance()),
            (0xeb, _) => Flow::Jump(short_distance()),
            (0xc2, _) => Flow::Return(u16::from_le_bytes([code[self.length - 2], code[self.length - 1]])),
            (0xc3, _) => Flow::Return(0),
            (0xff, 2) => Flow::IndirectCall,
            (0xff, 4) => Flow::IndirectJump,
            // Far calls and jumps, `xbegin`, AMD's XOP prefix, and invalid VEX and EVEX prefixes.
            (0xff, 3 | 5) | (0xc7, 7) | (0x8f, 1..) | (0xc4 | 0x62, _) => Flow::Unusual,
            _ => Flow::Next,
        };
        // Intel and AMD disagree about 16-bit jumps.
        let is_short_jump = self.has_short_operands && flow != Flow::Next;
        let has_rewritten_address = self.is_rip_relative() || matches!(flow, Flow::IndirectCall | Flow::IndirectJump);
        if is_short_jump || (self.has_short_addresses && has_rewritten_address) { Flow::Unusual } else { flow }
    }
}

fn read_i32(code: &[u8], position: usize) -> i32 {
    i32::from_le_bytes([code[position], code[position + 1], code[position + 2], code[position + 3]])
}

#[cfg(test)]
mod tests;
