//! Gives the events of a run to the checker of its workload, which is the one that judges files.
//!
//! The checker of a run has one judge, which reports. The run has another, to know when its final reads are complete.

use std::collections::BTreeMap;

use histories::{
    Value,
    history::Phase,
    workload::{Anomaly, Checker, Entry, Kind, Promise, Report},
};

use super::Function;
use crate::{
    description::workloads,
    facts::{Answer, Operation},
};

/// The judge of a workload.
pub struct Judge {
    kind: Kind,
    promise: Promise,
    has_tokens: bool,
    checker: Checker,
    /// The function of each open operation, by its worker.
    open: BTreeMap<u64, Function>,
    /// The writes so far, each with its event.
    writes: Vec<(u64, Function, Value)>,
    /// The number of results that earlier checkers have judged.
    judged: u64,
}

impl Judge {
    pub fn new(kind: Kind, table: &workloads::Promise) -> Self {
        let mut promise = Promise::default();
        promise.level = table.isolation.parse().unwrap_or_default();
        promise.are_reads_fresh = table.is_linearizable;
        (promise.delivers_once, promise.has_acknowledgements) = (table.is_once, table.has_acknowledgements);
        (promise.allows_negative, promise.allows_lag) = (table.allows_negative, table.allows_lag);
        promise.lease_ns = i64::try_from(table.ttl_ns).unwrap_or(i64::MAX);
        let (checker, has_tokens) = (Checker::new(kind, &promise), table.has_tokens);
        Self { kind, promise, has_tokens, checker, open: BTreeMap::new(), writes: Vec::new(), judged: 0 }
    }

    /// Takes the event with this number. Returns the first anomaly so far.
    pub fn on(&mut self, seq: u64, time_ns: u64, operation: &Operation) -> Result<Option<&Anomaly>, String> {
        let parse = |json: &str| serde_json::from_str::<Value>(json).map_err(|error| error.to_string());
        let entry = match operation {
            Operation::Calls { worker, function, value, copy, .. } => {
                let value = parse(value)?;
                self.open.insert(*worker, *function);
                if *function == Function::of(self.kind)[0] {
                    self.writes.push((seq, *function, value.clone()));
                }
                let entry = Entry::new(process(*worker), Phase::Invoke, function.as_str(), value);
                copy.iter().fold(entry, |entry, copy| entry.final_read_of(Value::Text(copy[..].into())))
            }
            Operation::Returns { worker, answer, value, .. } => {
                let Some(function) = self.open.remove(worker) else { return Ok(None) };
                let value = match parse(value)? {
                    Value::Integer(_) if function == Function::Acquire && !self.has_tokens => Value::Bool(true),
                    value => value,
                };
                let phase = match answer {
                    Answer::Ok => Phase::Ok,
                    Answer::Fail => Phase::Fail,
                    Answer::Info => Phase::Info,
                };
                Entry::new(process(*worker), phase, function.as_str(), value)
            }
            _ => return Ok(None),
        };
        self.checker.push(entry.at(time_ns.cast_signed()), seq).map_err(without_line)?;
        Ok(self.checker.anomalies().first())
    }

    /// Judges the history so far, and begins another one. In that, each earlier write may or may not have happened,
    /// as after a procedure that may lose writes.
    pub fn conclude(&mut self) -> Result<Report, String> {
        let ended = std::mem::replace(&mut self.checker, Checker::new(self.kind, &self.promise));
        let report = ended.finish().map_err(without_line)?;
        self.judged += report.judged;
        self.open.clear();
        for (seq, function, value) in &self.writes {
            for phase in [Phase::Invoke, Phase::Info] {
                let entry = Entry::new(Value::Nil, phase, function.as_str(), value.clone());
                self.checker.push(entry, *seq).map_err(without_line)?;
            }
        }
        Ok(report)
    }

    /// Whether the final reads so far lack something that was confirmed.
    pub fn lacks_something(&self) -> bool {
        self.checker.lacks_something()
    }

    /// The number of results that were judged.
    pub fn judged(&self) -> u64 {
        self.judged + self.checker.judged()
    }
}

fn process(worker: u64) -> Value {
    Value::Integer(worker.cast_signed())
}

/// The lines of this history are the numbers of events, which say nothing to the user.
fn without_line(error: histories::reader::ReadError) -> String {
    let text = error.to_string();
    text.split_once(": ").map_or(&text[..], |(_, rest)| rest).to_owned()
}
