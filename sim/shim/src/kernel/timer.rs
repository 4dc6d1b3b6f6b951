//! Timers in simulated time: `alarm` and `setitimer`, POSIX timers, and timerfds.
//!
//! All three kinds share one table, [`Schedule::alarms`]. When a timer expires, it sends a signal or, for a timerfd,
//! wakes the threads that may be waiting for the descriptor. The shim's `calls::timers` module implements the calls.

use super::{
    schedule::{NEVER, Schedule, THREADS},
    signal::{FREE, Notice, bit},
};
use crate::abi::{SI_KERNEL, SI_TIMER};

/// The maximum number of live timers on all machines.
pub const ALARMS: usize = THREADS;

/// The API through which a timer was created.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// `setitimer` or `alarm`. A process has at most one such timer for each `ITIMER_*` clock.
    Interval = 0,
    /// `timer_create`.
    Timer,
    /// `timerfd_create`.
    Descriptor,
}

/// A timer of a simulated process.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Alarm {
    /// The slot of the process that owns the timer, or [`FREE`] if this entry is unused.
    pub process: u32,
    /// The API through which the timer was created.
    pub purpose: Use,
    /// An `ITIMER_*` number for an interval timer, and a `CLOCK_*` number for the others.
    pub clock: u32,
    /// The signal that the timer sends, or zero for none.
    pub signal: u32,
    /// The slot of the thread that receives the signal, or [`FREE`] if it goes to the process.
    pub thread: u32,
    /// The number of expirations since the timer was set. For a timerfd, the shim resets it whenever it passes the
    /// count on to the descriptor. For a POSIX timer, it does so whenever it delivers the signal.
    pub count: u32,
    /// The `si_value` that the signal carries.
    pub value: u64,
    /// The simulated time of the next expiration, or [`NEVER`] if the timer is disarmed.
    pub at_ns: u64,
    /// The interval between expirations, or zero for a one-shot timer.
    pub every_ns: u64,
}

impl Alarm {
    /// An unused entry in the table of timers.
    pub const NONE: Self = Self {
        process: FREE,
        purpose: Use::Interval,
        clock: 0,
        signal: 0,
        thread: FREE,
        count: 0,
        value: 0,
        at_ns: NEVER,
        every_ns: 0,
    };
}

impl Schedule {
    /// Adds a disarmed timer, and returns its slot. Returns `None` if the table is full.
    pub fn add_alarm(&mut self, alarm: Alarm) -> Option<usize> {
        let slot = self.alarms.iter().position(|alarm| alarm.process == FREE)?;
        self.alarms[slot] = alarm;
        self.timer_overruns[slot] = 0;
        self.alarms_used = self.alarms_used.max(slot as u32 + 1);
        Some(slot)
    }

    /// Returns the part of the timer table that has ever been used. It can contain free entries.
    pub fn known_alarms(&mut self) -> &mut [Alarm] {
        &mut self.alarms[..self.alarms_used as usize]
    }

    /// Returns the nanoseconds until a timer's next expiration, followed by its interval. The first value is zero only
    /// if the timer is disarmed.
    pub fn alarm_left(&self, slot: usize) -> [u64; 2] {
        let alarm = &self.alarms[slot];
        let left_ns = if alarm.at_ns == NEVER { 0 } else { alarm.at_ns.saturating_sub(self.now_ns).max(1) };
        [left_ns, alarm.every_ns]
    }

    /// Arms a timer, or disarms it if `at_ns` is [`NEVER`]. Returns the remaining time and the interval of its previous
    /// setting, in nanoseconds.
    pub fn set_alarm(&mut self, slot: usize, at_ns: u64, every_ns: u64) -> [u64; 2] {
        let previous = self.alarm_left(slot);
        let alarm = &mut self.alarms[slot];
        alarm.at_ns = at_ns;
        alarm.every_ns = every_ns;
        alarm.count = 0;
        self.timer_overruns[slot] = 0;
        self.alarm_ns = self.alarm_ns.min(at_ns);
        previous
    }

    /// Notes that the running process takes the signal of its POSIX timer `id`, and returns the signal's `si_overrun`.
    pub(crate) fn take_overruns(&mut self, id: u32) -> u32 {
        let process = self.process();
        let is_own = |alarm: &&mut Alarm| alarm.process == process && alarm.purpose == Use::Timer;
        let Some(alarm) = self.alarms.get_mut(id as usize).filter(is_own) else { return 0 };
        let overruns = core::mem::take(&mut alarm.count).saturating_sub(1);
        self.timer_overruns[id as usize] = overruns;
        overruns
    }

    /// Returns whether the last signal of a POSIX timer is still pending. A timer never queues a second one.
    fn has_pending_signal(&self, slot: usize) -> bool {
        let Alarm { process, purpose, signal, thread, count, .. } = self.alarms[slot];
        let pending =
            self.threads.get(thread as usize).map_or(self.processes[process as usize].pending, |thread| thread.pending);
        purpose == Use::Timer && count > 0 && signal != 0 && pending & bit(signal) != 0
    }

    /// Fires all timers that are due.
    pub fn ring(&mut self) {
        if self.now_ns < self.alarm_ns {
            return;
        }
        for slot in 0..self.alarms_used as usize {
            let alarm = &self.alarms[slot];
            if alarm.process != FREE && alarm.at_ns <= self.now_ns {
                self.fire_timer(slot);
            }
        }
        self.alarm_ns = self.known_alarms().iter().map(|alarm| alarm.at_ns).min().unwrap_or(NEVER);
    }

    /// Handles a timer that is due: counts its expirations, and re-arms it if it is periodic. Then sends its signal
    /// once or, for a timerfd, wakes the threads that may be waiting for it.
    fn fire_timer(&mut self, slot: usize) {
        let is_overrun = self.has_pending_signal(slot);
        let alarm = &mut self.alarms[slot];
        let late_ns = self.now_ns - alarm.at_ns;
        let expirations = 1 + late_ns.checked_div(alarm.every_ns).unwrap_or(0);
        alarm.at_ns = if alarm.every_ns == 0 { NEVER } else { alarm.at_ns + expirations * alarm.every_ns };
        alarm.count += expirations as u32;

        let Alarm { process, purpose, signal, thread, value, .. } = *alarm;
        if purpose == Use::Descriptor {
            self.changed_on(self.processes[process as usize].host);
        } else if signal != 0 && !is_overrun {
            // The signal of a POSIX timer carries the timer's ID, which is its slot.
            let (code, details) =
                if purpose == Use::Timer { (SI_TIMER, [slot as u32, 0]) } else { (SI_KERNEL, [0; 2]) };
            self.notify(Notice { process, thread, signal, code, details, value });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_periodic_timer_counts_every_elapsed_interval() {
        let mut schedule = Box::new(Schedule::EMPTY);
        schedule.add_thread(0);
        schedule.processes[0].is_alive = true;
        schedule.now_ns = 100;
        let timer = Alarm { process: 0, purpose: Use::Descriptor, ..Alarm::NONE };
        let slot = schedule.add_alarm(timer).expect("there is space");
        schedule.set_alarm(slot, 150, 10);
        schedule.ring();
        assert_eq!((schedule.alarms[slot].count, schedule.alarm_left(slot)), (0, [50, 10]));
        schedule.now_ns = 175;
        schedule.ring();
        assert_eq!((schedule.alarms[slot].count, schedule.alarm_left(slot)), (3, [5, 10]));
    }
}
