//! Timers that send signals, and those with a descriptor.
//!
//! A `timerfd` is a real `eventfd`: reading it has the same result. The model counts how often its time
//! has come, and a process that has the descriptor writes the number into it before it looks.

use crate::{
    kernel::{
        signal::FREE,
        timer::{Alarm, Use},
    },
    prelude::*,
};

/// `struct itimerval` and `struct itimerspec`: the interval, and the time until the next signal.
type Micros = Ptr<[Timeval; 2]>;
type Nanos = Ptr<[Timespec; 2]>;

fn add(task: &mut Task, alarm: Alarm) -> Option<usize> {
    let process = task.schedule().process();
    task.schedule().add_alarm(Alarm { process, ..alarm })
}

/// The interval timer of this process with this clock.
fn interval(task: &mut Task, clock: u32) -> Result {
    let signal = match clock {
        ITIMER_REAL => SIGALRM,
        ITIMER_VIRTUAL => SIGVTALRM,
        ITIMER_PROF => SIGPROF,
        _ => return Err(EINVAL),
    };
    let process = task.schedule().process();
    let is_own = |alarm: &Alarm| alarm.process == process && alarm.purpose == Use::Interval && alarm.clock == clock;
    let found = task.schedule().known_alarms().iter().position(is_own);
    let found = found.or_else(|| add(task, Alarm { clock, signal, ..Alarm::NONE }));
    Ok(found.unwrap_or_else(|| turn::full(task, Table::Timers)))
}

/// Sets an interval timer, or stops it if the time is zero. Returns what it had left, and its interval.
fn set_interval(task: &mut Task, clock: u32, after_ns: u64, every_ns: u64) -> Result<[u64; 2]> {
    let (place, at_ns) = (interval(task, clock)?, if after_ns == 0 { NEVER } else { waits::after(task, after_ns) });
    Ok(task.schedule().set_alarm(place, at_ns, every_ns))
}

pub fn alarm(task: &mut Task, seconds: u32) -> Result<u64> {
    Ok(set_interval(task, ITIMER_REAL, u64::from(seconds) * SECOND_NS, 0)?[0].div_ceil(SECOND_NS))
}

pub fn setitimer(task: &mut Task, clock: u32, new: Micros, old: Micros) -> Result<()> {
    let [every, after] = new.load_optional()?.unwrap_or(Plain::ZERO).map(|time| time.timespec().checked_ns());
    let [left_ns, every_ns] = set_interval(task, clock, after?, every?)?;
    old.store_optional([every_ns, left_ns].map(Timeval::of))
}

pub fn getitimer(task: &mut Task, clock: u32, out: Micros) -> Result<()> {
    let place = interval(task, clock)?;
    let [left_ns, every_ns] = task.schedule().alarm_left(place);
    out.store([every_ns, left_ns].map(Timeval::of))
}

pub fn timer_create(task: &mut Task, clock: u32, event: Ptr<Sigevent>, out: Ptr<u32>) -> Result<()> {
    let usual = Sigevent { sigev_signo: SIGALRM, sigev_notify: SIGEV_SIGNAL, ..Plain::ZERO };
    let (wanted, schedule) = (event.load_optional()?.unwrap_or(usual), task.schedule());
    let (signal, thread) = match wanted.sigev_notify {
        SIGEV_NONE => (0, FREE),
        _ if !(1..=_NSIG).contains(&wanted.sigev_signo) => return Err(EINVAL),
        SIGEV_SIGNAL => (wanted.sigev_signo, FREE),
        SIGEV_THREAD_ID => {
            let mut threads = schedule.threads[..schedule.threads_used as usize].iter();
            let meant = (wanted.sigev_notify_thread_id, schedule.process());
            (wanted.sigev_signo, threads.position(|thread| (thread.tid, thread.process) == meant).ok_or(EINVAL)? as u32)
        }
        _ => return Err(EINVAL),
    };
    let place = add(task, Alarm { purpose: Use::Timer, clock, signal, thread, ..Alarm::NONE }).ok_or(EAGAIN)?;
    task.schedule().alarms[place].value = if event.is_null() { place as u64 } else { wanted.sigev_value };
    out.store(place as u32)
}

/// The place of the timer that `timer_create` gave this number.
fn own(task: &mut Task, timer: u32) -> Result {
    let process = task.schedule().process();
    let alarm = task.schedule().alarms.get(timer as usize);
    alarm.filter(|alarm| alarm.process == process && alarm.purpose == Use::Timer).map(|_| timer as usize).ok_or(EINVAL)
}

fn set(task: &mut Task, place: usize, is_absolute: bool, new: Nanos, old: Nanos) -> Result<()> {
    let [every, at] = new.load()?.map(Timespec::checked_ns);
    let is_wall = matches!(task.schedule().alarms[place].clock, CLOCK_REALTIME | CLOCK_REALTIME_ALARM);
    let at_ns = match at? {
        0 => NEVER,
        ns if is_absolute => waits::at(task, ns, is_wall).max(1),
        ns => waits::after(task, ns),
    };
    let [left_ns, every_ns] = task.schedule().set_alarm(place, at_ns, every?);
    old.store_optional([every_ns, left_ns].map(Timespec::of))
}

fn get(task: &mut Task, place: usize, out: Nanos) -> Result<()> {
    let [left_ns, every_ns] = task.schedule().alarm_left(place);
    out.store([every_ns, left_ns].map(Timespec::of))
}

pub fn timer_settime(task: &mut Task, timer: u32, flags: Flags<TIMER_ABSTIME>, new: Nanos, old: Nanos) -> Result<()> {
    own(task, timer).and_then(|place| set(task, place, flags.0 != 0, new, old))
}

pub fn timer_gettime(task: &mut Task, timer: u32, out: Nanos) -> Result<()> {
    own(task, timer).and_then(|place| get(task, place, out))
}

pub fn timer_getoverrun(task: &mut Task, timer: u32) -> Result<u32> {
    own(task, timer).map(|place| task.schedule().alarms[place].count.saturating_sub(1))
}

pub fn timer_delete(task: &mut Task, timer: u32) -> Result<()> {
    own(task, timer).map(|place| task.schedule().alarms[place] = Alarm::NONE)
}

pub fn timerfd_create(task: &mut Task, clock: u32, flags: Flags<{ TFD_CLOEXEC | TFD_NONBLOCK }>) -> Result {
    if ![CLOCK_REALTIME, CLOCK_MONOTONIC, CLOCK_BOOTTIME, CLOCK_REALTIME_ALARM, CLOCK_BOOTTIME_ALARM].contains(&clock) {
        return Err(EINVAL);
    }
    let fd = real::eventfd2(0, flags.0)?;
    let place = add(task, Alarm { purpose: Use::Descriptor, clock, ..Alarm::NONE });
    let Some(place) = place.filter(|_| fd < DESCRIPTORS) else { turn::full(task, Table::Timers) };
    (task.local.has_timers, task.local.timers[fd]) = (true, place as u16 + 1);
    Ok(fd)
}

/// The place of a descriptor's timer.
fn behind(task: &Task, fd: Fd) -> Result {
    let place = task.local.timers.get(fd.index()).and_then(|timer| timer.checked_sub(1));
    place.map(usize::from).ok_or_else(|| real::status(fd).err().unwrap_or(EINVAL))
}

type Settings = Flags<{ TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET }>;

pub fn timerfd_settime(task: &mut Task, fd: Fd, flags: Settings, new: Nanos, old: Nanos) -> Result<()> {
    set(task, behind(task, fd)?, flags.0 & TFD_TIMER_ABSTIME != 0, new, old)?;
    // Expirations that the program has not read are forgotten.
    if real::poll(fd, POLLIN, 0) == Ok(1) {
        let _ = real::read(fd, &mut [0; 8]);
    }
    Ok(())
}

pub fn timerfd_gettime(task: &mut Task, fd: Fd, out: Nanos) -> Result<()> {
    get(task, behind(task, fd)?, out)
}

/// Writes into each descriptor how often its time has come.
pub fn fill_descriptors(task: &mut Task) {
    if !task.local.has_timers {
        return;
    }
    for (timer, alarm) in (1..).zip(task.kernel.schedule.known_alarms()) {
        if alarm.purpose == Use::Descriptor
            && alarm.process != FREE
            && alarm.count != 0
            && let Some(fd) = task.local.timers.iter().position(|known| *known == timer)
        {
            real::write(real::descriptor(fd), u64::from(core::mem::take(&mut alarm.count)).bytes());
        }
    }
}

/// A descriptor gets another meaning: that of `from`, or none.
pub fn replace(task: &mut Task, fd: Fd, from: Option<Fd>) {
    if !task.local.has_timers || !task.owns_memory() || fd.index() >= DESCRIPTORS {
        return;
    }
    let (timers, schedule) = (&mut task.local.timers, &mut task.kernel.schedule);
    let meaning = from.and_then(|from| timers.get(from.index()).copied()).unwrap_or(0);
    let before = core::mem::replace(&mut timers[fd.index()], meaning);
    if before != 0
        && !timers.contains(&before)
        && schedule.alarms[usize::from(before) - 1].process == schedule.process()
    {
        schedule.alarms[usize::from(before) - 1] = Alarm::NONE;
    }
}
