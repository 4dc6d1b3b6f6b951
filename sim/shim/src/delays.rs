//! Keeps a thread in a call that has ended, as a busy host does. The kernel model's `delays` draws the times.

use crate::{
    kernel::{delays::DELAYED, record::Kind},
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
pub fn after_call(task: &mut Task) {
    let (call, seed, thread) = (task.number(), task.kernel.settings.seed, (task.schedule().holder, task.thread().tid));
    if UNSEEN.contains(&call) {
        return;
    }
    if let delay_ns @ 1.. = task.delays.draw(seed, thread, call) {
        note(task, delay_ns);
        waits::until(task, task.now_ns() + delay_ns);
    }
}

fn note(task: &mut Task, delay_ns: u64) {
    let (mut numbers, mut name) = ([0_u8; 48], [0_u8; 16]);
    real::format(&mut numbers, format_args!("{} {delay_ns} ", task.number()));
    // SAFETY: the call writes at most 16 bytes.
    let _ = unsafe { sys!(__NR_prctl, PR_GET_NAME, lend(&raw mut name)) };
    let [numbers, name] = [&numbers[..], &name].map(|text| text.split(|byte| *byte == 0).next().unwrap_or_default());
    record::push_as_is(task, Kind::Note, [0; 3], &[DELAYED.as_bytes(), numbers, name]);
}
