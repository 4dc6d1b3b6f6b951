//! The merges that an unsafe recovery finds unfinished.
//!
//! The source and the target of a merge are on the same stores, so they lose their majority together. Their surviving
//! logs need not agree on the outcome. These rules give every merge one outcome:
//!
//! * If the target's log contains the commit, the merge happens. The target becomes a force leader and applies the
//!   commit before the source can become one.
//! * If the source has rolled the merge back, that commit was never committed. The target's force leader drops it. It
//!   learns of the rollback only from the source's peer on its own store.
//! * Otherwise, the merge does not happen. A force leader proposes no commit, and the source rolls back when the
//!   placement driver asks it to demote.

use failpoints::mark;
use raft::{Storage as _, eraftpb::Entry};

use super::{ForceLeader, Peer};
use crate::{
    region::{Region, has_majority},
    store::{poll_context::PollContext, site},
    wire::command::{Body, Command},
};

/// A `CommitMerge` in the log of a target that is not applied yet.
#[derive(Clone, Debug)]
pub(crate) struct PendingMerge {
    index: u64,
    term: u64,
    /// The source after its `PrepareMerge`.
    pub source: Region,
}

impl Peer {
    /// Returns the merges into this region that its log contains and that it has not applied, in order.
    pub(crate) fn pending_merges(&self) -> Vec<PendingMerge> {
        let (low, high) = (self.state.applied_index + 1, self.log().last_index() + 1);
        if low >= high || !self.region.is_initialized() || self.awaits_snapshot() {
            return Vec::new();
        }
        let merge_in = |entry: &Entry| match <Command as prost::Message>::decode(entry.data.clone()).ok()?.body? {
            Body::CommitMerge(commit) => {
                Some(PendingMerge { index: entry.index, term: entry.term, source: commit.source })
            }
            _ => None,
        };
        // Entries that are not applied are in memory.
        let entries = self.log().entries(low, high, None, raft::GetEntriesContext::empty(false));
        entries.unwrap_or_default().iter().filter_map(merge_in).collect()
    }

    /// Records the first pending merge whose source has rolled back, for the next election as a force leader.
    pub(crate) fn set_rolled_back_merge(&mut self, merge: Option<PendingMerge>) {
        self.recovery.rolled_back_merge = merge;
    }

    /// Drops a merge that was rolled back, and all later entries, from the log of a force leader that has just been
    /// elected. None of them was ever committed. The first entry of the new term takes their place, so the other peers
    /// overwrite them, too.
    pub(super) fn drop_rolled_back_merge(&mut self, ctx: &PollContext) {
        let Some(PendingMerge { index, term, .. }) = self.recovery.rolled_back_merge.take() else { return };
        let raft = &mut self.raw.raft;
        if index <= raft.raft_log.committed || !raft.raft_log.match_term(index, term) {
            return;
        }
        mark!(ctx.env.points, site::FORCE_LEADER_DROPS_A_MERGE);
        let first_of_term = Entry { index, term: raft.term, ..Entry::default() };
        raft.raft_log.append(&[first_of_term]);
        raft.raft_log.persisted = index - 1;
        raft.pending_conf_index = index - 1;
        for (_, progress) in raft.mut_prs().iter_mut() {
            progress.matched = progress.matched.min(index - 1);
            progress.next_idx = index;
            progress.resume();
        }
        // The election has queued appends that follow the dropped entries.
        raft.msgs.clear();
        raft.bcast_append();
    }

    /// Whether this source has to roll its merge back, whatever the state of the target. With the same stores, the
    /// target cannot have an ordinary leader that would propose the commit.
    pub(crate) fn gives_up_merge(&self) -> bool {
        let ForceLeader::Leading { lost } = &self.recovery.force_leader else { return false };
        self.has_to_demote() && !has_majority(&self.region, |peer| lost.contains(self.id(), peer), false)
    }
}
