//! The state machine of the placement driver. It answers every request from memory.
//!
//! The driver does no I/O. The caller passes the time in, and the driver returns the writes and
//! facts as [`Effects`]. The caller must apply the effects before it sends the answers. A batch of
//! requests therefore costs one write at most, and most batches cost none.

mod balance;
mod known;
mod recovery;
mod stores;
mod tables;

use std::{cell::RefCell, sync::Arc};

use sorted_vector_map::SortedVectorSet;

use failpoints::{Points, defect, mark};

use crate::{
    env::Instant,
    fact::Text,
    region::{Region, RegionId, StoreId},
    test_defects,
    wire::{
        placement::{
            Answer, Ask, AskSplit, Bootstrap, ChildIds, Located, MergeRegions, Next, Nothing, Range, Reason,
            RegionHeartbeat, SafePoint, SplitIds, Store, StoreState, Stores as StoreList, Truth,
        },
        recovery::Heard,
    },
};

use super::{
    Options,
    fact::Fact,
    operators::Operators,
    progress::ReportedProgress,
    recovery::Recovery,
    regions::{RegionInfo, RegionUpdate, Regions},
    releases::Releases,
    repair::{ClusterView, Repair, next_repair},
    rules::Rules,
    site,
    storage::StorageChange,
    stores::{Entry, Refused, Stores, is_tiflash},
    timestamps::{Sequence, nanos, span, timestamp_at},
};

/// Work that the caller must do before it sends the answers.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The writes, in order.
    pub changes: Vec<StorageChange>,
    /// Whether the write must be synced. Region updates need no sync, because heartbeats repeat
    /// them.
    pub sync: bool,
    /// The facts to emit after the write.
    pub facts: Vec<Fact>,
}

/// The state that PD loads from disk at startup.
#[derive(Debug, Default)]
pub(super) struct SavedState {
    pub is_bootstrapped: bool,
    pub ids: u64,
    pub timestamps: u64,
    pub safe_point: u64,
    pub recovery_step: u64,
    pub finished_recovery: u64,
    pub stores: Vec<Store>,
    /// The releases that each store has run.
    pub release_history: Vec<(StoreId, Vec<String>)>,
    pub regions: Vec<Region>,
    pub rules: Rules,
    /// Stores whose record was deleted. PD never accepts their ids again.
    pub deleted_stores: SortedVectorSet<StoreId>,
}

/// The state of the placement driver.
pub(super) struct Driver {
    options: Options,
    is_bootstrapped: bool,
    ids: Sequence,
    /// PD has given out all ids above this one since it started and since the last unsafe recovery began. Only those
    /// can belong to a split that is still in progress.
    ids_before: u64,
    timestamps: Sequence,
    safe_point: u64,
    stores: Stores,
    releases: Releases,
    regions: Regions,
    operators: Operators,
    rules: Rules,
    reported_progress: ReportedProgress,
    recovery: Recovery,
    /// The id of the request that began the last recovery.
    recovery_request: u64,
    effects: Effects,
    points: Points,
}

impl Driver {
    /// Resumes from the saved state. PD treats every store as if it had just sent a heartbeat.
    /// Otherwise PD would mistake its own downtime for the silence of a store.
    pub(super) fn resume(options: Options, points: &Points, saved: SavedState, now: Instant) -> Driver {
        let deleted = saved.deleted_stores.len() as u64;
        let mut stores = Stores::resume(saved.deleted_stores);
        for record in saved.stores {
            stores.restore(record, now);
        }
        let mut releases = Releases::default();
        for (id, names) in saved.release_history {
            releases.restore(id, names);
        }
        let mut regions = Regions::default();
        for region in saved.regions {
            regions.update(Arc::new(region));
        }
        let forgets = defect!(points, test_defects::TIMESTAMPS_START_ANEW);
        let timestamps = if forgets { 0 } else { saved.timestamps };
        let mut facts = vec![Fact::Started { stores: stores.len() as u64, regions: regions.len() as u64 }];
        // The last driver may have saved a rule without reporting it.
        facts.extend(saved.rules.all().map(|(table, rule)| tables::put(table, rule)));
        if saved.safe_point > 0 {
            facts.push(Fact::SafePointRecovered { timestamp: saved.safe_point });
        }
        facts.extend(stores.all().map(|(store, entry)| Fact::StoreRecovered {
            store,
            address: entry.record.address.clone().into(),
            state: entry.state().name().into(),
            release: entry.record.release.clone().into(),
        }));
        facts.push(Fact::Recovered { deleted, ids: saved.ids, timestamps: saved.timestamps });
        mark!(points, site::FINISHED_RECOVERY_IS_KNOWN, saved.finished_recovery != 0);
        let ids_before = saved.ids.max(options.store_ids_max);
        Driver {
            ids: Sequence::resume(ids_before, options.ids_ahead),
            ids_before,
            timestamps: Sequence::resume(timestamps, span(options.timestamps_ahead)),
            recovery: Recovery::resume(
                saved.recovery_step,
                saved.finished_recovery != 0,
                options.recovery_redispatch,
                points.clone(),
            ),
            recovery_request: saved.finished_recovery,
            options,
            is_bootstrapped: saved.is_bootstrapped,
            safe_point: saved.safe_point,
            stores,
            releases,
            regions,
            operators: Operators::new(points.clone()),
            rules: saved.rules,
            reported_progress: ReportedProgress::default(),
            effects: Effects { facts, ..Effects::default() },
            points: points.clone(),
        }
    }

    /// Returns the effects of all answers since the last call.
    pub(super) fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }

    /// Answers one request.
    pub(super) fn answer(&mut self, request: Ask, now: Instant, wall_ns: u64) -> Result<Answer, Refused> {
        let needs_cluster =
            !matches!(request, Ask::IsBootstrapped(_) | Ask::Bootstrap(_) | Ask::AllocIds(_) | Ask::Timestamps(_));
        if needs_cluster && !self.is_bootstrapped {
            return Err((Reason::NotBootstrapped, "the cluster is not bootstrapped".into()));
        }
        match request {
            Ask::IsBootstrapped(_) => Ok(Answer::Truth(Truth { yes: self.is_bootstrapped })),
            Ask::Bootstrap(first) => self.bootstrap(first, now),
            Ask::AllocIds(request) => {
                let first = self.alloc_ids(request.count)?;
                Ok(Answer::Range(Range { first, count: request.count }))
            }
            Ask::Timestamps(request) => {
                let allocated = self.timestamps.allocate(request.count, timestamp_at(wall_ns));
                let allocated = allocated
                    .ok_or_else(|| invalid(format!("cannot allocate {} timestamps at once", request.count)))?;
                if let Some(upto) = allocated.save {
                    self.save(StorageChange::Timestamps(upto), Fact::TimestampsReserved { upto });
                }
                Ok(Answer::Range(Range { first: allocated.first, count: request.count }))
            }
            Ask::CheckRelease(record) => {
                self.check_release(&record)?;
                self.record_admitted(&record);
                Ok(done())
            }
            Ask::PutStore(record) => {
                self.check_release(&record)?;
                if let Some(record) = self.stores.register(record, now)? {
                    self.recovery.on_registered(record.id, self.stores.get(record.id)?.is_tiflash());
                    self.save_store(record);
                }
                Ok(done())
            }
            Ask::GetStore(request) => self.stores.get(request.id).map(|entry| Answer::Store(entry.record.clone())),
            Ask::AllStores(_) => {
                let stores = self.stores.all().map(|(_, entry)| entry.record.clone()).collect();
                Ok(Answer::Stores(StoreList { stores, has_deleted: self.stores.deleted().next().is_some() }))
            }
            Ask::StoreHeartbeat(mut heartbeat) => {
                let (store, report) = (heartbeat.store, heartbeat.report.take());
                mark!(self.points, site::STORE_WITHOUT_A_RECORD, self.stores.entry(store).is_none());
                self.stores.heartbeat(heartbeat, now)?;
                let plan = self.recovery_heartbeat(store, report, now);
                let recovering = self.recovery.is_running();
                Ok(Answer::Heard(Heard { safe_point: self.safe_point, plan, recovering }))
            }
            Ask::RemoveFailedStores(request) => self.remove_failed_stores(&request, now),
            Ask::ShowRecovery(_) => Ok(Answer::Recovery(self.recovery.progress())),
            Ask::RegionHeartbeat(heartbeat) => self.region_heartbeat(heartbeat, now),
            Ask::GetRegion(request) => {
                let found = self.regions.by_key(&request.key).map(located);
                found.ok_or_else(|| (Reason::RegionNotFound, "no known region holds the key".into()))
            }
            Ask::GetRegionById(request) => self.region_by_id(request.id),
            Ask::Outdated(request) => Ok(self.outdated(&request.regions, now)),
            Ask::AskSplit(request) => self.ask_split(&request),
            Ask::Merge(request) => self.merge(request, now),
            Ask::ReportSplit(report) => {
                for region in report.regions {
                    self.check_region(&region)?;
                    let region = Arc::new(region);
                    let update = self.regions.update(Arc::clone(&region));
                    self.save_region(region.id, update);
                }
                Ok(done())
            }
            Ask::GetSafePoint(_) => Ok(self.safe_point()),
            Ask::AdvanceSafePoint(request) => {
                if request.timestamp > self.timestamps.last() {
                    return Err(invalid("the safe point is above the last allocated timestamp".into()));
                }
                self.raise_safe_point(request.timestamp);
                Ok(self.safe_point())
            }
            Ask::SetTiflashReplica(request) => self.set_tiflash_replica(request),
            Ask::AllRules(_) => Ok(self.all_rules()),
            Ask::TableProgress(request) => self.table_progress(request.id, now),
            Ask::RemoveStore(request) => self.remove_store(request),
            Ask::UpStore(request) => self.up_store(request.id),
            Ask::ForceTombstone(request) => self.force_tombstone(request.id, now, wall_ns),
            Ask::RemoveTombstones(_) => Ok(self.remove_tombstones()),
        }
    }

    /// Does the periodic work: cancels slow operators, finishes drained stores, balances the load
    /// and raises the safe point.
    pub(super) fn tick(&mut self, now: Instant, wall_ns: u64) {
        self.recovery.tick(now);
        self.apply_recovery_effects();
        if let Some(before) = now.0.checked_sub(nanos(self.options.operator_timeout)) {
            let ended = self.operators.expire(Instant(before));
            self.effects.facts.extend(ended);
        }
        self.tick_stores(wall_ns);
        self.report_progress(now);
        self.balance_load(now);
        // The wall clock may have jumped ahead of the timestamps. Never raise the safe point above
        // a timestamp that PD has allocated.
        let aim = timestamp_at(wall_ns).min(self.timestamps.last());
        let aim = aim.saturating_sub(span(self.options.safe_point_retention));
        let rises = !defect!(self.points, test_defects::SAFE_POINT_STAYS);
        let is_due = aim >= self.safe_point.saturating_add(span(self.options.safe_point_step));
        if self.is_bootstrapped && is_due && rises {
            self.raise_safe_point(aim);
        }
    }

    fn bootstrap(&mut self, first: Bootstrap, now: Instant) -> Result<Answer, Refused> {
        let Bootstrap { store, region } = first;
        if self.is_bootstrapped {
            let again = self.regions.get(region.id).is_some() && self.stores.entry(store.id).is_some();
            let refused = || (Reason::AlreadyBootstrapped, "the cluster is already bootstrapped".into());
            return if again { Ok(done()) } else { Err(refused()) };
        }
        let covers_all = region.start.is_empty() && region.end.is_empty();
        let is_single_peer = matches!(&region.peers[..], [peer] if peer.store == store.id && peer.id != 0);
        if region.id == 0 || !covers_all || !is_single_peer {
            return Err(invalid(format!(
                "the first region must cover all keys with one peer on store {}: {region:?}",
                store.id
            )));
        }
        let (store_id, region_id) = (store.id, region.id);
        let record = self.stores.register(store, now)?;
        self.is_bootstrapped = true;
        self.save(StorageChange::Bootstrapped, Fact::Bootstrapped { store: store_id, region: region_id });
        if let Some(record) = record {
            self.save_store(record);
        }
        let update = self.regions.update(Arc::new(region));
        self.save_region(region_id, update);
        Ok(done())
    }

    fn region_heartbeat(&mut self, heartbeat: RegionHeartbeat, now: Instant) -> Result<Answer, Refused> {
        self.check_region(&heartbeat.region)?;
        let RegionHeartbeat { region, leader, term, down, pending, approximate_size, approximate_keys } = heartbeat;
        let (id, epoch) = (region.id, region.epoch);
        self.recovery.on_region_heartbeat(&region);
        let report = RegionInfo {
            region: Arc::new(region),
            leader: Some(leader),
            term,
            down,
            pending,
            size: approximate_size,
            keys: approximate_keys,
        };
        let update = self.regions.heartbeat(report);
        if update == RegionUpdate::Stale {
            return Err((Reason::StaleRegion, format!("a newer version of region {id} than {epoch:?} is known")));
        }
        self.save_region(id, update);
        if self.recovery.is_running() {
            // During a recovery, only the recovery changes regions.
            return Ok(Answer::Next(Next { epoch, step: None }));
        }
        let Some(info) = self.regions.get(id) else { return Err(invalid(format!("region {id} not found"))) };
        let stores = &self.stores;
        let is_up = |store| stores.entry(store).is_some_and(|entry| entry.state() == StoreState::Up);
        self.effects.facts.extend(self.operators.give_up_lost_target(id, is_up));
        let (mut next, fact) = self.operators.next(info);
        self.effects.facts.extend(fact);
        if !self.operators.has(id) && self.operators.len() < self.options.operators_max {
            let adding = |store| self.operators.adding(store);
            let facts = RefCell::default();
            let (stores, rules, options, points) = (&self.stores, &self.rules, &self.options, &self.points);
            let view = ClusterView { stores, rules, options, now, adding: &adding, points, facts: &facts };
            let repair = next_repair(info, &view);
            self.effects.facts.append(&mut facts.into_inner());
            if let Some(repair) = repair {
                next = self.start_operator(id, repair, now)?;
            }
        }
        let sent =
            |next: &Next| Fact::StepSent { region: id, version: next.epoch.version, conf_ver: next.epoch.conf_ver };
        self.effects.facts.extend(next.as_ref().map(sent));
        Ok(Answer::Next(next.unwrap_or(Next { epoch, step: None })))
    }

    /// Creates an operator and returns the fact to emit.
    fn create_operator(&mut self, region: RegionId, repair: Repair, now: Instant) -> Result<Option<Fact>, Refused> {
        let new_peer = repair.needs_peer_id().then(|| self.alloc_ids(1)).transpose()?;
        let Some(info) = self.regions.get(region) else { return Ok(None) };
        Ok(self.operators.create(info, repair, new_peer, now))
    }

    fn start_operator(&mut self, region: RegionId, repair: Repair, now: Instant) -> Result<Option<Next>, Refused> {
        let created = self.create_operator(region, repair, now)?;
        self.effects.facts.extend(created);
        let Some(info) = self.regions.get(region) else { return Ok(None) };
        let (next, fact) = self.operators.next(info);
        self.effects.facts.extend(fact);
        Ok(next)
    }

    fn merge(&mut self, request: MergeRegions, now: Instant) -> Result<Answer, Refused> {
        let region_info = |id| {
            let info = self.regions.get(id).filter(|info| info.leader.is_some()).cloned();
            info.ok_or_else(|| (Reason::RegionNotFound, format!("region {id} not found")))
        };
        let (source, target) = (region_info(request.source)?, region_info(request.target)?);
        if !source.region.is_adjacent_to(&target.region) {
            return Err(invalid(format!("regions {} and {} are not adjacent", request.source, request.target)));
        }
        if self.operators.has(request.source) || self.operators.has(request.target) {
            return Err(invalid(format!("region {} or {} already has an operator", request.source, request.target)));
        }
        let count = target.region.peers.len() as u64;
        let first = self.alloc_ids(count)?;
        match self.operators.create_merge(&source, &target, first..first + count, now) {
            Some(created) => self.effects.facts.push(created),
            None => {
                return Err(invalid(format!("region {} has a voter where the target has a learner", request.source)));
            }
        }
        Ok(done())
    }

    fn ask_split(&mut self, request: &AskSplit) -> Result<Answer, Refused> {
        let region = &request.region;
        self.check_region(region)?;
        if self.recovery.is_running() {
            return Err((Reason::Recovering, "an unsafe recovery is running".into()));
        }
        if let Some(info) = self.regions.get(region.id)
            && info.region.epoch.version > region.epoch.version
        {
            return Err((
                Reason::StaleRegion,
                format!("a newer version of region {} than {:?} is known", region.id, region.epoch),
            ));
        }
        let each = 1 + region.peers.len() as u64;
        let count = request.count;
        let first = self.alloc_ids(count.saturating_mul(each))?;
        let children = (0..count).map(|number| {
            let region = first + number * each;
            ChildIds { region, peers: (region + 1..region + each).collect() }
        });
        let children = children.collect();
        self.effects.facts.push(Fact::SplitAsked { region: region.id, count });
        Ok(Answer::SplitIds(SplitIds { children }))
    }

    fn alloc_ids(&mut self, count: u64) -> Result<u64, Refused> {
        let allocated =
            self.ids.allocate(count, 0).ok_or_else(|| invalid(format!("cannot allocate {count} ids at once")))?;
        if let Some(upto) = allocated.save {
            self.save(StorageChange::Ids(upto), Fact::IdsReserved { upto });
        }
        Ok(allocated.first)
    }

    fn check_region(&self, region: &Region) -> Result<(), Refused> {
        let is_empty = !region.end.is_empty() && region.start >= region.end;
        if region.id == 0 || region.peers.is_empty() || is_empty {
            return Err(invalid(format!("invalid region {region:?}")));
        }
        Ok(())
    }

    fn safe_point(&self) -> Answer {
        Answer::SafePoint(SafePoint { timestamp: self.safe_point })
    }

    fn raise_safe_point(&mut self, timestamp: u64) {
        if timestamp > self.safe_point {
            self.safe_point = timestamp;
            self.save(StorageChange::SafePoint(timestamp), Fact::SafePointRaised { timestamp });
        }
    }

    fn save(&mut self, change: StorageChange, fact: Fact) {
        self.effects.changes.push(change);
        self.effects.sync = true;
        self.effects.facts.push(fact);
    }

    /// Checks the release of a store. Emits a fact if PD refuses it.
    fn check_release(&mut self, record: &Store) -> Result<(), Refused> {
        let checked = self.releases.check(&record.address, &record.release, &self.stores);
        if let Err((Reason::ReleaseRefused, cause)) = &checked {
            let (address, release) = (record.address.clone().into(), record.release.clone().into());
            self.effects.facts.push(Fact::ReleaseRefused { address, release, cause: cause.clone().into() });
        }
        checked
    }

    /// Records the release of an admitted store. The store may write files of that release and then
    /// crash before it registers.
    fn record_admitted(&mut self, record: &Store) {
        let has_address = |(_, entry): &(StoreId, &Entry)| {
            entry.record.address == record.address && entry.state() != StoreState::Tombstone
        };
        let id = self.stores.all().find(has_address).map(|(id, _)| id);
        let Some(id) = id else { return };
        self.record_release(id, &record.release);
        if let Some(record) = self.stores.roll_back_raft_log(id, &record.release) {
            mark!(self.points, site::ADMITTED_FOR_AN_EXPORT);
            self.save_store(record);
        }
    }

    fn record_release(&mut self, store: StoreId, release: &str) {
        if let Some(names) = self.releases.record(store, release) {
            self.effects.changes.push(StorageChange::ReleaseHistory(store, names));
            self.effects.sync = true;
        }
    }

    fn save_store(&mut self, record: Store) {
        self.record_release(record.id, &record.release);
        let fact = Fact::StorePut {
            store: record.id,
            address: Text::from(record.address.clone()),
            state: record.state().name().into(),
            release: Text::from(record.release.clone()),
            columnar: is_tiflash(&record),
        };
        self.save(StorageChange::Store(record), fact);
    }

    fn save_region(&mut self, id: RegionId, update: RegionUpdate) {
        let Some(info) = self.regions.get(id) else { return };
        match update {
            RegionUpdate::Stale | RegionUpdate::Unchanged => return,
            RegionUpdate::LeaderChanged => {}
            RegionUpdate::Changed { displaced } => {
                for other in displaced {
                    self.effects.changes.push(StorageChange::DeleteRegion(other));
                    self.effects.facts.push(Fact::RegionDisplaced { region: other, by: id });
                    self.effects.facts.extend(self.operators.end(other, "stale"));
                }
                self.effects.changes.push(StorageChange::Region(Arc::clone(&info.region)));
            }
        }
        for peer in info.region.peers.iter().filter(|peer| self.stores.entry(peer.store).is_none()) {
            // The message of PD upstream for this case: "lost the store, maybe you are recovering
            // the PD cluster".
            self.effects.facts.push(Fact::LostTheStore { region: id, store: peer.store });
        }
        let leader = info.leader.map_or(0, |leader| leader.id);
        self.effects.facts.push(Fact::RegionKnown { region: Arc::clone(&info.region), leader, term: info.term });
    }
}

fn located(info: &RegionInfo) -> Answer {
    Answer::Region(Located { region: Region::clone(&info.region), leader: info.leader })
}

fn done() -> Answer {
    Answer::Done(Nothing {})
}

fn invalid(detail: String) -> Refused {
    (Reason::Invalid, detail)
}

#[cfg(test)]
mod tests;
