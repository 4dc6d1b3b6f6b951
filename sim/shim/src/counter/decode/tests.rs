//! Compares the decoder with `iced-x86`, on random bytes and on the files of real runtimes.

use std::{fs, path::Path};

use iced_x86::{Code, Decoder, DecoderOptions, Mnemonic, OpKind, Register};

use super::*;
use crate::kernel::random::Random;

const RIP: usize = 0x5555_0000_0000;

#[test]
fn the_decoder_agrees_with_iced_on_random_bytes() {
    let mut random = Random::new(1);
    let starts: [&[u8]; 10] =
        [b"", b"\x0f", b"\x66", b"\x67", b"\x4b", b"\x66\x0f\x38", b"\x66\x0f\x3a", b"\xc4", b"\xc5", b"\x62"];
    let mut valid = 0;
    for start in starts.iter().cycle().take(500_000) {
        let mut code = [0; WINDOW_BYTES];
        random.fill(&mut code);
        code[..start.len()].copy_from_slice(start);
        valid += usize::from(compare(&code).is_some());
    }
    assert!(valid > 100_000, "{valid}");
}

#[test]
#[ignore = "slow: needs Python, Node.js, Java and etcd"]
fn the_decoder_agrees_with_iced_on_samples_of_real_runtimes() {
    compare_runtimes(64);
}

#[test]
#[ignore = "night: it decodes over 100 MB"]
fn the_decoder_agrees_with_iced_on_whole_runtimes() {
    compare_runtimes(1);
}

/// Compares the decoders on every `nth` page of some installed programs and libraries.
fn compare_runtimes(nth: usize) {
    let java = fs::canonicalize("/usr/bin/java").unwrap();
    let jvm = java.ancestors().nth(2).unwrap().join("lib/server/libjvm.so");
    let libraries = ["libc.so.6", "libm.so.6", "libcrypto.so.3"];
    let libraries = libraries.map(|name| Path::new("/usr/lib/x86_64-linux-gnu").join(name));
    let programs = ["python3", "node", "etcd"].map(|name| Path::new("/usr/bin").join(name));
    for path in libraries.iter().chain(&programs).chain([&jvm]) {
        // The data in the file is decoded too, which only adds cases.
        let file = fs::read(path).unwrap().chunks(4096).step_by(nth).collect::<Vec<_>>().concat();
        let (mut position, mut count) = (0, 0);
        while let Some(code) = file[position..].first_chunk() {
            position += compare(code).inspect(|_| count += 1).unwrap_or(1);
        }
        assert!(count > 100, "{}", path.display());
    }
}

/// Panics if the decoders disagree. Returns the length of the instruction, or `None` if it is invalid.
fn compare(code: &[u8; WINDOW_BYTES]) -> Option<usize> {
    let ours = decode(code);
    let theirs = Decoder::with_ip(64, code, RIP as u64, DecoderOptions::NONE).decode();
    if theirs.is_invalid() {
        return None;
    }
    let context = || format!("{:?}: {:02x?}", theirs.code(), &code[..theirs.len()]);
    match ours.flow {
        // The CPU executes these in place, so nothing else about them matters.
        Flow::Unusual => {}
        Flow::Trap => assert!(always_traps(&theirs), "{}", context()),
        flow => {
            assert_eq!((ours.length, flow), (theirs.len(), expected_flow(&theirs)), "{}", context());
            assert_eq!(ours.is_rip_relative(), theirs.is_ip_rel_memory_operand(), "{}", context());
            let registers = std::array::from_fn(|number| Random::new(number as u64).draw() as usize);
            if ours.modrm_at != 0 && !ours.is_evex && !theirs.is_vsib() {
                let address = ours.operand_address(code, RIP, &registers);
                assert_eq!(address, expected_address(&theirs, &registers), "{}", context());
            }
        }
    }
    Some(theirs.len())
}

fn expected_flow(instruction: &iced_x86::Instruction) -> Flow {
    use Mnemonic::*;
    let distance = instruction.near_branch_target().wrapping_sub(instruction.next_ip()) as i32;
    match (instruction.mnemonic(), instruction.op0_kind() == OpKind::NearBranch64) {
        (Jmp, true) => Flow::Jump(distance),
        (Call, true) => Flow::Call(distance),
        (Loop | Loope | Loopne | Jrcxz | Jecxz, _) => Flow::Loop(distance),
        (_, true) => Flow::Branch(distance),
        (Ret, _) => Flow::Return(instruction.immediate16()),
        _ if instruction.code() == Code::Jmp_rm64 => Flow::IndirectJump,
        _ if instruction.code() == Code::Call_rm64 => Flow::IndirectCall,
        (Jmp | Call | Retf | Iret | Iretd | Iretq, _) => Flow::Unusual,
        (Syscall | Sysenter | Int | Int1 | Int3, _) => Flow::Trap,
        _ => Flow::Next,
    }
}

fn expected_address(instruction: &iced_x86::Instruction, registers: &[usize; 16]) -> Option<usize> {
    let operand = (0..instruction.op_count()).find(|operand| instruction.op_kind(*operand) == OpKind::Memory)?;
    let value = |register: Register, _, _| {
        let number = (register as usize).wrapping_sub(Register::EAX as usize);
        Some(if number < 32 { registers[number % 16] as u64 } else { 0 })
    };
    instruction.virtual_address(operand, 0, value).map(|address| address as usize)
}

fn always_traps(instruction: &iced_x86::Instruction) -> bool {
    use Mnemonic::*;
    let deliberate = [Syscall, Sysenter, Int, Int1, Int3, Ud0, Ud1, Ud2];
    let ports = [In, Out, Insb, Insw, Insd, Outsb, Outsw, Outsd];
    let privileged =
        [Hlt, Cli, Sti, Clts, Sysret, Sysretq, Sysexit, Sysexitq, Invd, Wbinvd, Wbnoinvd, Wrmsr, Rdmsr, Rsm];
    let system = [Code::Mov_r64_cr, Code::Mov_cr_r64, Code::Mov_r64_dr, Code::Mov_dr_r64, Code::Getsecd, Code::Getsecq];
    deliberate.iter().chain(&ports).chain(&privileged).any(|mnemonic| *mnemonic == instruction.mnemonic())
        || system.contains(&instruction.code())
}
