//! Checker test cases for snapshots and their files.

use node::store::fact::{raft, snapshot};
use scenarios::event::SimulatorEvent;

use super::{
    Case, passes,
    run_builder::{RunBuilder, put, region},
    violates,
};

const RECEIVED: [&str; 2] = ["snap/rev_1_6_40_default.sst", "snap/rev_1_6_40.meta"];
const GENERATED: &str = "snap/gen_1_6_40_default.sst";

fn registered(run: &mut RunBuilder, node: u16, purpose: &'static str) {
    run.fact(node, snapshot::Fact::Registered { region: 1, term: 6, index: 40, purpose: purpose.into() });
}

fn deregistered(run: &mut RunBuilder, node: u16, purpose: &'static str) {
    run.fact(node, snapshot::Fact::Deregistered { region: 1, term: 6, index: 40, purpose: purpose.into() });
}

/// The collector would remove a snapshot, but for its use.
fn wanted(registered: bool) -> snapshot::Fact {
    snapshot::Fact::CollectWanted { region: 1, term: 6, index: 40, reason: "old".into(), registered }
}

fn received(run: &mut RunBuilder) {
    for path in RECEIVED {
        run.created(2, &format!("{path}.tmp"));
        run.simulator(2, SimulatorEvent::FileRenamed { from: format!("{path}.tmp").into(), to: path.into() });
    }
    run.fact(2, snapshot::Fact::Received { region: 1, term: 6, index: 40 });
}

pub fn cases() -> Vec<Case> {
    let mut all = files();
    all.extend(states());
    all
}

fn files() -> Vec<Case> {
    let whole = || region(1, "", "", 1);
    vec![
        violates("durable-applying-has-files", "removed-while-applying", "a restart removes a file", move |run| {
            received(run);
            run.state_written(2, &whole(), "applying", 6, 40).crash(2).start(2).state_recovered(
                2,
                &whole(),
                "applying",
                6,
                40,
            );
            run.removed(2, RECEIVED[0]);
        }),
        violates("durable-applying-has-files", "missing-after-restart", "the next state is not durable", move |run| {
            received(run);
            run.state_written(2, &whole(), "applying", 6, 40)
                .state_written(2, &whole(), "normal", 0, 0)
                .removed(2, RECEIVED[0]);
            run.crash(2).start(2).state_recovered(2, &whole(), "applying", 6, 40);
        }),
        passes("durable-applying-has-files", "files are removed after the snapshot is applied or lost", move |run| {
            received(run);
            run.state_written(2, &whole(), "applying", 6, 40).crash(2).start(2).state_recovered(
                2,
                &whole(),
                "normal",
                0,
                0,
            );
            // The power loss took back the state, so the store no longer needs the files.
            run.removed(2, RECEIVED[0]).removed(2, RECEIVED[1]);
            received(run);
            run.state_written(2, &whole(), "applying", 6, 40).state_written(2, &whole(), "normal", 0, 0);
            run.removed(2, RECEIVED[0]).removed(2, RECEIVED[1]).crash(2).start(2);
            run.state_recovered(2, &whole(), "normal", 0, 0);
        }),
        violates("file-in-use-exists", "removed-in-use", "a file is removed while the snapshot is sent", |run| {
            run.created(1, GENERATED);
            registered(run, 1, "sending");
            run.removed(1, GENERATED);
        }),
        violates("file-in-use-exists", "removed-in-use", "a file is removed while the snapshot is applied", |run| {
            received(run);
            registered(run, 2, "applying");
            run.removed(2, RECEIVED[1]);
        }),
        passes("file-in-use-exists", "files are removed after each use has ended", |run| {
            run.created(1, GENERATED);
            registered(run, 1, "sending");
            run.fact(1, snapshot::Fact::Sent { region: 1, term: 6, index: 40, to_store: 2 }).removed(1, GENERATED);
            deregistered(run, 1, "sending");
            received(run);
            registered(run, 2, "applying");
            run.snapshot_applied(2, 6, 40).removed(2, RECEIVED[0]).removed(2, RECEIVED[1]);
            deregistered(run, 2, "applying");
            run.created(3, GENERATED);
            registered(run, 3, "sending");
            run.kill(3).start(3).removed(3, GENERATED);
        }),
        violates("nothing-left-at-rest", "temporary-file-left", "a temporary file is left", |run| {
            run.created(1, "snap/gen_1_6_40.meta.tmp").simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("nothing-left-at-rest", "registration-left", "a registration is left", |run| {
            registered(run, 1, "generating");
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("nothing-left-at-rest", "applied-file-left", "a file of an applied snapshot is left", |run| {
            received(run);
            run.snapshot_applied(2, 6, 40);
            for _ in 0..2 {
                run.fact(2, snapshot::Fact::Collected { idle: 1, removed: 0 });
            }
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("nothing-left-at-rest", "kept-without-use", "the collector keeps an unused snapshot", |run| {
            registered(run, 1, "generating");
            deregistered(run, 1, "generating");
            for _ in 0..2 {
                run.fact(1, wanted(true)).fact(1, snapshot::Fact::Collected { idle: 0, removed: 0 });
            }
        }),
        passes("nothing-left-at-rest", "the use ended after the collector had listed the snapshot", |run| {
            registered(run, 1, "generating");
            deregistered(run, 1, "generating");
            run.fact(1, wanted(true)).simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("nothing-left-at-rest", "the snapshot that is left belongs to a destroyed peer", |run| {
            received(run);
            run.snapshot_applied(2, 6, 40);
            run.fact(2, raft::Fact::PeerDestroyed { region: 1, peer: 2, reason: "gone".into() });
            for _ in 0..2 {
                run.fact(2, snapshot::Fact::Collected { idle: 1, removed: 0 });
            }
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("nothing-left-at-rest", "only a generated snapshot is left", |run| {
            registered(run, 1, "generating");
            run.created(1, GENERATED);
            deregistered(run, 1, "generating");
            received(run);
            run.snapshot_applied(2, 6, 40).removed(2, RECEIVED[0]).removed(2, RECEIVED[1]);
            registered(run, 3, "receiving");
            run.kill(3).start(3).simulator(0, SimulatorEvent::AtRest {});
        }),
    ]
}

fn states() -> Vec<Case> {
    let written = |run: &mut RunBuilder| {
        run.bootstrapped().applied(1, 6, 6, put(1, "a", 10, Some("x"))).applied(1, 7, 6, put(1, "b", 11, Some("y")));
    };
    vec![
        violates("snapshot-equals-state", "not-the-state", "the snapshot lacks an unflushed write", move |run| {
            written(run);
            run.hashed(1, 1, 7, &[("a", 10, "x")], "snapshot");
        }),
        violates("snapshot-equals-state", "not-the-state", "the applied snapshot lacks a key", move |run| {
            written(run);
            run.hashed(1, 1, 7, &[("a", 10, "x"), ("b", 11, "y")], "snapshot");
            run.hashed(2, 1, 7, &[("b", 11, "y")], "snapshot");
        }),
        passes("snapshot-equals-state", "the snapshots have the data of their index", move |run| {
            written(run);
            run.applied(1, 8, 6, put(1, "a", 12, None));
            run.hashed(1, 1, 7, &[("a", 10, "x"), ("b", 11, "y")], "snapshot");
            run.hashed(2, 1, 7, &[("a", 10, "x"), ("b", 11, "y")], "snapshot");
            run.hashed(1, 1, 8, &[("b", 11, "y")], "snapshot");
        }),
        violates("log-terms-agree-with-snapshot", "stale-log", "a lower term follows the snapshot", |run| {
            run.crash(2).start(2).log_recovered(2, 6, 50, 6).peer_recovered(2, 40, (40, 7), (50, 6));
        }),
        violates("log-terms-agree-with-snapshot", "other-term", "the term at the snapshot differs", |run| {
            run.crash(2).start(2).log_recovered(2, 40, 50, 7).peer_recovered(2, 40, (40, 6), (50, 7));
        }),
        violates("log-terms-agree-with-snapshot", "log-behind", "the log ends before the snapshot", |run| {
            run.crash(2).start(2).log_recovered(2, 6, 30, 6).peer_recovered(2, 40, (40, 6), (30, 6));
        }),
        violates("log-terms-agree-with-snapshot", "not-what-was-committed", "an applied entry differs", |run| {
            run.applied(1, 41, 7, bytes::Bytes::new());
            run.crash(2).start(2).log_recovered(2, 41, 42, 6).peer_recovered(2, 41, (40, 6), (42, 6));
        }),
        passes("log-terms-agree-with-snapshot", "the store has repaired the log, or it matches", |run| {
            run.applied(1, 41, 6, bytes::Bytes::new());
            // The store has dropped the stale log, so it ends at the snapshot.
            run.crash(2).start(2).log_recovered(2, 6, 50, 6).peer_recovered(2, 40, (40, 7), (40, 7));
            // The log continues after the snapshot. Entries that are not committed may differ.
            run.crash(3).start(3).log_recovered(3, 38, 42, 6).peer_recovered(3, 41, (40, 6), (42, 6));
        }),
    ]
}
