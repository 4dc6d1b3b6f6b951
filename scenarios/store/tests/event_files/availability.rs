//! Checker test cases for regions that accept no writes although a majority of their voters is healthy.

use node::{pd::fact as placement, store::fact::lifecycle};
use scenarios::event::{OpOutcome, SimulatorEvent};

use super::{
    Case, passes,
    run_builder::{RunBuilder, put, region, with_peers},
    violates,
};

const CHECK: &str = "majority-takes-writes";

pub fn cases() -> Vec<Case> {
    vec![
        violates(CHECK, "no-writes", "the disk of one store hangs, and the region takes no writes", |run| {
            boot(run);
            fault(run, 1, "lasts: disk-fault");
            writes_fail(run, 100);
        }),
        violates(CHECK, "no-writes", "the faults end, and the region still takes no writes", |run| {
            boot(run);
            fault(run, 1, "lasts: isolate");
            fault(run, 2, "lasts: isolate");
            writes_fail(run, 100);
            fault(run, 1, "ended: isolate");
            writes_fail(run, 100);
        }),
        violates(CHECK, "no-writes", "a peer with a held task is removed, and writes still fail", |run| {
            boot(run);
            fault(run, 3, "lasts: hold-task");
            writes_fail(run, 10);
            remove_third_peer(run);
            writes_fail(run, 100);
        }),
        violates(CHECK, "no-writes", "a peer without a fault is removed while writes fail", |run| {
            boot(run);
            writes_fail(run, 80);
            remove_third_peer(run);
            writes_fail(run, 20);
        }),
        passes(CHECK, "a peer is removed right after its held task continues", |run| {
            boot(run);
            fault(run, 3, "lasts: hold-task");
            writes_fail(run, 100);
            fault(run, 3, "ended: hold-task");
            remove_third_peer(run);
            writes_fail(run, 1);
        }),
        violates(CHECK, "no-writes", "all batches within one region fail", |run| {
            boot(run);
            batches_fail(run);
        }),
        passes(CHECK, "all batches across two regions fail", |run| {
            boot(run);
            run.changed(1, &region(1, "", "m", 2), "split", 6).changed(1, &region(2, "m", "", 2), "split", 6);
            batches_fail(run);
            writes_fail(run, 1);
        }),
        passes(CHECK, "two of three stores have a fault", |run| {
            boot(run);
            fault(run, 1, "lasts: isolate");
            run.kill(2);
            writes_fail(run, 100);
        }),
        passes(CHECK, "a write succeeds in between", |run| {
            boot(run);
            writes_fail(run, 80);
            let timestamp = run.next_ns() / 1_000_000;
            run.applied(1, 6, 6, put(1, "a", timestamp, Some("x"))).put("a", timestamp, "x");
            writes_fail(run, 80);
        }),
    ]
}

/// The placement driver and three stores start, with one region.
fn boot(run: &mut RunBuilder) {
    run.start(0).fact(0, placement::Fact::Started { stores: 0, regions: 0 });
    for node in 1..=3 {
        run.fact(node, lifecycle::Fact::Identified { store: u64::from(node) });
    }
    run.changed(1, &region(1, "", "", 1), "create", 5);
}

fn remove_third_peer(run: &mut RunBuilder) {
    run.changed(1, &with_peers(&region(1, "", "", 1), 2, &[(11, 1), (12, 2)]), "conf-change", 6);
}

fn fault(run: &mut RunBuilder, node: u16, kind: &'static str) {
    run.simulator(node, SimulatorEvent::FaultInjected { kind: kind.into() });
}

/// For this many seconds, a client tries one write a second.
fn writes_fail(run: &mut RunBuilder, seconds: u64) {
    for _ in 0..seconds {
        let timestamp = run.next_ns() / 1_000_000;
        let op = run.invoke_write(timestamp, &[("a", Some("x"), None)]);
        run.wait_ms(1_000).returned(op, OpOutcome::Unknown);
    }
}

fn batches_fail(run: &mut RunBuilder) {
    for _ in 0..100 {
        let timestamp = run.next_ns() / 1_000_000;
        let op = run.invoke_write(timestamp, &[("a", Some("x"), None), ("z", Some("x"), None)]);
        run.wait_ms(1_000).returned(op, OpOutcome::Failed { reason: "key-not-in-region".into(), found: None });
    }
}
