//! Lets a call wait in the model. A real call must never wait, because no other thread has the turn then.

use crate::{
    busy,
    calls::{net, timers},
    deadlines,
    kernel::{
        pace::HELD,
        schedule::{Key, Wait, WaitKind},
    },
    prelude::*,
};

const CHANGE: Wait = Wait { kind: WaitKind::Change, bits: 0, key: Key::NONE };
pub const TIME: Wait = Wait { kind: WaitKind::Time, ..CHANGE };

/// Whether a call goes on after a signal whose handler asks for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Signals {
    /// It does.
    Restart,
    /// It fails with EINTR.
    End,
}

impl Signals {
    /// The manual: calls with a limit of time do not go on.
    pub fn with_limit(until_ns: u64) -> Self {
        if until_ns == NEVER { Self::Restart } else { Self::End }
    }
}

/// Waits. If a signal came, lets it arrive. Returns `Ok` if there is a reason to look again.
pub fn wait(task: &mut Task, wait: Wait, until_ns: u64, signals: Signals) -> Result<()> {
    let arrive = if signals == Signals::Restart { delivery::deliver_before_restart } else { delivery::deliver };
    let deliver = |task: &mut Task| match arrive(task) {
        Some(restarts) if !restarts || signals == Signals::End => Err(EINTR),
        _ => Ok(()),
    };
    // The mask that lasts as long as the call may let a signal through.
    deliver(task)?;
    busy::notice_wait(task, until_ns);
    frames::running(task).hurries = false;
    if signals == Signals::End {
        deadlines::notice_wait(task, until_ns);
    }
    task.schedule().wait(wait, until_ns);
    turn::pass(task);
    match (task.thread().interrupted, task.thread().timed_out) {
        (true, _) => deliver(task),
        (_, true) => Err(ETIMEDOUT),
        _ => Ok(()),
    }
}

/// Waits until a time, or until a step ends the hold. No signal interrupts that.
pub fn in_hold(task: &mut Task, until_ns: u64) {
    let releases = task.kernel.releases();
    while task.now_ns() < until_ns && task.kernel.releases() == releases {
        task.schedule().wait(HELD, until_ns);
        turn::pass(task);
    }
}

/// Waits until a time, as for a disk. No signal interrupts that.
pub fn until(task: &mut Task, until_ns: u64) {
    while task.now_ns() < until_ns {
        task.schedule().wait(TIME, until_ns);
        turn::pass(task);
    }
}

/// Waits until something changes. Fails with `EAGAIN` if the time is over first.
pub fn change(task: &mut Task, until_ns: u64, signals: Signals) -> Result<()> {
    change_of(task, Key::NONE, until_ns, signals)
}

/// The same for one socket, if the key names one. Other changes then cost the thread nothing.
pub fn change_of(task: &mut Task, key: Key, until_ns: u64, signals: Signals) -> Result<()> {
    let result = wait(task, Wait { key, ..CHANGE }, until_ns, signals);
    // Signals and timers may make a descriptor ready.
    prepare(task);
    result.map_err(|error| if error == ETIMEDOUT { EAGAIN } else { error })
}

/// Makes descriptors ready whose signal or time has come.
pub fn prepare(task: &mut Task) {
    task.schedule().ring();
    delivery::adopt(task, !FAULTS);
    timers::fill_descriptors(task);
}

/// Waits until a descriptor is ready for `POLLIN` or `POLLOUT`, unless it belongs to a file or does not block.
pub fn until_ready(task: &mut Task, fd: Fd, event: u16, until_ns: u64) -> Result<()> {
    // The real call fails at once if the descriptor is only for the other direction.
    let other_direction = if event == POLLIN { O_WRONLY } else { O_RDONLY };
    let waits = |flags| flags & O_NONBLOCK == 0 && flags & O_ACCMODE != other_direction;
    while real::poll(fd, event, 0) == Ok(0) && real::status(fd).is_ok_and(waits) {
        let key = net::key(task, fd);
        change_of(task, key, until_ns, Signals::with_limit(until_ns))?;
    }
    Ok(())
}

/// Repeats a call that does not block, while its result is one of `busy` and the time is not over.
pub fn retry(
    task: &mut Task,
    limits: (u64, Signals),
    busy: &[Result],
    attempt: impl FnMut(&mut Task) -> Result,
) -> Result {
    retry_for(task, Key::NONE, limits, busy, attempt)
}

/// The same with the key of [`change_of`].
pub fn retry_for(
    task: &mut Task,
    key: Key,
    (until_ns, signals): (u64, Signals),
    busy: &[Result],
    mut attempt: impl FnMut(&mut Task) -> Result,
) -> Result {
    loop {
        let result = attempt(task);
        if !busy.contains(&result) {
            return result;
        }
        match change_of(task, key, until_ns, signals) {
            Err(EAGAIN) => return attempt(task),
            other => other?,
        }
    }
}

/// The limits of [`retry`] for a call that waits for ever.
pub const FOR_EVER: (u64, Signals) = (NEVER, Signals::Restart);

/// The simulated time after some nanoseconds of the host's clock, which may be fast or slow.
pub fn after(task: &Task, ns: u64) -> u64 {
    let clock = task.clock();
    if ns == NEVER { NEVER } else { clock.at_monotonic_ns(clock.monotonic_ns(task.now_ns()).saturating_add(ns)) }
}

/// The end of a wait that lasts as long as the program says, or for ever.
pub fn after_timeout(task: &Task, timeout: Ptr<Timespec>) -> Result<u64> {
    Ok(after(task, timeout.load_optional()?.map_or(NEVER, Timespec::ns)))
}

/// The simulated time at which the monotonic clock, or the one on the wall, shows a time.
pub fn at(task: &Task, ns: u64, is_wall: bool) -> u64 {
    if is_wall { task.clock().at_wall_ns(ns) } else { task.clock().at_monotonic_ns(ns) }
}
