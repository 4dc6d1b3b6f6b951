//! Instructions that tell about the real processor.
//!
//! The processor counts its cycles, and programs read the count without a call. They can also ask it for its
//! features, some of which bring chance into a run. The kernel turns these instructions into faults. The shim answers
//! with the simulated time, and hides such features.

use core::arch::x86_64::__cpuid_count;

use crate::{kernel::Answer, prelude::*};

/// The simulated cycles of a nanosecond.
const CYCLES: u64 = 3;

/// The time that reading the counter takes. Loops that wait for a time need it.
const READ_NS: u64 = 20;

const RDTSC: &[u8] = &[0x0f, 0x31];
const RDTSCP: &[u8] = &[0x0f, 0x01, 0xf9];
const CPUID: &[u8] = &[0x0f, 0xa2];

/// Makes the instructions faults. If the kernel or the processor refuses, the command `determinism` can show a
/// difference.
pub fn hide() {
    let _ = sys!(__NR_prctl, PR_SET_TSC, PR_TSC_SIGSEGV);
    let_ask(false);
}

/// Lets the program ask the processor for its features, or makes this a fault.
fn let_ask(allowed: bool) {
    let _ = sys!(__NR_arch_prctl, ARCH_SET_CPUID, u32::from(allowed));
}

/// Answers in place of the processor. Returns false if the instruction is another one.
pub fn answer(task: &mut Task) -> bool {
    let Registers { rip, rax, rcx, .. } = task.program().registers;
    // SAFETY: the address is the program's instruction pointer.
    let code = unsafe { Ptr::<[u8; 3]>::at(rip) }.load().unwrap_or_default();
    let Some(instruction) = [RDTSC, RDTSCP, CPUID].into_iter().find(|known| code.starts_with(known)) else {
        return false;
    };
    if instruction == CPUID {
        let (answer, registers) = (describe(task, [rax as u32, rcx as u32]), &mut task.program().registers);
        [registers.rax, registers.rbx, registers.rcx, registers.rdx] = answer.map(|word| word as usize);
    } else {
        task.schedule().now_ns += READ_NS;
        let (count, registers) = ((task.now_ns() * CYCLES) as usize, &mut task.program().registers);
        (registers.rax, registers.rdx) = (count as u32 as usize, count >> 32);
        registers.rcx = if instruction == RDTSCP { 0 } else { rcx };
    }
    task.program().registers.rip += instruction.len();
    true
}

/// Asks the processor about itself. On a virtual machine, the instruction takes longer than a look at
/// earlier answers.
fn describe(task: &mut Task, question: [u32; 2]) -> [u32; 4] {
    let answers = &mut task.kernel.processor;
    if let Some(known) = answers.iter().find(|known| known.question == question) {
        return known.answer;
    }
    let_ask(true);
    let real = __cpuid_count(question[0], question[1]);
    let_ask(false);
    let answer = steady(question, [real.eax, real.ebx, real.ecx, real.edx]);
    if let Some(free) = answers.iter_mut().find(|known| known.question == [u32::MAX; 2]) {
        *free = Answer { question, answer };
    }
    answer
}

/// Removes features that bring chance into a run, and the number of the processor.
fn steady(question: [u32; 2], [eax, ebx, ecx, edx]: [u32; 4]) -> [u32; 4] {
    const RDRAND: u32 = 1 << 30;
    const RDSEED: u32 = 1 << 18;
    /// Transactions in memory, which can fail at any time.
    const TRANSACTIONS: u32 = 1 << 4 | 1 << 11;
    /// Tells the number of the processor.
    const RDPID: u32 = 1 << 22;
    match question {
        [1, _] => [eax, ebx & 0xff_ffff, ecx & !RDRAND, edx],
        [7, 0] => [eax, ebx & !(RDSEED | TRANSACTIONS), ecx & !RDPID, edx],
        [0xb | 0x1f, _] => [eax, ebx, ecx, 0],
        _ => [eax, ebx, ecx, edx],
    }
}
