//! Checker test cases for client operations and their results.

use scenarios::event::{ClientEvent, OpOutcome, Request, SimulatorEvent};

use super::{
    Case, passes,
    run_builder::{RunBuilder, key, part, put, seen},
    violates,
};

pub fn cases() -> Vec<Case> {
    let mut all = registers();
    all.extend(swaps());
    all.extend(batches());
    all.extend(survival());
    all.extend(snapshots());
    all
}

fn registers() -> Vec<Case> {
    vec![
        violates("linearizable", "stale-read", "a read misses an acknowledged write", |run| {
            run.put("a", 10, "x").put("a", 11, "y").get("a", 10, Some("x"));
        }),
        violates("linearizable", "stale-read", "a read returns an older version than the read before", |run| {
            run.put("a", 10, "x");
            let write = run.invoke_write(11, &[("a", Some("y"), None)]);
            run.get("a", 11, Some("y")).get("a", 10, Some("x")).returned(write, OpOutcome::Unknown);
        }),
        violates("linearizable", "version-from-nowhere", "a read returns a version that no client wrote", |run| {
            run.put("a", 10, "x").get("a", 99, Some("z"));
        }),
        violates("linearizable", "value-differs", "a read returns another value than the written one", |run| {
            run.put("a", 10, "x").get("a", 10, Some("z"));
        }),
        violates("linearizable", "failed-write-seen", "a read returns a write that failed before", |run| {
            let write = run.invoke_write(10, &[("a", Some("x"), None)]);
            run.returned(write, OpOutcome::Failed { reason: "conflict".into(), found: None }).get("a", 10, Some("x"));
        }),
        violates("linearizable", "failed-write-seen", "a write fails after a read returned it", |run| {
            let write = run.invoke_write(10, &[("a", Some("x"), None)]);
            run.get("a", 10, Some("x")).returned(write, OpOutcome::Failed { reason: "conflict".into(), found: None });
        }),
        violates("linearizable", "write-behind", "a write is acknowledged below the newest version", |run| {
            run.put("a", 11, "y").put("a", 10, "x");
        }),
        violates("linearizable", "value-vanished", "a key vanishes without a deletion", |run| {
            run.put("a", 10, "x").get("a", 0, None);
        }),
        violates("linearizable", "value-vanished", "a scan misses a key", |run| {
            run.put("a", 10, "x").put("b", 11, "y").scan(vec![part("", "", vec![seen("b", 11, Some("y"))])]);
        }),
        violates("linearizable", "stale-read", "a part of a scan mixes two moments", |run| {
            // Clients write `a` and then `b` during a scan. It shows the new value of `b` and the
            // old one of `a`.
            run.put("a", 10, "x");
            let scan =
                run.invoke(scenarios::event::Request::Scan { start: "".into(), end: "".into(), by: "lease".into() });
            run.put("a", 11, "y").put("b", 12, "z");
            let parts = vec![part("", "", vec![seen("a", 10, Some("x")), seen("b", 12, Some("z"))])];
            run.returned(scan, OpOutcome::Scanned { parts: parts.into() });
        }),
        violates("linearizable", "deleted-and-back", "a deleted value returns", |run| {
            let delete = run.invoke_write(12, &[("a", None, None)]);
            run.put("a", 10, "x").get("a", 0, None).get("a", 10, Some("x")).returned(delete, OpOutcome::Unknown);
        }),
        passes("linearizable", "operations overlap, get no answer, and delete keys", |run| {
            let slow = run.invoke_get("a");
            run.put("a", 10, "x").returned(slow, OpOutcome::Got(seen("a", 0, None)));
            let late = run.invoke_get("a");
            run.put("a", 11, "y").get("a", 11, Some("y")).returned(late, OpOutcome::Got(seen("a", 10, Some("x"))));
            // A write without an answer takes effect after a read.
            let unanswered = run.invoke_write(12, &[("a", Some("z"), None)]);
            run.returned(unanswered, OpOutcome::Unknown).get("a", 11, Some("y")).get("a", 12, Some("z"));
            // A conflict forces a second attempt with a new timestamp.
            let again = run.invoke_write(13, &[("a", None, None)]);
            run.client(ClientEvent::Stamped { client: 1, op: again, timestamp: 14 });
            run.returned(again, OpOutcome::Written { timestamp: 14 });
            // Garbage collection removes the tombstone.
            run.get("a", 14, None).get("a", 0, None).scan(vec![part("", "", vec![])]);
            run.put("a", 15, "w").scan(vec![part("", "b", vec![seen("a", 15, Some("w"))])]);
        }),
        passes("linearizable", "a deletion without an answer takes effect later", |run| {
            run.put("a", 10, "x");
            let delete = run.invoke_write(12, &[("a", None, Some(10))]);
            run.returned(delete, OpOutcome::Unknown).get("a", 10, Some("x")).get("a", 0, None).get("a", 0, None);
        }),
    ]
}

fn swaps() -> Vec<Case> {
    vec![
        violates("linearizable", "swapped-over", "two compare-and-swaps replace the same version", |run| {
            run.put("a", 10, "x");
            let first = run.invoke_write(11, &[("a", Some("y"), Some(10))]);
            let second = run.invoke_write(12, &[("a", Some("z"), Some(10))]);
            run.returned(first, OpOutcome::Written { timestamp: 11 })
                .returned(second, OpOutcome::Written { timestamp: 12 });
        }),
        violates("linearizable", "swapped-over", "a compare-and-swap expects no value and replaces one", |run| {
            run.put("a", 10, "x");
            let swap = run.invoke_write(11, &[("a", Some("y"), Some(0))]);
            run.returned(swap, OpOutcome::Written { timestamp: 11 });
        }),
        violates("linearizable", "swapped-from-nowhere", "a swap replaces a version whose write failed", |run| {
            let write = run.invoke_write(10, &[("a", Some("x"), None)]);
            run.returned(write, OpOutcome::Failed { reason: "conflict".into(), found: None });
            let swap = run.invoke_write(11, &[("a", Some("y"), Some(10))]);
            run.returned(swap, OpOutcome::Written { timestamp: 11 });
        }),
        violates("linearizable", "stale-read", "an old version refuses a compare-and-swap", |run| {
            run.put("a", 10, "x").put("a", 11, "y");
            let swap = run.invoke_write(12, &[("a", Some("z"), Some(11))]);
            run.returned(swap, OpOutcome::Failed { reason: "unexpected".into(), found: Some(10) });
        }),
        passes("linearizable", "compare-and-swaps succeed and fail correctly", |run| {
            let first = run.invoke_write(10, &[("a", Some("x"), Some(0))]);
            run.returned(first, OpOutcome::Written { timestamp: 10 });
            let second = run.invoke_write(11, &[("a", Some("y"), Some(10))]);
            let third = run.invoke_write(12, &[("a", Some("z"), Some(10))]);
            run.returned(second, OpOutcome::Written { timestamp: 11 });
            run.returned(third, OpOutcome::Failed { reason: "unexpected".into(), found: Some(11) });
            // The swap expects no value, because a deletion without an answer came before it.
            let delete = run.invoke_write(13, &[("a", None, None)]);
            run.returned(delete, OpOutcome::Unknown);
            let last = run.invoke_write(14, &[("a", Some("w"), Some(0))]);
            run.returned(last, OpOutcome::Written { timestamp: 14 }).get("a", 14, Some("w"));
        }),
    ]
}

fn batches() -> Vec<Case> {
    let both = [("a", Some("x"), None), ("b", Some("x"), None)];
    vec![
        violates("atomic-batches", "batch-torn", "a scan shows an old value for one key of the batch", move |run| {
            run.put("b", 9, "o");
            run.invoke_write(10, &both);
            run.scan(vec![part("", "", vec![seen("a", 10, Some("x")), seen("b", 9, Some("o"))])]);
        }),
        violates("atomic-batches", "batch-torn", "a scan misses one key of the batch", move |run| {
            run.invoke_write(10, &both);
            run.scan(vec![part("", "", vec![seen("b", 10, Some("x"))])]);
        }),
        passes("atomic-batches", "newer writes, deletions and two parts explain the missing keys", move |run| {
            let batch = run.invoke_write(10, &both);
            // Each part of the scan has one key of the batch, and its own moment.
            run.scan(vec![part("", "b", vec![]), part("b", "", vec![seen("b", 10, Some("x"))])]);
            run.returned(batch, OpOutcome::Written { timestamp: 10 });
            run.scan(vec![part("", "", vec![seen("a", 10, Some("x")), seen("b", 10, Some("x"))])]);
            run.put("b", 11, "y").scan(vec![part("", "", vec![seen("a", 10, Some("x")), seen("b", 11, Some("y"))])]);
            run.invoke_write(12, &[("b", None, None)]);
            run.scan(vec![part("", "", vec![seen("a", 10, Some("x"))])]);
        }),
    ]
}

fn survival() -> Vec<Case> {
    vec![
        violates("acknowledged-writes-survive", "acknowledged-before-applied", "no peer applies the write", |run| {
            run.bootstrapped().applied(1, 6, 6, put(1, "a", 9, Some("w"))).put("a", 10, "x");
        }),
        violates("acknowledged-writes-survive", "leader-without-acknowledged-write", "a new leader lacks it", |run| {
            run.bootstrapped().elected(1, 6, 5).applied(1, 6, 6, put(1, "a", 10, Some("x"))).put("a", 10, "x");
            run.elected(2, 7, 5);
        }),
        passes("acknowledged-writes-survive", "the log of a new leader has the acknowledged write", |run| {
            run.bootstrapped().elected(1, 6, 5).applied(1, 6, 6, put(1, "a", 10, Some("x"))).put("a", 10, "x");
            run.simulator(1, SimulatorEvent::FaultInjected { kind: "crash".into() }).elected(2, 7, 6);
        }),
    ]
}

fn snapshots() -> Vec<Case> {
    let scan = |run: &mut RunBuilder, at, seen| {
        run.snapshot_scan(at, vec![part("", "", seen)]);
    };
    vec![
        violates("snapshot-scans", "version-missing", "collection drops a version that a scan needs", move |run| {
            run.put("a", 10, "x");
            let slow = run.invoke_snapshot_scan(11);
            run.put("a", 12, "y").returned(slow, OpOutcome::Scanned { parts: vec![part("", "", vec![])].into() });
        }),
        violates("snapshot-scans", "version-missing", "a scan returns an old version", move |run| {
            run.put("a", 10, "x").put("a", 11, "y");
            scan(run, 12, vec![seen("a", 10, Some("x"))]);
        }),
        violates("snapshot-scans", "newer-than-asked", "a scan returns a later version", move |run| {
            let slow = run.invoke_snapshot_scan(9);
            let parts = vec![part("", "", vec![seen("a", 10, Some("x"))])].into();
            run.put("a", 10, "x").returned(slow, OpOutcome::Scanned { parts });
        }),
        violates(
            "snapshot-scans",
            "version-from-nowhere",
            "a scan returns a version that no client wrote",
            move |run| {
                run.put("a", 10, "x");
                scan(run, 12, vec![seen("a", 10, Some("x")), seen("b", 10, Some("x"))]);
            },
        ),
        passes("snapshot-scans", "scans see the past, deletions and late writes", move |run| {
            run.put("a", 10, "x");
            let slow = run.invoke_snapshot_scan(11);
            let parts = vec![part("", "", vec![seen("a", 10, Some("x"))])].into();
            run.put("a", 12, "y").returned(slow, OpOutcome::Scanned { parts });
            let delete = run.invoke_write(13, &[("a", None, None)]);
            run.returned(delete, OpOutcome::Unknown);
            scan(run, 14, vec![seen("a", 12, Some("y"))]);
            scan(run, 15, vec![]);
        }),
        violates("timestamps-grow", "not-above-earlier", "a timestamp falls after a restart", |run| {
            run.put("a", 10, "x").put("b", 9, "y");
        }),
        violates("timestamps-grow", "not-above-earlier", "two clients get one timestamp", |run| {
            run.put("a", 10, "x").put("b", 10, "y");
        }),
        passes("timestamps-grow", "concurrent questions get their answers in any order", |run| {
            let get = |run: &mut RunBuilder| {
                run.invoke(Request::Scan { start: key(""), end: key(""), by: "snapshot".into() })
            };
            let (one, other) = (get(run), get(run));
            run.client(ClientEvent::Stamped { client: 1, op: other, timestamp: 11 });
            run.client(ClientEvent::Stamped { client: 2, op: one, timestamp: 10 });
            run.put("a", 12, "x");
        }),
    ]
}
