//! Handles and sends messages between the peers of a region: those of raft-rs, and a few others.
//!
//! If a message comes from a removed peer, the receiver drops it and tells the sender. For an
//! election timeout after a restart, a peer withholds its votes.

use failpoints::{defect, mark};
use prost::Message as _;
use protobuf::{CodedOutputStream, Message as _};
use raft::eraftpb::{Message, MessageType};

use super::Peer;
use crate::{
    cache, defects,
    env::Instant,
    region::{Peer as PeerMeta, PeerId, StoreId},
    store::{
        fact::raft::Fact,
        poll_context::{PeerRequest, PollContext},
        raft_client::Outgoing,
        site,
    },
    wire::peer::{ExtraMessage, MessageHeader, Nothing, PeerMessage},
};

/// The context of vote requests that follow a transfer of leadership. They do not have to respect
/// the lease, because the old leader has given it up.
const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// The peer id in a question to a store. No peer has it, so only a store that has removed its peer answers.
const ANY_PEER: PeerId = 0;

impl Peer {
    /// Handles a message from a peer on another store.
    pub fn on_message(&mut self, ctx: &mut PollContext, message: PeerMessage) {
        if message.to.id != self.me.id {
            return;
        }
        let is_from_a_store =
            message.from.id == ANY_PEER && matches!(message.extra, Some(ExtraMessage::RegionMerged(_)));
        mark!(ctx.env.points, site::ANOTHER_STORE_REPORTS_A_MERGE, is_from_a_store);
        if !is_from_a_store && self.is_from_removed_peer(ctx, &message) {
            return;
        }
        if let Some(bytes) = message.raft {
            match Message::parse_from_carllerche_bytes(&bytes) {
                Ok(raft) => {
                    self.wake_on_message(ctx, message.from, &raft);
                    self.step(ctx, message.from, raft);
                }
                Err(_) => self.emit_refused(ctx, "unreadable-message"),
            }
            return;
        }
        match message.extra {
            Some(ExtraMessage::PeerRemoved(_)) if self.on_removal_confirmed(ctx, &message) => {}
            Some(ExtraMessage::PeerRemoved(_)) if self.may_still_be_needed(&message) => {
                mark!(ctx.env.points, site::LEARNER_REPORTS_REMOVAL_FIRST);
            }
            Some(ExtraMessage::PeerRemoved(_)) => {
                // A peer that lags behind would send this to a new peer, too. So only a newer
                // configuration counts.
                let mine = self.known_epoch();
                if mine.conf_ver > 0 && message.epoch.conf_ver > mine.conf_ver {
                    let has_no_range = !self.region.is_initialized();
                    mark!(ctx.env.points, site::REMOVED_BEFORE_ITS_RANGE, has_no_range && self.leader_id() != 0);
                    ctx.peer_requests.push(PeerRequest::Destroy(self.id(), self.me.id, "gone"));
                }
            }
            Some(ExtraMessage::HibernateRequest(state)) => self.on_hibernate_request(ctx, message.from, state),
            Some(ExtraMessage::HibernateResponse(state)) => self.on_hibernate_response(ctx, message.from, state),
            Some(ExtraMessage::CheckStalePeer(_)) => self.wake(ctx, "message"),
            Some(ExtraMessage::RequestRollback(request)) => self.on_rollback_request(ctx, message.from, request),
            Some(ExtraMessage::RegionMerged(merged)) => {
                ctx.peer_requests.push(PeerRequest::Merged(self.id(), self.me.id, merged.target))
            }
            Some(ExtraMessage::PreloadRegion(_)) if ctx.cache.is_some() => {
                ctx.env.emit(cache::fact::Fact::PreloadAsked { region: self.id(), peer: self.me.id });
                self.load_into_cache(ctx, "preload");
            }
            Some(ExtraMessage::PreloadRegion(_)) => {}
            Some(ExtraMessage::PeerDestroyed(_))
                if self.is_leader() && self.silent.mark_destroyed(message.from.id, ctx.now) =>
            {
                ctx.peer_requests.push(PeerRequest::ReportRegion(self.id()));
            }
            Some(ExtraMessage::PeerDestroyed(_)) => {}
            None => {}
        }
    }

    /// Whether a message shows that the region has removed this peer, and has added a newer one on this store. As in
    /// TiKV, the store then destroys this peer, because all peers that it knows and could ask may be lost.
    ///
    /// A peer with data gives way only to a newer configuration, because ids need not be added in their order.
    pub fn is_superseded_by(&self, message: &PeerMessage) -> bool {
        let is_outdated = !self.region.is_initialized() || message.epoch.conf_ver > self.region.epoch.conf_ver;
        message.to.id > self.me.id && is_outdated
    }

    /// Drops a message from a removed peer, and tells the sender. The sender was removed if the
    /// region does not list it, although its configuration is not newer than this peer's.
    fn is_from_removed_peer(&mut self, ctx: &mut PollContext, message: &PeerMessage) -> bool {
        let known = !self.region.is_initialized() || self.region.peer(message.from.id).is_some();
        if known || message.epoch.conf_ver > self.region.epoch.conf_ver {
            return false;
        }
        ctx.env.emit(Fact::StaleMessage {
            region: self.id(),
            from: message.from.id,
            from_store: message.from.store,
            to: self.me.id,
        });
        if !matches!(message.extra, Some(ExtraMessage::PeerRemoved(_))) {
            self.send_extra(ctx, message.from, ExtraMessage::PeerRemoved(Nothing {}));
        }
        true
    }

    fn step(&mut self, ctx: &mut PollContext, from: PeerMeta, mut message: Message) {
        if self.region.peer(from.id).is_none() {
            self.peer_cache.insert(from.id, from);
        }
        self.silent.heard_from(from.id);
        self.last_message_at = ctx.now;
        let kind = message.get_msg_type();
        match kind {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                let embargo = self.embargo.is_some_and(|until| ctx.env.now() < until);
                let (region, peer, term, to) = (self.id(), self.me.id, message.term, message.from);
                ctx.env.emit(Fact::VoteAsked { region, peer, term, from: to, embargo });
                mark!(ctx.env.points, site::REMOVED_VOTER_IS_NEEDED, self.is_removed_voter());
                let sound = !defect!(ctx.env.points, defects::TIKV_15035, embargo);
                if embargo && sound && message.context != CAMPAIGN_TRANSFER {
                    ctx.env.emit(Fact::VoteWithheld { region, peer, term, to });
                    return;
                }
                if embargo && sound {
                    ctx.env.emit(Fact::EmbargoWaived { region, peer, term, to });
                }
            }
            MessageType::MsgReadIndex if self.is_leader() && !self.raw.raft.commit_to_current_term() => {
                self.emit_read_index_early(ctx);
                // raft-rs drops the request, and the replica repeats it. The defect answers it.
                if defect!(ctx.env.points, defects::TIKV_9208) {
                    let index = self.raw.raft.raft_log.committed;
                    let mut answer = Message::default();
                    answer.set_msg_type(MessageType::MsgReadIndexResp);
                    (answer.to, answer.from, answer.term) = (from.id, self.me.id, self.term());
                    answer.index = index;
                    answer.entries = message.entries;
                    self.emit_read_index_answered(ctx, index);
                    self.send(ctx, answer, false);
                }
                return;
            }
            MessageType::MsgTransferLeader => return,
            MessageType::MsgReadIndex if self.is_removed_voter() => return,
            MessageType::MsgReadIndex if self.is_leader() => self.make_read_index_unique(ctx, &mut message),
            MessageType::MsgAppendResponse if self.is_removed_voter() => self.cap_acknowledged_index(ctx, &mut message),
            MessageType::MsgTimeoutNow => return self.take_over(ctx, ctx.now, message),
            _ => {}
        }
        // raft-rs refuses messages of unknown peers and of old terms.
        let _ = self.raw.step(message);
    }

    /// Campaigns, because the leader transfers its leadership to this peer.
    ///
    /// raft-rs ignores the request if the peer has not applied the change that made it a voter.
    /// Then the leader would refuse proposals for an election timeout. So the peer keeps the
    /// request until it has applied everything that it knows to be committed, or the leader has
    /// given up.
    ///
    /// While a snapshot is being applied, the log has no entries between the applied index and the
    /// commit index. raft-rs would read there before the election.
    fn take_over(&mut self, ctx: &mut PollContext, asked: Instant, message: Message) {
        let log = &self.raw.raft.raft_log;
        if ctx.now.since(asked) >= ctx.options.election_timeout_min() {
            return;
        }
        mark!(ctx.env.points, site::TRANSFER_DURING_A_SNAPSHOT, self.applying.is_some());
        let is_voter = self.raw.raft.promotable();
        mark!(ctx.env.points, site::TRANSFER_BEFORE_A_PROMOTION, self.applying.is_none() && !is_voter);
        let is_behind = if self.applying.is_some() { !super::guard::are_off(ctx) } else { log.applied < log.committed };
        if is_behind || ctx.disk_hangs || self.must_write_before_election(ctx) {
            self.early_transfer = Some((asked, message));
        } else {
            let _ = self.raw.step(message);
        }
    }

    /// Handles a transfer of leadership that came too early.
    pub(super) fn resume_transfer(&mut self, ctx: &mut PollContext) {
        if let Some((asked, message)) = self.early_transfer.take() {
            self.take_over(ctx, asked, message);
        }
    }

    /// Sends a message that is not for raft-rs. The network may lose it.
    pub(super) fn send_extra(&self, ctx: &mut PollContext, to: PeerMeta, extra: ExtraMessage) {
        let message = self.message(to, Some(extra)).encode_to_vec();
        ctx.out.push(Outgoing { store: to.store, message, fact: None });
    }

    /// Encodes a raft message to a peer.
    pub(super) fn encode_raft_message(&mut self, to: PeerMeta, message: &Message) -> Option<Vec<u8>> {
        if self.message_headers.get(&to.id).is_none_or(|(known, _)| *known != to) {
            let header = MessageHeader::of(&self.message(to, None));
            self.message_headers.insert(to.id, (to, header));
        }
        let (_, header) = &self.message_headers[&to.id];
        let mut written = Ok(());
        let encoded = header.raft(message.compute_size() as usize, |out| {
            let mut out = CodedOutputStream::bytes(out);
            written = message.write_to_with_cached_sizes(&mut out);
        });
        written.ok().map(|()| encoded)
    }

    /// Asks the other peers whether this one was removed from the region.
    pub fn ask_if_removed(&self, ctx: &mut PollContext) {
        ctx.env.emit(Fact::StaleSuspected { region: self.id(), peer: self.me.id });
        for peer in &self.region.peers {
            if peer.id != self.me.id {
                self.send_extra(ctx, *peer, ExtraMessage::CheckStalePeer(Nothing {}));
            }
        }
    }

    /// Asks the stores on which this peer knows no member whether its region was merged. The region may have replaced
    /// all its members before the merge, and only the stores of the last ones have a record of it. The answer names the
    /// target, so the raft loop can keep this peer for as long as the target may need it.
    pub(crate) fn ask_if_merged(&self, ctx: &mut PollContext, stores: &[StoreId]) {
        for &store in stores.iter().filter(|&&store| store != self.me.store && self.region.peer_on(store).is_none()) {
            let to = PeerMeta { id: ANY_PEER, store, ..PeerMeta::default() };
            self.send_extra(ctx, to, ExtraMessage::CheckStalePeer(Nothing {}));
        }
    }

    fn message(&self, to: PeerMeta, extra: Option<ExtraMessage>) -> PeerMessage {
        PeerMessage {
            region: self.region.id,
            from: self.me,
            to,
            epoch: self.region.epoch,
            start: self.region.start.clone(),
            end: self.region.end.clone(),
            raft: None,
            extra,
        }
    }
}
