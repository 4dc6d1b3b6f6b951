//! Runs the handlers of the program, each on the stack that the program chose.
//!
//! The real kernel would run them on the stack of the shim. The runtime of Go, for example, looks at the stack to find
//! its thread. So the shim makes the frame of a handler itself, as the kernel does.
//!
//! A signal that ends a wait has its handler run inside of the call. The shim then keeps the call on its own stack,
//! lends the rest of this stack to the calls of the handler, and goes on when the handler returns. If the handler
//! leaves by a jump, the call never goes on. That is sound because nothing in the shim has a destructor.

use core::{
    arch::{asm, naked_asm},
    mem::offset_of,
    ptr::null,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use crate::{
    kernel::stalls::Entry,
    prelude::*,
    start::{JUMP_BYTES, STACK_BYTES, STACKS},
};

/// A function may use so many bytes below the stack pointer.
pub const RED_ZONE: usize = 128;

/// The room for floating-point registers in a frame. It is the same on every processor.
const FLOATING_BYTES: usize = 3072;

/// The memory of a thread at the low end of its stack.
#[repr(C)]
pub struct Own {
    /// The first context of a new thread.
    pub birth: Context,
    /// The last handler that runs inside of a call.
    inner: *const Inner,
    /// The end of the stack for calls that come by a jump.
    jump_stack: usize,
    /// The reads of clocks since its last call.
    pub reads: u64,
    /// The same for the counter of cycles and the number of the processor.
    pub counts: u64,
    /// Whether it has made a thread since its last wait, and therefore does not stall.
    pub hurries: bool,
    /// Whether it has made no call yet, as far as `stalls` has seen.
    pub is_new: bool,
    /// The stall that begins once it has given up Python's interpreter, unless its length is zero.
    pub owed: Entry,
}

/// A handler that runs inside of a call. It lies in the part of the stack that [`run`] keeps.
#[derive(Clone, Copy)]
struct Inner {
    frame: usize,
    /// The alternate stack of the program, if the handler runs there.
    alternate: Option<Stack>,
    /// The stack pointer of the shim in this call.
    shim: usize,
    /// The handler, the signal stack of the shim, and its stack for jumps, before this call.
    outer: *const Inner,
    signal_stack: Stack,
    jump_stack: usize,
}

/// The end of the running thread's stack for calls that come by a jump; see `patches`.
pub static JUMP_STACK: AtomicUsize = AtomicUsize::new(0);

/// Only the thread that has the turn makes calls.
pub fn use_jump_stack(task: &mut Task) {
    JUMP_STACK.store(running(task).jump_stack, Relaxed);
}

/// A thread begins. Its stack may have belonged to another one.
pub fn begin_thread(task: &mut Task, stack: u32) {
    let own = task.own(stack);
    (own.inner, own.jump_stack) = (null(), signal_stack(stack).ss_sp as usize);
    (own.reads, own.counts) = (0, 0);
    (own.hurries, own.is_new, own.owed.lasting_ns) = (false, false, 0);
}

/// The memory of the running thread.
pub fn running<'a>(task: &'a mut Task) -> &'a mut Own {
    let stack = task.thread().stack;
    task.own(stack)
}

/// The shim's signal stack with this number. While a handler runs, the kernel forgets the setting, so another one can
/// take its place.
pub fn signal_stack(number: u32) -> Stack {
    let begin = STACKS + number as usize * STACK_BYTES + JUMP_BYTES;
    Stack { ss_sp: begin as u64, ss_flags: SS_AUTODISARM, ss_size: (STACK_BYTES - JUMP_BYTES) as u64 }
}

/// The signal stack that the program has set.
pub fn alternate_stack(task: &mut Task) -> Stack {
    let [ss_sp, ss_flags, ss_size] = task.thread().signal_stack;
    Stack { ss_sp, ss_flags, ss_size }
}

/// Calls a handler with the stack pointer `frame`. Returns when [`leave_handler`] gets the value of `shim`.
#[unsafe(naked)]
unsafe extern "C" fn enter_handler(rdi: usize, rsi: usize, rdx: usize, shim: *mut usize, frame: usize, handler: usize) {
    naked_asm!("push rbx; push rbp; push r12; push r13; push r14; push r15", "mov [rcx], rsp", "mov rsp, r8", "jmp r9")
}

#[unsafe(naked)]
unsafe extern "C" fn leave_handler(shim: usize) -> ! {
    naked_asm!("mov rsp, rdi", "pop r15; pop r14; pop r13; pop r12; pop rbp; pop rbx", "ret")
}

/// Returns from a handler if the program names no such place. This code is not exempt.
#[unsafe(link_section = ".text_gate")]
#[unsafe(naked)]
unsafe extern "C" fn restorer() {
    naked_asm!(".byte 0x48, 0xc7, 0xc0; .int {}", "syscall", const __NR_rt_sigreturn)
}

/// Puts the frame of a handler on the stack of the program. Returns its place, and the alternate stack if it is there.
/// As on Linux, the process ends if the stack has no room.
fn push(task: &mut Task, action: &Sigaction, info: &Siginfo, blocked: u64) -> (Ptr<Frame>, Option<Stack>) {
    let (alternate, mut uc) = (alternate_stack(task), *task.program());
    let is_alternate = alternate.holds(uc.registers.rsp);
    let moves = action.sa_flags & SA_ONSTACK != 0 && alternate.ss_size != 0 && !is_alternate;
    let top = if moves { (alternate.ss_sp + alternate.ss_size) as usize } else { uc.registers.rsp - RED_ZONE };
    // The state of floating-point registers comes first, at a multiple of 64.
    let from = floating(&uc);
    let to = (top - from.length.max(FLOATING_BYTES)) & !63;
    // SAFETY: the addresses come from the program's stack pointer, or from its alternate stack.
    let (to, frame) = unsafe { (Ptr::at(to), Ptr::at(((to - Frame::BYTES) & !15) - 8)) };
    uc.registers.fpstate = if from.length == 0 { Ptr::NULL } else { to };
    (uc.uc_stack, uc.uc_sigmask, uc.uc_link) = (alternate, blocked, 0);
    let pretcode = if action.sa_flags & SA_RESTORER != 0 { action.sa_restorer } else { restorer as *const () as usize };
    if copy(from, to).and_then(|()| frame.store(Frame { pretcode, uc, info: *info })).is_err() {
        delivery::die(task, SIGSEGV);
    }
    (frame, (moves || is_alternate).then_some(alternate))
}

/// The saved floating-point registers. The real kernel or [`push`] put them on a stack, where no reference leads.
fn floating(context: &Context) -> Bytes {
    const FP_XSTATE_MAGIC1: u32 = 0x4650_5853;
    /// The size of `struct _fpstate`, and the place of its `sw_reserved`.
    const BYTES: usize = 512;
    const SW_RESERVED: usize = 464;
    let at = context.registers.fpstate;
    let length = match (!at.is_null()).then(|| at.field::<[u32; 2]>(SW_RESERVED).load()) {
        None => 0,
        Some(Ok([FP_XSTATE_MAGIC1, extended_size])) => extended_size as usize,
        Some(_) => BYTES,
    };
    Bytes { at, length }
}

fn copy(from: Bytes, to: Ptr<u8>) -> Result<()> {
    let mut buffer = [0; 512];
    from.pieces(buffer.len()).enumerate().try_for_each(|(index, piece)| {
        piece.at.read(&mut buffer[..piece.length])?;
        to.element(index * buffer.len()).write(&buffer[..piece.length])
    })
}

fn arguments(signal: u32, frame: Ptr<Frame>) -> [usize; 3] {
    [signal as usize, frame.address() + offset_of!(Frame, info), frame.address() + offset_of!(Frame, uc)]
}

/// The program goes on with a handler, because one of its instructions caused a fault. `blocked` is the mask after the
/// handler.
pub fn begin(task: &mut Task, signal: u32, action: &Sigaction, info: &Siginfo, blocked: u64) {
    let (frame, _) = push(task, action, info, blocked);
    let registers = &mut task.program().registers;
    [registers.rdi, registers.rsi, registers.rdx] = arguments(signal, frame);
    (registers.rsp, registers.rip, registers.rax) = (frame.address(), action.sa_handler, 0);
    registers.eflags &= !(1 << X86_EFLAGS_TF_BIT | 1 << X86_EFLAGS_DF_BIT | 1 << X86_EFLAGS_RF_BIT);
}

/// Runs a handler inside of a call, and returns when the handler does.
pub fn run(task: &mut Task, signal: u32, action: &Sigaction, info: &Siginfo, blocked: u64) {
    /// The frames of the next functions.
    const ROOM: usize = 1024;
    let interrupted = Result::<()>::Err(EINTR).word();
    let result = (!task.is_at_place).then(|| core::mem::replace(&mut task.program().registers.rax, interrupted));
    let (frame, alternate) = push(task, action, info, blocked);
    // This call keeps its part of the stack on which it is.
    let pointer: usize;
    // SAFETY: the instruction only reads a register.
    unsafe { asm!("mov {}, rsp", out(reg) pointer, options(nomem, preserves_flags)) };
    let (here, whole) = ((pointer - ROOM) & !63, signal_stack(task.thread().stack));
    // SAFETY: the call sets no stack.
    let before = unsafe { real::sigaltstack(None) };
    let signal_stack = if whole.holds(here) { task.program().uc_stack } else { before };
    let own = running(task);
    let (outer, jump_stack) = (own.inner, own.jump_stack);
    let mut inner = Inner { frame: frame.address(), alternate, shim: 0, outer, signal_stack, jump_stack };
    let inner = &raw mut inner;
    if whole.holds(here) {
        // SAFETY: this part of the signal stack lies below all frames that are in use.
        unsafe { real::sigaltstack(Some(&Stack { ss_size: here as u64 - whole.ss_sp, ..whole })) };
    } else {
        own.jump_stack = here;
    }
    own.inner = inner;
    use_jump_stack(task);
    let mask = real::sigprocmask(SIG_UNBLOCK, bit(INTERRUPT));
    let [rdi, rsi, rdx] = arguments(signal, frame);
    // SAFETY: the program has named the handler, which returns through `finish`. The task is borrowed until then.
    unsafe { enter_handler(rdi, rsi, rdx, &raw mut (*inner).shim, frame.address(), action.sa_handler) };
    // A call that came by a jump has no `rt_sigreturn` that would open the signal again.
    real::sigprocmask(SIG_SETMASK, mask);
    // SAFETY: it was the signal stack when this function began.
    unsafe { real::sigaltstack(Some(&before)) };
    (running(task).inner, running(task).jump_stack) = (outer, jump_stack);
    use_jump_stack(task);
    take_back(task, frame);
    if let Some(result) = result {
        task.program().registers.rax = result;
    }
}

/// The handlers that run inside of calls of this thread, from the last one on.
fn inner_handlers(task: &mut Task) -> impl Iterator<Item = Inner> + use<> {
    // SAFETY: `run` keeps the part of the stack with an `Inner` for as long as the list leads to it.
    let read = |inner: *const Inner| unsafe { inner.as_ref().copied() };
    core::iter::successors(read(running(task).inner), move |inner| read(inner.outer))
}

/// The program makes a call. If it has left a handler by a jump, the shim gets back this part of its stack.
pub fn enter(task: &mut Task) {
    for inner in inner_handlers(task) {
        let pointer = task.program().registers.rsp;
        // The handler has taken its place of return from the stack when it makes its last call.
        let is_above = pointer > inner.frame + 8;
        let has_left = match inner.alternate {
            Some(stack) => is_above || !stack.holds(pointer),
            None => is_above && !alternate_stack(task).holds(pointer),
        };
        if !has_left {
            return;
        }
        (running(task).inner, running(task).jump_stack) = (inner.outer, inner.jump_stack);
        if task.program().uc_stack.ss_size == 0 {
            // This call came by a jump.
            // SAFETY: it was the signal stack before the handler, whose frames never go on.
            unsafe { real::sigaltstack(Some(&inner.signal_stack)) };
        } else {
            task.program().uc_stack = inner.signal_stack;
        }
        use_jump_stack(task);
    }
}

/// The handler may have changed where the program goes on. Returns the context that it has left.
fn take_back(task: &mut Task, frame: Ptr<Frame>) -> Context {
    let Ok(Frame { uc, .. }) = frame.load() else { delivery::die(task, SIGSEGV) };
    let registers = &mut task.program().registers;
    *registers = Registers { fpstate: registers.fpstate, ..uc.registers };
    task.thread().blocked = uc.uc_sigmask & BLOCKABLE;
    uc
}

/// Answers `rt_sigreturn`: a handler returns.
pub fn finish(task: &mut Task) {
    let frame = task.program().registers.rsp - 8;
    if let Some(inner) = inner_handlers(task).find(|inner| inner.frame == frame) {
        // SAFETY: that call waits in `enter_handler`, and the task of this one never goes on.
        unsafe { leave_handler(inner.shim) };
    }
    // SAFETY: the address comes from the program's stack pointer.
    let saved = take_back(task, unsafe { Ptr::at(frame) });
    let to = floating(task.program());
    if copy(floating(&saved).split(to.length).0, to.at).is_err() {
        delivery::die(task, SIGSEGV);
    }
}
