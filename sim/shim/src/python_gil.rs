//! Stalls a Python thread between two bytecodes.
//!
//! A thread that stalled while holding the global interpreter lock (GIL) would stop all other threads too. But a thread
//! that has waited 5 ms for the GIL asks the holder to release it, which the holder does at its next call or loop. So
//! the shim makes such a wait time out early, as a tiny `sys.setswitchinterval` would, and defers the stall until the
//! holder has released the GIL.

use crate::{
    kernel::{
        random::Random,
        schedule::{State, WaitKind},
        stalls::JournalEntry,
    },
    prelude::*,
    stalls,
};

/// The simulated time that another runnable Python thread needs to start waiting for the GIL, or to request it.
const GIL_REQUEST_NS: u64 = 15_000;

/// At the highest rate, a Python thread is forced to release the global interpreter lock (GIL) at one in this many hits
/// of a breakpoint in the interpreter loop. If every hit did that, a thread would lose the GIL before it had done
/// anything.
const SWITCH_ONE_IN_MIN: u64 = 4;

/// Each round of stalls doubles [`SWITCH_ONE_IN_MIN`] up to this many times, to vary how often the GIL changes hands.
const SWITCH_DOUBLINGS_MAX: u64 = 4;

/// Decides whether a Python thread that hit a stall point in the interpreter loop should release the GIL. `hit_seed`
/// identifies this hit. The result is false unless another thread wants the GIL, or may want it soon.
pub fn should_switch(task: &Task, hit_seed: u64) -> bool {
    let one_in = SWITCH_ONE_IN_MIN << Random::new(task.stalls.selection.seed).below(SWITCH_DOUBLINGS_MAX + 1);
    Random::new(hit_seed).one_in(one_in) && may_be_wanted(task)
}

/// Whether it makes sense to [force a switch](force_switch) at the running thread's current instruction. Outside the
/// interpreter's own file, the thread may not hold the GIL.
pub fn can_switch(task: &mut Task) -> bool {
    let address = task.context().registers.rip;
    task.local.stall_points.covers(address) && may_be_wanted(task)
}

/// Whether another thread is waiting for the GIL, or may do so soon.
fn may_be_wanted(task: &Task) -> bool {
    task.kernel.schedule.has_ready_sibling()
        || task.stalls.is_stalling(task.now_ns())
        || find_gil_waiter(task).is_some()
}

/// Whether the running thread was asked to release the GIL, and will stall when it has done so.
pub fn is_switch_pending(task: &mut Task) -> bool {
    frames::thread_state(task).deferred_stall.duration_ns > 0
}

/// Whether the current system call is a futex wait inside CPython's runtime state. The thread then waits either for the
/// GIL, or for its next holder to take it.
pub fn is_waiting(task: &Task) -> bool {
    let [address, operation, ..] = task.arguments();
    let command = operation as u32 & !(FUTEX_PRIVATE_FLAG | FUTEX_CLOCK_REALTIME);
    task.number() == __NR_futex
        && matches!(command, FUTEX_WAIT | FUTEX_WAIT_BITSET)
        && task.local.stall_points.is_in_python_runtime(address)
}

/// Makes another Python thread request the GIL, by timing out its wait early. `stall` is deferred until the running
/// thread has released the GIL; see [`after_call`]. Does nothing if a stall is already deferred.
pub fn force_switch(task: &mut Task, stall: JournalEntry) {
    if is_switch_pending(task) {
        return;
    }
    if find_gil_waiter(task).is_none() {
        // Give other threads, including a stalled one, time to start waiting for the GIL.
        let stall_end_ns = task.stalls.until_ns.clamp(task.now_ns(), task.now_ns() + task.stalls.longest_ns);
        waits::until(task, stall_end_ns + GIL_REQUEST_NS);
    }
    if let Some(waiter) = find_gil_waiter(task) {
        task.schedule().time_out(waiter);
        waits::until(task, task.now_ns() + GIL_REQUEST_NS);
        frames::thread_state(task).deferred_stall = stall;
    }
}

/// Starts the thread's deferred stall if the system call that just ended shows that it does not hold Python's GIL.
pub fn after_call(task: &mut Task) {
    let stall = frames::thread_state(task).deferred_stall;
    if is_switch_pending(task) && is_waiting(task) {
        frames::thread_state(task).deferred_stall.duration_ns = 0;
        stalls::stall(task, JournalEntry { at_ns: task.now_ns(), ..stall });
    }
}

/// Returns the slot of another thread in this process that is waiting for Python's GIL. That wait is the only futex
/// wait inside CPython's runtime state that has a timeout.
fn find_gil_waiter(task: &Task) -> Option<u32> {
    task.kernel.schedule.siblings().find(|slot| {
        let thread = &task.kernel.schedule.threads[*slot as usize];
        let is_in_timed_wait = thread.state == State::Waiting && thread.until_ns != NEVER;
        is_in_timed_wait
            && thread.wait.kind == WaitKind::Futex
            && task.local.stall_points.is_in_python_runtime(thread.wait.key.place as usize)
    })
}
