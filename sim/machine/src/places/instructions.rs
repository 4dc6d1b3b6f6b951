//! Decodes a function, and keeps the instructions that another thread can notice.

use std::ops::Range;

use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic, OpKind, Register};

use crate::kernel::{
    places::{INSTRUCTION, Kind, NO_REGISTER, Operand, Place},
    trace::mix,
};

/// `push rbp; mov rbp, rsp`
const FRAME: &[u8] = b"\x55\x48\x89\xe5";

const PAUSE: &[u8] = b"\xf3\x90";

/// The places of some functions so far.
#[derive(Default)]
struct Found {
    /// Each has the function that it calls directly, or zero.
    places: Vec<(Place, u64)>,
    /// The functions that have a place in front of all that others can notice.
    covered: Vec<u64>,
}

/// Returns the places of some functions, which are in order. A call of one of them mostly needs none, because a stall
/// at its first place has the same effect. Fewer places give each a better chance.
pub fn places(file: &[u8], bodies: impl Iterator<Item = Range<usize>>, is_go: bool) -> Vec<Place> {
    let mut found = Found::default();
    bodies.for_each(|body| add(file, body, is_go, &mut found));
    let needed =
        found.places.into_iter().filter(|(_, callee)| *callee == 0 || found.covered.binary_search(callee).is_err());
    needed.map(|(place, _)| place).collect()
}

/// Returns each `pause` in some functions, in order.
pub fn pauses<'a>(file: &[u8], bodies: impl Iterator<Item = &'a Range<usize>>) -> Vec<Place> {
    let (search, mut all) = (memchr::memmem::Finder::new(PAUSE), Vec::new());
    for body in bodies.filter(|body| u32::try_from(body.end).is_ok() && search.find(&file[(*body).clone()]).is_some()) {
        for found in decode(file, body).into_iter().filter(|found| found.mnemonic() == Mnemonic::Pause) {
            let mut place = Place::default();
            (place.offset, place.byte, place.kind) = (found.ip() as u32, file[found.ip() as usize], Kind::Pause);
            all.push(place);
        }
    }
    all.sort_by_key(|place| place.offset);
    all
}

/// Returns the instructions of a function, or none if some of its bytes are no instruction.
fn decode(file: &[u8], body: &Range<usize>) -> Vec<Instruction> {
    let all = Vec::from_iter(Decoder::with_ip(64, &file[body.clone()], body.start as u64, DecoderOptions::NONE));
    if all.iter().any(Instruction::is_invalid) { Vec::new() } else { all }
}

/// Adds the places of a function. Its entry is none, because a step may need a breakpoint there.
///
/// Assembly can have data among its code, which a breakpoint would change. So a function gets no places unless all of
/// it is instructions, and code behind a jump or a return counts only if the function may jump there.
fn add(file: &[u8], body: Range<usize>, is_go: bool, Found { places, covered }: &mut Found) {
    let (code, all) = (&file[body.clone()], decode(file, &body));
    let has_frame = is_go || code[..code.len().min(2 * FRAME.len())].windows(FRAME.len()).any(|it| it == FRAME);
    let has_table = all.iter().any(|it| it.mnemonic() == Mnemonic::Jmp && it.op0_kind() != OpKind::NearBranch64);
    let mut targets = Vec::from_iter(all.iter().map(Instruction::near_branch_target).filter(|at| *at != 0));
    targets.sort_unstable();
    let kind = |found: &Instruction| {
        let leaves = found.op0_kind() == OpKind::NearBranch64 && !body.contains(&(found.near_branch64() as usize));
        if found.mnemonic() == Mnemonic::Jmp && leaves { Some(Kind::Call) } else { kind(found, has_frame, is_go) }
    };
    covered.extend(all.first().filter(|first| kind(first).is_none()).map(Instruction::ip));
    // Operands change with the rest of the program, so only the length and the first byte of each instruction count.
    let shape = all.iter().fold(0, |hash, found| mix(mix(hash, found.len() as u64), file[found.ip() as usize].into()));
    let mut is_reached = true;
    for (position, found) in all.iter().enumerate() {
        is_reached = is_reached || has_table || targets.binary_search(&found.ip()).is_ok();
        let offset = found.ip() as usize;
        if let Some(kind) = kind(found).filter(|_| is_reached && offset != body.start) {
            let mut place = Place::default();
            (place.offset, place.byte, place.kind) = (offset as u32, file[offset], kind);
            (place.key, place.operand) = (mix(shape, position as u64) as u32, operand(found, kind, is_go));
            places.push((place, found.near_branch_target()));
        }
        is_reached &= !matches!(found.mnemonic(), Mnemonic::Jmp | Mnemonic::Ret | Mnemonic::Ud2);
    }
}

/// A single step does only one round of an instruction with the prefix `rep`, so that is no place.
fn kind(found: &Instruction, has_frame: bool, is_go: bool) -> Option<Kind> {
    use Mnemonic::{Call, Cmp, Jmp, Lea, Nop, Push, Test, Xchg};
    let is_private = match found.memory_base() {
        Register::RSP => true,
        Register::RBP => has_frame,
        Register::R14 => is_go,
        _ => false,
    };
    let is_shared = !is_private && !found.has_segment_prefix() && found.op_kinds().any(|it| it == OpKind::Memory);
    match found.mnemonic() {
        Call => Some(Kind::Call),
        Lea | Nop | Jmp => None,
        _ if !is_shared => None,
        mnemonic if found.has_lock_prefix() || mnemonic == Xchg => Some(Kind::Atomic),
        Cmp | Test | Push => Some(Kind::Read),
        _ if found.op0_kind() == OpKind::Memory => Some(Kind::Write),
        _ => Some(Kind::Read),
    }
}

fn operand(found: &Instruction, kind: Kind, is_go: bool) -> Operand {
    let number = |register: Register| match (register as u32).checked_sub(Register::RAX as u32) {
        Some(number @ ..16) => number as u8,
        _ => NO_REGISTER,
    };
    let mut operand = Operand::default();
    (operand.base, operand.index, operand.displacement) = match kind {
        Kind::Call => (number(if is_go { Register::RAX } else { Register::RDI }), NO_REGISTER, 0),
        _ if found.memory_base() == Register::RIP => {
            (INSTRUCTION, NO_REGISTER, found.memory_displacement64().wrapping_sub(found.ip()) as i32)
        }
        _ => (number(found.memory_base()), number(found.memory_index()), found.memory_displacement64() as i32),
    };
    operand.scale = found.memory_index_scale() as u8;
    operand
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(code: &[u8]) -> Vec<(u32, Kind)> {
        of_functions(code, &[0, code.len()])
    }

    fn of_functions(code: &[u8], bounds: &[usize]) -> Vec<(u32, Kind)> {
        let all = places(code, bounds.windows(2).map(|pair| pair[0]..pair[1]), false);
        all.iter().map(|place| (place.offset, place.kind)).collect()
    }

    #[test]
    fn a_call_is_a_place_if_its_function_uses_memory_at_its_entry() {
        // nop; call the first; call the second; ret. Then mov eax, [rdi]; ret. Then nop; mov eax, [rdi]; ret
        let code = b"\x90\xe8\x06\0\0\0\xe8\x04\0\0\0\xc3\x8b\x07\xc3\x90\x8b\x07\xc3";
        assert_eq!(of_functions(code, &[0, 12, 15, 19]), [(1, Kind::Call), (16, Kind::Read)]);
    }

    #[test]
    fn the_entry_and_the_stack_are_no_places() {
        // mov eax, [rdi]; mov [rsp], eax; mov [rdi], eax; lock inc dword [rdi]; call rax; ret
        let code = b"\x8b\x07\x89\x04\x24\x89\x07\xf0\xff\x07\xff\xd0\xc3";
        assert_eq!(kinds(code), [(5, Kind::Write), (7, Kind::Atomic), (10, Kind::Call)]);
    }

    #[test]
    fn data_behind_a_return_is_no_place() {
        // nop; ret; and the bytes of mov [rdi], eax
        assert_eq!(kinds(b"\x90\xc3\x89\x07"), []);
        // je over the return; ret; mov [rdi], eax
        assert_eq!(kinds(b"\x74\x01\xc3\x89\x07"), [(3, Kind::Write)]);
    }
}
