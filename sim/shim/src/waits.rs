//! Blocks a thread in simulated time, and converts timeouts into simulated deadlines.
//!
//! A real system call must never block, because no other thread can run until this one passes on the turn (the right to
//! run). Handlers therefore try the non-blocking form of a call, wait here until something changes, and try again.
//!
//! Every `until_ns` is a deadline in global simulated time, or [`NEVER`].

use crate::{
    busy,
    calls::{net, timers},
    deadlines,
    kernel::{
        pace::{HOLD_WAIT, STALLED_SYNC_WAIT},
        schedule::{Key, Wait, WaitKind},
    },
    prelude::*,
};

/// The condition for a wait that ends whenever a pipe, lock, child process or similar object on the machine changes.
const ANY_CHANGE: Wait = Wait { kind: WaitKind::Change, bits: 0, key: Key::NONE };

/// The condition for a plain sleep, which waits for no event other than its deadline.
pub const SLEEP: Wait = Wait { kind: WaitKind::Time, ..ANY_CHANGE };

/// Says how a blocking system call behaves after one of the program's signal handlers interrupts it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnSignal {
    /// The call continues if the handler was installed with `SA_RESTART`, and otherwise fails with `EINTR`.
    Restart,
    /// The call always fails with `EINTR`.
    Interrupt,
}

impl OnSignal {
    /// Returns the behaviour for a call that can be restarted only if it has no timeout, as `signal(7)` specifies.
    pub fn for_deadline(until_ns: u64) -> Self {
        if until_ns == NEVER { Self::Restart } else { Self::Interrupt }
    }
}

/// Blocks the running thread until it is woken for `condition`, the deadline passes or a signal arrives. Other threads
/// run in the meantime.
///
/// Fails with `ETIMEDOUT` at the deadline, and with `EINTR` if a signal handler ran and the call must not restart. `Ok`
/// means only that the caller should check its condition again.
pub fn wait(task: &mut Task, condition: Wait, until_ns: u64, on_signal: OnSignal) -> Result<()> {
    // A temporary signal mask, such as that of `ppoll`, may have unblocked a pending signal.
    deliver_signals(task, on_signal)?;

    busy::on_wait(task, until_ns);
    frames::thread_state(task).skips_stalls = false;
    if on_signal == OnSignal::Interrupt {
        deadlines::on_timed_wait(task, until_ns);
    }
    task.schedule().wait(condition, until_ns);
    turn::pass(task);

    if task.thread().interrupted {
        deliver_signals(task, on_signal)
    } else if task.thread().timed_out {
        Err(ETIMEDOUT)
    } else {
        Ok(())
    }
}

/// Delivers pending signals during a blocking call. Fails with `EINTR` if a handler ran and the call must not restart.
fn deliver_signals(task: &mut Task, on_signal: OnSignal) -> Result<()> {
    let handler_allows_restart = match on_signal {
        OnSignal::Restart => delivery::deliver_before_restart(task),
        OnSignal::Interrupt => delivery::deliver(task),
    };
    match handler_allows_restart {
        Some(allows_restart) if !allows_restart || on_signal == OnSignal::Interrupt => Err(EINTR),
        _ => Ok(()),
    }
}

/// Suspends the running thread for a plan's `hold` step, until `until_ns` or until another step releases the machine's
/// holds. Signals do not interrupt this wait.
pub fn until_hold_ends(task: &mut Task, until_ns: u64) {
    let releases_at_start = task.kernel.hold_release_count();
    while task.now_ns() < until_ns && task.kernel.hold_release_count() == releases_at_start {
        task.schedule().wait(HOLD_WAIT, until_ns);
        turn::pass(task);
    }
}

/// Sleeps while the machine's disk is stalled. A stall that begins meanwhile does not prolong the wait.
pub fn until_stall_ends(task: &mut Task) {
    let mut until_ns = task.kernel.stall_end_ns();
    while task.now_ns() < until_ns {
        task.schedule().wait(STALLED_SYNC_WAIT, until_ns);
        turn::pass(task);
        until_ns = until_ns.min(task.kernel.stall_end_ns());
    }
}

/// Sleeps until the simulated time `until_ns` while other threads run. Like a wait for a disk, it cannot be interrupted
/// by signals.
pub fn until(task: &mut Task, until_ns: u64) {
    while task.now_ns() < until_ns {
        task.schedule().wait(SLEEP, until_ns);
        turn::pass(task);
    }
}

/// Blocks until a pipe, lock, child process or similar object on this machine changes, so that the caller can retry its
/// operation. Fails with `EAGAIN` at the deadline, or with `EINTR` after a signal handler.
pub fn for_change(task: &mut Task, until_ns: u64, on_signal: OnSignal) -> Result<()> {
    for_change_on(task, Key::NONE, until_ns, on_signal)
}

/// Blocks until the socket that `key` identifies changes, which avoids wake-ups for unrelated changes. With
/// `Key::NONE`, any change on this machine ends the wait.
///
/// Fails with `EAGAIN` at the deadline, or with `EINTR` after a signal handler.
pub fn for_change_on(task: &mut Task, key: Key, until_ns: u64, on_signal: OnSignal) -> Result<()> {
    let result = wait(task, Wait { key, ..ANY_CHANGE }, until_ns, on_signal);
    // A signal or a timer may have made a descriptor ready in the meantime.
    refresh_descriptors(task);
    result.map_err(|error| if error == ETIMEDOUT { EAGAIN } else { error })
}

/// Fires the simulated timers that are due, and passes pending signals and expirations to the real kernel, so that the
/// process's signalfds and timerfds become readable.
pub fn refresh_descriptors(task: &mut Task) {
    task.schedule().ring();
    delivery::queue_in_real_kernel(task, !FAULT_SIGNALS);
    timers::post_timerfd_expirations(task);
}

/// Blocks until `fd` is ready for `event`, which is `POLLIN` or `POLLOUT`, so that a real read or write will not block.
///
/// Returns immediately for a regular file or a non-blocking descriptor. Fails with `EAGAIN` at the deadline, or with
/// `EINTR` after a signal handler.
pub fn until_ready(task: &mut Task, fd: Fd, event: u16, until_ns: u64) -> Result<()> {
    // If the descriptor is open only for the other direction, the real call fails at once, so do not wait.
    let other_direction = if event == POLLIN { O_WRONLY } else { O_RDONLY };
    let would_block = |flags| flags & O_NONBLOCK == 0 && flags & O_ACCMODE != other_direction;
    while real::poll(fd, event, 0) == Ok(0) && real::status_flags(fd).is_ok_and(would_block) {
        let key = net::wait_key(task, fd);
        for_change_on(task, key, until_ns, OnSignal::for_deadline(until_ns))?;
    }
    Ok(())
}

/// Emulates a blocking system call by repeating the non-blocking `attempt` whenever something on this machine changes.
///
/// It retries while the result is one of `would_block`. `limits` gives the deadline and the reaction to signals. At the
/// deadline, the result is that of one last attempt.
pub fn retry(
    task: &mut Task,
    limits: (u64, OnSignal),
    would_block: &[Result],
    attempt: impl FnMut(&mut Task) -> Result,
) -> Result {
    retry_on(task, Key::NONE, limits, would_block, attempt)
}

/// Emulates a blocking system call by repeating the non-blocking `attempt` whenever the socket that `key` identifies
/// changes. With `Key::NONE`, it retries after any change on this machine.
///
/// It retries while the result is one of `would_block`. At the deadline, it returns the result of one last attempt.
pub fn retry_on(
    task: &mut Task,
    key: Key,
    (until_ns, on_signal): (u64, OnSignal),
    would_block: &[Result],
    mut attempt: impl FnMut(&mut Task) -> Result,
) -> Result {
    loop {
        let result = attempt(task);
        if !would_block.contains(&result) {
            return result;
        }
        match for_change_on(task, key, until_ns, on_signal) {
            Err(EAGAIN) => return attempt(task),
            other => other?,
        }
    }
}

/// The `limits` argument of [`retry`] for a call that has no timeout, and restarts after an `SA_RESTART` handler.
pub const NO_TIMEOUT: (u64, OnSignal) = (NEVER, OnSignal::Restart);

/// Returns the global simulated time at which `ns` nanoseconds will have passed on this machine's clock, which may run
/// fast or slow. [`NEVER`] stays `NEVER`.
pub fn deadline_after(task: &mut Task, ns: u64) -> u64 {
    if ns == NEVER {
        return NEVER;
    }
    task.note_use_of_time();
    let clock = task.clock();
    let monotonic_ns = clock.monotonic_ns(task.now_ns()).saturating_add(ns);
    clock.at_monotonic_ns(monotonic_ns)
}

/// Reads a relative timeout from the program, and returns the global simulated time at which it expires. A null pointer
/// means [`NEVER`].
pub fn deadline_from_timeout(task: &mut Task, timeout: Ptr<Timespec>) -> Result<u64> {
    Ok(deadline_after(task, timeout.load_optional()?.map_or(NEVER, Timespec::ns)))
}

/// Returns the global simulated time at which this machine's wall clock (if `is_wall`) or monotonic clock reads `ns`.
pub fn deadline_at(task: &mut Task, ns: u64, is_wall: bool) -> u64 {
    task.note_use_of_time();
    if is_wall { task.clock().at_wall_ns(ns) } else { task.clock().at_monotonic_ns(ns) }
}
