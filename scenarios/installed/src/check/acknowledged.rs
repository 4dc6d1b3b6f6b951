//! Everything that the system has acknowledged is still there, and nothing else.

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
    failure::{Failure, Subject, SubjectKind},
};

use crate::{
    check::{
        ledger::{Contents, LOST_WRITE, Ledger, contents, short},
        parts::{ALL_PARTS, Parts},
    },
    facts::{Fact, Operation},
    spec::Installed,
};

/// Compares reads, and all that machines return at the end, with the operations of all clients.
#[derive(Default)]
pub struct Acknowledged {
    ledger: Ledger,
    keys: u64,
    /// The keys that the machines have last returned differently, for each machine.
    differences: Vec<(String, Contents)>,
    parts: Parts,
    /// The key of the latest event, or of the violation.
    key: Option<String>,
    /// The machine that returned the wrong value, if it holds only a part of the keys.
    holder: Option<String>,
    /// The first wrong key for each other rule that the same contents break.
    further: Vec<(String, Box<Violation>)>,
}

/// The place in reports of a value that the client has read at the end.
const READ_BACK: &str = "the last read of the client";

impl Acknowledged {
    /// Checks some keys of the contents of a machine.
    fn judge(&mut self, found: &Contents, machine: &str, is_meant: impl Fn(&str) -> bool) -> Judged {
        let mut judged = self.ledger.judge(found, machine);
        judged.retain(|(key, _)| is_meant(key));
        self.keys += judged.len() as u64;
        // A system that loses writes mostly loses removals, too. One rule for both keeps its runs in one group.
        let violations = judged.into_iter().filter_map(|(key, judged)| Some((key, judged.err()?)));
        let mut firsts: Vec<(String, Box<Violation>)> = Vec::new();
        for (key, violation) in violations {
            if firsts.iter().all(|(_, first)| first.rule != violation.rule) {
                firsts.push((key, violation));
            }
        }
        if firsts.is_empty() {
            return Ok(());
        }
        let (key, mut violation) = firsts.remove(firsts.iter().position(|(_, it)| it.rule == LOST_WRITE).unwrap_or(0));
        self.further = firsts;
        self.key = Some(key.clone());
        let place = self.parts.place(machine, &key);
        self.holder = (place != machine).then(|| place.to_owned());
        if place != machine {
            // The message must name the part that holds the key.
            violation = self.ledger.judge_key(found, &key, place).expect_err("the same key was just found wrong");
        }
        violation.detail += &self.of_others(&key, place);
        Err(violation)
    }

    /// Says what the other machines return for a key that is wrong on `machine`.
    fn of_others(&self, key: &str, machine: &str) -> String {
        if !self.parts.is_empty() {
            return self.parts.of_others(key, machine);
        }
        if self.differences.iter().all(|(_, copy)| !copy.contains_key(key)) {
            return if self.differences.is_empty() { "" } else { "; the other machines return the same" }.to_owned();
        }
        let others = self.differences.iter().filter(|(name, _)| name != machine);
        let of_other = |(name, copy): &(String, Contents)| match copy.get(key) {
            Some(value) => format!("; {name} has {}", short(value)),
            None => format!("; {name} lacks the key"),
        };
        others.map(of_other).collect()
    }
}

impl Check<Installed> for Acknowledged {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        if let Body::Node(Fact::Differences { copies }) = &event.body {
            self.differences = copies.iter().map(|(name, entries)| (name.clone(), contents(entries))).collect();
        }
        match &event.body {
            Body::Node(Fact::Contents { machine, entries }) => self.judge(&contents(entries), machine, |_| true),
            Body::Node(Fact::ReadBack { entries }) => {
                let found = contents(entries);
                self.judge(&found, READ_BACK, |key| found.contains_key(key))
            }
            Body::Node(fact) if let Some(parts) = Parts::of(fact) => {
                self.parts = parts;
                self.key = self.parts.scarce_keys(&self.ledger).next().map(str::to_owned);
                self.parts.judge_copies(&self.ledger).inspect_err(|_| self.holder = Some(ALL_PARTS.to_owned()))
            }
            Body::Client(Operation::Ends { number, .. }) => {
                self.key = self.ledger.key_of(*number).map(str::to_owned);
                self.ledger.follow(event)
            }
            _ => self.ledger.follow(event),
        }
    }

    fn failures(&mut self, reported: Failure, _: Option<&Event<Installed>>) -> Vec<Failure> {
        let subject = |key: &str| Subject::new(SubjectKind::Key, key);
        let further =
            self.further.iter().map(|(key, violation)| reported.further(violation).with_subject(subject(key)));
        let mut first = reported.clone().with_subject(self.key.as_deref().map(subject));
        if let Some(holder) = self.holder.take() {
            first.about.machine = Some(holder).filter(|holder| holder != ALL_PARTS);
        }
        [first].into_iter().chain(further).collect()
    }

    fn reached(&self) -> u64 {
        self.ledger.reads + self.keys
    }
}
