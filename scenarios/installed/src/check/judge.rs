//! Gives the events of a run to the checker of its workload, which is the one that judges files.
//!
//! The checker of a run has one judge, which reports. The run has another, to know when its final reads are complete.

use std::collections::BTreeMap;

use histories::{
    Value,
    history::Phase,
    workload::{Anomaly, Checker, Entry, Kind, Promise, Report},
};

use crate::{
    facts::{Answer, Operation},
    spec::workloads::{self, Function},
};

/// The judge of a workload.
pub struct Judge {
    has_tokens: bool,
    /// `None` after the end of the history.
    checker: Option<Checker>,
    /// The function of each open operation, by its worker.
    open: BTreeMap<u64, Function>,
    /// The number of the last reads that have shown what a loss must keep.
    kept: Option<u64>,
    /// Whether the last event was a loss.
    has_lost: bool,
    judged: u64,
}

impl Judge {
    pub fn new(kind: Kind, table: &workloads::Promise) -> Self {
        let mut promise = Promise::default();
        promise.level = table.isolation;
        promise.are_reads_fresh = table.is_linearizable;
        (promise.delivers_once, promise.has_acknowledgements) = (table.is_once, table.has_acknowledgements);
        (promise.allows_negative, promise.allows_lag) = (table.allows_negative, table.allows_lag);
        promise.lease_ns = i64::try_from(table.ttl_ns).unwrap_or(i64::MAX);
        let (checker, has_tokens) = (Some(Checker::new(kind, &promise)), table.has_tokens);
        Self { has_tokens, checker, open: BTreeMap::new(), kept: None, has_lost: false, judged: 0 }
    }

    /// Takes the event with this number. Returns the first anomaly so far.
    pub fn on(&mut self, seq: u64, time_ns: u64, operation: &Operation) -> Result<Option<&Anomaly>, String> {
        let parse = |json: &str| serde_json::from_str::<Value>(json).map_err(|error| error.to_string());
        let Some(checker) = &mut self.checker else { return Ok(None) };
        let entry = match operation {
            Operation::Calls { worker, function, value, copy, kept, .. } => {
                self.has_lost = false;
                self.open.insert(*worker, *function);
                let mut entry = Entry::new(process(*worker), Phase::Invoke, function.as_str(), parse(value)?);
                if kept.is_some() {
                    if std::mem::replace(&mut self.kept, *kept) != *kept {
                        checker.forget_kept();
                    }
                    entry = entry.kept();
                }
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
        checker.push(entry.at(time_ns.cast_signed()), seq).map_err(without_line)?;
        Ok(checker.anomalies().first())
    }

    /// Excuses the loss of all writes but those that the reads with this number have shown. Returns the first anomaly.
    pub fn allow_loss(&mut self, kept: Option<u64>) -> Result<Option<&Anomaly>, String> {
        let Some(checker) = &mut self.checker else { return Ok(None) };
        // A procedure may lose one machine after the other, and must keep the same data each time.
        let is_repeated = std::mem::replace(&mut self.has_lost, true) && kept.is_some() && kept == self.kept;
        if !is_repeated {
            if kept.is_none() || kept != self.kept {
                checker.forget_kept();
            }
            checker.allow_loss().map_err(without_line)?;
        }
        Ok(checker.anomalies().first())
    }

    /// Judges the whole history.
    pub fn conclude(&mut self) -> Result<Report, String> {
        let report = self.checker.take().ok_or("the history has ended before")?.finish().map_err(without_line)?;
        self.judged = report.judged;
        Ok(report)
    }

    /// Whether the final reads so far lack something that was confirmed.
    pub fn lacks_something(&self) -> bool {
        self.checker.as_ref().is_some_and(Checker::lacks_something)
    }

    /// The number of results that were judged.
    pub fn judged(&self) -> u64 {
        self.checker.as_ref().map_or(self.judged, Checker::judged)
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
