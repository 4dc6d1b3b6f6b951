//! Handles applied entries, measured sizes, and the steps that the placement driver asks for.

use std::sync::Arc;

use bytes::Bytes;
use failpoints::{defect, mark};

use super::RaftLoop;
use crate::{
    defects,
    region::{Region, RegionId},
    store::{
        fact::region,
        msg::{Applied, ApplyEvent, StoreMsg},
        peer::membership,
        poll_context::PeerRequest,
        recovery, region_worker,
        service::Responder,
        site,
        state::ApplyState,
    },
    wire::{
        kv::{Ask, Request},
        placement::{Next, Step},
    },
};

impl RaftLoop {
    pub(super) fn on_applied(&mut self, id: RegionId, applied: Applied) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if applied.peer != peer.me.id {
            return;
        }
        if applied.closed {
            return peer.on_apply_closed(&mut self.ctx);
        }
        for event in applied.events {
            let Some(peer) = self.peers.get_mut(&id) else { return };
            match event {
                ApplyEvent::AdminEnded(index) => peer.on_admin_applied(index),
                ApplyEvent::CompactLog(index, term) => {
                    peer.compact(&mut self.ctx, index, term);
                    self.update_peer_state(id);
                }
                ApplyEvent::ConfChanged { index, change, region } => self.on_conf_changed(id, index, &change, region),
                ApplyEvent::Split { index, parent, children, state } => {
                    self.on_split(id, index, parent, children, state)
                }
                ApplyEvent::PrepareMerge { index, region, merge } => self.on_prepared(id, index, region, merge),
                ApplyEvent::RollbackMerge { index, region } => self.on_rolled_back(id, index, region),
                ApplyEvent::CommitMerge { index, region, source, peer } => {
                    self.on_merged(id, index, region, &source, peer)
                }
                ApplyEvent::Hashed { index, digest } => peer.verify_hash(&mut self.ctx, index, digest.0),
            }
        }
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.closing.is_none()
        {
            peer.on_applied(applied.state, applied.bytes, applied.keys, self.ctx.options.raft_kept_entries);
            peer.recovery_applied(&mut self.ctx);
        }
    }

    /// Handles the last results of a closing peer. After a split or a merge, the states of the
    /// other regions are written, and their peers have to be created or removed here.
    pub(super) fn on_applied_while_closing(&mut self, id: RegionId, applied: Applied) {
        for event in applied.events {
            match event {
                ApplyEvent::Split { index, parent, children, state } => {
                    mark!(self.ctx.env.points, site::SPLIT_WHILE_CLOSING);
                    self.on_split(id, index, parent, children, state);
                }
                ApplyEvent::CommitMerge { index, region, source, peer } => {
                    mark!(self.ctx.env.points, site::MERGE_WHILE_CLOSING);
                    self.on_merged(id, index, region, &source, peer);
                }
                _ => {}
            }
        }
    }

    pub(super) fn on_conf_changed(
        &mut self,
        id: RegionId,
        index: u64,
        change: &::raft::eraftpb::ConfChangeV2,
        region: Region,
    ) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        peer.on_conf_changed(&self.ctx, change);
        let removed = region.peer(peer.me.id).is_none();
        let region = Arc::new(region);
        let before = peer.region.clone();
        peer.set_region(region.clone());
        let (me, leads) = (peer.me.id, peer.is_leader());
        let only_in = |one: &Region, other: &Region| {
            one.peers.iter().find(|peer| other.peer(peer.id).is_none()).map_or(0, |peer| peer.id)
        };
        self.ctx.env.emit(region::Fact::ConfChanged {
            removed: only_in(&before, &region),
            added: only_in(&region, &before),
            region: region.clone(),
            peer: me,
            index,
        });
        self.ctx.env.emit(region::Fact::Changed { region, peer: me, reason: "conf-change".into(), index });
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.recovery_conf_changed(&mut self.ctx);
        let voters = || before.peers.iter().filter(|peer| membership::votes(peer));
        let is_one_of_two = voters().count() == 2 && voters().any(|peer| peer.id == me);
        // With the defect, the voter is destroyed before the other peers know of the change.
        if removed && (leads || is_one_of_two) && !defect!(self.ctx.env.points, defects::TIKV_10595) {
            peer.become_removed_voter(&mut self.ctx);
        } else if removed {
            self.start_destroy(id, "removed");
        } else if leads {
            self.ctx.peer_requests.push(PeerRequest::ReportRegion(id));
        }
    }

    pub(super) fn on_split(
        &mut self,
        id: RegionId,
        index: u64,
        parent: Region,
        children: Vec<(Region, bool)>,
        state: ApplyState,
    ) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        let (leads, me, source) = (peer.is_leader(), peer.me.id, id);
        let parent = Arc::new(parent);
        // The parent keeps its end key, and with it its place in the range map.
        peer.set_region(parent.clone());
        self.ctx.env.emit(region::Fact::Changed { region: parent, peer: me, reason: "split".into(), index });
        let mut all = Vec::new();
        for (child, free) in children {
            let Some(me) = child.peer_on(self.ctx.store).copied() else { continue };
            let child = Arc::new(child);
            // The defect inserts the range before it checks whether the child can be created.
            if !free {
                if defect!(self.ctx.env.points, defects::TIKV_8783) {
                    self.insert_range(&child);
                }
                let fact =
                    region::Fact::SplitChild { region: child.id, peer: me.id, source, outcome: "left-alone".into() };
                self.ctx.env.emit(fact);
                self.clean_uncovered(&child);
                continue;
            }
            let replaced = self.replace_by_split(child.id, me.id);
            let outcome = if replaced.is_some() { "replaced" } else { "created" };
            self.create_from_split(&child, me, state, replaced, index);
            let fact = region::Fact::SplitChild { region: child.id, peer: me.id, source, outcome: outcome.into() };
            self.ctx.env.emit(fact);
            if leads && let Some(peer) = self.peers.get_mut(&child.id) {
                peer.campaign(&self.ctx);
            }
            all.push((*child).clone());
            self.busy.push_back(child.id);
            if let Some(message) = self.early_votes.remove(&child.id) {
                mark!(self.ctx.env.points, site::VOTE_ASKED_BEFORE_THE_SPLIT);
                self.deliver(child.id, StoreMsg::PeerMessage(message.into()));
            }
        }
        if leads {
            let pd = self.services.pd.clone();
            all.extend(self.peers.get(&id).map(|peer| (*peer.region).clone()));
            self.ctx.env.spawn("report-split", async move {
                // If this fails, the next heartbeats report the same regions.
                let _ = pd.report_split(all).await;
            });
            self.ctx.peer_requests.push(PeerRequest::ReportRegion(id));
        }
    }

    /// Cleans the parts of a range that belong to no peer here. Nothing has to be durable first: the
    /// engine keeps the order of its writes, so a crash that undoes the split brings the data back.
    fn clean_uncovered(&self, range: &Region) {
        for (start, end) in recovery::uncovered(range, self.peers.values().map(|peer| &*peer.region)) {
            mark!(self.ctx.env.points, site::SPLIT_LEAVES_DATA);
            let task = region_worker::Destroy { region: range.id, start, end, after: None, reply: None };
            self.services.worker.ask(region_worker::Task::Destroy(task));
        }
    }

    pub(super) fn on_measured(
        &mut self,
        id: RegionId,
        size: (u64, u64),
        middle: Option<Bytes>,
        split: Option<(Box<Request>, Responder)>,
    ) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        peer.measuring = false;
        peer.size = size;
        peer.grown = (0, 0);
        let options = &self.ctx.options;
        let large = size.0 >= options.region_split_size || size.1 >= options.region_split_keys;
        // A split can fail, and its halves can still be large. A size without keys may be the
        // result of a failed read.
        peer.is_measured = size.1 > 0 && !(large && middle.is_some());
        if let Some((request, responder)) = split {
            return peer.split_at(&mut self.ctx, *request, middle, responder);
        }
        if large && peer.is_leader() && middle.is_some() {
            let request = Request { region: id, epoch: peer.region.epoch, store: self.ctx.store, ask: None };
            peer.split_at(&mut self.ctx, request, middle, Responder::none());
        }
    }

    /// Takes the next step that the placement driver wants for a region.
    pub(super) fn on_pd_operator(&mut self, id: RegionId, next: Next) {
        let peer = self.peers.get_mut(&id).expect("the caller has checked that it exists");
        if !peer.is_leader() || next.epoch != peer.region.epoch {
            return;
        }
        let (version, conf_ver) = (next.epoch.version, next.epoch.conf_ver);
        self.ctx.env.emit(region::Fact::StepTaken { region: id, peer: peer.me.id, version, conf_ver });
        peer.wake(&self.ctx, "operator");
        match next.step {
            Some(Step::ChangePeers(change)) => peer.change_peers(&mut self.ctx, &change.changes, Responder::none()),
            Some(Step::TransferLeader(to)) => peer.transfer(&mut self.ctx, to.id, Responder::none()),
            Some(Step::Split(at)) => {
                let split = crate::wire::kv::SplitAt { keys: at.keys };
                let ask = Some(Ask::Split(split));
                let request = Request { region: id, epoch: peer.region.epoch, store: self.ctx.store, ask };
                peer.on_request(&mut self.ctx, request, Responder::none());
            }
            Some(Step::Merge(into)) => {
                let me = peer.me.id;
                self.ask_merge(id, me, into.target.id, Responder::none());
            }
            None => {}
        }
    }

    pub(super) fn on_safe_point(&mut self, safe_point: u64) {
        if safe_point <= self.safe_point {
            return;
        }
        self.safe_point = safe_point;
        for (&id, peer) in &mut self.peers {
            peer.collect_versions(&mut self.ctx, safe_point);
            super::enqueue(&mut self.busy, id, peer);
        }
    }
}
