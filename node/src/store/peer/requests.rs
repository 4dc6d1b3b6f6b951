//! Handles requests of clients and of the placement driver: checks, reads and proposals.
//!
//! The writes of one poll are proposed together, in one raft message. Only one admin command can be
//! in progress at a time.

use std::time::Duration;

use failpoints::{defect, mark};
use prost::Message as _;
use raft::eraftpb::{Entry, Message, MessageType};

use super::{Peer, membership, split};
use crate::{
    cache,
    region::PeerId,
    store::{
        apply::Proposal,
        fact::raft::Fact,
        poll_context::{PeerRequest, PollContext},
        service::{Query, Read, Responder, epoch_not_match, not_leader, refusal},
        site,
    },
    test_defects,
    wire::{
        command::{
            Body, ChangePeers, Collect, Command, CompactLog, ComputeHash, PeerChange, Split, SplitChild, VerifyHash,
            Write,
        },
        kv::{Answer, Ask, Done, ReadBy, Reason, Request},
        peer::{ExtraMessage, Nothing},
        placement::ChildIds,
    },
};

impl Peer {
    /// Handles a client's request.
    pub fn on_request(&mut self, ctx: &mut PollContext, request: Request, responder: Responder) {
        self.wake(ctx, "request");
        if let Err(answer) = self.check_request(ctx, &request) {
            return responder.send(answer);
        }
        let epoch = request.epoch;
        match request.ask {
            None => responder.refuse(Reason::Invalid, "the request is empty"),
            Some(Ask::Get(get)) => {
                if !self.region.contains(&get.key) {
                    return responder.send(self.key_not_in_region());
                }
                let by = get.by();
                self.read(ctx, Query::Get(get), by, epoch, responder);
            }
            Some(Ask::Scan(scan)) => {
                let ends = if scan.end.is_empty() { &self.region.end } else { &scan.end };
                let beyond = !self.region.end.is_empty() && (ends.is_empty() || *ends > self.region.end);
                if !self.region.contains(&scan.start) || beyond {
                    return responder.send(self.key_not_in_region());
                }
                let by = scan.by();
                self.read(ctx, Query::Scan(scan), by, epoch, responder);
            }
            Some(Ask::Write(write)) => self.write(ctx, write, responder),
            Some(Ask::Split(at)) => {
                let request = Request { ask: Some(Ask::Split(at.clone())), ..request };
                self.request_split(ctx, request, at.keys, responder);
            }
            Some(Ask::ChangePeers(change)) => self.change_peers(ctx, &change.changes, responder),
            Some(Ask::TransferLeader(transfer)) => self.transfer(ctx, transfer.to, responder),
            Some(Ask::ComputeHash(_)) => self.admin(ctx, "compute-hash", Body::ComputeHash(ComputeHash {}), responder),
            Some(Ask::CompactLog(_)) => self.compact_log(ctx, responder),
            Some(Ask::Merge(into)) => {
                ctx.peer_requests.push(PeerRequest::AskMerge(self.region.id, self.me.id, into.target, responder));
            }
        }
    }

    /// Checks whether the peer can serve a request. Returns the refusal if it cannot.
    fn check_request(&self, ctx: &PollContext, request: &Request) -> Result<(), Answer> {
        if !self.region.is_initialized() || self.applying.is_some() || self.is_removed_voter() {
            return Err(not_leader(self.leader()));
        }
        let by = match &request.ask {
            Some(Ask::Get(get)) => Some(get.by()),
            Some(Ask::Scan(scan)) => Some(scan.by()),
            _ => None,
        };
        if by != Some(ReadBy::Replica) && !self.is_leader() {
            self.emit_refused(ctx, "not-leader");
            return Err(not_leader(self.leader()));
        }
        if self.recovery.is_under_way() {
            self.emit_refused(ctx, "recovery-under-way");
            return Err(refusal(Reason::ServerIsBusy, "an unsafe recovery of the region is in progress"));
        }
        if self.merging.is_some() {
            self.emit_refused(ctx, "merging");
            return Err(refusal(Reason::Merging, format!("region {} is prepared for a merge", self.region.id)));
        }
        let (known, asked) = (self.region.epoch, request.epoch);
        let fits = match &request.ask {
            Some(Ask::Get(_) | Ask::Scan(_) | Ask::Write(_)) => known.version == asked.version,
            _ => known == asked,
        };
        if !fits {
            self.emit_refused(ctx, "epoch-not-match");
            return Err(epoch_not_match(vec![(*self.region).clone()]));
        }
        let is_full = self.proposals.len() + self.pending_writes.len() >= ctx.options.pending_proposals_max;
        let is_late = ctx.now.0 / 250_000_000 % 2 == 1;
        if is_full || (is_late && defect!(ctx.env.points, test_defects::BUSY_FOR_NO_REASON)) {
            self.emit_refused(ctx, "server-is-busy");
            return Err(refusal(Reason::ServerIsBusy, "too many commands are in progress"));
        }
        Ok(())
    }

    fn key_not_in_region(&self) -> Answer {
        refusal(Reason::KeyNotInRegion, format!("a key is outside of region {}", self.region.id))
    }

    fn read(
        &mut self,
        ctx: &mut PollContext,
        query: Query,
        by: ReadBy,
        epoch: crate::region::Epoch,
        responder: Responder,
    ) {
        let read = |by| Read { query, epoch, by, responder };
        match by {
            ReadBy::Lease if self.can_read_locally(ctx) => {
                let now = ctx.env.now();
                if self.lease.is_short(now) {
                    self.reads.request_renewal(now, heartbeat_interval(ctx));
                }
                let read = read("lease");
                // A replica may have applied, and returned, an entry that this leader has committed
                // but not applied yet.
                let committed = self.raw.raft.raft_log.committed;
                if self.state.applied_index >= committed {
                    self.serve_reads(ctx, vec![read]);
                } else {
                    mark!(ctx.env.points, site::LEASE_READ_WAITS_FOR_APPLY);
                    ctx.env.emit(Fact::LeaseReadWaits { region: self.id(), peer: self.me.id, index: committed });
                    self.reads.wait(read, committed, now);
                }
            }
            ReadBy::Lease | ReadBy::ReadIndex => self.reads.push(read("read-index")),
            ReadBy::Replica => self.reads.push(read("replica")),
        }
    }

    /// Whether this leader may read without a quorum. It needs a lease, and it must have applied
    /// everything that was committed before its term.
    fn can_read_locally(&self, ctx: &PollContext) -> bool {
        self.is_leader()
            && self.role_term == self.term()
            && self.state.applied_term == self.term()
            && self.lease.is_valid(ctx.env.now())
    }

    fn write(&mut self, ctx: &mut PollContext, write: Write, responder: Responder) {
        if write.mutations.is_empty() {
            return responder.refuse(Reason::Invalid, "the write is empty");
        }
        if write.mutations.iter().any(|mutation| mutation.timestamp == 0) {
            return responder.refuse(Reason::Invalid, "a mutation needs a timestamp");
        }
        if write.mutations.iter().any(|mutation| !self.region.contains(&mutation.key)) {
            return responder.send(self.key_not_in_region());
        }
        let command = self.command(Body::Write(write));
        if command.len() > ctx.options.raft_entry_max_bytes {
            return responder.refuse(Reason::Invalid, format!("the write has {} bytes", command.len()));
        }
        self.pending_writes.push((Entry { data: command.into(), ..Entry::default() }, responder));
    }

    fn command(&self, body: Body) -> Vec<u8> {
        Command { region: self.region.id, epoch: self.region.epoch, body: Some(body) }.encode_to_vec()
    }

    /// Proposes the writes of this poll in one raft message.
    pub(super) fn propose_pending_writes(&mut self, ctx: &mut PollContext) {
        if self.pending_writes.is_empty() {
            return;
        }
        let (entries, responders): (Vec<Entry>, Vec<Responder>) = self.pending_writes.drain(..).unzip();
        let (before, term) = (self.raw.raft.raft_log.last_index(), self.term());
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.me.id;
        message.set_entries(entries.into());
        let proposed = self.is_leader() && self.raw.step(message).is_ok();
        if !proposed {
            for responder in responders {
                if self.is_leader() {
                    responder.refuse(
                        Reason::ServerIsBusy,
                        "a leader transfer is in progress, or too many entries are uncommitted",
                    );
                } else {
                    responder.send(not_leader(self.leader()));
                }
            }
            return;
        }
        let last = self.raw.raft.raft_log.last_index();
        assert_eq!(last - before, responders.len() as u64, "every proposal becomes an entry");
        let (region, peer) = (self.region.id, self.me.id);
        for (index, responder) in (before + 1..).zip(responders) {
            ctx.env.emit(Fact::Proposed { region, peer, term, kind: "normal".into() });
            self.proposals.push_back(Proposal { index, term, responder });
        }
        self.lease.propose(last, ctx.now);
    }

    /// Proposes an admin command, unless another one is in progress.
    pub(super) fn admin(&mut self, ctx: &mut PollContext, kind: &'static str, body: Body, responder: Responder) {
        let is_rollback = matches!(body, Body::RollbackMerge(_));
        if self.recovery.is_under_way() && !is_rollback {
            return responder.refuse(Reason::ServerIsBusy, "an unsafe recovery of the region is in progress");
        }
        if self.merging.is_some() && !is_rollback {
            return responder.refuse(Reason::Merging, "the region is prepared for a merge");
        }
        if self.admin.is_some() || self.raw.raft.has_pending_conf() {
            return responder.refuse(Reason::AdminUnderWay, "another admin command is in progress");
        }
        self.propose_pending_writes(ctx);
        let data = self.command(body);
        let proposed = self.raw.propose(Vec::new(), data);
        self.proposed(ctx, kind, proposed, responder);
    }

    fn proposed(
        &mut self,
        ctx: &mut PollContext,
        kind: &'static str,
        proposed: raft::Result<()>,
        responder: Responder,
    ) -> bool {
        if proposed.is_err() || !self.is_leader() {
            responder.send(not_leader(self.leader().filter(|leader| leader.id != self.me.id)));
            return false;
        }
        let (index, term) = (self.raw.raft.raft_log.last_index(), self.term());
        self.proposals.push_back(Proposal { index, term, responder });
        self.admin = Some(index);
        // Without ticks, the leader would not repeat a lost message.
        if self.is_hibernated() {
            mark!(ctx.env.points, site::SLEEPING_LEADER_PROPOSES);
            self.wake(ctx, "request");
        }
        // Send the commit index at once when the entry is committed, so that all peers learn of the
        // region's change.
        self.raw.skip_bcast_commit(false);
        self.lease.propose(index, ctx.now);
        ctx.env.emit(Fact::Proposed { region: self.region.id, peer: self.me.id, term, kind: kind.into() });
        true
    }

    /// Starts a split: checks the keys, and asks the placement driver for ids. Without keys, the
    /// region is measured first to find one.
    fn request_split(
        &mut self,
        ctx: &mut PollContext,
        request: Request,
        keys: Vec<bytes::Bytes>,
        responder: Responder,
    ) {
        if self.admin.is_some() || self.asking_split {
            return responder.refuse(Reason::AdminUnderWay, "another admin command is in progress");
        }
        if keys.is_empty() {
            ctx.peer_requests.push(PeerRequest::MeasureRegion(
                self.region.id,
                self.me.id,
                Some((Box::new(request), responder)),
            ));
            return;
        }
        if let Err(why) = split::check(&self.region, &keys) {
            return responder.refuse(Reason::Invalid, why);
        }
        self.asking_split = true;
        ctx.peer_requests.push(PeerRequest::AllocSplitIds(
            self.region.id,
            self.me.id,
            Box::new(request),
            keys,
            responder,
        ));
    }

    /// Continues a split without keys. `middle` is a key in the middle of the region.
    pub fn split_at(
        &mut self,
        ctx: &mut PollContext,
        request: Request,
        middle: Option<bytes::Bytes>,
        responder: Responder,
    ) {
        if let Err(answer) = self.check_request(ctx, &request) {
            return responder.send(answer);
        }
        match middle {
            Some(key) => self.request_split(ctx, request, vec![key], responder),
            None => responder.refuse(Reason::Invalid, "the region has no key to split at"),
        }
    }

    /// Continues a split: proposes it with the ids from the placement driver.
    pub fn on_split_ids(
        &mut self,
        ctx: &mut PollContext,
        request: &Request,
        keys: Vec<bytes::Bytes>,
        ids: Result<Vec<ChildIds>, String>,
        responder: Responder,
    ) {
        self.asking_split = false;
        self.wake(ctx, "split");
        if let Err(answer) = self.check_request(ctx, request) {
            return responder.send(answer);
        }
        let ids = match ids {
            Ok(ids) if ids.len() == keys.len() => ids,
            Ok(_) => return responder.refuse(Reason::ServerIsBusy, "the placement driver returned too few ids"),
            Err(why) => return responder.refuse(Reason::ServerIsBusy, why),
        };
        let child =
            |(split_key, ids): (bytes::Bytes, ChildIds)| SplitChild { split_key, region: ids.region, peers: ids.peers };
        let split = Split { children: keys.into_iter().zip(ids).map(child).collect() };
        if split::regions(&self.region, &split).is_none() {
            return responder.refuse(Reason::Invalid, "the split does not fit the region");
        }
        self.admin(ctx, "split", Body::Split(split), responder);
        // The child may elect a leader on another store before this store has applied the split.
        if self.admin.is_some() && self.lease.suspend(ctx.env.now()) {
            self.emit_lease_revoked(ctx, "split");
        }
    }

    /// Proposes a membership change.
    pub fn change_peers(&mut self, ctx: &mut PollContext, changes: &[PeerChange], responder: Responder) {
        if self.admin.is_some() || self.raw.raft.has_pending_conf() {
            return responder.refuse(Reason::AdminUnderWay, "another admin command is in progress");
        }
        if self.merging.is_some() {
            return responder.refuse(Reason::Merging, "the region is prepared for a merge");
        }
        if let Err(why) = membership::check(&self.region, self.me.id, changes) {
            return responder.refuse(Reason::Invalid, why);
        }
        if !self.raw.raft.apply_to_current_term() {
            return responder.refuse(Reason::ServerIsBusy, "the leader has not applied an entry of its own term yet");
        }
        self.propose_pending_writes(ctx);
        let command = self.command(Body::ChangePeers(ChangePeers { changes: changes.to_vec() }));
        let change = membership::to_raft(changes, command);
        let proposed = self.raw.propose_conf_change(Vec::new(), change);
        self.proposed(ctx, "conf-change", proposed, responder);
    }

    /// Proposes to leave a joint configuration.
    pub(super) fn leave_joint(&mut self, ctx: &mut PollContext) {
        if self.raw.raft.apply_to_current_term() {
            self.change_peers(ctx, &[], Responder::none());
        }
    }

    /// Transfers leadership to another voter.
    pub fn transfer(&mut self, ctx: &mut PollContext, to: PeerId, responder: Responder) {
        let known = self.region.peer(to).filter(|peer| peer.role() == crate::region::Role::Voter);
        let known = known.copied();
        if known.is_none() || to == self.me.id {
            return responder.refuse(Reason::Invalid, format!("peer {to} is not another voter of the region"));
        }
        if self.admin.is_some() || self.raw.raft.has_pending_conf() {
            return responder.refuse(Reason::AdminUnderWay, "another admin command is in progress");
        }
        if self.silent.is_unreachable(to) {
            // The peer would not get the message, and the region would take no writes until the
            // transfer times out.
            mark!(ctx.env.points, site::TRANSFER_TO_AN_UNREACHABLE_STORE);
            return responder.refuse(Reason::ServerIsBusy, format!("peer {to} is unreachable"));
        }
        self.propose_pending_writes(ctx);
        let (region, peer) = (self.region.id, self.me.id);
        if ctx.cache.as_ref().is_some_and(|cache| cache.is_active(region))
            && let Some(to) = known
        {
            ctx.env.emit(cache::fact::Fact::PreloadSent { region, peer, to: to.id });
            self.send_extra(ctx, to, ExtraMessage::PreloadRegion(Nothing {}));
        }
        ctx.env.emit(Fact::TransferStarted { region, peer, to });
        // Revoke the lease before raft-rs sends the message that lets the other peer campaign.
        if self.lease.revoke_for_term(ctx.env.now()) {
            self.emit_lease_revoked(ctx, "transfer");
        }
        self.raw.transfer_leader(to);
        responder.send(Answer::Done(Done { regions: vec![(*self.region).clone()] }));
    }

    fn compact_log(&mut self, ctx: &mut PollContext, responder: Responder) {
        let index = self.state.applied_index.saturating_sub(1);
        match self.log().term_of(index) {
            Some(term) if index > self.log().truncated().0 => {
                self.admin(ctx, "compact-log", Body::CompactLog(CompactLog { index, term }), responder);
            }
            _ => responder.send(Answer::Done(Done { regions: vec![(*self.region).clone()] })),
        }
    }

    /// Proposes a log compaction if it would drop enough entries: those that all followers have, or
    /// more if the log is too long.
    pub fn collect_log(&mut self, ctx: &mut PollContext) {
        if !self.is_leader() || self.admin.is_some() || self.closing.is_some() {
            return;
        }
        let (first, applied) = (self.log().truncated().0, self.state.applied_index);
        let progress = self.raw.raft.prs().iter().map(|(_, progress)| progress.matched).min().unwrap_or(0);
        let index = if applied.saturating_sub(first) > ctx.options.raft_log_gc_count_limit {
            applied
        } else {
            progress.min(applied)
        };
        // Keep the last of them, so that a follower that is almost up to date needs no snapshot.
        let index = index.saturating_sub(1);
        if index < first + ctx.options.raft_log_gc_threshold {
            return;
        }
        if let Some(term) = self.log().term_of(index) {
            self.wake(ctx, "compact-log");
            self.admin(ctx, "compact-log", Body::CompactLog(CompactLog { index, term }), Responder::none());
        }
    }

    /// Proposes a larger safe point for the region.
    pub fn collect_versions(&mut self, ctx: &mut PollContext, safe_point: u64) {
        if defect!(ctx.env.points, test_defects::OLD_VERSIONS_STAY) {
            return;
        }
        if self.is_leader() && safe_point > self.state.safe_point && self.admin.is_none() && self.closing.is_none() {
            self.wake(ctx, "safe-point");
            self.admin(ctx, "collect", Body::Collect(Collect { safe_point }), Responder::none());
        }
    }

    /// Proposes that all replicas compare their hash with the leader's hash.
    pub fn verify_hash(&mut self, ctx: &mut PollContext, index: u64, digest: u64) {
        if self.is_leader() && self.admin.is_none() {
            self.admin(ctx, "verify-hash", Body::VerifyHash(VerifyHash { index, digest }), Responder::none());
        }
    }
}

fn heartbeat_interval(ctx: &PollContext) -> Duration {
    ctx.options.raft_base_tick * ctx.options.raft_heartbeat_ticks as u32
}
