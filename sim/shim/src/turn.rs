//! Passes the turn. A thread without the turn sleeps on a futex of the real kernel.

use core::sync::atomic::{
    AtomicU32,
    Ordering::{Acquire, Relaxed, Release},
};

use crate::{
    breakpoints,
    kernel::{
        Shared,
        schedule::{EXECUTES, HARNESS, SharedThread, State, TURN},
    },
    prelude::*,
    start,
};

/// The part of a thread that others may read.
pub fn shared(slot: u32) -> &'static SharedThread {
    // SAFETY: `start` maps the memory before all else. The fields are atomic, and no task has a right to them.
    unsafe { &(*(ADDRESS as *const Shared)).turns[slot as usize] }
}

/// Gives the turn to the thread that the seed chooses, and returns when it comes back.
pub fn pass(task: &mut Task) {
    let (me, next) = (task.schedule().holder, next(task));
    if next != me {
        if let Some(place) = task.place() {
            task.crash.waits[me as usize] = (place, task.number());
        }
        // SAFETY: the task waits next.
        unsafe { hand_to(task, next) };
        wait(task, me);
    }
}

/// Chooses the next thread. If there is none, the run ends.
pub fn next(task: &mut Task) -> u32 {
    task.schedule().next_thread().unwrap_or_else(|| stop(task, End::Deadlock, [0; 3]))
}

/// Makes another thread go on.
///
/// # Safety
///
/// The caller uses the task for nothing but [`wait`] afterwards.
pub unsafe fn hand_to(task: &mut Task, next: u32) {
    task.schedule().switches += 1;
    task.schedule().holder = next;
    wake(next, TURN);
}

fn wake(slot: u32, value: u32) {
    shared(slot).go.store(value, Release);
    futex(&shared(slot).go, FUTEX_WAKE, 1);
}

fn futex(word: &AtomicU32, operation: u32, value: u32) {
    // SAFETY: the word is atomic, and the call gets no other address.
    let _ = unsafe { sys!(__NR_futex, lend(word.as_ptr()), operation, value) };
}

/// Tells the harness that this thread changes its program, and waits until the harness follows it.
pub fn announce_program(task: &mut Task) {
    let me = task.schedule().holder;
    // The harness must not interrupt a program before the shim is there.
    shared(me).selector.store(SYSCALL_DISPATCH_FILTER_ALLOW, Relaxed);
    ask_harness(task, EXECUTES);
}

/// Waits until the harness has done a request, such as [`EXECUTES`]. No other thread runs, and no time passes.
pub fn ask_harness(task: &mut Task, request: u32) {
    let me = task.schedule().holder;
    wake(HARNESS, request);
    wait(task, me);
}

/// The process gives the turn away, and then ends by `end`. A single machine stops with its first program.
pub fn leave(task: &mut Task, end: impl FnOnce() -> u32) -> ! {
    let process = task.schedule().process();
    task.schedule().end_process(process);
    if process != 0 || task.kernel.settings.cluster {
        let next = next(task);
        // SAFETY: this function holds the task until the process has ended.
        unsafe { hand_to(task, next) };
    } else {
        wake(HARNESS, TURN);
    }
    real::exit_group(end())
}

/// Sleeps until a thread without a task has the turn. It calls [`arrive`] next.
pub fn sleep(slot: u32) {
    while shared(slot).go.swap(0, Acquire) == 0 {
        futex(&shared(slot).go, FUTEX_WAIT, 0);
    }
}

/// Sleeps until this thread has the turn.
pub fn wait(task: &mut Task, slot: u32) {
    sleep(slot);
    arrive(task);
}

/// This thread has got the turn.
pub fn arrive(task: &mut Task) {
    frames::use_jump_stack(task);
    wait_for_leaving(task);
    breakpoints::keep_up(task);
}

/// The thread or process that gave away the turn by ending must be gone: its memory and its locks belong to others now.
pub fn wait_for_leaving(task: &mut Task) {
    let schedule = task.schedule();
    if schedule.leaving_thread != u32::MAX {
        let alive = &shared(schedule.leaving_thread).alive;
        while let value @ 1.. = alive.load(Acquire) {
            futex(alive, FUTEX_WAIT, value);
        }
        schedule.set_state(schedule.leaving_thread, State::Free);
        schedule.leaving_thread = u32::MAX;
    }
    let pid @ 1.. = core::mem::take(&mut schedule.leaving_process) else { return };
    // The harness ends the connections of the process.
    task.net.has_closed = true;
    if let Ok(process) = real::pidfd_open(pid, 0).map(real::descriptor) {
        while real::poll(process, POLLIN, -1).is_err() {}
        real::close(process);
    }
}

/// Ends the whole run because a table is full.
pub fn full(task: &mut Task, table: Table) -> ! {
    stop(task, End::Full, [table as u64, 0, 0])
}

/// Ends the whole run because the machine cannot do the call with these arguments.
pub fn unsupported(task: &mut Task, details: [usize; 2]) -> ! {
    stop(task, End::Unsupported, [task.number(), details[0], details[1]].map(|word| word as u64))
}

/// Ends the whole run early.
pub fn stop(task: &mut Task, reason: End, details: [u64; 3]) -> ! {
    task.kernel.end(reason, details);
    let is_cluster = task.kernel.settings.cluster;
    // The thread stays the holder, so that the harness can name its program.
    wake(HARNESS, TURN);
    if is_cluster {
        // The harness ends everything.
        loop {
            let _ = real::pause();
        }
    }
    // All processes of the machine, apart from the first one, which is the harness.
    let _ = real::kill(-1, SIGKILL);
    real::exit_group(real::FAILED)
}

/// Asks the real kernel to send back all calls of this thread that do not come from the shim.
pub fn arm(task: &mut Task) {
    let selector = &shared(task.schedule().holder).selector;
    selector.store(SYSCALL_DISPATCH_FILTER_BLOCK, Relaxed);
    // SAFETY: the kernel only reads the byte, which stays for as long as the process. It only compares the range.
    let armed = unsafe {
        let selector = lend(selector.as_ptr());
        sys!(__NR_prctl, PR_SET_SYSCALL_USER_DISPATCH, PR_SYS_DISPATCH_ON, SHIM, start::own_bytes(), selector)
    };
    if armed.is_err() {
        real::fail(format_args!("this kernel has no syscall user dispatch: Linux 5.12 or newer is needed"));
    }
}
