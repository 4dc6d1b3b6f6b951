//! A store's state in an unsafe recovery: the current step, and the report for the placement
//! driver.
//!
//! A step has three phases. First the store carries out its plan, and receives the snapshots that
//! are on their way. Then every peer applies what it can. Finally, force leaders step down, and the
//! store sends its report. A plan that only elects force leaders skips the second phase, and the
//! force leaders stay.
//!
//! The module `peer/unsafe_recovery` implements the peer's side, and `raft_loop/unsafe_recovery` the raft loop's side.

use std::sync::Arc;

use parking_lot::Mutex;
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};
use tokio::sync::Notify;

use crate::{
    region::{PeerId, RegionId},
    store::snapshot::Key,
    wire::recovery::Report,
};

/// The phase of the current step.
#[derive(Debug, Default)]
pub enum Phase {
    /// No step is active.
    #[default]
    Idle,
    /// These regions elect force leaders.
    ForceLeaders(SortedVectorSet<RegionId>),
    /// Peers are demoted or destroyed, and empty regions are created.
    Executing {
        /// The regions that still have to demote lost peers.
        demotes: SortedVectorSet<RegionId>,
        /// The peers that still have to be destroyed.
        tombstones: SortedVectorMap<RegionId, PeerId>,
        /// The empty regions that still have to be created.
        creates: SortedVectorSet<RegionId>,
        /// The snapshots that still have to reach their peers.
        snapshots: Vec<Key>,
    },
    /// Each peer applies its log up to an index.
    Applying(SortedVectorMap<RegionId, u64>),
    /// The step is done, and its report waits until all closed peers are destroyed.
    Destroying,
}

/// The newest step of an unsafe recovery.
#[derive(Debug, Default)]
pub struct RecoveryStep {
    /// The number of the step, or 0 before the first one.
    pub number: u64,
    pub phase: Phase,
}

impl RecoveryStep {
    pub fn is_active(&self) -> bool {
        !matches!(self.phase, Phase::Idle)
    }
}

/// The newest report, from the raft loop to the heartbeats. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Reports(Arc<Slot>);

#[derive(Debug, Default)]
struct Slot {
    report: Mutex<Option<Report>>,
    changed: Notify,
}

impl Reports {
    /// Stores a report, unless there is one of a newer step. The next heartbeat starts at once and
    /// carries it.
    pub fn put(&self, report: Report) {
        let mut slot = self.0.report.lock();
        if slot.as_ref().is_none_or(|other| other.step <= report.step) {
            *slot = Some(report);
            self.0.changed.notify_one();
        }
    }

    /// The report to send with the next heartbeat.
    pub fn current(&self) -> Option<Report> {
        self.0.report.lock().clone()
    }

    /// Drops the report of a step that the placement driver has received.
    pub fn delivered(&self, step: u64) {
        let mut report = self.0.report.lock();
        if report.as_ref().is_some_and(|report| report.step == step) {
            *report = None;
        }
    }

    /// Waits for a new report.
    pub async fn changed(&self) {
        self.0.changed.notified().await;
    }
}
