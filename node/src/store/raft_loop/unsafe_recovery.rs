//! Carries out a store's part of an unsafe recovery step: the plan, the wait until it is done, and
//! the report.
//!
//! A newer step replaces an older one at any time. If a finished step arrives again, the store only
//! repeats the report.

use std::sync::Arc;

use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use failpoints::{defect, mark};
use tokio::sync::oneshot;

use super::RaftLoop;
use crate::{
    defects,
    engine::Family,
    key,
    region::{Region, RegionId},
    store::{
        fact::{recovery::Fact, region},
        msg::StoreMsg,
        peer::{Peer, unsafe_recovery::LostPeers},
        region_worker, site,
        state::{ApplyState, RegionState, Stage, encode},
        unsafe_recovery::{Phase, RecoveryStep},
    },
    wire::recovery::{Gone, Plan, Report},
};

impl RaftLoop {
    /// Handles the recovery messages that concern the whole store.
    pub(super) fn on_recovery_msg(&mut self, msg: StoreMsg) {
        match msg {
            StoreMsg::RecoveryPlan(plan) => self.on_recovery_plan(*plan),
            StoreMsg::RangeCleaned(region) => self.create_empty_region(*region),
            StoreMsg::EmptyRegionDurable(region) => self.on_empty_region_done(region),
            _ => {}
        }
    }

    fn on_recovery_plan(&mut self, plan: Plan) {
        let (store, step) = (self.ctx.store, plan.step);
        if step < self.recovery_step.number || (step == self.recovery_step.number && self.recovery_step.is_active()) {
            return;
        }
        if step == self.recovery_step.number {
            // The step is done, and its report was lost.
            return self.report_step();
        }
        let busy = self.peers.values().filter(|peer| peer.is_demoting()).count() as u64;
        // With the defect, a demotion that never ends makes the store refuse every later plan.
        if defect!(self.ctx.env.points, defects::TIKV_12644, busy > 0) {
            self.ctx.env.emit(Fact::PlanRefused { store, step, busy });
            return;
        }
        self.ctx.env.emit(Fact::PlanReceived { store, step });
        // A recovery waits for every store in every step, so a gap in the numbers means that it was given up. Its force
        // leaders may wait for voters that have been lost since, and then this store would never report again.
        let was_given_up = step > self.recovery_step.number + 1;
        for (&id, peer) in &mut self.peers {
            if peer.closing.is_none() {
                peer.abandon_recovery(&self.ctx);
                if was_given_up {
                    mark!(self.ctx.env.points, site::FORCE_LEADER_OF_AN_EARLIER_RECOVERY, peer.is_force_leader());
                    peer.step_down_force_leader(&self.ctx);
                }
                // A hibernated peer would not notice that its leader is gone.
                peer.wake(&self.ctx, "recovery");
                self.busy.push_back(id);
            }
        }
        let phase = match plan.force_leader {
            Some(force) => {
                let stores = force.failed_stores.into_iter().collect();
                let removed = force.removed.iter().map(|removed| ((removed.region, removed.store), removed.peer));
                let lost = Arc::new(LostPeers { stores, removed: removed.collect() });
                for id in &force.regions {
                    if let Some(peer) = self.peers.get_mut(id).filter(|peer| peer.closing.is_none()) {
                        peer.set_merge_to_drop(force.dropped_merges.iter().find(|merge| merge.target == *id).copied());
                        peer.start_force_leader(&mut self.ctx, lost.clone());
                        self.busy.push_back(*id);
                    }
                }
                Phase::ForceLeaders(force.regions.into_iter().collect())
            }
            None => self.carry_out(plan),
        };
        self.recovery_step = RecoveryStep { number: step, phase };
    }

    fn carry_out(&mut self, plan: Plan) -> Phase {
        let mut tombstones = SortedVectorMap::new();
        for Gone { region: id, peer: me } in plan.tombstones {
            let current = self.peers.get(&id).map(|peer| peer.me.id);
            mark!(self.ctx.env.points, site::STALE_PEER_WAS_REPLACED, current.is_some_and(|current| current != me));
            if current == Some(me) {
                self.ctx.env.emit(Fact::PeerTombstoned { region: id, peer: me });
                tombstones.insert(id, me);
                self.start_destroy(id, "recovery");
            }
        }
        let mut demotes = SortedVectorSet::new();
        for demote in plan.demotes {
            if let Some(peer) = self.peers.get_mut(&demote.region).filter(|peer| peer.closing.is_none()) {
                peer.demote(&mut self.ctx, demote.failed);
                demotes.insert(demote.region);
                self.busy.push_back(demote.region);
            }
        }
        let creates = plan.creates.iter().map(|region| region.id).collect();
        for region in plan.creates {
            self.clean_before_create(region);
        }
        // A late snapshot would bring a region back whose place the recovery has given to another.
        let mut snapshots = self.services.snapshots.incoming();
        if !snapshots.is_empty() {
            let (store, count) = (self.ctx.store, snapshots.len() as u64);
            self.ctx.env.emit(Fact::SnapshotsIncoming { store, count });
            if defect!(self.ctx.env.points, defects::PD_6859) {
                snapshots.clear();
            }
        }
        Phase::Executing { demotes, tombstones, creates, snapshots }
    }

    /// Cleans the range of an empty region, because removed peers may have left data there. The
    /// region is created afterwards.
    fn clean_before_create(&mut self, region: Region) {
        let (reply, cleaned) = oneshot::channel();
        let (start, end) = (region.start.clone(), region.end.clone());
        if self.is_occupied(&region) {
            self.ctx.mailbox.send(StoreMsg::RangeCleaned(Box::new(region)));
            return;
        }
        let task = region_worker::Destroy { region: region.id, start, end, after: None, reply: Some(reply) };
        self.services.worker.ask(region_worker::Task::Destroy(task));
        let mailbox = self.ctx.mailbox.clone();
        self.ctx.env.spawn("clean-for-empty-region", async move {
            // A store that is shutting down creates no region.
            if matches!(cleaned.await, Ok(Ok(()))) {
                mailbox.send(StoreMsg::RangeCleaned(Box::new(region)));
            }
        });
    }

    fn is_occupied(&self, region: &Region) -> bool {
        let taken = !self.overlapping(region).is_empty() || self.overlaps_incoming_snapshot(region);
        taken || self.peers.contains_key(&region.id)
    }

    fn create_empty_region(&mut self, region: Region) {
        let Some(me) = region.peer_on(self.ctx.store).copied() else { return };
        let id = region.id;
        let wanted = match &mut self.recovery_step.phase {
            Phase::Executing { creates, .. } => creates.contains(&id),
            _ => false,
        };
        // A newer step may not want the region any more.
        if !wanted {
            return;
        }
        if self.is_occupied(&region) {
            self.ctx.env.emit(Fact::EmptyRegionRefused { region: id, peer: me.id });
            return self.on_empty_region_done(id);
        }
        let stage = Stage::Normal;
        let state = RegionState { region: region.clone(), peer: me, stage: stage as i32, ..RegionState::default() };
        self.ctx.log.engine.put(Family::Raft, key::region_state(id), encode(&state));
        self.ctx.log.engine.put(Family::Raft, key::apply_state(id), encode(&ApplyState::initial()));
        self.ctx.log.sync = true;
        let shared = Arc::new(region.clone());
        let fact = region::Fact::StateWritten {
            region: shared.clone(),
            peer: me.id,
            state: stage.name().into(),
            index: 0,
            term: 0,
        };
        self.ctx.env.emit(fact);
        self.ctx.env.emit(Fact::EmptyRegionCreated { region: shared, peer: me.id });
        self.create_region(region, me);
        self.busy.push_back(id);
        // The report will say that the region exists, so it has to survive a crash.
        let (reply, durable) = oneshot::channel();
        self.ctx.log.done.push(reply);
        let mailbox = self.ctx.mailbox.clone();
        self.ctx.env.spawn("empty-region-durable", async move {
            if durable.await.is_ok() {
                mailbox.send(StoreMsg::EmptyRegionDurable(id));
            }
        });
    }

    /// The empty region is durable, or it could not be created.
    fn on_empty_region_done(&mut self, id: RegionId) {
        if let Phase::Executing { creates, .. } = &mut self.recovery_step.phase {
            creates.remove(&id);
        }
    }

    /// Moves the current step on as far as possible.
    pub(super) fn advance_recovery_step(&mut self) {
        let peers = &self.peers;
        match &mut self.recovery_step.phase {
            Phase::Idle => {}
            Phase::Destroying => self.report_step(),
            Phase::ForceLeaders(regions) => {
                regions.retain(|id| peers.get(id).is_some_and(|peer| peer.is_becoming_force_leader()));
                if regions.is_empty() {
                    self.report_step();
                }
            }
            Phase::Executing { demotes, tombstones, creates, snapshots } => {
                demotes.retain(|id| peers.get(id).is_some_and(|peer| peer.is_demoting() && peer.closing.is_none()));
                tombstones.retain(|id, me| peers.get(id).is_some_and(|peer| peer.me.id == *me));
                let incoming = self.services.snapshots.incoming();
                snapshots.retain(|key| incoming.contains(key));
                if demotes.is_empty() && tombstones.is_empty() && creates.is_empty() && snapshots.is_empty() {
                    let living = peers.iter().filter(|(_, peer)| peer.closing.is_none());
                    let targets = living.map(|(&id, peer)| (id, peer.recovery_target())).collect();
                    self.recovery_step.phase = Phase::Applying(targets);
                    self.advance_recovery_step();
                }
            }
            Phase::Applying(targets) => {
                targets.retain(|id, target| {
                    let peer = peers.get(id).filter(|peer| peer.closing.is_none());
                    let lags = |peer: &Peer| peer.is_removed_voter() && peer.state.applied_index < *target;
                    mark!(self.ctx.env.points, site::REMOVED_VOTER_APPLIES_NO_MORE, peer.is_some_and(lags));
                    peer.is_some_and(|peer| !peer.has_applied(*target))
                });
                if targets.is_empty() {
                    for (&id, peer) in &mut self.peers {
                        if peer.closing.is_none() && peer.is_force_leader() && !peer.stays_force_leader() {
                            peer.step_down_force_leader(&self.ctx);
                            self.busy.push_back(id);
                        }
                    }
                    self.report_step();
                }
            }
        }
    }

    fn report_step(&mut self) {
        // Without its tombstone, a closed peer would return after a crash, and overlap the region that replaces it.
        if self.peers.values().any(|peer| peer.closing.is_some()) {
            mark!(self.ctx.env.points, site::REPORT_WAITS_FOR_A_CLOSED_PEER);
            self.recovery_step.phase = Phase::Destroying;
            return;
        }
        self.recovery_step.phase = Phase::Idle;
        let (store, step) = (self.ctx.store, self.recovery_step.number);
        let peers: Vec<_> = self.peers.values().map(|peer| peer.recovery_report()).collect();
        let store_meta = self.services.store_meta.lock();
        let removed = store_meta.removed.iter().filter(|(id, _)| !self.peers.contains_key(id));
        let gone = removed.map(|(&region, &peer)| Gone { region, peer }).collect();
        drop(store_meta);
        self.ctx.env.emit(Fact::Reported { store, step, peers: peers.len() as u64 });
        let report = Report { step, peers, gone };
        // The report names removed peers. Their tombstones have to survive a crash.
        let (reply, durable) = oneshot::channel();
        self.ctx.log.done.push(reply);
        let reports = self.services.reports.clone();
        self.ctx.env.spawn("recovery-report", async move {
            if durable.await.is_ok() {
                reports.put(report);
            }
        });
    }
}
