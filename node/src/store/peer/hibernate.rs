//! Hibernation: all peers of an idle region stop ticking.
//!
//! An idle leader asks its followers to hibernate. A follower that has all entries hibernates and
//! says so. When all followers have answered, the leader hibernates, too.
//!
//! Every message and every request wakes a peer. A leader that wakes up sends a heartbeat, which
//! wakes its followers. A follower that wakes up alone campaigns after its election timeout, which
//! wakes the other peers. If the region woke up and changed without a hibernated peer, the store
//! learns that from the placement driver, which it asks from time to time. It also learns there
//! that the leader's store has fallen silent.
//!
//! Heartbeats and their responses do not keep a region awake. A response shows that the follower is
//! awake, so a hibernated leader asks it to hibernate again.

use failpoints::mark;
use raft::eraftpb::{Message, MessageType};
use sorted_vector_map::SortedVectorSet;

use super::{Peer, membership};
use crate::{
    region::{Peer as PeerMeta, PeerId},
    store::{fact::raft::Fact, poll_context::PollContext, site},
    wire::peer::{ExtraMessage, Hibernate},
};

/// A peer's hibernation, and the leader's progress towards it.
#[derive(Debug, Default)]
pub(super) struct Hibernation {
    hibernated: bool,
    idle_ticks: usize,
    agreed: SortedVectorSet<PeerId>,
    /// Whether to ask the followers at the end of this poll.
    ask_followers: bool,
    /// The follower's answer to its leader, sent at the end of this poll.
    reply: Option<(PeerMeta, Hibernate)>,
}

impl Hibernation {
    pub(super) fn is_hibernated(&self) -> bool {
        self.hibernated
    }
}

impl Peer {
    /// Whether the peer hibernates and needs no ticks.
    pub fn is_hibernated(&self) -> bool {
        self.hibernation.hibernated
    }

    /// Wakes the peer, because it has something to do.
    pub fn wake(&mut self, ctx: &PollContext, reason: &'static str) {
        self.hibernation.idle_ticks = 0;
        self.hibernation.agreed.clear();
        if !self.hibernation.hibernated {
            return;
        }
        self.hibernation.hibernated = false;
        ctx.env.emit(Fact::Woken { region: self.id(), peer: self.me.id, reason: reason.into() });
        if self.is_leader() {
            self.raw.ping();
        }
    }

    /// Wakes the peer for a raft message. Heartbeats and their responses are exceptions.
    pub(super) fn wake_on_message(&mut self, ctx: &mut PollContext, from: PeerMeta, message: &Message) {
        let now = message.term == self.term();
        match message.get_msg_type() {
            MessageType::MsgHeartbeat if now && !self.hibernation.hibernated => {}
            MessageType::MsgHeartbeatResponse if now && self.is_leader() => {
                self.hibernation.agreed.remove(&from.id);
                let known = self.region.peer(from.id).is_some();
                if self.hibernation.hibernated && known {
                    let state = Hibernate { term: self.term(), index: self.log().last_index() };
                    self.send_extra(ctx, from, ExtraMessage::HibernateRequest(state));
                }
            }
            _ => self.wake(ctx, "message"),
        }
    }

    fn is_still(&self) -> bool {
        let raft = &self.raw.raft;
        let last = self.log().last_index();
        raft.raft_log.last_index() == last
            && self.committed == last
            && self.state.applied_index == last
            && self.unpersisted_readies.is_empty()
            && self.proposals.is_empty()
            && self.pending_writes.is_empty()
            && self.admin.is_none()
            && self.merging.is_none()
            && self.catching_up.is_none()
            && self.reads.is_idle()
            && self.applying.is_none()
            && self.generating.is_none()
            && !self.is_removed_voter()
            && self.closing.is_none()
            && !self.recovery.is_under_way()
    }

    pub(super) fn tick_hibernation(&mut self, ctx: &mut PollContext) {
        if !ctx.options.hibernate || !self.is_leader() {
            return;
        }
        let raft = &self.raw.raft;
        let last = self.log().last_index();
        let all_have_it = raft.prs().iter().all(|(_, progress)| progress.matched == last);
        let quiet = self.is_still()
            && all_have_it
            && raft.lead_transferee.is_none()
            && !membership::is_joint(&self.region)
            && self.log().last_term() == self.term();
        if !quiet {
            self.hibernation.idle_ticks = 0;
            self.hibernation.agreed.clear();
            return;
        }
        mark!(ctx.env.points, site::IDLE_REGION_IS_MEASURED, self.measuring);
        self.hibernation.idle_ticks += 1;
        let over = self.hibernation.idle_ticks.saturating_sub(ctx.options.hibernate_ticks);
        if over == 0 {
            return;
        }
        if self.region.peers.len() == 1 {
            return self.hibernate(ctx);
        }
        let every = ctx.options.raft_heartbeat_ticks;
        self.hibernation.ask_followers = every == 1 || over % every == 1;
    }

    /// Sends the messages of hibernation, after those of raft-rs. A later heartbeat would wake the
    /// other peers, and its response would show the leader that this peer is awake.
    pub(super) fn send_hibernate_messages(&mut self, ctx: &mut PollContext) {
        if let Some((to, state)) = self.hibernation.reply.take()
            && self.hibernation.hibernated
        {
            self.send_extra(ctx, to, ExtraMessage::HibernateResponse(state));
        }
        if !std::mem::take(&mut self.hibernation.ask_followers) || !self.is_leader() || self.hibernation.idle_ticks == 0
        {
            return;
        }
        let state = Hibernate { term: self.term(), index: self.log().last_index() };
        for peer in &self.region.peers {
            if peer.id != self.me.id && !self.hibernation.agreed.contains(&peer.id) {
                self.send_extra(ctx, *peer, ExtraMessage::HibernateRequest(state));
            }
        }
    }

    fn hibernate(&mut self, ctx: &PollContext) {
        self.silent.clear();
        self.hibernation.hibernated = true;
        self.hibernation.idle_ticks = 0;
        self.hibernation.agreed.clear();
        let applied = self.state.applied_index;
        self.raw.mut_store().evict_all(applied);
        ctx.env.emit(Fact::Hibernated { region: self.id(), peer: self.me.id });
    }

    /// Handles the leader's request to hibernate.
    pub(super) fn on_hibernate_request(&mut self, ctx: &mut PollContext, from: PeerMeta, state: Hibernate) {
        let fits = !self.is_leader()
            && from.id == self.leader_id()
            && state.term == self.term()
            && state.index == self.log().last_index()
            && self.is_still();
        if fits {
            if !self.hibernation.hibernated {
                self.hibernate(ctx);
            }
            self.hibernation.reply = Some((from, state));
        }
    }

    /// Handles a follower's answer that it hibernates.
    pub(super) fn on_hibernate_response(&mut self, ctx: &mut PollContext, from: PeerMeta, state: Hibernate) {
        self.silent.heard_from(from.id);
        let fits = self.is_leader()
            && self.hibernation.idle_ticks > ctx.options.hibernate_ticks
            && state.term == self.term()
            && state.index == self.log().last_index();
        if !fits || self.region.peer(from.id).is_none() {
            return;
        }
        self.hibernation.agreed.insert(from.id);
        if self.hibernation.agreed.len() + 1 == self.region.peers.len() && self.is_still() {
            self.hibernate(ctx);
        }
    }
}
