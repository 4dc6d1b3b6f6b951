//! Checks that each rule of each workload detects its anomaly, and accepts the most similar valid history.

use histories::{
    Value,
    history::Phase,
    workload::{Checker, Entry, Kind, Level, Promise, Report},
};

/// Judges operations with `;` between them. Each is `f argument result`, where the result may be `fail` or `info`.
///
/// `(f argument` begins an operation that stays open until `) result`. `f!` is a final read. Each event takes 100 ms.
/// `f!!` is a final read of a second copy, and `f*` is a kept read. `forget` drops the kept reads. `loss N` allows a
/// loss that must excuse N writes.
pub fn judged(kind: Kind, promise: &Promise, script: &str) -> Report {
    played(kind, promise, script).finish().expect(script)
}

pub fn played(kind: Kind, promise: &Promise, script: &str) -> Checker {
    let (mut checker, mut open, mut line) = (Checker::new(kind, promise), Vec::new(), 0);
    let mut push = |checker: &mut Checker, process: usize, phase, function: &str, value| {
        line += 1;
        let name = function.trim_end_matches(['!', '*']);
        let entry = Entry::new(Value::Integer(process as i64), phase, name, value);
        let entry = match &function[name.len()..] {
            "" => entry,
            "*" => entry.kept(),
            copy => entry.final_read_of(Value::Text(copy.into())),
        };
        checker.push(entry.at(line as i64 * 100_000_000), line).expect(script);
    };
    for (process, operation) in script.split("; ").enumerate() {
        if operation == "forget" {
            checker.forget_kept();
            continue;
        } else if let Some(excused) = operation.strip_prefix("loss ") {
            assert_eq!(checker.allow_loss().expect(script).to_string(), excused, "{script}");
            continue;
        }
        let (function, values) = operation.split_once(' ').expect(script);
        let Ok(Value::List(mut values)) = format!("[{values}]").parse() else { panic!("{script}") };
        if function != ")" {
            open.push((process, function.trim_start_matches('(')));
            push(&mut checker, process, Phase::Invoke, function.trim_start_matches('('), values.remove(0));
        }
        if let Some(result) = values.pop() {
            let (process, function) = open.pop().expect(script);
            push(&mut checker, process, Phase::named(&result).unwrap_or(Phase::Ok), function, result);
        }
    }
    checker
}

/// Each row has the anomaly, if there is one, and the operations.
#[track_caller]
pub fn expect(kind: Kind, change: fn(&mut Promise), rows: &[(&str, &str)]) {
    let mut promise = Promise::default();
    change(&mut promise);
    for (name, script) in rows {
        let report = judged(kind, &promise, script);
        assert_eq!(report.anomalies.first().map_or("", |anomaly| anomaly.name), *name, "{script}: {report:#?}");
        assert!(report.judged > 0 || !name.is_empty(), "{script} has judged nothing");
    }
}

#[test]
fn a_set_keeps_its_elements() {
    expect(
        Kind::Set,
        |_| {},
        &[
            ("", "add 1 nil; add 2 info; add 3 fail; read nil []; read! nil [1]"),
            ("", "add 1 nil; read! nil []; read! nil [1]"),
            ("", "(read! nil; add 1 nil; ) []"),
            ("lost", "add 1 nil; read! nil []"),
            ("lost", "add 1 info; read nil [1]; read! nil []"),
            ("invented", "read nil [1]; add 1 nil"),
            ("doubled", "add 1 nil; read nil [1 1]"),
            ("refused-write", "add 1 fail; read nil [1]"),
            ("refused-write", "(add 1; read nil [1]; ) fail"),
        ],
    );
    expect(
        Kind::Set,
        |promise| promise.are_reads_fresh = true,
        &[("", "(add 1; read nil []; ) nil; read nil [1]"), ("stale-read", "add 1 nil; read nil []; read! nil [1]")],
    );
}

#[test]
fn each_accepted_job_is_done_once_in_any_order() {
    expect(
        Kind::Jobs,
        |_| {},
        &[
            ("", "submit 1 nil; submit 2 nil; submit 3 info; completed nil [2]; completed! nil [2 1]"),
            ("lost", "submit 1 nil; completed! nil []"),
            ("doubled", "submit 1 info; completed nil [1 1]"),
            ("invented", "completed nil [1]"),
            ("refused-write", "submit 1 fail; completed nil [1]"),
        ],
    );
}

#[test]
fn a_counter_stays_within_its_bounds() {
    expect(
        Kind::Counter,
        |promise| promise.are_reads_fresh = true,
        &[
            ("", "add 2 nil; add 3 info; add -1 info; read nil 1; read nil 5"),
            ("", "(read nil; add 2 nil; ) 0"),
            ("too-low", "add 2 nil; add -1 info; read nil 0"),
            ("too-high", "add 2 nil; add -1 nil; read nil 2"),
            ("too-high", "add 2 nil; (add 3; read nil 5; ) fail"),
        ],
    );
    expect(Kind::Counter, |_| {}, &[("", "add 2 nil; read nil 0; read! nil 2"), ("lost", "add 2 nil; read! nil 0")]);
}

#[test]
fn a_bank_keeps_its_sum() {
    expect(
        Kind::Bank,
        |_| {},
        &[
            ("", "read nil {0 5, 1 5}; transfer {} nil; read nil {0 2, 1 8}"),
            ("wrong-total", "read nil {0 5, 1 5}; read nil {0 2, 1 5}"),
            ("wrong-accounts", "read nil {0 5, 1 0}; read nil {0 5, 1 nil}"),
            ("wrong-accounts", "read nil {0 5, 1 0}; read nil {}"),
            ("wrong-accounts", "read nil {}; read nil {0 5, 1 0}"),
            ("negative-value", "read nil {0 -1, 1 11}"),
        ],
    );
    expect(Kind::Bank, |promise| promise.allows_negative = true, &[("", "read nil {0 -1, 1 11}")]);
}

#[test]
fn a_queue_delivers_what_it_has_confirmed() {
    expect(
        Kind::Queue,
        |_| {},
        &[
            ("", "put 1 nil; put 2 info; take nil 1; take nil 1; take! nil nil"),
            ("", "put 1 nil; put 2 nil; take nil info; drain! nil [2]"),
            ("lost", "put 1 nil; put 2 nil; take nil info; take! nil nil"),
            ("lost", "put 1 nil; put 1 nil; drain! nil [1]"),
            ("invented", "take nil 1"),
            ("refused-write", "put 1 fail; take nil 1"),
        ],
    );
    expect(
        Kind::Queue,
        |promise| promise.delivers_once = true,
        &[("", "put 1 nil; put 1 info; take nil 1; take nil 1"), ("doubled", "put 1 nil; take nil 1; take nil 1")],
    );
    expect(
        Kind::Queue,
        |promise| (promise.delivers_once, promise.has_acknowledgements) = (true, true),
        &[
            ("", "put 1 nil; take nil 1; acknowledge 1 info; take nil 1; take! nil nil"),
            ("", "put 1 nil; take nil 1; (take nil; acknowledge 1 nil; ) 1"),
            ("redelivered", "put 1 nil; take nil 1; acknowledge 1 nil; take nil 1"),
            ("lost", "put 1 nil; take nil 1; take! nil nil"),
            ("lost", "put 1 nil; take nil info; take! nil nil"),
        ],
    );
}

#[test]
fn a_log_gives_each_follower_the_same_entries() {
    expect(
        Kind::Log,
        |_| {},
        &[
            ("", "append 1 10; append 2 info; append 3 nil; follow nil [[10 1]]; follow! 10 [[12 3] [19 2]]"),
            ("", r#"append 1 "9-9"; append 2 "9-10"; follow! nil [["9-9" 1] ["9-10" 2]]"#),
            ("", "(append 1; append 2 1; ) 2; follow! nil [[1 2] [2 1]]"),
            ("goes-back", "append 1 1; append 2 2; follow nil [[1 1] [2 2]]; follow 2 [[1 1]]"),
            ("goes-back", "append 1 1; follow nil [[1 1] [1 1]]"),
            ("skipped", "append 1 1; append 2 2; follow nil [[2 2]]"),
            ("skipped", "append 1 info; append 2 2; follow nil [[2 2]]; follow nil [[1 1]]"),
            ("disagreement", "append 1 1; append 2 1"),
            ("doubled", "append 1 nil; follow nil [[1 1] [2 1]]"),
            ("invented", "follow nil [[1 1]]"),
            ("refused-write", "append 1 fail; follow nil [[1 1]]"),
            ("reordered", "append 1 2; append 2 1"),
            ("lost", "append 1 1; append 2 2; follow! nil [[1 1]]"),
            ("lost", "append 1 nil; append 2 nil; follow! nil [[2 2]]"),
        ],
    );
}

#[test]
fn a_lease_has_one_holder_for_as_long_as_promised() {
    expect(
        Kind::Lease,
        |promise| promise.lease_ns = 450_000_000,
        &[
            ("", "acquire 1 7; acquire 2 false; release 1 info; acquire 3 8"),
            ("", "acquire 1 true; acquire 2 false; acquire 3 true; renew 1 false"),
            ("", "(acquire 1; acquire 2 false; acquire 3 false; acquire 4 8; ) 7"),
            ("two-holders", "acquire 1 true; acquire 2 true"),
            ("two-holders", "acquire 1 true; renew 1 true; acquire 2 true"),
            ("two-holders", "acquire 1 true; acquire 2 false; acquire 3 true; release 3 nil; renew 1 true"),
            ("ends-early", "acquire 1 true; renew 1 true; renew 1 false"),
            ("token-does-not-rise", "acquire 1 7; release 1 nil; acquire 2 7"),
        ],
    );
}

#[test]
fn the_final_read_of_a_list_has_every_committed_append() {
    expect(
        Kind::Transactions,
        |promise| promise.level = "READ COMMITTED".parse().expect("SQL calls it so"),
        &[
            ("", "txn [[append 1 5]] [[append 1 5]]; txn [[r 1 nil]] [[r 1 []]]; txn! [[r 1 nil]] [[r 1 [5]]]"),
            ("lost", "txn [[append 1 5]] [[append 1 5]]; txn! [[r 1 nil]] [[r 1 []]]"),
        ],
    );
}

#[test]
fn a_long_fork_fits_no_snapshots() {
    let script =
        "txn [] [[append 1 5]]; txn [] [[append 2 5]]; txn [] [[r 1 [5]] [r 2 []]]; txn [] [[r 1 []] [r 2 [5]]]";
    expect(Kind::Transactions, |promise| promise.level = Level::SnapshotIsolation, &[("G-nonadjacent-item", script)]);
    expect(Kind::Transactions, |promise| promise.level = Level::ReadCommitted, &[("", script)]);
}

#[test]
fn real_time_shows_the_order_of_the_values_of_a_register() {
    let script = "txn [[w 1 5]] [[w 1 5]]; txn [[w 1 6]] [[w 1 6]]; txn [[r 1 nil]] [[r 1 5]]";
    expect(Kind::Transactions, |_| {}, &[("G-single-item-realtime", script)]);
    expect(Kind::Transactions, |promise| promise.level = Level::Serializable, &[("", script)]);
}

#[test]
fn a_cycle_has_the_fewest_transactions_and_a_sentence_for_each_edge() {
    // The first three form a cycle, and so do the last two.
    let cycle = [(1, 2), (2, 3), (3, 1), (4, 5), (5, 4)]
        .map(|(read, key)| format!("txn [] [[r {read} []] [append {key} 7]]"))
        .join("; ");
    let promise = Promise { level: Level::Serializable, ..Promise::default() };
    let report = judged(Kind::Transactions, &promise, &cycle);
    let text = "  G2-item: 2 transactions have no order: they miss each other's writes.
    process 3 runs T1: reads [] from key 4, appends 7 to key 5 (line 7 to 8)
    process 4 runs T2: reads [] from key 5, appends 7 to key 4 (line 9 to 10)
    T1 must come before T2, because it read [], and so did not see T2's append of 7 to key 4.
    T2 must come before T1, because it read [], and so did not see T1's append of 7 to key 5.\n";
    assert_eq!(report.anomalies.iter().map(|anomaly| report.explain(anomaly)).collect::<String>(), text);
}
