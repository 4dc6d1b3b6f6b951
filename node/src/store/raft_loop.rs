//! The raft loop: one task that drives all peers of a store and owns the store's two region maps.
//!
//! Each poll takes the waiting messages and puts them into the inboxes of the peers. Every peer
//! with messages handles them and then takes what raft-rs has ready. At the end of the poll the
//! loop hands the collected work to the other tasks. The loop waits for messages and for its tick,
//! but never for a disk or a network. If all regions hibernate, there is no tick.
//!
//! One map leads from region id to peer, the other from end key to region. They have to agree. The
//! loop emits a fact for every change, and another one at the end of each poll that changed them.

mod backlog;
mod effects;
mod events;
mod lifecycle;
mod merge;
mod ranges;
mod unsafe_recovery;

pub use lifecycle::RecoveredPeer;
pub use merge::Tombstone;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use failpoints::{mark, point};
use futures::future::{Either, select};
use parking_lot::Mutex;
use sorted_vector_map::SortedVectorMap;
use tokio::sync::mpsc;

use super::{
    apply::{self, StoreMeta},
    disk_watch::DiskWatch,
    fact::raft,
    log_writer::LogTask,
    msg::{Applied, StoreMsg, StoreTick, Written},
    peer::Peer,
    poll_context::PollContext,
    queues::QueueLimits,
    raft_client::RaftClient,
    region_worker::RegionWorker,
    service::{ReadBatch, refusal, region_not_found},
    site,
    snapshot::{self, Key, collect::PeerState},
    unsafe_recovery::{RecoveryStep, Reports},
};
use crate::{
    engine::Engine,
    env::BoxFuture,
    pd,
    raftlog::RaftLog,
    region::{End, PeerId, Region, RegionId, StoreId},
    wire::{kv::Reason, peer::PeerMessage},
};

/// The tasks and clients that the loop hands work to.
pub struct Services {
    pub engine: Engine,
    pub raftlog: RaftLog,
    pub log: mpsc::UnboundedSender<LogTask>,
    pub apply: mpsc::UnboundedSender<apply::Task>,
    pub reader: mpsc::UnboundedSender<ReadBatch>,
    pub client: RaftClient,
    pub worker: RegionWorker,
    pub snapshots: snapshot::Manager,
    pub resolver: super::resolver::Resolver,
    pub pd: pd::Client,
    /// Shared with apply.
    pub store_meta: Arc<Mutex<StoreMeta>>,
    /// Shared with apply.
    pub safe_points: Arc<apply::SafePoints>,
    /// Shared with the snapshot collector and the heartbeats.
    pub peer_states: Arc<PeerStates>,
    /// Reports of an unsafe recovery. The heartbeats send them.
    pub reports: Reports,
    /// Shared with the log writer, apply and the heartbeats.
    pub disk_watch: DiskWatch,
}

/// The state of each peer, for the snapshot collector and the heartbeats.
#[derive(Debug, Default)]
pub struct PeerStates(Mutex<SortedVectorMap<RegionId, PeerState>>);

impl PeerStates {
    pub fn count(&self) -> u64 {
        self.0.lock().len() as u64
    }

    /// The regions whose peer on this store has the region's data.
    pub fn caught_up(&self) -> Vec<RegionId> {
        self.0.lock().iter().filter(|(_, state)| state.has_content).map(|(&region, _)| region).collect()
    }
}

impl snapshot::collect::PeerView for PeerStates {
    fn state(&self, region: RegionId) -> Option<PeerState> {
        self.0.lock().get(&region).copied()
    }
}

pub struct RaftLoop {
    pub(super) services: Services,
    pub(super) ctx: PollContext,
    pub(super) peers: BTreeMap<RegionId, Peer>,
    /// Regions by the end of their range. A range without an end comes last.
    ranges: BTreeMap<End, RegionId>,
    initialized: u64,
    maps_changed: bool,
    /// Regions of snapshots that raft-rs has accepted and whose ranges are not in the map yet.
    incoming_snapshots: SortedVectorMap<RegionId, Region>,
    /// Tombstones of the peers that were removed.
    tombstones: SortedVectorMap<RegionId, Tombstone>,
    /// The peers to drive in this poll, in the order of their first message.
    busy: VecDeque<RegionId>,
    /// Uninitialized peers that a split replaced while they had messages. They continue only with
    /// the defect tikv-17469.
    replaced_peers: Vec<Peer>,
    /// The last request for a vote to each region that a split is creating.
    early_votes: SortedVectorMap<RegionId, PeerMessage>,
    tick: Option<BoxFuture<'static, ()>>,
    /// Whether the mailbox knows that the loop has a tick.
    ticking: bool,
    /// Buffers for the results of the log writer and apply.
    completions: (Vec<Written>, Vec<Applied>),
    stopping: bool,
    safe_point: u64,
    /// The newest step of an unsafe recovery.
    recovery_step: RecoveryStep,
    /// The stores to ask about a region that the placement driver has forgotten. The stale check updates them.
    stores_to_ask: Arc<Mutex<Vec<StoreId>>>,
    limits: QueueLimits,
}

/// Queues a peer for this poll, at most once.
fn enqueue(busy: &mut VecDeque<RegionId>, id: RegionId, peer: &mut Peer) {
    if !peer.queued {
        peer.queued = true;
        busy.push_back(id);
    }
}

/// Lets a peer take what raft-rs has ready.
fn drive(peer: &mut Peer, ctx: &mut PollContext, recovery_step: &RecoveryStep) {
    peer.drive(ctx);
    let urgent = peer.needs_wake() || recovery_step.is_active();
    if urgent != peer.urgent {
        peer.urgent = urgent;
        ctx.mailbox.set_urgent(peer.id(), urgent);
    }
}

impl RaftLoop {
    pub fn new(services: Services, ctx: PollContext) -> RaftLoop {
        RaftLoop {
            services,
            ctx,
            peers: BTreeMap::new(),
            ranges: BTreeMap::new(),
            initialized: 0,
            maps_changed: false,
            incoming_snapshots: SortedVectorMap::new(),
            tombstones: SortedVectorMap::new(),
            busy: VecDeque::new(),
            replaced_peers: Vec::new(),
            early_votes: SortedVectorMap::new(),
            tick: None,
            ticking: false,
            completions: (Vec::new(), Vec::new()),
            stopping: false,
            safe_point: 0,
            recovery_step: RecoveryStep::default(),
            stores_to_ask: Arc::default(),
            limits: QueueLimits::default(),
        }
    }

    /// Polls until the store stops.
    pub async fn run(mut self, mut messages: mpsc::UnboundedReceiver<StoreMsg>) {
        let mut queue = Vec::with_capacity(self.ctx.options.poll_messages_max);
        let limit = self.ctx.options.poll_messages_max;
        let ids: Vec<RegionId> = self.peers.keys().copied().collect();
        self.ctx.begin_poll();
        for id in ids {
            self.drive(id);
        }
        self.finish_poll();
        while !self.stopping {
            if self.tick.is_none() && self.peers.values().any(|peer| !peer.is_hibernated()) {
                self.tick = Some(self.ctx.env.sleep(self.ctx.options.raft_base_tick));
            }
            if self.tick.is_some() != self.ticking {
                self.ticking = self.tick.is_some();
                self.ctx.mailbox.set_ticking(self.ticking);
            }
            let mut ticked = false;
            match &mut self.tick {
                None => {
                    if messages.recv_many(&mut queue, limit).await == 0 {
                        return;
                    }
                }
                Some(tick) => {
                    let receiving = std::pin::pin!(messages.recv_many(&mut queue, limit));
                    match select(tick, receiving).await {
                        Either::Left(_) => ticked = true,
                        Either::Right((0, _)) => return,
                        Either::Right(_) => {}
                    }
                }
            }
            // If the tick came first, take the waiting messages, too. Otherwise the loop could
            // create the regions of a split before it receives older messages for them
            // (tikv#17469).
            while ticked
                && queue.len() < limit
                && let Ok(msg) = messages.try_recv()
            {
                queue.push(msg);
            }
            // Take the results before the failpoint. If it delays this poll, later results and
            // messages wait for the next one.
            self.ctx.mailbox.take_completions(&mut self.completions.0, &mut self.completions.1);
            point!(self.ctx.env.points, site::BEFORE_POLL).await;
            self.ctx.begin_poll();
            self.handle_completions();
            if ticked {
                self.tick = None;
                self.tick_all();
            }
            self.ctx.mailbox.note_handled(queue.len());
            for msg in queue.drain(..) {
                self.dispatch(msg);
            }
            self.handle_busy();
            if self.recovery_step.is_active() {
                self.advance_recovery_step();
                self.handle_busy();
            }
            self.finish_poll();
        }
    }

    fn tick_all(&mut self) {
        self.ctx.disk_hangs = self.services.disk_watch.hangs(self.ctx.now, self.ctx.options.disk_hang_limit());
        for (&id, peer) in &mut self.peers {
            if !peer.is_hibernated() && peer.closing.is_none() {
                peer.tick(&mut self.ctx);
                enqueue(&mut self.busy, id, peer);
            }
        }
    }

    /// Puts a message into a peer's inbox, or handles it here if it concerns the whole store.
    fn dispatch(&mut self, msg: StoreMsg) {
        let to = match &msg {
            StoreMsg::PeerMessage(message) | StoreMsg::SnapshotReceived(message, _) => message.region,
            StoreMsg::Request(request, _) => request.region,
            StoreMsg::EntriesFetched { region, .. }
            | StoreMsg::SnapshotGenerated { region, .. }
            | StoreMsg::SnapshotSent { region, .. }
            | StoreMsg::SnapshotApplied { region, .. }
            | StoreMsg::SplitIds { region, .. }
            | StoreMsg::RegionMeasured { region, .. }
            | StoreMsg::MergeEntries { region, .. } => *region,
            StoreMsg::CatchUp { region, target, commit, entries } => {
                return self.on_catch_up(*region, *target, *commit, entries);
            }
            StoreMsg::PdOperator(region, _)
            | StoreMsg::RegionFromPd(region, ..)
            | StoreMsg::TargetRemoved(region, ..)
            | StoreMsg::LoadIntoCache(region, _) => *region,
            StoreMsg::CacheKey(key, load) => match self.region_of_key(key) {
                Some(region) if *load => return self.deliver(region, StoreMsg::LoadIntoCache(region, "manual")),
                Some(region) => return self.evict(region, "manual"),
                None => return,
            },
            StoreMsg::Applied(applied) => applied.region,
            StoreMsg::Wake => return,
            StoreMsg::OutdatedRegions(regions) => return self.on_outdated(regions),
            StoreMsg::StoreUnreachable(store) => {
                for (&id, peer) in &mut self.peers {
                    if peer.closing.is_none() {
                        peer.on_unreachable(&mut self.ctx, *store);
                        enqueue(&mut self.busy, id, peer);
                    }
                }
                return;
            }
            StoreMsg::SafePoint(safe_point) => return self.on_safe_point(*safe_point),
            StoreMsg::RecoveryPlan(_) | StoreMsg::RangeCleaned(_) | StoreMsg::EmptyRegionDurable(_) => {
                return self.on_recovery_msg(msg);
            }
            StoreMsg::Tick(tick) => return self.on_store_tick(*tick),
            StoreMsg::Stop => {
                self.ctx.env.emit(super::fact::lifecycle::Fact::Stopping { store: self.ctx.store });
                self.stopping = true;
                return;
            }
        };
        self.deliver(to, msg);
    }

    /// Handles the results of the log writer and apply.
    fn handle_completions(&mut self) {
        let (mut written, mut applied) = std::mem::take(&mut self.completions);
        for written in written.drain(..) {
            if let Some(peer) = self.peers.get_mut(&written.region)
                && peer.instance == written.instance
            {
                peer.on_written(&mut self.ctx, written.number);
                enqueue(&mut self.busy, written.region, peer);
            } else {
                let replaced = self.peers.contains_key(&written.region);
                mark!(self.ctx.env.points, site::WRITTEN_FOR_A_REPLACED_PEER, replaced);
            }
        }
        for applied in applied.drain(..) {
            match self.peers.get_mut(&applied.region) {
                Some(peer) if applied.is_plain() && peer.closing.is_none() && peer.me.id == applied.peer => {
                    peer.on_applied(applied.state, applied.bytes, applied.keys, self.ctx.options.raft_kept_entries);
                    // If the peer does not wait, it is enough that it knows the new index.
                    if peer.urgent {
                        enqueue(&mut self.busy, applied.region, peer);
                    }
                }
                _ => self.deliver(applied.region, StoreMsg::Applied(Box::new(applied))),
            }
        }
        self.completions = (written, applied);
    }

    /// Puts a message into the inbox of a region's peer. A message of another peer may create it.
    fn deliver(&mut self, region: RegionId, msg: StoreMsg) {
        match self.peers.get_mut(&region) {
            Some(peer) => {
                enqueue(&mut self.busy, region, peer);
                peer.inbox.push_back(msg);
            }
            None => match &msg {
                StoreMsg::PeerMessage(message) | StoreMsg::SnapshotReceived(message, _) => {
                    if self.maybe_create_peer(message) {
                        self.deliver(region, msg);
                    }
                }
                _ => self.reject_undelivered(msg),
            },
        }
    }

    /// Refuses the requests that a removed peer has not handled, and drops its other messages.
    fn reject_inbox(&mut self, peer: &mut Peer) {
        peer.inbox.drain(..).for_each(|msg| self.reject_undelivered(msg));
    }

    fn reject_undelivered(&mut self, msg: StoreMsg) {
        match msg {
            StoreMsg::Request(request, responder) => responder.send(region_not_found(request.region)),
            StoreMsg::SplitIds { request, responder, .. }
            | StoreMsg::RegionMeasured { split: Some((request, responder)), .. } => {
                responder.send(region_not_found(request.region));
            }
            _ => {}
        }
    }

    fn handle_busy(&mut self) {
        while let Some(id) = self.busy.pop_front() {
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            peer.queued = false;
            if peer.inbox.is_empty() {
                drive(peer, &mut self.ctx, &self.recovery_step);
                self.handle_peer_requests();
            } else {
                self.handle_inbox(id);
                self.drive(id);
            }
        }
        for mut peer in std::mem::take(&mut self.replaced_peers) {
            self.drain_replaced_peer(&mut peer);
        }
    }

    fn handle_inbox(&mut self, id: RegionId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let mut inbox = std::mem::take(&mut peer.inbox);
        let count = inbox.iter().filter(|msg| matches!(msg, StoreMsg::PeerMessage(_))).count() as u64;
        if count > 0 && peer.closing.is_none() {
            let (region, instance, peer) = (id, peer.instance, peer.me.id);
            self.ctx.env.emit(raft::Fact::MessagesHandled { region, peer, count, instance });
        }
        while let Some(msg) = inbox.pop_front() {
            self.handle(id, msg);
        }
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.inbox.is_empty()
        {
            // Keep the buffer for the next poll.
            peer.inbox = inbox;
        }
    }

    /// Lets a replaced peer handle its remaining messages. Only the defect tikv-17469 does so.
    fn drain_replaced_peer(&mut self, replaced: &mut Peer) {
        let (region, peer, instance) = (replaced.id(), replaced.me.id, replaced.instance);
        let count = replaced.inbox.len() as u64;
        self.ctx.env.emit(raft::Fact::MessagesHandled { region, peer, count, instance });
        replaced.closing = None;
        while let Some(msg) = replaced.inbox.pop_front() {
            if let StoreMsg::PeerMessage(message) = msg {
                replaced.on_message(&mut self.ctx, *message);
            }
        }
        replaced.drive(&mut self.ctx);
    }

    fn drive(&mut self, id: RegionId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            drive(peer, &mut self.ctx, &self.recovery_step);
        }
        self.handle_peer_requests();
    }

    fn handle(&mut self, id: RegionId, msg: StoreMsg) {
        let Some(peer) = self.peers.get_mut(&id) else { return self.reject_undelivered(msg) };
        let ctx = &mut self.ctx;
        if peer.closing.is_some() {
            match msg {
                StoreMsg::Applied(applied) if applied.peer == peer.me.id => {
                    if applied.closed {
                        peer.apply_closed = true;
                        peer.release_old_data(ctx);
                    }
                    self.on_applied_while_closing(id, *applied);
                }
                StoreMsg::SnapshotApplied { peer: named, .. } if named == peer.me.id => peer.applying = None,
                _ => return self.reject_undelivered(msg),
            }
            let Some(peer) = self.peers.get(&id) else { return };
            // The region worker writes the peer's state, too. The tombstone has to come after that.
            if peer.apply_closed
                && !peer.applying.as_ref().is_some_and(|applying| applying.scheduled)
                && !self.on_source_closed(id)
            {
                self.destroy(id);
            }
            return;
        }
        let mine = |named: PeerId| named == peer.me.id;
        match msg {
            // The sender repeats its message, which then creates the newer peer.
            StoreMsg::PeerMessage(message) if peer.is_superseded_by(&message) => {
                mark!(ctx.env.points, site::NEW_PEER_REPLACES_ONE_WITH_DATA, peer.region.is_initialized());
                self.start_destroy(id, "superseded");
            }
            msg if backlog::is_too_long(peer, ctx, &self.limits, &msg) => backlog::refuse(msg),
            StoreMsg::PeerMessage(message) => peer.on_message(ctx, *message),
            StoreMsg::SnapshotReceived(message, region) => self.on_snapshot_received(id, *message, *region),
            StoreMsg::Request(request, responder) => peer.on_request(ctx, *request, responder),
            StoreMsg::Applied(applied) => self.on_applied(id, *applied),
            StoreMsg::EntriesFetched { peer: named, entries, context, .. } if mine(named) => {
                peer.on_fetched(ctx, entries, context)
            }
            StoreMsg::SnapshotGenerated { peer: named, snapshot, .. } if mine(named) => peer.on_generated(snapshot),
            StoreMsg::SnapshotSent { peer: named, to, arrived, .. } if mine(named) => peer.on_sent(to, arrived),
            StoreMsg::SnapshotApplied { peer: named, .. } if mine(named) => self.on_snapshot_applied(id),
            StoreMsg::SplitIds { peer: named, request, keys, ids, responder, .. } => {
                if mine(named) {
                    peer.on_split_ids(ctx, &request, keys, ids, responder);
                } else {
                    mark!(ctx.env.points, site::SPLIT_OF_A_REPLACED_PEER);
                    responder.send(region_not_found(id));
                }
            }
            StoreMsg::RegionMeasured { peer: named, bytes, keys, middle, split, .. } => {
                if mine(named) {
                    self.on_measured(id, (bytes, keys), middle, split);
                } else if let Some((_, responder)) = split {
                    responder.send(region_not_found(id));
                }
            }
            StoreMsg::MergeEntries { peer: named, commit, entries, .. } if mine(named) => {
                self.on_merge_entries(id, commit, &entries);
            }
            StoreMsg::PdOperator(_, next) => self.on_pd_operator(id, *next),
            // A follower loads its region only if a plan or an operator asks for it.
            StoreMsg::LoadIntoCache(_, cause) if peer.is_leader() || cause == "manual" => {
                peer.load_into_cache(ctx, cause);
            }
            StoreMsg::RegionFromPd(_, named, known) if mine(named) => {
                self.on_region_from_pd(id, known.map(|known| *known))
            }
            StoreMsg::TargetRemoved(_, named, target) if mine(named) => self.on_target_removed(id, *target),
            _ => {}
        }
    }

    /// Handles a received snapshot. Its range has to be free, and stay free until it is in the map.
    fn on_snapshot_received(&mut self, id: RegionId, message: PeerMessage, snapshot: Region) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        if message.to.id != peer.me.id || snapshot.peer(peer.me.id).is_none() {
            return;
        }
        let Some(sources) = self.sources_of(id, &snapshot, &message) else {
            let (region, peer) = (id, self.peers[&id].me.id);
            self.ctx.env.emit(raft::Fact::Refused { region, peer, reason: "snapshot-overlaps".into() });
            return;
        };
        self.incoming_snapshots.insert(id, snapshot.clone());
        let peer = self.peers.get_mut(&id).expect("it still exists");
        let waits = peer.has_snapshot_waiting();
        if !waits {
            peer.closing_sources = sources.iter().copied().collect();
        }
        peer.on_message(&mut self.ctx, message);
        if peer.has_snapshot_waiting() {
            self.close_sources(id, &snapshot, sources);
        } else {
            peer.closing_sources.clear();
        }
        // After this drive the snapshot's range is in the map, or raft-rs has rejected the
        // snapshot.
        self.drive(id);
        let pending = self.peers.get(&id).is_some_and(Peer::has_snapshot_waiting);
        if !pending {
            self.incoming_snapshots.remove(&id);
        }
    }

    fn on_store_tick(&mut self, tick: StoreTick) {
        match tick {
            StoreTick::LogCollect => {
                for (&id, peer) in &mut self.peers {
                    peer.collect_log(&mut self.ctx);
                    peer.collect_versions(&mut self.ctx, self.safe_point);
                    enqueue(&mut self.busy, id, peer);
                }
            }
            StoreTick::SplitCheck => self.split_check(),
            StoreTick::RegionHeartbeat => {
                let ids: Vec<RegionId> = self.peers.keys().copied().collect();
                for id in ids {
                    self.report(id);
                }
            }
            StoreTick::StaleCheck => self.stale_check(),
            StoreTick::Campaign => {
                for (&id, peer) in &mut self.peers {
                    let stands = peer.region.is_initialized() && peer.leader_id() == 0 && !peer.is_removed_voter();
                    if stands && peer.closing.is_none() {
                        peer.campaign(&self.ctx);
                        enqueue(&mut self.busy, id, peer);
                    }
                }
            }
        }
    }

    fn evict(&mut self, id: RegionId, cause: &'static str) {
        if let (Some(cache), Some(peer)) = (&self.ctx.cache, self.peers.get(&id)) {
            cache.evict(&peer.region, cause);
        }
    }

    /// Updates the peer's state for the snapshot collector and the heartbeats.
    fn update_peer_state(&self, id: RegionId) {
        let mut peer_states = self.services.peer_states.0.lock();
        match self.peers.get(&id) {
            None => {
                peer_states.remove(&id);
            }
            Some(peer) => {
                let (compacted_index, compacted_term) = peer.log().truncated();
                // The log writer reports later than it writes, so the state on disk may already be
                // Applying.
                let applying = peer.applying.as_ref().filter(|applying| applying.scheduled);
                let applying = applying.map(|applying| (applying.term, applying.index));
                let pending_remove = peer.closing.is_some();
                let has_content = peer.region.is_initialized() && peer.applying.is_none() && !pending_remove;
                peer_states
                    .insert(id, PeerState { compacted_index, compacted_term, applying, pending_remove, has_content });
            }
        }
    }
}

fn snapshot_key(region: RegionId, term: u64, index: u64) -> Key {
    Key { region, term, index }
}

/// The answer to a request that is meant for another store.
pub(super) fn other_store(store: u64) -> crate::wire::kv::Answer {
    refusal(Reason::StoreNotMatch, format!("this is store {store}"))
}
