//! Compares the verdicts on small random transaction histories with an exhaustive search through all orders.

use std::collections::BTreeMap;

use histories::{
    Value,
    history::Phase,
    workload::{Checker, Entry, Kind, Level, Promise, Report},
};
use proptest::{
    prelude::Rng as _,
    test_runner::{RngAlgorithm, TestRng},
};

const HISTORIES: usize = 10_000;
const KEYS: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    Read(usize, Vec<i64>),
    Write(usize, i64),
}

#[derive(Clone, Debug)]
struct Transaction {
    process: usize,
    steps: Vec<Step>,
    phase: Phase,
    began: usize,
    ended: usize,
}

#[derive(Debug)]
struct History {
    has_lists: bool,
    transactions: Vec<Transaction>,
}

type State = [Vec<i64>; KEYS];

impl History {
    /// Runs transactions in a random order. Some read an old state, and a few reads are damaged.
    fn random(random: &mut TestRng, has_lists: bool) -> Self {
        let mut below = |limit: usize| random.next_u32() as usize % limit;
        let mut history = History { has_lists, transactions: Vec::new() };
        let (mut states, mut values, mut free) = (vec![State::default()], 0, [0; 4]);
        for number in 0..2 + below(4) {
            let process = below(free.len());
            let began = free[process].max(number * below(4)) + 1;
            free[process] = began + 1 + below(8);
            let phase = [Phase::Fail, Phase::Info].get(below(12)).copied().unwrap_or(Phase::Ok);
            let mut state = states[states.len() - 1].clone();
            let mut seen = states[states.len().saturating_sub(1 + below(2) * below(3))..][0].clone();
            let mut steps = Vec::new();
            for key in (0..1 + below(4)).map(|_| below(KEYS)).collect::<Vec<_>>() {
                if below(2) == 0 {
                    values += 1;
                    [&mut state, &mut seen].into_iter().for_each(|state| history.write(state, key, values));
                    steps.push(Step::Write(key, values));
                    continue;
                }
                let mut found = seen[key].clone();
                match below(60) {
                    0 => found.reverse(),
                    1 => drop(found.pop()),
                    2 => found = vec![1 + below(6) as i64],
                    3 if has_lists => found.push(1 + below(6) as i64),
                    4..10 => found = state[key].clone(),
                    _ => {}
                }
                steps.push(Step::Read(key, found));
            }
            states.extend((phase == Phase::Ok || below(3) == 0).then_some(state));
            // No two events have the same time.
            let (began, ended) = (8 * began + number, 8 * free[process] + number);
            history.transactions.push(Transaction { process, steps, phase, began, ended });
        }
        if below(2) == 0 {
            let steps = states[states.len() - 1].iter().cloned().enumerate().map(|(key, all)| Step::Read(key, all));
            let (phase, steps) = (Phase::Ok, steps.collect());
            history.transactions.push(Transaction { process: 9, steps, phase, began: 1000, ended: 1001 });
        }
        history
    }

    fn write(&self, state: &mut State, key: usize, value: i64) {
        state[key].retain(|_| self.has_lists);
        state[key].push(value);
    }

    fn judged(&self, level: Level) -> Report {
        let step = |step: &Step| {
            let (function, key, value) = match step {
                Step::Write(key, value) => (if self.has_lists { "append" } else { "w" }, key, Value::Integer(*value)),
                Step::Read(key, all) if self.has_lists => {
                    ("r", key, Value::List(all.iter().copied().map(Value::Integer).collect()))
                }
                Step::Read(key, one) => ("r", key, one.first().copied().map_or(Value::Nil, Value::Integer)),
            };
            Value::List(vec![Value::Name(function.into()), Value::Integer(*key as i64), value])
        };
        let mut events = BTreeMap::new();
        for it in &self.transactions {
            let (process, steps) =
                (Value::Integer(it.process as i64), Value::List(it.steps.iter().map(step).collect()));
            events.insert(it.began, Entry::new(process.clone(), Phase::Invoke, "txn", steps.clone()));
            events.insert(it.ended, Entry::new(process, it.phase, "txn", steps));
        }
        let promise = Promise { level, ..Promise::default() };
        let mut checker = Checker::new(Kind::Transactions, &promise);
        events.into_iter().try_for_each(|(line, entry)| checker.push(entry, line as u64)).expect("the events fit");
        checker.finish().expect("the events fit")
    }

    /// Whether the commits so far, with the state after each one, lead to a valid order of all confirmed ones.
    fn has_order(&self, level: Level, order: &mut Vec<usize>, states: &mut Vec<State>) -> bool {
        let all = &self.transactions;
        if (0..all.len()).all(|id| all[id].phase != Phase::Ok || order.contains(&id)) {
            return true;
        }
        (0..all.len()).any(|id| {
            if all[id].phase == Phase::Fail || order.contains(&id) || !self.can_commit(level, &all[id], order, states) {
                return false;
            }
            let mut state = states[order.len()].clone();
            writes(&all[id]).for_each(|(key, value)| self.write(&mut state, key, value));
            order.push(id);
            states.push(state);
            let has_order = self.has_order(level, order, states);
            order.pop();
            states.pop();
            has_order
        })
    }

    fn can_commit(&self, level: Level, it: &Transaction, order: &[usize], states: &[State]) -> bool {
        use Level::*;
        let all = &self.transactions;
        let must_see = |other: &Transaction| {
            let is_earlier = other.phase == Phase::Ok && other.ended < it.began;
            match level {
                StrictSerializable | StrongSnapshotIsolation => is_earlier,
                StrongSessionSerializable | StrongSessionSnapshotIsolation => is_earlier && other.process == it.process,
                _ => false,
            }
        };
        let read_fits = |position: usize, mut state: State| {
            let Step::Read(key, found) = &it.steps[position] else { return true };
            let earlier = Transaction { steps: it.steps[..position].to_vec(), ..it.clone() };
            writes(&earlier).for_each(|(key, value)| self.write(&mut state, key, value));
            it.phase != Phase::Ok || state[*key] == *found
        };
        let snapshot_fits = |size: usize| {
            let conflicts = |other: &usize| writes(&all[*other]).any(|(key, _)| writes(it).any(|(own, _)| own == key));
            (0..all.len()).all(|other| !must_see(&all[other]) || order[..size].contains(&other))
                && !order[size..].iter().any(conflicts)
                && (0..it.steps.len()).all(|position| read_fits(position, states[size].clone()))
        };
        match level {
            ReadCommitted => (0..it.steps.len()).all(|position| {
                // A write locks its key, so the reads after it have the last state.
                let is_locked =
                    |key| it.steps[..position].iter().any(|step| matches!(step, Step::Write(own, _) if own == key));
                let first =
                    if matches!(&it.steps[position], Step::Read(key, _) if is_locked(key)) { order.len() } else { 0 };
                states[first..].iter().any(|state| read_fits(position, state.clone()))
            }),
            SnapshotIsolation | StrongSessionSnapshotIsolation | StrongSnapshotIsolation => {
                (0..=order.len()).any(snapshot_fits)
            }
            _ => snapshot_fits(order.len()),
        }
    }

    /// Whether reads show the order of all writes.
    fn shows_all_writes(&self) -> bool {
        let confirmed = || self.transactions.iter().filter(|it| it.phase == Phase::Ok).flat_map(|it| &it.steps);
        let is_read = |(key, value)| {
            confirmed().any(|step| matches!(step, Step::Read(read, all) if *read == key && all.contains(&value)))
        };
        self.transactions.iter().filter(|it| it.phase != Phase::Fail).flat_map(writes).all(is_read)
    }
}

fn writes(transaction: &Transaction) -> impl Iterator<Item = (usize, i64)> {
    transaction
        .steps
        .iter()
        .filter_map(|step| if let Step::Write(key, value) = step { Some((*key, *value)) } else { None })
}

/// Demands that no valid history gets an anomaly, and that each invalid one gets one if `is_complete`.
/// Returns how often each anomaly was found, and how many verdicts were `valid` and `missed`.
fn compare(has_lists: bool, is_complete: fn(&History, Level) -> bool) -> BTreeMap<&'static str, usize> {
    let mut random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut counts = BTreeMap::new();
    for history in (0..HISTORIES).map(|_| History::random(&mut random, has_lists)) {
        for (_, level) in &Level::ALL[1..] {
            let is_valid = history.has_order(*level, &mut Vec::new(), &mut vec![State::default()]);
            let anomalies = history.judged(*level).anomalies;
            let agrees = is_valid == anomalies.is_empty();
            assert!(agrees || !is_valid && !is_complete(&history, *level), "{level}: {anomalies:#?}\n{history:?}");
            let verdict = anomalies.is_empty().then_some(if agrees { "valid" } else { "missed" });
            for name in anomalies.iter().map(|anomaly| anomaly.name).chain(verdict) {
                *counts.entry(name).or_default() += 1;
            }
        }
    }
    counts
}

#[test]
fn the_verdicts_on_lists_are_those_of_an_exhaustive_search() {
    let counts = compare(true, |history, level| match level {
        // Adya's read committed does not demand that a transaction sees its own writes.
        Level::ReadCommitted => history.judged(Level::Serializable).anomalies.iter().all(|it| it.name != "internal"),
        // Two appends that no read shows may have no valid order, although neither order is known.
        Level::SnapshotIsolation | Level::StrongSessionSnapshotIsolation | Level::StrongSnapshotIsolation => {
            history.shows_all_writes()
        }
        _ => true,
    });
    let names = "valid unwritten-value duplicate-elements G1a dirty-update G1b future-read incompatible-order torn-appends \
                 internal lost-update G0 G1c G-single-item G2-item G-single-item-process G0-realtime";
    assert!(names.split(' ').all(|name| counts.contains_key(name)), "{counts:#?}");
}

#[test]
fn each_anomaly_of_registers_is_real_and_few_stay_hidden() {
    let counts = compare(false, |_, _| false);
    let invalid = HISTORIES * (Level::ALL.len() - 1) - counts["valid"];
    assert!(counts["missed"] * 10 < invalid && invalid > HISTORIES, "{counts:#?}");
}
