//! Checker test cases for columnar replicas, store records and missing stores.

use std::sync::Arc;

use node::{
    pd::fact::Fact,
    region::{Peer, Region, Role},
    store::fact::{lifecycle, region as ranges},
};
use scenarios::event::SimulatorEvent;

use super::{
    Case, passes,
    run_builder::{RunBuilder, key, region, with_peers},
    violates,
};

pub fn cases() -> Vec<Case> {
    let mut all = tables();
    all.extend(states());
    all.extend(restarts());
    all.extend(copies());
    all.extend(missing_stores());
    all
}

fn rule(run: &mut RunBuilder, table: u64, count: u64) {
    run.fact(0, Fact::RulePut { table, start: key(""), end: key(""), count });
}

/// The progress of a table with four regions and two wanted replicas, on `stores` columnar stores.
fn progress(run: &mut RunBuilder, peers: u64, available: u64, stores: u64) {
    run.fact(0, Fact::TableProgress { table: 7, count: 2, regions: 4, peers, available, stores });
}

fn ended(run: &mut RunBuilder) {
    run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
}

fn tables() -> Vec<Case> {
    let check = "table-replicas-become-available";
    vec![
        violates(check, "not-available", "a region has no caught-up replica", |run| {
            rule(run, 7, 2);
            progress(run, 6, 3, 2);
            ended(run);
        }),
        violates(check, "not-available", "the placement driver never reports the progress", |run| {
            rule(run, 7, 2);
            ended(run);
        }),
        violates(check, "incomplete", "one replica has not caught up", |run| {
            rule(run, 7, 2);
            progress(run, 7, 4, 2);
            ended(run);
        }),
        passes(check, "all replicas catch up, and another rule is removed", |run| {
            rule(run, 7, 2);
            progress(run, 0, 0, 2);
            progress(run, 8, 4, 2);
            rule(run, 8, 1);
            run.fact(0, Fact::RuleRemoved { table: 8 });
            ended(run);
        }),
        passes(check, "there are fewer columnar stores than wanted replicas", |run| {
            rule(run, 7, 2);
            progress(run, 4, 4, 1);
            ended(run);
            progress(run, 0, 0, 0);
            ended(run);
        }),
    ]
}

fn record(run: &mut RunBuilder, store: u64, state: &'static str) {
    let (address, release) = ("a".into(), "8.5.0".into());
    run.fact(0, Fact::StorePut { store, address, state: state.into(), release, columnar: store > 7 });
}

fn restarts() -> Vec<Case> {
    let check = "restart-keeps-records";
    let known = |run: &mut RunBuilder| {
        record(run, 1, "up");
        run.fact(0, Fact::RegionKnown { region: region(1, "", "", 1), leader: 11, term: 6 });
    };
    vec![
        violates(check, "records-lost", "a restart loses the only store", |run| {
            known(run);
            run.fact(0, Fact::Started { stores: 0, regions: 1 });
        }),
        violates(check, "records-lost", "a restart loses the only region", |run| {
            known(run);
            run.fact(0, Fact::Started { stores: 1, regions: 0 });
        }),
        passes(check, "a power loss takes a region that was not synced", |run| {
            known(run);
            run.crash(0).fact(0, Fact::Started { stores: 1, regions: 0 });
        }),
        passes(check, "an unreported merge has removed a region", |run| {
            known(run);
            run.fact(0, Fact::RegionKnown { region: region(2, "m", "", 2), leader: 21, term: 6 });
            run.fact(0, Fact::Started { stores: 1, regions: 1 });
        }),
    ]
}

fn states() -> Vec<Case> {
    let check = "legal-store-states";
    vec![
        violates(check, "risen", "a tombstone is up again", |run| {
            record(run, 3, "up");
            record(run, 3, "tombstone");
            record(run, 3, "up");
        }),
        violates(check, "returned", "a deleted store registers again", |run| {
            record(run, 3, "tombstone");
            run.fact(0, Fact::StoreDeleted { store: 3 });
            record(run, 3, "up");
        }),
        violates(check, "deleted-alive", "the record of an offline store is deleted", |run| {
            record(run, 3, "offline");
            run.fact(0, Fact::StoreDeleted { store: 3 });
        }),
        passes(check, "the placement driver dies between saving a tombstone and reporting it", |run| {
            record(run, 3, "offline");
            run.crash(0).fact(0, Fact::Started { stores: 1, regions: 0 }).fact(0, Fact::StoreDeleted { store: 3 });
        }),
        violates(check, "risen", "a tombstone returns after a restart of the placement driver", |run| {
            record(run, 3, "tombstone");
            run.crash(0).fact(0, Fact::Started { stores: 1, regions: 0 });
            record(run, 3, "up");
        }),
        passes(check, "a store goes offline, returns, and is removed", |run| {
            for state in ["up", "offline", "up", "offline", "tombstone"] {
                record(run, 3, state);
            }
            run.fact(0, Fact::StoreDeleted { store: 3 });
            record(run, 4, "up");
        }),
    ]
}

/// Region 1 has voters on stores 1 to 3, and learners on the columnar stores 8 and 9. The peers on
/// the stores in `with_data` have data.
fn columnar(run: &mut RunBuilder, with_data: &[u64]) {
    record(run, 8, "up");
    record(run, 9, "up");
    let mut all: Region = (*region(1, "", "", 1)).clone();
    all.peers.extend([8, 9].map(|store| Peer { id: 10 + store, store, role: Role::Learner as i32 }));
    run.fact(0, Fact::RegionKnown { region: Arc::new(all), leader: 11, term: 6 });
    for &store in with_data {
        run.fact((store % 4) as u16, ranges::Fact::RegionInserted { region: 1, peer: 10 + store });
    }
}

fn removal(run: &mut RunBuilder, store: u64) {
    run.fact(0, Fact::RemovalAsked { region: 1, peer: 10 + store, store });
}

fn copies() -> Vec<Case> {
    let check = "last-copy-stays";
    vec![
        violates(check, "last-copy-removed", "an empty columnar replica replaces the one with data", |run| {
            rule(run, 7, 1);
            columnar(run, &[8]);
            removal(run, 8);
        }),
        violates(check, "last-copy-removed", "the only voter with data is removed", |run| {
            columnar(run, &[1]);
            removal(run, 1);
        }),
        passes(check, "replicas without data are removed", |run| {
            rule(run, 7, 1);
            columnar(run, &[8, 1, 2]);
            removal(run, 9);
            removal(run, 2);
        }),
        passes(check, "the other replica has caught up before the removal", |run| {
            rule(run, 7, 1);
            columnar(run, &[8]);
            run.fact(1, ranges::Fact::RegionInserted { region: 1, peer: 19 });
            removal(run, 8);
        }),
        violates(check, "last-copy-removed", "the other replica was lost long ago", |run| {
            columnar(run, &[1, 2]);
            run.simulator(2, SimulatorEvent::DiskWiped {});
            run.wait_ms(10_001);
            removal(run, 1);
        }),
        passes(check, "the other replica was lost a moment ago", |run| {
            columnar(run, &[1, 2]);
            run.simulator(2, SimulatorEvent::DiskWiped {});
            run.wait_ms(4_000);
            removal(run, 1);
        }),
        passes(check, "the region has changed since the placement driver heard of it", |run| {
            rule(run, 7, 1);
            columnar(run, &[8]);
            let mut newer: Region = (*region(1, "", "", 1)).clone();
            newer.epoch.conf_ver += 1;
            let (region, reason) = (Arc::new(newer), "conf-change".into());
            run.fact(1, ranges::Fact::Changed { region, peer: 11, reason, index: 9 });
            removal(run, 8);
        }),
        passes(check, "no table wants columnar replicas any more", |run| {
            rule(run, 7, 1);
            columnar(run, &[8, 1, 2]);
            run.fact(0, Fact::RuleRemoved { table: 7 });
            removal(run, 8);
            removal(run, 1);
        }),
    ]
}

fn logged(run: &mut RunBuilder, about: &'static str) {
    run.fact(1, lifecycle::Fact::LogLine { about: about.into(), store: 4 });
}

fn reconnected(run: &mut RunBuilder, cause: &'static str) {
    run.fact(1, lifecycle::Fact::Identified { store: 1 });
    run.fact(1, lifecycle::Fact::PlacementReconnected { address: "pd".into(), cause: cause.into() });
}

fn missing_stores() -> Vec<Case> {
    let unresolved = |run: &mut RunBuilder, reason: &'static str| {
        run.fact(1, lifecycle::Fact::ResolveAsked { store: 4 });
        run.fact(1, lifecycle::Fact::ResolveFailed { store: 4, reason: reason.into() });
    };
    let blocked = |run: &mut RunBuilder| {
        run.fact(1, lifecycle::Fact::Blocked { store: 4 });
    };
    let started = |run: &mut RunBuilder| {
        run.fact(3, lifecycle::Fact::Started { store: 4, release: "8.5.0".into(), peers: 0 });
    };
    vec![
        violates("retries-are-bounded", "log-lines", "a store logs the same line twice within a minute", |run| {
            logged(run, "request-failed");
            run.wait_ms(5_000);
            logged(run, "request-failed");
        }),
        violates("retries-are-bounded", "questions", "a store asks for a missing store without pause", |run| {
            for _ in 0..13 {
                unresolved(run, "not-found");
                run.wait_ms(500);
            }
        }),
        passes("retries-are-bounded", "a store asks again while the placement driver does not answer", |run| {
            unresolved(run, "not-found");
            for _ in 0..20 {
                unresolved(run, "unreachable");
                run.wait_ms(250);
            }
        }),
        violates("retries-are-bounded", "reconnections", "a store reconnects because another one is missing", |run| {
            reconnected(run, "not found");
        }),
        violates("retries-are-bounded", "reconnections", "a store reconnects twice within 100 ms", |run| {
            reconnected(run, "it broke");
            run.wait_ms(100);
            reconnected(run, "it broke");
        }),
        passes("retries-are-bounded", "a store waits a minute between its attempts", |run| {
            for _ in 0..8 {
                unresolved(run, "not-found");
                logged(run, "store-not-found");
                reconnected(run, "it broke");
                run.wait_ms(60_000);
            }
            logged(run, "store-not-found");
            run.kill(1).start(1);
            logged(run, "store-not-found");
        }),
        violates("registered-stores-are-reachable", "blocked", "a store stays blocked after it registers", |run| {
            blocked(run);
            record(run, 4, "up");
            started(run);
            ended(run);
        }),
        passes("registered-stores-are-reachable", "the blocked store is a tombstone, or the other restarts", |run| {
            record(run, 4, "up");
            started(run);
            blocked(run);
            run.kill(1).start(1);
            ended(run);
            record(run, 4, "tombstone");
            blocked(run);
            ended(run);
        }),
        violates("peers-have-stores", "unknown-store", "a region has a peer on a deleted store", |run| {
            for store in 1..=3 {
                record(run, store, "up");
            }
            run.changed(1, &region(1, "", "", 1), "create", 5);
            record(run, 3, "tombstone");
            run.fact(0, Fact::StoreDeleted { store: 3 });
            ended(run);
        }),
        passes("peers-have-stores", "the placement driver dies before it reports a record", |run| {
            for store in 1..=2 {
                record(run, store, "up");
            }
            run.fact(3, lifecycle::Fact::Started { store: 3, release: "8.5.0".into(), peers: 0 });
            run.changed(1, &region(1, "", "", 1), "create", 5);
            ended(run);
        }),
        passes("peers-have-stores", "the region removes its peer before the store is deleted", |run| {
            for store in 1..=3 {
                record(run, store, "up");
            }
            run.changed(1, &region(1, "", "", 1), "create", 5);
            run.changed(1, &with_peers(&region(1, "", "", 1), 2, &[(11, 1), (12, 2)]), "conf-change", 9);
            record(run, 3, "tombstone");
            run.fact(0, Fact::StoreDeleted { store: 3 });
            run.changed(2, &region(1, "", "", 1), "recover", 5);
            ended(run);
        }),
    ]
}
