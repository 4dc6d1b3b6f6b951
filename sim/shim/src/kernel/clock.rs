//! The clock of a simulated machine. It converts between the simulated time and the times that programs read.
//!
//! The simulated time is the same for the whole run. A machine's clock can drift from it, a plan step can set the wall
//! clock, and a reboot resets the monotonic clock.

use super::EPOCH_NS;
use crate::abi::SECOND_NS;

/// The denominator of clock rates and drifts, which are in parts per million.
const MILLION: i128 = 1_000_000;

/// The largest drift in either direction, in parts per million. It is below a million, so a clock always advances.
const DRIFT_PPM_MAX: i64 = 900_000;

/// The monotonic clock and the wall clock of one machine. When zeroed, both follow the simulated time exactly.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// How much faster the clock runs than the simulated time, in parts per million. Negative for a slow clock.
    drift_ppm: i64,
    /// The simulated time of the last reboot or change of drift. The drift applies from then on.
    since_ns: u64,
    /// The reading of the monotonic clock at the simulated time `since_ns`.
    monotonic_then_ns: u64,
    /// The amount by which the harness has set the wall clock forward or, if negative, back.
    offset_ns: i64,
    /// The total amount by which reboots have set the monotonic clock back. The wall clock adds this amount, so that a
    /// reboot does not affect it.
    booted_ns: u64,
}

impl Clock {
    /// Returns the monotonic clock's reading at the simulated time `now_ns`. Only a reboot sets that clock back.
    pub fn monotonic_ns(&self, now_ns: u64) -> u64 {
        let elapsed_ns = now_ns - self.since_ns;
        if self.drift_ppm == 0 {
            return self.monotonic_then_ns + elapsed_ns;
        }
        self.monotonic_then_ns + (i128::from(elapsed_ns) * self.rate_ppm() / MILLION) as u64
    }

    /// Returns the simulated time at which the monotonic clock reaches `monotonic_ns`. The result is rounded up, so
    /// that a wait never ends early.
    pub fn at_monotonic_ns(&self, monotonic_ns: u64) -> u64 {
        let clock_elapsed_ns = monotonic_ns.saturating_sub(self.monotonic_then_ns);
        if self.drift_ppm == 0 || monotonic_ns == u64::MAX {
            return self.since_ns.saturating_add(clock_elapsed_ns);
        }
        let rate_ppm = self.rate_ppm();
        let elapsed_ns = (i128::from(clock_elapsed_ns) * MILLION + rate_ppm - 1) / rate_ppm;
        self.since_ns.saturating_add(u64::try_from(elapsed_ns).unwrap_or(u64::MAX))
    }

    /// Returns how many nanoseconds the clock advances in a million simulated nanoseconds.
    fn rate_ppm(&self) -> i128 {
        MILLION + i128::from(self.drift_ppm)
    }

    /// Returns the wall clock's reading at the simulated time `now_ns`.
    pub fn wall_ns(&self, now_ns: u64) -> u64 {
        self.boot_time_ns().saturating_add(self.monotonic_ns(now_ns))
    }

    /// Returns the simulated time at which the wall clock reaches `wall_ns`, unless it is adjusted before then.
    pub fn at_wall_ns(&self, wall_ns: u64) -> u64 {
        self.at_monotonic_ns(wall_ns.saturating_sub(self.boot_time_ns()))
    }

    /// Returns the wall-clock time that corresponds to zero on the monotonic clock.
    pub fn boot_time_ns(&self) -> u64 {
        (EPOCH_NS + self.booted_ns).saturating_add_signed(self.offset_ns)
    }

    /// Handles a reboot. The monotonic clock restarts at one second, as at the first boot. The wall clock carries on.
    pub fn boot(&mut self, now_ns: u64) {
        let before_ns = self.monotonic_ns(now_ns);
        self.since_ns = now_ns;
        self.monotonic_then_ns = before_ns.min(SECOND_NS);
        self.booted_ns += before_ns - self.monotonic_then_ns;
    }

    /// Sets the wall clock's offset, replacing any earlier offset and steps.
    pub fn set_offset(&mut self, offset_ns: i64) {
        self.offset_ns = offset_ns;
    }

    /// Moves the wall clock forward or, if `by_ns` is negative, back.
    pub fn step(&mut self, by_ns: i64) {
        self.offset_ns = self.offset_ns.saturating_add(by_ns);
    }

    /// Makes both clocks run faster or slower than the simulated time from now on, by at most 90%.
    pub fn set_drift(&mut self, drift_ppm: i64, now_ns: u64) {
        self.monotonic_then_ns = self.monotonic_ns(now_ns);
        self.since_ns = now_ns;
        self.drift_ppm = drift_ppm.clamp(-DRIFT_PPM_MAX, DRIFT_PPM_MAX);
    }

    /// Makes both clocks run `factor` times slower than the simulated time from now on.
    pub fn slow_down(&mut self, factor: u64, now_ns: u64) {
        self.set_drift(0, now_ns);
        self.drift_ppm = (MILLION as u64 / factor.max(1)).max(1) as i64 - MILLION as i64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reboot_resets_only_the_monotonic_clock() {
        let mut clock = Clock::default();
        clock.boot(10 * SECOND_NS);
        assert_eq!(clock.monotonic_ns(12 * SECOND_NS), 3 * SECOND_NS);
        assert_eq!(clock.wall_ns(12 * SECOND_NS), EPOCH_NS + 12 * SECOND_NS);
        assert_eq!(clock.at_wall_ns(EPOCH_NS + 12 * SECOND_NS), 12 * SECOND_NS);
    }

    #[test]
    fn a_new_clock_follows_the_simulated_time() {
        let clock = Clock::default();
        assert_eq!((clock.monotonic_ns(5), clock.wall_ns(5)), (5, EPOCH_NS + 5));
        assert_eq!((clock.at_monotonic_ns(5), clock.at_wall_ns(EPOCH_NS + 5)), (5, 5));
    }

    #[test]
    fn a_step_moves_only_the_wall_clock() {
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
