//! The clocks of the hosts of a cluster. Each can differ from the simulated time, at any time.

use super::cluster::{Cluster, HostId};
use crate::kernel::{EPOCH_NS, clock::Clock};

/// The time by which all clocks on the wall begin after [`EPOCH_NS`].
#[derive(Clone, Copy, Default)]
pub struct Date(u64);

impl Date {
    /// A simulated time for the disk model, which adds [`EPOCH_NS`] to get the times of files.
    pub fn for_disks(self, now_ns: u64) -> u64 {
        now_ns + self.0
    }
}

impl Cluster {
    /// Lets all clocks on the wall begin at this time of Unix, if it is after [`EPOCH_NS`]. The cluster must have no
    /// hosts yet.
    pub fn set_date(&mut self, unix_ns: u64) {
        self.date = Date(unix_ns.saturating_sub(EPOCH_NS));
        let offset_ns = self.date.0 as i64;
        self.memory.net().clocks.iter_mut().for_each(|clock| clock.set_offset(offset_ns));
    }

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
