//! Guards against three bugs of raft-rs 0.7.0. `FINDINGS.md` describes the bugs.
//!
//! Each guard works at the interface of raft-rs: on the messages that go in or out, and on ticks.
//! A fork of the library would have to follow each of its releases. A defect switch turns a guard
//! off, which shows that the store needs it. The defect `raft-rs-unguarded` turns off all guards against bugs of
//! raft-rs, including those in other files.
//!
//! This file also contains two guards that are unrelated to raft-rs: one against sending votes too early, which was a
//! bug in this store, and one against leaders whose disk hangs.

use failpoints::{defect, mark};
use raft::{
    Ready, StateRole,
    eraftpb::{Message, MessageType},
};

use super::Peer;
use crate::{
    defects,
    store::{fact::raft::Fact, msg::Written, poll_context::PollContext, site},
};

/// Whether the guards against bugs of raft-rs are off.
pub(super) fn are_off(ctx: &PollContext) -> bool {
    defect!(ctx.env.points, defects::RAFT_RS_UNGUARDED)
}

/// Whether raft-rs would add entries to an empty append that they do not follow, if it batched
/// appends.
pub(super) fn batch_would_skip_entries(messages: &[Message]) -> bool {
    let is_append = |message: &Message| message.get_msg_type() == MessageType::MsgAppend;
    messages.iter().enumerate().filter(|(_, first)| is_append(first) && first.entries.is_empty()).any(|(at, first)| {
        let mut later = messages[at + 1..].iter().filter(|later| is_append(later) && later.to == first.to);
        later.any(|later| !later.entries.is_empty() && later.index != first.index)
    })
}

impl Peer {
    /// Makes the context of a replica's read index request unique.
    ///
    /// raft-rs counts the answers to its heartbeats by this context. If the network repeats a
    /// request, raft-rs also counts old answers, and they confirm all rounds that began earlier. A
    /// number that this leader uses only once prevents that: no answer to it is older than the
    /// request. Rounds of the leader itself have such a number as their whole context.
    ///
    /// The number comes last. The replica reads only its own round, which comes first.
    pub(super) fn make_read_index_unique(&mut self, ctx: &PollContext, message: &mut Message) {
        let from = message.from;
        let Some(entry) = message.mut_entries().first_mut() else { return };
        let round = entry.data.first_chunk().map_or(0, |round| u64::from_be_bytes(*round));
        let (region, peer, term) = (self.id(), self.me.id, self.term());
        ctx.env.emit(Fact::ReadIndexAsked { region, peer, term, from, round });
        if !defect!(ctx.env.points, defects::ETCD_20418) && !are_off(ctx) {
            let number = self.reads.next_number();
            entry.data = [&entry.data[..], &number.to_be_bytes()].concat().into();
        }
    }

    /// Starts an election. If the peer cannot campaign now, its ticks start the election later.
    ///
    /// raft-rs expects that only voters are asked to campaign. It would let a learner win.
    pub fn campaign(&mut self, ctx: &PollContext) {
        mark!(ctx.env.points, site::LEARNER_TOLD_TO_CAMPAIGN, !self.raw.raft.promotable());
        if (self.raw.raft.promotable() || are_off(ctx)) && !ctx.disk_hangs && !self.must_write_before_election(ctx) {
            let _ = self.raw.campaign();
        }
    }

    /// Passes a tick to raft-rs, unless it would start an election that has to wait.
    pub(super) fn tick_raft(&mut self, ctx: &PollContext) {
        let raft = &self.raw.raft;
        let elects = raft.state != StateRole::Leader && raft.election_elapsed + 1 >= raft.randomized_election_timeout();
        if !(elects && (ctx.disk_hangs || self.must_write_before_election(ctx))) {
            self.raw.tick();
        }
    }

    /// Lets a leader step down if its disk does not answer, so that another peer can take over. The
    /// peer does not campaign until the disk answers. A sole voter stays, because no other peer
    /// could lead.
    pub(super) fn step_down_if_disk_hangs(&mut self, ctx: &PollContext) {
        let others_lead = || !self.is_quorum_alone() && !self.is_force_leader() && !self.is_removed_voter();
        if ctx.disk_hangs && self.is_leader() && others_lead() {
            mark!(ctx.env.points, site::LEADER_WITH_HUNG_DISK);
            if defect!(ctx.env.points, crate::test_defects::HUNG_DISKS_LEAD) {
                return;
            }
            let term = self.term();
            self.raw.raft.become_follower(term, raft::INVALID_ID);
        }
    }

    /// Whether this peer is a quorum of its region without any other.
    fn is_quorum_alone(&self) -> bool {
        let raft = &self.raw.raft;
        raft.promotable() && raft.prs().has_quorum(&[raft.id].into_iter().collect())
    }

    /// Whether an election has to wait until the log is durable.
    ///
    /// A peer that is a quorum alone wins at once. raft-rs then panics if entries are not durable
    /// yet. Other candidates need votes, and their requests leave only after the write.
    pub(super) fn must_write_before_election(&self, ctx: &PollContext) -> bool {
        let raft = &self.raw.raft;
        if raft.raft_log.last_index() == raft.raft_log.persisted || !self.is_quorum_alone() {
            return false;
        }
        ctx.env.emit(Fact::ElectionDelayed { region: self.id(), peer: self.me.id, term: self.term() });
        !defect!(ctx.env.points, defects::RAFT_RS_489) && !are_off(ctx)
    }

    /// Whether a leader's messages have to wait for the next write of the log.
    ///
    /// A leader may send messages in parallel with the write of its entries, but not before its
    /// term and its vote are durable. Otherwise it could lead the same term again after a power
    /// failure, with other entries. raft-rs assumes that a leader got votes after that write. A
    /// peer that is a quorum alone needs none. Its term, its vote and its first messages as a
    /// leader are in one ready.
    ///
    /// Snapshots take another way. They need no guard, because raft-rs sends one only to a follower
    /// that has answered this leader.
    pub(super) fn must_write_before_messages(&mut self, ctx: &PollContext, ready: &Ready) -> bool {
        if ready.hs().is_some_and(|hard| (hard.term, hard.vote) != self.term_and_vote) {
            self.last_vote_ready = ready.number();
        }
        let unwritten = self.unpersisted_readies.front().map_or(ready.number(), |&(number, _)| number);
        unwritten <= self.last_vote_ready && !defect!(ctx.env.points, defects::RAFT_RS_SOLE_VOTER) && !are_off(ctx)
    }

    /// Whether a write for this peer is under way.
    pub fn is_writing(&self) -> bool {
        !self.unpersisted_readies.is_empty()
    }

    /// Makes the messages of a new peer wait for the write that contains its hard state.
    ///
    /// The child of a split takes over the vote of the peer that it replaces. That vote may not be
    /// durable yet. If the candidate asks again, raft-rs has nothing new to write and repeats the
    /// vote at once.
    pub fn wait_for_hard_state(&mut self, ctx: &mut PollContext) {
        if !defect!(ctx.env.points, defects::SPLIT_REPEATS_VOTE) {
            // The readies of raft-rs begin at 1.
            self.unpersisted_readies.push_back((0, 0));
            ctx.log.written.push(Written { region: self.id(), instance: self.instance, number: 0, urgent: false });
        }
    }
}
