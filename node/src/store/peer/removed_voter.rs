//! A voter that was removed from its region, and stays until the other peers know of the removal.
//!
//! A peer that applies its own removal can usually be destroyed. Two kinds of peers stay:
//!
//! * The leader. It may be the only peer that knows that the change is committed (tikv#10595).
//! * Either voter of a region that had two. The other one may lose power and forget that the change
//!   is committed. Then it needs this vote to win an election.
//!
//! The removed voter takes no requests. If it leads the region, it keeps sending the commit index.
//! It asks the other peers whether it was removed. If most of the voters say so, they have applied
//! the change, and the removed voter can be destroyed. Until then it does not step down, however
//! long it hears nothing. A restart does not change that.

use failpoints::mark;
use sorted_vector_map::SortedVectorSet;

use super::{Peer, guard, membership};
use crate::{
    region::PeerId,
    store::{
        poll_context::{PeerRequest, PollContext},
        service::not_leader,
        site,
    },
    wire::peer::{ExtraMessage, Nothing, PeerMessage},
};

/// The state of a removed voter.
#[derive(Debug, Default)]
pub(super) struct RemovedVoter {
    /// The peers that have confirmed the removal.
    confirmed_by: SortedVectorSet<PeerId>,
    /// Ticks since the other peers were last asked.
    ticks: usize,
}

impl Peer {
    /// Keeps this peer although its region has removed it.
    pub fn become_removed_voter(&mut self, ctx: &mut PollContext) {
        self.removed_voter = Some(RemovedVoter::default());
        if self.lease.revoke_for_term(ctx.env.now()) {
            self.emit_lease_revoked(ctx, "removed");
        }
        self.drop_proposals();
        for read in self.reads.take_all() {
            read.responder.send(not_leader(None));
        }
        self.wake(ctx, "removed");
        if self.is_leader() {
            // The leader has the longest log and must not step down. In a region of two
            // voters, the other one could not win an election.
            self.raw.raft.set_check_quorum(false);
            self.raw.ping();
        }
    }

    /// Tells raft-rs that a ready is durable. raft-rs counts a leader as a member of its
    /// configuration, so a removed one must not report its own writes.
    pub(super) fn on_ready_persisted(&mut self, ctx: &PollContext, number: u64) {
        if !(self.is_removed_voter() && self.is_leader()) || guard::are_off(ctx) {
            self.raw.on_persist_ready(number);
        } else {
            mark!(ctx.env.points, site::REMOVED_LEADER_HAS_WRITTEN);
        }
    }

    /// Limits the index of an acknowledgement to the commit index. raft-rs counts a leader as a
    /// member of its configuration, so a removed one must not commit more.
    pub(super) fn cap_acknowledged_index(&self, ctx: &PollContext, message: &mut raft::eraftpb::Message) {
        if !message.reject {
            let is_new = self.is_leader() && message.index > self.raw.raft.raft_log.committed;
            mark!(ctx.env.points, site::REMOVED_LEADER_COULD_COMMIT, is_new);
            if !guard::are_off(ctx) {
                message.index = message.index.min(self.raw.raft.raft_log.committed);
            }
        }
    }

    /// Whether the region has removed this peer, and the peer stays for the sake of the others.
    pub fn is_removed_voter(&self) -> bool {
        self.removed_voter.is_some()
    }

    /// Asks the other peers at every heartbeat interval.
    pub(super) fn tick_removed_voter(&mut self, ctx: &mut PollContext) {
        let Some(removed_voter) = &mut self.removed_voter else { return };
        removed_voter.ticks += 1;
        if removed_voter.ticks < ctx.options.raft_heartbeat_ticks {
            return;
        }
        removed_voter.ticks = 0;
        for &peer in &self.region.peers {
            self.send_extra(ctx, peer, ExtraMessage::CheckStalePeer(Nothing {}));
        }
    }

    /// Whether the other voter of two may still need this one, although a learner has applied its removal. That voter
    /// may not know that the removal is committed, and a learner never tells it.
    pub(super) fn may_still_be_needed(&self, removal: &PeerMessage) -> bool {
        let voters = || self.region.peers.iter().filter(|peer| membership::votes(peer)).map(|peer| peer.id);
        let is_one_of_two = voters().count() == 2 && voters().any(|id| id == self.me.id);
        let is_next_change = removal.epoch.conf_ver == self.region.epoch.conf_ver + 1;
        is_one_of_two && is_next_change && voters().all(|id| id != removal.from.id)
    }

    /// Handles the message that this peer was removed. Returns false if the peer is not a removed
    /// voter.
    pub(super) fn on_removal_confirmed(&mut self, ctx: &mut PollContext, message: &PeerMessage) -> bool {
        let Some(removed_voter) = &mut self.removed_voter else { return false };
        if message.epoch.conf_ver >= self.region.epoch.conf_ver {
            removed_voter.confirmed_by.insert(message.from.id);
        }
        let voters = || self.region.peers.iter().filter(|peer| membership::votes(peer));
        if voters().filter(|peer| removed_voter.confirmed_by.contains(&peer.id)).count() * 2 > voters().count() {
            ctx.peer_requests.push(PeerRequest::Destroy(self.id(), self.me.id, "removed"));
        }
        true
    }
}
