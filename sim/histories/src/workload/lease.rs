//! Checks a lease. It must have one holder at a time, last as long as guaranteed, and issue increasing fencing tokens.
//!
//! Each attempt to acquire it names a new holder. A holder can rely on the lease from the response that grants it. That
//! ends when the lease duration has passed since its last successful request began, or when it asks to release the
//! lease. The system starts its own timer after the request began, so a correct system never ends the lease earlier.
//! All event times must come from one accurate clock.
//!
//! An allowed loss may undo grants, renewals and releases. So an earlier holder cannot rely on the lease until it
//! renews it, and the tokens may go backwards once.

use std::collections::BTreeMap;

use super::{Call, Draft, End, Findings, Fits, Function, Model, Promise};
use crate::{event::Phase, explain::shortened, history::Moment, value::Value};

#[derive(Default)]
pub struct Lease {
    lease_ns: i64,
    /// In the order of their beginnings.
    terms: Vec<Term>,
    holders: BTreeMap<Value, usize>,
    /// The terms whose token was the highest so far, each with this token.
    tokens: Vec<(usize, i64)>,
    /// The holders from before a loss, each with the operation that has acquired the lease.
    excused: BTreeMap<Value, usize>,
}

/// The time in which a holder can rely on the lease.
struct Term {
    holder: String,
    acquire: usize,
    from_ns: i64,
    until_ns: i64,
    /// The last successful request, and its beginning.
    renewal: (usize, i64),
    is_released: bool,
}

fn time(moment: Moment) -> Result<i64, String> {
    moment.time.ok_or_else(|| "the event has no `time`; a lease needs the time of each event".to_owned())
}

fn seconds(ns: i64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

impl Term {
    fn cited(&self) -> Vec<(usize, String)> {
        let renewal =
            (self.renewal.0 != self.acquire).then(|| (self.renewal.0, format!("renews it as {}", self.holder)));
        [(self.acquire, format!("acquires the lease as {}", self.holder))].into_iter().chain(renewal).collect()
    }
}

impl Lease {
    pub fn new(promise: &Promise) -> Self {
        Self { lease_ns: promise.lease_ns, ..Self::default() }
    }

    /// Begins a term with the answer to a request.
    fn grant(&mut self, acquire: usize, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        let (began_ns, term) = (time(call.invoked)?, self.terms.len());
        self.holders.insert(call.argument.clone(), term);
        self.terms.push(Term {
            holder: format!("holder {}", shortened(&call.argument)),
            acquire,
            from_ns: time(end.moment)?,
            until_ns: began_ns.saturating_add(self.lease_ns),
            renewal: (call.id, began_ns),
            is_released: false,
        });
        self.judge_overlap(term, findings);
        let (Function::Acquire, &Value::Integer(token)) = (call.function, end.result) else { return Ok(()) };
        let earlier =
            self.tokens.iter().rev().find(|(other, _)| findings.precedes(self.terms[*other].acquire, call.id));
        if let Some(&(other, higher)) = earlier.filter(|(_, higher)| *higher >= token) {
            let cited = |id, token| (id, format!("acquires the lease with the token {token}"));
            let operations = [cited(self.terms[other].acquire, higher), cited(call.id, token)];
            findings.add("token-does-not-rise", || {
                Draft::new(format!("the fencing token {token} follows {higher}"), operations)
            });
        }
        if self.tokens.last().is_none_or(|(_, highest)| *highest < token) {
            self.tokens.push((term, token));
        }
        Ok(())
    }

    /// Compares a term with its neighbours. The other terms do not overlap, or that was reported.
    fn judge_overlap(&self, term: usize, findings: &mut Findings) {
        // An answer that comes too late grants no time at all.
        let has_time = |term: &&Term| term.from_ns < term.until_ns;
        let this = Some(&self.terms[term]).filter(has_time);
        let (before, after) = (self.terms[..term].iter().rfind(has_time), self.terms[term + 1..].iter().find(has_time));
        for (first, second) in [before.zip(this), this.zip(after)].into_iter().flatten() {
            if second.from_ns < first.until_ns {
                let (one, other, left) = (&first.holder, &second.holder, seconds(first.until_ns - second.from_ns));
                let sentence = format!("{other} gets the lease while {one} can rely on it for another {left}");
                findings.add("two-holders", || Draft::new(sentence, first.cited().into_iter().chain(second.cited())));
            }
        }
    }
}

impl Model for Lease {
    fn begin(&mut self, call: &Call) -> Fits {
        if let Some(term) = self.holders.get(&call.argument).filter(|_| call.function == Function::Release) {
            let term = &mut self.terms[*term];
            (term.until_ns, term.is_released) = (term.until_ns.min(time(call.invoked)?), true);
        }
        Ok(())
    }

    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        if end.phase != Phase::Ok {
            return Ok(());
        }
        let is_granted = !matches!(end.result, Value::Nil | Value::Bool(false));
        let term = self.holders.get(&call.argument).copied().filter(|term| !self.terms[*term].is_released);
        match (call.function, term, is_granted) {
            (Function::Acquire, _, true) => self.grant(call.id, call, end, findings)?,
            (Function::Renew, None, true) => match self.excused.remove(&call.argument) {
                Some(acquire) => self.grant(acquire, call, end, findings)?,
                None => return Ok(()),
            },
            (Function::Renew, Some(position), true) => {
                let (term, began_ns) = (&mut self.terms[position], time(call.invoked)?);
                (term.renewal, term.until_ns) = ((call.id, began_ns), began_ns.saturating_add(self.lease_ns));
                self.judge_overlap(position, findings);
            }
            (Function::Renew, Some(term), false) => {
                let (term, now_ns) = (&self.terms[term], time(end.moment)?);
                if now_ns < term.until_ns {
                    let (all, passed) = (seconds(self.lease_ns), seconds(now_ns - term.renewal.1));
                    let sentence = format!("a lease of {all} has ended {passed} after its holder last asked for it");
                    let refusal = (call.id, format!("learns that {} has lost it", term.holder));
                    findings.add("ends-early", || Draft::new(sentence, term.cited().into_iter().chain([refusal])));
                }
            }
            _ => return Ok(()),
        }
        findings.report.judged += 1;
        Ok(())
    }

    fn allow_loss(&mut self, _: &mut Findings) -> u64 {
        let (holders, terms) = (std::mem::take(&mut self.holders), std::mem::take(&mut self.terms));
        let unreleased = holders.into_iter().filter(|(_, term)| !terms[*term].is_released);
        self.excused.extend(unreleased.map(|(holder, term)| (holder, terms[term].acquire)));
        self.tokens.clear();
        terms.len() as u64
    }
}
