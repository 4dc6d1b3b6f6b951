//! Keeps a thread in a call that has ended, as a busy host does. The kernel model's `delays` draws the times.
//!
//! With `switches`, another thread may also get the turn at each wake-up, and after each unlock of a mutex. Many races
//! lie between an unlock and the next lock, where a program makes no system call.

use core::arch::naked_asm;

use crate::{
    kernel::{
        delays::{DELAYED, number_of_unlock},
        record::Kind,
        schedule::State,
    },
    prelude::*,
};

/// Other threads cannot see the effects of these calls, and programs make many of them.
const UNSEEN: [usize; 9] = [
    __NR_mmap,
    __NR_munmap,
    __NR_mprotect,
    __NR_madvise,
    __NR_brk,
    __NR_rt_sigaction,
    __NR_fstat,
    __NR_lseek,
    __NR_arch_prctl,
];

/// The running thread has ended a call.
pub fn after_call(task: &mut Task, result: Result) {
    let call = task.number();
    let delay_ns = if UNSEEN.contains(&call) { 0 } else { draw(task, call) };
    if delay_ns > 0 {
        waits::until(task, task.now_ns() + delay_ns);
    } else if call == __NR_futex && matches!(result, Ok(1..)) && switches(task) && task.schedule().below(2) == 0 {
        // The thread has woken another one, which runs first.
        let schedule = task.schedule();
        schedule.set_state(schedule.holder, State::Yielded);
        turn::pass(task);
    }
}

/// Whether the running thread may give away the turn at wake-ups and unlocks.
pub fn switches(task: &Task) -> bool {
    task.delays.switches && !is_spared(task)
}

/// The running thread is about to unlock a mutex. It still has the lock, so it waits on its way back to the caller.
pub fn at_unlock(task: &mut Task) {
    const SECOND_NS: u64 = 1_000_000_000;
    // SAFETY: the address is the program's stack pointer, at the entry of a function. Nothing uses the bytes below it.
    let top = unsafe { Ptr::<usize>::at(task.program().registers.rsp) };
    let delay_ns = top.load().map_or(0, |caller| draw(task, number_of_unlock(caller)));
    if delay_ns == 0 && !(task.schedule().has_ready_sibling() && task.schedule().below(2) == 0) {
        return;
    }
    let time = [delay_ns / SECOND_NS, (delay_ns % SECOND_NS).max(1)].map(|part| part as usize);
    let frame = [sleep_and_return as *const () as usize, time[0], time[1], 0];
    let below = top.element(frame.len().wrapping_neg());
    if below.cast().store(frame).is_ok() {
        task.program().registers.rsp = below.address();
    }
}

/// A function returns here. The stack has a `struct timespec`, a free word, and the address of its caller.
#[unsafe(link_section = ".text_gate")]
#[unsafe(naked)]
unsafe extern "C" fn sleep_and_return() {
    naked_asm!(
        "mov [rsp + 16], rax",
        "mov rdi, rsp; xor esi, esi; mov eax, {}",
        "syscall",
        "mov rax, [rsp + 16]; add rsp, 24",
        "ret",
        const __NR_nanosleep
    )
}

/// Whether the host of the running thread gets no delays.
pub fn is_spared(task: &Task) -> bool {
    task.delays.spared_hosts >> task.kernel.schedule.host() & 1 != 0
}

/// Returns the delay of the running thread at a call, or zero.
fn draw(task: &mut Task, call: usize) -> u64 {
    if task.delays.longest_ns == 0 || is_spared(task) {
        return 0;
    }
    let (seed, thread) = (task.kernel.settings.seed, (task.schedule().holder, task.thread().tid));
    let delay_ns = task.delays.draw(seed, thread, call);
    if delay_ns > 0 {
        note(task, call, delay_ns);
    }
    delay_ns
}

fn note(task: &mut Task, call: usize, delay_ns: u64) {
    let (mut numbers, name) = ([0_u8; 48], thread_name());
    real::format(&mut numbers, format_args!("{call} {delay_ns} "));
    let [numbers, name] = [&numbers[..], &name].map(|text| text.split(|byte| *byte == 0).next().unwrap_or_default());
    record::push_as_is(task, Kind::Note, [0; 3], &[DELAYED.as_bytes(), numbers, name]);
}

/// The name of the running thread, filled with zeroes.
pub fn thread_name() -> [u8; 16] {
    let mut name = [0; 16];
    // SAFETY: the call writes at most 16 bytes.
    let _ = unsafe { sys!(__NR_prctl, PR_GET_NAME, lend(&raw mut name)) };
    name
}
