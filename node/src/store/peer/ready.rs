//! Handles the output of raft-rs: messages, entries, commits and snapshots.
//!
//! A leader sends its messages at once, in parallel with its own write. Other peers send theirs after the write,
//! because the messages guarantee that the data is durable. Committed entries go to apply, together with their
//! proposals.
//!
//! The peer takes a snapshot from raft-rs only when apply has returned everything that it was
//! given. While the snapshot is being applied, the peer takes no further output. Its votes and
//! acknowledgements are late then, but not lost.

use std::sync::Arc;

use failpoints::{defect, mark};
use prost::Message as _;
use raft::{
    Ready, StateRole,
    eraftpb::{Message, MessageType},
};

use super::{ApplyingSnapshot, Peer, guard};
use crate::{
    cache, defects,
    engine::Family,
    key,
    store::{
        apply::{Proposal, Task},
        fact::{raft::Fact, region},
        msg::Written,
        peer::membership,
        poll_context::{PeerRequest, PollContext},
        raft_client::Outgoing,
        service::{Query, Read, not_leader},
        site,
        state::{ApplyState, Merges, RegionState, SnapshotData, SnapshotRaftState, Stage, encode},
    },
    test_defects,
};

fn role_name(role: StateRole) -> &'static str {
    match role {
        StateRole::Follower => "follower",
        StateRole::PreCandidate => "pre-candidate",
        StateRole::Candidate => "candidate",
        StateRole::Leader => "leader",
    }
}

impl Peer {
    /// Takes everything that raft-rs has ready, after the messages of this poll.
    pub fn drive(&mut self, ctx: &mut PollContext) {
        if self.closing.is_some() {
            return;
        }
        self.resume_transfer(ctx);
        self.propose_pending_writes(ctx);
        self.begin_round(ctx);
        self.append_merge_entries(ctx);
        self.advance_recovery(ctx);
        while self.applying.is_none() && self.raw.has_ready() {
            if self.has_snapshot_waiting() && !(self.is_apply_idle() && self.closing_sources.is_empty()) {
                break;
            }
            let ready = self.raw.ready();
            self.handle(ctx, ready);
        }
        self.request_missing_data(ctx);
        self.serve(ctx);
        self.send_hibernate_messages(ctx);
    }

    fn request_missing_data(&mut self, ctx: &mut PollContext) {
        let (region, me) = (self.region.id, self.me.id);
        for missing in self.log().take_missing() {
            ctx.peer_requests.push(PeerRequest::FetchEntries(region, me, missing));
        }
        if let Some(request) = self.log().take_snapshot_request()
            && self.generating.is_none()
            && self.is_leader()
        {
            ctx.env.emit(Fact::SnapshotWanted { region, peer: me, to: request.to });
            self.generating = Some(1);
            ctx.peer_requests.push(PeerRequest::GenerateSnapshot(region, me));
        }
    }

    fn handle(&mut self, ctx: &mut PollContext, mut ready: Ready) {
        if ready.ss().is_some() || ready.hs().is_some() {
            self.on_role_change(ctx, &ready);
        }
        for state in ready.take_read_states() {
            self.on_read_index_confirmed(ctx, &state);
        }
        let after_write = self.must_write_before_messages(ctx, &ready);
        let messages = ready.take_messages();
        mark!(ctx.env.points, site::BATCH_WOULD_SKIP_ENTRIES, guard::batch_would_skip_entries(&messages));
        for message in messages {
            self.send(ctx, message, after_write);
        }
        let (region, me) = (self.region.id, self.me.id);
        let (number, mut written) = (ready.number(), false);
        if !ready.snapshot().is_empty() {
            let snapshot = ready.snapshot().clone();
            let hard = ready.hs().cloned().unwrap_or_else(|| self.raw.raft.hard_state());
            self.begin_snapshot_apply(ctx, &snapshot, &hard, number);
            written = true;
        }
        let entries = ready.take_entries();
        let last = entries.last().map_or(0, |entry| entry.index);
        if let Some(index) = entries.first().map(|entry| entry.index) {
            let last_index = self.log().last_index();
            if index <= last_index {
                ctx.env.emit(Fact::LogConflict { region, peer: me, index, last_index });
            }
            self.raw.mut_store().append(&entries);
            ctx.log.log.append(region, me, entries);
            written = true;
        }
        let mut commit_rises = false;
        if let Some(hard) = ready.hs() {
            let term_and_vote = (hard.term, hard.vote);
            written |= term_and_vote != self.term_and_vote;
            self.term_and_vote = term_and_vote;
            commit_rises = true;
            if hard.commit > self.committed {
                self.on_committed(ctx, hard.commit);
            }
        }
        if written && (commit_rises || self.commit_unwritten) {
            self.write_hard_state(ctx);
        } else {
            self.commit_unwritten |= commit_rises;
        }
        ctx.log.sync |= ready.must_sync();
        let persisted = ready.take_persisted_messages();
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        let waits = written || !self.unpersisted_readies.is_empty();
        for message in persisted {
            // The defect acknowledges appends that are not on disk yet.
            let append = message.get_msg_type() == MessageType::MsgAppendResponse;
            let early = append && waits && defect!(ctx.env.points, defects::TIKV_994);
            self.send(ctx, message, waits && !early);
        }
        if waits {
            // The log writer itself sends a follower's acknowledgement, so the follower does not
            // have to wait for the write.
            let urgent = self.raw.raft.state != StateRole::Follower || self.applying.is_some();
            if !urgent {
                self.last_lazy_ready = number;
            }
            ctx.log.written.push(Written { region, instance: self.instance, number, urgent });
            self.unpersisted_readies.push_back((number, last));
        } else {
            self.on_ready_persisted(ctx, number);
        }
        self.schedule_apply(ctx, committed);
    }

    /// Adds the term, the vote and the commit index to the next write of the log. A new commit
    /// index alone needs no write of its own, because a restarted peer learns it again.
    pub(super) fn write_hard_state(&mut self, ctx: &mut PollContext) {
        let (term, vote) = self.term_and_vote;
        self.commit_unwritten = false;
        // The defect writes no hard state for an uninitialized peer.
        if !defect!(ctx.env.points, defects::TIKV_9579, !self.region.is_initialized()) {
            ctx.log.log.hard_state(self.region.id, self.me.id, term, vote, self.committed);
        }
    }

    fn on_committed(&mut self, ctx: &mut PollContext, index: u64) {
        self.committed = index;
        let (region, peer, term) = (self.region.id, self.me.id, self.role_term);
        ctx.env.emit(Fact::Committed { region, peer, term, index });
        if self.is_leader() {
            let renewed = self.lease.commit(index);
            self.emit_lease_renewed(ctx, renewed);
        }
    }

    fn on_role_change(&mut self, ctx: &mut PollContext, ready: &Ready) {
        let (role, term, leader) = (self.raw.raft.state, self.raw.raft.term, self.raw.raft.leader_id);
        let (region, peer) = (self.region.id, self.me.id);
        if role != self.role || term != self.role_term {
            if self.role == StateRole::Leader {
                if self.lease.reset(ctx.env.now()) {
                    self.emit_lease_revoked(ctx, "stepped-down");
                }
                self.admin = None;
                self.raw.skip_bcast_commit(true);
                self.asking_split = false;
                self.drop_proposals();
                self.raw.mut_store().offer_snapshot(None);
                ctx.peer_requests.push(PeerRequest::ReportRegion(region));
                if let Some(cache) = &ctx.cache {
                    cache.invalidate(&self.region, cache::Event::BecomeFollower);
                }
            }
            for read in self.reads.take_all() {
                read.responder.send(not_leader(self.leader()));
            }
            ctx.env.emit(Fact::RoleChanged { region, peer, term, role: role_name(role).into() });
        }
        if role == StateRole::Leader && (self.role != StateRole::Leader || term != self.role_term) {
            self.lease.reset(ctx.env.now());
            if self.merging.is_some() {
                self.lease.suspend(ctx.env.now());
            }
            let first = ready.entries().iter().find(|entry| entry.term == term);
            let last_index = first.map_or(self.raw.raft.raft_log.last_index(), |entry| entry.index - 1);
            let last_term = self.raw.raft.raft_log.term(last_index).unwrap_or(0);
            ctx.env.emit(Fact::Elected { region, peer, term, last_index, last_term });
            self.snapshot_index_max = last_index;
            self.lease.propose(self.raw.raft.raft_log.last_index(), ctx.now);
            if self.is_force_leader() {
                // A force leader has no quorum, so it must not have a lease.
                self.lease.revoke_for_term(ctx.env.now());
            }
            ctx.peer_requests.push(PeerRequest::ReportRegion(region));
            if ctx.cache.as_ref().is_some_and(|cache| cache.is_manual(&self.region)) {
                self.load_into_cache(ctx, "become-leader");
            }
        }
        if leader != self.leader && leader != 0 {
            self.leaderless_since = None;
        }
        (self.role, self.role_term, self.leader) = (role, term, leader);
    }

    /// Asks the cache to load the region, and apply to start the load.
    pub fn load_into_cache(&mut self, ctx: &mut PollContext, cause: &'static str) {
        let Some(cache) = &ctx.cache else { return };
        let ready = self.region.is_initialized() && self.applying.is_none() && self.closing.is_none();
        if ready && cache.load(&self.region, cause) {
            ctx.apply.push(Task::PrepareCache { region: self.region.id, peer: self.me.id });
        }
    }

    /// Sends a raft message, either now or after the next write of the log.
    pub(super) fn send(&mut self, ctx: &mut PollContext, message: Message, after_write: bool) {
        let Some(to) = self.peer_address(message.to) else { return };
        let (region, peer, term) = (self.region.id, self.me.id, message.term);
        let fact = match message.get_msg_type() {
            MessageType::MsgSnapshot => {
                self.snapshot_index_max = self.snapshot_index_max.max(message.get_snapshot().get_metadata().index);
                ctx.peer_requests.push(PeerRequest::SendSnapshot(self.region.clone(), self.me, to, Box::new(message)));
                return;
            }
            MessageType::MsgAppendResponse if !message.reject && message.index > 0 => {
                Some(Fact::Acknowledged { region, peer, term, index: message.index })
            }
            MessageType::MsgRequestVoteResponse if !message.reject => {
                Some(Fact::VoteSent { region, peer, term, to: message.to })
            }
            MessageType::MsgRequestVote => Some(Fact::VoteSent { region, peer, term, to: peer }),
            MessageType::MsgReadIndexResp if self.raw.raft.commit_to_current_term() => {
                self.emit_read_index_answered(ctx, message.index);
                None
            }
            MessageType::MsgTimeoutNow => {
                // The other peer may campaign as soon as this message arrives, however late that
                // is.
                if self.lease.revoke_for_term(ctx.env.now()) {
                    self.emit_lease_revoked(ctx, "transfer");
                }
                None
            }
            _ => None,
        };
        let Some(message) = self.encode_raft_message(to, &message) else { return };
        let outgoing = Outgoing { store: to.store, message, fact };
        if after_write {
            ctx.log.messages.push(outgoing);
        } else {
            ctx.out.push(outgoing);
        }
    }

    /// The address of a peer. For an unknown peer, this is the store that sent its last message.
    fn peer_address(&self, peer: u64) -> Option<crate::region::Peer> {
        self.region.peer(peer).copied().or_else(|| self.peer_cache.get(&peer).copied())
    }

    fn schedule_apply(&mut self, ctx: &mut PollContext, entries: Vec<raft::eraftpb::Entry>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        self.last_scheduled = last;
        let mut proposals: Vec<Proposal> = Vec::new();
        while self.proposals.front().is_some_and(|proposal| proposal.index <= last) {
            proposals.extend(self.proposals.pop_front());
        }
        ctx.apply.push(Task::Entries { region: self.region.id, peer: self.me.id, entries, proposals });
    }

    /// Starts to apply a snapshot, which replaces all data of the peer. The state Applying becomes
    /// durable first. Then the files go into the engine.
    fn begin_snapshot_apply(
        &mut self,
        ctx: &mut PollContext,
        snapshot: &raft::eraftpb::Snapshot,
        hard: &raft::eraftpb::HardState,
        ready: u64,
    ) {
        let data = SnapshotData::decode(snapshot.data.clone()).expect("the snapshot was decoded before raft-rs got it");
        let (index, term) = (snapshot.get_metadata().index, snapshot.get_metadata().term);
        let state = ApplyState {
            applied_index: index,
            applied_term: term,
            truncated_index: index,
            truncated_term: term,
            safe_point: data.safe_point,
            newest: data.newest,
        };
        if let Some(cache) = &ctx.cache {
            cache.invalidate(&self.region, cache::Event::ApplySnapshot);
        }
        let (before, region) = (self.region.clone(), Arc::new(data.region));
        let (id, me) = (region.id, region.peer(self.me.id).copied().unwrap_or(self.me));
        let stage = Stage::Applying;
        let sources = data.sources.unwrap_or_default();
        ctx.log.engine.put(Family::Raft, key::merge_sources(id), encode(&sources));
        self.set_merges(&Merges { prepared: None, sources: Arc::new(sources) });
        let stored =
            RegionState { region: (*region).clone(), peer: me, stage: stage as i32, index, term, ..Default::default() };
        let raft = SnapshotRaftState { term: hard.term, vote: hard.vote, commit: hard.commit, snapshot_term: term };
        ctx.log.engine.put(Family::Raft, key::region_state(id), encode(&stored));
        ctx.log.engine.put(Family::Raft, key::apply_state(id), encode(&state));
        ctx.log.engine.put(Family::Raft, key::snapshot_raft_state(id), encode(&raft));
        ctx.log.log.start(id, me.id, index, term);
        let (state_name, written) = (stage.name().into(), region.clone());
        ctx.env.emit(region::Fact::StateWritten { region: written, peer: me.id, state: state_name, index, term });
        self.raw.mut_store().restart(index, term, membership::conf_state(&region));
        ctx.apply.push(Task::Close { region: id, peer: me.id });
        self.set_region(region.clone());
        self.last_scheduled = index;
        let (scheduled, durable, apply_closed, abort) = (false, false, false, Arc::default());
        self.applying = Some(ApplyingSnapshot { index, term, state, scheduled, durable, apply_closed, ready, abort });
        ctx.peer_requests.push(PeerRequest::ReplaceRegion(before, region, self.me.id, index));
    }

    /// Begins a round for the reads of this poll.
    fn begin_round(&mut self, ctx: &mut PollContext) {
        if !self.reads.needs_round() {
            return;
        }
        if self.is_leader() && !self.raw.raft.commit_to_current_term() {
            self.emit_read_index_early(ctx);
            if defect!(ctx.env.points, defects::TIKV_9208) {
                let index = self.raw.raft.raft_log.committed;
                let round = self.reads.begin_round(ctx.now);
                self.reads.confirm(round, index);
                self.emit_read_index_answered(ctx, index);
            }
            // Without the defect, the reads wait until this leader knows the commit index.
            return;
        }
        if !self.is_leader() && self.leader_id() == 0 {
            for read in self.reads.take_all() {
                read.responder.send(not_leader(None));
            }
            return;
        }
        let round = self.reads.begin_round(ctx.now);
        if self.is_leader() {
            ctx.env.emit(Fact::RoundBegun { region: self.region.id, peer: self.me.id, round });
        }
        self.raw.read_index(round.to_be_bytes().to_vec());
    }

    fn on_read_index_confirmed(&mut self, ctx: &mut PollContext, state: &raft::ReadState) {
        // The leader may have added a number of its own.
        let Some(round) = state.request_ctx.first_chunk() else { return };
        if self.is_leader() {
            self.emit_read_index_answered(ctx, state.index);
        }
        let round = u64::from_be_bytes(*round);
        if let Some(began) = self.reads.confirm(round, state.index)
            && self.is_leader()
        {
            ctx.env.emit(Fact::RoundConfirmed { region: self.region.id, peer: self.me.id, round });
            let from = if defect!(ctx.env.points, test_defects::LEASE_STARTS_LATE) { ctx.now } else { began };
            let renewed = self.lease.renew(from);
            self.emit_lease_renewed(ctx, renewed);
        }
    }

    /// Serves the reads that are confirmed and whose index is applied.
    fn serve(&mut self, ctx: &mut PollContext) {
        if self.applying.is_some() {
            return;
        }
        let ready = self.reads.take_ready(self.state.applied_index);
        if !ready.is_empty() {
            self.serve_reads(ctx, ready);
        }
    }

    /// Passes reads on to the reader, if their epoch is still current.
    pub(super) fn serve_reads(&mut self, ctx: &mut PollContext, reads: Vec<Read>) {
        let mut served = Vec::with_capacity(reads.len());
        for read in reads {
            if read.epoch.version != self.region.epoch.version {
                read.responder.send(crate::store::service::epoch_not_match(vec![(*self.region).clone()]));
                continue;
            }
            let (start, end) = match &read.query {
                Query::Get(get) => (get.key.clone(), Default::default()),
                Query::Scan(scan) => (scan.start.clone(), scan.end.clone()),
            };
            ctx.env.emit(Fact::ReadAdmitted { region: self.region.id, version: read.epoch.version, start, end });
            ctx.env.emit(Fact::ReadServed {
                region: self.region.id,
                peer: self.me.id,
                term: self.term(),
                by: read.by.into(),
                applied: self.state.applied_index,
            });
            served.push(read);
        }
        if !served.is_empty() {
            ctx.reads.push((self.region.clone(), self.state.safe_point, served));
        }
    }
}
