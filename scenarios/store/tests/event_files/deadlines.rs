//! Checker test cases for deadlines: work that finishes in time, finishes late, or is blocked by a fault.

use std::sync::Arc;

use node::{
    cache::fact as cache,
    engine::fact as engine,
    pd::fact as placement,
    region::{Region, Role},
    store::fact::{lifecycle, raft, region as regions, snapshot},
};
use scenarios::event::SimulatorEvent;

use super::{
    Case, pair,
    run_builder::{RunBuilder, region},
};

type Events = fn(&mut RunBuilder);

/// Each kind of work: the events that begin it, and those that end it.
const WORK: &[(&str, Events, Events)] = &[
    ("overdue/election", |run| role(run, 1, "follower"), |run| role(run, 2, "leader")),
    ("overdue/command", |run| _ = run.appended(1, 6, 6, 6, 10), |run| (1..=3).for_each(|node| progress(run, node))),
    ("overdue/catch-up", |run| progress(run, 1), |run| (2..=3).for_each(|node| progress(run, node))),
    ("overdue/merge", |run| state(run, "merging"), |run| state(run, "normal")),
    (
        "overdue/removal of a peer",
        |run| _ = run.fact(1, raft::Fact::PeerCreated { region: 2, peer: 21, initialized: false }),
        |run| _ = run.fact(1, raft::Fact::PeerClosed { region: 2, peer: 21, reason: "removed".into(), instance: 1 }),
    ),
    (
        "overdue/build of a snapshot",
        |run| {
            _ = run.fact(1, snapshot::Fact::Registered { region: 1, term: 6, index: 5, purpose: "generating".into() })
        },
        |run| {
            _ = run.fact(1, snapshot::Fact::Deregistered { region: 1, term: 6, index: 5, purpose: "generating".into() })
        },
    ),
    (
        "overdue/use of a snapshot",
        |run| _ = run.fact(2, snapshot::Fact::Registered { region: 1, term: 6, index: 5, purpose: "receiving".into() }),
        |run| {
            _ = run.fact(2, snapshot::Fact::Deregistered { region: 1, term: 6, index: 5, purpose: "receiving".into() })
        },
    ),
    (
        "overdue/load or eviction of the cache",
        |run| [("none", "pending"), ("pending", "loading")].into_iter().for_each(|change| cached(run, change)),
        |run| cached(run, ("loading", "active")),
    ),
    ("overdue/compaction", |run| debt(run, 4, 0), |run| debt(run, 3, 0)),
    ("overdue/collection of a blob file", |run| debt(run, 0, 600_000), |run| debt(run, 0, 400_000)),
    (
        "overdue/operator",
        |run| _ = run.fact(0, placement::Fact::OperatorCreated { region: 1, kind: "split".into(), store: 1 }),
        |run| {
            _ = run.fact(0, placement::Fact::OperatorEnded { region: 1, kind: "split".into(), outcome: "done".into() })
        },
    ),
    ("overdue/start or change of release", |run| _ = run.kill(3).start(3), |run| _ = run.kill(3)),
    ("overdue/joint change", |run| join(run, 2, Role::IncomingVoter), |run| join(run, 3, Role::Voter)),
    (
        "overdue/report of a region",
        |run| {
            report(run, 1);
            (1..=3).for_each(|node| _ = run.changed(node, &region(1, "", "", 2), "split", 5));
        },
        |run| report(run, 2),
    ),
    (
        "overdue/drain of a store",
        |run| {
            add_store(run, "up");
            put(run, 3, "offline");
        },
        |run| put(run, 3, "up"),
    ),
    ("overdue/tombstone of a drained store", |run| add_store(run, "offline"), |run| put(run.kill(4), 4, "tombstone")),
    ("overdue/exit of a tombstone", |run| add_store(run, "tombstone"), |run| _ = run.kill(4)),
    ("overdue/progress of a table", |run| table(run, 1), |run| table(run, 0)),
    (
        "overdue/stage of a recovery",
        |run| _ = run.fact(0, placement::Fact::RecoveryBegun { step: 1, failed: 0, limit_ms: 600_000 }),
        |run| _ = run.fact(0, placement::Fact::RecoveryEnded { outcome: "finished".into(), step: 2, cause: "".into() }),
    ),
    ("overdue/shutdown", |run| _ = run.fact(3, lifecycle::Fact::Stopping { store: 3 }), |run| _ = run.kill(3)),
];

pub fn cases() -> Vec<Case> {
    let late = WORK.iter().map(|(rule, begin, end)| {
        pair("work-ends-in-time", rule, |run, is_wrong| {
            begin(cluster(run));
            wait(run, if is_wrong { 90 } else { 1 });
            end(run);
            wait(run, 60);
        })
    });
    // The leader's store is gone. The time runs only if the others are a healthy majority.
    let faults = ["lasts: isolate", "lasts: filter", "lasts: hold-task"].map(|fault| {
        pair("work-ends-in-time", "overdue/election", |run, is_wrong| {
            wait(cluster(run).kill(1), 1);
            run.simulator(2, SimulatorEvent::FaultInjected { kind: fault.into() });
            if is_wrong {
                run.simulator(2, SimulatorEvent::FaultInjected { kind: fault.replace("lasts", "ended").into() });
            }
            wait(run, 60);
        })
    });
    // The followers hibernate. They notice that their leader's store is down, but not that it is cut off.
    let asleep = pair("work-ends-in-time", "overdue/election", |run, is_wrong| {
        cluster(run);
        (1..=3).for_each(|node| _ = run.fact(node, raft::Fact::Hibernated { region: 1, peer: 10 + u64::from(node) }));
        run.simulator(1, SimulatorEvent::FaultInjected { kind: "lasts: isolate".into() });
        run.fact(1, raft::Fact::Woken { region: 1, peer: 11, reason: "safe-point".into() });
        role(run, 1, "follower");
        if is_wrong {
            run.kill(1);
        }
        // Other work shows that the checker runs.
        debt(run, 4, 0);
        wait(run, 1);
        debt(run, 0, 0);
        wait(run, 90);
    });
    // The leader is gone right after it has promoted peer 13. The others may not know that the change is committed.
    let promoted = pair("work-ends-in-time", "overdue/election", |run, is_wrong| {
        let with_role = |role: Role, conf_ver| {
            let mut changed = (*region(1, "", "", 1)).clone();
            (changed.peers[2].role, changed.epoch.conf_ver) = (role as i32, conf_ver);
            Arc::new(changed)
        };
        cluster(run);
        (1..=3).for_each(|node| _ = run.changed(node, &with_role(Role::Learner, 10), "conf-change", 5));
        run.changed(1, &with_role(Role::Voter, 11), "conf-change", 5);
        if is_wrong {
            run.changed(2, &with_role(Role::Voter, 11), "conf-change", 5);
        }
        run.simulator(1, SimulatorEvent::FaultInjected { kind: "lasts: isolate".into() });
        // Other work shows that the checker runs.
        debt(run, 4, 0);
        wait(run, 1);
        debt(run, 0, 0);
        wait(run, 90);
    });
    let pending = pair("work-ends-in-time", "overdue/load or eviction of the cache", |run, is_wrong| {
        cached(cluster(run), ("none", "pending"));
        if is_wrong {
            cached(run, ("pending", "loading"));
        }
        // Other work shows that the checker runs.
        debt(run, 4, 0);
        wait(run, 1);
        debt(run, 0, 0);
        wait(run, 60);
    });
    // After a wipe, the process runs another store, which has nothing to do with the old one's peer.
    let wiped = pair("work-ends-in-time", "overdue/catch-up", |run, is_wrong| {
        let store = if is_wrong { 3 } else { 4 };
        cluster(run).kill(3).start(3).fact(3, lifecycle::Fact::Identified { store });
        run.fact(3, lifecycle::Fact::Started { store, release: "8.1.0".into(), peers: 0 });
        debt(run, 4, 0);
        wait(run, 1);
        debt(run, 0, 0);
        wait(run, 60);
    });
    // A compaction needs only its own process, so its time runs during a fault of another one. No step waits for it.
    let unrelated = pair("work-ends-in-time", "overdue/compaction", |run, is_wrong| {
        let node = if is_wrong { 2 } else { 1 };
        debt(cluster(run), 4, 0);
        run.simulator(0, SimulatorEvent::FaultInjected { kind: "reset".into() });
        run.simulator(node, SimulatorEvent::FaultInjected { kind: "lasts: hang-disk".into() }).wait_ms(60_000);
        run.simulator(node, SimulatorEvent::FaultInjected { kind: "ended: hang-disk".into() });
        run.simulator(0, SimulatorEvent::Healed {});
        debt(run, 0, 0);
    });
    let stops = pair("errors-match-faults", "exit-without-fault", |run, is_wrong| {
        run.simulator(1, SimulatorEvent::FaultInjected { kind: "lasts: hang-disk".into() });
        if is_wrong {
            run.simulator(1, SimulatorEvent::FaultInjected { kind: "ended: hang-disk".into() });
        }
        let cause = scenarios::event::Exit::Exited("asked to stop and did not in time".into());
        run.simulator(1, SimulatorEvent::ProcessExited { cause });
    });
    late.chain(faults).chain([asleep, promoted, pending, wiped, unrelated, stops]).flatten().collect()
}

/// Three stores serve region 1, and the first one leads it.
fn cluster(run: &mut RunBuilder) -> &mut RunBuilder {
    run.start(0).fact(0, placement::Fact::Started { stores: 0, regions: 0 });
    for node in 1..=3 {
        let store = u64::from(node);
        put(run.fact(node, lifecycle::Fact::Identified { store }), store, "up");
        run.fact(node, raft::Fact::PeerCreated { region: 1, peer: 10 + store, initialized: true });
        run.changed(node, &region(1, "", "", 1), "create", 5);
        run.fact(node, lifecycle::Fact::Started { store, release: "8.1.0".into(), peers: 1 });
    }
    role(run, 1, "leader");
    run
}

/// The placement driver records the state of a store.
fn put(run: &mut RunBuilder, store: u64, state: &'static str) {
    let (address, state) = (format!("store-{store}").into(), state.into());
    run.fact(0, placement::Fact::StorePut { store, address, state, release: "8.1.0".into(), columnar: false });
}

/// A fourth store runs, without a peer.
fn add_store(run: &mut RunBuilder, state: &'static str) {
    put(run.start(4).fact(4, lifecycle::Fact::Identified { store: 4 }), 4, state);
    run.fact(4, lifecycle::Fact::Started { store: 4, release: "8.1.0".into(), peers: 0 });
}

/// The third peer gets a role.
fn join(run: &mut RunBuilder, conf_ver: u64, role: Role) {
    let mut changed = Region::clone(&region(1, "", "", 1));
    (changed.epoch.conf_ver, changed.peers[2].role) = (conf_ver, role as i32);
    (1..=3).for_each(|node| _ = run.changed(node, &changed.clone().into(), "conf-change", 5));
}

/// The placement driver learns of a version of the region.
fn report(run: &mut RunBuilder, version: u64) {
    run.fact(0, placement::Fact::RegionKnown { region: region(1, "", "", version), leader: 11, term: 6 });
}

/// The progress of a table names this number of TiFlash stores.
fn table(run: &mut RunBuilder, stores: u64) {
    run.fact(0, placement::Fact::TableProgress { table: 1, count: 1, regions: 1, peers: 0, available: 0, stores });
}

/// The checker sees the cluster at the beginning and at the end.
fn wait(run: &mut RunBuilder, seconds: u64) {
    let look = || SimulatorEvent::FaultInjected { kind: "settle".into() };
    run.simulator(0, look()).wait_ms(1_000 * seconds).simulator(0, look());
}

fn role(run: &mut RunBuilder, node: u16, role: &'static str) {
    run.fact(
        node,
        raft::Fact::RoleChanged { region: 1, peer: 10 + u64::from(node), term: 5 + u64::from(node), role: role.into() },
    );
}

/// A peer gets to index 6.
fn progress(run: &mut RunBuilder, node: u16) {
    run.changed(node, &region(1, "", "", 1), "snapshot", 6);
}

fn state(run: &mut RunBuilder, state: &'static str) {
    run.fact(
        1,
        regions::Fact::StateWritten { region: region(1, "", "", 1), peer: 11, state: state.into(), index: 0, term: 0 },
    );
}

fn cached(run: &mut RunBuilder, (from, to): (&'static str, &'static str)) {
    run.fact(
        1,
        cache::Fact::Transition { region: 1, from: from.into(), to: to.into(), version: 1, cause: "manual".into() },
    );
}

fn debt(run: &mut RunBuilder, level_zero: u64, dead_per_million: u64) {
    run.fact(1, engine::Fact::DebtMeasured { level_zero, dead_per_million });
}
