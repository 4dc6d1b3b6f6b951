//! Checker test cases for the region cache.

use node::{
    cache::fact::Fact,
    fact::Digest,
    store::fact::{apply, raft},
};
use scenarios::event::SimulatorEvent;

use super::{
    Case, passes,
    run_builder::{RunBuilder, region},
    violates,
};

/// The region passes through these states.
fn transitions(run: &mut RunBuilder, node: u16, id: u64, version: u64, states: &[&'static str], cause: &'static str) {
    for pair in states.windows(2) {
        let (from, to) = (pair[0].into(), pair[1].into());
        run.fact(node, Fact::Transition { region: id, from, to, version, cause: cause.into() });
    }
}

fn split(run: &mut RunBuilder, node: u16, state: &'static str, version: u64) {
    run.fact(node, Fact::Split { region: 1, version, state: state.into(), count: 2, historical: false });
    transitions(run, node, 1, version + 1, &[state, state], "split");
    transitions(run, node, 2, version + 1, &["none", state], "split");
}

fn persisted(run: &mut RunBuilder, node: u16, region: u64, index: u64) {
    let peer = region * 10 + u64::from(node);
    run.fact(node, apply::Fact::Persisted { region, peer, index, synced: false });
}

const LOADS: &[&str] = &["none", "pending", "loading", "active"];
const IS_EVICTED: &[&str] = &["active", "pending-evict", "evicting", "removed"];

pub fn cases() -> Vec<Case> {
    let mut all = states();
    all.extend(epochs());
    all.extend(contents());
    all.extend(loads());
    all
}

fn states() -> Vec<Case> {
    vec![
        violates("legal-cache-transitions", "illegal-transition", "a region is active again before eviction", |run| {
            transitions(run, 1, 1, 1, LOADS, "manual");
            transitions(run, 1, 1, 1, &["active", "pending-evict", "active"], "manual");
        }),
        violates("legal-cache-transitions", "illegal-transition", "an active region goes without eviction", |run| {
            transitions(run, 1, 1, 1, LOADS, "manual");
            transitions(run, 1, 1, 1, &["active", "removed"], "manual");
        }),
        violates("legal-cache-transitions", "another-state", "a pending region claims to be loading already", |run| {
            transitions(run, 1, 1, 1, &["none", "pending"], "manual");
            transitions(run, 1, 1, 1, &["loading", "active"], "loaded");
        }),
        violates("legal-cache-transitions", "illegal-transition", "the child of a pending region is active", |run| {
            transitions(run, 1, 1, 1, &["none", "pending"], "manual");
            let (state, count) = ("pending".into(), 2);
            run.fact(1, Fact::Split { region: 1, version: 1, state, count, historical: false });
            transitions(run, 1, 2, 2, &["none", "active"], "split");
        }),
        passes("legal-cache-transitions", "regions load, split, get evicted and load again", |run| {
            transitions(run, 1, 1, 1, LOADS, "manual");
            split(run, 1, "active", 1);
            transitions(run, 1, 2, 2, IS_EVICTED, "manual");
            transitions(
                run,
                1,
                2,
                2,
                &["none", "pending", "loading", "loading-canceled", "evicting", "removed"],
                "manual",
            );
            transitions(run, 1, 2, 2, &["none", "pending", "removed"], "manual");
            run.kill(1).start(1);
            transitions(run, 1, 1, 2, LOADS, "manual");
        }),
    ]
}

fn epochs() -> Vec<Case> {
    vec![
        violates("cache-epoch-current", "epoch-passed-by/applied-snapshot", "a snapshot misses the cache", |run| {
            run.state_written(2, &region(1, "", "", 1), "normal", 0, 0);
            transitions(run, 2, 1, 1, LOADS, "preload");
            run.state_written(2, &region(1, "m", "", 2), "applying", 6, 40);
        }),
        violates("cache-epoch-current", "epoch-passed-by/rollback-merge", "a rollback misses the cache", |run| {
            run.state_written(2, &region(1, "", "m", 2), "merging", 0, 0);
            transitions(run, 2, 1, 2, LOADS, "manual");
            run.state_written(2, &region(1, "", "m", 3), "normal", 0, 0);
        }),
        violates("cache-epoch-current", "loaded-at-another-epoch", "a region loads with an old version", |run| {
            run.state_written(2, &region(1, "", "", 4), "normal", 0, 0);
            transitions(run, 2, 1, 3, &["none", "pending", "loading"], "manual");
        }),
        passes("cache-epoch-current", "the cache learns of each new version first", |run| {
            run.state_written(2, &region(1, "", "", 1), "normal", 0, 0);
            transitions(run, 2, 1, 1, LOADS, "manual");
            split(run, 2, "active", 1);
            run.state_written(2, &region(1, "m", "", 2), "normal", 0, 0).state_written(
                2,
                &region(2, "", "m", 2),
                "normal",
                0,
                0,
            );
            transitions(run, 2, 1, 2, IS_EVICTED, "apply-snapshot");
            run.state_written(2, &region(1, "p", "", 3), "applying", 6, 40);
            // A pending region may have an old version.
            transitions(run, 2, 1, 2, &["none", "pending"], "manual");
            run.state_written(2, &region(1, "p", "", 3), "normal", 0, 0);
        }),
    ]
}

fn cross_checked(run: &mut RunBuilder, cached: (u64, u64), engine: (u64, u64)) {
    let ((cached, cached_keys), (engine, engine_keys)) = ((Digest(cached.0), cached.1), (Digest(engine.0), engine.1));
    let why = "load".into();
    run.fact(1, Fact::CrossChecked { region: 1, version: 1, cached, cached_keys, engine, engine_keys, why });
}

fn scan_compared(run: &mut RunBuilder, cached: (u64, u64), engine: (u64, u64)) {
    let ((cached, cached_keys), (engine, engine_keys)) = ((Digest(cached.0), cached.1), (Digest(engine.0), engine.1));
    run.fact(1, Fact::ScanCompared { region: 1, version: 1, cached, cached_keys, engine, engine_keys });
}

fn contents() -> Vec<Case> {
    vec![
        violates("cache-content-equals-engine", "keys-missing", "the cache lacks a key", |run| {
            cross_checked(run, (7, 1), (9, 2))
        }),
        violates("cache-content-equals-engine", "content-differs", "the cache has an old value", |run| {
            cross_checked(run, (7, 2), (9, 2))
        }),
        passes("cache-content-equals-engine", "both have the same data", |run| cross_checked(run, (9, 2), (9, 2))),
        violates("cache-snapshot-reads-engine", "keys-missing", "the cache lacks a key", |run| {
            scan_compared(run, (7, 1), (9, 2))
        }),
        violates("cache-snapshot-reads-engine", "content-differs", "the cache has an old value", |run| {
            scan_compared(run, (7, 2), (9, 2))
        }),
        passes("cache-snapshot-reads-engine", "both have the same data", |run| scan_compared(run, (9, 2), (9, 2))),
    ]
}

fn loads() -> Vec<Case> {
    vec![
        violates("pending-regions-load", "never-loads", "the child of a split never loads", |run| {
            transitions(run, 1, 1, 1, &["none", "pending"], "manual");
            split(run, 1, "pending", 1);
            transitions(run, 1, 1, 2, &["pending", "loading"], "started");
            (4..6).for_each(|index| persisted(run, 1, 2, index));
            run.fact(1, raft::Fact::Committed { region: 2, peer: 21, term: 6, index: 5 });
            (6..9).for_each(|index| persisted(run, 1, 2, index));
        }),
        violates("pending-regions-load", "pending-at-rest", "a region is pending at rest", |run| {
            transitions(run, 1, 1, 1, &["none", "pending"], "become-leader");
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("pending-regions-load", "regions load, or their process exits", |run| {
            transitions(run, 1, 1, 1, &["none", "pending"], "manual");
            (6..8).for_each(|index| persisted(run, 1, 1, index));
            transitions(run, 1, 1, 1, &["pending", "loading"], "scheduled");
            (8..20).for_each(|index| persisted(run, 1, 1, index));
            transitions(run, 2, 1, 1, &["none", "pending"], "manual");
            run.kill(2).start(2);
            (6..20).for_each(|index| persisted(run, 2, 1, index));
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
    ]
}
