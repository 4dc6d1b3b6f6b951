//! The durations for which the runner waits. They grow with the *pace* of a system: the factor by which it starts more
//! slowly than the small systems that random plans are tuned for. `docs/cluster.md` lists them.

use std::time::Duration;

use harness::plan::Nanos;

/// A system that starts within this time has the pace 1. A slower one gets one for each second.
const QUICK_START: Nanos = Nanos::secs(2);

/// The time for a recovery at the pace 1. It allows for backoffs that grew during a long outage.
const RECOVERY_MIN: Nanos = Nanos::secs(60);
const RECOVERY_PER_PACE: Nanos = Nanos::secs(20);

#[derive(Clone, Copy)]
pub(crate) struct Times {
    /// The time in which a reply or a reaction is due. Progress counts only this long after the faults.
    pub(crate) quiet: Duration,
    /// The limit for a start, a shutdown, an admin operation and a late reply.
    pub(crate) patience: Nanos,
}

impl Times {
    /// The longest random plan at this pace lasts as long as `run.for` allows.
    pub(crate) const PACE_MAX: u64 = 15;

    /// `recovers_within` is the limit that the system declares.
    pub(crate) fn new(pace: u64, recovers_within: Option<Nanos>) -> Self {
        let patience = Nanos(RECOVERY_PER_PACE.0 * pace).max(RECOVERY_MIN).max(recovers_within.unwrap_or_default());
        Self { quiet: Duration::from_secs(pace), patience }
    }

    pub(crate) fn pace(start_up: Nanos) -> u64 {
        if start_up <= QUICK_START { 1 } else { start_up.duration().as_secs().min(Self::PACE_MAX) }
    }
}
