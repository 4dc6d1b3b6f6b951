//! Compares the verdicts with the known answers of public histories.
//!
//! The histories are not in this repository. `ci/fetch-histories` downloads them, and `ci/answers` says where they come
//! from.

use std::{
    fs::File,
    io::BufReader,
    path::{Path, PathBuf},
};

use histories::{
    history::Action,
    reader::{read, read_any},
    verdict::{Settings, Verdict, judge},
    workload::Promise,
};

/// The folder of some histories, and the text of its `answers.tsv`.
fn answers(variable: &str, default: &str) -> (PathBuf, String) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let folder = root.join(std::env::var_os(variable).map_or(default.into(), PathBuf::from));
    let list = folder.join("answers.tsv");
    let answers = std::fs::read_to_string(&list).unwrap_or_else(|error| {
        let remedy = format!("run `ci/fetch-histories ../shared`, or name another directory in {variable}");
        panic!("cannot read {}: {error}; {remedy}", list.display())
    });
    assert!(answers.contains('\t'), "{} lists no history", list.display());
    (folder, answers)
}

const SETTINGS: Settings = Settings { budget: 10_000_000, initial: None };

#[test]
#[ignore = "slow: it needs the public histories"]
fn the_verdicts_agree_with_the_known_answers() {
    let (folder, answers) = answers("REENACT_HISTORIES", "../shared/histories");
    for answer in answers.lines() {
        let (file, expected) = answer.split_once('\t').expect("a file and its answer");
        let opened = File::open(folder.join(file)).expect("the file exists");
        let recorded = read(BufReader::new(opened)).unwrap_or_else(|error| panic!("{file}: {error}"));
        let verdict = match judge(&recorded.history, &SETTINGS) {
            Verdict::Linearizable => "linearizable",
            Verdict::Violation(_) => "not linearizable",
            other => panic!("{file}: {other:?}"),
        };
        assert_eq!(verdict, expected, "{file}");
    }
}

/// The verdict and the anomalies of a file, with the options that make the checkers as lenient as those of Jepsen.
fn judged(path: &Path, model: &str) -> (&'static str, Vec<&'static str>) {
    let promise = Promise { ignores_unwritten: model.starts_with("rw-register"), ..Promise::default() };
    let level = model.split_once('/').and_then(|(_, level)| level.parse().ok());
    let mut any = match read_any(BufReader::new(File::open(path).expect("the file exists")), &promise, level) {
        Ok(any) => any,
        Err(error) if error.to_string().contains("workload long-fork") => return ("refused", Vec::new()),
        Err(error) => panic!("{}: {error}", path.display()),
    };
    if let Some((kind, report)) = any.judged {
        let is_transactions = model.starts_with("list-append") || model.starts_with("rw-register");
        assert!(is_transactions || model.starts_with(kind.as_str()), "{}: {kind:?}", path.display());
        let names: Vec<_> = report.anomalies.iter().map(|anomaly| anomaly.name).collect();
        return (
            if !names.is_empty() {
                "invalid"
            } else if report.judged > 0 {
                "valid"
            } else {
                "unknown"
            },
            names,
        );
    }
    for operation in &mut any.recorded.history.operations {
        if operation.action == Action::Read(Some(histories::Value::Nil)) {
            operation.action = Action::Read(None);
        }
    }
    match judge(&any.recorded.history, &SETTINGS) {
        Verdict::Linearizable => ("valid", Vec::new()),
        Verdict::Violation(_) => ("invalid", vec!["not-linearizable"]),
        other => panic!("{}: {other:?}", path.display()),
    }
}

#[test]
#[ignore = "slow: it needs the public histories"]
fn the_verdicts_and_anomalies_agree_with_those_of_jepsen_and_elle() {
    let (folder, answers) = answers("REENACT_TRANSACTIONS", "../shared/transactions");
    let mut wrong = Vec::new();
    for row in answers.lines().skip(1) {
        let [file, model, verdict, anomalies, ..] = row.split('\t').collect::<Vec<_>>()[..] else { panic!("{row}") };
        let (verdict, anomalies) = match file {
            "jepsen/long-fork.edn" => ("refused", "-"),
            // These have no read, so they show nothing.
            "jepsen/counter.edn" | "jepsen/counter.json" => ("unknown", "-"),
            // Elle takes a cycle with a write-read edge. One of writes alone is shorter.
            "small/list-append-anomaly-incompatible-order.json" => (verdict, "G0-realtime,incompatible-order"),
            _ => (verdict, anomalies),
        };
        let is_anomaly =
            |name: &&str| !["-", "?", "empty-transaction-graph"].contains(name) && !name.ends_with("-exists");
        let (found, names) = judged(&folder.join(file), model);
        if found != verdict || !anomalies.split(',').filter(is_anomaly).all(|name| names.contains(&name)) {
            wrong.push(format!("{file}, {model}: {found} {names:?} in place of {verdict} {anomalies}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
