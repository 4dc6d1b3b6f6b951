//! Checks that the bank model detects lost transfers, allows a replica to lag, and reports when it cannot decide.

use histories::workload::{Kind, Promise};

use crate::rules::{expect, judged, played};

/// The script after a read of the first balances. `a>b:3` is a transfer.
fn script(short: &str) -> String {
    let word = |word: &str| match word.split(['>', ':']).collect::<Vec<_>>()[..] {
        [from, to, amount] => format!("{{:from {from}, :to {to}, :amount {amount}}}"),
        _ => word.to_owned(),
    };
    format!("read nil {{a 10, b 10}}; {}", short.split(' ').map(word).collect::<Vec<_>>().join(" "))
}

#[track_caller]
fn expect_all(rows: &[(&str, &str)]) {
    for (name, short) in rows {
        expect(Kind::Bank, |promise| promise.allows_lag = true, &[(name, &script(short))]);
    }
}

#[test]
fn a_final_read_has_each_confirmed_transfer_once() {
    expect_all(&[
        ("", "transfer a>b:3 nil; transfer b>a:1 nil; read nil {a 10, b 10}; read! nil {a 8, b 12}"),
        ("", "transfer a>b:3 nil; transfer a>b:4 info; transfer b>a:2 info; read! nil {a 5, b 15}"),
        ("", "(read! nil; transfer a>b:3 nil; ) {a 10, b 10}"),
        ("", "transfer a>b:3 nil; read! nil {a 10, b 10}; read! nil {a 7, b 13}"),
        ("", "transfer a>a:3 nil; transfer a>b:-2 nil; read! nil {a 12, b 8}"),
        ("lost", "transfer a>b:3 nil; read! nil {a 10, b 10}"),
        ("lost", "transfer a>b:3 nil; read! nil {a 7, b 13}; read!! nil {a 10, b 10}"),
        ("lost", "transfer a>b:3 nil; transfer b>a:5 info; read! nil {a 10, b 10}"),
        ("lost", "transfer a>b:3 nil; transfer b>a:1 nil; transfer b>a:2 fail; read! nil {a 10, b 10}"),
        ("lost", "transfer a>b:5 nil; transfer b>a:4 nil; transfer a>b:1 nil; read! nil {a 7, b 13}"),
        ("lost", "read! nil {a 10, b 10}; transfer a>b:3 nil; read!! nil {a 10, b 10}"),
        ("invented", "transfer a>b:3 nil; read nil {a 4, b 16}"),
        ("invented", "transfer a>b:3 fail; read nil {a 7, b 13}"),
    ]);
}

#[test]
fn an_account_has_the_same_name_as_a_number_and_as_a_text() {
    let script = r#"read nil {"0" 5, "x" 5}; transfer {"from" 0, "to" :x, "amount" 1} nil; read! nil {"0" 5, "x" 5}"#;
    expect(Kind::Bank, |_| {}, &[("lost", script)]);
}

#[test]
fn a_copy_may_lack_all_accounts_until_the_end() {
    expect_all(&[
        ("", "read nil {}; read! nil {}; read! nil {a 10, b 10}"),
        ("lost", "read! nil {}"),
        ("wrong-accounts", "read nil {a 10}"),
    ]);
    let empty_first = format!("read nil {{}}; {}", script("read! nil {}"));
    expect(Kind::Bank, |promise| promise.allows_lag = true, &[("lost", &empty_first)]);
    let promise = Promise { allows_lag: true, ..Promise::default() };
    assert_eq!(
        judged(Kind::Bank, &promise, &script("read nil {}")).gaps,
        ["reads without any account, which may be stale"]
    );
    for lagging in ["read! nil {}", "transfer a>b:3 nil; read! nil {a 10, b 10}"] {
        let checker = played(Kind::Bank, &promise, &script(lagging));
        assert!(checker.lacks_something() && checker.anomalies().is_empty(), "{lagging}");
    }
}

#[test]
fn a_loss_undoes_only_transfers() {
    expect_all(&[
        ("", "transfer a>b:3 nil; loss 1; transfer b>a:1 nil; read! nil {a 11, b 9}"),
        ("", "transfer a>b:3 nil; read* nil {a 7, b 13}; transfer a>b:1 nil; loss 2; read! nil {a 7, b 13}"),
        ("", "transfer a>b:3 nil; read* nil {a 7, b 13}; forget; loss 1; read! nil {a 10, b 10}"),
        ("lost", "transfer a>b:3 nil; read* nil {a 7, b 13}; loss 1; read! nil {a 10, b 10}"),
        ("lost", "transfer a>b:3 nil; loss 1; transfer b>a:1 nil; read! nil {a 7, b 13}"),
        ("lost", "loss 0; read! nil {}"),
        ("wrong-total", "loss 0; read nil {a 3, b 4}"),
        ("wrong-accounts", "loss 0; read nil {a 20}"),
    ]);
}

#[test]
fn the_report_says_why_a_lost_transfer_might_stay_hidden() {
    let even: String = (1..=40).map(|amount| format!("transfer a>b:{} info; ", 2 * amount)).collect();
    let promise = Promise { allows_negative: true, ..Promise::default() };
    for (reason, script) in [
        ("", script("transfer a>b:3 nil; transfer a>b:1 info; read! nil {a 7, b 13}")),
        ("no read has ended", "(read nil; transfer {:from a, :to b, :amount 1} nil; ) {a 0, b 1}".to_owned()),
        ("a transfer has no `amount`", script("transfer [a b 3] nil; read! nil {a 7, b 13}")),
        ("a transfer has no `amount`", script("transfer a>c:3 nil; read! nil {a 10, b 10}")),
        ("there is no final read", script("transfer a>b:3 nil; read nil {a 10, b 10}")),
        ("some were acknowledged after", script("read! nil {a 10, b 10}; transfer a>b:3 nil")),
        ("transfers that are excused", script("transfer a>b:3 nil; transfer b>a:3 info; read! nil {a 10, b 10}")),
        ("so many transfers", script(&format!("{even}read! nil {{a -811, b 831}}"))),
    ] {
        let report = judged(Kind::Bank, &promise, &script);
        assert!(report.anomalies.is_empty(), "{script}: {report:?}");
        assert_eq!(report.gaps.len(), usize::from(!reason.is_empty()), "{script}: {report:?}");
        assert!(report.gaps.iter().all(|gap| gap.starts_with(&format!("lost transfers: {reason}"))), "{report:?}");
    }
}
