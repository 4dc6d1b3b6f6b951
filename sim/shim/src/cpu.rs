//! Emulates `rdtsc`, `rdtscp` and `cpuid`, which would otherwise expose the host's CPU.
//!
//! Programs can read the cycle counter without a system call. They can also query the CPU's features, some of which
//! would make a run nondeterministic. The real kernel and `mapped_code` make these instructions fault, and the shim
//! then answers from the simulated time and the simulated CPU.

use crate::{calls::time, prelude::*};

/// The rate of the simulated cycle counter that `rdtsc` reads: 3 GHz.
const CYCLES_PER_NS: u64 = 3;

/// The simulated time that one `rdtsc` takes. Without it, a loop that polls the cycle counter would never end.
const RDTSC_NS: u64 = 20;

/// The encoding of `rdtsc`, which reads the cycle counter.
const RDTSC: &[u8] = &[0x0f, 0x31];

/// The encoding of `rdtscp`, which reads the cycle counter and the CPU number.
const RDTSCP: &[u8] = &[0x0f, 0x01, 0xf9];

/// The encoding of `cpuid`, which queries the CPU's features.
const CPUID: &[u8] = &[0x0f, 0xa2];

/// The encoding of `int 0xa2`, which `mapped_code` writes over `cpuid` so that it faults on every CPU.
const PATCHED_CPUID: &[u8] = &[0xcd, 0xa2];

/// Asks the real kernel to make `rdtsc`, `rdtscp` and `cpuid` fault, so that the shim can emulate them.
///
/// Only some CPUs support this for `cpuid`. On those, it also catches any `cpuid` that `mapped_code` failed to patch.
pub fn trap_instructions() {
    // SAFETY: both options take only an integer, and access no memory. The shim uses none of these instructions.
    unsafe {
        let _ = sys!(__NR_prctl, PR_SET_TSC, PR_TSC_SIGSEGV);
        let _ = sys!(__NR_arch_prctl, ARCH_SET_CPUID, 0);
    }
}

/// Returns the encoding of the program's next instruction if it is `rdtsc`, `rdtscp` or a (possibly patched) `cpuid`.
pub fn emulated_instruction(task: &mut Task) -> Option<&'static [u8]> {
    // SAFETY: the address is the program's instruction pointer.
    let code = unsafe { Ptr::<[u8; 3]>::from_address(task.context().registers.rip) }.load().unwrap_or_default();
    [RDTSC, RDTSCP, CPUID, PATCHED_CPUID].into_iter().find(|encoding| code.starts_with(encoding))
}

/// Emulates the `rdtsc`, `rdtscp` or `cpuid` that [`emulated_instruction`] returned: writes the simulated result to the
/// program's registers, and advances `rip` past the instruction.
pub fn emulate(task: &mut Task, instruction: &[u8]) {
    task.context().registers.rip += instruction.len();
    if [CPUID, PATCHED_CPUID].contains(&instruction) {
        let Registers { rax, rcx, .. } = task.context().registers;
        let result = task.processor.describe(rax as u32, rcx as u32);
        let registers = &mut task.context().registers;
        [registers.rax, registers.rbx, registers.rcx, registers.rdx] = result.map(|word| word as usize);
        return;
    }

    task.schedule().now_ns += RDTSC_NS;
    let cycles = (time::observed_now_ns(task) * CYCLES_PER_NS) as usize;
    let registers = &mut task.context().registers;
    registers.rax = cycles as u32 as usize;
    registers.rdx = cycles >> 32;
    if instruction == RDTSCP {
        // The CPU number.
        registers.rcx = 0;
    }
    slow_down_rdtsc_loop(task);
}

/// Counts a read of the cycle counter. In a long series of reads without a system call, each one takes longer
/// than the last. Other threads may then run, and signals are delivered.
fn slow_down_rdtsc_loop(task: &mut Task) {
    /// With this, 70,000 reads take about 35 ms.
    const ENTROPY_DIVISOR: u64 = 64;

    let excess_reads = time::count_cpu_read(task);
    if excess_reads > 0 {
        let extra_ns = time::discount_entropy_reads(excess_reads, ENTROPY_DIVISOR);
        time::spend_cpu_time(task, extra_ns);
        frames::unwind_abandoned_handlers(task);
        delivery::deliver(task);
    }
}
