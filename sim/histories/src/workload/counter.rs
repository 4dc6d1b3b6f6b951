//! A counter is the sum of all confirmed additions, and of some of those without an answer.
//!
//! Each read has a lower and an upper bound. An addition that is refused later widens them while it is open, so the
//! end of the history judges all reads again without the refused ones.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Draft, End, Findings, Fits, Function, Model, Promise, integer};
use crate::{event::Phase, value::Value};

#[derive(Default)]
pub struct Counter {
    are_reads_fresh: bool,
    sums: Sums,
    changes: Vec<(usize, Change)>,
    refused: BTreeSet<usize>,
    /// The final read of each copy that began last.
    finals: BTreeMap<Value, Read>,
}

/// An event of an operation.
#[derive(Clone, Copy)]
enum Change {
    AddBegins(i128),
    AddConfirmed(i128),
    AddRefused(i128),
    ReadBegins,
    ReadReturns(i128),
}

/// The sums of the negative and of the positive amounts.
type BySign = [i128; 2];

#[derive(Default)]
struct Sums {
    /// The additions that were not refused.
    possible: BySign,
    confirmed: BySign,
    /// The confirmed additions at the beginning of each open read.
    reads: BTreeMap<usize, BySign>,
}

#[derive(Clone, Copy)]
struct Read {
    id: usize,
    value: i128,
    confirmed: BySign,
    possible: BySign,
}

impl Counter {
    pub fn new(promise: &Promise) -> Self {
        Self { are_reads_fresh: promise.are_reads_fresh, ..Self::default() }
    }

    fn note(&mut self, id: usize, change: Change) -> Option<Read> {
        self.changes.push((id, change));
        self.sums.apply(id, change)
    }

    fn judge(&self, read: Read, findings: &mut Findings) {
        let read = if self.are_reads_fresh { read } else { Read { confirmed: [0, 0], ..read } };
        if let Some((name, draft)) = read.objection() {
            findings.add(name, || draft);
        }
    }
}

impl Sums {
    fn apply(&mut self, id: usize, change: Change) -> Option<Read> {
        match change {
            Change::AddBegins(amount) => self.possible[usize::from(amount > 0)] += amount,
            Change::AddRefused(amount) => self.possible[usize::from(amount > 0)] -= amount,
            Change::AddConfirmed(amount) => self.confirmed[usize::from(amount > 0)] += amount,
            Change::ReadBegins => drop(self.reads.insert(id, self.confirmed)),
            Change::ReadReturns(value) => {
                return Some(Read { id, value, confirmed: self.reads.remove(&id)?, possible: self.possible });
            }
        }
        None
    }
}

impl Read {
    fn objection(&self) -> Option<(&'static str, Draft)> {
        let (low, high) = (self.confirmed[1] + self.possible[0], self.confirmed[0] + self.possible[1]);
        let (name, bound) = match self.value {
            value if value < low => {
                ("too-low", format!("the additions that were confirmed before give at least {low}"))
            }
            value if value > high => ("too-high", format!("all additions that were not refused give at most {high}")),
            _ => return None,
        };
        let sentence = format!("a read of the counter returns {}, but {bound}", self.value);
        Some((name, Draft::new(sentence, [(self.id, format!("reads {}", self.value))])))
    }
}

impl Model for Counter {
    fn begin(&mut self, call: &Call) -> Fits {
        let is_add = call.function == Function::Add;
        self.note(
            call.id,
            if is_add { Change::AddBegins(integer(&call.argument, "the amount")?) } else { Change::ReadBegins },
        );
        Ok(())
    }

    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        let change = match (call.function, end.phase) {
            (Function::Add, Phase::Ok) => Change::AddConfirmed(integer(&call.argument, "the amount")?),
            (Function::Add, Phase::Fail) => {
                self.refused.insert(call.id);
                Change::AddRefused(integer(&call.argument, "the amount")?)
            }
            (Function::Read, Phase::Ok) if *end.result == Value::Nil => Change::ReadReturns(0),
            (Function::Read, Phase::Ok) => Change::ReadReturns(integer(end.result, "the counter")?),
            _ => return Ok(()),
        };
        let Some(read) = self.note(call.id, change) else { return Ok(()) };
        findings.report.judged += u64::from(read.possible != [0, 0]);
        self.judge(read, findings);
        if let Some(copy) = call.copy.as_ref().filter(|_| !self.are_reads_fresh)
            && self.finals.get(copy).is_none_or(|last| last.id < call.id)
        {
            self.finals.insert(copy.clone(), read);
        }
        Ok(())
    }

    fn lost(&self, _: &Findings) -> Option<Draft> {
        self.finals.values().find_map(|read| Some(read.objection()?.1))
    }

    fn finish(&mut self, findings: &mut Findings) {
        if !findings.report.anomalies.is_empty() {
            return;
        }
        let mut sums = Sums::default();
        for (id, change) in self.changes.iter().filter(|(id, _)| !self.refused.contains(id)) {
            sums.apply(*id, *change).into_iter().for_each(|read| self.judge(read, findings));
        }
    }
}
