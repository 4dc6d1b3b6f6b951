//! Checks that an allowed loss excuses only the results that a return to an older state explains.

use histories::{
    Value,
    history::Phase,
    workload::{Checker, Entry, Kind, Level, Promise},
};

use crate::rules::{expect, judged, played};

#[test]
fn a_set_keeps_the_elements_of_the_kept_reads() {
    expect(
        Kind::Set,
        |_| {},
        &[
            ("", "add 1 nil; add 2 nil; read* nil [1]; loss 1; read! nil [1]"),
            ("", "add 1 nil; read* nil [1]; forget; loss 1; read! nil []"),
            ("", "add 1 nil; (read* nil; forget; ) [1]; loss 1; read! nil []"),
            ("", "add 1 nil; read* nil [1]; loss 0; loss 1; loss 0; read! nil []"),
            ("", "add 1 nil; loss 1; read nil [1]; read! nil []"),
            ("", "(add 1; loss 0; ) nil; read! nil []"),
            ("lost", "add 1 nil; add 2 info; read* nil [1]; read* nil [2]; loss 0; read! nil [1]"),
            ("lost", "add 1 nil; loss 1; add 2 nil; read! nil [1]"),
            ("lost", "add 1 nil; loss 1; read! nil []; read!! nil [1]"),
            ("lost", "add 1 nil; read! nil []; loss 1"),
            ("invented", "add 1 nil; loss 1; read nil [2]"),
            ("refused-write", "add 1 fail; loss 0; read nil [1]"),
        ],
    );
    expect(
        Kind::Set,
        |promise| promise.are_reads_fresh = true,
        &[
            ("", "add 1 nil; read* nil []; loss 1; read nil []"),
            ("", "add 1 info; loss 0; read nil []; read nil [1]"),
            ("stale-read", "add 1 nil; read* nil [1]; loss 0; read nil []"),
            ("stale-read", "add 1 nil; loss 1; read nil [1]; read nil []"),
            ("stale-read", "add 1 nil; loss 1; read nil []; read nil [1]"),
        ],
    );
}

#[test]
fn a_counter_keeps_the_value_of_the_kept_reads() {
    expect(
        Kind::Counter,
        |_| {},
        &[
            ("", "add 2 nil; add 3 nil; read* nil 2; loss 1; add 1 nil; read nil 0; read! nil 3"),
            ("", "add 2 nil; read* nil 2; add -1 nil; loss 1; read! nil 1"),
            ("", "add 2 nil; read* nil 2; forget; loss 1; read! nil 0"),
            ("lost", "add 2 nil; add 3 nil; read* nil 5; read* nil 2; loss 0; add 1 nil; read! nil 5"),
            ("lost", "add -2 nil; read* nil -2; loss 0; read! nil 0"),
            ("too-high", "add 2 nil; add 1 fail; loss 1; read nil 3"),
        ],
    );
    expect(
        Kind::Counter,
        |promise| promise.are_reads_fresh = true,
        &[
            ("", "add 2 nil; add 3 nil; read* nil 2; loss 1; read nil 2"),
            ("too-low", "add 2 nil; add 3 nil; read* nil 2; loss 1; read nil 0"),
        ],
    );
}

#[test]
fn a_log_keeps_a_prefix_at_its_positions() {
    let rows = [
        ("", "append 4 2; follow! nil [[1 1] [2 4]]"),
        ("", "append 4 4; follow! nil [[1 1] [2 2] [3 3] [4 4]]"),
        ("", "append 4 9; follow! nil [[1 1] [9 4]]"),
        ("", "append 4 2; loss 2; follow! nil [[1 1] [2 2] [3 3]]"),
        ("lost", "follow! nil []"),
        ("lost", "follow nil [[1 1] [2 2]]; follow! nil [[1 1]]"),
        ("disagreement", "append 4 1"),
        ("disagreement", "append 4 2; follow 2 [[3 3]]"),
        ("skipped", "follow nil [[2 2]]"),
        ("skipped", "follow nil [[1 1] [3 3]]"),
        ("doubled", "follow nil [[1 1] [2 3]]"),
        ("invented", "follow nil [[1 1] [2 9]]"),
    ];
    for (name, rest) in rows {
        let script = format!("append 1 1; append 2 2; append 3 3; follow* nil [[1 1]]; loss 2; {rest}");
        expect(Kind::Log, |_| {}, &[(name, &script)]);
    }
    expect(
        Kind::Log,
        |_| {},
        &[
            ("", "append 1 5; follow nil [[5 1]]; loss 1; append 2 3; follow! nil [[3 2]]"),
            ("", "append 1 1; follow* 1 []; loss 1; append 2 1; follow! nil [[1 2]]"),
            ("lost", "append 1 1; append 2 2; follow* nil [[1 1]]; follow* 1 [[2 2]]; loss 0; follow! nil [[1 1]]"),
            ("lost", "append 1 nil; append 2 nil; follow* nil [[2 2]]; loss 0; follow! nil [[2 2]]"),
            ("reordered", "append 1 2; append 2 1; loss 2"),
            ("refused-write", "append 1 fail; loss 0; follow nil [[1 1]]"),
        ],
    );
}

#[test]
fn a_message_may_vanish_or_come_once_more() {
    expect(
        Kind::Queue,
        |promise| promise.delivers_once = true,
        &[
            ("", "put 1 nil; put 2 nil; take nil 1; loss 1; take nil 1; take! nil nil"),
            ("doubled", "put 1 nil; loss 1; take nil 1; take nil 1"),
            ("lost", "put 1 nil; loss 1; put 2 nil; take! nil nil"),
            ("refused-write", "put 1 fail; loss 0; take nil 1"),
        ],
    );
    expect(
        Kind::Queue,
        |promise| (promise.delivers_once, promise.has_acknowledgements) = (true, true),
        &[
            ("", "put 1 nil; take nil 1; acknowledge 1 nil; loss 0; take nil 1; acknowledge 1 nil; take! nil nil"),
            ("", "put 1 nil; take nil 1; acknowledge 1 info; loss 0; take nil 1; take! nil nil"),
            ("lost", "put 1 nil; take nil 1; acknowledge 1 nil; loss 0; take nil 1; take! nil nil"),
            ("redelivered", "put 1 nil; loss 1; take nil 1; acknowledge 1 nil; take nil 1"),
        ],
    );
}

#[test]
fn a_lease_may_be_granted_anew_once() {
    expect(
        Kind::Lease,
        |promise| promise.lease_ns = 10_000_000_000,
        &[
            ("", "acquire 1 7; loss 1; acquire 2 3; renew 1 false"),
            ("", "acquire 1 7; loss 1; renew 1 true; acquire 2 false"),
            ("two-holders", "acquire 1 7; loss 1; acquire 2 3; renew 1 true"),
            ("two-holders", "acquire 1 7; loss 1; acquire 2 3; acquire 3 4"),
            ("token-does-not-rise", "acquire 1 7; loss 1; acquire 2 3; release 2 nil; acquire 3 3"),
        ],
    );
}

#[test]
fn lists_fork_only_behind_the_transactions_that_survive() {
    let before = "txn [] [[append x 1]]; txn [] [[append x 2] [append y 2]]; txn [] [[append x 3]]; \
                  txn [] [[r y [2]] [append z 4]]; txn [] [[r x [1 2 3]]]; txn* [] [[r x [1]]]; loss 3";
    // The anomaly if transactions are strict serializable, and if they read committed values.
    let rows = [
        ("", "", "txn [] [[append x 5]]; txn! [] [[r x [1 5]] [r y []] [r z []]]"),
        ("", "", "txn! [] [[r x [1 2]] [r y [2]] [r z [4]]]"),
        ("", "", "txn [] [[append x 5]]; loss 2; txn! [] [[r x [1 2 3]]]"),
        ("G-single-item-realtime", "", "txn [] [[r x []]]"),
        ("G-single-item-realtime", "", "txn [] [[r y []]]; txn [] [[r y [2]]]"),
        ("lost", "lost", "txn! [] [[r x []]]"),
        ("lost", "lost", "txn! [] [[r y []]]; txn! [] [[r x [1 2]]]"),
        ("lost", "lost", "txn! [] [[r y []] [r z [4]]]"),
        ("incompatible-order", "incompatible-order", "txn [] [[append x 5]]; txn [] [[r x [5]]]"),
        ("incompatible-order", "incompatible-order", "txn [] [[r x [1 3]]]"),
        ("unwritten-value", "unwritten-value", "txn [] [[r x [1 9]]]"),
    ];
    for (strict, committed, rest) in rows {
        let script = format!("{before}; {rest}");
        expect(Kind::Transactions, |_| {}, &[(strict, &script)]);
        expect(Kind::Transactions, |promise| promise.level = Level::ReadCommitted, &[(committed, &script)]);
    }
    expect(Kind::Transactions, |_| {}, &[("G1a", "txn [[append x 1]] fail; loss 0; txn [] [[r x [1]]]")]);
}

#[test]
fn a_loss_shows_the_cycles_before_it_and_each_read_counts_once() {
    let script = "txn [] [[r x []] [append y 1]]; txn [] [[r y []] [append x 2]]; loss 2";
    let checker = played(Kind::Transactions, &Promise::default(), script);
    assert_eq!((checker.anomalies()[0].name, checker.judged()), ("G2-item", 2));
    assert_eq!(judged(Kind::Transactions, &Promise::default(), &format!("{script}; txn [] [[r y [1]]]")).judged, 3);
}

#[test]
fn only_a_read_can_be_kept() {
    let add = Entry::new(Value::Nil, Phase::Invoke, "add", Value::Integer(1)).kept();
    let error = Checker::new(Kind::Set, &Promise::default()).push(add, 1).expect_err("it writes");
    assert!(error.to_string().contains("mark only reads"), "{error}");
}
