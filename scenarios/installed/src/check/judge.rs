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
    /// The function of each open operation, and the number of its reads if it shows what a loss must keep. By worker.
    open: BTreeMap<u64, (Function, Option<u64>)>,
    /// The events of these reads, each with its own number. Several losses may have to keep the same ones.
    kept: BTreeMap<u64, Vec<(Entry, u64)>>,
    /// The number of the reads that the checker would keep now.
    current: Option<u64>,
    time_ns: i64,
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
        Self { has_tokens, checker, open: BTreeMap::new(), kept: BTreeMap::new(), current: None, time_ns: 0, judged: 0 }
    }

    /// Takes the event with this number. Returns the first anomaly so far.
    pub fn on(&mut self, seq: u64, time_ns: u64, operation: &Operation) -> Result<Option<&Anomaly>, String> {
        let parse = |json: &str| serde_json::from_str::<Value>(json).map_err(|error| error.to_string());
        let Some(checker) = &mut self.checker else { return Ok(None) };
        self.time_ns = time_ns.cast_signed();
        let (entry, kept, copy) = match operation {
            Operation::Calls { worker, function, value, copy, kept, .. } => {
                self.open.insert(*worker, (*function, *kept));
                if kept.is_some() && std::mem::replace(&mut self.current, *kept) != *kept {
                    checker.forget_kept();
                }
                let entry = Entry::new(process(*worker), Phase::Invoke, function.as_str(), parse(value)?);
                (if kept.is_some() { entry.kept() } else { entry }, *kept, copy.as_deref())
            }
            Operation::Returns { worker, answer, value, .. } => {
                let Some((function, kept)) = self.open.remove(worker) else { return Ok(None) };
                let value = match parse(value)? {
                    Value::Integer(_) if function == Function::Acquire && !self.has_tokens => Value::Bool(true),
                    value => value,
                };
                let phase = match answer {
                    Answer::Ok => Phase::Ok,
                    Answer::Fail => Phase::Fail,
                    Answer::Info => Phase::Info,
                };
                (Entry::new(process(*worker), phase, function.as_str(), value), kept, None)
            }
            _ => return Ok(None),
        };
        kept.into_iter().for_each(|number| self.kept.entry(number).or_default().push((entry.clone(), seq)));
        let entry = copy.into_iter().fold(entry, |entry, copy| entry.final_read_of(Value::Text(copy.into())));
        checker.push(entry.at(self.time_ns), seq).map_err(without_line)?;
        Ok(checker.anomalies().first())
    }

    /// Excuses the loss of all writes but those that the reads with these numbers show. Returns the first anomaly.
    pub fn allow_loss(&mut self, kept: &[u64]) -> Result<Option<&Anomaly>, String> {
        let Some(checker) = &mut self.checker else { return Ok(None) };
        let current = self.current.take().filter(|number| kept.contains(number));
        if current.is_none() {
            checker.forget_kept();
        }
        // Such a read may be stale, so it may stand later in the history.
        for (entry, seq) in
            kept.iter().filter(|number| Some(**number) != current).filter_map(|it| self.kept.get(it)).flatten()
        {
            checker.push(entry.clone().at(self.time_ns), *seq).map_err(without_line)?;
        }
        checker.allow_loss().map_err(without_line)?;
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
