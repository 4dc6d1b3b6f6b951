//! Tests of the driver as a sequence of requests, without a disk.

use std::time::Duration;

use super::*;
use crate::wire::recovery::RemoveFailedStores;
use crate::{
    region::{Epoch, Peer, PeerId, Role, StoreId},
    release::Release,
    wire::{
        command::ChangeKind,
        placement::{
            Count, Id, Key, Label, Progress, Regions as RegionList, RemoveStore, Step, StoreHeartbeat, StoreState,
            TiflashReplica, Version, Versions,
        },
    },
};

const SECOND: u64 = 1_000_000_000;

struct TestDriver {
    driver: Driver,
    now: u64,
    changes: Vec<StorageChange>,
    facts: Vec<Fact>,
}

impl TestDriver {
    fn new(options: Options) -> TestDriver {
        let driver = Driver::resume(options, &Points::default(), SavedState::default(), Instant(0));
        TestDriver { driver, now: 0, changes: vec![], facts: vec![] }
    }

    /// A cluster of three stores. Region 100 has its only peer on store 1.
    fn bootstrapped(options: Options) -> TestDriver {
        let mut driver = TestDriver::new(options);
        driver
            .ask(Ask::Bootstrap(Bootstrap { store: store(1), region: region(&[(101, 1)], 1) }))
            .expect("bootstrapped");
        for id in [2, 3] {
            driver.ask(Ask::PutStore(store(id))).expect("registered");
        }
        driver
    }

    fn ask(&mut self, ask: Ask) -> Result<Answer, Refused> {
        let answer = self.driver.answer(ask, Instant(self.now), self.now);
        self.collect();
        answer
    }

    fn collect(&mut self) {
        let effects = self.driver.take_effects();
        self.changes.extend(effects.changes);
        self.facts.extend(effects.facts);
    }

    fn advance(&mut self, seconds: u64) {
        self.now += seconds * SECOND;
        self.driver.tick(Instant(self.now), self.now);
        self.collect();
    }

    fn region_heartbeat(&mut self, region: Region, pending: &[PeerId]) -> Option<Step> {
        for store in 1..=3 {
            let heartbeat = StoreHeartbeat { store, ..Default::default() };
            self.ask(Ask::StoreHeartbeat(heartbeat)).expect("a registered store");
        }
        let heartbeat = RegionHeartbeat {
            leader: region.peers[0],
            region,
            term: 6,
            pending: pending.to_vec(),
            ..Default::default()
        };
        match self.ask(Ask::RegionHeartbeat(heartbeat)) {
            Ok(Answer::Next(next)) => next.step,
            other => panic!("{other:?}"),
        }
    }

    /// Restarts the driver from the changes that it has written.
    fn restart(self, options: Options) -> TestDriver {
        let mut saved = SavedState::default();
        for change in self.changes.iter().cloned() {
            match change {
                StorageChange::Bootstrapped => saved.is_bootstrapped = true,
                StorageChange::Ids(upto) => saved.ids = upto,
                StorageChange::Timestamps(upto) => saved.timestamps = upto,
                StorageChange::SafePoint(safe_point) => saved.safe_point = safe_point,
                StorageChange::RecoveryStep(step) => saved.recovery_step = step,
                StorageChange::FinishedRecovery(id) => saved.finished_recovery = id,
                StorageChange::Store(record) => {
                    saved.stores.retain(|known| known.id != record.id);
                    saved.stores.push(record);
                }
                StorageChange::DeleteStore(id) => {
                    saved.stores.retain(|record| record.id != id);
                    saved.deleted_stores.insert(id);
                }
                StorageChange::ReleaseHistory(id, names) => saved.release_history.push((id, names)),
                StorageChange::Region(region) => saved.regions.push(Region::clone(&region)),
                StorageChange::DeleteRegion(id) => saved.regions.retain(|region| region.id != id),
                StorageChange::Rule(rule) => saved.rules.restore(rule).expect("a table rule"),
                StorageChange::DeleteRule(_) => saved.rules = Rules::default(),
            }
        }
        TestDriver { driver: Driver::resume(options, &Points::default(), saved, Instant(0)), ..self }
    }
}

fn options() -> Options {
    Options::new("pd:1")
}

fn store(id: StoreId) -> Store {
    Store { id, address: format!("store-{id}"), state: 0, release: Release::DEFAULT.into(), ..Store::default() }
}

fn region(voters: &[(PeerId, StoreId)], conf_ver: u64) -> Region {
    let peers = voters.iter().map(|&(id, store)| Peer { id, store, role: Role::Voter as i32 }).collect();
    Region { id: 100, start: "".into(), end: "".into(), epoch: Epoch { conf_ver, version: 1 }, peers }
}

fn reason(result: Result<Answer, Refused>) -> Option<Reason> {
    result.err().map(|refused| refused.0)
}

#[test]
fn only_one_store_can_bootstrap_the_cluster() {
    let mut driver = TestDriver::new(options());
    assert_eq!(reason(driver.ask(Ask::GetRegion(Key { key: "a".into() }))), Some(Reason::NotBootstrapped));
    let by = |id, peer| Ask::Bootstrap(Bootstrap { store: store(id), region: region(&[(peer, 1)], 1) });
    assert_eq!(reason(driver.ask(by(2, 101))), Some(Reason::Invalid), "the first peer is on another store");
    assert_eq!(driver.ask(by(1, 101)), Ok(done()));
    assert_eq!(driver.ask(by(1, 101)), Ok(done()), "the store repeats the request after a lost answer");
    let other = Ask::Bootstrap(Bootstrap { store: store(2), region: region(&[(7, 2)], 1) });
    assert_eq!(reason(driver.ask(other)), Some(Reason::AlreadyBootstrapped));
    let found = driver.ask(Ask::GetRegion(Key { key: "zzz".into() }));
    assert!(matches!(found, Ok(Answer::Region(located)) if located.region.id == 100 && located.leader.is_none()));
    let missing = driver.ask(Ask::GetStore(Id { id: 6365 }));
    assert_eq!(missing, Err((Reason::StoreNotFound, "invalid store ID 6365, not found".into())));
}

#[test]
fn a_new_region_grows_to_three_voters() {
    let mut driver = TestDriver::bootstrapped(options());
    let mut now = region(&[(101, 1)], 1);
    let mut steps = vec![];
    let mut pending = vec![];
    for _ in 0..12 {
        match driver.region_heartbeat(now.clone(), &pending) {
            None => pending.clear(),
            Some(Step::ChangePeers(change)) => {
                let [change] = &change.changes[..] else { panic!("more than one change") };
                steps.push((change.kind(), change.peer.store));
                now.epoch.conf_ver += 1;
                now.peers.retain(|peer| peer.id != change.peer.id);
                now.peers.push(change.peer);
                if change.kind() == ChangeKind::AddLearner {
                    pending.push(change.peer.id);
                }
            }
            Some(other) => panic!("{other:?}"),
        }
    }
    use ChangeKind::{AddLearner, AddVoter};
    assert_eq!(steps, [(AddLearner, 2), (AddVoter, 2), (AddLearner, 3), (AddVoter, 3)]);
    assert_eq!(now.peers.iter().map(|peer| peer.role()).collect::<Vec<_>>(), [Role::Voter; 3]);
    let ended = driver.facts.iter().filter(|fact| matches!(fact, Fact::OperatorEnded { .. })).count();
    assert_eq!(ended, 2);
}

#[test]
fn a_stuck_operator_times_out_and_is_created_again() {
    let mut driver = TestDriver::bootstrapped(Options { operator_timeout: Duration::from_secs(60), ..options() });
    let created =
        |driver: &TestDriver| driver.facts.iter().filter(|fact| matches!(fact, Fact::OperatorCreated { .. })).count();
    let alone = region(&[(101, 1)], 1);
    assert!(driver.region_heartbeat(alone.clone(), &[]).is_some());
    driver.advance(30);
    assert!(driver.region_heartbeat(alone.clone(), &[]).is_some());
    assert_eq!(created(&driver), 1);
    driver.advance(31);
    let timeout = |fact: &Fact| matches!(fact, Fact::OperatorEnded { outcome, .. } if outcome.as_str() == "timeout");
    assert!(driver.facts.iter().any(timeout));
    assert!(driver.region_heartbeat(alone, &[]).is_some());
    assert_eq!(created(&driver), 2);
}

#[test]
fn ids_and_timestamps_are_unique_across_restarts() {
    let mut driver = TestDriver::bootstrapped(options());
    let mut seen = std::collections::BTreeSet::new();
    let mut highest = 0;
    for _ in 0..4 {
        for _ in 0..40 {
            let ask = AskSplit { region: region(&[(101, 1), (102, 2)], 1), count: 2 };
            let Ok(Answer::SplitIds(ids)) = driver.ask(Ask::AskSplit(ask)) else { panic!("refused") };
            for child in ids.children {
                assert_eq!(child.peers.len(), 2);
                for id in child.peers.into_iter().chain([child.region]) {
                    assert!(seen.insert(id), "id {id} was allocated twice");
                }
            }
        }
        let Ok(Answer::Range(range)) = driver.ask(Ask::Timestamps(Count { count: 5 })) else { panic!("refused") };
        assert!(range.first > highest, "timestamp {} after {highest}", range.first);
        highest = range.first + 4;
        driver = driver.restart(options());
        let Ok(Answer::Truth(truth)) = driver.ask(Ask::IsBootstrapped(Nothing {})) else { panic!("refused") };
        assert!(truth.yes);
    }
}

#[test]
fn a_reported_split_updates_the_regions() {
    let mut driver = TestDriver::bootstrapped(options());
    let mut right = region(&[(101, 1)], 1);
    right.epoch.version = 2;
    let mut left = right.clone();
    (left.id, left.end) = (200, "m".into());
    right.start = "m".into();
    assert_eq!(driver.ask(Ask::ReportSplit(RegionList { regions: vec![left, right] })), Ok(done()));
    for (key, id) in [("a", 200), ("m", 100)] {
        let Ok(Answer::Region(located)) = driver.ask(Ask::GetRegion(Key { key: key.into() })) else { panic!("{key}") };
        assert_eq!(located.region.id, id);
    }
    let stale = RegionHeartbeat { region: region(&[(101, 1)], 1), term: 9, ..Default::default() };
    assert_eq!(reason(driver.ask(Ask::RegionHeartbeat(stale))), Some(Reason::StaleRegion));
    let ask = AskSplit { region: region(&[(101, 1)], 1), count: 1 };
    assert_eq!(reason(driver.ask(Ask::AskSplit(ask))), Some(Reason::StaleRegion));
}

#[test]
fn an_admitted_release_counts_as_run() {
    let at = |address: &str, release: &str| Store { address: address.into(), release: release.into(), ..store(1) };
    let mut driver = TestDriver::new(options());
    let first = Ask::Bootstrap(Bootstrap { store: at("store-1", "8.1.0"), region: region(&[(101, 1)], 1) });
    driver.ask(first).expect("bootstrapped");
    let check = |driver: &mut TestDriver, release| driver.ask(Ask::CheckRelease(at("store-1", release)));
    for release in ["8.1.2", "8.1.0", "8.1.2"] {
        assert!(check(&mut driver, release).is_ok(), "{release}");
    }
    // The store may have written files as 8.1.2 before it crashed. 8.1.0 could not read them.
    assert!(check(&mut driver, "8.5.0").is_ok());
    let mut driver = driver.restart(options());
    assert_eq!(reason(check(&mut driver, "8.1.0")), Some(Reason::ReleaseRefused));
    assert!(check(&mut driver, "8.5.0").is_ok());
}

#[test]
fn the_safe_point_follows_the_clock_but_never_passes_the_last_timestamp() {
    let mut driver = TestDriver::bootstrapped(Options { safe_point_retention: Duration::from_secs(600), ..options() });
    let safe_point = |driver: &mut TestDriver| match driver
        .ask(Ask::StoreHeartbeat(StoreHeartbeat { store: 1, ..Default::default() }))
    {
        Ok(Answer::Heard(heard)) => heard.safe_point,
        other => panic!("{other:?}"),
    };
    driver.advance(3600);
    assert_eq!(safe_point(&mut driver), 0, "there is no timestamp yet");
    driver.ask(Ask::Timestamps(Count { count: 1 })).expect("one timestamp");
    driver.advance(1);
    assert_eq!(safe_point(&mut driver), timestamp_at(3000 * SECOND));
    let beyond = Ask::AdvanceSafePoint(SafePoint { timestamp: u64::MAX });
    assert_eq!(reason(driver.ask(beyond)), Some(Reason::Invalid));
    driver.now = 0;
    driver.advance(0);
    assert_eq!(safe_point(&mut driver), timestamp_at(3000 * SECOND), "the safe point never falls");
}

#[test]
fn a_table_is_available_once_stores_report_its_replicas() {
    let mut driver = TestDriver::bootstrapped(options());
    let tiflash = Store { labels: vec![Label { key: "engine".into(), value: "tiflash".into() }], ..store(9) };
    driver.ask(Ask::PutStore(tiflash)).expect("registered");
    let voters = [(101, 1), (102, 2), (103, 3)];
    driver.region_heartbeat(region(&voters, 5), &[]);
    let ask = TiflashReplica { table: 7, count: 1, ..Default::default() };
    assert_eq!(driver.ask(Ask::SetTiflashReplica(ask)), Ok(done()));
    let Some(Step::ChangePeers(step)) = driver.region_heartbeat(region(&voters, 5), &[]) else {
        panic!("no step to add a learner")
    };
    let learner = step.changes[0].peer;
    assert_eq!((learner.store, learner.role()), (9, Role::Learner));
    let mut grown = region(&voters, 6);
    grown.peers.push(learner);
    assert_eq!(driver.region_heartbeat(grown.clone(), &[]), None);

    // The region lists the learner, but its store has not reported it. The rule survives a restart.
    let mut driver = driver.restart(options());
    let progress = |driver: &mut TestDriver| match driver.ask(Ask::TableProgress(Id { id: 7 })) {
        Ok(Answer::Progress(Progress { regions, peers, available, stores, .. })) => (regions, peers, available, stores),
        other => panic!("{other:?}"),
    };
    assert_eq!(progress(&mut driver), (1, 0, 0, 1));
    let heartbeat = StoreHeartbeat { store: 9, caught_up: vec![100], ..Default::default() };
    driver.ask(Ask::StoreHeartbeat(heartbeat)).expect("a registered store");
    assert_eq!(progress(&mut driver), (1, 1, 1, 1));
    driver.advance(1);
    driver.advance(1);
    let stated = |fact: &&Fact| matches!(fact, Fact::TableProgress { table: 7, available: 1, .. });
    assert_eq!(driver.facts.iter().filter(stated).count(), 1, "only changes are emitted");
    // The TiFlash store is silent, so the table is not available, whatever the region lists.
    driver.advance(60);
    assert_eq!(progress(&mut driver), (1, 0, 0, 0));
    driver.ask(Ask::SetTiflashReplica(TiflashReplica { table: 7, ..Default::default() })).expect("the rule is removed");
    assert_eq!(reason(driver.ask(Ask::TableProgress(Id { id: 7 }))), Some(Reason::TableNotFound));
    let Some(Step::ChangePeers(step)) = driver.region_heartbeat(grown, &[]) else {
        panic!("no step to remove the learner")
    };
    assert_eq!(step.changes[0].kind(), ChangeKind::Remove);
}

#[test]
fn a_drained_store_becomes_a_tombstone_and_is_deleted() {
    let retention = Duration::from_secs(3600);
    let mut driver = TestDriver::bootstrapped(Options { tombstone_kept: retention, replicas: 1, ..options() });
    driver.region_heartbeat(region(&[(101, 1)], 1), &[]);
    driver.ask(Ask::RemoveStore(RemoveStore { store: 1, is_destroyed: false })).expect("the store is up");
    driver.advance(1);
    let state = |driver: &mut TestDriver, id| match driver.ask(Ask::GetStore(Id { id })) {
        Ok(Answer::Store(store)) => Some(store.state()),
        _ => None,
    };
    assert_eq!(state(&mut driver, 1), Some(StoreState::Offline), "the store still has a peer");
    let removed = |driver: &mut TestDriver| match driver.ask(Ask::RemoveTombstones(Nothing {})) {
        Ok(Answer::Ids(ids)) => ids.ids,
        other => panic!("{other:?}"),
    };
    assert!(removed(&mut driver).is_empty(), "an offline store is not deleted");
    driver.region_heartbeat(region(&[(102, 2)], 5), &[]);
    driver.advance(1);
    assert_eq!(state(&mut driver, 1), Some(StoreState::Tombstone));
    // The record stays while a region has a peer on the store.
    driver
        .ask(Ask::RegionHeartbeat(RegionHeartbeat {
            region: region(&[(102, 2), (103, 1)], 6),
            term: 6,
            ..Default::default()
        }))
        .expect("a newer region");
    assert!(removed(&mut driver).is_empty());
    assert!(driver.facts.contains(&Fact::TombstoneHasPeers { store: 1, regions: 1 }));
    driver
        .ask(Ask::RegionHeartbeat(RegionHeartbeat { region: region(&[(102, 2)], 7), term: 6, ..Default::default() }))
        .expect("a newer region");
    driver.advance(3700);
    assert_eq!(state(&mut driver, 1), None, "old tombstones are deleted");
    let mut driver = driver.restart(options());
    assert_eq!(
        reason(driver.ask(Ask::PutStore(store(1)))),
        Some(Reason::StoreTombstone),
        "a deleted id is never accepted again"
    );
}

#[test]
fn an_offline_store_stays_while_a_range_is_unknown() {
    let mut driver = TestDriver::bootstrapped(Options { replicas: 1, ..options() });
    driver.ask(Ask::RemoveStore(RemoveStore { store: 1, is_destroyed: false })).expect("the store is up");
    // PD has not heard of the left half of the split.
    let mut half = region(&[(102, 2)], 5);
    (half.start, half.epoch.version) = ("m".into(), 2);
    driver
        .ask(Ask::RegionHeartbeat(RegionHeartbeat { region: half, term: 6, ..Default::default() }))
        .expect("a newer region");
    driver.advance(1);
    let is_removed = |driver: &TestDriver| {
        driver.facts.iter().any(|fact| matches!(fact, Fact::StorePut { state, .. } if state.as_str() == "tombstone"))
    };
    assert!(!is_removed(&driver), "the unknown half may have a peer on the store");
    let mut whole = region(&[(102, 2)], 5);
    whole.epoch.version = 3;
    driver
        .ask(Ask::RegionHeartbeat(RegionHeartbeat { region: whole, term: 6, ..Default::default() }))
        .expect("a newer region");
    driver.advance(1);
    assert!(is_removed(&driver), "no region has a peer on the store");
}

#[test]
fn a_tombstone_record_stays_while_a_range_is_unknown() {
    let mut driver = TestDriver::bootstrapped(Options { replicas: 1, ..options() });
    driver.ask(Ask::RemoveStore(RemoveStore { store: 1, is_destroyed: false })).expect("the store is up");
    driver.region_heartbeat(region(&[(102, 2)], 5), &[]);
    driver.advance(1);
    let mut half = region(&[(102, 2)], 6);
    (half.start, half.epoch.version) = ("m".into(), 2);
    let mut removed = |heard: crate::region::Region| {
        driver
            .ask(Ask::RegionHeartbeat(RegionHeartbeat { region: heard, term: 6, ..Default::default() }))
            .expect("a newer region");
        match driver.ask(Ask::RemoveTombstones(Nothing {})) {
            Ok(Answer::Ids(ids)) => ids.ids,
            other => panic!("{other:?}"),
        }
    };
    assert!(removed(half.clone()).is_empty(), "the unknown half may have a peer on the store");
    (half.start, half.epoch.version) = ("".into(), 3);
    assert_eq!(removed(half), [1], "no region has a peer on the store");
}

#[test]
fn a_removed_store_stays_after_a_restart_until_all_leaders_are_known() {
    let options = || Options { replicas: 1, ..options() };
    let removed = |driver: &mut TestDriver| match driver.ask(Ask::RemoveTombstones(Nothing {})) {
        Ok(Answer::Ids(ids)) => ids.ids,
        other => panic!("{other:?}"),
    };
    let alone = region(&[(101, 1)], 1);
    // The unsynced record of a peer on store 2 may be lost.
    let mut driver = TestDriver::bootstrapped(options()).restart(options());
    driver.ask(Ask::RemoveStore(RemoveStore { store: 2, is_destroyed: false })).expect("the store is up");
    driver.advance(1);
    assert!(removed(&mut driver).is_empty(), "the store is still offline");
    driver.region_heartbeat(alone.clone(), &[]);
    driver.advance(1);
    let mut driver = driver.restart(options());
    assert!(removed(&mut driver).is_empty(), "the tombstone may have a peer");
    driver
        .ask(Ask::RegionHeartbeat(RegionHeartbeat { region: alone, term: 6, ..Default::default() }))
        .expect("a known region");
    assert_eq!(removed(&mut driver), [2]);
}

#[test]
fn regions_are_unknown_after_a_restart_and_during_a_recovery() {
    let mut driver = TestDriver::bootstrapped(options());
    let about = |driver: &mut TestDriver, id| reason(driver.ask(Ask::GetRegionById(Id { id })));
    driver.region_heartbeat(region(&[(101, 1)], 1), &[]);
    // The region may come from a split that its parent's leader has not applied.
    let unknown = Some(Reason::RegionsUnknown);
    assert_eq!([about(&mut driver, 100), about(&mut driver, 200)], [None, unknown]);
    let left = Region { id: 200, end: "m".into(), ..region(&[(201, 1)], 2) };
    driver.region_heartbeat(left, &[]);
    driver.region_heartbeat(Region { epoch: Epoch { conf_ver: 1, version: 9 }, ..region(&[(101, 1)], 1) }, &[]);
    assert_eq!([about(&mut driver, 100), about(&mut driver, 200)], [None, Some(Reason::RegionNotFound)]);
    let mut driver = driver.restart(options());
    // The unsynced record of a split may be lost, and then the old parent covers all keys.
    assert_eq!([about(&mut driver, 100), about(&mut driver, 200)], [unknown, unknown]);
    driver.region_heartbeat(Region { epoch: Epoch { conf_ver: 1, version: 9 }, ..region(&[(101, 1)], 1) }, &[]);
    assert_eq!([about(&mut driver, 100), about(&mut driver, 200)], [None, Some(Reason::RegionNotFound)]);
    driver.advance(3600);
    let lost = RemoveFailedStores { stores: vec![1], timeout_ms: 60_000, id: 7 };
    driver.ask(Ask::RemoveFailedStores(lost.clone())).expect("the store is silent");
    driver.ask(Ask::RemoveFailedStores(lost.clone())).expect("the same request again");
    let other = driver.ask(Ask::RemoveFailedStores(RemoveFailedStores { id: 8, ..lost }));
    assert_eq!(other.expect_err("a recovery is running").0, Reason::Recovering);
    assert_eq!([about(&mut driver, 100), about(&mut driver, 200)], [unknown, unknown]);
}

#[test]
fn a_recovery_gives_up_earlier_splits_that_nobody_has_reported() {
    let mut driver = TestDriver::bootstrapped(options());
    let about = |driver: &mut TestDriver, id| reason(driver.ask(Ask::GetRegionById(Id { id })));
    let new_id = |driver: &mut TestDriver| driver.driver.ids.allocate(1, 0).expect("a valid count").first;
    let earlier = new_id(&mut driver);
    driver.advance(3600);
    let lost = RemoveFailedStores { stores: vec![3], timeout_ms: 60_000, id: 7 };
    driver.ask(Ask::RemoveFailedStores(lost)).expect("the store is silent");
    let later = new_id(&mut driver);
    // No store reports, so the recovery times out, and then its last stage does.
    driver.advance(61);
    driver.advance(61);
    let region = region(&[(101, 1)], 1);
    let heartbeat = RegionHeartbeat { leader: region.peers[0], region, term: 6, ..Default::default() };
    driver.ask(Ask::RegionHeartbeat(heartbeat)).expect("the recovery has ended");
    assert_eq!(about(&mut driver, earlier), Some(Reason::RegionNotFound));
    assert_eq!(about(&mut driver, later), Some(Reason::RegionsUnknown));
}

#[test]
fn outdated_regions_are_reported_only_when_certain() {
    let mut driver = TestDriver::bootstrapped(options());
    driver.region_heartbeat(region(&[(101, 1), (102, 2)], 7), &[]);
    let named = |conf_ver, version| Epoch { conf_ver, version };
    let ask = |driver: &mut TestDriver, id, epoch| match driver
        .ask(Ask::Outdated(Versions { regions: vec![Version { id, epoch }] }))
    {
        Ok(Answer::Ids(ids)) => ids.ids == [id],
        other => panic!("{other:?}"),
    };
    for (id, epoch, expected) in [
        (100, named(7, 1), false),
        (100, named(6, 1), true),
        (100, named(7, 0), true),
        // The store has seen a newer epoch than PD.
        (100, named(8, 1), false),
        (200, named(1, 1), true),
    ] {
        assert_eq!(ask(&mut driver, id, epoch), expected, "region {id} at {epoch:?}");
    }
    let mut driver = driver.restart(options());
    assert!(!ask(&mut driver, 200, named(1, 1)), "the region may not have sent a heartbeat since the restart");
    assert!(ask(&mut driver, 100, named(6, 1)), "the saved region is newer");
}
