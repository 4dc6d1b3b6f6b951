//! Tests how the kind of a history is detected from the operations in its file, and which files are refused.

use histories::{
    reader::{Any, ReadError, read_any},
    workload::{Kind, Level, Promise},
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
    assert_eq!(kind(&[("read", "nil", "{0 1}"), ("read", "nil", "{}")]), Some((Kind::Bank, "wrong-accounts")));
    assert_eq!(kind(&[("enqueue", "1", "1"), ("drain", "nil", "[]")]), Some((Kind::Queue, "lost")));
    assert!(read(&[("acquire", "nil", "nil")]).expect("the history is well formed").is_mutex);
}

#[test]
fn a_history_that_cannot_be_judged_is_refused_with_its_kind_and_its_line() {
    for (operations, words) in [
        (&[("send", "[]", "[]")][..], "line 1: the history seems to be one of Jepsen's workload kafka"),
        (&[("fly", "1", "1")], "line 1: the operation `:fly` cannot be checked; known are registers"),
        (&[("add", "1", "1"), ("remove", "1", "1")], "line 3: the history seems to be that of a set, where `:remove`"),
        (&[("acquire", "1", "1"), ("renew", "1", "1")], "line 3: the history seems to be that of a mutex"),
        (&[("txn", "[]", "[[:w 1 2] [:w 1 2]]")], "line 2: 2 is written to key 1 twice"),
        (&[("txn", "[]", "[[:w 1 2] [:append 1 3]]")], "a list in one step and a register in another"),
        (&[("txn", "[]", "[[:rp 1 2]]")], "the step `[:rp 1 2]` cannot be checked"),
        (&[("txn", "[[:r 1 nil]]", "nil")], "the answer has no `value`"),
        (&[("add", "\"x\"", "nil"), ("read", "nil", "1")], "line 1: the amount is `\"x\"`; write a whole number"),
    ] {
        let error = read(operations).expect_err(words).to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn an_answer_that_contradicts_its_operation_is_refused() {
    let same = "write the same value in both";
    for (operation, remedy) in [
        (("write", "[0 [nil 3]]", "[0 [1 3]]"), same),
        (("write", "1", "2"), same),
        (("cas", "[1 2]", "[1 3]"), same),
        (("cas", "[1 2]", "false"), "use the type `fail`"),
        (("append", "1", "[0 1]"), same),
        (("add", "1", "7"), same),
        (("add", "[:a 1]", "[:b 1]"), "the answer is for the key :b"),
        (("enqueue", "1", "2"), same),
        (("acknowledge", "1", "2"), same),
        (("transfer", "{:from 0, :to 1, :amount 5}", "{:from 0, :to 1, :amount 2}"), same),
        (("acquire", "nil", "false"), "use the type `fail`"),
        (("txn", "[[:append 1 2]]", "[[:append 1 3]]"), "repeat the steps"),
        (("txn", "[[:r 1 nil]]", "[[:r 2 nil]]"), "repeat the steps"),
        (("txn", "[[:r 1 nil]]", "[[:w 1 2]]"), "repeat the steps"),
        (("txn", "[[:w 1 2] [:r 1 nil]]", "[[:r 1 2]]"), "repeat the steps"),
    ] {
        let error = read(&[operation]).expect_err(operation.2).to_string();
        assert!(error.starts_with("line 2: ") && error.contains(remedy), "{error}");
    }
    for answer in ["1", "nil", "true", ":ok", "\"OK\""] {
        for function in ["write", "append", "add", "enqueue"] {
            read(&[(function, "1", answer)]).expect(answer);
        }
    }
}

#[test]
fn the_report_says_if_a_set_needs_stale_reads() {
    for (found, is_stale) in [("[]", true), ("[1]", false)] {
        let any = read(&[("add", "1", "1"), ("read", found, found), ("read", "[1]", "[1]")]);
        let (_, report) = any.expect("the history is well formed").judged.expect("it is a workload");
        assert_eq!((report.anomalies.len(), report.has_stale_reads), (0, is_stale));
    }
}

/// Reads operations that follow each other, as maps: `f`, the other fields of the `invoke`, and those of the answer.
fn verdict(level: Option<Level>, operations: &[(&str, &str, &str)]) -> String {
    let map = |phase, f, fields| format!("{{:process 0, :type :{phase}, :f :{f} {fields}}}\n");
    let text: String = operations.iter().map(|(f, one, other)| map("invoke", f, one) + &map("ok", f, other)).collect();
    match read_any(text.as_bytes(), &Promise::default(), level) {
        Ok(any) => any.judged.expect("it is a workload").1.anomalies.first().map_or("", |it| it.name).to_owned(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_history_whose_values_have_an_unknown_form_is_refused() {
    for (operations, words) in [
        (&[("write", ":value [0 [nil 3]]", ""), ("read", ":value [0 [nil nil]]", "")][..], "line 3: the read seems"),
        (&[("acquire", ":value [:a nil]", "")], "line 1: the value seems to name one of several mutexes"),
        (&[("add", ":element 1", "")], "line 1: the operation has no `value`"),
        (&[("add", ":value 1", ""), ("read", "", ":result [1]")], "line 4: no answer to a read has a `value`"),
        (&[("enqueue", ":value 1", ""), ("dequeue", "", ":result 1")], "line 4: no answer to a read has a `value`"),
        (&[("read", ":final? 1", "")], "line 1: `final?` is `1`; write true or false"),
    ] {
        let error = verdict(None, operations);
        assert!(error.starts_with(words), "{error}");
    }
}

#[test]
fn each_read_that_is_marked_as_final_has_everything_and_the_others_may_be_stale() {
    let transfer = ":value {:from 0, :to 1, :amount 1}";
    let (append, reads) = (":value [[:append 1 2]]", [":value [[:r 1 []]]", ":value [[:r 1 [2]]]"]);
    for (write, f, [stale, whole], level) in [
        (("add", ":value 2", ""), "read", [":value 0", ":value 2"], None),
        (("add", ":value 2", ""), "read", [":value 0", ":value 2"], Some(Level::Serializable)),
        (("add", ":value 2", ""), "read", [":value []", ":value [2]"], None),
        (("transfer", transfer, ""), "read", [":value {0 1, 1 0}", ":value {0 0, 1 1}"], None),
        (("txn", append, append), "txn", reads, Some(Level::Serializable)),
    ] {
        let (mark, marked) = (":final? true", format!("{stale} :final? true"));
        let (stale, last) = ((f, ":final? false", stale), (f, mark, whole));
        assert_eq!(verdict(level, &[stale, write, stale, last, stale]), "", "{write:?}");
        assert_eq!(verdict(level, &[stale, write, (f, mark, stale.2), last]), "lost", "{write:?}");
        assert_eq!(verdict(level, &[stale, write, (f, "", &marked), last]), "lost", "{write:?}");
    }
    let (add, last) = (("add", ":value 2", ""), ("read", ":final? true", ":value 2"));
    assert_eq!(verdict(Some(Level::StrictSerializable), &[add, ("read", "", ":value 0"), last]), "too-low");
    let (put, empty) = (("enqueue", ":value 1", ""), ("dequeue", "", ":value nil"));
    assert_eq!(verdict(None, &[("drain", ":final? true", ":value []"), put, empty]), "");
    assert_eq!(verdict(None, &[put, ("drain", ":final? true", ":value []")]), "lost");
}
