//! The raft loop's part in a merge of two regions.
//!
//! Each peer of the source checks the target on its own store again and again, until the merge is
//! committed or rolled back. There are two ways to commit:
//! * The target commits the merge through its log. Apply has then written both regions, and only
//!   the maps have to follow.
//! * The target gets a snapshot that contains the merge. The snapshot lists all regions that were
//!   merged into the target. Their peers on this store close, and apply stops applying their
//!   entries. Then the target takes the snapshot from raft-rs, and one write removes the merged
//!   peers and starts to apply the snapshot.
//!
//! `peer/merge` makes the decisions. `apply/merge` applies the commands.

use std::sync::Arc;

use ::raft::eraftpb::{Entry, Message, MessageType};
use failpoints::{defect, mark, point};
use protobuf::Message as _;
use sorted_vector_map::SortedVectorMap;

use super::{
    RaftLoop,
    lifecycle::{raft_type, range_difference},
};
use crate::{
    cache, defects,
    engine::Family,
    key,
    region::{Epoch, PeerId, Region, RegionId, Role},
    store::{
        fact::{raft, region},
        msg::{ApplyEvent, StoreMsg},
        peer::{
            Peer,
            merge::{self, MergedInto, TargetCheck, TargetState},
        },
        poll_context::PeerRequest,
        service::Responder,
        site,
        state::{MergeState, Stage},
    },
    wire::{
        command::CommitMerge,
        kv::Reason,
        peer::{ExtraMessage, Nothing, PeerMessage, RegionMerged},
        placement,
    },
};

/// The record of a removed peer.
#[derive(Clone, Debug)]
pub struct Tombstone {
    /// The region's epoch, as the peer knew it last.
    pub epoch: Epoch,
    /// The merge that removed the region, if there was one.
    pub merged: Option<MergeState>,
    /// Whether an unsafe recovery removed the peer.
    pub by_recovery: bool,
}

impl RaftLoop {
    /// Sets the tombstones that recovery has found.
    pub fn set_tombstones(&mut self, tombstones: SortedVectorMap<RegionId, Tombstone>) {
        self.tombstones = tombstones;
    }

    /// Prepares a region to merge into a neighbour. The neighbour needs a peer on this store.
    pub(super) fn ask_merge(&mut self, source: RegionId, me: PeerId, target: RegionId, responder: Responder) {
        let known = self.peers.get(&target).filter(|peer| peer.region.is_initialized() && peer.closing.is_none());
        let Some(known) = known.filter(|peer| peer.merging.is_none()).map(|peer| peer.region.clone()) else {
            return responder.refuse(
                Reason::Invalid,
                format!("region {target} has no peer on this store, or is prepared for another merge"),
            );
        };
        match self.peers.get_mut(&source).filter(|peer| peer.me.id == me && peer.closing.is_none()) {
            Some(peer) => {
                peer.prepare_merge(&mut self.ctx, &known, responder);
                self.busy.push_back(source);
            }
            None => responder.refuse(Reason::RegionNotFound, "the region no longer has a peer on this store"),
        }
    }

    /// Checks the target of a prepared merge on this store, and takes the next step of the merge.
    pub(super) fn check_merge(&mut self, source: RegionId) {
        let Some(peer) = self.peers.get(&source).filter(|peer| peer.closing.is_none()) else { return };
        let Some(merging) = &peer.merging else { return };
        let (state, reading) = (merging.state.clone(), merging.reading);
        let expected = state.target.epoch;
        let has_target = || self.peers.get(&state.target.id).is_some_and(|target| target.region.is_initialized());
        // The target had the same stores as the source. So if only this peer survives, no other store has a peer of
        // both, and none can commit the merge. The recovery has applied all splits before it demotes.
        let gives_up = peer.gives_up_merge() || (peer.is_sole_survivor() && !has_target());
        match merge::check_target(expected, self.target_state(state.target.id, expected)) {
            TargetCheck::Wait | TargetCheck::Propose if gives_up => {
                mark!(self.ctx.env.points, site::MERGE_TARGET_IS_LOST, !has_target());
                mark!(self.ctx.env.points, site::RECOVERY_GIVES_UP_A_MERGE, has_target());
                self.peers.get_mut(&source).expect("it was found above").request_rollback(&mut self.ctx, true);
                self.busy.push_back(source);
            }
            // Only the target's leader can commit the merge, and a hibernated follower would not miss that leader.
            TargetCheck::Wait => {
                if let Some(target) = self.peers.get_mut(&state.target.id).filter(|target| target.is_hibernated()) {
                    mark!(self.ctx.env.points, site::MERGE_WAKES_ITS_TARGET);
                    target.wake(&self.ctx, "merge");
                    self.busy.push_back(state.target.id);
                }
            }
            TargetCheck::Propose => {
                // After an unsafe recovery, the target can reach the expected epoch with other members.
                let target = self.peers.get(&state.target.id).filter(|it| it.region.has_same_placement(&state.target));
                let ready = target.is_some_and(|target| target.can_commit_merge(expected));
                if ready && !reading {
                    self.read_merge_entries(source, &state);
                }
            }
            check => {
                let peer = self.peers.get_mut(&source).expect("it was found above");
                // The placement driver demotes the lost voters of a region only if no other region
                // covers its range. So the merge was not committed.
                let by_recovery = check == TargetCheck::Removed && peer.has_to_demote();
                mark!(self.ctx.env.points, site::RECOVERY_ROLLS_BACK_A_MERGE, by_recovery);
                peer.request_rollback(&mut self.ctx, check == TargetCheck::MovedOn || by_recovery);
                self.busy.push_back(source);
            }
        }
    }

    fn target_state(&self, target: RegionId, expected: Epoch) -> TargetState {
        match self.peers.get(&target) {
            // The target has merged with so many regions that it may have forgotten this one.
            Some(peer) if peer.region.is_initialized() && !peer.sources.remembers_since(expected.version) => {
                TargetState::Unknown
            }
            Some(peer) if peer.region.is_initialized() => TargetState::Present {
                epoch: peer.region.epoch,
                leads: peer.is_leader(),
                busy: peer.applying.is_some() || peer.has_snapshot_waiting() || peer.closing.is_some(),
            },
            Some(_) => TargetState::Uninitialized,
            None => match self.tombstones.get(&target) {
                // The target was merged into another region itself.
                Some(Tombstone { merged: Some(merged), .. }) if merged.commit > 0 => {
                    mark!(self.ctx.env.points, site::MERGE_TARGET_MERGED_FIRST);
                    TargetState::Merged
                }
                Some(tombstone) => TargetState::Removed(tombstone.epoch),
                None => TargetState::Unknown,
            },
        }
    }

    fn read_merge_entries(&mut self, source: RegionId, state: &Arc<MergeState>) {
        let peer = self.peers.get_mut(&source).expect("the caller has checked that it exists");
        let me = peer.me.id;
        if let Some(merging) = &mut peer.merging {
            merging.reading = true;
        }
        let (log, mailbox, env) = (self.services.raftlog.clone(), self.ctx.mailbox.clone(), self.ctx.env.clone());
        let (low, commit) = (state.min_index, state.commit);
        self.ctx.env.spawn("merge-entries", async move {
            // If the read fails, the next check tries again.
            let entries = log.fetch(source, low, commit + 1, u64::MAX).await.unwrap_or_default();
            env.emit(crate::store::fact::raft::fetched(source, low, &entries));
            point!(env.points, site::BEFORE_MERGE_SCHEDULED).await;
            mailbox.send(StoreMsg::MergeEntries { region: source, peer: me, commit, entries });
        });
    }

    /// Asks the target to commit the merge, now that the source's entries are read.
    pub(super) fn on_merge_entries(&mut self, source: RegionId, commit: u64, entries: &[Entry]) {
        let peer = self.peers.get_mut(&source).expect("the caller has checked that it exists");
        let (region, me) = (peer.region.clone(), peer.me.id);
        let Some(merging) = &mut peer.merging else { return };
        merging.reading = false;
        let state = merging.state.clone();
        // The entries can belong to an earlier merge that was rolled back.
        mark!(self.ctx.env.points, site::ENTRIES_OF_AN_EARLIER_MERGE, state.commit != commit);
        if state.commit != commit || entries.len() as u64 != commit + 1 - state.min_index {
            return;
        }
        let encoded = entries.iter().filter_map(|entry| entry.write_to_bytes().ok()).map(Into::into).collect();
        let count = entries.len() as u64;
        let command = CommitMerge { source: (*region).clone(), commit, entries: encoded };
        let target = state.target.id;
        if let Some(peer) = self.peers.get_mut(&target)
            && peer.propose_commit_merge(&mut self.ctx, state.target.epoch, command)
        {
            self.ctx.env.emit(region::Fact::MergeScheduled { region: source, peer: me, target, entries: count });
            self.busy.push_back(target);
        }
    }

    /// Brings a source up to date. The target's apply waits for it.
    pub(super) fn on_catch_up(&mut self, source: RegionId, target: RegionId, commit: u64, entries: &[bytes::Bytes]) {
        let read = |bytes: &bytes::Bytes| Entry::parse_from_carllerche_bytes(bytes).ok();
        let entries: Vec<Entry> = entries.iter().filter_map(read).collect();
        if self.peers.get(&target).is_none_or(|peer| peer.closing.is_some()) {
            // The target is being removed by a snapshot, which removes the source, too.
            mark!(self.ctx.env.points, site::SNAPSHOT_REPLACES_SOURCE_AND_TARGET);
            return;
        }
        let is_learner = self.is_learner(target);
        let is_merged = self.peers[&target].sources.contains(source);
        match self.peers.get_mut(&source).filter(|peer| peer.closing.is_none()) {
            Some(peer) => {
                peer.catch_up(&mut self.ctx, commit, entries);
                self.busy.push_back(source);
            }
            // An unsafe recovery has destroyed the source's learner here, because it could not lead. So the target's
            // learner cannot follow, and the placement driver replaces it.
            None if is_learner && self.tombstones.get(&source).is_some_and(|tombstone| tombstone.by_recovery) => {
                mark!(self.ctx.env.points, site::RECOVERY_REMOVED_MERGE_SOURCE);
                self.start_destroy(target, "recovery");
            }
            // The source caught up by itself, and the result of the merge overtook this request in a long mailbox.
            None if is_merged => {}
            None => {
                let cause =
                    format!("region {target} cannot merge with region {source}, which has no peer on this store");
                crate::store::fail(&self.ctx.env, self.ctx.store, &cause);
            }
        }
    }

    fn is_learner(&self, region: RegionId) -> bool {
        let peer = self.peers.get(&region).and_then(|peer| peer.region.peer(peer.me.id));
        peer.is_some_and(|peer| peer.role() == Role::Learner)
    }

    pub(super) fn on_prepared(&mut self, id: RegionId, index: u64, region: Region, state: MergeState) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        let (region, me, reason) = (Arc::new(region), peer.me.id, "prepare-merge".into());
        peer.set_region(region.clone());
        self.ctx.env.emit(region::Fact::Changed { region, peer: me, reason, index });
        peer.on_prepared(&mut self.ctx, state);
        if peer.is_leader() {
            self.ctx.peer_requests.push(PeerRequest::ReportRegion(id));
        }
    }

    pub(super) fn on_rolled_back(&mut self, id: RegionId, index: u64, region: Region) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        let (region, me, reason) = (Arc::new(region), peer.me.id, "rollback-merge".into());
        peer.set_region(region.clone());
        self.ctx.env.emit(region::Fact::Changed { region, peer: me, reason, index });
        peer.on_rolled_back();
        if peer.is_leader() {
            self.ctx.peer_requests.push(PeerRequest::ReportRegion(id));
        }
    }

    /// Updates the maps after apply has committed a merge.
    pub(super) fn on_merged(&mut self, id: RegionId, index: u64, region: Region, source: &Region, source_peer: PeerId) {
        self.handle_source_results(source.id);
        // A snapshot of another region may wait until the source has closed.
        self.on_source_closed(source.id);
        let mut size = (0, 0);
        let mut sources = Default::default();
        if let Some(mut peer) = self.peers.remove(&source.id) {
            assert_eq!(peer.me.id, source_peer, "region {}: apply and the raft loop have different peers", source.id);
            size = (peer.size.0 + peer.grown.0, peer.size.1 + peer.grown.1);
            sources = peer.sources.clone();
            // Apply has evicted the source, but this loop may have requested a load since then.
            if let Some(cache) = &self.ctx.cache {
                cache.invalidate(&peer.region, cache::Event::DestroyPeer);
            }
            peer.close(&mut self.ctx, "merged");
            self.reject_inbox(&mut peer);
            let target = self.peers.get(&id).map(|peer| (*peer.region).clone()).unwrap_or_default();
            self.ctx.log.log.clear(source.id, source_peer);
            let commit = peer.merging.as_ref().map_or(peer.state.applied_index, |merging| merging.state.commit);
            self.remove_source_peer(&peer, MergeState { target, min_index: 0, commit }, "commit");
        }
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        let (before, me) = (peer.region.clone(), peer.me.id);
        let region = Arc::new(region);
        Arc::make_mut(&mut peer.sources).add(source.id, &sources, region.epoch.version);
        peer.size = (peer.size.0 + size.0, peer.size.1 + size.1);
        peer.is_measured = false;
        peer.set_region(region.clone());
        if peer.is_leader() {
            self.ctx.peer_requests.push(PeerRequest::ReportRegion(id));
        }
        self.remove_range(&before);
        self.insert_range(&region);
        self.ctx.env.emit(region::Fact::Changed { region, peer: me, reason: "merge".into(), index });
    }

    /// Handles the apply results that are still in the inbox of a merge's source.
    ///
    /// A poll can reach the target before the source. The source's results are older than the merge, and must not be
    /// dropped with its peer, because a split or an earlier merge among them creates or removes other peers.
    fn handle_source_results(&mut self, source: RegionId) {
        let Some(peer) = self.peers.get_mut(&source) else { return };
        for event in unhandled_events(peer) {
            mark!(self.ctx.env.points, site::MERGE_OVERTAKES_A_MERGE, matches!(event, ApplyEvent::CommitMerge { .. }));
            mark!(self.ctx.env.points, site::MERGE_OVERTAKES_A_SPLIT, matches!(event, ApplyEvent::Split { .. }));
        }
        let mut results = Vec::new();
        for msg in std::mem::take(&mut peer.inbox) {
            match &msg {
                // A `closed` result would destroy the peer and clean a range that now belongs to the target.
                StoreMsg::Applied(applied) if !applied.closed => results.push(msg),
                _ => peer.inbox.push_back(msg),
            }
        }
        for result in results {
            self.handle(source, result);
        }
    }

    /// Whether apply has merged this region into another one, and the result still waits in the target's inbox.
    pub(super) fn has_unhandled_merge(&self, id: RegionId) -> bool {
        let mut events = self.peers.values().flat_map(unhandled_events);
        events.any(|event| matches!(event, ApplyEvent::CommitMerge { source, .. } if source.id == id))
    }

    /// Removes the peer of a merged region from the maps and from the data that the loop shares
    /// with other tasks.
    fn remove_source_peer(&mut self, peer: &Peer, merged: MergeState, by: &'static str) {
        let (id, me) = (peer.id(), peer.me.id);
        self.incoming_snapshots.remove(&id);
        {
            let mut store_meta = self.services.store_meta.lock();
            store_meta.peers.remove(&id);
            let newest_removed = store_meta.removed.entry(id).or_default();
            *newest_removed = me.max(*newest_removed);
        }
        self.services.snapshots.set_durable_applying(id, None);
        if peer.region.is_initialized() {
            self.initialized -= 1;
            self.maps_changed = true;
            self.ctx.env.emit(region::Fact::RegionRemoved { region: id, peer: me });
            self.remove_range(&peer.region);
        }
        let fact = region::Fact::SourceDestroyed { region: id, peer: me, target: merged.target.id, by: by.into() };
        self.ctx.env.emit(fact);
        self.ctx.env.emit(raft::Fact::PeerDestroyed { region: id, peer: me, reason: "merged".into() });
        self.tombstones.insert(id, Tombstone { epoch: peer.region.epoch, merged: Some(merged), by_recovery: false });
        self.update_peer_state(id);
    }

    /// The regions on this store that have to be removed before a snapshot can be applied, because
    /// they were merged into the snapshot's region. `None` if another region is in the way, or if
    /// one of them cannot be removed now.
    pub(super) fn sources_of(&self, id: RegionId, snapshot: &Region, message: &PeerMessage) -> Option<Vec<RegionId>> {
        let named = snapshot_sources(message);
        let free = |other: RegionId| named.contains(other);
        if self.overlaps_incoming_snapshot(snapshot) || self.overlapping(snapshot).into_iter().any(|other| !free(other))
        {
            return None;
        }
        let peers = self.peers.iter().filter(|(_, peer)| peer.region.is_initialized());
        let sources: Vec<_> =
            peers.filter(|(other, _)| **other != id && free(**other)).map(|(&other, _)| other).collect();
        if !sources.is_empty() {
            let closing = sources.iter().any(|other| self.peers[other].closing.is_some());
            let target = &self.peers[&id];
            // A source may still have to apply the split that creates the target here. That split
            // replaces the target's uninitialized peer. The snapshot would be lost with that peer,
            // and the source would be gone.
            let may_split = |source: &Peer| {
                let has_split = unhandled_events(source).any(|event| matches!(event, ApplyEvent::Split { .. }));
                has_split || !source.is_apply_idle()
            };
            let splits = !target.region.is_initialized() && sources.iter().any(|other| may_split(&self.peers[other]));
            mark!(self.ctx.env.points, site::SOURCE_STILL_HAS_TO_SPLIT, splits);
            // The target's apply may hold a commit of the merge, which needs the source.
            if closing
                || splits
                || !target.is_apply_idle()
                || target.applying.is_some()
                || target.has_snapshot_waiting()
            {
                return None;
            }
        }
        Some(sources)
    }

    /// Closes the merged regions that a snapshot replaces. The snapshot waits for them.
    pub(super) fn close_sources(&mut self, id: RegionId, snapshot: &Region, sources: Vec<RegionId>) {
        for source in sources {
            let peer = self.peers.get_mut(&source).expect("it was found above");
            let target = peer.merging.as_ref().map_or(snapshot, |merging| &merging.state.target).clone();
            peer.merged_into = Some(MergedInto { target, snapshot_of: Some(id) });
            self.start_destroy(source, "merged");
        }
    }

    /// Handles a closed peer of a merged region. Returns whether a snapshot of the target waits for
    /// it.
    pub(super) fn on_source_closed(&mut self, source: RegionId) -> bool {
        let merged_into = self.peers.get(&source).and_then(|peer| peer.merged_into.as_ref());
        let Some(id) = merged_into.and_then(|merged_into| merged_into.snapshot_of) else { return false };
        let Some(target) = self.peers.get_mut(&id).filter(|target| target.closing.is_none()) else { return false };
        if target.closing_sources.remove(&source) {
            self.busy.push_back(id);
            return true;
        }
        false
    }

    /// Removes the merged regions in the write that starts to apply the snapshot.
    pub(super) fn destroy_sources(&mut self, target: &Arc<Region>) {
        for source in self.sources_waiting_for(target.id) {
            self.destroy_source(source, target);
        }
    }

    /// The closed regions that wait for a snapshot of this region.
    pub(super) fn sources_waiting_for(&self, id: RegionId) -> Vec<RegionId> {
        let waits = |peer: &Peer| {
            peer.apply_closed
                && peer.merged_into.as_ref().is_some_and(|merged_into| merged_into.snapshot_of == Some(id))
        };
        self.peers.iter().filter(|(_, peer)| waits(peer)).map(|(&id, _)| id).collect()
    }

    fn destroy_source(&mut self, source: RegionId, target: &Arc<Region>) {
        let Some(mut peer) = self.peers.remove(&source) else { return };
        self.reject_inbox(&mut peer);
        let expected = peer.merged_into.as_ref().map(|merged_into| merged_into.target.clone()).unwrap_or_default();
        let commit = peer.merging.as_ref().map_or(peer.state.applied_index, |merging| merging.state.commit);
        let merge = MergeState { target: expected, min_index: 0, commit };
        let pending = std::mem::take(&mut self.ctx.log.engine);
        self.put_state(key::region_state(source), &peer, Stage::Tombstone, Some(merge.clone()));
        self.ctx.log.engine.delete(Family::Raft, key::apply_state(source));
        self.ctx.log.engine.delete(Family::Raft, key::merge_sources(source));
        self.ctx.log.engine.delete(Family::Raft, key::snapshot_raft_state(source));
        let removal = std::mem::replace(&mut self.ctx.log.engine, pending);
        // The tombstone goes into the write that starts to apply the snapshot. The defect uses two
        // writes.
        if defect!(self.ctx.env.points, defects::TIKV_7002) {
            self.ctx.log.engine_late.append(removal);
        } else {
            self.ctx.log.engine.append(removal);
        }
        self.ctx.log.log.clear(source, peer.me.id);
        // The part of the range that the target no longer covers belongs to no peer here until
        // another snapshot brings it.
        for (start, end) in range_difference(&peer.region, target) {
            self.clean_range(source, start, end);
        }
        self.remove_source_peer(&peer, merge, "snapshot");
    }

    /// Handles a message which says that the peer's region was merged into `target`.
    pub(super) fn on_merged_message(&mut self, id: RegionId, target: Region) {
        let store = self.ctx.store;
        let expected = target.peer_on(store).map_or(0, |peer| peer.id);
        let goes = match self.peers.get(&target.id) {
            Some(peer) if peer.region.is_initialized() => peer.sources.contains(id),
            // This peer is newer than the merge, so its snapshot will contain the merge.
            Some(peer) => {
                mark!(self.ctx.env.points, site::MERGE_TARGET_HAS_NO_DATA);
                expected != 0 && peer.me.id > expected
            }
            None if expected == 0 => true,
            None => self.services.store_meta.lock().removed.get(&target.id).is_some_and(|&removed| removed >= expected),
        };
        match self.peers.contains_key(&target.id) {
            _ if goes => self.destroy_merged_peer(id, target),
            true => {}
            false => self.check_target_removed(id, target, expected),
        }
    }

    /// Asks the placement driver whether the target's peer was removed before it was created on
    /// this store, or whether the whole target is gone. If so, the target will never remove this peer.
    fn check_target_removed(&mut self, id: RegionId, target: Region, expected: PeerId) {
        let Some(me) = self.peers.get(&id).filter(|peer| peer.closing.is_none()).map(|peer| peer.me.id) else { return };
        // For a moment, the placement driver may not know a target that exists. Its peer needs the source only if a
        // split creates it here: a snapshot would contain the merge.
        let may_split_off = self.peers.values().map(|peer| &peer.region).any(|region| {
            let is_older = region.is_initialized() && region.epoch.version < target.epoch.version;
            region.id != id && is_older && region.overlaps(&target)
        });
        let (pd, mailbox) = (self.services.pd.clone(), self.ctx.mailbox.clone());
        let points = self.ctx.env.points.clone();
        self.ctx.env.spawn("target-check", async move {
            let is_removed = match pd.region_by_id(target.id).await.map(|known| known.region) {
                Ok(known) => known.epoch.conf_ver > target.epoch.conf_ver && known.peer(expected).is_none(),
                Err(error) => {
                    let is_gone = error.reason() == Some(placement::Reason::RegionNotFound) && !may_split_off;
                    mark!(points, site::MERGE_TARGET_IS_GONE, is_gone);
                    is_gone
                }
            };
            if is_removed {
                mailbox.send(StoreMsg::TargetRemoved(id, me, Box::new(target)));
            }
        });
    }

    /// Destroys the peer of a merged region whose target has left this store.
    pub(super) fn on_target_removed(&mut self, id: RegionId, target: Region) {
        if self.peers.get(&target.id).is_none_or(|peer| !peer.region.is_initialized()) {
            mark!(self.ctx.env.points, site::MERGE_TARGET_WAS_NEVER_CREATED);
            self.destroy_merged_peer(id, target);
        }
    }

    fn destroy_merged_peer(&mut self, id: RegionId, target: Region) {
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.closing.is_none()) else { return };
        peer.merged_into = Some(MergedInto { target, snapshot_of: None });
        self.start_destroy(id, "merged");
    }

    /// Tells the sender of a message that this store has no peer of the region any more: the region was merged,
    /// or the peer was destroyed.
    pub(super) fn reply_gone(&mut self, message: &PeerMessage) {
        let extra = match self.tombstones.get(&message.region) {
            // The sender has removed its peer, too.
            Some(_) if matches!(message.extra, Some(ExtraMessage::RegionMerged(_))) => return,
            Some(Tombstone { merged: Some(merged), .. }) => {
                Some(ExtraMessage::RegionMerged(RegionMerged { target: merged.target.clone() }))
            }
            Some(tombstone) if tombstone.by_recovery && message.raft.is_some() => {
                Some(ExtraMessage::PeerDestroyed(Nothing {}))
            }
            // An unsafe recovery may have lost the entry that removed the peer. Then its leader still counts on it.
            _ if raft_type(message) == Some(MessageType::MsgHeartbeat) => {
                mark!(self.ctx.env.points, site::REMOVED_PEER_GETS_A_HEARTBEAT);
                Some(ExtraMessage::PeerDestroyed(Nothing {}))
            }
            _ => return,
        };
        let (region, from, to) = (message.region, message.to, message.from);
        let (start, end) = Default::default();
        let message = PeerMessage { region, from, to, epoch: Epoch::default(), start, end, raft: None, extra };
        let (store, message) = (to.store, prost::Message::encode_to_vec(&message));
        self.ctx.out.push(crate::store::raft_client::Outgoing { store, message, fact: None });
    }

    /// Wakes the neighbours of a removed region. A hibernated neighbour may have waited for the
    /// removal.
    pub(super) fn wake_neighbours(&mut self, region: &Region) {
        for (&id, peer) in &mut self.peers {
            let near = peer.region.end == region.start || (!region.end.is_empty() && peer.region.start == region.end);
            if near && peer.closing.is_none() && peer.region.is_initialized() {
                peer.wake(&self.ctx, "neighbour-gone");
                self.busy.push_back(id);
            }
        }
    }
}

/// The events of the apply results that wait in a peer's inbox.
fn unhandled_events(peer: &Peer) -> impl Iterator<Item = &ApplyEvent> {
    peer.inbox.iter().flat_map(|msg| match msg {
        StoreMsg::Applied(applied) => &applied.events[..],
        _ => &[],
    })
}

/// The merged regions that a snapshot lists.
fn snapshot_sources(message: &PeerMessage) -> crate::store::state::Sources {
    let Some(bytes) = &message.raft else { return Default::default() };
    let Ok(raft) = Message::parse_from_carllerche_bytes(bytes) else { return Default::default() };
    let data: Result<crate::store::state::SnapshotData, _> = prost::Message::decode(raft.get_snapshot().data.clone());
    data.ok().and_then(|data| data.sources).unwrap_or_default()
}

impl RaftLoop {
    /// Cleans a range that no longer belongs to a peer, after the next write of the log is durable.
    pub(super) fn clean_range(&mut self, region: RegionId, start: bytes::Bytes, end: bytes::Bytes) {
        use crate::store::region_worker;
        let (durable, after) = tokio::sync::oneshot::channel();
        self.ctx.log.done.push(durable);
        let task = region_worker::Destroy { region, start, end, after: Some(after), reply: None };
        self.services.worker.ask(region_worker::Task::Destroy(task));
    }
}
