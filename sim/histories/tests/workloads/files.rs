//! The operations in a file show the kind of its history.

use histories::{
    reader::{Any, ReadError, read_any},
    workload::{Kind, Promise},
};

/// Reads operations that follow each other, as lines of Jepsen's log: `f`, the argument and the result.
fn read(operations: &[(&str, &str, &str)]) -> Result<Any, ReadError> {
    let lines =
        |(f, argument, result): &(&str, &str, &str)| format!("0 :invoke :{f} {argument}\n0 :ok :{f} {result}\n");
    read_any(operations.iter().map(lines).collect::<String>().as_bytes(), &Promise::default(), None)
}

#[test]
fn the_operations_show_the_kind() {
    let kind = |operations: &[_]| {
        let (kind, report) = read(operations).expect("the history is well formed").judged?;
        Some((kind, report.anomalies.first().map_or("", |anomaly| anomaly.name)))
    };
    assert_eq!(kind(&[("read", "nil", "1"), ("write", "1", "1")]), None);
    assert_eq!(kind(&[("txn", "[[:r :x nil]]", "[[:r :x 1]]")]), Some((Kind::Transactions, "unwritten-value")));
    assert_eq!(kind(&[("add", "1", "1"), ("read", "nil", "#{}")]), Some((Kind::Set, "lost")));
    assert_eq!(
        kind(&[("read", "nil", "nil"), ("add", "1", "1"), ("read", "nil", "0")]),
        Some((Kind::Counter, "too-low"))
    );
    assert_eq!(kind(&[("add", "[:a 1]", "[:a 1]"), ("read", "[:b nil]", "[:b [1]]")]), Some((Kind::Set, "invented")));
    assert_eq!(kind(&[("read", "nil", "{0 1}"), ("read", "nil", "{0 2}")]), Some((Kind::Bank, "wrong-total")));
    assert_eq!(kind(&[("enqueue", "1", "1"), ("drain", "nil", "[]")]), Some((Kind::Queue, "lost")));
    assert!(read(&[("acquire", "nil", "nil")]).expect("the history is well formed").is_mutex);
}

#[test]
fn a_history_that_cannot_be_judged_is_refused_with_its_kind_and_its_line() {
    for (operations, words) in [
        (&[("send", "[]", "[]")][..], "line 1: the history seems to be one of Jepsen's workload kafka"),
        (&[("fly", "1", "1")], "line 1: the operation `:fly` cannot be judged; known are registers"),
        (&[("add", "1", "1"), ("remove", "1", "1")], "line 3: the history seems to be that of a set, where `:remove`"),
        (&[("acquire", "1", "1"), ("renew", "1", "1")], "line 3: the history seems to be that of a mutex"),
        (&[("txn", "[]", "[[:w 1 2] [:w 1 2]]")], "line 2: 2 is written to key 1 twice"),
        (&[("txn", "[]", "[[:w 1 2] [:append 1 3]]")], "a list in one step and a register in another"),
        (&[("txn", "[]", "[[:rp 1 2]]")], "the step `[:rp 1 2]` cannot be judged"),
        (&[("txn", "[[:r 1 nil]]", "nil")], "the answer has no `value`"),
        (&[("add", "\"x\"", "1"), ("read", "nil", "1")], "line 1: the amount is `\"x\"`; write a whole number"),
    ] {
        let error = read(operations).expect_err(words).to_string();
        assert!(error.contains(words), "{error}");
    }
}
