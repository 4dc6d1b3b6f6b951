//! Gives the events of a run to the checker of its workload in the crate `histories`, which also checks history files.
//!
//! A run has two instances of `Judge`. That of the checker reports violations. The run uses the other one to know when
//! its final reads are complete.

use std::collections::BTreeMap;

use histories::{
    Value,
    history::Phase,
    reader::ReadError,
    workload::{Anomaly, Checker, Entry, Kind, Promise, Report},
};

use crate::{
    facts::{Answer, Operation},
    spec::workloads::{self, Function},
};

/// Checks the history of a workload other than keys, one event at a time.
pub struct Judge {
    has_tokens: bool,
    /// The checker of the crate `histories`. `None` after the end of the history.
    checker: Option<Checker>,
    /// The open operation of each worker: its function, and the number of its group of reads if it shows what a loss of
    /// writes must keep.
    open: BTreeMap<u64, (Function, Option<u64>)>,
    /// The groups of reads that show what a loss of writes must keep, by number. Each event has its sequence number.
    /// Several losses may have to keep the same group.
    kept: BTreeMap<u64, Vec<(Entry, u64)>>,
    /// The number of the group of reads whose results the checker would keep if a loss came now.
    current: Option<u64>,
    time_ns: i64,
    judged: u64,
}

/// An event that does not fit into the history.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// The line of the error is the number of an event, which would only confuse.
    #[error("{}", match .0 { ReadError::Line { cause, .. } => cause.to_string(), other => other.to_string() })]
    Refused(ReadError),
    #[error("the history has ended before")]
    Ended,
}

impl Judge {
    pub fn new(kind: Kind, table: &workloads::Promise) -> Self {
        let mut promise = Promise::default();
        promise.level = table.isolation;
        promise.are_reads_fresh = table.is_linearizable;
        (promise.delivers_once, promise.has_acknowledgements) = (table.is_once, table.has_acknowledgements);
        (promise.allows_negative, promise.allows_lag) = (table.allows_negative, table.allows_lag);
        promise.lease_ns = i64::try_from(table.ttl_ns).unwrap_or(i64::MAX);
        let checker = Some(Checker::new(kind, &promise));
        let has_tokens = table.has_tokens;
        Self { has_tokens, checker, open: BTreeMap::new(), kept: BTreeMap::new(), current: None, time_ns: 0, judged: 0 }
    }

    /// Takes the event with the sequence number `seq`. Returns the first anomaly so far.
    pub fn on(&mut self, seq: u64, time_ns: u64, operation: &Operation) -> Result<Option<&Anomaly>, HistoryError> {
        let parse = |json: &str| serde_json::from_str::<Value>(json);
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
        checker.push(entry.at(self.time_ns), seq).map_err(HistoryError::Refused)?;
        Ok(checker.anomalies().first())
    }

    /// Excuses the loss of all writes except those that the groups of reads in `kept` have shown. Returns the first
    /// anomaly.
    pub fn allow_loss(&mut self, kept: &[u64]) -> Result<Option<&Anomaly>, HistoryError> {
        let Some(checker) = &mut self.checker else { return Ok(None) };
        let current = self.current.take().filter(|number| kept.contains(number));
        if current.is_none() {
            checker.forget_kept();
        }
        // A read that shows what a loss must keep may be stale, so it may stand later in the history.
        for (entry, seq) in
            kept.iter().filter(|number| Some(**number) != current).filter_map(|it| self.kept.get(it)).flatten()
        {
            checker.push(entry.clone().at(self.time_ns), *seq).map_err(HistoryError::Refused)?;
        }
        checker.allow_loss().map_err(HistoryError::Refused)?;
        Ok(checker.anomalies().first())
    }

    /// Checks the whole history.
    pub fn conclude(&mut self) -> Result<Report, HistoryError> {
        let report = self.checker.take().ok_or(HistoryError::Ended)?.finish().map_err(HistoryError::Refused)?;
        self.judged = report.judged;
        Ok(report)
    }

    /// Whether the final reads so far lack something that was acknowledged.
    pub fn lacks_something(&self) -> bool {
        self.checker.as_ref().is_some_and(Checker::lacks_something)
    }

    /// The number of results that were checked.
    pub fn judged(&self) -> u64 {
        self.checker.as_ref().map_or(self.judged, Checker::judged)
    }
}

fn process(worker: u64) -> Value {
    Value::Integer(worker.cast_signed())
}
