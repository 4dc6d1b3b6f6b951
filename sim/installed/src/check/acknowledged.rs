//! The `acknowledged` checker: every acknowledged write to a key is still in effect, and no key has a value that was
//! never written.
//!
//! The rules are in [`Ledger`]. This module applies them to the run's events, chooses which wrong key to report, and
//! adds what the other machines returned for it.

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
    failure::{FailureSubject, ReportedFailure, SubjectKind},
};

use crate::{
    check::{
        ledger::{Contents, LOST_WRITE, Ledger, abbreviated, decode_entries},
        shards::{ALL_SHARDS, Shards},
    },
    facts::{Fact, Operation},
    spec::Installed,
};

/// Checks each client read, and each machine's full set of keys, against the writes that the clients made.
#[derive(Default)]
pub struct AcknowledgedChecker {
    /// Tracks which values each key may have.
    ledger: Ledger,
    /// The number of keys checked in machines' contents and in the client's final reads.
    keys_checked: u64,
    /// For each machine, its values for the keys on which the machines last disagreed.
    differences: Vec<(String, Contents)>,
    /// The keys on each machine, if the system is sharded.
    shards: Shards,
    /// The key that was checked last. After a violation, this is the key that is wrong.
    subject_key: Option<String>,
    /// The shard to name in the failure, if the wrong value came from a machine other than the one that was read.
    /// `ALL_SHARDS` means that no single machine is to blame.
    blamed_shard: Option<String>,
    /// If a machine's data violates several rules, the first wrong key and its violation for each rule except the
    /// reported one.
    other_violations: Vec<(String, Box<Violation>)>,
}

/// Stands in for a machine name in messages about a value that the client read at the end of the run.
const FINAL_READ_SOURCE: &str = "the last read of the client";

impl AcknowledgedChecker {
    /// Checks the keys that `machine` returned against the ledger, skipping those for which `should_check` is false.
    /// Returns one violation, and stores the others for [`Check::failures`].
    fn check_contents(&mut self, found: &Contents, machine: &str, should_check: impl Fn(&str) -> bool) -> Judged {
        let mut results = self.ledger.check_contents(found, machine);
        results.retain(|(key, _)| should_check(key));
        self.keys_checked += results.len() as u64;

        let mut first_per_rule: Vec<(String, Box<Violation>)> = Vec::new();
        for (key, result) in results {
            if let Err(violation) = result
                && first_per_rule.iter().all(|(_, first)| first.rule != violation.rule)
            {
                first_per_rule.push((key, violation));
            }
        }
        if first_per_rule.is_empty() {
            return Ok(());
        }

        // A system that loses writes usually loses removals, too. Always reporting the lost write gives all such runs
        // the same fingerprint.
        let lost_write = first_per_rule.iter().position(|(_, violation)| violation.rule == LOST_WRITE);
        let (key, mut violation) = first_per_rule.remove(lost_write.unwrap_or(0));
        self.other_violations = first_per_rule;
        self.subject_key = Some(key.clone());

        let source = self.shards.source_machine(machine, &key);
        if source == machine {
            self.blamed_shard = None;
        } else {
            // Check the key again, so that the message names the shard that the value came from.
            self.blamed_shard = Some(source.to_owned());
            violation = self.ledger.check_key(found, &key, source).expect_err("the same key was just found wrong");
        }
        violation.detail += &self.describe_other_machines(&key, source);
        Err(violation)
    }

    /// Returns clauses such as `; db-2 has "v1"`, which say what the other machines returned for a key that is wrong on
    /// `machine`.
    fn describe_other_machines(&self, key: &str, machine: &str) -> String {
        if !self.shards.is_empty() {
            return self.shards.describe_other_machines(key, machine);
        }
        if self.differences.is_empty() {
            return String::new();
        }
        if self.differences.iter().all(|(_, replica)| !replica.contains_key(key)) {
            return "; the other machines return the same".to_owned();
        }

        let others = self.differences.iter().filter(|(name, _)| name != machine);
        let describe = |(name, replica): &(String, Contents)| match replica.get(key) {
            Some(value) => format!("; {name} has {}", abbreviated(value)),
            None => format!("; {name} lacks the key"),
        };
        others.map(describe).collect()
    }
}

impl Check<Installed> for AcknowledgedChecker {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        if let Body::Node(Fact::Differences { copies: replicas }) = &event.body {
            self.differences = replicas.iter().map(|(name, entries)| (name.clone(), decode_entries(entries))).collect();
        }

        match &event.body {
            Body::Node(Fact::Contents { machine, entries }) => {
                let every_key = |_: &str| true;
                self.check_contents(&decode_entries(entries), machine, every_key)
            }
            Body::Node(Fact::ReadBack { entries }) => {
                // The fact lists missing keys with an empty value, so a key that it omits was not read.
                let found = decode_entries(entries);
                self.check_contents(&found, FINAL_READ_SOURCE, |key| found.contains_key(key))
            }
            Body::Node(fact) if let Some(shards) = Shards::from_fact(fact) => {
                self.shards = shards;
                self.subject_key = self.shards.under_replicated_keys(&self.ledger).next().map(str::to_owned);
                let result = self.shards.check_replica_counts(&self.ledger);
                if result.is_err() {
                    self.blamed_shard = Some(ALL_SHARDS.to_owned());
                }
                result
            }
            Body::Client(Operation::Ends { number, .. }) => {
                self.subject_key = self.ledger.pending_key(*number).map(str::to_owned);
                self.ledger.observe(event)
            }
            _ => self.ledger.observe(event),
        }
    }

    fn failures(&mut self, reported: ReportedFailure, _: Option<&Event<Installed>>) -> Vec<ReportedFailure> {
        let subject = |key: &str| FailureSubject::new(SubjectKind::Key, key);
        let mut first = reported.clone().with_subject(self.subject_key.as_deref().map(subject));
        if let Some(shard) = self.blamed_shard.take() {
            first.details.machine = if shard == ALL_SHARDS { None } else { Some(shard) };
        }

        let mut failures = vec![first];
        for (key, violation) in &self.other_violations {
            failures.push(reported.sibling(violation).with_subject(subject(key)));
        }
        failures
    }

    fn reached(&self) -> u64 {
        self.ledger.reads_checked + self.keys_checked
    }
}
