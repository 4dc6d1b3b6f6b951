//! The clocks of the hosts of a cluster. Each can differ from the simulated time, at any time.

use super::cluster::{Cluster, HostId};
use crate::kernel::clock::Clock;

impl Cluster {
    /// Sets a host's clock on the wall forward, or back if the number is negative.
    pub fn step_clock(&mut self, host: HostId, by_ns: i64) {
        self.clock(host).step(by_ns);
    }

    /// Makes a host's clocks run faster, or slower if the number is negative, by so many millionths.
    pub fn set_clock_drift(&mut self, host: HostId, drift_ppm: i64) {
        let now_ns = self.now_ns();
        self.clock(host).set_drift(drift_ppm, now_ns);
    }

    fn clock(&mut self, host: HostId) -> &mut Clock {
        &mut self.memory.net().clocks[host as usize]
    }
}
