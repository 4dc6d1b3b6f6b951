//! Creates, recovers and removes peers.
//!
//! A peer is removed in three steps. First it closes and takes no more messages. Then apply stops
//! applying its entries. Finally, its tombstone becomes durable and its range is cleaned. The range
//! stays in the map until then, so no other region can take it.
//!
//! A removed peer's id is never used again. Ids grow, and the store remembers the newest removed
//! peer of each region.

use std::sync::Arc;

use ::raft::eraftpb::{ConfState, HardState, Message, MessageType};
use failpoints::{defect, mark};
use protobuf::Message as _;
use tokio::sync::oneshot;

use super::{RaftLoop, Tombstone, enqueue, snapshot_key};
use crate::{
    cache,
    engine::Family,
    key,
    region::{Epoch, Peer as PeerMeta, PeerId, Region, RegionId},
    store::{
        apply::Task,
        fact::{raft, region},
        msg::StoreMsg,
        peer::{Peer, log::Log, membership},
        poll_context::PeerRequest,
        region_worker, site,
        state::{ApplyState, INIT_INDEX, INIT_TERM, MergeState, Merges, RegionState, Sources, Stage, encode},
    },
    wire::{
        peer::PeerMessage,
        placement::{Reason, StoreState, Version},
    },
};

/// An uninitialized peer is destroyed if the placement driver does not know its region this many
/// times in a row.
const UNKNOWN_MAX: u64 = 3;

/// A peer that recovery has read back.
pub struct RecoveredPeer {
    pub state: RegionState,
    pub apply: ApplyState,
    pub log: Log,
    pub sources: Sources,
}

/// The type of the raft message inside, if there is one.
pub(super) fn raft_type(message: &PeerMessage) -> Option<MessageType> {
    Message::parse_from_carllerche_bytes(message.raft.as_ref()?).ok().map(|raft| raft.get_msg_type())
}

impl RaftLoop {
    /// Adds a peer that recovery has read back.
    pub fn recover(&mut self, recovered: RecoveredPeer) {
        let RecoveredPeer { state, apply, log, sources } = recovered;
        let mut region = state.region;
        let created_epoch = if region.is_initialized() { Epoch::default() } else { std::mem::take(&mut region.epoch) };
        let region = Arc::new(region);
        let (id, me) = (region.id, state.peer);
        let hard = raft::Fact::PeerRecovered {
            region: id,
            peer: me.id,
            term: ::raft::Storage::initial_state(&log).map_or(0, |state| state.hard_state.term),
            vote: ::raft::Storage::initial_state(&log).map_or(0, |state| state.hard_state.vote),
            commit: ::raft::Storage::initial_state(&log).map_or(0, |state| state.hard_state.commit),
            applied: apply.applied_index,
            truncated_index: log.truncated().0,
            truncated_term: log.truncated().1,
            last_index: log.last_index(),
            last_term: log.last_term(),
        };
        self.ctx.env.emit(hard);
        let mut peer = Peer::new(&self.ctx, region.clone(), me, log, apply, true);
        peer.created_epoch = created_epoch;
        let prepared = state.merge.filter(|_| state.stage == Stage::Merging as i32).map(Arc::new);
        peer.set_merges(&Merges { prepared, sources: Arc::new(sources) });
        if region.is_initialized() && region.peer(me.id).is_none() {
            mark!(self.ctx.env.points, site::REMOVED_VOTER_RESTARTS);
            peer.become_removed_voter(&mut self.ctx);
        }
        let applying = state.stage == Stage::Applying as i32;
        if applying {
            peer.resume_applying(state.index, state.term);
        } else if region.is_initialized() {
            let merges = peer.merges();
            self.ctx.apply.push(Task::Register { region: region.clone(), peer: me, state: apply, merges });
        }
        self.insert(peer, "recover", apply.applied_index);
        if applying {
            self.services.snapshots.set_durable_applying(id, Some(snapshot_key(id, state.term, state.index)));
            self.ctx.peer_requests.push(PeerRequest::ApplySnapshot(id, me.id));
            self.handle_peer_requests();
        }
    }

    /// Hashes the content of one random region.
    pub fn hash_random_region(&mut self) {
        let ready: Vec<_> =
            self.peers.values().filter(|peer| peer.region.is_initialized() && peer.applying.is_none()).collect();
        if !ready.is_empty() {
            let peer = ready[self.ctx.env.rng.below(ready.len() as u64) as usize];
            let (region, peer) = (peer.id(), peer.me.id);
            self.ctx.apply.push(Task::Hash { region, peer, why: "restart" });
        }
    }

    /// Creates the only peer of a new region. This is the first region of a cluster, or an empty
    /// region that an unsafe recovery needs.
    pub fn create_region(&mut self, region: Region, me: PeerMeta) {
        let hard = initial_hard_state(None);
        self.ctx.log.log.start(region.id, me.id, INIT_INDEX, INIT_TERM);
        self.ctx.log.log.hard_state(region.id, me.id, hard.term, hard.vote, hard.commit);
        let log = Log::new(hard, membership::conf_state(&region), (INIT_INDEX, INIT_TERM));
        let region = Arc::new(region);
        let mut peer = Peer::new(&self.ctx, region.clone(), me, log, ApplyState::initial(), false);
        peer.campaign(&self.ctx);
        let (state, merges) = (ApplyState::initial(), Merges::default());
        self.ctx.apply.push(Task::Register { region, peer: me, state, merges });
        self.insert(peer, "create", INIT_INDEX);
    }

    fn insert(&mut self, peer: Peer, reason: &'static str, index: u64) {
        let (region, me) = (peer.region.clone(), peer.me.id);
        let initialized = region.is_initialized();
        self.ctx.env.emit(raft::Fact::PeerCreated { region: region.id, peer: me, initialized });
        self.services.store_meta.lock().peers.insert(region.id, me);
        self.peers.insert(region.id, peer);
        if initialized {
            self.insert_region(&region, me, reason, index);
        }
        self.update_peer_state(region.id);
    }

    /// Adds an initialized region to the maps.
    fn insert_region(&mut self, region: &Arc<Region>, me: PeerId, reason: &'static str, index: u64) {
        self.initialized += 1;
        self.maps_changed = true;
        self.ctx.env.emit(region::Fact::RegionInserted { region: region.id, peer: me });
        self.insert_range(region);
        self.ctx.env.emit(region::Fact::Changed { region: region.clone(), peer: me, reason: reason.into(), index });
    }

    /// Creates the peer that a message is addressed to. Returns false if this store must not create
    /// it.
    pub(super) fn maybe_create_peer(&mut self, message: &PeerMessage) -> bool {
        let id = message.region;
        let (is_splitting, newest_removed) = {
            let store_meta = self.services.store_meta.lock();
            (store_meta.splitting.contains_key(&id), store_meta.removed.get(&id).copied())
        };
        if is_splitting {
            self.keep_early_vote(message);
            return false;
        }
        if newest_removed.is_some_and(|newest_removed| newest_removed >= message.to.id) {
            self.ctx.env.emit(raft::Fact::StaleMessage {
                region: id,
                from: message.from.id,
                from_store: message.from.store,
                to: message.to.id,
            });
            self.reply_gone(message);
            return false;
        }
        let begins = matches!(
            raft_type(message),
            Some(
                MessageType::MsgRequestVote
                    | MessageType::MsgRequestPreVote
                    | MessageType::MsgHeartbeat
                    | MessageType::MsgAppend
                    | MessageType::MsgSnapshot
            )
        );
        if !begins || message.to.store != self.ctx.store || message.to.id == 0 {
            return false;
        }
        let region = Region { id, ..Region::default() };
        let log = Log::new(HardState::default(), ConfState::default(), (0, 0));
        let mut peer = Peer::new(&self.ctx, Arc::new(region), message.to, log, ApplyState::default(), false);
        peer.created_epoch = message.epoch;
        if !failpoints::defect!(self.ctx.env.points, crate::defects::TIKV_9579) {
            self.put_state(key::uninitialized_peer(id), &peer, Stage::Normal, None);
        }
        self.insert(peer, "create", 0);
        true
    }

    /// Keeps a request for a vote until a split has created this peer. The candidate would repeat
    /// the request only after an election timeout, and meanwhile the region would have no leader.
    /// Senders repeat all other messages soon.
    fn keep_early_vote(&mut self, message: &PeerMessage) {
        if let Some(MessageType::MsgRequestVote | MessageType::MsgRequestPreVote) = raft_type(message) {
            self.early_votes.insert(message.region, message.clone());
        }
    }

    /// Writes a peer's state to the engine together with the next write of the log.
    pub(super) fn put_state(&mut self, key: bytes::Bytes, peer: &Peer, stage: Stage, merge: Option<MergeState>) {
        let mut region = (*peer.region).clone();
        if !region.is_initialized() && stage == Stage::Normal {
            region.epoch = peer.created_epoch;
        }
        let by_recovery = stage == Stage::Tombstone && peer.closing == Some("recovery");
        let state = RegionState {
            region: region.clone(),
            peer: peer.me,
            stage: stage as i32,
            merge,
            by_recovery,
            ..Default::default()
        };
        self.ctx.log.engine.put(Family::Raft, key, encode(&state));
        self.ctx.log.sync = true;
        let (region, state) = (Arc::new(region), stage.name().into());
        self.ctx.env.emit(region::Fact::StateWritten { region, peer: peer.me.id, state, index: 0, term: 0 });
    }

    /// Closes an uninitialized peer that a split replaces by a child. Returns its hard state,
    /// because its vote still counts.
    pub(super) fn replace_by_split(&mut self, id: RegionId, me: PeerId) -> Option<HardState> {
        let mut old = self.peers.remove(&id)?;
        assert!(
            old.me.id == me && !old.region.is_initialized(),
            "apply creates a child only if no other peer is in its place"
        );
        let hard = old.hard_state();
        if hard.vote != 0 && old.is_writing() {
            let fact = raft::Fact::VoteTakenOver { region: id, peer: me, term: hard.term, to: hard.vote };
            self.ctx.env.emit(fact);
        }
        mark!(self.ctx.env.points, site::SPLIT_REPLACES_A_PEER_IN_WRITING, old.is_writing());
        old.close(&mut self.ctx, "split");
        if !old.inbox.is_empty() {
            let count = old.inbox.len() as u64;
            self.ctx.env.emit(raft::Fact::MessagesLeftBehind { region: id, peer: me, count });
        }
        // Clients get a refusal, and other messages are dropped. With the defect, the peer still handles them.
        if !old.inbox.is_empty() && defect!(self.ctx.env.points, crate::defects::TIKV_17469) {
            self.replaced_peers.push(old);
        } else {
            let has_request = old.inbox.iter().any(|msg| matches!(msg, StoreMsg::Request(..)));
            mark!(self.ctx.env.points, site::SPLIT_REPLACES_A_PEER_WITH_A_REQUEST, has_request);
            self.reject_inbox(&mut old);
        }
        Some(hard)
    }

    /// Creates the child of a split. Apply has already written the child's states.
    pub(super) fn create_from_split(
        &mut self,
        child: &Arc<Region>,
        me: PeerMeta,
        state: ApplyState,
        replaced: Option<HardState>,
        index: u64,
    ) {
        let id = child.id;
        let hard = initial_hard_state(replaced);
        self.ctx.log.log.start(id, me.id, INIT_INDEX, INIT_TERM);
        self.ctx.log.log.hard_state(id, me.id, hard.term, hard.vote, hard.commit);
        self.ctx.log.sync = true;
        let log = Log::new(hard, membership::conf_state(child), (INIT_INDEX, INIT_TERM));
        let mut peer = Peer::new(&self.ctx, child.clone(), me, log, state, false);
        peer.wait_for_hard_state(&mut self.ctx);
        self.services.store_meta.lock().splitting.remove(&id);
        self.insert(peer, "split", index);
    }

    /// Updates the maps for a peer whose region a snapshot replaces.
    pub(super) fn replace_by_snapshot(&mut self, before: &Arc<Region>, after: &Arc<Region>, me: PeerId, index: u64) {
        self.destroy_sources(after);
        if before.is_initialized() {
            self.remove_range(before);
            self.insert_range(after);
            let (region, reason) = (after.clone(), "snapshot".into());
            self.ctx.env.emit(region::Fact::Changed { region, peer: me, reason, index });
            // The lost part of the range belongs to no peer here until another snapshot brings it.
            // Apply may still have to read the old data.
            for (start, end) in range_difference(before, after) {
                mark!(self.ctx.env.points, site::SNAPSHOT_SHRINKS_A_REGION);
                let (unused, released) = oneshot::channel();
                self.peers.get_mut(&before.id).expect("it takes the snapshot").old_data_unused.push(unused);
                let task = region_worker::Destroy { region: before.id, start, end, after: Some(released), reply: None };
                self.services.worker.ask(region_worker::Task::Destroy(task));
            }
        } else {
            self.insert_region(after, me, "snapshot", index);
        }
        self.incoming_snapshots.remove(&after.id);
        let term =
            self.peers.get(&after.id).and_then(|peer| peer.applying.as_ref()).map_or(0, |applying| applying.term);
        self.services.snapshots.set_durable_applying(after.id, Some(snapshot_key(after.id, term, index)));
        self.update_peer_state(after.id);
    }

    /// Lets apply continue after a snapshot that is now in the engine.
    pub(super) fn on_snapshot_applied(&mut self, id: RegionId) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        let Some(state) = peer.on_snapshot_applied() else { return };
        let (region, me, merges) = (peer.region.clone(), peer.me, peer.merges());
        self.ctx.apply.push(Task::Register { region, peer: me, state, merges });
        self.ctx.apply.push(Task::Hash { region: id, peer: me.id, why: "snapshot" });
        self.services.snapshots.set_durable_applying(id, None);
        self.update_peer_state(id);
    }

    /// Starts to remove a peer that no longer belongs to its region.
    pub(super) fn start_destroy(&mut self, id: RegionId, reason: &'static str) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.closing.is_some() {
            return;
        }
        let me = peer.me.id;
        {
            let mut store_meta = self.services.store_meta.lock();
            // A split is creating a peer of this region. It will replace this one.
            if store_meta.splitting.contains_key(&id) {
                return;
            }
            let newest_removed = store_meta.removed.entry(id).or_default();
            *newest_removed = me.max(*newest_removed);
        }
        if let Some(applying) = &peer.applying {
            applying.abort();
        }
        if let Some(cache) = &self.ctx.cache {
            cache.invalidate(&peer.region, cache::Event::DestroyPeer);
        }
        peer.close(&mut self.ctx, reason);
        self.ctx.apply.push(Task::Close { region: id, peer: me });
        self.update_peer_state(id);
    }

    /// Removes a peer that apply has closed: writes its tombstone, then cleans its range.
    pub(super) fn destroy(&mut self, id: RegionId) {
        // The data already belongs to the target of the merge, which removes this peer later in this poll.
        if self.has_unhandled_merge(id) {
            return;
        }
        let Some(mut peer) = self.peers.remove(&id) else { return };
        self.reject_inbox(&mut peer);
        self.incoming_snapshots.remove(&id);
        let reason = peer.closing.unwrap_or("removed");
        let target = peer.merged_into.as_ref().map(|merged_into| merged_into.target.clone());
        let merged = target.map(|target| MergeState { target, min_index: 0, commit: 0 });
        let (me, had_range) = (peer.me, peer.region.is_initialized());
        // The tombstone names the peer, even if the peer had no range. The defect overwrites an
        // older tombstone with an empty one.
        if defect!(self.ctx.env.points, crate::defects::TIKV_10533, !had_range) {
            self.services.store_meta.lock().removed.remove(&id);
            peer.me = PeerMeta::default();
        }
        let earlier = self.tombstones.remove(&id).filter(|_| !had_range);
        let epoch = earlier.as_ref().map_or(peer.region.epoch, |tombstone| tombstone.epoch);
        let merged = merged.or(earlier.and_then(|tombstone| tombstone.merged));
        self.put_state(key::region_state(id), &peer, Stage::Tombstone, merged.clone());
        peer.me = me;
        if let Some(merged) = merged.as_ref().filter(|_| had_range) {
            let (region, target, by) = (id, merged.target.id, "stale".into());
            self.ctx.env.emit(region::Fact::SourceDestroyed { region, peer: peer.me.id, target, by });
        }
        self.tombstones.insert(id, Tombstone { epoch, merged, by_recovery: reason == "recovery" });
        self.ctx.log.engine.delete(Family::Raft, key::merge_sources(id));
        self.ctx.log.engine.delete(Family::Raft, key::apply_state(id));
        self.ctx.log.engine.delete(Family::Raft, key::snapshot_raft_state(id));
        self.ctx.log.log.clear(id, peer.me.id);
        self.services.store_meta.lock().peers.remove(&id);
        self.services.snapshots.set_durable_applying(id, None);
        if had_range {
            self.initialized -= 1;
            self.maps_changed = true;
            self.ctx.env.emit(region::Fact::RegionRemoved { region: id, peer: peer.me.id });
            self.remove_range(&peer.region);
            let (start, end) = (peer.region.start.clone(), peer.region.end.clone());
            // The tombstone is durable before the data is deleted. So a crash leaves no peer
            // without its data.
            self.clean_range(id, start, end);
            self.wake_neighbours(&peer.region);
        }
        self.ctx.env.emit(raft::Fact::PeerDestroyed { region: id, peer: peer.me.id, reason: reason.into() });
        self.update_peer_state(id);
        for source in self.sources_waiting_for(id) {
            mark!(self.ctx.env.points, site::MERGE_TARGET_GOES_FIRST);
            self.destroy(source);
        }
    }

    /// Handles the placement driver's answer about a region whose peer has no leader.
    pub(super) fn on_region_from_pd(&mut self, id: RegionId, known: Option<Region>) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        let Some(known) = known else {
            // For a moment, the placement driver may not know a region that exists. An
            // uninitialized peer has no data to lose, but any other peer needs proof of a merge.
            peer.unknown_to_pd += 1;
            if peer.region.is_initialized() {
                peer.ask_if_merged(&mut self.ctx, &self.stores_to_ask.lock());
            } else if peer.unknown_to_pd >= UNKNOWN_MAX {
                mark!(self.ctx.env.points, site::REGION_OF_A_NEW_PEER_IS_GONE);
                self.start_destroy(id, "stale");
            }
            return;
        };
        peer.unknown_to_pd = 0;
        let mine = peer.known_epoch();
        let newer = known.epoch.conf_ver > mine.conf_ver || (known.epoch != Epoch::default() && known.epoch == mine);
        if newer && known.peer(peer.me.id).is_none() {
            self.start_destroy(id, "stale");
        }
    }

    /// Asks about peers that have had no leader for a long time. Their region may have removed
    /// them.
    pub(super) fn stale_check(&mut self) {
        self.check_hibernated_peers();
        let limit = self.ctx.options.max_leader_missing;
        let mut missing = Vec::new();
        for (&id, peer) in &self.peers {
            let long = peer.leaderless_since.is_some_and(|since| self.ctx.now.since(since) >= limit);
            if long && peer.closing.is_none() && !peer.is_hibernated() {
                peer.ask_if_removed(&mut self.ctx);
                missing.push((id, peer.me.id));
            }
        }
        for (id, me) in missing {
            let (pd, mailbox) = (self.services.pd.clone(), self.ctx.mailbox.clone());
            let stores_to_ask = self.peers[&id].region.is_initialized().then(|| self.stores_to_ask.clone());
            self.ctx.env.spawn("stale-check", async move {
                let known = match pd.region_by_id(id).await {
                    Ok(located) => Some(Box::new(located.region)),
                    Err(error) if error.reason() == Some(Reason::RegionNotFound) => None,
                    Err(_) => return,
                };
                if let Some(stores_to_ask) = stores_to_ask.filter(|_| known.is_none()) {
                    let Ok(stores) = pd.all_stores().await else { return };
                    let live = stores.iter().filter(|store| store.state() != StoreState::Tombstone);
                    *stores_to_ask.lock() = live.map(|store| store.id).collect();
                }
                mailbox.send(StoreMsg::RegionFromPd(id, me, known));
            });
        }
    }
}

impl RaftLoop {
    /// Asks the placement driver about all hibernated peers at once. A hibernated peer does not
    /// notice that its region has woken up without it and removed it. TiKV wakes all of them
    /// instead, also those of idle regions.
    fn check_hibernated_peers(&self) {
        let hibernated = self.peers.iter().filter(|(_, peer)| peer.is_hibernated() && peer.closing.is_none());
        let regions: Vec<_> = hibernated.map(|(&id, peer)| Version { id, epoch: peer.region.epoch }).collect();
        if regions.is_empty() {
            return;
        }
        let (pd, mailbox) = (self.services.pd.clone(), self.ctx.mailbox.clone());
        self.ctx.env.spawn("stale-check", async move {
            match pd.outdated(regions).await {
                Ok(outdated) if !outdated.is_empty() => mailbox.send(StoreMsg::OutdatedRegions(outdated)),
                _ => {}
            }
        });
    }

    /// Wakes the peers of regions that changed while the peers hibernated. They then hear from
    /// their leader, or ask whether they were removed.
    pub(super) fn on_outdated(&mut self, regions: &[RegionId]) {
        for &id in regions {
            if let Some(peer) = self.peers.get_mut(&id) {
                mark!(self.ctx.env.points, site::HIBERNATED_PEER_IS_OUTDATED, peer.is_hibernated());
                peer.wake(&self.ctx, "outdated");
                enqueue(&mut self.busy, id, peer);
            }
        }
    }
}

/// The hard state of a new region. It keeps the vote of the uninitialized peer that it replaces.
fn initial_hard_state(replaced: Option<HardState>) -> HardState {
    let mut hard = replaced.unwrap_or_default();
    if hard.term < INIT_TERM {
        (hard.term, hard.vote) = (INIT_TERM, 0);
    }
    hard.commit = INIT_INDEX;
    hard
}

/// The parts of `before` that `after` does not cover.
pub(super) fn range_difference(before: &Region, after: &Region) -> Vec<(bytes::Bytes, bytes::Bytes)> {
    if !before.overlaps(after) {
        return vec![(before.start.clone(), before.end.clone())];
    }
    let mut pieces = Vec::new();
    if before.start < after.start {
        pieces.push((before.start.clone(), after.start.clone()));
    }
    if !after.end.is_empty() && (before.end.is_empty() || after.end < before.end) {
        pieces.push((after.end.clone(), before.end.clone()));
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_difference_of_two_ranges_has_up_to_two_parts() {
        let region = |start: &'static str, end: &'static str| Region {
            start: start.into(),
            end: end.into(),
            ..Region::default()
        };
        for (before, after, expected) in [
            (("a", "z"), ("a", "z"), &[][..]),
            (("a", "z"), ("m", "z"), &[("a", "m")]),
            (("a", ""), ("m", "p"), &[("a", "m"), ("p", "")]),
            (("a", "c"), ("c", "e"), &[("a", "c")]),
            (("m", "p"), ("a", ""), &[]),
        ] {
            let found = range_difference(&region(before.0, before.1), &region(after.0, after.1));
            let expected: Vec<_> = expected
                .iter()
                .map(|(start, end)| {
                    (bytes::Bytes::from_static(start.as_bytes()), bytes::Bytes::from_static(end.as_bytes()))
                })
                .collect();
            assert_eq!(found, expected, "{before:?} -> {after:?}");
        }
    }

    #[test]
    fn a_vote_survives_the_split_that_replaces_the_voter() {
        let old = HardState { term: 7, vote: 3, commit: 0, ..HardState::default() };
        let hard = initial_hard_state(Some(old));
        assert_eq!((hard.term, hard.vote, hard.commit), (7, 3, INIT_INDEX));
        let old = HardState { term: 2, vote: 3, ..HardState::default() };
        let hard = initial_hard_state(Some(old));
        assert_eq!((hard.term, hard.vote), (INIT_TERM, 0));
    }
}
