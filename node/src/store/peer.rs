//! One peer of a region: it wraps raft-rs and turns its output into work for other tasks.
//!
//! A peer steps messages, proposals and ticks into raft-rs. The output becomes entries for the log
//! writer, commands for apply, messages to other stores and answers to clients. The peer pushes all
//! of it into the [`PollContext`]. It does no I/O and never waits.
//!
//! Each duty has its own file:
//! * `ready` handles the output of raft-rs, and [`log`] is the log that raft-rs reads.
//! * `requests` handles clients, and `message` handles messages of other peers.
//! * [`lease`] and [`read_index`] keep reads up to date.
//! * [`membership`], [`split`] and [`merge`] change the region.
//! * `guard` protects the peer from bugs of raft-rs.
//! * `snapshots`, `followers`, `hibernate`, `removed_voter` and [`unsafe_recovery`] have one
//!   subject each.

mod followers;
mod guard;
mod hibernate;
pub mod lease;
pub mod log;
pub mod membership;
pub mod merge;
mod message;
pub mod read_index;
mod ready;
mod removed_voter;
mod requests;
mod snapshots;
pub mod split;
pub mod unsafe_recovery;

use std::{collections::VecDeque, sync::Arc};

use sorted_vector_map::{SortedVectorMap, SortedVectorSet};
use tokio::sync::oneshot;

use failpoints::{defect, mark};
use raft::{
    Config, RawNode, StateRole,
    eraftpb::{HardState, Message},
};

use self::{lease::Lease, log::Log, read_index::Reads, snapshots::ApplyingSnapshot};
use super::{
    apply::Proposal,
    fact::raft::Fact,
    msg::StoreMsg,
    poll_context::PollContext,
    service::{Responder, not_leader, refusal},
    site,
    state::{ApplyState, Merges, Sources},
};
use crate::{
    defects,
    env::Instant,
    fact::Text,
    region::{Epoch, Peer as PeerMeta, PeerId, Region, RegionId},
    wire::{kv::Reason, peer::MessageHeader},
};

pub struct Peer {
    /// The region as of the last applied entry.
    pub region: Arc<Region>,
    pub me: PeerMeta,
    /// A number that is unique among the peers of this process. A split can replace a peer by
    /// another one with the same id.
    pub instance: u64,
    /// Messages of this poll that the peer has not handled yet.
    pub inbox: VecDeque<StoreMsg>,
    /// Whether the peer is in the loop's queue for this poll.
    pub queued: bool,
    /// Whether results for this peer wake the loop.
    pub urgent: bool,
    /// Set when the peer takes no more messages and waits for apply to close the region.
    pub closing: Option<&'static str>,
    /// Whether apply has closed the region.
    pub apply_closed: bool,
    /// A snapshot that is replacing the peer's data.
    pub applying: Option<ApplyingSnapshot>,
    /// Each fires when apply no longer reads the data that the snapshot replaces.
    pub old_data_unused: Vec<oneshot::Sender<()>>,
    /// The apply state, as written to the engine.
    pub state: ApplyState,
    /// The epoch of the message that created the peer, while it is uninitialized. The peer's record
    /// has it, too. Without it, all information of the placement driver would look newer than a
    /// restarted peer, and outdated information could make the peer destroy itself.
    pub created_epoch: Epoch,
    /// Approximate bytes and keys written since the region was measured.
    pub grown: (u64, u64),
    /// The bytes and keys of the region when it was measured.
    pub size: (u64, u64),
    /// Whether `size` is known, or the region has to be measured soon.
    pub is_measured: bool,
    /// Whether the region is being measured.
    pub measuring: bool,
    /// Set while a snapshot for a follower is being built.
    pub generating: Option<u64>,
    /// When the peer lost its leader.
    pub leaderless_since: Option<Instant>,
    /// How many times in a row the placement driver did not know the region.
    pub unknown_to_pd: u64,
    /// The merge that the region is prepared for.
    pub merging: Option<merge::Merging>,
    /// The regions that were merged into this one.
    pub sources: Arc<Sources>,
    /// Set when the region was merged into another one, so that the peer has to be destroyed.
    pub merged_into: Option<merge::MergedInto>,
    /// Merged regions that have to close before the peer can take the waiting snapshot.
    pub closing_sources: SortedVectorSet<RegionId>,

    raw: RawNode<Log>,
    role: StateRole,
    role_term: u64,
    leader: PeerId,
    committed: u64,
    /// The term and the vote that raft-rs last reported.
    term_and_vote: (u64, u64),
    /// Whether the log lacks the newest commit index.
    commit_unwritten: bool,
    /// The last committed entry that apply was given.
    last_scheduled: u64,
    /// The number and the last entry of each ready that is not durable yet.
    unpersisted_readies: VecDeque<(u64, u64)>,
    /// The last ready that was not urgent when the log writer got it.
    last_lazy_ready: u64,
    /// The last ready that changed the term or the vote.
    last_vote_ready: u64,
    pending_writes: Vec<(raft::eraftpb::Entry, Responder)>,
    proposals: VecDeque<Proposal>,
    catching_up: Option<merge::CatchUp>,
    /// The index of the admin command in progress.
    admin: Option<u64>,
    asking_split: bool,
    lease: Lease,
    reads: Reads,
    /// After a restart: until when the peer withholds its votes.
    embargo: Option<Instant>,
    hibernation: hibernate::Hibernation,
    /// Set when the region has removed this peer, and the peer stays for the sake of the others.
    removed_voter: Option<removed_voter::RemovedVoter>,
    /// A request of the leader to take over, which the peer cannot follow yet, and its time.
    early_transfer: Option<(Instant, Message)>,
    /// On a leader: the number of followers that need compacted entries, as last seen or reported.
    pending_followers: usize,
    /// On a leader: the largest index at which another peer's log may begin. This leader or an
    /// earlier one may have sent a snapshot up to there.
    snapshot_index_max: u64,
    /// On a leader: the followers that have sent nothing lately.
    silent: followers::SilentFollowers,
    /// Peers that have sent messages although the region does not list them.
    peer_cache: SortedVectorMap<PeerId, PeerMeta>,
    /// When the last raft message arrived.
    last_message_at: Instant,
    /// The encoded headers of messages to other peers. They are valid until the region changes.
    message_headers: SortedVectorMap<PeerId, (PeerMeta, MessageHeader)>,
    recovery: unsafe_recovery::Recovery,
}

impl Peer {
    /// Creates a peer with a new log or a recovered one.
    ///
    /// A `restarted` peer withholds its votes for an election timeout. Its acknowledgements from
    /// before the restart may still support the lease of a leader.
    pub fn new(
        ctx: &PollContext,
        region: Arc<Region>,
        me: PeerMeta,
        log: Log,
        state: ApplyState,
        restarted: bool,
    ) -> Peer {
        let options = &ctx.options;
        let config = Config {
            id: me.id,
            election_tick: options.raft_election_timeout_ticks,
            heartbeat_tick: options.raft_heartbeat_ticks,
            applied: state.applied_index,
            max_size_per_msg: options.raft_max_size_per_msg,
            max_inflight_msgs: options.raft_max_inflight_msgs,
            max_uncommitted_size: options.raft_max_uncommitted_bytes,
            max_committed_size_per_ready: 1 << 20,
            check_quorum: true,
            pre_vote: true,
            // If batching is on, raft-rs 0.7.0 adds entries to a queued empty append, even if the
            // index of that append no longer fits. Little is lost, because connections batch
            // messages anyway.
            batch_append: guard::are_off(ctx),
            // As in TiKV, the commit index travels with the next append or heartbeat.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let raw = RawNode::new(&config, log, &ctx.logger).expect("the settings are checked before a store starts");
        let hard = raw.raft.hard_state();
        // All stores were down before a restore, so no lease is left. The defect does not take that
        // into account.
        let spared = options.restoring && !defect!(ctx.env.points, defects::TIKV_15296);
        let embargo = (restarted && !spared).then(|| ctx.now + options.vote_embargo());
        Peer {
            instance: ctx.next_instance(),
            inbox: VecDeque::new(),
            queued: false,
            urgent: false,
            closing: None,
            apply_closed: false,
            applying: None,
            old_data_unused: Vec::new(),
            state,
            created_epoch: Epoch::default(),
            grown: (0, 0),
            size: (0, 0),
            is_measured: false,
            measuring: false,
            generating: None,
            leaderless_since: Some(ctx.now),
            unknown_to_pd: 0,
            merging: None,
            sources: Arc::default(),
            merged_into: None,
            closing_sources: SortedVectorSet::new(),
            catching_up: None,
            role: raw.raft.state,
            role_term: hard.term,
            leader: 0,
            committed: hard.commit,
            term_and_vote: (hard.term, hard.vote),
            commit_unwritten: false,
            last_scheduled: state.applied_index,
            unpersisted_readies: VecDeque::new(),
            last_lazy_ready: 0,
            last_vote_ready: 0,
            pending_writes: Vec::new(),
            proposals: VecDeque::new(),
            admin: None,
            asking_split: false,
            lease: Lease::new(options.raft_store_max_leader_lease),
            // Start at a number that no earlier instance of this peer has used, because answers to
            // its rounds may still arrive.
            reads: Reads::new(ctx.env.rng.next_u64() >> 8),
            embargo,
            hibernation: hibernate::Hibernation::default(),
            removed_voter: None,
            early_transfer: None,
            pending_followers: 0,
            snapshot_index_max: 0,
            silent: followers::SilentFollowers::default(),
            peer_cache: SortedVectorMap::new(),
            last_message_at: ctx.now,
            message_headers: SortedVectorMap::new(),
            recovery: unsafe_recovery::Recovery::default(),
            raw,
            region,
            me,
        }
    }

    pub fn id(&self) -> RegionId {
        self.region.id
    }

    /// The newest known epoch of the region. An uninitialized peer only knows the epoch of the
    /// message that created it.
    pub fn known_epoch(&self) -> Epoch {
        if self.region.is_initialized() { self.region.epoch } else { self.created_epoch }
    }

    /// Whether this peer believes that it is the leader.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// The id of the leader, or 0 if it is unknown.
    pub fn leader_id(&self) -> PeerId {
        self.raw.raft.leader_id
    }

    /// The leader, if the peer knows it and the region lists it.
    pub fn leader(&self) -> Option<PeerMeta> {
        self.region.peer(self.leader_id()).copied()
    }

    pub fn hard_state(&self) -> HardState {
        self.raw.raft.hard_state()
    }

    pub fn log(&self) -> &Log {
        self.raw.store()
    }

    /// Whether apply has returned everything that it was given.
    pub fn is_apply_idle(&self) -> bool {
        self.last_scheduled <= self.state.applied_index
    }

    /// The number of committed entries that apply has not returned.
    pub(super) fn entries_to_apply(&self) -> usize {
        self.last_scheduled.saturating_sub(self.state.applied_index) as usize
    }

    /// The number of writes that the log writer has not finished.
    pub(super) fn writes_under_way(&self) -> usize {
        self.unpersisted_readies.len()
    }

    /// Handles a tick of the raft loop.
    pub fn tick(&mut self, ctx: &mut PollContext) {
        if self.hibernation.is_hibernated() {
            return;
        }
        if self.commit_unwritten {
            self.write_hard_state(ctx);
        }
        self.step_down_if_disk_hangs(ctx);
        // Do not let the peer campaign while it applies a snapshot. raft-rs would look for entries
        // that the snapshot has replaced.
        if self.applying.is_none() || guard::are_off(ctx) {
            self.tick_raft(ctx);
        }
        // A peer that cannot campaign does not notice by itself that its leader is silent.
        let unheard = !self.raw.raft.promotable()
            && ctx.now.since(self.last_message_at) >= 2 * ctx.options.election_timeout_min();
        if self.leader_id() == 0 || unheard {
            self.leaderless_since.get_or_insert(ctx.now);
        } else {
            self.leaderless_since = None;
        }
        self.tick_recovery(ctx);
        self.tick_removed_voter(ctx);
        self.track_silent_followers(ctx);
        self.report_caught_up_followers(ctx);
        let timeout = ctx.options.election_timeout_min();
        let before = Instant(ctx.now.0.saturating_sub(timeout.as_nanos() as u64));
        for read in self.reads.take_expired(before) {
            read.responder.send(not_leader(self.leader()));
        }
        // A force leader leaves a joint configuration only when its plan demotes peers.
        let leaves = !self.is_force_leader() || self.is_demoting();
        if self.is_leader() && membership::is_joint(&self.region) && self.admin.is_none() && leaves {
            self.leave_joint(ctx);
        }
        self.tick_merge(ctx);
        self.tick_hibernation(ctx);
    }

    /// Handles a ready that is durable.
    pub fn on_written(&mut self, ctx: &mut PollContext, number: u64) {
        let mut last = 0;
        while let Some(&(ready, index)) = self.unpersisted_readies.front()
            && ready <= number
        {
            last = index.max(last);
            self.unpersisted_readies.pop_front();
        }
        if last > 0 && self.is_leader() {
            let (region, peer, term) = (self.id(), self.me.id, self.term());
            ctx.env.emit(Fact::Acknowledged { region, peer, term, index: last });
        }
        self.on_ready_persisted(ctx, number);
        if let Some(applying) = &mut self.applying
            && applying.ready <= number
        {
            applying.durable = true;
            self.schedule_applying(ctx);
        }
    }

    /// Handles a new apply state. The events of the entries are handled before. The newest
    /// `kept_entries` stay in memory.
    pub fn on_applied(&mut self, state: ApplyState, bytes: u64, keys: u64, kept_entries: usize) {
        self.grown = (self.grown.0 + bytes, self.grown.1 + keys);
        if state.applied_index > self.state.applied_index {
            self.state = state;
            self.raw.advance_apply_to(state.applied_index);
            self.raw.mut_store().evict(state.applied_index, kept_entries);
        }
    }

    /// Whether the peer needs the next result of the log writer or apply at once. A follower
    /// without waiting work can take it with the next append.
    pub fn needs_wake(&self) -> bool {
        let unwritten = self.unpersisted_readies.front().is_some_and(|&(number, _)| {
            self.committed > self.last_scheduled
                || (number <= self.last_lazy_ready && self.raw.raft.state != StateRole::Follower)
        });
        unwritten
            || !self.reads.is_idle()
            || self.applying.is_some()
            || self.has_snapshot_waiting()
            || !self.closing_sources.is_empty()
            || self.merging.is_some()
            || self.catching_up.is_some()
            || self.merged_into.is_some()
            || self.closing.is_some()
            || self.is_removed_voter()
            || self.early_transfer.is_some()
            || self.recovery.is_under_way()
    }

    /// Handles an admin command that was applied or skipped.
    pub fn on_admin_applied(&mut self, index: u64) {
        if self.admin.is_some_and(|under_way| under_way <= index) {
            self.admin = None;
            self.raw.skip_bcast_commit(true);
            if self.merging.is_none() {
                self.lease.resume();
            }
        }
    }

    /// Sets the merges that were read back or came with a snapshot.
    pub fn set_merges(&mut self, merges: &Merges) {
        self.merging = merges.prepared.clone().map(merge::Merging::new);
        self.sources = merges.sources.clone();
    }

    /// The merges of the region, for apply.
    pub fn merges(&self) -> Merges {
        let prepared = self.merging.as_ref().map(|merging| merging.state.clone());
        Merges { prepared, sources: self.sources.clone() }
    }

    /// Sets the region after an applied entry has changed it.
    pub fn set_region(&mut self, region: Arc<Region>) {
        if let Some(me) = region.peer(self.me.id) {
            self.me = *me;
        }
        self.region = region;
        self.message_headers.clear();
    }

    /// Applies a membership change to raft-rs.
    pub fn on_conf_changed(&mut self, ctx: &PollContext, change: &raft::eraftpb::ConfChangeV2) {
        // raft-rs already has the configuration of a waiting snapshot, which includes this change and later ones.
        if self.has_snapshot_waiting() {
            mark!(ctx.env.points, site::SNAPSHOT_OVERTAKES_A_CONF_CHANGE);
            return;
        }
        // raft-rs refuses the change here if it refused it when it was proposed.
        let _ = self.raw.apply_conf_change(change);
    }

    /// Drops the beginning of the log.
    pub fn compact(&mut self, ctx: &mut PollContext, index: u64, term: u64) {
        if index > self.log().truncated().0 {
            self.raw.mut_store().compact(index, term);
            ctx.log.log.compact(self.region.id, self.me.id, index);
        }
    }

    /// Passes on the entries that raft-rs has asked for.
    pub fn on_fetched(
        &mut self,
        ctx: &PollContext,
        entries: Vec<raft::eraftpb::Entry>,
        context: raft::GetEntriesContext,
    ) {
        // A compaction may be removing the entries. raft-rs would ask for them again at once, until
        // the disk has written the compaction. So it asks after the next heartbeat.
        if self.raw.store().fetched(entries) {
            self.raw.on_entries_fetched(context);
        } else {
            mark!(ctx.env.points, site::WANTED_ENTRIES_ARE_GONE);
        }
    }

    /// Handles a broken connection to a store.
    pub fn on_unreachable(&mut self, ctx: &mut PollContext, store: u64) {
        let Some(peer) = self.region.peer_on(store).copied() else { return };
        if self.is_leader() {
            // A hibernated leader would not notice that the follower is down, and the placement
            // driver would not replace the follower.
            mark!(ctx.env.points, site::HIBERNATED_LEADER_LOSES_FOLLOWER, self.is_hibernated());
            self.wake(ctx, "follower-unreachable");
            self.raw.report_unreachable(peer.id);
            self.silent.mark_unreachable(peer.id, ctx.now);
            if self.raw.raft.lead_transferee == Some(peer.id) {
                // The follower may never have got the request to campaign. Until the transfer ends,
                // raft-rs refuses proposals.
                self.raw.raft.abort_leader_transfer();
            }
        } else if peer.id == self.leader_id() {
            self.wake(ctx, "leader-unreachable");
        }
    }

    /// Closes the peer. It takes no more messages, and waiting clients get an answer.
    pub fn close(&mut self, ctx: &mut PollContext, reason: &'static str) {
        let (region, peer) = (self.id(), self.me.id);
        ctx.env.emit(Fact::PeerClosed { region, peer, reason: reason.into(), instance: self.instance });
        self.closing = Some(reason);
        if self.lease.reset(ctx.env.now()) {
            self.emit_lease_revoked(ctx, "closed");
        }
        self.drop_proposals();
        let not_here = || refusal(Reason::RegionNotFound, "the region's peer is being removed");
        for (_, responder) in self.pending_writes.drain(..) {
            responder.send(not_here());
        }
        for read in self.reads.take_all() {
            read.responder.send(not_here());
        }
    }

    fn drop_proposals(&mut self) {
        // Dropped responders tell their clients that the outcome is unknown.
        self.proposals.clear();
    }

    fn emit_refused(&self, ctx: &PollContext, reason: &'static str) {
        ctx.env.emit(Fact::Refused { region: self.id(), peer: self.me.id, reason: reason.into() });
    }

    fn emit_lease_revoked(&self, ctx: &PollContext, reason: &'static str) {
        let (region, peer, term) = (self.id(), self.me.id, self.role_term);
        ctx.env.emit(Fact::LeaseRevoked { region, peer, term, reason: Text::from(reason) });
    }

    fn emit_lease_renewed(&self, ctx: &PollContext, renewed: Option<lease::Renewed>) {
        if let Some(lease::Renewed { from, until }) = renewed {
            let (region, peer, term) = (self.id(), self.me.id, self.term());
            ctx.env.emit(Fact::LeaseRenewed { region, peer, term, from, until });
        }
    }

    fn emit_read_index_early(&self, ctx: &PollContext) {
        ctx.env.emit(Fact::ReadIndexEarly { region: self.id(), peer: self.me.id, term: self.term() });
    }

    fn emit_read_index_answered(&self, ctx: &PollContext, index: u64) {
        ctx.env.emit(Fact::ReadIndexAnswered {
            region: self.id(),
            peer: self.me.id,
            term: self.term(),
            index,
            committed_in_term: self.raw.raft.commit_to_current_term(),
        });
    }
}
