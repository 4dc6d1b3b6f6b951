//! Lets a thread of Python stall between two bytecodes.
//!
//! A thread that stalls with the global interpreter lock stops all others. But one that has waited 5 ms for this lock
//! asks the holder to give it up, which that does at its next call or loop. So a stall ends such a wait early, as a
//! small `sys.setswitchinterval` would, and begins only when the lock is given up.

use crate::{
    kernel::{
        random::Random,
        schedule::{State, WaitKind},
        stalls::Entry,
    },
    prelude::*,
    stalls,
};

/// In this time, a thread that can run gets as far as its wait for the lock, or asks for it.
const STEP_NS: u64 = 15_000;

/// A round hands over at one in so many hits, or at one in up to so many doublings of that. At each hit, a thread would
/// lose the lock before it has done anything.
const ONE_IN: u64 = 4;
const DOUBLINGS: u64 = 4;

/// Whether the thread hands over at the hit with this hash. Another thread must want the lock, or may soon.
pub fn is_due(task: &Task, hit: u64) -> bool {
    let one_in = ONE_IN << Random::new(task.stalls.choice.seed).below(DOUBLINGS + 1);
    let may_want = task.kernel.schedule.has_ready_sibling() || task.stalls.is_stalling(task.now_ns());
    Random::new(hit).one_in(one_in) && (may_want || rival(task).is_some())
}

/// Lets another thread ask for the lock. `stall` happens when the running thread has given it up.
pub fn hand_over(task: &mut Task, stall: Entry) {
    if frames::running(task).owed.lasting_ns > 0 {
        return;
    }
    if rival(task).is_none() {
        // A thread that has stalled comes back meanwhile.
        let back_ns = task.stalls.until_ns.clamp(task.now_ns(), task.now_ns() + task.stalls.longest_ns);
        waits::until(task, back_ns + STEP_NS);
    }
    if let Some(rival) = rival(task) {
        task.schedule().time_out(rival);
        waits::until(task, task.now_ns() + STEP_NS);
        frames::running(task).owed = stall;
    }
}

/// The thread has ended a call. If it has waited for the lock or for its next holder, it does not have it now.
pub fn after_call(task: &mut Task) {
    let [word, operation, ..] = task.arguments();
    let waits =
        matches!(operation as u32 & !(FUTEX_PRIVATE_FLAG | FUTEX_CLOCK_REALTIME), FUTEX_WAIT | FUTEX_WAIT_BITSET);
    let stall = frames::running(task).owed;
    if stall.lasting_ns > 0 && task.number() == __NR_futex && waits && task.local.places.is_of_interpreter(word) {
        frames::running(task).owed.lasting_ns = 0;
        stalls::stall(task, Entry { at_ns: task.now_ns(), ..stall });
    }
}

/// A thread that waits for the lock. No other wait in the interpreter's runtime has a timeout.
fn rival(task: &Task) -> Option<u32> {
    task.kernel.schedule.siblings().find(|slot| {
        let thread = &task.kernel.schedule.threads[*slot as usize];
        let is_timed = thread.state == State::Waiting && thread.until_ns != NEVER;
        is_timed
            && thread.wait.kind == WaitKind::Futex
            && task.local.places.is_of_interpreter(thread.wait.key.place as usize)
    })
}
