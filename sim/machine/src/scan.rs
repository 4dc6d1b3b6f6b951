//! Finds the bytes of an ELF file that the shim patches in each process's private copy of the code.
//!
//! Every patch replaces the start of an instruction with an `int`, which traps into the shim. There are two kinds:
//!
//! * `cpuid`, so that programs see the simulated CPU instead of the host's;
//! * the start of `pthread_mutex_unlock`, so that the shim can switch threads there.
//!
//! Finding `cpuid` is the hard part. A search for its two bytes gives candidates, but most of them are parts of other
//! instructions, or data. Decoding a whole section does not work, because OpenSSL keeps tables among its code. So if
//! `.eh_frame` describes the function around a candidate, that function is decoded from its start. Any other candidate,
//! as in a Go program, counts only if the bytes around it decode to ordinary instructions.

mod elf;

use std::ops::Range;

use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic::*, OpKind, Register};
use memchr::memmem;

use self::elf::Region;
use crate::kernel::processor::{Change, UNLOCK, UNLOCK_MARK};

/// The encoding of the `cpuid` instruction.
const CPUID: &[u8] = b"\x0f\xa2";

/// The opcode of `int`. Written over the first byte of `cpuid`, it turns that instruction into `int 0xa2`.
const INT_OPCODE: u8 = 0xcd;

/// The encoding of `cpuid` as a 16-bit number. Java's HotSpot generates its `cpuid` instructions at run time from this
/// constant, so the constant is patched instead.
const CPUID_AS_NUMBER: usize = 0xa20f;

/// The meaning of an occurrence of the two bytes of `cpuid` in a code section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Occurrence {
    /// A real `cpuid` instruction.
    Instruction,
    /// The immediate operand of a `mov` that loads [`CPUID_AS_NUMBER`].
    Constant,
    /// Data, or part of some other instruction.
    Unrelated,
}

/// A `movzx` instruction with which HotSpot loads [`CPUID_AS_NUMBER`] from read-only data.
struct ConstantLoad {
    /// The instruction's offset in the file.
    offset: usize,
    /// The x86 encoding of the destination register, from 0 to 7.
    register: u8,
}

/// Returns the patches that make `cpuid` and `pthread_mutex_unlock` in `file` trap into the shim. Each patch is an
/// offset and a new byte. There are none unless `file` is an x86-64 ELF file.
pub fn find_patches(file: &[u8]) -> Vec<Change> {
    if !elf::is_x86_64(file) {
        return Vec::new();
    }
    let symbol_names = elf::section(file, ".dynstr").map_or(&[][..], |section| section.bytes);
    let is_hotspot = memmem::find(symbol_names, b"\0gHotSpotVMStructs\0").is_some();

    let regions = elf::code_regions(file);
    let mut candidates = Vec::new();
    for code in &regions {
        let positions = memmem::find_iter(code.bytes, CPUID);
        candidates.extend(positions.map(|position| (code.address.saturating_add(position), code, position)));
    }
    candidates.sort_by_key(|(address, ..)| *address);
    let addresses: Vec<usize> = candidates.iter().map(|(address, ..)| *address).collect();

    let mut patches = Vec::new();
    for ((_, code, position), nearest) in candidates.into_iter().zip(elf::nearest_functions(file, &addresses)) {
        let needs_patch = match classify(code, position, nearest) {
            Occurrence::Instruction => true,
            Occurrence::Constant => is_hotspot,
            Occurrence::Unrelated => false,
        };
        if needs_patch {
            patches.push(((code.offset + position) as u32, INT_OPCODE));
        }
    }

    if is_hotspot {
        for ConstantLoad { offset, register } in find_constant_loads(file) {
            // `mov REGISTER, 0xa2cd` and a two-byte `nop`, which together are as long as the `movzx`.
            patches.extend(overwrite(offset, [0xb8 + register, INT_OPCODE, 0xa2, 0, 0, 0x66, 0x90]));
        }
    }
    if let Some(offset) = find_mutex_unlock(file, symbol_names) {
        patches.extend(overwrite(offset, UNLOCK_MARK));
    }
    patches
}

/// Returns the single-byte patches that write `bytes` at a file offset.
fn overwrite<const N: usize>(offset: usize, bytes: [u8; N]) -> impl Iterator<Item = Change> {
    (offset as u32..).zip(bytes)
}

/// Returns the file offset of the first instruction of `pthread_mutex_unlock`, after any `endbr64`. Returns `None`
/// unless `file` defines that function and it starts as it does in glibc. `symbol_names` is the contents of `.dynstr`.
fn find_mutex_unlock(file: &[u8], symbol_names: &[u8]) -> Option<usize> {
    /// The encoding of `endbr64`, which marks a function's entry if control-flow protection is enabled.
    const ENDBR64: &[u8] = b"\xf3\x0f\x1e\xfa";
    let address = elf::dynamic_symbol_address(file, symbol_names, b"pthread_mutex_unlock\0")?;
    let text = elf::section(file, ".text")?;
    let mut position = address.checked_sub(text.address)?;
    if text.bytes.get(position..)?.starts_with(ENDBR64) {
        position += ENDBR64.len();
    }
    text.bytes[position..].starts_with(&UNLOCK).then_some(text.offset + position)
}

/// Finds each `movzx REGISTER, word [rip + …]` that loads [`CPUID_AS_NUMBER`]. Some compilers keep HotSpot's constant
/// in `.rodata`, instead of using an immediate operand.
fn find_constant_loads(file: &[u8]) -> Vec<ConstantLoad> {
    const MOVZX_OPCODE: &[u8] = b"\x0f\xb7";
    /// The opcode, the ModRM byte, and a 32-bit displacement.
    const MOVZX_BYTES: usize = 7;

    let (Some(text), Some(rodata)) = (elf::section(file, ".text"), elf::section(file, ".rodata")) else {
        return Vec::new();
    };
    let functions = elf::function_ranges(file);
    let load_at = |position: usize| {
        let modrm = *text.bytes.get(position + 2)?;
        let is_rip_relative = modrm & 0xc7 == 5;
        if !is_rip_relative {
            return None;
        }

        let address = text.address.wrapping_add(position);
        let displacement = elf::read_le(text.bytes, position + 3, 4)? as i32;
        let source = address.wrapping_add(MOVZX_BYTES).wrapping_add_signed(displacement as isize);
        if elf::read_le(rodata.bytes, source.checked_sub(rodata.address)?, 2)? != CPUID_AS_NUMBER {
            return None;
        }

        let function = functions.iter().find(|function| function.contains(&address))?;
        let instruction = decode_up_to(text.bytes, function.start.checked_sub(text.address)?, position, is_valid)?;
        // The instruction must start at the opcode. A prefix would add a fourth bit to the register number.
        if instruction.mnemonic() != Movzx || instruction.ip() as usize != position {
            return None;
        }
        Some(ConstantLoad { offset: text.offset + position, register: modrm >> 3 & 7 })
    };
    memmem::find_iter(text.bytes, MOVZX_OPCODE).filter_map(load_at).collect()
}

/// Decides whether the bytes of `cpuid` at `position` in `code` really are that instruction. `nearest` is the last
/// function in `.eh_frame` that starts at or before them.
fn classify(code: &Region<'_>, position: usize, nearest: Option<Range<usize>>) -> Occurrence {
    let address = code.address.saturating_add(position);
    match nearest.filter(|function| function.start >= code.address) {
        Some(function) if address < function.end => {
            classify_in_function(code.bytes, function.start - code.address, position)
        }
        Some(previous) => classify_heuristically(code.bytes, previous.end - code.address, position),
        None => classify_heuristically(code.bytes, 0, position),
    }
}

/// Classifies the bytes of `cpuid` at `position`, by decoding from the start of the function that contains them. If
/// that runs into bytes that do not decode, it falls back to the heuristic.
fn classify_in_function(code: &[u8], function_start: usize, position: usize) -> Occurrence {
    match decode_up_to(code, function_start, position, is_valid) {
        Some(instruction) if instruction.mnemonic() == Cpuid => Occurrence::Instruction,
        Some(instruction) if moves_cpuid_constant(&instruction) => Occurrence::Constant,
        Some(_) => Occurrence::Unrelated,
        None => classify_heuristically(code, function_start, position),
    }
}

/// Whether an instruction is a `mov` whose immediate operand is [`CPUID_AS_NUMBER`], zero-extended or sign-extended.
fn moves_cpuid_constant(instruction: &Instruction) -> bool {
    instruction.mnemonic() == Mov
        && matches!(instruction.op1_kind(), OpKind::Immediate16 | OpKind::Immediate32)
        && matches!(instruction.immediate(1) as u32 as usize, CPUID_AS_NUMBER | 0xffff_a20f)
}

/// Guesses whether the bytes of `cpuid` at `position` are that instruction, when the instruction boundaries around them
/// are unknown. Decoding never starts before `earliest_start`.
///
/// Wherever an x86 decoder starts, it falls into step with the real instruction boundaries after a few instructions. So
/// this decodes from several consecutive offsets, and discards the attempts that meet an unusual instruction. All
/// remaining attempts must arrive at a `cpuid`, and the instructions after it must be ordinary too.
fn classify_heuristically(code: &[u8], earliest_start: usize, position: usize) -> Occurrence {
    /// How far before the possible `cpuid` decoding starts.
    const LOOKBEHIND_BYTES: usize = 96;
    /// How far after the possible `cpuid` the instructions must look ordinary, unless a `ret` comes first.
    const LOOKAHEAD_BYTES: usize = 32;
    /// The length of the longest x86 instruction. In real code, one of this many consecutive offsets is a boundary.
    const INSTRUCTION_BYTES_MAX: usize = 15;

    let starts = if position - earliest_start <= LOOKBEHIND_BYTES {
        earliest_start..earliest_start + 1
    } else {
        let first_start = position - LOOKBEHIND_BYTES;
        first_start..first_start + INSTRUCTION_BYTES_MAX
    };
    let decoded: Vec<_> = starts.filter_map(|start| decode_up_to(code, start, position, is_ordinary)).collect();
    let is_cpuid = if decoded.is_empty() {
        // A function may start right after data. A preceding `xor eax, eax` or `mov eax, LEAF` then shows that it is
        // code.
        matches!(code[..position], [.., 0x31, 0xc0] | [.., 0xb8, 0..0x20, 0, 0, 0 | 0x40 | 0x80 | 0xc0])
    } else {
        decoded.iter().all(|instruction| instruction.mnemonic() == Cpuid)
    };

    let ends_lookahead =
        |next: Instruction| next.mnemonic() == Ret || next.next_ip() as usize > position + LOOKAHEAD_BYTES;
    if is_cpuid && decode_from(code, position).take_while(is_ordinary).any(ends_lookahead) {
        Occurrence::Instruction
    } else {
        Occurrence::Unrelated
    }
}

/// Decodes `code` from the offset `start`. The instruction pointers of the results are offsets in `code`.
fn decode_from(code: &[u8], start: usize) -> impl Iterator<Item = Instruction> {
    Decoder::with_ip(64, &code[start..], start as u64, DecoderOptions::NONE).into_iter()
}

/// Decodes `code` from `start`, and returns the instruction that contains the byte at `position`. Returns `None` if
/// `is_allowed` rejects that instruction or an earlier one.
fn decode_up_to(
    code: &[u8],
    start: usize,
    position: usize,
    is_allowed: fn(&Instruction) -> bool,
) -> Option<Instruction> {
    decode_from(code, start).take_while(is_allowed).find(|instruction| instruction.next_ip() as usize > position)
}

fn is_valid(instruction: &Instruction) -> bool {
    !instruction.is_invalid()
}

/// Whether an instruction is of a kind that compilers and people commonly write. Data that is decoded as code soon
/// produces an unusual instruction.
fn is_ordinary(instruction: &Instruction) -> bool {
    #[rustfmt::skip]
    let is_rare = matches!(
        instruction.mnemonic(),
        INVALID | In | Out | Insb | Insw | Insd | Outsb | Outsw | Outsd | Cli | Sti | Iret | Iretd | Iretq | Retf | Int
            | Int1 | Lahf | Sahf | Xlatb | Loop | Loope | Loopne | Jrcxz | Enter | Wait | Cmc | Std | Stc | Clc | Lodsb
            | Lodsd | Scasb | Scasd | Cmpsd | Rcl | Rcr | Jo | Jno | Jnp
    );
    let has_64_bit_address = instruction.memory_displ_size() == 8
        && !instruction.is_ip_rel_memory_operand()
        && i32::try_from(instruction.memory_displacement64() as i64).is_err();
    let pops_arguments = instruction.mnemonic() == Ret && instruction.op_count() > 0;
    let is_x87 = (Register::ST0..=Register::ST7).contains(&instruction.op0_register());
    !(is_rare || has_64_bit_address || pops_arguments || is_x87)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::random::Random;

    #[test]
    fn a_cpuid_instruction_is_told_apart_from_an_operand_with_the_same_bytes() {
        // mov eax, 1; cpuid; ret
        assert_eq!(classify_heuristically(b"\xb8\x01\0\0\0\x0f\xa2\xc3", 0, 5), Occurrence::Instruction);
        // add eax, 0xa20f; ret
        assert_eq!(classify_heuristically(b"\x05\x0f\xa2\0\0\xc3", 0, 1), Occurrence::Unrelated);
        // mov eax, 0xa20f; ret
        assert_eq!(classify_in_function(b"\xb8\x0f\xa2\0\0\xc3", 0, 1), Occurrence::Constant);
    }

    #[test]
    fn random_data_is_not_mistaken_for_cpuid() {
        let mut random = Random::new(1);
        let mut text = [0; 192];
        for _ in 0..5000 {
            random.fill(&mut text);
            text[128..130].copy_from_slice(CPUID);
            assert_eq!(classify_heuristically(&text, 0, 128), Occurrence::Unrelated);
        }
    }

    #[test]
    fn the_nearest_function_is_the_last_one_that_starts_at_or_before_an_address() {
        let file = std::fs::read("/lib64/ld-linux-x86-64.so.2").expect("the C library has a loader");
        let functions = elf::function_ranges(&file);
        assert!(functions.len() > 100);
        let around = |function: &Range<usize>| [function.start - 1, function.start, function.start + 1, function.end];
        let mut addresses: Vec<usize> = functions.iter().step_by(7).flat_map(around).chain([0, usize::MAX]).collect();
        addresses.sort_unstable();
        let expected = |address: &usize| {
            functions.iter().filter(|function| function.start <= *address).max_by_key(|it| it.start).cloned()
        };
        assert_eq!(elf::nearest_functions(&file, &addresses), addresses.iter().map(expected).collect::<Vec<_>>());
    }

    #[test]
    fn a_broken_file_causes_no_panic() {
        let whole = std::fs::read("/lib64/ld-linux-x86-64.so.2").expect("the C library has a loader");
        assert!(!find_patches(&whole).is_empty(), "the loader asks for the processor");
        // Corrupt the file header, and the section headers at the end.
        let section_headers = whole.len() - 2048;
        for offset in (16..64).chain((section_headers..whole.len()).step_by(13)) {
            let mut file = whole.clone();
            file[offset] = 0xff;
            find_patches(&file);
            find_patches(&file[..offset]);
        }
    }
}
