//! Checks that all machines return the same data when each is asked by itself.

use std::collections::BTreeMap;

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::{Body, Text},
    failure::{Failure, Subject, SubjectKind},
};

use super::parts::Parts;
use crate::{
    facts::{Fact, text},
    spec::Installed,
};

/// Compares each machine with the first one that answered.
#[derive(Default)]
pub struct Agree {
    first: Option<(u64, String, BTreeMap<Text, Text>)>,
    parts: Parts,
    reached: u64,
    /// The key of the violation.
    wrong_key: Option<Subject>,
}

impl Check<Installed> for Agree {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        if let Body::Node(fact) = &event.body
            && let Some(parts) = Parts::of(fact)
        {
            self.parts = parts;
        }
        let Body::Node(Fact::Contents { machine, entries }) = &event.body else { return Ok(()) };
        let found: BTreeMap<Text, Text> = entries.iter().cloned().collect();
        // The run may read all machines a second time, in the same order.
        let Some((seq, other, first)) = self.first.as_ref().filter(|(_, other, _)| other != machine) else {
            self.first = Some((event.seq, machine.clone(), found));
            return Ok(());
        };
        self.reached += 1;
        let keys = first.keys().chain(found.keys().filter(|key| !first.contains_key(*key)));
        let differs: Vec<&Text> = keys.filter(|key| first.get(*key) != found.get(*key)).collect();
        let Some(key) = differs.first() else { return Ok(()) };
        let value = |all: &BTreeMap<Text, Text>| all.get(*key).map_or("missing".to_owned(), ToString::to_string);
        let here = value(&found);
        let there = value(first);
        let more = differs.len() - 1;
        let name = text(&key.parse().unwrap_or_default());
        self.wrong_key = Some(Subject::new(SubjectKind::Key, &name));
        let machine = self.parts.place(machine, &name);
        let other = self.parts.place(other, &name);
        let detail = format!("{key} is {here} on {machine}, and {there} on {other}; {more} other keys differ, too");
        Err(Violation::new("copies-differ", detail).against(*seq, "this machine returns something else"))
    }

    fn failures(&mut self, reported: Failure, _: Option<&Event<Installed>>) -> Vec<Failure> {
        vec![reported.with_subject(self.wrong_key.take())]
    }

    fn reached(&self) -> u64 {
        self.reached
    }
}
