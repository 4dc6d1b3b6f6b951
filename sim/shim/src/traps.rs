//! The shim's real signal handlers, through which system calls, faults, breakpoints and the harness's interrupts enter
//! the shim.
//!
//! All other signals are permanently blocked in the real kernel. The shim delivers them itself, so they reach the
//! program only between two system calls of the running thread; see `delivery`.
//!
//! The program's code runs only while its thread holds the turn (the exclusive right to run), and while any unfinished
//! call of that thread is suspended in `frames::run_handler`. A handler that interrupted the program's code may
//! therefore create a [`Task`].

use core::arch::{asm, naked_asm};

use crate::{
    breakpoints, calls,
    counter::{self, copy},
    cpu, guest, patches,
    prelude::*,
    start, task, unlocks,
};

/// The signature of a signal handler that is installed with `SA_SIGINFO`.
type SignalHandler = unsafe extern "C" fn(u32, &Siginfo, &mut Context);

/// Installs the shim's signal handlers in a new program, sets up the first thread's shim stacks, and blocks all other
/// signals in the real kernel.
pub fn install(task: &mut Task) {
    let stack = task.thread().stack;
    frames::reset_thread_state(task, stack);
    frames::activate_fast_stack(task);
    // SAFETY: this part of the thread's shim stack is used only for signals.
    unsafe { real::sigaltstack(Some(&frames::signal_stack(stack))) };

    let handlers: [(u32, SignalHandler); 7] = [
        (SIGSYS, on_syscall),
        (SIGTRAP, on_trap_or_interrupt),
        (INTERRUPT, on_trap_or_interrupt),
        (SIGILL, on_fault),
        (SIGBUS, on_fault),
        (SIGFPE, on_fault),
        (SIGSEGV, on_fault),
    ];
    for (signal, handler) in handlers {
        let action = Sigaction {
            sa_handler: handler as usize,
            sa_flags: SA_SIGINFO | SA_RESTORER | SA_ONSTACK | SA_NODEFER,
            sa_restorer: return_from_signal as *const () as usize,
            // Also block the harness's interrupt inside the shim, because it would make some real calls fail.
            sa_mask: !FAULT_SIGNALS | bit(INTERRUPT),
        };
        // SAFETY: each handler has the `SA_SIGINFO` signature, and creates a task only where the module comment of
        // `task` allows it.
        unsafe { real::sigaction(signal, Some(&action)) };
    }
    real::sigprocmask(SIG_SETMASK, !FAULT_SIGNALS);
}

/// Handles `SIGSYS`, which the real kernel raises instead of executing one of the program's system calls. Runs the
/// simulated call, and puts its result in the program's `rax`.
unsafe extern "C" fn on_syscall(_: u32, _: &Siginfo, context: &mut Context) {
    // SAFETY: the kernel intercepts only the program's calls, so the program's code was running.
    let task = &mut unsafe { Task::enter(Some(context)) };
    frames::unwind_abandoned_handlers(task);
    if task.number() == __NR_rt_sigreturn {
        counter::cancel_steps(task);
        frames::sigreturn(task);
        delivery::deliver(task);
        return copy::resume(&mut context.registers);
    }

    if task.kernel.settings.fast {
        patches::patch_call_site(task);
    }
    task.context().registers.rax = calls::handle_syscall(task);
    patches::resume_in_stub_if_patched(task);
    copy::resume(&mut context.registers);
}

/// Handles `SIGILL`, `SIGBUS`, `SIGFPE` and `SIGSEGV`.
///
/// The shim causes some of these faults on purpose, to emulate an instruction such as `rdtsc` or to run one of its
/// counters. Genuine faults are passed on to the program.
unsafe extern "C" fn on_fault(signal: u32, info: &Siginfo, context: &mut Context) {
    if guest::recover_from_copy_fault(&mut context.registers) {
        return;
    }
    let fault_address = context.registers.rip;
    let is_exit_from_copy = copy::restore_registers(&mut context.registers);
    let is_in_shim = start::is_shim_code(context.registers.rip);
    // SAFETY: either the program's code was running, or the shim has a bug, and its interrupted task never resumes.
    let task = &mut unsafe { Task::enter(Some(context)) };
    if is_in_shim {
        delivery::die(task, signal);
    }

    if is_exit_from_copy {
        counter::on_exit(task);
    } else {
        let mut info = *info;
        // For `SIGILL` and `SIGFPE`, these words hold `si_addr`, the address of the instruction.
        if info.details.bytes() == fault_address.bytes() {
            info.details.bytes_mut().copy_from_slice(task.context().registers.rip.bytes());
        }
        handle_fault(task, signal, &info);
    }
    copy::resume(&mut context.registers);
}

/// Handles a fault of one of the program's instructions, which `rip` points to.
fn handle_fault(task: &mut Task, signal: u32, info: &Siginfo) {
    counter::cancel_steps(task);
    // Linux reports `SI_KERNEL` for instructions that user code is not allowed to execute.
    let is_forbidden = info.si_code == SI_KERNEL;
    // Decode the instruction first, because finishing a single step puts the breakpoint back over it. The step cannot
    // be finished after the emulation, because other threads may have run by then.
    let emulated = if is_forbidden { cpu::emulated_instruction(task) } else { None };
    breakpoints::finish_step(task);
    if let Some(instruction) = emulated {
        cpu::emulate(task, instruction);
        return;
    }

    let is_handled = is_forbidden && unlocks::handle_fault(task);
    if !is_handled {
        counter::on_fault(task);
        delivery::on_fault(task, signal, info);
    }
}

/// Handles `SIGTRAP`, from a breakpoint or a single step, and `INTERRUPT`, which the harness sends to a thread that has
/// made no system call for a while.
///
/// For `SIGTRAP`, Linux sets `si_code` to `SI_KERNEL` after `int3` and `int 3`, to `TRAP_BRKPT` after `icebp`, and to
/// another value after a single step.
unsafe extern "C" fn on_trap_or_interrupt(signal: u32, info: &Siginfo, context: &mut Context) {
    if signal == INTERRUPT && copy::is_counting() {
        return;
    }
    if copy::contains(context.registers.rip) {
        // The program has set the trap flag itself, which the simulation ignores.
        context.registers.eflags &= !TRAP_FLAG;
        return;
    }
    // Inside the shim, the thread may be waiting for the turn, handling a system call, or reading a clock.
    if start::is_shim_code(context.registers.rip) {
        if signal == SIGTRAP && task::is_stepping() {
            // SAFETY: the stepped instruction was a call or a jump into the shim, which has not created its task yet.
            let task = &mut unsafe { Task::enter(Some(context)) };
            breakpoints::finish_step(task);
            counter::cancel_steps(task);
            copy::resume(&mut context.registers);
        }
        return;
    }

    // SAFETY: the program's code was running.
    let task = &mut unsafe { Task::enter(Some(context)) };
    if signal == INTERRUPT {
        if !task.local.breakpoints.is_stepping() {
            counter::on_interrupt(task);
        }
    } else if matches!(info.si_code, SI_KERNEL | TRAP_BRKPT) {
        counter::cancel_steps(task);
        let is_shim_breakpoint = info.si_code == SI_KERNEL && breakpoints::on_trap(task);
        if !is_shim_breakpoint {
            // The program's own instruction trapped. The thread may have been stepping over it, if it is the first
            // instruction of a function with a breakpoint.
            breakpoints::finish_step(task);
            delivery::on_fault(task, signal, info);
        }
    } else {
        let was_only_for_breakpoint = breakpoints::finish_step(task);
        if !was_only_for_breakpoint {
            counter::on_step(task);
        }
    }
    copy::resume(&mut context.registers);
}

/// The `sa_restorer` for the shim's own signal handlers, which makes the real `rt_sigreturn` call.
///
/// The `mov rax` is spelled out in its long encoding, because the C compiler's unwinder recognises a signal frame by
/// these bytes.
#[unsafe(naked)]
unsafe extern "C" fn return_from_signal() {
    naked_asm!(".byte 0x48, 0xc7, 0xc0; .int {}", "syscall", "ud2", const __NR_rt_sigreturn)
}

/// Leaves the shim and resumes the program with the registers in `context`, by means of a real `rt_sigreturn`.
///
/// # Safety
///
/// `context` must be a copy of a context that the kernel created, and none of this thread's tasks may be used again.
pub unsafe fn resume(context: *const Context) -> ! {
    // SAFETY: `rt_sigreturn` expects the context at the stack pointer, and the caller guarantees that it is valid.
    unsafe { asm!("mov rsp, {}", "jmp {}", in(reg) context, sym return_from_signal, options(noreturn)) }
}
