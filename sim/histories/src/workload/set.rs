//! Checks a set. It must contain every element that was acknowledged or read, and none that no client added.
//!
//! Background jobs follow the same rules with different wording: the set is the list of completed jobs.
//!
//! After an allowed loss, only the elements that kept reads returned are certain to exist. A fresh read shows which
//! others survived. A read that may be stale does not, because its replica may still have the state from before the
//! loss.

use std::collections::{BTreeMap, BTreeSet};

mod words;

use self::words::Words;
use super::{Call, Draft, End, Findings, Fits, Function, Model, Promise, elements};
use crate::{event::Phase, explain::shortened, value::Value};

#[derive(Default)]
pub struct Set {
    words: Words,
    are_reads_fresh: bool,
    elements: BTreeMap<Value, Element>,
    /// The elements that surely exist, in the order in which that became known.
    known: Vec<Known>,
    /// The final read of each copy that began last, with its elements.
    finals: BTreeMap<Value, (usize, BTreeSet<Value>)>,
    /// The elements of the kept reads, each with such a read.
    kept: BTreeMap<Value, usize>,
    /// The first fresh read that has ended since the last loss.
    first_fresh: Option<usize>,
}

#[derive(Default)]
struct Element {
    /// The additions that were not refused.
    possible: u64,
    refusal: Option<usize>,
    read: Option<usize>,
    is_known: bool,
    /// An addition that was confirmed.
    confirmation: Option<usize>,
    /// Whether a loss may have removed it since its last confirmation.
    is_excused: bool,
}

struct Known {
    element: Value,
    /// The operation that has shown it, and the event of its answer.
    by: (usize, Function),
    event: usize,
}

impl Set {
    pub fn new(promise: &Promise) -> Self {
        Self { are_reads_fresh: promise.are_reads_fresh, ..Self::default() }
    }

    pub fn of_jobs() -> Self {
        Self { words: Words::Jobs, ..Self::default() }
    }

    fn learn(&mut self, element: &Value, call: &Call, event: usize) {
        let state = self.elements.get_mut(element).expect("the element was added");
        if !std::mem::replace(&mut state.is_known, true) {
            self.known.push(Known { element: element.clone(), by: (call.id, call.function), event });
        }
    }

    fn read(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        let mut found = BTreeSet::new();
        let words = self.words;
        let is_fresh = self.are_reads_fresh && !call.may_lag;
        for element in elements(end.result, "elements")? {
            let read = || [(call.id, words.reads_with(&shortened(element)))];
            if !found.insert(element.clone()) {
                let sentence = || words.doubled(&shortened(element));
                findings.add("doubled", || {
                    Draft::new(sentence(), [(call.id, words.reads_twice(&shortened(element)))]).about(element)
                });
            }
            let Some(state) = self.elements.get_mut(element) else {
                let sentence = || words.invented(&shortened(element));
                findings.add("invented", || Draft::new(sentence(), read()).about(element));
                continue;
            };
            state.read.get_or_insert(call.id);
            state.judge(element, words, findings);
            if call.is_kept {
                self.kept.insert(element.clone(), call.id);
            }
            // A confirmed addition cannot take effect later. If it has survived, each fresh read must have it.
            if let (Some(add), Some(earlier)) = (state.confirmation, self.first_fresh)
                && (is_fresh && state.is_excused && !state.is_known && state.possible == 1)
            {
                let known = Known { element: element.clone(), by: (add, Function::Add), event: 0 };
                findings
                    .add("stale-read", || known.lacked_by(words, earlier, "it has survived a loss, and a later read"));
            }
            // A copy may have an element before the fresh reads do.
            if is_fresh || !(self.are_reads_fresh || state.is_excused) {
                self.learn(element, call, end.moment.event);
            }
        }
        self.first_fresh = self.first_fresh.or(is_fresh.then_some(call.id));
        findings.report.judged += u64::from(!self.elements.is_empty());
        if let Some(known) = is_fresh.then(|| self.missing(&found, call.invoked.event)).flatten() {
            findings.add("stale-read", || known.lacked_by(words, call.id, "a later read"));
        }
        if let Some(copy) = &call.copy
            && self.finals.get(copy).is_none_or(|(last, _)| *last < call.id)
        {
            self.finals.insert(copy.clone(), (call.id, found));
        }
        Ok(())
    }

    /// A confirmed element that has survived a loss on one copy, and that the final read of another one lacks.
    fn survivor_lacked(&self) -> Option<Draft> {
        let is_settled = |state: &&Element| state.is_excused && state.possible == 1 && state.confirmation.is_some();
        let mut survivors = BTreeMap::new();
        for (read, found) in self.finals.values() {
            let excused = found.iter().filter(|it| self.elements.get(*it).filter(is_settled).is_some());
            survivors.extend(excused.map(|element| (element, *read)));
        }
        self.finals.values().find_map(|(read, found)| {
            let (element, by) = survivors.iter().find(|(element, _)| !found.contains(**element))?;
            let known = Known { element: (*element).clone(), by: (*by, Function::Read), event: 0 };
            Some(known.lacked_by(self.words, *read, "the final read of another copy"))
        })
    }

    /// The first element that was known before an event, and is not among these.
    fn missing(&self, found: &BTreeSet<Value>, event: usize) -> Option<&Known> {
        self.known.iter().take_while(|known| known.event < event).find(|known| !found.contains(&known.element))
    }
}

impl Element {
    fn judge(&self, element: &Value, words: Words, findings: &mut Findings) {
        if let (0, Some(refusal), Some(read)) = (self.possible, self.refusal, self.read) {
            findings.add("refused-write", || {
                let subject = element;
                let element = shortened(element);
                let operations = [
                    (refusal, format!("{}, which is refused", words.adds(&element))),
                    (read, words.reads_with(&element)),
                ];
                Draft::new(words.refused(&element), operations).about(subject)
            });
        }
    }
}

impl Known {
    fn lacked_by(&self, words: Words, read: usize, which: &str) -> Draft {
        let element = shortened(&self.element);
        let was_read = self.by.1 != Function::Add;
        let first = if was_read { words.reads_with(&element) } else { words.adds(&element) };
        let operations = [(self.by.0, first), (read, words.reads_without(&element))];
        Draft::new(words.missing(&element, was_read, which), operations).about(&self.element)
    }
}

impl Model for Set {
    fn begin(&mut self, call: &Call) -> Fits {
        if call.function == Function::Add {
            self.elements.entry(call.argument.clone()).or_default().possible += 1;
        }
        Ok(())
    }

    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        match (call.function, end.phase) {
            (Function::Read, Phase::Ok) => self.read(call, end, findings)?,
            (Function::Add, Phase::Ok) => {
                let state = self.elements.get_mut(&call.argument).expect("the addition has begun");
                (state.confirmation, state.is_excused) = (Some(call.id), false);
                self.learn(&call.argument, call, end.moment.event);
            }
            (Function::Add, Phase::Fail) => {
                let state = self.elements.get_mut(&call.argument).expect("the addition has begun");
                (state.possible, state.refusal) = (state.possible - 1, Some(call.id));
                state.judge(&call.argument, self.words, findings);
            }
            _ => {}
        }
        Ok(())
    }

    fn lost(&self, findings: &Findings) -> Option<Draft> {
        let lacked = self.finals.values().find_map(|(read, found)| {
            Some(self.missing(found, findings.spans[*read].invoked.event)?.lacked_by(
                self.words,
                *read,
                "the final read",
            ))
        });
        lacked.or_else(|| self.survivor_lacked())
    }

    fn forget_kept(&mut self) {
        self.kept.clear();
    }

    fn allow_loss(&mut self, _: &mut Findings) -> u64 {
        let mut excused = 0;
        for (element, state) in &mut self.elements {
            state.is_known = self.kept.contains_key(element);
            excused += u64::from(state.confirmation.is_some() && !state.is_known && !state.is_excused);
            state.is_excused = !state.is_known;
        }
        let known = |(element, read)| Known { element, by: (read, Function::Read), event: 0 };
        self.known = std::mem::take(&mut self.kept).into_iter().map(known).collect();
        self.finals.clear();
        self.first_fresh = None;
        excused
    }

    fn finish(&mut self, findings: &mut Findings) {
        let last = self.finals.values().map(|(read, _)| findings.spans[*read].invoked.event).max();
        let is_unread = |known: &Known| Some(known.event) > last && self.elements[&known.element].read.is_none();
        if self.known.iter().any(is_unread) {
            findings.gap("the elements that were added after the last read");
        }
    }
}
