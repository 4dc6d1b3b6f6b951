//! Timers that send signals, or that a program reads from a descriptor.

use super::{
    schedule::{NEVER, Schedule, THREADS},
    signal::{FREE, Notice},
};
use crate::abi::{SI_KERNEL, SI_TIMER, SIGALRM};

/// The most timers at a time.
pub const ALARMS: usize = THREADS;

/// The signal of `alarm` and `setitimer`.
pub const ALARM: u32 = SIGALRM;

/// The use of a timer.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// `setitimer`, with the number of its clock, and `alarm`.
    Interval = 0,
    /// `timer_create`.
    Timer,
    /// `timerfd_create`.
    Descriptor,
}

/// A timer.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Alarm {
    /// The process, or [`FREE`].
    pub process: u32,
    /// The use.
    pub purpose: Use,
    /// The clock: for intervals, the number that `setitimer` takes.
    pub clock: u32,
    /// The signal, or zero if there is none.
    pub signal: u32,
    /// The slot of the thread that gets the signal, or [`FREE`].
    pub thread: u32,
    /// How often its time came without a signal, or since the last read.
    pub count: u32,
    /// The value that the signal carries.
    pub value: u64,
    /// The next time.
    pub at_ns: u64,
    /// The time between two signals, or zero.
    pub every_ns: u64,
}

impl Alarm {
    /// A free place.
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
    /// Adds a timer, which does not run yet.
    pub fn add_alarm(&mut self, alarm: Alarm) -> Option<usize> {
        let place = self.alarms.iter().position(|alarm| alarm.process == FREE)?;
        (self.alarms[place], self.alarms_used) = (alarm, self.alarms_used.max(place as u32 + 1));
        Some(place)
    }

    /// The timers that exist or existed.
    pub fn known_alarms(&mut self) -> &mut [Alarm] {
        &mut self.alarms[..self.alarms_used as usize]
    }

    /// The time until a timer's next signal, and its interval.
    pub fn alarm_left(&self, place: usize) -> [u64; 2] {
        let alarm = &self.alarms[place];
        let left_ns = if alarm.at_ns == NEVER { 0 } else { alarm.at_ns.saturating_sub(self.now_ns).max(1) };
        [left_ns, alarm.every_ns]
    }

    /// Sets a timer. Returns what it had left, and its interval.
    pub fn set_alarm(&mut self, place: usize, at_ns: u64, every_ns: u64) -> [u64; 2] {
        let before = self.alarm_left(place);
        let alarm = &mut self.alarms[place];
        (alarm.at_ns, alarm.every_ns, alarm.count) = (at_ns, every_ns, 0);
        self.alarm_ns = self.alarm_ns.min(at_ns);
        before
    }

    /// Lets all timers ring whose time has come.
    pub fn ring(&mut self) {
        if self.now_ns < self.alarm_ns {
            return;
        }
        for place in 0..self.alarms_used as usize {
            let alarm = &mut self.alarms[place];
            if alarm.process == FREE || alarm.at_ns > self.now_ns {
                continue;
            }
            let late_ns = self.now_ns - alarm.at_ns;
            let times = 1 + late_ns.checked_div(alarm.every_ns).unwrap_or(0);
            alarm.at_ns = if alarm.every_ns == 0 { NEVER } else { alarm.at_ns + times * alarm.every_ns };
            let Alarm { process, purpose, signal, thread, value, .. } = *alarm;
            alarm.count += times as u32;
            if purpose == Use::Descriptor {
                self.changed_on(self.processes[process as usize].host);
            } else if signal != 0 {
                let (code, details) =
                    if purpose == Use::Timer { (SI_TIMER, [place as u32, 0]) } else { (SI_KERNEL, [0; 2]) };
                self.notify(Notice { process, thread, signal, code, details, value });
            }
        }
        self.alarm_ns = self.known_alarms().iter().map(|alarm| alarm.at_ns).min().unwrap_or(NEVER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_rings_as_often_as_its_interval_has_passed() {
        let mut schedule = Box::new(Schedule::new(1, 0, false));
        schedule.add_thread(0);
        (schedule.processes[0].is_alive, schedule.now_ns) = (true, 100);
        let timer = Alarm { process: 0, purpose: Use::Descriptor, ..Alarm::NONE };
        let place = schedule.add_alarm(timer).expect("there is space");
        schedule.set_alarm(place, 150, 10);
        schedule.ring();
        assert_eq!((schedule.alarms[place].count, schedule.alarm_left(place)), (0, [50, 10]));
        schedule.now_ns = 175;
        schedule.ring();
        assert_eq!((schedule.alarms[place].count, schedule.alarm_left(place)), (3, [5, 10]));
    }
}
