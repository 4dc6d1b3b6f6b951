//! Passes the *turn* between threads. The turn is the right to run, and only one simulated thread holds it at a time.
//!
//! This is what makes runs deterministic: the kernel model's scheduler uses the seed to choose the next holder, and all
//! other threads sleep on futexes in the real kernel. The harness takes turns in the same way.
//!
//! This module also hands control to the harness, either to serve a request or to end the run early.

use core::sync::atomic::{
    AtomicU32,
    Ordering::{Acquire, Relaxed, Release},
};

use crate::{
    breakpoints, counter,
    kernel::{
        Layout,
        counter::NO_CALL,
        schedule::{EXECUTES, HARNESS, SharedThread, State, TURN},
    },
    prelude::*,
    start,
};

/// The value of `Schedule::leaving_thread` when no thread is in the middle of exiting.
const NO_THREAD: u32 = u32::MAX;

/// The `details` argument of [`end_run`] for a reason that has none.
pub const NO_DETAILS: [u64; 3] = [0; 3];

/// Returns the atomic words of the thread at index `slot`, such as the futex on which it sleeps. Unlike the rest of the
/// kernel model, any thread may access them at any time.
pub fn shared_thread(slot: u32) -> &'static SharedThread {
    // SAFETY: `start` maps the model before anything else runs. The fields are atomic, and no task borrows them.
    unsafe { &(*(ADDRESS as *const Layout)).turns[slot as usize] }
}

/// Lets the scheduler choose which thread runs next, and sleeps until this thread may run again. Returns immediately if
/// the scheduler chooses this thread.
pub fn pass(task: &mut Task) {
    counter::collect_ticks(task);
    let current = task.schedule().holder;
    let next = choose_next(task);
    if next == current {
        return;
    }

    // If a test hangs, the harness uses these registers to show where each thread is blocked.
    if let Some(registers) = task.unwind_registers() {
        let call = if task.is_between_instructions { NO_CALL } else { task.number() };
        task.crash.wait_sites[current as usize] = (registers, call);
    }
    // SAFETY: the task is only used for `wait` afterwards.
    unsafe { hand_to(task, next) };
    wait(task, current);
}

/// Asks the scheduler for the thread that runs next, and returns its index. If no thread can ever run again, ends the
/// run with a deadlock.
pub fn choose_next(task: &mut Task) -> u32 {
    task.schedule().next_thread().unwrap_or_else(|| end_run(task, End::Deadlock, NO_DETAILS))
}

/// Gives the turn (the exclusive right to run) to the thread at index `next`, and wakes it. Does not sleep.
///
/// # Safety
///
/// The other thread owns the kernel model from then on, so the caller must not use `task` again except to [`wait`].
pub unsafe fn hand_to(task: &mut Task, next: u32) {
    task.schedule().switches += 1;
    task.schedule().holder = next;
    wake(next, TURN);
}

/// Wakes the thread at index `slot` from its sleep on a real futex. `reason` is [`TURN`], which lets the thread run.
/// For the harness, it can also be a request such as [`EXECUTES`].
fn wake(slot: u32, reason: u32) {
    shared_thread(slot).go.store(reason, Release);
    futex(&shared_thread(slot).go, FUTEX_WAKE, 1);
}

/// Makes a real `futex` call without a timeout, ignoring errors.
fn futex(word: &AtomicU32, operation: u32, value: u32) {
    // SAFETY: the word is atomic, and it is the only address that the call receives.
    let _ = unsafe { sys!(__NR_futex, lend(word.as_ptr()), operation, value) };
}

/// Tells the harness that this thread is about to call `execve`, and waits until the harness has attached to it with
/// `ptrace`, so that it can load the shim into the new program.
pub fn announce_execve(task: &mut Task) {
    let current = task.schedule().holder;
    // This also keeps the harness from interrupting the new program before it has the shim's signal handlers.
    shared_thread(current).selector.store(SYSCALL_DISPATCH_FILTER_ALLOW, Relaxed);
    ask_harness(task, EXECUTES);
}

/// Sends the harness a request, such as [`EXECUTES`], and sleeps until it has been served. No other thread runs in the
/// meantime, and no simulated time passes.
pub fn ask_harness(task: &mut Task, request: u32) {
    let current = task.schedule().holder;
    wake(HARNESS, request);
    wait(task, current);
}

/// Marks the running process as exited in the model, lets the next thread run, and then exits for real.
///
/// `finish` runs last, and either kills the process itself or returns the exit status. Outside a cluster, the exit of
/// the first process ends the run, so the harness runs next.
pub fn exit_process(task: &mut Task, finish: impl FnOnce() -> u32) -> ! {
    let process = task.schedule().process();
    task.schedule().end_process(process);
    if process != 0 || task.kernel.settings.cluster {
        let next = choose_next(task);
        // SAFETY: this function never returns, and does not use the task again.
        unsafe { hand_to(task, next) };
    } else {
        wake(HARNESS, TURN);
    }
    real::exit_group(finish())
}

/// Sleeps on a real futex until the calling thread, at index `slot`, is allowed to run.
///
/// A new thread uses this instead of [`wait`], because it has no [`Task`] yet. It must call [`on_acquired`] next.
pub fn sleep(slot: u32) {
    while shared_thread(slot).go.swap(0, Acquire) == 0 {
        futex(&shared_thread(slot).go, FUTEX_WAIT, 0);
    }
}

/// Sleeps until the calling thread, at index `slot`, receives the turn (the exclusive right to run), and then prepares
/// it to run.
pub fn wait(task: &mut Task, slot: u32) {
    sleep(slot);
    on_acquired(task);
}

/// Prepares a thread that just received the turn (the exclusive right to run). It selects the thread's fast-path stack,
/// waits for any exiting thread or process to be gone, sets any breakpoints that the harness added meanwhile, and
/// continues the thread's time slice.
pub fn on_acquired(task: &mut Task) {
    frames::activate_fast_stack(task);
    wait_for_pending_exit(task);
    breakpoints::refresh(task);
    counter::grant_ticks(task);
}

/// Waits in real time until the thread or process that just exited in the model is also gone in the real kernel.
///
/// Until then it still holds its memory and locks, which the model already treats as available to others.
pub fn wait_for_pending_exit(task: &mut Task) {
    let schedule = task.schedule();
    if schedule.leaving_thread != NO_THREAD {
        // The real kernel clears this word when the thread is gone.
        let alive = &shared_thread(schedule.leaving_thread).alive;
        while let value @ 1.. = alive.load(Acquire) {
            futex(alive, FUTEX_WAIT, value);
        }
        schedule.set_state(schedule.leaving_thread, State::Free);
        schedule.leaving_thread = NO_THREAD;
    }

    let pid = core::mem::take(&mut schedule.leaving_process);
    if pid == 0 {
        return;
    }
    // Tell the harness to close the process's connections.
    task.net.has_closed = true;
    if let Ok(pidfd) = real::pidfd_open(pid, 0).map(real::to_fd) {
        while real::poll(pidfd, POLLIN, -1).is_err() {}
        real::close(pidfd);
    }
}

/// Ends the whole run early, because one of the simulation's fixed-size tables has no space left.
pub fn table_full(task: &mut Task, table: Table) -> ! {
    end_run(task, End::Full, [table as u64, 0, 0])
}

/// Ends the whole run early, because the simulation does not support the current system call with these arguments.
/// `details` are the two values to report along with the call's number.
pub fn unsupported(task: &mut Task, details: [usize; 2]) -> ! {
    end_run(task, End::Unsupported, [task.number(), details[0], details[1]].map(|word| word as u64))
}

/// Ends the whole run early: stores the reason in the kernel model, and wakes the harness, which reports it.
pub fn end_run(task: &mut Task, reason: End, details: [u64; 3]) -> ! {
    task.kernel.end(reason, details);
    let is_cluster = task.kernel.settings.cluster;
    // Leave `Schedule::holder` unchanged, so that the harness can name this thread's program.
    wake(HARNESS, TURN);
    if is_cluster {
        // Wait for the harness to kill all processes.
        loop {
            let _ = real::pause();
        }
    }
    // This kills every other process in the PID namespace except the first, which is the harness.
    let _ = real::kill(-1, SIGKILL);
    real::exit_group(real::FAILURE_STATUS)
}

/// Turns on syscall user dispatch for the calling thread, so that the real kernel raises `SIGSYS` for every system call
/// from outside the shim. Exits the process if the kernel does not support that.
pub fn enable_syscall_dispatch(task: &mut Task) {
    let selector = &shared_thread(task.schedule().holder).selector;
    selector.store(SYSCALL_DISPATCH_FILTER_BLOCK, Relaxed);
    let exempt_bytes = start::exempt_code_bytes();
    // SAFETY: the kernel only reads the selector byte, which lives as long as the process. It never accesses the exempt
    // range, but only compares instruction addresses with it.
    let result = unsafe {
        let selector = lend(selector.as_ptr());
        sys!(__NR_prctl, PR_SET_SYSCALL_USER_DISPATCH, PR_SYS_DISPATCH_ON, SHIM, exempt_bytes, selector)
    };
    if result.is_err() {
        real::fail(format_args!("this kernel has no syscall user dispatch: Linux 5.12 or newer is needed"));
    }
}
