//! A peer's side of snapshots: offering one to its followers, and replacing its own data with one that it received.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use super::Peer;
use crate::{
    region::PeerId,
    store::{
        poll_context::{PeerRequest, PollContext},
        state::ApplyState,
    },
};

/// A snapshot that is being applied.
#[derive(Clone, Debug)]
pub struct ApplyingSnapshot {
    pub index: u64,
    pub term: u64,
    /// The apply state after the snapshot.
    pub state: ApplyState,
    /// Whether the region worker has the snapshot. It gets the snapshot when the state Applying is
    /// durable and apply has closed the region. Apply may have tasks for the old data before that,
    /// and they must not see the new data.
    pub scheduled: bool,
    pub(super) durable: bool,
    pub(super) apply_closed: bool,
    /// The ready whose write makes the state Applying durable.
    pub(super) ready: u64,
    pub(super) abort: Arc<AtomicBool>,
}

impl ApplyingSnapshot {
    /// Cancels the snapshot, because the peer is being removed.
    pub fn abort(&self) {
        self.abort.store(true, Ordering::Relaxed);
    }

    /// The flag that the region worker checks.
    pub fn abort_flag(&self) -> Arc<AtomicBool> {
        self.abort.clone()
    }
}

impl Peer {
    /// Whether raft-rs has a snapshot that the peer has not taken yet.
    pub fn has_snapshot_waiting(&self) -> bool {
        self.raw.snap().is_some_and(|snapshot| !snapshot.is_empty())
    }

    /// Handles the result of building a snapshot.
    pub fn on_generated(&mut self, snapshot: Option<raft::eraftpb::Snapshot>) {
        self.generating = None;
        if let Some(snapshot) = snapshot {
            self.raw.mut_store().offer_snapshot(Some(snapshot));
            if self.is_leader() {
                self.raw.ping();
            }
        }
    }

    /// Tells raft-rs whether a snapshot has arrived.
    pub fn on_sent(&mut self, to: PeerId, arrived: bool) {
        let status = if arrived { raft::SnapshotStatus::Finish } else { raft::SnapshotStatus::Failure };
        self.raw.report_snapshot(to, status);
    }

    /// Continues to apply a snapshot after a restart. The state on disk is already Applying.
    pub fn resume_applying(&mut self, index: u64, term: u64) {
        self.applying = Some(ApplyingSnapshot {
            index,
            term,
            state: self.state,
            scheduled: true,
            durable: true,
            apply_closed: true,
            ready: 0,
            abort: Arc::default(),
        });
    }

    /// Notes that apply has closed the region, so that a snapshot can replace it.
    pub fn on_apply_closed(&mut self, ctx: &mut PollContext) {
        if let Some(applying) = &mut self.applying {
            applying.apply_closed = true;
        }
        self.release_old_data(ctx);
        self.schedule_applying(ctx);
    }

    /// Gives the snapshot to the region worker, once the state is durable and apply has closed the
    /// region.
    pub(super) fn schedule_applying(&mut self, ctx: &mut PollContext) {
        if self.closing.is_none()
            && let Some(applying) = &mut self.applying
            && applying.durable
            && applying.apply_closed
            && !applying.scheduled
        {
            applying.scheduled = true;
            ctx.peer_requests.push(PeerRequest::ApplySnapshot(self.region.id, self.me.id));
        }
    }

    /// Lets the region worker delete the data that a snapshot does not cover, after the next write
    /// of the log. Then the state that gives up the data is durable.
    pub fn release_old_data(&mut self, ctx: &mut PollContext) {
        ctx.log.done.append(&mut self.old_data_unused);
    }

    /// Handles a snapshot whose content is in the engine.
    pub fn on_snapshot_applied(&mut self) -> Option<ApplyState> {
        let applying = self.applying.take()?;
        self.state = applying.state;
        self.last_scheduled = applying.index;
        self.raw.advance_apply_to(applying.index);
        Some(applying.state)
    }
}
