//! Estimates the cost of a run from its trace, so that a limit on work gives the same answer on every host.

use std::time::Duration;

use crate::{any::AnySystem, outcome::Outcome};

/// The usual CPU time of the start of a run, and of each trace step: for unmodified programs, and for Rust systems.
const PROGRAM_COSTS: (Duration, Duration) = (Duration::from_millis(30), Duration::from_micros(20));
const RUST_COSTS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_micros(3));

/// The usual CPU time of a MiB on the simulated disks.
const MIB_COST: Duration = Duration::from_millis(4);

/// Returns the CPU time that the run would take on a typical host.
pub fn estimate(system: &AnySystem, result: &Outcome) -> Duration {
    let (start, step) = if system.needs_system_file { PROGRAM_COSTS } else { RUST_COSTS };
    let factor = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
    start + step * factor(result.stats.steps) + MIB_COST * factor(result.disk_bytes >> 20)
}
