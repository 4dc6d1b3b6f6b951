//! Checker test cases for unsafe recovery: what it may lose, and what it must keep.

mod leaders;

use std::sync::Arc;

use node::{
    pd::fact::Fact as Placement,
    region::Region,
    store::fact::{lifecycle, raft, recovery::Fact, region},
};
use scenarios::event::{OpOutcome, SimulatorEvent};

use super::{
    Case, passes,
    run_builder::{RunBuilder, part, put, region, seen, split, with_peers},
    violates,
};

pub fn cases() -> Vec<Case> {
    [losses(), lost_parents(), unknown_to_survivors(), ends(), finished(), leaders::cases()]
        .into_iter()
        .flatten()
        .collect()
}

/// Region 1 has three peers. All have entry 6, and the first two have entry 7. Both writes are
/// acknowledged.
fn two_writes(run: &mut RunBuilder) {
    one_write_and_an_entry(run);
    run.applied(1, 7, 6, put(1, "a", 11, Some("y"))).put("a", 11, "y");
}

/// Like [`two_writes`], but the second write deletes the key.
fn write_and_deletion(run: &mut RunBuilder) {
    one_write_and_an_entry(run);
    let deletion = run.invoke_write(11, &[("a", None, None)]);
    run.applied(1, 7, 6, put(1, "a", 11, None)).returned(deletion, OpOutcome::Written { timestamp: 11 });
}

fn one_write_and_an_entry(run: &mut RunBuilder) {
    let whole = region(1, "", "", 1);
    run.bootstrapped().changed(2, &whole, "snapshot", 5).changed(3, &whole, "snapshot", 5);
    for store in 1..=3 {
        run.fact(store, lifecycle::Fact::Started { store: store.into(), release: "8.1.0".into(), peers: 1 });
    }
    run.elected(1, 6, 5);
    for store in 1..=3 {
        run.appended(store, 6, 6, 6, 100);
    }
    run.applied(1, 6, 6, put(1, "a", 10, Some("x"))).put("a", 10, "x");
    run.appended(1, 7, 7, 6, 200).appended(2, 7, 7, 6, 200);
}

fn stores_lost(run: &mut RunBuilder, stores: &[u16]) {
    for &store in stores {
        run.kill(store).simulator(store, SimulatorEvent::DiskWiped {});
    }
    for &store in stores {
        run.fact(0, Placement::RecoveryStoreFailed { store: store.into() });
    }
    recovery_begins(run, 1);
}

fn recovery_begins(run: &mut RunBuilder, step: u64) {
    run.fact(0, Placement::RecoveryBegun { step, failed: 2, limit_ms: 40_000 });
    stage(run, "collect-report", step, "");
}

fn stage(run: &mut RunBuilder, stage: &'static str, step: u64, cause: &'static str) {
    run.fact(0, Placement::RecoveryStage { stage: stage.into(), step, cause: cause.into() });
}

fn recovery_finishes(run: &mut RunBuilder) {
    stage(run, "finished", 9, "");
    run.fact(0, Placement::RecoveryEnded { outcome: "finished".into(), step: 9, cause: "".into() });
}

/// The peer on store 3 becomes force leader. Its log ends with entry 6.
fn force_leader_entered(run: &mut RunBuilder) {
    let fact = Fact::ForceLeaderEntered { region: 1, peer: 13, term: 7, last_index: 6, last_term: 6 };
    run.fact(3, fact).elected(3, 7, 6);
}

/// Stores 1 and 2 are lost, and store 3 continues without the second write.
fn recovers(run: &mut RunBuilder) {
    two_writes(run);
    stores_lost(run, &[1, 2]);
    force_leader_entered(run);
    run.appended(3, 7, 7, 7, 200).applied(3, 6, 6, put(1, "a", 10, Some("x")));
    run.applied(3, 7, 7, put(1, "b", 12, Some("z"))).put("b", 12, "z");
}

fn losses() -> Vec<Case> {
    vec![
        passes("acknowledged-writes-survive", "all peers with the lost write are lost", |run| {
            recovers(run);
            run.get("a", 10, Some("x"));
            run.hashed(3, 1, 7, &[("a", 10, "x"), ("b", 12, "z")], "compute-hash");
        }),
        violates("acknowledged-writes-survive", "lost-though-held", "a surviving voter has the lost write", |run| {
            two_writes(run);
            stores_lost(run, &[1]);
            force_leader_entered(run);
        }),
        passes("acknowledged-writes-survive", "a destroyed peer left the lost write in its log", |run| {
            two_writes(run);
            // The force leader does not know yet that peer 12 was removed.
            let without = with_peers(&region(1, "", "", 1), 5, &[(11, 1), (13, 3)]);
            run.kill(2).start(2).log_recovered(2, 5, 7, 6).state_recovered(2, &without, "tombstone", 0, 0);
            stores_lost(run, &[1]);
            force_leader_entered(run);
        }),
        passes("acknowledged-writes-survive", "a failed store returns with the lost write", |run| {
            two_writes(run);
            run.kill(1).kill(2);
            for store in [1, 2] {
                run.fact(0, Placement::RecoveryStoreFailed { store });
            }
            recovery_begins(run, 1);
            run.start(1).log_recovered(1, 6, 7, 6).peer_recovered(1, 7, (5, 5), (7, 6));
            force_leader_entered(run);
        }),
        violates("acknowledged-writes-survive", "leader-without-acknowledged-write", "a later write is lost", |run| {
            recovers(run);
            run.elected(3, 8, 6);
        }),
        passes("linearizable", "a read that began before the recovery returns a lost write", |run| {
            two_writes(run);
            let read = run.invoke_get("a");
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            run.returned(read, OpOutcome::Got(seen("a", 11, Some("y")))).get("a", 10, Some("x"));
        }),
        passes("linearizable", "a read that began before the recovery shows a lost deletion", |run| {
            write_and_deletion(run);
            let read = run.invoke_get("a");
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            run.returned(read, OpOutcome::Got(seen("a", 0, None))).get("a", 10, Some("x"));
        }),
        violates("linearizable", "deleted-and-back", "a read after the recovery shows a lost deletion", |run| {
            write_and_deletion(run);
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            run.get("a", 0, None).get("a", 10, Some("x"));
        }),
        passes("log-terms-agree-with-snapshot", "an entry of another term replaces a lost one", |run| {
            two_writes(run);
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            run.appended(3, 7, 7, 7, 200).crash(3).start(3).log_recovered(3, 7, 7, 7);
            run.peer_recovered(3, 6, (6, 6), (7, 7));
        }),
        violates("linearizable", "value-vanished", "a surviving write vanishes", |run| {
            recovers(run);
            run.get("a", 0, None);
        }),
        violates("linearizable", "stale-read", "a read after the recovery returns an old version", |run| {
            recovers(run);
            run.put("b", 13, "w").get("b", 12, Some("z"));
        }),
        violates("leader-completeness", "committed-entry-missing", "an entry from after the recovery is lost", |run| {
            recovers(run);
            run.committed(3, 7, 7).elected(3, 8, 6);
        }),
        violates("state-machine-safety", "entries-differ", "two peers differ before the lost entries", |run| {
            two_writes(run);
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            run.applied(3, 6, 6, put(1, "a", 10, Some("other")));
        }),
        violates("election-safety", "two-leaders", "a surviving peer wins the term of the force leader", |run| {
            recovers(run);
            run.elected(1, 7, 7);
        }),
        violates("content-equals-reference", "content-differs", "the engine has a lost write", |run| {
            recovers(run);
            run.hashed(3, 1, 7, &[("a", 11, "y"), ("b", 12, "z")], "compute-hash");
        }),
    ]
}

/// Region 1 applies a write of `key` with timestamp 10, and splits at `m`. Only its child, which has the keys below
/// `m`, survives. Returns the operation of the write, which has no response yet.
fn only_the_child_survives(run: &mut RunBuilder, key: &str) -> u64 {
    run.bootstrapped();
    for store in 1..=3 {
        run.fact(store, lifecycle::Fact::Started { store: store.into(), release: "8.1.0".into(), peers: 1 });
    }
    let write = run.invoke_write(10, &[(key, Some("x"), None)]);
    run.applied(1, 6, 6, put(1, key, 10, Some("x"))).get(key, 10, Some("x"));
    let child = region(2, "", "m", 2);
    run.applied(1, 7, 6, split(1, "m", 2)).changed(1, &region(1, "m", "", 2), "split", 7);
    run.changed(1, &child, "split", 7).changed(3, &child, "snapshot", 5);
    stores_lost(run, &[1, 2]);
    let empty = with_peers(&region(3, "m", "", 1), 1, &[(33, 3)]);
    run.fact(3, Fact::EmptyRegionCreated { region: empty, peer: 33 });
    write
}

/// Writes of a region that is lost after a split.
fn lost_parents() -> Vec<Case> {
    let check = "acknowledged-writes-survive";
    vec![
        passes(check, "the child acknowledges the retry of a write that it inherited", |run| {
            let write = only_the_child_survives(run, "a");
            run.applied_in(3, 2, 6, 6, put(2, "a", 10, Some("x")));
            run.returned(write, OpOutcome::Written { timestamp: 10 });
        }),
        violates(check, "acknowledged-before-applied", "no peer applies the retry of a lost write", |run| {
            let write = only_the_child_survives(run, "z");
            run.returned(write, OpOutcome::Written { timestamp: 10 });
        }),
        violates(check, "acknowledged-before-applied", "the child does not apply a new write", |run| {
            only_the_child_survives(run, "a");
            run.put("a", 11, "y");
        }),
        passes("atomic-batches", "one key of a batch is lost with the parent", |run| {
            run.invoke_write(9, &[("a", Some("x"), None), ("z", Some("x"), None)]);
            only_the_child_survives(run, "b");
            run.scan(vec![part("", "", vec![seen("a", 9, Some("x")), seen("b", 10, Some("x"))])]);
        }),
        violates("atomic-batches", "batch-torn", "the child loses one key of a batch", |run| {
            run.invoke_write(9, &[("a", Some("x"), None), ("c", Some("x"), None)]);
            only_the_child_survives(run, "b");
            run.scan(vec![part("", "", vec![seen("a", 9, Some("x")), seen("b", 10, Some("x"))])]);
        }),
        violates("atomic-batches", "batch-torn", "a batch after the recovery misses a key in the lost range", |run| {
            only_the_child_survives(run, "b");
            run.invoke_write(11, &[("a", Some("x"), None), ("z", Some("x"), None)]);
            run.scan(vec![part("", "", vec![seen("a", 11, Some("x")), seen("b", 10, Some("x"))])]);
        }),
        violates("atomic-batches", "batch-torn", "a batch is torn within the lost range", |run| {
            run.invoke_write(9, &[("y", Some("x"), None), ("z", Some("x"), None)]);
            only_the_child_survives(run, "b");
            run.scan(vec![part("m", "", vec![seen("y", 9, Some("x"))])]);
        }),
        passes("linearizable", "a write is lost with the parent", |run| {
            only_the_child_survives(run, "z");
            run.get("z", 0, None);
        }),
        violates("linearizable", "value-vanished", "the child loses a write that it inherited", |run| {
            only_the_child_survives(run, "a");
            run.get("a", 0, None);
        }),
    ]
}

/// Changes that only lost stores knew.
fn unknown_to_survivors() -> Vec<Case> {
    let merged = |index| {
        let (region, source) = (1, 2);
        region::Fact::MergeCommitted { region, peer: 10 + index % 10, source, source_peer: 20, index, commit: 8 }
    };
    // Region 1 rolls a merge back in entry 7. The force leader of region 2 commits that merge all the same.
    let commits_after_a_rollback = |run: &mut RunBuilder, lost: &[u16]| {
        two_writes(run);
        run.fact(1, region::Fact::MergeRolledBack { region: 1, peer: 11, target: 2, index: 7 });
        stores_lost(run, lost);
        run.fact(3, Fact::ForceLeaderEntered { region: 2, peer: 23, term: 7, last_index: 8, last_term: 6 });
        let (source, source_peer) = (1, 13);
        run.fact(3, region::Fact::MergeCommitted { region: 2, peer: 23, source, source_peer, index: 8, commit: 6 });
    };
    vec![
        passes("acknowledged-writes-survive", "only lost stores knew of the rollback", move |run| {
            commits_after_a_rollback(run, &[1, 2]);
        }),
        violates("acknowledged-writes-survive", "lost-though-held", "a survivor knew of the rollback", move |run| {
            commits_after_a_rollback(run, &[1]);
        }),
        passes("state-machine-safety", "another entry takes the place of a lost rollback", move |run| {
            commits_after_a_rollback(run, &[1, 2]);
            run.applied(3, 6, 6, put(1, "a", 10, Some("x")));
            run.appended(3, 7, 7, 7, 200).applied(3, 7, 7, put(1, "b", 12, Some("z")));
        }),
        violates("state-machine-safety", "entries-differ", "an entry before a lost rollback changes", move |run| {
            commits_after_a_rollback(run, &[1, 2]);
            run.applied(3, 6, 6, put(1, "a", 10, Some("other")));
        }),
        passes("election-safety", "a term after a lost rollback occurs again", move |run| {
            run.elected(2, 7, 7);
            commits_after_a_rollback(run, &[1, 2]);
            run.elected(3, 7, 6);
        }),
        violates("election-safety", "two-leaders", "the term before a lost rollback occurs again", move |run| {
            commits_after_a_rollback(run, &[1, 2]);
            run.elected(3, 6, 6);
        }),
        passes("peers-have-stores", "only lost stores knew of the peer on the deleted store", |run| {
            let put = |store: u64, state: &'static str| {
                let (address, release) = ("a".into(), "8.1.0".into());
                Placement::StorePut { store, address, state: state.into(), release, columnar: false }
            };
            for store in 1..=4 {
                run.fact(0, put(store, "up"));
            }
            two_writes(run);
            run.changed(
                1,
                &with_peers(&region(1, "", "", 1), 5, &[(11, 1), (12, 2), (13, 3), (14, 4)]),
                "conf-change",
                8,
            );
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            failed_peers_removed(run);
            recovery_finishes(run);
            run.fact(0, put(4, "offline")).fact(0, put(4, "tombstone")).fact(0, Placement::StoreDeleted { store: 4 });
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
        passes("key-space-covered", "only lost stores knew of the merge", move |run| {
            run.bootstrapped();
            for store in 1..=3 {
                run.fact(store, lifecycle::Fact::Started { store: store.into(), release: "8.1.0".into(), peers: 1 });
                run.changed(store, &region(1, "", "m", 2), "split", 7);
                run.changed(store, &region(2, "m", "", 2), "split", 7);
            }
            run.fact(1, merged(11)).changed(1, &region(1, "", "", 4), "merge", 11);
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            run.changed(3, &with_peers(&region(1, "", "m", 2), 4, &[(13, 3)]), "conf-change", 12);
            run.changed(3, &with_peers(&region(2, "m", "", 2), 4, &[(23, 3)]), "conf-change", 12);
            recovery_finishes(run);
            run.simulator(0, SimulatorEvent::AtRest {}).fact(3, merged(13));
        }),
    ]
}

fn ends() -> Vec<Case> {
    let check = "recovery-ends";
    vec![
        violates(check, "gave-up", "the recovery exceeds its time limit", |run| {
            recovery_begins(run, 1);
            stage(run, "force-leader", 2, "");
            stage(run, "exit-force-leader", 3, "the time limit has passed");
        }),
        violates(check, "gave-up", "the recovery fails in its last stage", |run| {
            recovery_begins(run, 1);
            stage(run, "exit-force-leader", 2, "");
            let (outcome, cause) = ("failed".into(), "the time limit has passed".into());
            run.fact(0, Placement::RecoveryEnded { outcome, step: 3, cause });
        }),
        passes(check, "a recovery waits in vain for a store that is lost meanwhile", |run| {
            second_loss(run);
            runs_out_of_time(run);
        }),
        passes(check, "a store reports, and is lost before it votes", |run| {
            second_loss(run);
            run.fact(0, Placement::RecoveryReportAccepted { store: 2, step: 1, peers: 1 });
            is_asked(run, 3);
            runs_out_of_time(run);
        }),
        violates(check, "gave-up", "a store is lost, but the recovery has all reports", |run| {
            second_loss(run);
            for store in [2, 3] {
                is_asked(run, store);
                run.fact(0, Placement::RecoveryReportAccepted { store, step: 1, peers: 1 });
            }
            runs_out_of_time(run);
        }),
        passes(check, "a recovery waits in vain for a lost store without a voter", |run| {
            recovers(run);
            unrelated_loss(run);
            is_asked(run, 3);
            run.fact(0, Placement::RecoveryReportAccepted { store: 3, step: 1, peers: 1 });
            runs_out_of_time(run);
        }),
        violates(check, "gave-up", "a silent store shares no region with the lost one", |run| {
            recovers(run);
            unrelated_loss(run);
            is_asked(run, 3);
            runs_out_of_time(run);
        }),
        passes(check, "a recovery waits in vain for a store that was lost before it began", |run| {
            two_writes(run);
            run.kill(2).simulator(2, SimulatorEvent::DiskWiped {});
            stores_lost(run, &[1]);
            runs_out_of_time(run);
        }),
        violates(check, "gave-up", "the recovery after a second loss fails, too", |run| {
            second_loss(run);
            runs_out_of_time(run);
            run.fact(0, Placement::RecoveryStoreFailed { store: 2 });
            recovery_begins(run, 4);
            stage(run, "exit-force-leader", 5, "the time limit has passed");
        }),
        violates(check, "not-ended", "the run ends before the recovery", |run| {
            recovery_begins(run, 1);
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
        passes(check, "a recovery finishes, and a restart interrupts the next one", |run| {
            recovers(run);
            failed_peers_removed(run);
            recovery_finishes(run);
            recovery_begins(run, 10);
            run.fact(0, Placement::Started { stores: 1, regions: 1 });
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
    ]
}

/// Store 2 is lost during the recovery from the loss of store 1.
fn second_loss(run: &mut RunBuilder) {
    two_writes(run);
    stores_lost(run, &[1]);
    run.kill(2).simulator(2, SimulatorEvent::DiskWiped {});
}

/// Store 4, which has no peer, is lost.
fn unrelated_loss(run: &mut RunBuilder) {
    run.start(4).fact(4, lifecycle::Fact::Started { store: 4, release: "8.1.0".into(), peers: 0 });
    run.kill(4).simulator(4, SimulatorEvent::DiskWiped {});
}

/// The placement driver sends a store an empty plan for the first step.
fn is_asked(run: &mut RunBuilder, store: u64) {
    let fact = Placement::RecoveryPlanDispatched {
        store,
        step: 1,
        force_leaders: 0,
        demotes: 0,
        tombstones: 0,
        creates: 0,
        keeps_leaders: false,
        again: false,
    };
    run.fact(0, fact);
}

fn runs_out_of_time(run: &mut RunBuilder) {
    let cause = "the time limit has passed";
    stage(run, "exit-force-leader", 2, cause);
    stage(run, "failed", 3, cause);
    run.fact(0, Placement::RecoveryEnded { outcome: "failed".into(), step: 3, cause: cause.into() });
}

/// Region 1 has only its peer on store 3 left.
fn failed_peers_removed(run: &mut RunBuilder) {
    run.changed(3, &with_peers(&region(1, "", "", 1), 4, &[(13, 3)]), "conf-change", 8);
}

fn change_proposed() -> raft::Fact {
    raft::Fact::Proposed { region: 1, peer: 13, term: 6, kind: "conf-change".into() }
}

/// Store 1 is lost, and region 1 removes its peer on store 2. Returns the region after that.
fn removes_a_voter_after_its_report(run: &mut RunBuilder) -> Arc<Region> {
    two_writes(run);
    stores_lost(run, &[1]);
    let without = with_peers(&region(1, "", "", 1), 5, &[(11, 1), (13, 3)]);
    run.fact(3, Fact::Reported { store: 3, step: 1, peers: 1 }).fact(3, change_proposed());
    run.changed(3, &without, "conf-change", 8);
    without
}

fn finished() -> Vec<Case> {
    let check = "finished-means-covered";
    let alone = |start: &str, end: &str| -> Arc<Region> { with_peers(&region(1, start, end, 1), 4, &[(13, 3)]) };
    vec![
        violates(check, "no-majority", "the failed voters were not demoted", |run| {
            recovers(run);
            recovery_finishes(run);
        }),
        passes(check, "a region removes a voter after its report", |run| {
            removes_a_voter_after_its_report(run);
            recovery_finishes(run);
        }),
        violates(check, "no-majority", "a later report shows the removal", |run| {
            removes_a_voter_after_its_report(run);
            run.fact(3, Fact::Reported { store: 3, step: 2, peers: 1 });
            recovery_finishes(run);
        }),
        violates(check, "no-majority", "the removal was in the log at the time of the report", |run| {
            two_writes(run);
            stores_lost(run, &[1]);
            run.fact(3, change_proposed()).fact(3, Fact::Reported { store: 3, step: 1, peers: 1 });
            run.changed(3, &with_peers(&region(1, "", "", 1), 5, &[(11, 1), (13, 3)]), "conf-change", 8);
            recovery_finishes(run);
        }),
        violates(check, "no-majority", "a heartbeat shows the removal", |run| {
            let region = removes_a_voter_after_its_report(run);
            run.fact(0, Placement::RegionKnown { region, leader: 13, term: 6 });
            recovery_finishes(run);
        }),
        violates(check, "hole", "no region has the last keys", move |run| {
            two_writes(run);
            stores_lost(run, &[1, 2]);
            run.changed(3, &alone("", "m"), "conf-change", 8);
            recovery_finishes(run);
        }),
        passes(check, "the last store is lost just before the recovery finishes", |run| {
            recovers(run);
            failed_peers_removed(run);
            recovery_finishes(run);
            recovery_begins(run, 10);
            run.kill(3).simulator(3, SimulatorEvent::DiskWiped {});
            run.fact(0, Placement::RecoveryEnded { outcome: "finished".into(), step: 11, cause: "".into() });
        }),
        violates(check, "no-majority", "a lost store without a voter excuses no region", |run| {
            recovers(run);
            unrelated_loss(run);
            recovery_finishes(run);
        }),
        violates(check, "hole", "a lost store excuses only the keys of its regions", move |run| {
            two_writes(run);
            stores_lost(run, &[1, 2]);
            run.changed(3, &alone("", "m"), "conf-change", 8);
            run.kill(3).simulator(3, SimulatorEvent::DiskWiped {});
            recovery_finishes(run);
        }),
        violates(check, "names-a-failed-store", "a lost store without a voter excuses no failed peer", |run| {
            recovers(run);
            failed_peers_removed(run);
            unrelated_loss(run);
            recovery_finishes(run);
            run.changed(3, &with_peers(&region(1, "", "", 1), 5, &[(13, 3), (12, 2)]), "conf-change", 9);
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
        violates(check, "names-a-failed-store", "a region gets a peer on a failed store again", |run| {
            recovers(run);
            failed_peers_removed(run);
            recovery_finishes(run);
            run.changed(3, &with_peers(&region(1, "", "", 1), 5, &[(13, 3), (12, 2)]), "conf-change", 9);
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
        violates(
            check,
            "names-a-failed-store",
            "the region had a force leader, and others have not converged",
            |run| {
                recovers(run);
                failed_peers_removed(run);
                recovery_finishes(run);
                run.changed(3, &with_peers(&region(1, "", "", 1), 5, &[(13, 3), (12, 2)]), "conf-change", 9);
                run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: vec!["uneven load".into()] });
            },
        ),
        passes(check, "a restart interrupts a second recovery", |run| {
            recovers(run);
            failed_peers_removed(run);
            recovery_finishes(run);
            // The placement driver forgets the next recovery before it demotes any peer.
            recovery_begins(run, 10);
            run.changed(3, &with_peers(&region(1, "", "", 1), 5, &[(13, 3), (12, 2)]), "conf-change", 9);
            run.fact(0, Placement::Started { stores: 3, regions: 1 });
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
        passes(check, "a power loss took a region that was not durable", |run| {
            recovers(run);
            run.changed(3, &region(2, "", "", 5), "snapshot", 9);
            run.crash(3).start(3);
            failed_peers_removed(run);
            run.fact(3, lifecycle::Fact::Started { store: 3, release: "8.1.0".into(), peers: 1 });
            recovery_finishes(run);
        }),
        passes(check, "the failed voters were removed", |run| {
            recovers(run);
            failed_peers_removed(run);
            recovery_finishes(run);
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
    ]
}
