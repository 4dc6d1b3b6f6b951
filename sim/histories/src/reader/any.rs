//! Reads a history of any kind, and detects the kind from its operations.
//!
//! Register and transaction histories can be very long, so their events are streamed as soon as one reveals the kind.
//! Other histories are read to the end first, because it takes all reads together to tell a set from a counter.

use std::{collections::BTreeSet, io::BufRead};

use super::{ReadError, Recorded, Registers, scan};
use crate::{
    event::{Entry, EventError, Function, Phase},
    explain::LOCKED,
    value::Value,
    workload::{Checker, Kind, Level, Promise, Report},
};

/// A history of some kind.
#[derive(Debug)]
pub struct Any {
    /// The lines that are not part of it. For registers and for a mutex also the operations, for [`crate::judge`].
    pub recorded: Recorded,
    /// Whether it is that of a mutex. A mutex is a register that `acquire` and `release` compare and set.
    pub is_mutex: bool,
    /// The kind and the verdict of any other history.
    pub judged: Option<(Kind, Report)>,
}

/// The names of operations of Jepsen's other workloads, and these workloads.
const OTHERS: [(&[&str], &str); 5] = [
    (&["send", "poll", "subscribe", "assign"], "kafka"),
    (&["generate"], "unique-ids"),
    (&["broadcast"], "broadcast"),
    (&["insert"], "adya or monotonic"),
    (&["read-init"], "causal"),
];

enum Reading {
    /// The events so far, with their lines.
    Waiting(Vec<(Entry, u64)>),
    Registers(Registers),
    Mutex(Registers),
    Transactions(Checker),
}

/// Reads a history. One of a workload is also judged.
///
/// Jepsen's checker of counters demands fresh reads and that of sets does not. Without `level`, this function does
/// the same. With the level of real time, both need them; with a weaker one, neither does.
///
/// Each read with `:final? true` must have all that was confirmed before it. As in Maelstrom, the other reads of such a
/// history may be stale, unless `level` is that of real time. Without `level`, the report says whether one was.
pub fn read_any(from: impl BufRead, promise: &Promise, level: Option<Level>) -> Result<Any, ReadError> {
    let mut promise = Promise { level: level.unwrap_or_default(), ..promise.clone() };
    let mut reading = Reading::Waiting(Vec::new());
    let mut marks = 0;
    let mut recorded = scan(from, |mut entry, line| {
        // Each final read counts as that of another copy, so that no later one replaces it.
        if let Some(copy) = &mut entry.copy {
            marks += 1;
            *copy = Value::Integer(marks);
        }
        reading.take(entry, line, &promise)
    })?;
    let is_mutex = matches!(reading, Reading::Mutex(_));
    let judged = match reading {
        Reading::Registers(registers) | Reading::Mutex(registers) => {
            recorded.history = registers.finish()?;
            None
        }
        Reading::Transactions(checker) => Some((Kind::Transactions, checker.finish()?)),
        Reading::Waiting(mut entries) => match recognise(&mut entries) {
            Some(kind) => {
                demand_values(&entries)?;
                let has_marks = entries.iter().any(|(entry, _)| entry.copy.is_some() && is_read(entry));
                promise.are_reads_fresh =
                    level.map_or(kind == Kind::Counter && !has_marks, |level| level == Level::StrictSerializable);
                promise.has_acknowledgements = entries.iter().any(|(entry, _)| entry.name() == "acknowledge");
                let check = |promise: &Promise| {
                    let mut checker = Checker::new(kind, promise);
                    for (entry, line) in entries.iter().cloned() {
                        // Without marks, the last reads count. Jepsen does not expect that of a bank to be fresh.
                        let entry =
                            if has_marks || kind == Kind::Bank { entry } else { entry.final_read_of(Value::Nil) };
                        checker.push(as_empty_take(entry), line)?;
                    }
                    checker.finish()
                };
                let mut report = check(&promise)?;
                let is_unstated =
                    level.is_none() && !promise.are_reads_fresh && matches!(kind, Kind::Set | Kind::Counter);
                if is_unstated && report.anomalies.is_empty() {
                    promise.are_reads_fresh = true;
                    report.has_stale_reads = !check(&promise)?.anomalies.is_empty();
                }
                Some((kind, report))
            }
            None => {
                let mut registers = Registers::default();
                entries.into_iter().try_for_each(|(entry, line)| registers.take(entry, line))?;
                recorded.history = registers.finish()?;
                None
            }
        },
    };
    Ok(Any { recorded, is_mutex, judged })
}

impl Reading {
    fn take(&mut self, entry: Entry, line: u64, promise: &Promise) -> Result<(), ReadError> {
        let earlier = match self {
            Reading::Registers(registers) => return registers.take(entry, line),
            Reading::Mutex(registers) => return registers.take(as_register(entry, line)?, line),
            Reading::Transactions(checker) => return checker.push(entry, line),
            Reading::Waiting(earlier) => earlier,
        };
        let name = entry.name();
        let reading = match name {
            _ if name == "txn" || entry.has_steps() => Reading::Transactions(Checker::new(Kind::Transactions, promise)),
            "acquire" | "release" => Reading::Mutex(Registers::default()),
            "read" | "add" | "transfer" | "enqueue" | "dequeue" | "drain" | "acknowledge" => {
                earlier.push((entry, line));
                return Ok(());
            }
            _ if earlier.last().is_some_and(|(last, _)| last.name() != "read") => {
                // The checker of the kind names the operations that it knows.
                earlier.push((entry, line));
                return Ok(());
            }
            "" if entry.value == Some(Value::List(Vec::new())) => {
                Reading::Transactions(Checker::new(Kind::Transactions, promise))
            }
            _ => match (entry.function.as_ref(), OTHERS.iter().find(|(names, _)| names.contains(&name))) {
                (_, Some((_, workload))) => return Err(ReadError::event(line, EventError::Workload(workload))),
                (Some(function), None) if Function::named(function).is_none() => {
                    return Err(ReadError::event(line, EventError::Unknown(function.clone())));
                }
                _ => Reading::Registers(Registers::default()),
            },
        };
        let earlier = std::mem::take(earlier);
        *self = reading;
        earlier.into_iter().chain([(entry, line)]).try_for_each(|(entry, line)| self.take(entry, line, promise))
    }
}

/// The kind of a whole history, unless it only reads registers.
fn recognise(entries: &mut [(Entry, u64)]) -> Option<Kind> {
    let first = entries.iter().map(|(entry, _)| entry.name()).find(|name| *name != "read");
    match first {
        Some("transfer") => return Some(Kind::Bank),
        Some("add") => take_keys(entries),
        Some(_) => return Some(Kind::Queue),
        None => {
            let is_balances = |value: &Value| matches!(value, Value::Map(all) if all.iter().all(|(_, it)| matches!(it, Value::Integer(_))));
            return results(entries).next().is_some_and(is_balances).then_some(Kind::Bank);
        }
    }
    let is_counter = results(entries).next().map_or_else(
        || {
            let mut seen = BTreeSet::new();
            let adds =
                entries.iter().map(|(entry, _)| entry).filter(|it| it.phase == Phase::Invoke && it.name() == "add");
            adds.into_iter()
                .any(|add| matches!(add.value, Some(Value::Integer(_))) && !seen.insert((&add.key, &add.value)))
        },
        |result| matches!(result, Value::Integer(_)),
    );
    Some(if is_counter { Kind::Counter } else { Kind::Set })
}

/// The results of reads, other than `nil`.
fn results(entries: &[(Entry, u64)]) -> impl Iterator<Item = &Value> {
    let reads = entries.iter().filter(|(entry, _)| entry.phase == Phase::Ok && entry.name() == "read");
    reads.filter_map(|(entry, _)| entry.value.as_ref()).filter(|value| **value != Value::Nil)
}

/// Takes the keys out of the values if all are `[key value]`, as those of Jepsen's `independent`.
fn take_keys(entries: &mut [(Entry, u64)]) {
    let is_pair =
        |entry: &Entry| entry.key.is_none() && matches!(&entry.value, Some(Value::List(pair)) if pair.len() == 2);
    let telling = || entries.iter().map(|(entry, _)| entry).filter(|it| matches!(it.phase, Phase::Invoke | Phase::Ok));
    if telling().all(is_pair) {
        for (entry, _) in entries.iter_mut().filter(|(entry, _)| is_pair(entry)) {
            if let Some(Value::List(mut pair)) = entry.value.take() {
                (entry.value, entry.key) = (pair.pop(), pair.pop());
            }
        }
    }
}

fn is_read(entry: &Entry) -> bool {
    matches!(entry.name(), "read" | "dequeue" | "take" | "drain")
}

/// Notices values that stand in a field of another name. They would all count as `nil`.
fn demand_values(entries: &[(Entry, u64)]) -> Result<(), ReadError> {
    let is_write = |entry: &Entry| entry.phase == Phase::Invoke && matches!(entry.name(), "add" | "enqueue" | "put");
    if let Some((_, line)) = entries.iter().find(|(entry, _)| is_write(entry) && entry.value.is_none()) {
        let problem = "the operation has no `value`; write what it adds".to_owned();
        return Err(ReadError::event(*line, EventError::Malformed(problem)));
    }
    let mut answers = entries.iter().filter(|(entry, _)| entry.phase == Phase::Ok && is_read(entry));
    match answers.clone().next() {
        Some((_, line)) if answers.all(|(entry, _)| entry.value.is_none()) => {
            let problem = "no answer to a read has a `value`; add what each one returns, or `null` for nothing";
            Err(ReadError::event(*line, EventError::Malformed(problem.to_owned())))
        }
        _ => Ok(()),
    }
}

/// Jepsen lets a take from an empty queue fail.
fn as_empty_take(entry: Entry) -> Entry {
    let is_empty = entry.phase == Phase::Fail && entry.name() == "dequeue";
    if is_empty { Entry { phase: Phase::Ok, value: None, ..entry } } else { entry }
}

fn as_register(entry: Entry, line: u64) -> Result<Entry, ReadError> {
    let mut change = vec![Value::Nil, Value::Name(LOCKED.into())];
    match entry.name() {
        "acquire" => {}
        "release" => change.reverse(),
        other => {
            let other = other.escape_debug();
            let problem = format!(
                "the history seems to be that of a mutex, where `{other}` cannot be checked; known are acquire, release"
            );
            return Err(ReadError::event(line, EventError::Malformed(problem)));
        }
    }
    let problem = match (entry.phase, &entry.value) {
        (Phase::Ok, Some(Value::Bool(false))) => {
            Some("the answer is `false`; use the type `fail` if the operation had no effect")
        }
        (Phase::Invoke, Some(Value::List(pair))) if entry.key.is_none() && matches!(pair[..], [_, Value::Nil]) => {
            Some("the value seems to name one of several mutexes; move the name to the field `key`")
        }
        _ => None,
    };
    if let Some(problem) = problem {
        return Err(ReadError::event(line, EventError::Malformed(problem.to_owned())));
    }
    Ok(Entry { function: Some(Value::Name("cas".into())), value: Some(Value::List(change)), ..entry })
}
