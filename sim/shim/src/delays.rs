//! Delays a thread at the end of a system call, as an overloaded machine would. `kernel::delays` chooses the lengths.
//!
//! If `Delays::switches` is set, another thread may also run after each futex wake-up and each mutex unlock. Many races
//! lie between an unlock and the next lock, where the program makes no system call.

use core::arch::naked_asm;

use crate::{
    kernel::{
        delays::{DELAYED, unlock_call_number},
        record::Kind,
        schedule::State,
    },
    prelude::*,
};

/// The system calls after which a thread is never delayed. Other threads cannot observe their effects, and programs
/// make many of them.
const NEVER_DELAYED_CALLS: [usize; 9] = [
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

/// Delays the running thread after a system call, if the seed chooses that. Otherwise, if the call was a futex wake-up,
/// the thread may yield so that the woken thread runs first.
pub fn after_call(task: &mut Task, result: Result) {
    let call = task.number();
    let delay_ns = if NEVER_DELAYED_CALLS.contains(&call) { 0 } else { choose_delay(task, call) };
    let woke_a_thread = call == __NR_futex && matches!(result, Ok(1..));
    if delay_ns > 0 {
        waits::until(task, task.now_ns() + delay_ns);
    } else if woke_a_thread && allows_extra_switches(task) && task.schedule().below(2) == 0 {
        let schedule = task.schedule();
        schedule.set_state(schedule.holder, State::Yielded);
        turn::pass(task);
    }
}

/// Whether this run may switch away from the running thread after futex wake-ups and mutex unlocks.
pub fn allows_extra_switches(task: &Task) -> bool {
    task.delays.switches && !is_machine_exempt(task)
}

/// Decides whether a thread that is entering `pthread_mutex_unlock` should be delayed or yield after the unlock.
///
/// The thread still holds the mutex, so it must not sleep yet. Instead, this pushes a fake return address, which makes
/// the function return through [`sleep_and_return`].
pub fn at_unlock(task: &mut Task) {
    // SAFETY: this is the program's stack pointer at a function entry, so nothing uses the bytes below it.
    let stack_top = unsafe { Ptr::<usize>::from_address(task.context().registers.rsp) };
    let delay_ns = stack_top.load().map_or(0, |return_address| choose_delay(task, unlock_call_number(return_address)));
    if delay_ns == 0 {
        let yields = task.schedule().has_ready_sibling() && task.schedule().below(2) == 0;
        if !yields {
            return;
        }
    }

    // Without a delay, sleeping for one nanosecond lets another thread run.
    let seconds = (delay_ns / SECOND_NS) as usize;
    let nanoseconds = (delay_ns % SECOND_NS).max(1) as usize;
    let frame = [sleep_and_return as *const () as usize, seconds, nanoseconds, 0];
    let new_top = stack_top.element(frame.len().wrapping_neg());
    if new_top.cast().store(frame).is_ok() {
        task.context().registers.rsp = new_top.address();
    }
}

/// The trampoline through which a delayed `pthread_mutex_unlock` returns. It makes an intercepted `nanosleep` call, and
/// then returns to the real caller with `rax` preserved.
///
/// On entry, the stack holds a `struct timespec`, a spare word for saving `rax`, and the real return address.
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

/// Whether the running thread's simulated machine is exempt from injected delays, stalls and extra thread switches.
pub fn is_machine_exempt(task: &Task) -> bool {
    task.delays.spared_hosts >> task.kernel.schedule.host() & 1 != 0
}

/// Chooses how many nanoseconds to delay the running thread after `call`, and reports the delay to the harness. Returns
/// zero for no delay. The caller does the sleeping. `call` is a system call number, or a pseudo-number for a mutex
/// unlock.
fn choose_delay(task: &mut Task, call: usize) -> u64 {
    if task.delays.longest_ns == 0 || is_machine_exempt(task) {
        return 0;
    }
    let seed = task.kernel.settings.seed;
    let slot = task.schedule().holder;
    let key = task.schedule().thread_key();
    let delay_ns = task.delays.choose_delay_ns(seed, (slot, key), call);
    if delay_ns > 0 {
        record_delay(task, call, delay_ns);
    }
    delay_ns
}

/// Tells the harness about an injected delay, with a note that gives the call number, the length and the thread's name.
fn record_delay(task: &mut Task, call: usize, delay_ns: u64) {
    let padded_name = real::thread_name();
    let name = real::until_nul(&padded_name);
    let mut buffer = [0_u8; 48];
    let numbers = real::format(&mut buffer, format_args!("{call} {delay_ns} ")).to_bytes();
    record::push_without_mmap_check(task, Kind::Note, record::NO_FIELDS, &[DELAYED.as_bytes(), numbers, name]);
}
