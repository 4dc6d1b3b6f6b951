//! Checker test cases for key ranges, epochs, peers, region maps and region data.

use std::sync::Arc;

use bytes::Bytes;
use node::{
    pd::fact as placement,
    region::{Region, Role},
    store::fact::{lifecycle, raft, recovery, region as fact},
};
use scenarios::event::{Exit, SimulatorEvent};

use super::{
    Case, passes,
    run_builder::{RunBuilder, commit_merge, key, prepare_merge, prepared, put, region, split, with_peers},
    violates,
};

fn conf_changed(run: &mut RunBuilder, node: u16, region: &Arc<Region>, index: u64, removed: u64, added: u64) {
    let peer = region.id * 10 + u64::from(node);
    run.fact(node, fact::Fact::ConfChanged { region: region.clone(), peer, index, removed, added });
}

fn inserted(run: &mut RunBuilder, region: &Arc<Region>) {
    run.fact(1, fact::Fact::RegionInserted { region: region.id, peer: region.id * 10 + 1 });
    run.fact(1, fact::Fact::RangeInserted { region: region.id, end: region.end.clone() });
}

fn settled(run: &mut RunBuilder, regions: u64, ranges: u64) {
    run.fact(1, fact::Fact::MapsSettled { regions, ranges });
}

pub fn cases() -> Vec<Case> {
    let mut all = ranges();
    all.extend(members());
    all.extend(maps());
    all.extend(content());
    all.extend(merges());
    all.extend(columnar());
    all.extend(restarts());
    all
}

fn restarts() -> Vec<Case> {
    let check = "clean-restart-keeps-regions";
    let stop = |run: &mut RunBuilder| {
        run.changed(1, &region(1, "", "m", 2), "split", 7).changed(1, &region(2, "m", "", 2), "split", 7);
        run.fact(1, lifecycle::Fact::Stopped { store: 1 });
    };
    let started = |run: &mut RunBuilder| {
        run.fact(1, lifecycle::Fact::Started { store: 1, release: "8.1.0".into(), peers: 1 });
    };
    vec![
        violates(check, "region-lost", "a store finds one region less", move |run| {
            stop(run);
            run.start(1).state_recovered(1, &region(1, "", "m", 2), "normal", 0, 0);
            started(run);
        }),
        passes(check, "a power loss came between the removal of a region and its report", move |run| {
            run.changed(1, &region(1, "", "m", 2), "split", 7).changed(1, &region(2, "m", "", 2), "split", 7);
            run.crash(1).start(1).state_recovered(1, &region(1, "", "m", 2), "normal", 0, 0);
            run.state_recovered(1, &region(2, "m", "", 2), "tombstone", 0, 0);
            started(run);
            run.fact(1, lifecycle::Fact::Stopped { store: 1 });
            run.start(1).state_recovered(1, &region(1, "", "m", 2), "normal", 0, 0);
            started(run);
        }),
        passes(check, "a crash took a new region before the clean restart", move |run| {
            run.changed(1, &region(1, "", "m", 2), "split", 7).crash(1).start(1);
            started(run);
            run.fact(1, lifecycle::Fact::Stopped { store: 1 }).start(1);
            started(run);
        }),
        violates(check, "region-lost", "a region survives a crash, and not the clean restart", move |run| {
            run.changed(1, &region(1, "", "m", 2), "split", 7).crash(1).start(1);
            run.state_recovered(1, &region(1, "", "m", 2), "normal", 0, 0);
            started(run);
            run.fact(1, lifecycle::Fact::Stopped { store: 1 }).start(1);
            started(run);
        }),
        violates(check, "region-lost", "a region survives only the first of two crashes", move |run| {
            run.changed(1, &region(1, "", "m", 2), "split", 7).crash(1).start(1);
            run.state_recovered(1, &region(1, "", "m", 2), "normal", 0, 0);
            started(run);
            run.crash(1).start(1);
            started(run);
            run.fact(1, lifecycle::Fact::Stopped { store: 1 }).start(1);
            started(run);
        }),
        violates(check, "region-went-back", "a store finds a region as it was before a split", move |run| {
            stop(run);
            run.start(1).state_recovered(1, &region(1, "", "", 1), "normal", 0, 0);
        }),
        violates(
            check,
            "region-went-back",
            "only the simulator reports the stop, and a change is forgotten",
            move |run| {
                started(run);
                let before = region(1, "", "", 1);
                run.changed(1, &with_peers(&before, 2, &[(11, 1), (12, 2)]), "conf-change", 7);
                run.simulator(1, SimulatorEvent::ProcessExited { cause: Exit::Stopped });
                run.start(1).state_recovered(1, &before, "normal", 0, 0);
            },
        ),
        passes(check, "after a power loss, a store is stopped before it has started", move |run| {
            started(run);
            run.changed(1, &region(1, "", "m", 2), "split", 7).crash(1).start(1);
            run.simulator(1, SimulatorEvent::ProcessExited { cause: Exit::Stopped });
            run.start(1).state_recovered(1, &region(1, "", "", 1), "normal", 0, 0);
            run.changed(1, &region(1, "", "", 1), "split", 7);
            started(run);
            run.simulator(1, SimulatorEvent::ProcessExited { cause: Exit::Stopped });
            run.start(1).state_recovered(1, &region(1, "", "", 1), "normal", 0, 0);
            started(run);
        }),
        passes(check, "a removed store ends without a shutdown", move |run| {
            run.changed(1, &region(1, "", "m", 2), "split", 7).fact(1, lifecycle::Fact::Retired { store: 1 });
            run.simulator(1, SimulatorEvent::ProcessExited { cause: Exit::Stopped });
            run.start(1).state_recovered(1, &region(1, "", "", 1), "normal", 0, 0);
            started(run);
            run.simulator(1, SimulatorEvent::ProcessExited { cause: Exit::Stopped });
            run.start(1).state_recovered(1, &region(1, "", "m", 2), "normal", 0, 0);
            started(run);
        }),
        passes(check, "a crash took a peer back to the time before its first snapshot", move |run| {
            let empty = Arc::new(Region { id: 1, peers: Vec::new(), ..Region::default() });
            run.changed(1, &region(1, "", "m", 2), "snapshot", 7);
            for _ in 0..2 {
                run.crash(1).start(1).state_recovered(1, &empty, "normal", 0, 0);
                started(run);
                run.fact(1, lifecycle::Fact::Stopped { store: 1 });
                run.start(1).state_recovered(1, &empty, "normal", 0, 0);
                started(run);
            }
        }),
        passes(check, "a store finds all regions but the removed one", move |run| {
            run.state_written(1, &region(2, "m", "", 2), "tombstone", 0, 0);
            stop(run);
            run.start(1).state_recovered(1, &region(1, "", "m", 2), "normal", 0, 0);
            started(run);
        }),
    ]
}

fn columnar() -> Vec<Case> {
    let check = "columnar-peers-never-vote";
    let store = |run: &mut RunBuilder| {
        let (address, state, release) = ("a".into(), "up".into(), "8.5.0".into());
        run.fact(0, placement::Fact::StorePut { store: 3, address, state, release, columnar: true });
        run.fact(3, lifecycle::Fact::Identified { store: 3 });
    };
    let with_role = |role| {
        let mut peers = region(1, "", "", 1).peers.clone();
        peers[2].role = role as i32;
        Arc::new(Region { peers, ..(*region(1, "", "", 1)).clone() })
    };
    vec![
        violates(check, "columnar-voter", "a region has a voter on a columnar store", move |run| {
            store(run);
            run.changed(1, &with_role(Role::Voter), "create", 5);
        }),
        violates(check, "columnar-vote", "a peer on a columnar store votes", move |run| {
            store(run);
            run.fact(3, raft::Fact::VoteSent { region: 1, peer: 13, term: 6, to: 11 });
        }),
        passes(check, "a region has a learner on a columnar store", move |run| {
            store(run);
            run.changed(1, &with_role(Role::Learner), "create", 5);
        }),
    ]
}

fn ranges() -> Vec<Case> {
    vec![
        violates("epochs-grow", "epoch-went-back", "the version goes back", |run| {
            run.changed(1, &region(1, "m", "", 2), "split", 9).changed(1, &region(1, "", "", 1), "snapshot", 9);
        }),
        violates("epochs-grow", "one-epoch-two-meanings", "two peers have different ranges in one epoch", |run| {
            run.changed(1, &region(1, "m", "", 2), "split", 9).changed(2, &region(1, "n", "", 2), "split", 9);
        }),
        passes("epochs-grow", "a power loss takes a peer back to its durable epoch", |run| {
            run.changed(1, &region(1, "", "", 1), "create", 5).changed(1, &region(1, "m", "", 2), "split", 9);
            run.crash(1).start(1).changed(1, &region(1, "", "", 1), "recover", 5);
            run.changed(1, &region(1, "m", "", 2), "split", 9).changed(2, &region(1, "m", "", 2), "split", 9);
        }),
        violates("key-space-covered", "overlap", "two regions of one version overlap", |run| {
            run.changed(1, &region(1, "m", "", 2), "split", 9).changed(1, &region(2, "", "n", 2), "split", 9);
        }),
        violates("key-space-covered", "hole", "there is a gap between two regions at rest", |run| {
            run.changed(1, &region(1, "m", "", 2), "split", 9).changed(1, &region(2, "", "k", 2), "split", 9);
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("key-space-covered", "hole", "no region has the last keys", |run| {
            run.changed(1, &region(1, "", "m", 2), "split", 9)
                .simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
        passes("key-space-covered", "a lagging peer still has the range from before the split", |run| {
            run.bootstrapped().changed(1, &region(1, "m", "", 2), "split", 9);
            run.changed(1, &region(2, "", "m", 2), "split", 9);
            run.changed(2, &region(2, "", "m", 2), "snapshot", 7).changed(3, &region(1, "", "", 1), "recover", 6);
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("one-owner-per-key", "overlap-after-restart", "a power loss keeps only half of a split", |run| {
            run.crash(1).start(1).state_recovered(1, &region(1, "", "", 1), "normal", 0, 0);
            run.state_recovered(1, &region(2, "", "m", 2), "normal", 0, 0);
        }),
        violates("one-owner-per-key", "overlap", "a running store has two overlapping regions", |run| {
            run.changed(1, &region(1, "", "", 1), "recover", 5).changed(1, &region(2, "", "m", 2), "snapshot", 8);
            inserted(run, &region(1, "", "", 1));
            inserted(run, &region(2, "", "m", 2));
            settled(run, 2, 2);
        }),
        passes("one-owner-per-key", "a restarted store has a tombstone and two neighbours", |run| {
            run.crash(1).start(1).state_recovered(1, &region(1, "", "", 1), "tombstone", 0, 0);
            run.state_recovered(1, &region(2, "", "m", 2), "normal", 0, 0);
            run.state_recovered(1, &region(3, "m", "", 2), "applying", 6, 9);
        }),
    ]
}

fn members() -> Vec<Case> {
    let removed = |conf_ver| with_peers(&region(1, "", "", 1), conf_ver, &[(11, 1), (12, 2)]);
    let back = |conf_ver| with_peers(&region(1, "", "", 1), conf_ver, &[(11, 1), (12, 2), (13, 3)]);
    let added = |conf_ver| with_peers(&region(1, "", "", 1), conf_ver, &[(11, 1), (12, 2), (14, 3)]);
    let destroyed = || raft::Fact::PeerDestroyed { region: 1, peer: 13, reason: "removed".into() };
    let created = |peer| raft::Fact::PeerCreated { region: 1, peer, initialized: false };
    vec![
        violates("removed-peer-never-returns", "named-again", "a later configuration has the peer", move |run| {
            conf_changed(run, 1, &removed(2), 9, 13, 0);
            conf_changed(run, 1, &back(3), 10, 0, 13);
        }),
        violates("removed-peer-never-returns", "created-again", "a stale message creates the peer", move |run| {
            conf_changed(run, 1, &removed(2), 9, 13, 0);
            run.fact(3, destroyed()).fact(3, created(13));
        }),
        passes("removed-peer-never-returns", "a new peer replaces the removed one, and a replica lags", move |run| {
            conf_changed(run, 1, &removed(2), 9, 13, 0);
            conf_changed(run, 1, &added(3), 10, 0, 14);
            run.changed(2, &back(1), "recover", 5).fact(3, destroyed()).fact(3, created(14));
            conf_changed(run, 2, &removed(2), 9, 13, 0);
        }),
        violates("equal-peer-list", "peer-lists-differ", "one change adds and removes a peer", move |run| {
            conf_changed(run, 1, &added(3), 10, 0, 14);
            conf_changed(run, 2, &removed(2), 10, 13, 0);
        }),
        passes("equal-peer-list", "a restarted peer applies the change again", move |run| {
            conf_changed(run, 1, &removed(2), 9, 13, 0);
            run.crash(1).start(1);
            conf_changed(run, 1, &removed(2), 9, 13, 0);
            conf_changed(run, 2, &removed(2), 9, 13, 0);
        }),
        violates("closed-peer-handles-no-message", "handled-after-close", "a replaced peer handles messages", |run| {
            run.fact(2, raft::Fact::PeerClosed { region: 2, peer: 22, reason: "split".into(), instance: 7 });
            run.fact(2, raft::Fact::PeerCreated { region: 2, peer: 22, initialized: true });
            run.fact(2, raft::Fact::MessagesHandled { region: 2, peer: 22, count: 3, instance: 7 });
        }),
        passes("closed-peer-handles-no-message", "only the new peer handles messages", |run| {
            run.fact(2, raft::Fact::MessagesHandled { region: 2, peer: 22, count: 1, instance: 7 });
            run.fact(2, raft::Fact::PeerClosed { region: 2, peer: 22, reason: "split".into(), instance: 7 });
            run.fact(2, raft::Fact::MessagesHandled { region: 2, peer: 22, count: 3, instance: 8 });
            run.kill(2).start(2);
            run.fact(2, raft::Fact::MessagesHandled { region: 2, peer: 22, count: 3, instance: 7 });
        }),
    ]
}

fn maps() -> Vec<Case> {
    vec![
        violates("region-maps-agree", "range-without-region", "a skipped child of a split gets a range", |run| {
            run.changed(1, &region(1, "", "", 1), "create", 5);
            inserted(run, &region(1, "", "", 1));
            settled(run, 1, 1);
            run.changed(1, &region(1, "m", "", 2), "split", 9);
            run.fact(1, fact::Fact::RangeInserted { region: 2, end: key("m") });
            run.fact(1, fact::Fact::SplitChild { region: 2, peer: 21, source: 1, outcome: "skipped".into() });
            settled(run, 1, 2);
        }),
        violates("region-maps-agree", "two-ranges", "a skipped child gets a second range", |run| {
            run.changed(1, &region(2, "", "g", 3), "snapshot", 9);
            inserted(run, &region(2, "", "g", 3));
            settled(run, 1, 1);
            run.fact(1, fact::Fact::RangeInserted { region: 2, end: key("m") });
            settled(run, 1, 2);
        }),
        violates("region-maps-agree", "range-with-another-end", "the range map keeps the old end of a region", |run| {
            run.changed(1, &region(1, "", "", 1), "create", 5);
            inserted(run, &region(1, "", "", 1));
            run.changed(1, &region(1, "", "m", 2), "split", 9);
            settled(run, 1, 1);
        }),
        violates("region-maps-agree", "region-without-range", "a region is not in the range map", |run| {
            run.changed(1, &region(1, "", "", 1), "create", 5);
            run.fact(1, fact::Fact::RegionInserted { region: 1, peer: 11 });
            settled(run, 1, 0);
        }),
        violates("region-maps-agree", "counts-differ", "the store counts more regions than it reported", |run| {
            run.changed(1, &region(1, "", "", 1), "create", 5);
            inserted(run, &region(1, "", "", 1));
            settled(run, 2, 1);
        }),
        passes("region-maps-agree", "a split replaces an uninitialized peer, which is destroyed later", |run| {
            run.changed(1, &region(1, "", "", 1), "create", 5);
            inserted(run, &region(1, "", "", 1));
            // The store has an uninitialized peer of the child before the split.
            run.fact(1, fact::Fact::RegionInserted { region: 2, peer: 21 });
            settled(run, 2, 1);
            run.changed(1, &region(1, "m", "", 2), "split", 9).changed(1, &region(2, "", "m", 2), "split", 9);
            run.fact(1, fact::Fact::RegionRemoved { region: 2, peer: 21 });
            inserted(run, &region(2, "", "m", 2));
            settled(run, 2, 2);
            run.fact(1, fact::Fact::RangeRemoved { region: 2, end: key("m") });
            run.fact(1, fact::Fact::RegionRemoved { region: 2, peer: 21 });
            settled(run, 1, 1);
            run.fact(1, fact::Fact::RegionInserted { region: 2, peer: 24 });
            settled(run, 2, 1);
        }),
    ]
}

fn content() -> Vec<Case> {
    vec![
        violates("content-equals-reference", "keys-missing", "the engine lacks a key", |run| {
            run.bootstrapped().applied(1, 6, 6, put(1, "a", 10, Some("x")));
            run.applied(1, 7, 6, put(1, "b", 11, Some("y")));
            run.hashed(1, 1, 7, &[("b", 11, "y")], "compute-hash");
        }),
        violates("content-equals-reference", "content-differs", "the engine has an old value", |run| {
            run.bootstrapped().applied(1, 6, 6, put(1, "a", 10, Some("x")));
            run.applied(1, 7, 6, put(1, "a", 11, Some("y")));
            run.hashed(1, 1, 7, &[("a", 10, "x")], "restart");
        }),
        violates("content-equals-reference", "keys-missing", "the child of a split lacks its data", |run| {
            run.bootstrapped().applied(1, 6, 6, put(1, "a", 10, Some("x"))).applied(1, 7, 6, split(1, "m", 2));
            run.hashed(1, 2, 5, &[], "split");
        }),
        passes("content-equals-reference", "a replica lags behind a split, and stale commands fail", |run| {
            run.bootstrapped().applied(1, 6, 6, put(1, "a", 10, Some("x")));
            run.applied(1, 7, 6, put(1, "n", 11, Some("y")));
            run.hashed(1, 1, 7, &[("a", 10, "x"), ("n", 11, "y")], "compute-hash");
            run.applied(1, 8, 6, split(1, "m", 2));
            // These have no effect: a write from before the split, and one below the newest
            // version.
            run.applied(1, 9, 6, put(1, "n", 12, Some("z"))).applied(1, 10, 6, put(2, "n", 9, Some("old")));
            run.applied_in(1, 2, 6, 6, put(2, "b", 13, Some("w"))).applied_in(1, 2, 7, 6, put(2, "a", 14, None));
            run.hashed(1, 1, 8, &[("n", 11, "y")], "split").hashed(1, 2, 5, &[("a", 10, "x")], "split");
            run.hashed(1, 1, 10, &[("n", 11, "y")], "converge").hashed(1, 2, 7, &[("b", 13, "w")], "converge");
            // The checker judges a lagging replica at its own index.
            run.applied(2, 6, 6, put(1, "a", 10, Some("x"))).hashed(2, 1, 6, &[("a", 10, "x")], "restart");
            run.hashed(2, 2, 6, &[("a", 10, "x"), ("b", 13, "w")], "restart");
            // The checker does not judge a region of unknown origin.
            run.applied_in(3, 9, 40, 6, Bytes::new()).hashed(3, 9, 40, &[("q", 1, "q")], "restart");
        }),
    ]
}

fn merged(run: &mut RunBuilder, node: u16, target: u64, source: u64, index: u64) {
    let (region, peer, source_peer) = (target, target * 10 + u64::from(node), source * 10 + u64::from(node));
    run.fact(node, fact::Fact::MergeCommitted { region, peer, source, source_peer, index, commit: 8 });
}

fn source_destroyed(run: &mut RunBuilder, node: u16, source: u64, by: &'static str) {
    let peer = source * 10 + u64::from(node);
    run.fact(node, fact::Fact::SourceDestroyed { region: source, peer, target: 2, by: by.into() });
}

/// A store has two neighbouring regions.
fn neighbours(run: &mut RunBuilder, node: u16) {
    run.changed(node, &region(1, "", "m", 2), "split", 7).changed(node, &region(2, "m", "", 2), "split", 7);
}

/// An unsafe recovery destroys the only peer that knew of a merge.
fn merge_lost(run: &mut RunBuilder) {
    neighbours(run, 1);
    merged(run, 2, 2, 1, 9);
    run.changed(2, &region(2, "", "", 4), "merge", 9);
    run.fact(2, raft::Fact::PeerDestroyed { region: 2, peer: 22, reason: "recovery".into() });
    run.fact(0, placement::Fact::RecoveryStage { stage: "force-leader".into(), step: 2, cause: "".into() });
}

/// An unsafe recovery starts a stage after store 1 has committed a merge, and before it reports the new range.
/// Store 2 lags behind.
fn stage_during_merge(run: &mut RunBuilder) {
    run.bootstrapped();
    neighbours(run, 1);
    neighbours(run, 2);
    merged(run, 1, 2, 1, 9);
    run.fact(0, placement::Fact::RecoveryStage { stage: "force-leader".into(), step: 2, cause: "".into() });
}

fn merges() -> Vec<Case> {
    let source = || prepared(&region(1, "", "m", 2));
    vec![
        violates("key-space-covered", "hole", "the target does not get the range of the source", move |run| {
            neighbours(run, 1);
            run.changed(1, &source(), "prepare-merge", 8);
            merged(run, 1, 2, 1, 9);
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("key-space-covered", "the target of a merge has not reported its new range yet", move |run| {
            run.bootstrapped();
            neighbours(run, 1);
            run.changed(1, &source(), "prepare-merge", 8).state_written(1, &region(2, "", "", 4), "normal", 0, 0);
            merged(run, 1, 2, 1, 9);
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("key-space-covered", "merged-and-undone", "another store rolls back a committed merge", |run| {
            neighbours(run, 1);
            merged(run, 1, 2, 1, 9);
            run.fact(2, fact::Fact::MergeRolledBack { region: 1, peer: 12, target: 2, index: 10 });
        }),
        violates("key-space-covered", "two-merges", "one merge is committed at two indexes", |run| {
            merged(run, 1, 2, 1, 9);
            merged(run, 2, 2, 1, 10);
        }),
        passes("key-space-covered", "a merge that an unsafe recovery undid happens again", |run| {
            merge_lost(run);
            merged(run, 1, 2, 1, 8);
        }),
        passes("key-space-covered", "a merge that only a destroyed learner knew is rolled back", |run| {
            merge_lost(run);
            run.changed(1, &region(1, "", "m", 4), "rollback-merge", 9);
        }),
        passes("key-space-covered", "a survivor reports a merge after a recovery stage", |run| {
            stage_during_merge(run);
            run.changed(1, &region(2, "", "", 4), "merge", 9).simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("key-space-covered", "merged-and-undone", "a merge that survived a recovery is rolled back", |run| {
            stage_during_merge(run);
            run.changed(1, &region(2, "", "", 4), "merge", 9);
            run.fact(2, fact::Fact::MergeRolledBack { region: 1, peer: 12, target: 2, index: 10 });
        }),
        violates("key-space-covered", "overlap-at-rest", "a survivor reports a merge after its rollback", |run| {
            stage_during_merge(run);
            run.fact(2, fact::Fact::MergeRolledBack { region: 1, peer: 12, target: 2, index: 10 });
            run.changed(1, &region(2, "", "", 4), "merge", 9).simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("key-space-covered", "overlap-at-rest", "the source of a surviving merge has a force leader", |run| {
            stage_during_merge(run);
            run.fact(
                2,
                recovery::Fact::ForceLeaderEntered { region: 1, peer: 12, term: 7, last_index: 7, last_term: 6 },
            );
            run.changed(1, &region(2, "", "", 4), "merge", 9).simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("key-space-covered", "overlap-at-rest", "a region lies inside the last region", |run| {
            run.bootstrapped();
            neighbours(run, 1);
            run.changed(2, &region(3, "t", "", 3), "split", 8).simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("key-space-covered", "the target of a merge gets the range of the source", move |run| {
            run.bootstrapped();
            neighbours(run, 1);
            run.changed(1, &source(), "prepare-merge", 8);
            merged(run, 1, 2, 1, 9);
            run.changed(1, &region(2, "", "", 4), "merge", 9).changed(2, &region(1, "", "m", 2), "recover", 7);
            merged(run, 2, 2, 1, 9);
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("one-owner-per-key", "overlap-after-restart", "the source of a merge still exists", move |run| {
            run.crash(1).start(1).state_recovered(1, &region(2, "", "", 4), "applying", 6, 9);
            run.state_recovered(1, &source(), "merging", 0, 0);
        }),
        passes("one-owner-per-key", "a snapshot that contains a merge replaces the source", move |run| {
            neighbours(run, 1);
            inserted(run, &region(1, "", "m", 2));
            inserted(run, &region(2, "m", "", 2));
            settled(run, 2, 2);
            run.fact(1, fact::Fact::RegionRemoved { region: 1, peer: 11 });
            run.fact(1, fact::Fact::RangeRemoved { region: 1, end: key("m") });
            source_destroyed(run, 1, 1, "snapshot");
            run.changed(1, &region(2, "", "", 4), "snapshot", 9);
            settled(run, 1, 1);
            run.crash(1).start(1).state_recovered(1, &source(), "tombstone", 0, 0);
            run.state_recovered(1, &region(2, "", "", 4), "applying", 6, 9);
        }),
        violates("removed-peer-never-returns", "created-again", "a merged peer is created again", |run| {
            source_destroyed(run, 1, 1, "commit");
            run.fact(1, raft::Fact::PeerCreated { region: 1, peer: 11, initialized: false });
        }),
        violates("content-equals-reference", "keys-missing", "the target lacks the data of the source", move |run| {
            two_regions_with_data(run);
            run.applied_in(1, 2, 7, 6, commit_merge(2, &source(), 8)).hashed(1, 2, 7, &[("n", 11, "y")], "merge");
        }),
        passes("content-equals-reference", "the target of a merge has the data of the source", move |run| {
            two_regions_with_data(run);
            run.applied_in(1, 2, 7, 6, commit_merge(2, &source(), 8));
            run.hashed(1, 2, 7, &[("a", 10, "x"), ("n", 11, "y")], "merge");
            // A lagging peer, a second and late commit of the merge, and the first entry of a new
            // leader.
            run.applied(2, 6, 6, put(2, "a", 10, Some("x"))).hashed(2, 1, 6, &[("a", 10, "x")], "restart");
            run.applied_in(1, 2, 8, 6, commit_merge(2, &source(), 8)).applied(1, 10, 7, Bytes::new());
            run.applied_in(1, 2, 9, 6, put(4, "b", 12, Some("z")));
            run.hashed(1, 2, 9, &[("a", 10, "x"), ("b", 12, "z"), ("n", 11, "y")], "converge");
        }),
    ]
}

/// Region 1 ends at `m` and is prepared for a merge at index 8. Region 2 follows it. Each has one
/// key.
fn two_regions_with_data(run: &mut RunBuilder) {
    let (left, right) = (region(1, "", "m", 2), region(2, "m", "", 2));
    run.changed(1, &left, "create", 5).changed(1, &right, "create", 5);
    run.applied(1, 6, 6, put(2, "a", 10, Some("x"))).applied(1, 7, 6, Bytes::new());
    run.applied_in(1, 2, 6, 6, put(2, "n", 11, Some("y")));
    run.applied(1, 8, 6, prepare_merge(2, &right)).applied(1, 9, 6, put(3, "a", 15, Some("late")));
}
