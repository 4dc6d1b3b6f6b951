//! Checker test cases for peers that act late, refuse requests without a reason, or do what their state forbids.

use node::{
    pd::fact as placement,
    region::{Region, Role},
    store::fact::{apply, lifecycle, raft, recovery},
};
use scenarios::event::OpOutcome;

use super::{
    Case, pair,
    run_builder::{RunBuilder, region, with_peers},
};

pub fn cases() -> Vec<Case> {
    [refusals(), states(), delays()].into_iter().flatten().flatten().collect()
}

fn refusals() -> Vec<[Case; 2]> {
    let refusal = |reason: &'static str, leader| lifecycle::Fact::RefusalReceived {
        store: 1,
        request: "read".into(),
        reason: reason.into(),
        leader,
        waited_ns: 2_000_000,
    };
    vec![
        pair("failures-have-reasons", "read-dropped", |run, is_wrong| {
            let node = if is_wrong { 2 } else { 1 };
            boot(run).fact(node, lifecycle::Fact::Stopping { store: node.into() }).fact(0, refusal("unknown", 0));
        }),
        pair("failures-have-reasons", "command-dropped", |run, is_wrong| {
            let (request, reason) = ("command".into(), "unknown".into());
            let dropped =
                lifecycle::Fact::RefusalReceived { store: 1, request, reason, leader: 0, waited_ns: 2_000_000 };
            let steps_down = raft::Fact::RoleChanged { region: 1, peer: 11, term: 7, role: "follower".into() };
            // The leader steps down before the request, or during it.
            boot(run).wait_ms(100).fact(1, steps_down).wait_ms(if is_wrong { 100 } else { 0 }).fact(0, dropped);
        }),
        pair("failures-have-reasons", "redirect-to-itself", |run, is_wrong| {
            run.fact(0, refusal("not-leader", if is_wrong { 1 } else { 2 }));
        }),
        pair("failures-have-reasons", "redirect-to-itself", |run, is_wrong| {
            // The peer becomes the leader before the request, or during it.
            boot(run).wait_ms(if is_wrong { 100 } else { 0 }).fact(0, refusal("not-leader", 1));
        }),
        pair("failures-have-reasons", "gave-up-early", |run, is_wrong| {
            let op = run.invoke_get("a");
            run.wait_ms(if is_wrong { 100 } else { 4_600 });
            run.returned(op, OpOutcome::Failed { reason: "failed".into(), found: None });
        }),
    ]
}

fn states() -> Vec<[Case; 2]> {
    vec![
        pair("peers-act-in-their-state", "data-is-gone", |run, is_wrong| {
            let peer = if is_wrong { 11 } else { 10 };
            run.fact(1, raft::Fact::PeerDestroyed { region: 1, peer, reason: "removed".into() });
            persisted(run, 1);
        }),
        pair("peers-act-in-their-state", "leader-misses-leader", |run, is_wrong| {
            let node = if is_wrong { 1 } else { 2 };
            persisted(boot(run), 1).fact(node, raft::Fact::StaleSuspected { region: 1, peer: 10 + u64::from(node) });
        }),
        pair("peers-act-in-their-state", "acts-asleep", |run, is_wrong| {
            persisted(boot(run), 1).fact(1, raft::Fact::Hibernated { region: 1, peer: 11 });
            if !is_wrong {
                run.fact(1, raft::Fact::Woken { region: 1, peer: 11, reason: "request".into() });
            }
            run.fact(1, raft::Fact::Proposed { region: 1, peer: 11, term: 6, kind: "write".into() });
        }),
        pair("peers-act-in-their-state", "no-epoch", |run, is_wrong| {
            let saved = with_peers(&region(1, "", "", 1), u64::from(!is_wrong), &[(11, 1)]);
            persisted(run, 1).state_written(1, &saved, "normal", 6, 5);
        }),
        pair("survivors-keep-their-votes", "survivor-demoted", |run, is_wrong| {
            boot(run).fact(0, placement::Fact::RecoveryStoreFailed { store: 3 });
            run.fact(1, recovery::Fact::DemotionStarted { region: 1, peer: 11, voters: 1, learners: 0 });
            let mut after = Region::clone(&region(1, "", "", 1));
            after.peers[if is_wrong { 1 } else { 2 }].role = Role::Learner as i32;
            run.fact(1, recovery::Fact::Demoted { region: after.into(), peer: 11 });
        }),
    ]
}

fn delays() -> Vec<[Case; 2]> {
    let read = |run: &mut RunBuilder, wait_ms| {
        persisted(run, 2).wait_ms(wait_ms);
        run.fact(2, raft::Fact::ReadServed { region: 1, peer: 12, term: 6, by: "replica".into(), applied: 5 });
    };
    vec![
        pair("work-waits-for-no-tick", "late/a follower", |run, is_wrong| {
            read(boot(run), if is_wrong { 50 } else { 0 })
        }),
        // A message arrives while the region worker removes the files of a snapshot. That excuses only the next read.
        pair("work-waits-for-no-tick", "late/a follower", |run, is_wrong| {
            boot(run).snapshot_applied(2, 5, 5);
            for wait_ms in [50, if is_wrong { 50 } else { 0 }] {
                run.fact(2, raft::Fact::MessagesHandled { region: 1, peer: 12, count: 1, instance: 1 })
                    .wait_ms(wait_ms);
                run.fact(2, raft::Fact::ReadServed { region: 1, peer: 12, term: 6, by: "replica".into(), applied: 5 });
            }
        }),
        pair("work-waits-for-no-tick", "late/a hibernated", |run, is_wrong| {
            boot(run).fact(1, raft::Fact::Hibernated { region: 1, peer: 11 });
            run.fact(1, lifecycle::Fact::Connected { store: 3 });
            run.fact(1, lifecycle::Fact::Disconnected { store: 3, cause: "reset".into() });
            if !is_wrong {
                run.fact(1, raft::Fact::Woken { region: 1, peer: 11, reason: "follower-unreachable".into() });
            }
            read(run.wait_ms(50), 0);
        }),
    ]
}

/// Three stores serve one region, and the first one leads it.
fn boot(run: &mut RunBuilder) -> &mut RunBuilder {
    for (node, store) in (1..=3).zip(1..) {
        run.fact(node, lifecycle::Fact::Identified { store });
        run.fact(node, raft::Fact::PeerCreated { region: 1, peer: 10 + store, initialized: true });
        run.changed(node, &region(1, "", "", 1), "create", 5);
        run.fact(node, lifecycle::Fact::Started { store, release: "8.1.0".into(), peers: 1 });
    }
    run.fact(1, raft::Fact::RoleChanged { region: 1, peer: 11, term: 6, role: "leader".into() })
}

fn persisted(run: &mut RunBuilder, node: u16) -> &mut RunBuilder {
    run.fact(node, apply::Fact::Persisted { region: 1, peer: 10 + u64::from(node), index: 5, synced: false })
}
