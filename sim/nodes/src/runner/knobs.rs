//! Turns the general knobs into the settings of disks and links.

pub use cluster::knobs::*;
use harness::{
    Plan, System,
    plan::{Between, Knob, KnobSpec, KnobType, Knobs, Ratio, Size},
};

use crate::{Latency, disk::DiskConfig, fabric::Link};

/// Returns the settings of a disk. `table` has the system's own knobs.
pub fn disk_config(knobs: &Knobs, table: &[KnobSpec]) -> DiskConfig {
    let time = |knob| latency(knobs.get_for_runner(knob, table));
    DiskConfig {
        names: time(DISK_NAMES),
        read: time(DISK_READ),
        write: time(DISK_WRITE),
        sync: time(DISK_SYNC),
        capacity_bytes: match knobs.get_for_runner(DISK_CAPACITY, table) {
            Size(0) => u64::MAX,
            Size(bytes) => bytes,
        },
    }
}

/// Returns the settings of a healthy link. `table` has the system's own knobs.
pub fn link(knobs: &Knobs, table: &[KnobSpec]) -> Link {
    let share = |knob| knobs.get_for_runner::<Ratio>(knob, table).as_ppm();
    Link {
        delay: latency(knobs.get_for_runner(NET_DELAY, table)),
        bytes_per_second: knobs.get_for_runner(NET_CAPACITY, table).0,
        clogged: false,
        drop_per_million: share(NET_LOSS),
        duplicate_per_million: share(NET_DUPLICATE),
        reorder_per_million: share(NET_REORDER),
    }
}

fn latency(between: Between) -> Latency {
    Latency::between(between.least.0, between.most.0)
}

pub(crate) fn get<S: System, T: KnobType>(plan: &Plan<S>, knob: Knob<T>) -> T {
    plan.knobs.get_for_runner(knob, S::knobs())
}

pub(crate) fn set<S: System, T: KnobType>(plan: &mut Plan<S>, knob: Knob<T>, value: T) {
    plan.knobs.set_for_runner(knob, value, S::knobs());
}
