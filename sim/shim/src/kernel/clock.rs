//! The clock of a host. It can run a little too fast or too slow, and steps of a plan can set it.

use super::EPOCH_NS;
use crate::abi::SECOND_NS;

const MILLION: i128 = 1_000_000;

/// A clock. All zeroes are one that is always right.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// How much faster it runs than the simulated time, in millionths. It may be negative.
    drift_ppm: i64,
    /// The simulated time at which the drift was set, and the monotonic clock then.
    since_ns: u64,
    monotonic_then_ns: u64,
    /// The difference of the clock on the wall.
    offset_ns: i64,
    /// The time that the monotonic clock has lost by new starts of the host.
    booted_ns: u64,
}

impl Clock {
    /// The monotonic clock, which never goes back while the host runs.
    pub fn monotonic_ns(&self, now_ns: u64) -> u64 {
        if self.drift_ppm == 0 {
            return now_ns - self.since_ns + self.monotonic_then_ns;
        }
        let passed_ns = i128::from(now_ns - self.since_ns);
        self.monotonic_then_ns + (passed_ns * (MILLION + i128::from(self.drift_ppm)) / MILLION) as u64
    }

    /// The simulated time at which the monotonic clock shows this time.
    pub fn at_monotonic_ns(&self, monotonic_ns: u64) -> u64 {
        let to_pass_ns = monotonic_ns.saturating_sub(self.monotonic_then_ns);
        if self.drift_ppm == 0 || monotonic_ns == u64::MAX {
            return self.since_ns.saturating_add(to_pass_ns);
        }
        let divisor = MILLION + i128::from(self.drift_ppm);
        let ns = (i128::from(to_pass_ns) * MILLION + divisor - 1) / divisor;
        self.since_ns.saturating_add(u64::try_from(ns).unwrap_or(u64::MAX))
    }

    /// The clock on the wall.
    pub fn wall_ns(&self, now_ns: u64) -> u64 {
        self.boot_time_ns().saturating_add(self.monotonic_ns(now_ns))
    }

    /// The simulated time at which the clock on the wall shows this time, unless it is set before.
    pub fn at_wall_ns(&self, wall_ns: u64) -> u64 {
        self.at_monotonic_ns(wall_ns.saturating_sub(self.boot_time_ns()))
    }

    /// The time on the wall at which the monotonic clock showed zero.
    pub fn boot_time_ns(&self) -> u64 {
        (EPOCH_NS + self.booted_ns).saturating_add_signed(self.offset_ns)
    }

    /// The host starts again. The monotonic clock begins as at its first start, and the clock on the wall goes on.
    pub fn boot(&mut self, now_ns: u64) {
        let before_ns = self.monotonic_ns(now_ns);
        (self.monotonic_then_ns, self.since_ns) = (before_ns.min(SECOND_NS), now_ns);
        self.booted_ns += before_ns - self.monotonic_then_ns;
    }

    /// Sets the difference of the clock on the wall.
    pub fn set_offset(&mut self, offset_ns: i64) {
        self.offset_ns = offset_ns;
    }

    /// Sets the clock on the wall forward or back.
    pub fn step(&mut self, by_ns: i64) {
        self.offset_ns = self.offset_ns.saturating_add(by_ns);
    }

    /// Makes both clocks run faster or slower from now on.
    pub fn set_drift(&mut self, drift_ppm: i64, now_ns: u64) {
        (self.monotonic_then_ns, self.since_ns) = (self.monotonic_ns(now_ns), now_ns);
        self.drift_ppm = drift_ppm.clamp(-900_000, 900_000);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_start_changes_only_the_monotonic_clock() {
        let mut clock = Clock::default();
        clock.boot(10 * SECOND_NS);
        assert_eq!(clock.monotonic_ns(12 * SECOND_NS), 3 * SECOND_NS);
        assert_eq!(clock.wall_ns(12 * SECOND_NS), EPOCH_NS + 12 * SECOND_NS);
        assert_eq!(clock.at_wall_ns(EPOCH_NS + 12 * SECOND_NS), 12 * SECOND_NS);
    }

    #[test]
    fn a_new_clock_is_right() {
        let clock = Clock::default();
        assert_eq!((clock.monotonic_ns(5), clock.wall_ns(5)), (5, EPOCH_NS + 5));
        assert_eq!((clock.at_monotonic_ns(5), clock.at_wall_ns(EPOCH_NS + 5)), (5, 5));
    }

    #[test]
    fn steps_change_only_the_clock_on_the_wall() {
        let mut clock = Clock::default();
        clock.step(-3 * SECOND_NS as i64);
        assert_eq!(clock.wall_ns(10 * SECOND_NS), EPOCH_NS + 7 * SECOND_NS);
        assert_eq!(clock.monotonic_ns(10 * SECOND_NS), 10 * SECOND_NS);
        assert_eq!(clock.at_wall_ns(EPOCH_NS + 7 * SECOND_NS), 10 * SECOND_NS);
    }

    #[test]
    fn the_monotonic_clock_never_goes_back() {
        let mut clock = Clock::default();
        let mut last = 0;
        for (round, drift_ppm) in [500, -900_000, 0, 900_000, -20].into_iter().enumerate() {
            let now_ns = (round as u64 + 1) * SECOND_NS;
            clock.set_drift(drift_ppm, now_ns);
            for later_ns in [0, 1, 7, SECOND_NS / 3, SECOND_NS] {
                let shown_ns = clock.monotonic_ns(now_ns + later_ns);
                assert!(shown_ns >= last);
                assert!(clock.monotonic_ns(clock.at_monotonic_ns(shown_ns)) >= shown_ns, "a wait never ends early");
                last = shown_ns;
            }
        }
    }
}
