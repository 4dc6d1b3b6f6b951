//! Checks a counter. Its value must be the sum of all acknowledged additions, and of some of those without a response.
//!
//! Each read has a lower and an upper bound. An open addition widens these bounds even if it is refused later. So at
//! the end of the history, all reads are checked again without the refused additions.
//!
//! A read of `n` proves that additions with the same sign add up to at least `n`. After an allowed loss, the sums
//! proved by the reads that must survive it replace the acknowledged sums.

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
    /// The sums that the kept reads show.
    kept: BySign,
    /// The confirmed amounts that no loss has excused.
    owed: Vec<i128>,
}

/// An event of an operation.
#[derive(Clone, Copy)]
enum Change {
    AddBegins(i128),
    AddConfirmed(i128),
    AddRefused(i128),
    ReadBegins,
    ReadReturns { value: i128, is_fresh: bool },
    Loss { kept: BySign },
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
    is_fresh: bool,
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

    /// Judges all reads again, without the additions that were refused after them.
    fn judge_again(&self, findings: &mut Findings) {
        if !findings.report.anomalies.is_empty() {
            return;
        }
        let mut sums = Sums::default();
        for (id, change) in self.changes.iter().filter(|(id, _)| !self.refused.contains(id)) {
            sums.apply(*id, *change).into_iter().for_each(|read| read.judge(findings));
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
            Change::ReadReturns { value, is_fresh } => {
                return Some(Read { id, value, is_fresh, confirmed: self.reads.remove(&id)?, possible: self.possible });
            }
            Change::Loss { kept } => self.confirmed = kept,
        }
        None
    }
}

impl Read {
    fn judge(self, findings: &mut Findings) {
        let read = if self.is_fresh { self } else { Read { confirmed: [0, 0], ..self } };
        if let Some((name, draft)) = read.objection() {
            findings.add(name, || draft);
        }
    }

    fn objection(&self) -> Option<(&'static str, Draft)> {
        let (low, high) = (self.confirmed[1] + self.possible[0], self.confirmed[0] + self.possible[1]);
        let (name, bound) = match self.value {
            value if value < low => {
                ("too-low", format!("the additions that were acknowledged before give at least {low}"))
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
        let is_fresh = self.are_reads_fresh && !call.may_lag;
        let change = match (call.function, end.phase) {
            (Function::Add, Phase::Ok) => {
                let amount = integer(&call.argument, "the amount")?;
                self.owed.push(amount);
                Change::AddConfirmed(amount)
            }
            (Function::Add, Phase::Fail) => {
                self.refused.insert(call.id);
                Change::AddRefused(integer(&call.argument, "the amount")?)
            }
            (Function::Read, Phase::Ok) if *end.result == Value::Nil => Change::ReadReturns { value: 0, is_fresh },
            (Function::Read, Phase::Ok) => Change::ReadReturns { value: integer(end.result, "the counter")?, is_fresh },
            _ => return Ok(()),
        };
        let Some(read) = self.note(call.id, change) else { return Ok(()) };
        findings.report.judged += u64::from(read.possible != [0, 0]);
        read.judge(findings);
        if call.is_kept {
            self.kept = [self.kept[0].min(read.value), self.kept[1].max(read.value)];
        }
        if let Some(copy) = call.copy.as_ref().filter(|_| !is_fresh)
            && self.finals.get(copy).is_none_or(|last| last.id < call.id)
        {
            self.finals.insert(copy.clone(), read);
        }
        Ok(())
    }

    fn lost(&self, _: &Findings) -> Option<Draft> {
        self.finals.values().find_map(|read| Some(read.objection()?.1))
    }

    fn forget_kept(&mut self) {
        self.kept = [0, 0];
    }

    /// A sum does not name its additions, so the earliest ones that fit into it count as kept.
    fn allow_loss(&mut self, findings: &mut Findings) -> u64 {
        self.judge_again(findings);
        self.note(usize::MAX, Change::Loss { kept: self.kept });
        self.finals.clear();
        let (all, mut left) = (self.owed.len(), self.kept.map(i128::abs));
        self.owed.retain(|amount| {
            let left = &mut left[usize::from(*amount > 0)];
            *left -= amount.abs();
            *left >= 0
        });
        (all - self.owed.len()) as u64
    }

    fn finish(&mut self, findings: &mut Findings) {
        self.judge_again(findings);
    }
}
