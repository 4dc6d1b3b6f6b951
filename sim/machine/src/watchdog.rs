//! Decides what to do about a thread that keeps running without making system calls.
//!
//! Such a thread may be computing, spinning while it waits for another thread, or stuck. The harness interrupts it at
//! growing intervals, so that the shim can check for a spin loop, and eventually gives up on it.
//!
//! The intervals are measured in the thread's own CPU time. On a busy host, a thread may not be scheduled for a long
//! time. It is then neither spinning nor stuck, and interrupting it would only waste time.

use std::time::Duration;

/// The default for the CPU time without a system call after which a thread counts as stuck.
pub const STUCK_CPU_TIME: Duration = Duration::from_secs(10);

/// If a thread uses no CPU time for this much real time, it counts as blocked for ever in a real system call.
const BLOCKED_REAL_TIME: Duration = Duration::from_secs(60);

/// The next thing for the harness to do about a thread that makes no system calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Let the thread run on.
    Wait,
    /// Interrupt the thread, so that the shim checks whether it is spinning.
    Interrupt,
    /// Stop waiting, because the thread has computed or been blocked for too long.
    GiveUp { is_computing: bool },
}

/// Times one period in which the running thread makes no system calls, and says when to interrupt it or give up.
pub struct Watchdog {
    /// The process's CPU time when the period began.
    start_cpu_time: Duration,
    /// The process's CPU time at the last poll.
    last_cpu_time: Duration,
    /// The CPU time between two interrupts. It doubles each time, so that a long computation is rarely disturbed.
    interval: Duration,
    /// The process's CPU time at which the next interrupt is due.
    interrupt_at: Duration,
    /// The real time for which the process's CPU time has not advanced.
    blocked_for: Duration,
}

impl Watchdog {
    /// Starts a period in a process that has used `cpu_time` so far. The first interrupt is due `interval` later.
    pub fn new(cpu_time: Duration, interval: Duration) -> Self {
        Self {
            start_cpu_time: cpu_time,
            last_cpu_time: cpu_time,
            interval,
            interrupt_at: cpu_time + interval,
            blocked_for: Duration::ZERO,
        }
    }

    /// Postpones the first interrupt by `grace`.
    pub fn with_grace(self, grace: Duration) -> Self {
        Self { interrupt_at: self.interrupt_at + grace, ..self }
    }

    /// The real time for which the harness should sleep before it calls [`Watchdog::poll`].
    pub fn sleep_time(&self) -> Duration {
        self.interrupt_at.saturating_sub(self.last_cpu_time).max(self.interval / 4)
    }

    /// Decides what to do, after the harness has slept for [`Watchdog::sleep_time`] without seeing a system call.
    /// `cpu_time` is the process's current CPU time, and `stuck_cpu_time` is how much the period may use.
    pub fn poll(&mut self, cpu_time: Duration, stuck_cpu_time: Duration) -> Action {
        if cpu_time == self.last_cpu_time {
            self.blocked_for += self.sleep_time();
        } else {
            self.blocked_for = Duration::ZERO;
        }
        self.last_cpu_time = cpu_time;

        let is_computing = cpu_time.saturating_sub(self.start_cpu_time) > stuck_cpu_time;
        if is_computing || self.blocked_for > BLOCKED_REAL_TIME {
            return Action::GiveUp { is_computing };
        }
        if cpu_time < self.interrupt_at {
            return Action::Wait;
        }
        self.interval *= 2;
        self.interrupt_at = cpu_time + self.interval;
        Action::Interrupt
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Watches a thread that gets `cpu_percent` of a CPU and never makes a system call. Returns the number of
    /// interrupts, and the real time until the watchdog gives up.
    fn run_until_give_up(cpu_percent: u32) -> (usize, Duration) {
        let mut watchdog = Watchdog::new(Duration::ZERO, Duration::from_millis(8));
        let mut real_time = Duration::ZERO;
        let mut interrupts = 0;
        loop {
            real_time += watchdog.sleep_time();
            match watchdog.poll(real_time * cpu_percent / 100, STUCK_CPU_TIME) {
                Action::Wait => {}
                Action::Interrupt => interrupts += 1,
                Action::GiveUp { .. } => return (interrupts, real_time),
            }
        }
    }

    #[test]
    fn a_busy_host_changes_neither_the_interrupts_nor_the_allowed_cpu_time() {
        let (idle_interrupts, _) = run_until_give_up(100);
        let (busy_interrupts, real_time) = run_until_give_up(1);
        assert_eq!(idle_interrupts, busy_interrupts);
        assert!(real_time >= 100 * STUCK_CPU_TIME);
    }

    #[test]
    fn a_thread_that_never_runs_is_not_interrupted_but_ends_the_run() {
        let (interrupts, real_time) = run_until_give_up(0);
        assert_eq!(interrupts, 0);
        assert!(real_time > BLOCKED_REAL_TIME);
    }
}
