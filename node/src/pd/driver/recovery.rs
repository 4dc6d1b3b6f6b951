//! Starts unsafe recoveries, and passes heartbeats to the one in progress.
//!
//! Each request has an id, so a client that got no response can safely retry. The driver saves the id when the recovery
//! finishes. If the driver restarts before that, it forgets the recovery, and the same request starts a new one.

use std::time::Duration;

use failpoints::mark;

use super::super::fact::Fact;
use super::{
    super::{site, storage::StorageChange},
    Driver, Refused, done, invalid,
};
use crate::{
    env::Instant,
    region::StoreId,
    wire::{
        placement::{Answer, Reason, StoreState},
        recovery::{Plan, RemoveFailedStores, Report},
    },
};

impl Driver {
    /// Marks the failed stores as tombstones and starts an unsafe recovery.
    pub(super) fn remove_failed_stores(
        &mut self,
        request: &RemoveFailedStores,
        now: Instant,
    ) -> Result<Answer, Refused> {
        if request.id != 0 && request.id == self.recovery_request {
            mark!(self.points, site::RECOVERY_ASKED_AGAIN);
            return Ok(done());
        }
        if self.recovery.is_running() {
            return Err((Reason::Recovering, "an unsafe recovery is running".into()));
        }
        if request.stores.is_empty() {
            return Err(invalid("the list of failed stores is empty".into()));
        }
        for &store in &request.stores {
            let entry = self.stores.get(store)?;
            let is_connected = entry.state() == StoreState::Up && entry.silence(now) < self.options.store_disconnected;
            if is_connected {
                return Err((Reason::NotFailed, format!("store {store} is up and connected")));
            }
        }
        for &store in &request.stores {
            if let Some(record) = self.stores.tombstone_lost(store) {
                self.save_store(record);
            }
        }
        // Regions may still have peers on stores that an earlier recovery gave up, or whose records are deleted.
        let (failed, live): (Vec<_>, Vec<_>) =
            self.stores.all().partition(|(_, entry)| entry.state() == StoreState::Tombstone);
        let failed: Vec<StoreId> = failed.into_iter().map(|(id, _)| id).chain(self.stores.deleted()).collect();
        mark!(self.points, site::RECOVERY_AFTER_EARLIER_LOSSES, failed.len() > request.stores.len());
        let live = live.into_iter().map(|(id, entry)| (id, entry.is_tiflash()));
        self.recovery.begin(&failed, live, now, Duration::from_millis(request.timeout_ms));
        self.recovery_request = request.id;
        // A split that only the failed stores had committed is lost, so no leader will ever report its new region.
        self.ids_before = self.ids.last();
        self.effects.changes.push(StorageChange::FinishedRecovery(0));
        self.apply_recovery_effects();
        Ok(done())
    }

    /// Passes a store's heartbeat to the running recovery. Returns the store's next plan, if there
    /// is one.
    pub(super) fn recovery_heartbeat(&mut self, store: StoreId, report: Option<Report>, now: Instant) -> Option<Plan> {
        if !self.recovery.is_running() {
            return None;
        }
        let Driver { recovery, ids, effects, .. } = self;
        let mut allocate = || {
            let allocated = ids.allocate(2, 0)?;
            if let Some(upto) = allocated.save {
                effects.changes.push(StorageChange::Ids(upto));
                effects.sync = true;
                effects.facts.push(Fact::IdsReserved { upto });
            }
            Some((allocated.first, allocated.first + 1))
        };
        let plan = recovery.heartbeat(store, report, now, &mut allocate);
        self.apply_recovery_effects();
        plan
    }

    /// Takes over the writes and facts of the recovery. When the recovery has ended, forgets all
    /// regions.
    pub(super) fn apply_recovery_effects(&mut self) {
        let recovery = self.recovery.take_effects();
        if let Some(step) = recovery.step {
            self.effects.changes.push(StorageChange::RecoveryStep(step));
            self.effects.sync = true;
        }
        self.effects.facts.extend(recovery.facts);
        if recovery.ended {
            if self.recovery.has_finished() {
                // Without this, a client that has not heard of the end would begin another recovery.
                self.effects.changes.push(StorageChange::FinishedRecovery(self.recovery_request));
            }
            let cleared = self.regions.clear();
            self.effects.facts.push(Fact::RegionsForgotten { regions: cleared.len() as u64 });
            for region in cleared {
                self.effects.changes.push(StorageChange::DeleteRegion(region));
                self.effects.facts.extend(self.operators.end(region, "stale"));
            }
        }
    }
}
