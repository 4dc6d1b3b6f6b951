//! Sets, steps and skews the clocks of a cluster's machines.
//!
//! There is one simulated time for the whole cluster. Each machine has its own clock, which can differ from that time.

use super::cluster::{Cluster, HostId};
use crate::kernel::{EPOCH_NS, clock::Clock, sources::Source};

/// If a run reseeds its clock, the wall clocks start up to this long after the date, and so at any time of day.
const START_DELAY_NS_MAX: u64 = 24 * 3600 * 1_000_000_000;

/// The nanoseconds from the default start date, [`EPOCH_NS`], to the date at which a cluster's wall clocks start.
#[derive(Clone, Copy, Default)]
pub struct DateOffset(u64);

impl DateOffset {
    /// Shifts a simulated time by this offset, for the disk model. That model computes file timestamps by adding
    /// [`EPOCH_NS`] to the time that it is given, so they then agree with the wall clocks.
    pub fn to_disk_time(self, now_ns: u64) -> u64 {
        now_ns + self.0
    }
}

impl Cluster {
    /// Makes all wall clocks start at the Unix time `unix_ns`, or at [`EPOCH_NS`] if that is later. Call it before
    /// adding any machine.
    pub fn set_date(&mut self, unix_ns: u64) {
        let clock_seed = self.memory.kernel().seed(Source::Clock);
        self.date = DateOffset(unix_ns.saturating_sub(EPOCH_NS) + clock_seed % START_DELAY_NS_MAX);
        let offset_ns = self.date.0 as i64;
        for clock in &mut self.memory.net().clocks {
            clock.set_offset(offset_ns);
        }
    }

    /// Makes a machine's wall clock jump forward, or back if `by_ns` is negative.
    pub fn step_clock(&mut self, host: HostId, by_ns: i64) {
        self.clock(host).step(by_ns);
    }

    /// Makes a machine's clocks run fast by `drift_ppm` parts per million from now on, or slow if that is negative.
    pub fn set_clock_drift(&mut self, host: HostId, drift_ppm: i64) {
        let now_ns = self.now_ns();
        self.clock(host).set_drift(drift_ppm, now_ns);
    }

    /// Makes a machine's clocks run `factor` times slower from now on, which stretches all its sleeps and timeouts.
    pub fn slow_down_clock(&mut self, host: HostId, factor: u64) {
        let now_ns = self.now_ns();
        self.clock(host).slow_down(factor, now_ns);
    }

    /// Whether the main thread of any process has read a clock, slept or set a timeout.
    pub fn has_timed_main_thread(&mut self) -> bool {
        self.memory.kernel().schedule.has_timed_main_thread
    }

    /// Returns the simulated time for which all threads will sleep, unless the network or the caller wakes one.
    pub fn idle_time_ns(&mut self) -> u64 {
        let schedule = &self.memory.kernel().schedule;
        schedule.idle_until_ns().saturating_sub(schedule.now_ns)
    }

    /// Returns the kernel model's clock for one machine.
    fn clock(&mut self, host: HostId) -> &mut Clock {
        &mut self.memory.net().clocks[host as usize]
    }
}
