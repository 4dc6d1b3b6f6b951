//! Interval timers (`alarm`, `setitimer`), POSIX timers (`timer_create`) and timer descriptors (`timerfd_create`).
//!
//! All three kinds are entries in the model's timer table, and run on simulated time.
//!
//! A `timerfd` is really an `eventfd`, which reads the same way. The model counts the expirations. A process that has
//! the descriptor adds that count to the `eventfd` before each system call, and after each wait.

use crate::{
    kernel::{
        signal::FREE,
        timer::{Alarm, Use},
    },
    prelude::*,
};

/// A pointer to the program's `struct itimerval`: the interval, followed by the time until the next expiration.
type ItimervalPtr = Ptr<[Timeval; 2]>;

/// A pointer to the program's `struct itimerspec`: the interval, followed by the time of the next expiration.
type ItimerspecPtr = Ptr<[Timespec; 2]>;

/// Adds a timer that belongs to the calling process to the model, and returns its slot, or `None` if the table is full.
fn add_timer(task: &mut Task, timer: Alarm) -> Option<usize> {
    let process = task.schedule().process();
    task.schedule().add_alarm(Alarm { process, ..timer })
}

/// Returns the slot of this process's interval timer of the kind `which`, such as `ITIMER_REAL`. The timer is created
/// on first use.
fn interval_timer_slot(task: &mut Task, which: u32) -> Result {
    let signal = match which {
        ITIMER_REAL => SIGALRM,
        ITIMER_VIRTUAL => SIGVTALRM,
        ITIMER_PROF => SIGPROF,
        _ => return Err(EINVAL),
    };
    let process = task.schedule().process();
    let is_match = |timer: &Alarm| timer.process == process && timer.purpose == Use::Interval && timer.clock == which;
    if let Some(slot) = task.schedule().known_alarms().iter().position(is_match) {
        return Ok(slot);
    }
    let Some(slot) = add_timer(task, Alarm { clock: which, signal, ..Alarm::NONE }) else {
        turn::table_full(task, Table::Timers)
    };
    Ok(slot)
}

/// Arms the interval timer `which` to expire after `delay_ns` and then every `interval_ns`, or disarms it if `delay_ns`
/// is zero. Returns the old setting, as the remaining time and the interval in nanoseconds.
fn set_interval_timer(task: &mut Task, which: u32, delay_ns: u64, interval_ns: u64) -> Result<[u64; 2]> {
    let slot = interval_timer_slot(task, which)?;
    let expires_ns = if delay_ns == 0 { NEVER } else { waits::deadline_after(task, delay_ns) };
    Ok(task.schedule().set_alarm(slot, expires_ns, interval_ns))
}

/// Schedules `SIGALRM` after `seconds` of simulated time, or cancels it if that is zero. Returns the seconds that the
/// previous alarm had left.
pub fn alarm(task: &mut Task, seconds: u32) -> Result<u64> {
    let [remaining_ns, _] = set_interval_timer(task, ITIMER_REAL, u64::from(seconds) * SECOND_NS, 0)?;
    Ok(remaining_ns.div_ceil(SECOND_NS))
}

/// Arms or disarms one of the process's interval timers. Even the CPU-time timers count all simulated time.
pub fn setitimer(task: &mut Task, which: u32, new: ItimervalPtr, old: ItimervalPtr) -> Result<()> {
    let [interval, delay] = new.load_optional()?.unwrap_or(Plain::ZERO);
    let delay_ns = delay.timespec().checked_ns()?;
    let interval_ns = interval.timespec().checked_ns()?;
    let [old_remaining_ns, old_interval_ns] = set_interval_timer(task, which, delay_ns, interval_ns)?;
    old.store_optional([old_interval_ns, old_remaining_ns].map(Timeval::from_ns))
}

pub fn getitimer(task: &mut Task, which: u32, out: ItimervalPtr) -> Result<()> {
    let slot = interval_timer_slot(task, which)?;
    let [remaining_ns, interval_ns] = task.schedule().alarm_left(slot);
    out.store([interval_ns, remaining_ns].map(Timeval::from_ns))
}

/// Creates a POSIX timer. The id that the program gets is the timer's slot in the model.
pub fn timer_create(task: &mut Task, clock: u32, event: Ptr<Sigevent>, out: Ptr<u32>) -> Result<()> {
    let default_event = Sigevent { sigev_signo: SIGALRM, sigev_notify: SIGEV_SIGNAL, ..Plain::ZERO };
    let request = event.load_optional()?.unwrap_or(default_event);

    let (signal, thread) = match request.sigev_notify {
        SIGEV_NONE => (0, FREE),
        _ if !(1..=_NSIG).contains(&request.sigev_signo) => return Err(EINVAL),
        SIGEV_SIGNAL => (request.sigev_signo, FREE),
        SIGEV_THREAD_ID => {
            let schedule = task.schedule();
            let process = schedule.process();
            let thread_slot = schedule.threads[..schedule.threads_used as usize]
                .iter()
                .position(|thread| thread.tid == request.sigev_notify_thread_id && thread.process == process)
                .ok_or(EINVAL)?;
            (request.sigev_signo, thread_slot as u32)
        }
        _ => return Err(EINVAL),
    };

    let slot = add_timer(task, Alarm { purpose: Use::Timer, clock, signal, thread, ..Alarm::NONE }).ok_or(EAGAIN)?;
    // By default, the signal carries the timer's id.
    task.schedule().alarms[slot].value = if event.is_null() { slot as u64 } else { request.sigev_value };
    out.store(slot as u32)
}

/// Returns the slot of the POSIX timer `id`. Fails with `EINVAL` unless this process created it with `timer_create`.
fn posix_timer_slot(task: &mut Task, id: u32) -> Result {
    let process = task.schedule().process();
    match task.schedule().alarms.get(id as usize) {
        Some(timer) if timer.process == process && timer.purpose == Use::Timer => Ok(id as usize),
        _ => Err(EINVAL),
    }
}

/// Arms or disarms the POSIX timer or `timerfd` in `slot` according to `new`, and writes its old setting to `old`.
fn set_timer(task: &mut Task, slot: usize, is_absolute: bool, new: ItimerspecPtr, old: ItimerspecPtr) -> Result<()> {
    let [interval, expiration] = new.load()?;
    let is_wall_clock = matches!(task.schedule().alarms[slot].clock, CLOCK_REALTIME | CLOCK_REALTIME_ALARM);
    let expires_ns = match expiration.checked_ns()? {
        0 => NEVER,
        ns if is_absolute => waits::deadline_at(task, ns, is_wall_clock).max(1),
        ns => waits::deadline_after(task, ns),
    };
    let [old_remaining_ns, old_interval_ns] = task.schedule().set_alarm(slot, expires_ns, interval.checked_ns()?);
    old.store_optional([old_interval_ns, old_remaining_ns].map(Timespec::from_ns))
}

/// Writes the interval and the remaining time of the POSIX timer or `timerfd` in `slot` to `out`.
fn get_timer(task: &mut Task, slot: usize, out: ItimerspecPtr) -> Result<()> {
    let [remaining_ns, interval_ns] = task.schedule().alarm_left(slot);
    out.store([interval_ns, remaining_ns].map(Timespec::from_ns))
}

pub fn timer_settime(
    task: &mut Task,
    id: u32,
    Flags(flags): Flags<TIMER_ABSTIME>,
    new: ItimerspecPtr,
    old: ItimerspecPtr,
) -> Result<()> {
    let slot = posix_timer_slot(task, id)?;
    set_timer(task, slot, flags & TIMER_ABSTIME != 0, new, old)
}

pub fn timer_gettime(task: &mut Task, id: u32, out: ItimerspecPtr) -> Result<()> {
    let slot = posix_timer_slot(task, id)?;
    get_timer(task, slot, out)
}

/// Returns how often a POSIX timer expired again while its last delivered signal was pending.
pub fn timer_getoverrun(task: &mut Task, id: u32) -> Result<u32> {
    let slot = posix_timer_slot(task, id)?;
    Ok(task.schedule().timer_overruns[slot])
}

pub fn timer_delete(task: &mut Task, id: u32) -> Result<()> {
    let slot = posix_timer_slot(task, id)?;
    task.schedule().alarms[slot] = Alarm::NONE;
    Ok(())
}

/// Creates a timer in the model, and a real `eventfd` that stands in for its descriptor.
pub fn timerfd_create(task: &mut Task, clock: u32, Flags(flags): Flags<{ TFD_CLOEXEC | TFD_NONBLOCK }>) -> Result {
    if ![CLOCK_REALTIME, CLOCK_MONOTONIC, CLOCK_BOOTTIME, CLOCK_REALTIME_ALARM, CLOCK_BOOTTIME_ALARM].contains(&clock) {
        return Err(EINVAL);
    }
    let fd = real::eventfd2(0, flags)?;
    let slot = add_timer(task, Alarm { purpose: Use::Descriptor, clock, ..Alarm::NONE });
    let Some(slot) = slot else { turn::table_full(task, Table::Timers) };
    if fd >= DESCRIPTORS {
        turn::table_full(task, Table::Timers);
    }
    task.local.has_timers = true;
    // This table stores the slot plus one, because zero means "no timer".
    task.local.timer_slots[fd] = slot as u16 + 1;
    Ok(fd)
}

/// Returns the slot of the timer behind a `timerfd`. Fails with `EBADF` if `fd` is not open, and with `EINVAL` if it is
/// another kind of descriptor.
fn timerfd_slot(task: &Task, fd: Fd) -> Result {
    if let Some(slot) = task.local.timer_slots.get(fd.index()).and_then(|entry| entry.checked_sub(1)) {
        return Ok(slot.into());
    }
    real::status_flags(fd)?;
    Err(EINVAL)
}

/// Whether `fd` is a `timerfd`, which is never writable, although its real `eventfd` is.
pub fn is_unwritable(task: &Task, fd: Fd) -> bool {
    task.local.has_timers
        && task.owns_memory()
        && task.local.timer_slots.get(fd.index()).is_some_and(|entry| *entry != 0)
}

/// Arms or disarms the simulated timer behind a `timerfd`, and discards its unread expirations.
pub fn timerfd_settime(
    task: &mut Task,
    fd: Fd,
    Flags(flags): Flags<{ TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET }>,
    new: ItimerspecPtr,
    old: ItimerspecPtr,
) -> Result<()> {
    set_timer(task, timerfd_slot(task, fd)?, flags & TFD_TIMER_ABSTIME != 0, new, old)?;
    // Discard the expirations that the program has not read yet.
    if real::poll(fd, POLLIN, 0) == Ok(1) {
        let _ = real::read(fd, &mut [0; 8]);
    }
    Ok(())
}

pub fn timerfd_gettime(task: &mut Task, fd: Fd, out: ItimerspecPtr) -> Result<()> {
    get_timer(task, timerfd_slot(task, fd)?, out)
}

/// Moves the new expirations of each of this process's `timerfd`s from the model into the real `eventfd` that stands in
/// for it, which makes the descriptor readable.
pub fn post_timerfd_expirations(task: &mut Task) {
    if !task.local.has_timers {
        return;
    }
    for (slot_plus_one, timer) in (1..).zip(task.kernel.schedule.known_alarms()) {
        if timer.purpose == Use::Descriptor
            && timer.process != FREE
            && timer.count != 0
            && let Some(fd) = task.local.timer_slots.iter().position(|entry| *entry == slot_plus_one)
        {
            let expirations = u64::from(core::mem::take(&mut timer.count));
            real::write(real::to_fd(fd), expirations.bytes());
        }
    }
}

/// Updates the process's table of `timerfd`s after `fd` became a duplicate of `source`, or was closed if that is
/// `None`.
///
/// If `fd` was the last descriptor of a timer that this process created, the timer is deleted.
pub fn rebind_descriptor(task: &mut Task, fd: Fd, source: Option<Fd>) {
    if !task.local.has_timers || !task.owns_memory() || fd.index() >= DESCRIPTORS {
        return;
    }
    // An entry is the timer's slot plus one, or zero for a descriptor without a timer.
    let entries = &mut task.local.timer_slots;
    let new_entry = source.and_then(|source| entries.get(source.index()).copied()).unwrap_or(0);
    let old_entry = core::mem::replace(&mut entries[fd.index()], new_entry);
    if old_entry == 0 || entries.contains(&old_entry) {
        return;
    }

    let schedule = &mut task.kernel.schedule;
    let slot = usize::from(old_entry) - 1;
    if schedule.alarms[slot].process == schedule.process() {
        schedule.alarms[slot] = Alarm::NONE;
    }
}
