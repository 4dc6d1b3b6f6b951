//! How a force leader handles the unfinished merges that an unsafe recovery finds.
//!
//! The module `pd/recovery/merges` contains the rules that decide the outcome of each merge.

use failpoints::mark;
use protobuf::Message as _;
use raft::{
    Storage as _,
    eraftpb::{Entry, EntryType},
};

use super::{ForceLeader, Peer};
use crate::{
    region::has_majority,
    store::{poll_context::PollContext, site},
    wire::{
        command::{Body, Command, CommitMerge},
        recovery::{Pending, PendingMerge},
    },
};

impl Peer {
    /// Returns the commands in the log that are not applied, and that matter to a recovery.
    pub(super) fn pending_commands(&self) -> Pending {
        let mut pending = Pending::default();
        let (low, high) = (self.state.applied_index + 1, self.log().last_index() + 1);
        if low >= high || !self.region.is_initialized() || self.awaits_snapshot() {
            return pending;
        }
        // Entries that are not applied are in memory.
        let entries = self.log().entries(low, high, None, raft::GetEntriesContext::empty(false));
        for entry in entries.unwrap_or_default() {
            pending.has_conf_change |= entry.get_entry_type() != EntryType::EntryNormal;
            match body_of(&entry) {
                Some(Body::CommitMerge(commit)) => {
                    let (target, index, term) = (self.id(), entry.index, entry.term);
                    add_merge(&mut pending.merges, PendingMerge { target, index, term, ..Default::default() }, &commit);
                }
                Some(Body::RollbackMerge(rollback)) => pending.rollbacks.push(rollback.commit),
                _ => {}
            }
        }
        pending
    }

    /// Records the merge that the peer must drop from its log if it becomes a force leader.
    pub(crate) fn set_merge_to_drop(&mut self, merge: Option<PendingMerge>) {
        self.recovery.merge_to_drop = merge;
    }

    /// Returns the index of the merge to drop, unless the log has changed since the report.
    pub(super) fn take_merge_to_drop(&mut self) -> Option<u64> {
        let PendingMerge { index, term, .. } = self.recovery.merge_to_drop.take()?;
        let log = &self.raw.raft.raft_log;
        (index > log.committed && log.match_term(index, term)).then_some(index)
    }

    /// Drops the merge at `index`, and all later entries, from the log of a force leader that has just been elected.
    /// The first entry of the new term takes their place, so the other peers overwrite them, too.
    pub(super) fn drop_merge(&mut self, ctx: &PollContext, index: u64) {
        let raft = &mut self.raw.raft;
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

fn body_of(entry: &Entry) -> Option<Body> {
    let is_normal = entry.get_entry_type() == EntryType::EntryNormal;
    is_normal.then(|| <Command as prost::Message>::decode(entry.data.clone()).ok()?.body)?
}

/// Adds a merge at the place in the log that `place` names, and the merges among the entries that come with it.
fn add_merge(merges: &mut Vec<PendingMerge>, place: PendingMerge, commit: &CommitMerge) {
    let source = &commit.source;
    merges.push(PendingMerge {
        source: source.id,
        source_version: source.epoch.version,
        commit: commit.commit,
        ..place
    });
    for entry in commit.entries.iter().filter_map(|bytes| Entry::parse_from_carllerche_bytes(bytes).ok()) {
        if let Some(Body::CommitMerge(nested)) = body_of(&entry) {
            add_merge(merges, PendingMerge { is_nested: true, ..place }, &nested);
        }
    }
}
