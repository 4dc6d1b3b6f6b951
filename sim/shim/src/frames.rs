//! Runs the program's signal handlers on the stacks that the program expects, and keeps the shim's per-thread state.
//!
//! The real kernel would run those handlers on the shim's signal stack. That would break the Go runtime, for example,
//! which looks at the stack to identify the thread. So the shim builds each signal frame itself, as the kernel does.
//!
//! When a signal interrupts a system call, its handler runs *nested* inside that call. The call's frames stay on the
//! shim's stack, the handler's own system calls use the space below them, and the call resumes when the handler
//! returns. If the handler leaves with `longjmp` instead, the call never resumes. That is sound because nothing in the
//! shim has a destructor.

use core::{
    arch::{asm, naked_asm},
    mem::offset_of,
    ptr::null,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use crate::{
    counter::{self, Computation, ThreadPreemption},
    kernel::stalls::JournalEntry,
    prelude::*,
    start::{FAST_STACK_BYTES, STACK_BYTES, STACKS},
};

/// The size of the x86-64 red zone: the bytes below the stack pointer that a function may use without reserving them.
pub const RED_ZONE: usize = 128;

/// The minimum space that a signal frame reserves for floating-point registers. It is fixed, so that the frame has the
/// same address on every CPU.
const FPSTATE_RESERVED_BYTES: usize = 3072;

/// The shim's private state for one thread. It is stored at the low end of that thread's shim stack.
#[repr(C)]
pub struct ThreadState {
    /// The registers with which a new thread starts running the program after `clone`.
    pub initial_context: Context,
    /// The innermost signal handler that is running inside one of this thread's system calls, or null.
    innermost_handler: *const NestedHandler,
    /// The initial stack pointer for this thread's next patched (fast-path) system call.
    fast_stack_top: usize,
    /// The number of times that the thread read a clock since its last system call.
    pub clock_reads_since_syscall: u64,
    /// The number of times that the thread read the cycle counter or the CPU number since its last system call.
    pub cpu_reads_since_syscall: u64,
    /// Whether the thread is exempt from stalls before instructions, because it is spawning threads or processes. This
    /// may be set at `clone`, and is cleared when the thread next blocks.
    pub skips_stalls: bool,
    /// Whether the thread has yet to make its first system call, before which it may stall. It is set only in runs with
    /// stalls.
    pub is_new: bool,
    /// A stall that starts once the thread has released Python's global interpreter lock. There is none if its
    /// `duration_ns` is zero.
    pub deferred_stall: JournalEntry,
    /// The thread's time slice, if its process counts jumps.
    pub computation: Computation,
    /// When the thread next stalls in generated code or in Python.
    pub preemption: ThreadPreemption,
}

/// Describes one of the program's signal handlers that is running inside an interrupted system call, and the state to
/// restore when it ends. These form a linked list per thread, and each lives in a stack frame of [`run_handler`].
#[derive(Clone, Copy)]
struct NestedHandler {
    /// The address of the handler's signal frame on the program's stack.
    frame_address: usize,
    /// The program's alternate signal stack, if the handler runs on it.
    alternate_stack: Option<Stack>,
    /// The shim's stack pointer in the interrupted call, from which [`leave_handler`] resumes it.
    shim_stack_pointer: usize,
    /// The handler inside which the interrupted call was made, or null.
    outer: *const NestedHandler,
    /// The shim's signal stack from before the interrupted call.
    outer_signal_stack: Stack,
    /// The top of the shim's fast-path stack from before the interrupted call.
    outer_fast_stack_top: usize,
}

/// The stack pointer to which the assembly in `patches` switches when the running thread makes a patched system call.
pub static FAST_STACK_TOP: AtomicUsize = AtomicUsize::new(0);

/// Points [`FAST_STACK_TOP`] to the running thread's stack for patched system calls, which jump into the shim without a
/// signal. One global is enough, because only one thread runs at a time.
pub fn activate_fast_stack(task: &mut Task) {
    FAST_STACK_TOP.store(thread_state(task).fast_stack_top, Relaxed);
}

/// Resets the [`ThreadState`] on shim stack number `stack` for a new thread. An earlier thread may have used the stack.
pub fn reset_thread_state(task: &mut Task, stack: u32) {
    let state = task.thread_state(stack);
    state.innermost_handler = null();
    // The fast-path stack lies directly below the signal stack.
    state.fast_stack_top = signal_stack(stack).ss_sp as usize;
    state.clock_reads_since_syscall = 0;
    state.cpu_reads_since_syscall = 0;
    state.skips_stalls = false;
    state.is_new = false;
    state.computation = Computation::NEW;
    state.preemption = ThreadPreemption::NEW;
    state.deferred_stall.duration_ns = 0;
}

/// Returns the shim's private state for the running thread.
pub fn thread_state<'a>(task: &'a mut Task) -> &'a mut ThreadState {
    let stack = task.thread().stack;
    task.thread_state(stack)
}

/// Returns the stack on which the shim's own signal handlers run, for the thread that uses shim stack number `number`.
///
/// `SS_AUTODISARM` makes the kernel clear the setting while a handler runs, so that [`run_handler`] can replace it.
pub fn signal_stack(number: u32) -> Stack {
    let begin = STACKS + number as usize * STACK_BYTES + FAST_STACK_BYTES;
    Stack { ss_sp: begin as u64, ss_flags: SS_AUTODISARM, ss_size: (STACK_BYTES - FAST_STACK_BYTES) as u64 }
}

/// Returns the alternate signal stack that the program set for the running thread with `sigaltstack`.
pub fn alternate_stack(task: &mut Task) -> Stack {
    let [ss_sp, ss_flags, ss_size] = task.thread().signal_stack;
    Stack { ss_sp, ss_flags, ss_size }
}

/// Switches to the program's stack at `frame`, and jumps to its signal `handler` with the first three arguments.
///
/// It first pushes the callee-saved registers, and stores the shim's stack pointer in `*saved_rsp`. It returns when
/// [`leave_handler`] is called with that value.
#[unsafe(naked)]
unsafe extern "C" fn enter_handler(
    rdi: usize,
    rsi: usize,
    rdx: usize,
    saved_rsp: *mut usize,
    frame: usize,
    handler: usize,
) {
    naked_asm!("push rbx; push rbp; push r12; push r13; push r14; push r15", "mov [rcx], rsp", "mov rsp, r8", "mov [rip + {target}], r9; jmp {resume}", target = sym counter::TARGET, resume = sym counter::copy::continue_at_target)
}

/// Abandons the current stack, and returns from the [`enter_handler`] call that stored `saved_rsp`. This resumes the
/// system call that the program's signal handler interrupted.
#[unsafe(naked)]
unsafe extern "C" fn leave_handler(saved_rsp: usize) -> ! {
    naked_asm!("mov rsp, rdi", "pop r15; pop r14; pop r13; pop r12; pop rbp; pop rbx", "ret")
}

/// The return address for a signal handler that the program installed without `SA_RESTORER`. It calls `rt_sigreturn`
/// from outside the shim's exempt code, so that the call is intercepted.
#[unsafe(link_section = ".text_gate")]
#[unsafe(naked)]
unsafe extern "C" fn default_restorer() {
    naked_asm!(".byte 0x48, 0xc7, 0xc0; .int {}", "syscall", const __NR_rt_sigreturn)
}

/// Builds a signal frame on the program's stack, or on its alternate stack if `action` asks for that. `blocked` is the
/// signal mask to restore after the handler.
///
/// Returns the frame's address, along with the alternate stack if the frame is on it. As on Linux, the process dies of
/// `SIGSEGV` if the frame does not fit.
fn push_frame(task: &mut Task, action: &Sigaction, info: &Siginfo, blocked: u64) -> (Ptr<Frame>, Option<Stack>) {
    let alternate = alternate_stack(task);
    let mut uc = *task.context();
    let is_on_alternate = alternate.contains(uc.registers.rsp);
    let switches_stack = action.sa_flags & SA_ONSTACK != 0 && alternate.ss_size != 0 && !is_on_alternate;
    let top = if switches_stack { (alternate.ss_sp + alternate.ss_size) as usize } else { uc.registers.rsp - RED_ZONE };

    // The floating-point state goes on top, aligned to 64 bytes. The frame below it is aligned as after a `call`.
    let fpstate = saved_fpstate(&uc);
    let fpstate_address = (top - fpstate.length.max(FPSTATE_RESERVED_BYTES)) & !63;
    let frame_address = ((fpstate_address - Frame::BYTES) & !15) - 8;
    // SAFETY: both addresses derive from the program's stack pointer or its alternate stack.
    let (fpstate_copy, frame) = unsafe { (Ptr::from_address(fpstate_address), Ptr::from_address(frame_address)) };

    uc.registers.fpstate = if fpstate.length == 0 { Ptr::NULL } else { fpstate_copy };
    uc.uc_stack = alternate;
    uc.uc_sigmask = blocked;
    uc.uc_link = 0;
    let has_restorer = action.sa_flags & SA_RESTORER != 0;
    let pretcode = if has_restorer { action.sa_restorer } else { default_restorer as *const () as usize };
    if copy_bytes(fpstate, fpstate_copy).and_then(|()| frame.store(Frame { pretcode, uc, info: *info })).is_err() {
        delivery::die(task, SIGSEGV);
    }
    crash_handlers::enter(task, info, frame_address, pretcode);
    (frame, (switches_stack || is_on_alternate).then_some(alternate))
}

/// Returns the memory range that holds the floating-point registers saved with `context`. It is empty if there are
/// none.
///
/// The real kernel or [`push_frame`] stored them on a stack, where no Rust reference aliases them.
fn saved_fpstate(context: &Context) -> Bytes {
    /// The magic number that marks extended (`xsave`) state. The total size follows it.
    const FP_XSTATE_MAGIC1: u32 = 0x4650_5853;
    /// The size of `struct _fpstate`, which is all that is saved without extended state.
    const LEGACY_BYTES: usize = 512;
    /// The offset in `struct _fpstate` of `sw_reserved`, which starts with the magic number.
    const SW_RESERVED_OFFSET: usize = 464;

    let at = context.registers.fpstate;
    if at.is_null() {
        return Bytes { at, length: 0 };
    }
    let length = match at.field::<[u32; 2]>(SW_RESERVED_OFFSET).load() {
        Ok([FP_XSTATE_MAGIC1, extended_size]) => extended_size as usize,
        _ => LEGACY_BYTES,
    };
    Bytes { at, length }
}

/// Copies a byte range to another address through a small buffer. Fails with `EFAULT` if either side is inaccessible.
fn copy_bytes(from: Bytes, to: Ptr<u8>) -> Result<()> {
    let mut buffer = [0; 512];
    for (index, chunk) in from.chunks(buffer.len()).enumerate() {
        chunk.at.read(&mut buffer[..chunk.length])?;
        to.element(index * buffer.len()).write(&buffer[..chunk.length])?;
    }
    Ok(())
}

/// Returns a signal handler's three arguments: the signal, and pointers to the `siginfo` and `ucontext` in `frame`.
fn handler_arguments(signal: u32, frame: Ptr<Frame>) -> [usize; 3] {
    [signal as usize, frame.address() + offset_of!(Frame, info), frame.address() + offset_of!(Frame, uc)]
}

/// Pushes a signal frame and changes the program's registers, so that it continues in its handler for a fault when the
/// shim returns. `blocked` is the signal mask to restore after the handler.
pub fn redirect_to_handler(task: &mut Task, signal: u32, action: &Sigaction, info: &Siginfo, blocked: u64) {
    let (frame, _) = push_frame(task, action, info, blocked);
    let registers = &mut task.context().registers;
    [registers.rdi, registers.rsi, registers.rdx] = handler_arguments(signal, frame);
    registers.rsp = frame.address();
    registers.rip = action.sa_handler;
    registers.rax = 0;
    // Like Linux, clear the trap, direction and resume flags.
    registers.eflags &= !(1 << X86_EFLAGS_TF_BIT | 1 << X86_EFLAGS_DF_BIT | 1 << X86_EFLAGS_RF_BIT);
}

/// Runs one of the program's signal handlers nested inside the current system call or trap, and returns when the
/// handler does. `blocked` is the signal mask to restore after the handler.
///
/// If the handler leaves with `longjmp`, this function never returns; see [`unwind_abandoned_handlers`].
pub fn run_handler(task: &mut Task, signal: u32, action: &Sigaction, info: &Siginfo, blocked: u64) {
    /// The stack space that is kept free below this function's frame, for the functions that it calls.
    const CALLEE_STACK_BYTES: usize = 1024;

    // The handler sees the system call as interrupted. If there is no call, `rax` must stay intact.
    let saved_rax = if task.is_between_instructions {
        None
    } else {
        Some(core::mem::replace(&mut task.context().registers.rax, Result::<()>::Err(EINTR).word()))
    };
    let (frame, alternate_stack) = push_frame(task, action, info, blocked);

    // Find out which of the shim's two stacks this call is on, and how much of it is in use.
    let stack_pointer: usize;
    // SAFETY: the instruction only reads a register.
    unsafe { asm!("mov {}, rsp", out(reg) stack_pointer, options(nomem, preserves_flags)) };
    let free_top = (stack_pointer - CALLEE_STACK_BYTES) & !63;
    let full_signal_stack = signal_stack(task.thread().stack);
    let is_on_signal_stack = full_signal_stack.contains(free_top);
    // SAFETY: the call does not set a new stack.
    let current_signal_stack = unsafe { real::sigaltstack(None) };
    // On the signal stack, `SS_AUTODISARM` has moved the setting from the kernel into the saved context.
    let outer_signal_stack = if is_on_signal_stack { task.context().uc_stack } else { current_signal_stack };

    let state = thread_state(task);
    let outer = state.innermost_handler;
    let outer_fast_stack_top = state.fast_stack_top;
    let mut nested = NestedHandler {
        frame_address: frame.address(),
        alternate_stack,
        shim_stack_pointer: 0,
        outer,
        outer_signal_stack,
        outer_fast_stack_top,
    };
    let nested = &raw mut nested;

    // Shrink that stack, so that the handler's system calls do not overwrite the frames of this one.
    if is_on_signal_stack {
        let ss_size = free_top as u64 - full_signal_stack.ss_sp;
        // SAFETY: this part of the signal stack lies below all frames that are in use.
        unsafe { real::sigaltstack(Some(&Stack { ss_size, ..full_signal_stack })) };
    } else {
        state.fast_stack_top = free_top;
    }
    state.innermost_handler = nested;
    activate_fast_stack(task);

    let real_mask = real::sigprocmask(SIG_UNBLOCK, bit(INTERRUPT));
    let [rdi, rsi, rdx] = handler_arguments(signal, frame);
    // SAFETY: the program chose the handler, which returns here through `sigreturn`. The task is borrowed until then.
    unsafe { enter_handler(rdi, rsi, rdx, &raw mut (*nested).shim_stack_pointer, frame.address(), action.sa_handler) };

    // Restore the real mask explicitly. A fast-path call has no real `rt_sigreturn` that would unblock `INTERRUPT`.
    real::sigprocmask(SIG_SETMASK, real_mask);
    // SAFETY: this was the signal stack when this function started.
    unsafe { real::sigaltstack(Some(&current_signal_stack)) };
    thread_state(task).innermost_handler = outer;
    thread_state(task).fast_stack_top = outer_fast_stack_top;
    activate_fast_stack(task);
    restore_from_frame(task, frame);
    if let Some(rax) = saved_rax {
        task.context().registers.rax = rax;
    }
}

/// Iterates over the signal handlers that are running inside this thread's system calls, innermost first.
fn nested_handlers(task: &mut Task) -> impl Iterator<Item = NestedHandler> + use<> {
    // SAFETY: `run_handler` protects the stack frame that holds a `NestedHandler` for as long as it is in the list.
    let read = |handler: *const NestedHandler| unsafe { handler.as_ref().copied() };
    core::iter::successors(read(thread_state(task).innermost_handler), move |handler| read(handler.outer))
}

/// Detects signal handlers that the program left with `longjmp`, and reclaims the shim stack space of the system calls
/// that they interrupted. This runs at the start of each system call, and before signals are delivered at a trap.
pub fn unwind_abandoned_handlers(task: &mut Task) {
    for handler in nested_handlers(task) {
        let stack_pointer = task.context().registers.rsp;
        // A handler that returns normally pops its 8-byte return address before it calls `rt_sigreturn`.
        let is_above_frame = stack_pointer > handler.frame_address + 8;
        let is_abandoned = match handler.alternate_stack {
            Some(stack) => is_above_frame || !stack.contains(stack_pointer),
            None => is_above_frame && !alternate_stack(task).contains(stack_pointer),
        };
        if !is_abandoned {
            return;
        }

        thread_state(task).innermost_handler = handler.outer;
        thread_state(task).fast_stack_top = handler.outer_fast_stack_top;
        let is_fast_path = task.context().uc_stack.ss_size == 0;
        if is_fast_path {
            // SAFETY: this was the signal stack before the handler ran, and the frames on it never resume.
            unsafe { real::sigaltstack(Some(&handler.outer_signal_stack)) };
        } else {
            // The real kernel installs this stack when the shim's own signal handler returns.
            task.context().uc_stack = handler.outer_signal_stack;
        }
        activate_fast_stack(task);
    }
}

/// Restores the program's general registers and signal mask from a signal frame, which the handler may have modified.
/// Returns the context that was stored in the frame.
fn restore_from_frame(task: &mut Task, frame: Ptr<Frame>) -> Context {
    let Ok(Frame { uc, .. }) = frame.load() else { delivery::die(task, SIGSEGV) };
    let registers = &mut task.context().registers;
    *registers = Registers { fpstate: registers.fpstate, ..uc.registers };
    task.thread().blocked = uc.uc_sigmask & BLOCKABLE;
    uc
}

/// Handles the program's `rt_sigreturn` call, which ends one of its signal handlers.
///
/// If the handler was nested in a system call, this resumes that call and does not return. Otherwise it restores the
/// registers from the signal frame.
pub fn sigreturn(task: &mut Task) {
    // The handler popped its return address, which is the first word of the frame.
    let frame_address = task.context().registers.rsp - 8;
    crash_handlers::leave(task, frame_address);
    if let Some(handler) = nested_handlers(task).find(|handler| handler.frame_address == frame_address) {
        // SAFETY: the interrupted call is suspended in `enter_handler`, and the current task is never used again.
        unsafe { leave_handler(handler.shim_stack_pointer) };
    }

    // SAFETY: the address derives from the program's stack pointer.
    let saved = restore_from_frame(task, unsafe { Ptr::from_address(frame_address) });
    let destination = saved_fpstate(task.context());
    let (source, _) = saved_fpstate(&saved).split(destination.length);
    if copy_bytes(source, destination.at).is_err() {
        delivery::die(task, SIGSEGV);
    }
}
