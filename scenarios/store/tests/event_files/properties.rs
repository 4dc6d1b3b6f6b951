//! Compares two parts of the checkers with simple but slow models.
//!
//! The first test compares the checker `linearizable` with a search over all orders of the
//! operations. The second one compares the reference data with a map that keeps every version of
//! every key.

use std::collections::BTreeMap;

use bytes::Bytes;
use node::{
    fact::Digest,
    region::Epoch,
    wire::command::{Body as CommandBody, Collect, Command, Mutation, Split, SplitChild, Write},
};
use proptest::prelude::*;
use prost::Message;
use scenarios::{
    check::{Checks, reference::Reference},
    event::{Body, ClientEvent, Edit, Event, Header, OpOutcome, Request, SeenVersion},
};

/// An operation on the only key. A write uses its timestamp as its value, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Op {
    Write {
        timestamp: u64,
        deletes: bool,
        expect: Option<u64>,
        outcome: WriteOutcome,
    },
    Read {
        /// 0 if the read finds nothing.
        timestamp: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteOutcome {
    Done,
    Failed,
    Unknown,
}

/// An operation, with the positions of its beginning and its end.
#[derive(Clone, Copy, Debug)]
struct Timed {
    op: Op,
    begin: u64,
    end: u64,
}

/// Whether an order of the operations explains the history. Each operation takes effect at one
/// moment between its beginning and its end, and writes take effect in the order of their
/// timestamps. Garbage collection may remove a tombstone at any time.
fn is_linearizable(history: &[Timed]) -> bool {
    fn search(history: &[Timed], done: u32, newest: u64, value: bool) -> bool {
        let open = |n: usize| done & (1 << n) == 0;
        let must_happen = |timed: &Timed| {
            !matches!(timed.op, Op::Write { outcome: WriteOutcome::Failed | WriteOutcome::Unknown, .. })
        };
        if (0..history.len()).all(|n| !open(n) || !must_happen(&history[n])) {
            return true;
        }
        // An operation that begins after the first end among the open operations cannot be next.
        let first_end =
            (0..history.len()).filter(|&n| open(n) && must_happen(&history[n])).map(|n| history[n].end).min();
        (0..history.len()).filter(|&n| open(n)).any(|n| {
            let timed = &history[n];
            if first_end.is_some_and(|first_end| timed.begin > first_end) {
                return false;
            }
            match timed.op {
                Op::Write { outcome: WriteOutcome::Failed, .. } => false,
                Op::Write { timestamp, deletes, expect, .. } => {
                    let current = if value { newest } else { 0 };
                    timestamp > newest
                        && expect.is_none_or(|expect| expect == current)
                        && search(history, done | 1 << n, timestamp, !deletes)
                }
                Op::Read { timestamp } => {
                    let fits = if timestamp == 0 { !value } else { timestamp == newest };
                    fits && search(history, done | 1 << n, newest, value)
                }
            }
        })
    }
    search(history, 0, 0, false)
}

/// Whether the checker accepts the history.
fn checker_accepts(history: &[Timed]) -> bool {
    let mut steps: BTreeMap<u64, Vec<ClientEvent>> = BTreeMap::new();
    let key = Bytes::from_static(b"k");
    let deleted = |timestamp: u64| {
        history.iter().any(|timed| matches!(timed.op, Op::Write { timestamp: s, deletes: true, .. } if s == timestamp))
    };
    for (n, timed) in history.iter().enumerate() {
        let (client, op) = (n as u32, n as u64);
        let begin = steps.entry(timed.begin).or_default();
        match timed.op {
            Op::Read { .. } => {
                begin.push(ClientEvent::Invoked {
                    client,
                    op,
                    ask: Request::Get { key: key.clone(), by: "lease".into() },
                });
            }
            Op::Write { timestamp, deletes, expect, .. } => {
                let edit = Edit { key: key.clone(), value: (!deletes).then_some(timestamp), expect };
                begin.push(ClientEvent::Invoked { client, op, ask: Request::Write { edits: [edit].into() } });
                begin.push(ClientEvent::Stamped { client, op, timestamp });
            }
        }
        let outcome = match timed.op {
            Op::Read { timestamp } => {
                let value = (timestamp != 0 && !deleted(timestamp)).then_some(timestamp);
                OpOutcome::Got(SeenVersion { key: key.clone(), timestamp, value })
            }
            Op::Write { timestamp, outcome: WriteOutcome::Done, .. } => OpOutcome::Written { timestamp },
            Op::Write { outcome: WriteOutcome::Failed, .. } => {
                OpOutcome::Failed { reason: "conflict".into(), found: None }
            }
            Op::Write { outcome: WriteOutcome::Unknown, .. } => OpOutcome::Unknown,
        };
        steps.entry(timed.end).or_default().push(ClientEvent::Returned { client, op, outcome });
    }
    let mut checks =
        Checks::only(&Header::new(vec!["c".into()], ""), &["linearizable"]).expect("the table has this checker");
    for (at, event) in steps.into_values().flatten().enumerate() {
        let seq = at as u64 + 1;
        checks.on(&Event { seq, time_ns: seq, node: 0, incarnation: 0, body: Body::Client(event) });
    }
    checks.finish();
    checks.violations().is_empty()
}

/// Two to six operations that may overlap. Reads return nothing or any timestamp, written or not.
fn histories() -> impl Strategy<Value = Vec<Timed>> {
    let op = (0..5u8, 1..5u64, any::<bool>(), 0..5u64, 0..6u8);
    (proptest::collection::vec(op, 2..7), any::<u64>()).prop_map(|(drawn, order)| {
        let mut history = Vec::new();
        let mut used = Vec::new();
        for (kind, timestamp, deletes, expect, outcome) in drawn {
            let op = if kind < 2 && !used.contains(&timestamp) {
                used.push(timestamp);
                let outcome = match outcome {
                    0 => WriteOutcome::Failed,
                    1 | 2 => WriteOutcome::Unknown,
                    _ => WriteOutcome::Done,
                };
                let expect = (kind == 1 && expect < timestamp).then_some(expect);
                Op::Write { timestamp, deletes, expect, outcome }
            } else {
                Op::Read { timestamp: if kind == 4 { 0 } else { timestamp } }
            };
            history.push(Timed { op, begin: 0, end: 0 });
        }
        // A random order of beginnings and ends.
        let mut order = order;
        let mut ends: Vec<(usize, bool)> = Vec::new();
        let (mut waiting, mut open): (Vec<usize>, Vec<usize>) = ((0..history.len()).collect(), Vec::new());
        while !waiting.is_empty() || !open.is_empty() {
            order = order.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let pick = (order >> 33) as usize;
            if open.is_empty() || (!waiting.is_empty() && pick.is_multiple_of(2)) {
                let n = waiting.remove(0);
                open.push(n);
                ends.push((n, true));
            } else {
                let n = open.remove(pick / 2 % open.len());
                ends.push((n, false));
            }
        }
        for (at, (n, begins)) in ends.into_iter().enumerate() {
            let slot = if begins { &mut history[n].begin } else { &mut history[n].end };
            *slot = at as u64 + 1;
        }
        history
    })
}

proptest! {
    // `ci/jobs/searches` sets the variable PROPTEST_CASES, which replaces this number.
    #![proptest_config(ProptestConfig { cases: 5_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn linearizable_agrees_with_a_search_over_all_orders(history in histories()) {
        compare_with_search(&history)?;
    }

    #[test]
    fn reference_agrees_with_a_plain_model(commands in commands()) {
        compare_with_model(commands)?;
    }
}

/// The checker accepts every linearizable history. It reports all others, unless a deletion has an
/// unknown outcome: the checker judges by time alone whether such a deletion is possible.
fn compare_with_search(history: &[Timed]) -> Result<(), TestCaseError> {
    let is_unknown_deletion =
        |timed: &Timed| matches!(timed.op, Op::Write { deletes: true, outcome: WriteOutcome::Unknown, .. });
    let accepts = checker_accepts(history);
    if is_linearizable(history) {
        prop_assert!(accepts, "the checker reports a linearizable history: {history:#?}");
    } else if !history.iter().any(is_unknown_deletion) {
        prop_assert!(!accepts, "the checker accepts a history that is not linearizable: {history:#?}");
    }
    Ok(())
}

/// A command in the log of a region.
#[derive(Clone, Debug)]
enum ModelCommand {
    Write { version: u64, edits: Vec<ModelEdit>, timestamp: u64 },
    Split { at: u8 },
    Collect { safe_point: u64 },
}

#[derive(Clone, Debug)]
struct ModelEdit {
    key: u8,
    is_value: bool,
    expect: Option<u64>,
}

/// Commands, each with a number that selects its region.
fn commands() -> impl Strategy<Value = Vec<(usize, ModelCommand)>> {
    let edit = (0..16u8, any::<bool>(), proptest::option::of(0..40u64));
    let edit = edit.prop_map(|(key, is_value, expect)| ModelEdit { key, is_value, expect });
    let write = (1..4u64, proptest::collection::vec(edit, 1..4), 1..60u64)
        .prop_map(|(version, edits, timestamp)| ModelCommand::Write { version, edits, timestamp });
    let command = prop_oneof![
        12 => write,
        1 => (1..15u8).prop_map(|at| ModelCommand::Split { at }),
        1 => (1..30u64).prop_map(|safe_point| ModelCommand::Collect { safe_point }),
    ];
    proptest::collection::vec((0..4usize, command), 1..60)
}

struct ModelRegion {
    id: u64,
    start: u8,
    end: u8,
    version: u64,
    safe_point: u64,
    index: u64,
    /// All versions of each key by timestamp: true for a value, false for a tombstone.
    keys: BTreeMap<u8, BTreeMap<u64, bool>>,
}

impl ModelRegion {
    fn write(&mut self, edits: &[ModelEdit], timestamp: u64) {
        let is_refused = |edit: &ModelEdit| {
            let newest = self.keys.get(&edit.key).and_then(|versions| versions.last_key_value());
            let (newest, is_value) = newest.map_or((0, false), |(timestamp, is_value)| (*timestamp, *is_value));
            let current = if is_value { newest } else { 0 };
            newest != timestamp
                && (newest > timestamp
                    || timestamp <= self.safe_point
                    || edit.expect.is_some_and(|expect| expect != current))
        };
        if edits.iter().any(is_refused) {
            return;
        }
        for edit in edits {
            self.keys.entry(edit.key).or_default().entry(timestamp).or_insert(edit.is_value);
        }
    }

    /// The digest and the number of the keys that have a value.
    fn summary(&self) -> (Digest, u64) {
        let newest = self.keys.iter().filter_map(|(key, versions)| Some((*key, versions.last_key_value()?)));
        let values = newest.filter(|(_, (_, is_value))| **is_value);
        values.fold((Digest(0), 0), |(digest, keys), (key, (timestamp, _))| {
            (digest + Digest::of(&[key], *timestamp, &[key, 1]), keys + 1)
        })
    }
}

fn compare_with_model(commands: Vec<(usize, ModelCommand)>) -> Result<(), TestCaseError> {
    let mut reference = Reference::new(true);
    reference.create(1, Epoch { conf_ver: 1, version: 1 });
    let mut regions =
        vec![ModelRegion { id: 1, start: 0, end: 16, version: 1, safe_point: 0, index: 5, keys: BTreeMap::new() }];
    let mut summaries: Vec<(u64, u64, (Digest, u64))> = Vec::new();
    for (number, command) in commands {
        let position = number % regions.len();
        let next_id = regions.len() as u64 + 1;
        let region = &mut regions[position];
        let mut child = None;
        let epoch = Epoch { conf_ver: 1, version: region.version };
        let (epoch, body) = match command {
            ModelCommand::Write { version, mut edits, timestamp } => {
                edits.retain(|edit| (region.start..region.end).contains(&edit.key));
                edits.sort_by_key(|edit| edit.key);
                edits.dedup_by_key(|edit| edit.key);
                if version == region.version {
                    region.write(&edits, timestamp);
                }
                let mutations = edits.iter().map(|edit| Mutation {
                    key: Bytes::copy_from_slice(&[edit.key]),
                    timestamp,
                    value: edit.is_value.then(|| Bytes::copy_from_slice(&[edit.key, 1])),
                    expect: edit.expect,
                });
                (Epoch { conf_ver: 1, version }, CommandBody::Write(Write { mutations: mutations.collect() }))
            }
            ModelCommand::Split { at } if at > region.start && at < region.end => {
                region.version += 1;
                let right = region.keys.split_off(&at);
                let keys = std::mem::replace(&mut region.keys, right);
                let (start, version, safe_point) = (region.start, region.version, region.safe_point);
                region.start = at;
                child = Some(ModelRegion { id: next_id, start, end: at, version, safe_point, index: 5, keys });
                let split_key = Bytes::copy_from_slice(&[at]);
                let children = vec![SplitChild { split_key, region: next_id, peers: vec![] }];
                (epoch, CommandBody::Split(Split { children }))
            }
            ModelCommand::Split { .. } => continue,
            ModelCommand::Collect { safe_point } => {
                region.safe_point = region.safe_point.max(safe_point);
                (epoch, CommandBody::Collect(Collect { safe_point }))
            }
        };
        region.index += 1;
        let command: Bytes = Command { region: region.id, epoch, body: Some(body) }.encode_to_vec().into();
        // Every replica reports the command, and the reference must apply it once.
        for _ in 0..3 {
            reference.apply(region.id, region.index, 6, "normal", &command);
        }
        summaries.push((region.id, region.index, region.summary()));
        if let Some(child) = child {
            summaries.push((child.id, 5, child.summary()));
            regions.push(child);
        }
    }
    for (region, index, (digest, keys)) in summaries {
        let found = reference.at(region, index).expect("the reference keeps recent indexes");
        prop_assert_eq!((found.digest, found.keys), (digest, keys), "region {} at index {}", region, index);
    }
    Ok(())
}
