//! The `machines-agree` checker: all machines return the same keys and values when each is queried directly.

use std::collections::BTreeMap;

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::{Body, Text},
    failure::{FailureSubject, ReportedFailure, SubjectKind},
};

use super::shards::Shards;
use crate::{
    facts::{Fact, json_to_text},
    spec::Installed,
};

/// Compares each machine's keys and values with those of the first machine that returned its contents.
#[derive(Default)]
pub struct AgreementChecker {
    /// `None` until the first machine returns its data.
    reference: Option<ReferenceContents>,
    /// The keys on each machine, if the system is sharded.
    shards: Shards,
    /// The number of times that a machine was compared with the reference.
    comparisons: u64,
    /// After a violation, the first key on which the machines disagree.
    wrong_key: Option<FailureSubject>,
}

/// The data of the first machine that was read, with which all other machines are compared.
struct ReferenceContents {
    /// The sequence number of the event that reported the data.
    seq: u64,
    machine: String,
    /// The keys and values, as JSON.
    entries: BTreeMap<Text, Text>,
}

impl Check<Installed> for AgreementChecker {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        if let Body::Node(fact) = &event.body
            && let Some(shards) = Shards::from_fact(fact)
        {
            self.shards = shards;
        }
        let Body::Node(Fact::Contents { machine, entries }) = &event.body else { return Ok(()) };
        let found: BTreeMap<Text, Text> = entries.iter().cloned().collect();

        // The run may read all machines again, in the same order. The first machine's new data is then the reference.
        let Some(reference) = self.reference.as_ref().filter(|reference| reference.machine != *machine) else {
            self.reference = Some(ReferenceContents { seq: event.seq, machine: machine.clone(), entries: found });
            return Ok(());
        };
        self.comparisons += 1;

        let expected = &reference.entries;
        let all_keys = expected.keys().chain(found.keys().filter(|key| !expected.contains_key(*key)));
        let differing_keys: Vec<&Text> = all_keys.filter(|key| expected.get(*key) != found.get(*key)).collect();
        let Some(key) = differing_keys.first() else { return Ok(()) };

        let key_name = json_to_text(&key.parse().unwrap_or_default());
        self.wrong_key = Some(FailureSubject::new(SubjectKind::Key, &key_name));

        let value_in =
            |entries: &BTreeMap<Text, Text>| entries.get(*key).map_or("missing".to_owned(), ToString::to_string);
        let value = value_in(&found);
        let other_value = value_in(expected);
        let machine = self.shards.source_machine(machine, &key_name);
        let other = self.shards.source_machine(&reference.machine, &key_name);
        let more = differing_keys.len() - 1;
        let detail =
            format!("{key} is {value} on {machine}, and {other_value} on {other}; {more} other keys differ, too");
        Err(Violation::new("copies-differ", detail).against(reference.seq, "this machine returns something else"))
    }

    fn failures(&mut self, reported: ReportedFailure, _: Option<&Event<Installed>>) -> Vec<ReportedFailure> {
        vec![reported.with_subject(self.wrong_key.take())]
    }

    fn reached(&self) -> u64 {
        self.comparisons
    }
}
