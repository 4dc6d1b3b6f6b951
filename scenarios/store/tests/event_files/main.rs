//! Tests the checkers on short, hand-written lists of events.
//!
//! Each checker has lists in which it must report a violation of a given rule, and lists in which no checker may report
//! anything. The modules build these lists in memory. The `.jsonl` files are example event files that later builds must
//! still be able to read.

#![expect(clippy::disallowed_methods, reason = "the test reads real files and simulates nothing")]

mod availability;
mod cache;
mod client;
mod deadlines;
mod decisions;
mod deletions;
mod durability;
mod format;
mod models;
mod peers;
mod placement;
mod process;
mod properties;
mod raft;
mod recovery;
mod region;
mod run_builder;
mod snapshot;
mod time_bounds;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use harness::{
    event::file::{Reader, write_event, write_header},
    plan::Vocabulary,
};
use run_builder::RunBuilder;
use scenarios::{
    Store,
    check::{self, Checks},
    event::{Event, Header},
    plan::Plan,
};

/// A list of events for one checker.
pub struct Case {
    check: &'static str,
    /// The rule that the checker must report; `None` if no checker may report anything.
    rule: Option<&'static str>,
    name: &'static str,
    events: Vec<Event>,
    /// Whether the checkers know the plan of the events.
    has_plan: bool,
}

/// The plan of such events. Its knobs have their default values, but the cache is on.
const PLAN: &str = "reenact = 1\nscenario = \"hand-written\"\nseed = \"1\"\n\
                    cluster = { stores = 3, release = \"8.1.0\" }\nknobs = { \"cache.enabled\" = true }\n";

/// Two lists of events of a run with a plan. `build` learns whether its list must break the rule.
pub fn pair(check: &'static str, rule: &'static str, build: impl Fn(&mut RunBuilder, bool)) -> [Case; 2] {
    let both = [violates(check, rule, rule, |run| build(run, true)), passes(check, rule, |run| build(run, false))];
    both.map(|case| Case { has_plan: true, ..case })
}

fn with_plan(checks: Checks, has_plan: bool) -> Checks {
    let plan = || Plan::parse(PLAN, &Vocabulary::of::<Store>()).expect("the plan is valid");
    if has_plan { checks.with_plan(&plan()) } else { checks }
}

/// Events that a checker must report by this rule.
pub fn violates(
    check: &'static str,
    rule: &'static str,
    name: &'static str,
    build: impl FnOnce(&mut RunBuilder),
) -> Case {
    Case { rule: Some(rule), ..passes(check, name, build) }
}

/// Events that no checker may report, and that `check` must judge.
pub fn passes(check: &'static str, name: &'static str, build: impl FnOnce(&mut RunBuilder)) -> Case {
    let mut run = RunBuilder::new();
    build(&mut run);
    Case { check, rule: None, name, events: run.events(), has_plan: false }
}

fn cases() -> Vec<Case> {
    let all = [
        availability::cases(),
        raft::cases(),
        region::cases(),
        snapshot::cases(),
        cache::cases(),
        client::cases(),
        format::cases(),
        placement::cases(),
        recovery::cases(),
        process::cases(),
        decisions::cases(),
        durability::cases(),
        peers::cases(),
        deadlines::cases(),
        models::cases(),
        deletions::cases(),
        time_bounds::cases(),
    ];
    all.into_iter().flatten().collect()
}

fn run(mut checks: Checks, events: &[Event]) -> Checks {
    for event in events {
        checks.on(event);
    }
    checks.finish();
    checks
}

fn write(header: &Header, events: &[Event]) -> Vec<u8> {
    let mut file = Vec::new();
    write_header(header, &mut file).expect("writing to memory succeeds");
    for event in events {
        write_event(event, &mut file).expect("writing to memory succeeds");
    }
    file
}

fn read(file: &[u8]) -> (Header, Vec<Event>) {
    let reader = Reader::<Store, _>::new(file).expect("the file has a header");
    let header = reader.header().clone();
    (header, reader.map(|event| event.unwrap_or_else(|error| panic!("{error}"))).collect())
}

#[test]
fn checkers_report_violations() {
    let mut wrong = Vec::new();
    for Case { check, rule, name, events, has_plan } in cases() {
        let Some(rule) = rule else { continue };
        let only = Checks::only(&RunBuilder::header(), &[check]).expect("the table has this checker");
        match run(with_plan(only, has_plan), &events).violations().first() {
            None => wrong.push(format!("{check} does not report: {name}")),
            Some(found) if !found.fingerprint().starts_with(&format!("{check}/{rule}")) => {
                wrong.push(format!("{check} does not report {rule}: {name}: {found}"));
            }
            Some(_) => {}
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn checkers_accept_legal_events() {
    let mut wrong = Vec::new();
    for Case { check, name, events, has_plan, .. } in cases().into_iter().filter(|case| case.rule.is_none()) {
        let checks = run(with_plan(Checks::all(&RunBuilder::header()), has_plan), &events);
        wrong.extend(checks.violations().iter().map(|violation| format!("{check}: {name}: {violation}")));
        if checks.tallies().iter().any(|tally| tally.check == check && tally.reached == 0) {
            wrong.push(format!("{check} judges nothing: {name}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_checker_has_a_violation_and_legal_events() {
    let mut kinds: BTreeMap<&str, BTreeSet<bool>> = BTreeMap::new();
    for case in cases() {
        kinds.entry(case.check).or_default().insert(case.rule.is_some());
    }
    let both = BTreeSet::from([false, true]);
    for spec in check::TABLE {
        assert_eq!(kinds.get(spec.name), Some(&both), "{} needs events to report and events to accept", spec.name);
    }
}

#[test]
fn files_keep_every_event() {
    for case in cases() {
        let (_, events) = read(&write(&RunBuilder::header(), &case.events));
        assert!(events == case.events, "{}: {}: a file changes the events", case.check, case.name);
    }
}

#[test]
fn example_files_stay_readable() {
    let example = |name: &str| {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/event_files").join(name);
        let file = std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let (header, events) = read(&file);
        let written = String::from_utf8(write(&header, &events)).expect("event files are text");
        for (line, (old, new)) in (1..).zip(String::from_utf8_lossy(&file).lines().zip(written.lines())) {
            assert_eq!(old, new, "{name}, line {line}: the format has changed, so it needs a new version");
        }
        (header, events)
    };
    example("every-kind-of-event.jsonl");
    let (header, events) = example("two-leaders.jsonl");
    let checks = run(Checks::all(&header), &events);
    let fingerprints: Vec<String> = checks.violations().iter().map(|violation| violation.fingerprint()).collect();
    assert_eq!(fingerprints, ["election-safety/two-leaders"]);
}
