//! The signal handlers of the shim: for calls, for faults, for breakpoints, and for loops without calls.
//!
//! The real kernel always blocks the other signals, so they arrive only between two calls of the thread that has the
//! turn; see `delivery`.
//!
//! Code of the program runs only while its thread has the turn, and while each call of the thread is inside of
//! `frames::run`. So a handler that has interrupted the program may make a [`Task`].

use core::arch::{asm, naked_asm};

use crate::{breakpoints, calls, computing, guest, patches, prelude::*, processor, spins, start, task, unlocks};

type Handler = unsafe extern "C" fn(u32, &Siginfo, &mut Context);

/// Installs the handlers and the signal stack of the first thread.
pub fn install(task: &mut Task) {
    let stack = task.thread().stack;
    frames::begin_thread(task, stack);
    frames::use_jump_stack(task);
    // SAFETY: this part of the thread's stack serves only for signals.
    unsafe { real::sigaltstack(Some(&frames::signal_stack(stack))) };
    let faults = [SIGILL, SIGBUS, SIGFPE, SIGSEGV].map(|signal| (signal, on_fault as Handler));
    for (signal, handler) in
        [(SIGSYS, on_call as Handler), (SIGTRAP, on_loop), (INTERRUPT, on_loop)].into_iter().chain(faults)
    {
        let action = Sigaction {
            sa_handler: handler as usize,
            sa_flags: SA_SIGINFO | SA_RESTORER | SA_ONSTACK | SA_NODEFER,
            sa_restorer: return_from_signal as *const () as usize,
            // The harness must not interrupt a real call: some then fail.
            sa_mask: !FAULTS | bit(INTERRUPT),
        };
        // SAFETY: each handler has the signature for `SA_SIGINFO`. It makes a task only as the head of `task` allows.
        unsafe { real::sigaction(signal, Some(&action)) };
    }
    real::sigprocmask(SIG_SETMASK, !FAULTS);
}

/// The program made a system call.
unsafe extern "C" fn on_call(_: u32, _: &Siginfo, context: &mut Context) {
    // SAFETY: the kernel sends back only calls of the program.
    let task = &mut unsafe { Task::enter(Some(context)) };
    frames::enter(task);
    if task.number() == __NR_rt_sigreturn {
        frames::finish(task);
        delivery::deliver(task);
        return;
    }
    if task.kernel.settings.fast {
        patches::patch(task);
    }
    task.program().registers.rax = calls::answer(task);
    patches::go_behind(task);
}

/// An instruction caused a fault.
unsafe extern "C" fn on_fault(signal: u32, info: &Siginfo, context: &mut Context) {
    if guest::end_copy(&mut context.registers) {
        return;
    }
    let is_own = start::is_own(context.registers.rip);
    // SAFETY: the instruction is the program's. Or it is a bug of the shim, whose task then never goes on.
    let task = &mut unsafe { Task::enter(Some(context)) };
    if is_own {
        delivery::die(task, signal);
    }
    // The kernel gives this reason for forbidden instructions.
    let is_forbidden = info.si_code == SI_KERNEL;
    // The end of a single step puts the breakpoint back over the instruction. It cannot wait until the instruction is
    // emulated, because other threads may run by then.
    let is_visible = task.has(Fix::BreakpointInstructions) || !task.local.armed.is_stepping();
    let emulated = if is_forbidden && is_visible { processor::instruction(task) } else { None };
    breakpoints::end_step(task);
    match emulated {
        Some(instruction) => processor::answer(task, instruction),
        None if is_forbidden && (unlocks::answer(task) || computing::answer(task)) => {}
        None => delivery::on_fault(task, signal, info),
    }
}

/// The harness has seen no call for a while, or the thread has met a breakpoint or made a single step.
///
/// The kernel gives the reason `SI_KERNEL` for `int3` and `int 3`, and `TRAP_BRKPT` for `icebp`. A single step has
/// another one.
unsafe extern "C" fn on_loop(signal: u32, info: &Siginfo, context: &mut Context) {
    // The thread sleeps without the turn, answers a call, or reads a clock.
    if start::is_own(context.registers.rip) {
        if signal == SIGTRAP && task::is_stepping() {
            // SAFETY: the step was a call of the vDSO, which has not made its task yet.
            breakpoints::end_step(&mut unsafe { Task::enter(Some(context)) });
        }
        return;
    }
    // SAFETY: the program was running.
    let task = &mut unsafe { Task::enter(Some(context)) };
    match signal {
        INTERRUPT if task.local.armed.is_stepping() => {}
        INTERRUPT => spins::on_interrupt(task),
        _ if info.si_code == SI_KERNEL && breakpoints::on_trap(task) => {}
        _ if matches!(info.si_code, SI_KERNEL | TRAP_BRKPT) => {
            // The instruction is the program's own. It may be the first one of a function with a breakpoint.
            breakpoints::end_step(task);
            delivery::on_fault(task, signal, info);
        }
        _ if breakpoints::end_step(task) => {}
        _ => spins::on_step(task),
    }
}

/// Returns from a handler of the shim. The unwinder of the C compiler knows a signal frame by the long form of
/// `mov rax`.
#[unsafe(naked)]
unsafe extern "C" fn return_from_signal() {
    naked_asm!(".byte 0x48, 0xc7, 0xc0; .int {}", "syscall", "ud2", const __NR_rt_sigreturn)
}

/// Continues the program at a saved place.
///
/// # Safety
///
/// The context is a copy of one that the kernel made, and the thread has no task that goes on.
pub unsafe fn resume(context: *const Context) -> ! {
    // SAFETY: the call expects the context at the stack pointer.
    unsafe { asm!("mov rsp, {}", "jmp {}", in(reg) context, sym return_from_signal, options(noreturn)) }
}
