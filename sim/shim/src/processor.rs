//! Instructions that tell about the real processor.
//!
//! The processor counts its cycles, and programs read the count without a call. They can also ask it for its
//! features, some of which bring chance into a run. The kernel and `code` turn these instructions into faults. The shim
//! answers with the simulated time and the simulated processor.

use crate::{calls::time, prelude::*};

/// The simulated cycles of a nanosecond.
const CYCLES: u64 = 3;

/// The time that reading the counter takes. Loops that wait for a time need it.
const READ_NS: u64 = 20;

const RDTSC: &[u8] = &[0x0f, 0x31];
const RDTSCP: &[u8] = &[0x0f, 0x01, 0xf9];
const CPUID: &[u8] = &[0x0f, 0xa2];

/// `int 0xa2`, which `code` has put in the place of `cpuid`.
const PATCHED: &[u8] = &[0xcd, 0xa2];

/// Makes the instructions faults. Only some processors can do it for `cpuid`. There it also finds the instructions that
/// `code` has missed.
pub fn hide() {
    // SAFETY: both options take a number, and touch no memory. The shim uses neither instruction.
    unsafe {
        let _ = sys!(__NR_prctl, PR_SET_TSC, PR_TSC_SIGSEGV);
        let _ = sys!(__NR_arch_prctl, ARCH_SET_CPUID, 0);
    }
}

/// The next instruction of the program, if it is one that the shim emulates.
pub fn instruction(task: &mut Task) -> Option<&'static [u8]> {
    // SAFETY: the address is the program's instruction pointer.
    let code = unsafe { Ptr::<[u8; 3]>::at(task.program().registers.rip) }.load().unwrap_or_default();
    [RDTSC, RDTSCP, CPUID, PATCHED].into_iter().find(|known| code.starts_with(known))
}

/// Does such an instruction in place of the processor.
pub fn answer(task: &mut Task, instruction: &[u8]) {
    let Registers { rax, rcx, .. } = task.program().registers;
    if [CPUID, PATCHED].contains(&instruction) {
        let answer = task.processor.describe(rax as u32, rcx as u32);
        let registers = &mut task.program().registers;
        [registers.rax, registers.rbx, registers.rcx, registers.rdx] = answer.map(|word| word as usize);
    } else {
        task.schedule().now_ns += READ_NS;
        let count = (task.now_ns() * CYCLES) as usize;
        let registers = &mut task.program().registers;
        (registers.rax, registers.rdx) = (count as u32 as usize, count >> 32);
        registers.rcx = if instruction == RDTSCP { 0 } else { rcx };
    }
    task.program().registers.rip += instruction.len();
    if [RDTSC, RDTSCP].contains(&instruction) {
        notice_count(task);
    }
}

/// In a long row without a call, each read of the counter takes a nanosecond more than the last. Others may run, and
/// signals arrive.
fn notice_count(task: &mut Task) {
    if let more_ns @ 1.. = time::count(task) {
        time::spend(task, more_ns);
        frames::enter(task);
        delivery::deliver(task);
    }
}
