//! The records of all stores and their last heartbeats.
//!
//! A store is `Up` at first. It is `Offline` while PD drains it, and becomes a `Tombstone` once it
//! is empty. Finally PD can delete its record. To other stores it then looks as if it had never
//! existed.

use std::time::Duration;

use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use crate::{
    env::Instant,
    region::StoreId,
    release::Release,
    wire::placement::{Reason, Store, StoreHeartbeat, StoreState},
};

/// A store's record and its last heartbeat.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub record: Store,
    /// The time of the last heartbeat, or of the start of PD.
    pub last_heartbeat: Instant,
    pub stats: StoreHeartbeat,
}

impl Entry {
    pub(super) fn state(&self) -> StoreState {
        self.record.state()
    }

    /// Whether this is a TiFlash store, which holds learners only.
    pub(super) fn is_tiflash(&self) -> bool {
        is_tiflash(&self.record)
    }

    /// Returns the time since the last heartbeat.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        now.since(self.last_heartbeat)
    }
}

/// Whether this is a TiFlash store.
pub(super) fn is_tiflash(record: &Store) -> bool {
    record.labels.iter().any(|label| label.key == "engine" && label.value == "tiflash")
}

/// The reason and the details of a refused request.
pub(super) type Refused = (Reason, String);

/// All stores.
#[derive(Debug, Default)]
pub(super) struct Stores {
    entries: SortedVectorMap<StoreId, Entry>,
    /// The ids of stores whose record was deleted. They are never used again, because stores that
    /// have seen the tombstone never connect to such an id.
    deleted: SortedVectorSet<StoreId>,
}

impl Stores {
    /// Starts without records. PD never accepts the `deleted` ids again.
    pub(super) fn resume(deleted: SortedVectorSet<StoreId>) -> Stores {
        Stores { entries: SortedVectorMap::new(), deleted }
    }

    /// Loads a saved record. PD treats the store as if it had just sent a heartbeat.
    pub(super) fn restore(&mut self, record: Store, now: Instant) {
        self.entries.insert(record.id, Entry { record, last_heartbeat: now, stats: StoreHeartbeat::default() });
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (StoreId, &Entry)> {
        self.entries.iter().map(|(&id, entry)| (id, entry))
    }

    pub(super) fn entry(&self, id: StoreId) -> Option<&Entry> {
        self.entries.get(&id)
    }

    /// Returns the record of a store, even of a tombstone.
    pub(super) fn get(&self, id: StoreId) -> Result<&Entry, Refused> {
        self.entries.get(&id).ok_or_else(|| (Reason::StoreNotFound, format!("invalid store ID {id}, not found")))
    }

    /// Registers a store, or updates its address, release and labels. Returns the record if it has
    /// changed and must be saved.
    pub(super) fn register(&mut self, mut record: Store, now: Instant) -> Result<Option<Store>, Refused> {
        if record.id == 0 || record.address.is_empty() {
            return Err((Reason::Invalid, format!("invalid store record {record:?}")));
        }
        Release::parse(&record.release).map_err(|error| (Reason::Invalid, error.to_string()))?;
        record.labels.sort_by(|a, b| a.key.cmp(&b.key));
        let old = self.entries.get(&record.id);
        if old.is_some_and(|old| old.state() == StoreState::Tombstone) || self.deleted.contains(&record.id) {
            return Err(tombstone(record.id));
        }
        let has_same_address = |(id, other): (StoreId, &Entry)| {
            let is_alive = other.state() != StoreState::Tombstone && !other.record.is_destroyed;
            (id != record.id && is_alive && other.record.address == record.address).then_some(other.record.id)
        };
        if let Some(other) = self.all().find_map(has_same_address) {
            let id = record.id;
            let detail = format!(
                "duplicated store address: {} of store {id}, already registered by store {other}",
                record.address
            );
            return Err((Reason::DuplicateAddress, detail));
        }
        // An offline store stays offline, even if it registers as up.
        record.state = old.map_or(StoreState::Up, Entry::state) as i32;
        record.is_destroyed = old.is_some_and(|old| old.record.is_destroyed);
        record.tombstone_ns = 0;
        let stats = old.map(|old| old.stats.clone()).unwrap_or_default();
        let changed = old.is_none_or(|old| old.record != record);
        self.entries.insert(record.id, Entry { record: record.clone(), last_heartbeat: now, stats });
        Ok(changed.then_some(record))
    }

    /// Gives a store its older release at once if it exports its raft log for it. Returns the changed record.
    ///
    /// The store may end after the export. By the old record, PD would admit a release that cannot import the log, and
    /// after that release it would refuse the only one that can.
    pub(super) fn roll_back_raft_log(&mut self, id: StoreId, release: &str) -> Option<Store> {
        let record = &mut self.entries.get_mut(&id)?.record;
        let (from, to) = (Release::parse(&record.release).ok()?, Release::parse(release).ok()?);
        from.exports_raft_log_to(to).then(|| {
            release.clone_into(&mut record.release);
            record.clone()
        })
    }

    /// Handles the heartbeat of a store.
    pub(super) fn heartbeat(&mut self, heartbeat: StoreHeartbeat, now: Instant) -> Result<(), Refused> {
        let id = heartbeat.store;
        // The store may not have heard that it is a tombstone before PD deleted its record.
        if self.deleted.contains(&id) || self.get(id)?.state() == StoreState::Tombstone {
            return Err(tombstone(id));
        }
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.last_heartbeat = now;
            entry.stats = heartbeat;
        }
        Ok(())
    }

    /// Makes a lost store a tombstone, even if it has peers. Returns the record to save.
    pub(super) fn tombstone_lost(&mut self, id: StoreId) -> Option<Store> {
        let entry = self.entries.get_mut(&id).filter(|entry| entry.state() != StoreState::Tombstone)?;
        entry.record.set_state(StoreState::Tombstone);
        Some(entry.record.clone())
    }

    /// Starts to drain a store. Returns the record if it has changed.
    pub(super) fn remove(&mut self, id: StoreId, is_destroyed: bool) -> Result<Option<Store>, Refused> {
        self.change(id, |record| {
            record.set_state(StoreState::Offline);
            record.is_destroyed |= is_destroyed;
            Ok(())
        })
    }

    /// Takes an offline store back into service. Returns the record if it has changed.
    pub(super) fn up(&mut self, id: StoreId) -> Result<Option<Store>, Refused> {
        self.change(id, |record| {
            if record.is_destroyed {
                return Err((Reason::StoreRemoved, format!("store {id} has been physically destroyed")));
            }
            record.set_state(StoreState::Up);
            Ok(())
        })
    }

    /// Makes a drained store a tombstone. Returns the record to save.
    pub(super) fn tombstone_drained(&mut self, id: StoreId, wall_ns: u64) -> Option<Store> {
        let entry = self.entries.get_mut(&id).filter(|entry| entry.state() == StoreState::Offline)?;
        entry.record.set_state(StoreState::Tombstone);
        entry.record.tombstone_ns = wall_ns;
        Some(entry.record.clone())
    }

    /// Makes a silent store a tombstone, even if it has peers. Refuses if the store is still
    /// connected.
    pub(super) fn force_tombstone(
        &mut self,
        id: StoreId,
        now: Instant,
        disconnected: Duration,
        wall_ns: u64,
    ) -> Result<Option<Store>, Refused> {
        let silence = self.get(id)?.silence(now);
        self.change(id, |record| {
            if silence < disconnected {
                return Err((Reason::StoreIsUp, format!("store {id} is still connected")));
            }
            record.set_state(StoreState::Tombstone);
            record.tombstone_ns = wall_ns;
            Ok(())
        })
    }

    pub(super) fn was_deleted(&self, id: StoreId) -> bool {
        self.deleted.contains(&id)
    }

    pub(super) fn deleted(&self) -> impl Iterator<Item = StoreId> {
        self.deleted.iter().copied()
    }

    /// Deletes a record. PD never accepts the id again.
    pub(super) fn delete(&mut self, id: StoreId) {
        self.entries.remove(&id);
        self.deleted.insert(id);
    }

    /// Changes the record of a store that is not a tombstone. Returns the record if it has changed.
    fn change(
        &mut self,
        id: StoreId,
        change: impl FnOnce(&mut Store) -> Result<(), Refused>,
    ) -> Result<Option<Store>, Refused> {
        let mut record = self.get(id)?.record.clone();
        if record.state() == StoreState::Tombstone {
            return Err((Reason::StoreRemoved, format!("store {id} has been removed")));
        }
        change(&mut record)?;
        let entry = self.entries.get_mut(&id).filter(|entry| entry.record != record);
        Ok(entry.map(|entry| {
            entry.record = record.clone();
            record
        }))
    }
}

fn tombstone(id: StoreId) -> Refused {
    (Reason::StoreTombstone, format!("store {id} is a tombstone, because it was removed from the cluster"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: StoreId, address: &str) -> Store {
        Store { id, address: address.into(), state: 0, release: Release::DEFAULT.into(), ..Store::default() }
    }

    #[test]
    fn a_record_never_leaves_the_tombstone_state() {
        let mut stores = Stores::default();
        let now = Instant(5);
        assert_eq!(stores.get(7).map(|_| ()), Err((Reason::StoreNotFound, "invalid store ID 7, not found".into())));
        assert_eq!(stores.register(record(7, "a"), now), Ok(Some(record(7, "a"))));
        assert_eq!(stores.register(record(7, "a"), now), Ok(None), "nothing changed");
        assert_eq!(stores.register(record(8, "a"), now).map_err(|refused| refused.0), Err(Reason::DuplicateAddress));
        assert_eq!(stores.register(record(7, "b"), now), Ok(Some(record(7, "b"))), "a new address");
        assert_eq!(stores.tombstone_drained(7, 9), None, "an up store does not become a tombstone");

        let mut drained = record(7, "b");
        drained.set_state(StoreState::Offline);
        assert_eq!(stores.remove(7, false), Ok(Some(drained.clone())));
        assert_eq!(stores.up(7), Ok(Some(record(7, "b"))), "an offline store can return");
        assert_eq!(stores.remove(7, false), Ok(Some(drained.clone())));
        assert_eq!(stores.remove(7, false), Ok(None));
        assert_eq!(stores.register(record(7, "b"), now), Ok(None), "the store stays offline");
        assert_eq!(stores.heartbeat(StoreHeartbeat { store: 7, ..Default::default() }, Instant(9)), Ok(()));
        assert_eq!(stores.entry(7).map(|entry| entry.last_heartbeat), Some(Instant(9)));
        drained.set_state(StoreState::Tombstone);
        drained.tombstone_ns = 9;
        assert_eq!(stores.tombstone_drained(7, 9), Some(drained));
        for refused in [stores.remove(7, false), stores.up(7)] {
            assert_eq!(refused.map_err(|refused| refused.0), Err(Reason::StoreRemoved));
        }
        assert_eq!(stores.register(record(7, "b"), now).map_err(|refused| refused.0), Err(Reason::StoreTombstone));
        let refused = stores.heartbeat(StoreHeartbeat { store: 7, ..Default::default() }, now);
        assert_eq!(refused.map_err(|refused| refused.0), Err(Reason::StoreTombstone));
        assert_eq!(stores.register(record(8, "b"), now), Ok(Some(record(8, "b"))), "a tombstone frees its address");
        stores.delete(7);
        assert_eq!(stores.get(7).map(|_| ()).map_err(|refused| refused.0), Err(Reason::StoreNotFound));
        assert_eq!(stores.register(record(7, "c"), now).map_err(|refused| refused.0), Err(Reason::StoreTombstone));
        let refused = stores.heartbeat(StoreHeartbeat { store: 7, ..Default::default() }, now);
        assert_eq!(
            refused.map_err(|refused| refused.0),
            Err(Reason::StoreTombstone),
            "the store learns that it is a tombstone"
        );
    }

    #[test]
    fn a_destroyed_store_cannot_return_and_a_silent_one_can_be_made_a_tombstone() {
        let (mut stores, later) = (Stores::default(), Instant(30));
        for (id, address) in [(7, "a"), (8, "b")] {
            stores.register(record(id, address), Instant(0)).expect("registered");
        }
        stores.remove(7, true).expect("the store is up");
        assert_eq!(stores.up(7).map_err(|refused| refused.0), Err(Reason::StoreRemoved));
        assert_eq!(
            stores.register(record(9, "a"), later).map(|record| record.is_some()),
            Ok(true),
            "a destroyed store frees its address"
        );
        let disconnected = Duration::from_nanos(20);
        let force = |stores: &mut Stores, id, now| {
            stores
                .force_tombstone(id, Instant(now), disconnected, 1)
                .map(|record| record.is_some())
                .map_err(|refused| refused.0)
        };
        assert_eq!(force(&mut stores, 8, 19), Err(Reason::StoreIsUp));
        assert_eq!(force(&mut stores, 8, 20), Ok(true));
        assert_eq!(force(&mut stores, 8, 20), Err(Reason::StoreRemoved));
    }

    #[test]
    fn invalid_records_are_refused() {
        let mut stores = Stores::default();
        let bad_release = Store { release: "1.0".into(), ..record(1, "a") };
        for store in [record(0, "a"), record(1, ""), bad_release] {
            assert_eq!(stores.register(store, Instant(0)).map_err(|refused| refused.0), Err(Reason::Invalid));
        }
    }
}
