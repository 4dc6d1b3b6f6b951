//! Decodes x86-64 functions, and picks the instructions before which it is worth stalling a thread.
//!
//! A stall matters only before an instruction that can interact with another thread: a call, or an access to memory
//! outside the thread's stack and thread-local storage.

use std::ops::Range;

use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic, OpKind, Register};

use crate::kernel::{
    stall_points::{INSTRUCTION_POINTER, Kind, NO_REGISTER, Operand, StallPoint},
    trace::mix,
};

/// `push rbp; mov rbp, rsp`, with which a function starts if it uses `rbp` as its frame pointer.
const FRAME_PROLOGUE: &[u8] = b"\x55\x48\x89\xe5";

/// The encoding of the `pause` instruction.
const PAUSE: &[u8] = b"\xf3\x90";

/// An instruction before which a thread could be stalled. It is dropped later if it calls a function in which a stall
/// has the same effect.
struct Candidate {
    point: StallPoint,
    /// The file offset of the function that it calls directly, or 0 if it is not a direct call.
    callee: u64,
}

/// A decoded function. The instruction pointers of its instructions are file offsets.
struct DecodedFunction<'a> {
    /// The contents of the whole file.
    file: &'a [u8],
    /// The function's position in the file.
    body: Range<usize>,
    /// Empty if any of the function's bytes do not decode.
    instructions: Vec<Instruction>,
    /// Whether `rbp` is the frame pointer, so that accesses through it go to the stack.
    has_frame_pointer: bool,
    is_go: bool,
}

/// Returns the stall points (the instructions before which a thread can be stalled to expose a race) in the functions
/// at the file offsets `bodies`, which must be in ascending order.
///
/// A direct call to one of these functions usually needs no stall point, because a stall at the callee's first stall
/// point has the same effect. Leaving out the call gives each remaining point a better chance of being chosen.
pub fn find_stall_points(file: &[u8], bodies: impl Iterator<Item = Range<usize>>, is_go: bool) -> Vec<StallPoint> {
    let mut candidates = Vec::new();
    // The entry offsets of the functions whose callers need no stall point, in ascending order.
    let mut covered_callees = Vec::new();
    for body in bodies {
        let function = DecodedFunction::new(file, body, is_go);
        // A function's first instruction is never a stall point. So if other threads can see its effect, the call must
        // remain one.
        if let Some(entry) = function.instructions.first()
            && function.classify(entry).is_none()
        {
            covered_callees.push(entry.ip());
        }
        function.add_candidates(&mut candidates);
    }

    let is_needed =
        |candidate: &Candidate| candidate.callee == 0 || covered_callees.binary_search(&candidate.callee).is_err();
    candidates.into_iter().filter(is_needed).map(|candidate| candidate.point).collect()
}

/// Returns every `pause` instruction in the functions at the file offsets `bodies`, sorted by offset. These
/// instructions mark spin loops.
pub fn find_pauses<'a>(file: &[u8], bodies: impl Iterator<Item = &'a Range<usize>>) -> Vec<StallPoint> {
    let finder = memchr::memmem::Finder::new(PAUSE);
    let mut pauses = Vec::new();
    for body in bodies {
        // Searching for the bytes first avoids decoding most functions.
        if u32::try_from(body.end).is_err() || finder.find(&file[body.clone()]).is_none() {
            continue;
        }
        for instruction in decode(file, body) {
            if instruction.mnemonic() == Mnemonic::Pause {
                pauses.push(point_at(file, &instruction, Kind::Pause));
            }
        }
    }
    pauses.sort_by_key(|pause| pause.offset);
    pauses
}

/// Returns the instructions of the function at `body`, or none at all if any of its bytes do not decode.
fn decode(file: &[u8], body: &Range<usize>) -> Vec<Instruction> {
    let decoder = Decoder::with_ip(64, &file[body.clone()], body.start as u64, DecoderOptions::NONE);
    let instructions: Vec<_> = decoder.into_iter().collect();
    if instructions.iter().any(Instruction::is_invalid) { Vec::new() } else { instructions }
}

/// Describes an instruction for the shim's table of stall points, with its offset and the byte that a breakpoint would
/// replace.
fn point_at(file: &[u8], instruction: &Instruction, kind: Kind) -> StallPoint {
    let mut point = StallPoint::default();
    point.offset = instruction.ip() as u32;
    point.byte = file[instruction.ip() as usize];
    point.kind = kind;
    point
}

impl<'a> DecodedFunction<'a> {
    fn new(file: &'a [u8], body: Range<usize>, is_go: bool) -> Self {
        let code = &file[body.clone()];
        // The prologue may follow a short instruction, such as `endbr64`.
        let first_bytes = &code[..code.len().min(2 * FRAME_PROLOGUE.len())];
        let has_frame_pointer = is_go || first_bytes.windows(FRAME_PROLOGUE.len()).any(|bytes| bytes == FRAME_PROLOGUE);
        Self { file, instructions: decode(file, &body), body, has_frame_pointer, is_go }
    }

    /// Appends the function's possible stall points to `candidates`. Its first instruction is left out, because a plan
    /// step that waits for the function may need a breakpoint there.
    ///
    /// Hand-written assembly can have data among its code, which a breakpoint would corrupt. So the bytes after a jump
    /// or a return count as code only if the function may jump to them.
    fn add_candidates(&self, candidates: &mut Vec<Candidate>) {
        let is_indirect_jump = |instruction: &Instruction| {
            instruction.mnemonic() == Mnemonic::Jmp && instruction.op0_kind() != OpKind::NearBranch64
        };
        // A jump table can lead anywhere in the function.
        let has_jump_table = self.instructions.iter().any(is_indirect_jump);
        let mut branch_targets: Vec<u64> =
            self.instructions.iter().map(Instruction::near_branch_target).filter(|target| *target != 0).collect();
        branch_targets.sort_unstable();
        let shape_hash = self.shape_hash();

        let mut is_reachable = true;
        for (index, instruction) in self.instructions.iter().enumerate() {
            is_reachable = is_reachable || has_jump_table || branch_targets.binary_search(&instruction.ip()).is_ok();
            let is_entry = instruction.ip() as usize == self.body.start;
            if is_reachable
                && !is_entry
                && let Some(kind) = self.classify(instruction)
            {
                let mut point = point_at(self.file, instruction, kind);
                point.key = mix(shape_hash, index as u64) as u32;
                point.operand = accessed_address(instruction, kind, self.is_go);
                candidates.push(Candidate { point, callee: instruction.near_branch_target() });
            }
            if matches!(instruction.mnemonic(), Mnemonic::Jmp | Mnemonic::Ret | Mnemonic::Ud2) {
                is_reachable = false;
            }
        }
    }

    /// Returns a hash that identifies this function across builds, and seeds the random choices about its stall points.
    /// It covers the length and the first byte of each instruction. Operands are left out because they change with the
    /// rest of the program, and a plan's stalls should stay where they are when unrelated code changes.
    fn shape_hash(&self) -> u64 {
        let mut hash = 0;
        for instruction in &self.instructions {
            hash = mix(hash, instruction.len() as u64);
            hash = mix(hash, self.file[instruction.ip() as usize].into());
        }
        hash
    }

    /// Returns the kind of stall point that an instruction of this function would be, or `None` if it cannot interact
    /// with other threads.
    ///
    /// String instructions such as `rep movsb` also get `None`, because a single step executes only one iteration.
    fn classify(&self, instruction: &Instruction) -> Option<Kind> {
        use Mnemonic::{Call, Cmp, Jmp, Lea, Nop, Push, Test, Xchg};
        let leaves_function = || {
            instruction.op0_kind() == OpKind::NearBranch64
                && !self.body.contains(&(instruction.near_branch64() as usize))
        };
        match instruction.mnemonic() {
            Call => Some(Kind::Call),
            // A tail call.
            Jmp if leaves_function() => Some(Kind::Call),
            Lea | Nop | Jmp => None,
            _ if !self.may_access_shared_memory(instruction) => None,
            mnemonic if instruction.has_lock_prefix() || mnemonic == Xchg => Some(Kind::Atomic),
            Cmp | Test | Push => Some(Kind::Read),
            _ if instruction.op0_kind() == OpKind::Memory => Some(Kind::Write),
            _ => Some(Kind::Read),
        }
    }

    /// Whether an instruction has an explicit memory operand that is not on the stack, in thread-local storage, or in
    /// Go's descriptor of the current goroutine.
    fn may_access_shared_memory(&self, instruction: &Instruction) -> bool {
        let has_private_base = match instruction.memory_base() {
            Register::RSP => true,
            Register::RBP => self.has_frame_pointer,
            Register::R14 => self.is_go,
            _ => false,
        };
        let is_thread_local = instruction.has_segment_prefix();
        !has_private_base && !is_thread_local && instruction.op_kinds().any(|kind| kind == OpKind::Memory)
    }
}

/// Describes how the shim can compute, from the registers, the address that an instruction accesses. For a call, the
/// first argument stands in for that address.
fn accessed_address(instruction: &Instruction, kind: Kind, is_go: bool) -> Operand {
    let mut operand = Operand::default();
    if kind == Kind::Call {
        operand.base = register_number(if is_go { Register::RAX } else { Register::RDI });
        operand.index = NO_REGISTER;
        operand.displacement = 0;
    } else if instruction.memory_base() == Register::RIP {
        operand.base = INSTRUCTION_POINTER;
        operand.index = NO_REGISTER;
        operand.displacement = instruction.memory_displacement64().wrapping_sub(instruction.ip()) as i32;
    } else {
        operand.base = register_number(instruction.memory_base());
        operand.index = register_number(instruction.memory_index());
        operand.displacement = instruction.memory_displacement64() as i32;
    }
    operand.scale = instruction.memory_index_scale() as u8;
    operand
}

/// Returns the x86 encoding of a 64-bit general-purpose register, from 0 to 15, or [`NO_REGISTER`] for any other.
fn register_number(register: Register) -> u8 {
    match (register as u32).checked_sub(Register::RAX as u32) {
        Some(number @ ..16) => number as u8,
        _ => NO_REGISTER,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the offset and kind of each stall point in `code`, which is a single function.
    fn points_in_function(code: &[u8]) -> Vec<(u32, Kind)> {
        points_in_functions(code, &[0, code.len()])
    }

    /// Returns the offset and kind of each stall point in `code`, in which a function lies between each two consecutive
    /// offsets in `bounds`.
    fn points_in_functions(code: &[u8], bounds: &[usize]) -> Vec<(u32, Kind)> {
        let points = find_stall_points(code, bounds.windows(2).map(|pair| pair[0]..pair[1]), false);
        points.iter().map(|point| (point.offset, point.kind)).collect()
    }

    #[test]
    fn a_call_is_a_stall_point_only_if_the_callee_accesses_memory_at_its_entry() {
        // nop; call the first; call the second; ret. Then mov eax, [rdi]; ret. Then nop; mov eax, [rdi]; ret
        let code = b"\x90\xe8\x06\0\0\0\xe8\x04\0\0\0\xc3\x8b\x07\xc3\x90\x8b\x07\xc3";
        assert_eq!(points_in_functions(code, &[0, 12, 15, 19]), [(1, Kind::Call), (16, Kind::Read)]);
    }

    #[test]
    fn the_entry_and_stack_accesses_are_not_stall_points() {
        // mov eax, [rdi]; mov [rsp], eax; mov [rdi], eax; lock inc dword [rdi]; call rax; ret
        let code = b"\x8b\x07\x89\x04\x24\x89\x07\xf0\xff\x07\xff\xd0\xc3";
        assert_eq!(points_in_function(code), [(5, Kind::Write), (7, Kind::Atomic), (10, Kind::Call)]);
    }

    #[test]
    fn bytes_after_a_return_are_stall_points_only_if_a_jump_reaches_them() {
        // nop; ret; and the bytes of mov [rdi], eax
        assert_eq!(points_in_function(b"\x90\xc3\x89\x07"), []);
        // je over the return; ret; mov [rdi], eax
        assert_eq!(points_in_function(b"\x74\x01\xc3\x89\x07"), [(3, Kind::Write)]);
    }
}
