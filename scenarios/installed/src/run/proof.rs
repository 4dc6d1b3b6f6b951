//! Decides whether a run without a violation has proved anything, and counts what it has judged.

use std::collections::BTreeMap;

use harness::{run::Failure, verdict::Class};

use super::{Stop, World, operations::Counts};
use crate::{facts::Function, orders::Kind, summary};

/// Of the operations of a kind that begin while no fault lasts, one in so many must succeed.
const CALM_SHARE: u64 = 10;

/// Fewer such operations say nothing: a system needs some time after each fault.
const CALM_MIN: u64 = 5;

impl World<'_> {
    /// Ends a run that has tested too little.
    pub fn demand_proof(&mut self) -> Result<(), Stop> {
        self.demand_log_files()?;
        if self.system.client.count > 0 && !self.has_talked() {
            let words = self.clients.all.iter().find_map(|client| client.words.reason());
            let words = words.map(|words| format!("; it printed `{}`", crate::last_words::shown(&words)));
            let problem = "the client never talked to a machine, so the run proves nothing";
            return Self::fail("client-works", format!("{problem}{}", words.unwrap_or_default()));
        }
        self.demand_final_read(self.has_writes())?;
        if self.system.client.is_linearizable && self.clients.operations == 0 {
            return Self::fail("data-judged", "the file asks for `linearizable`, but the client prints no operations");
        }
        let unarmed =
            |detail| Err(Stop::Failed(Failure { class: Class::Unarmed, check: "operations-succeed", detail }));
        // The trial has shown that the operations of clients with orders work.
        if let Some(problem) = self.never_worked().filter(|_| !self.clients.were_tried) {
            return unarmed(problem);
        }
        self.demand_judged_workload()?;
        for (function, counts) in self.all_counts() {
            if counts.calm >= CALM_MIN && counts.calm_succeeded * CALM_SHARE < counts.calm {
                let (succeeded, all) = (counts.calm_succeeded, counts.calm);
                let error = counts.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
                return unarmed(format!(
                    "while no fault lasted, only {succeeded} of {all} {function}s succeeded{error}"
                ));
            }
        }
        self.note_gaps();
        Ok(())
    }

    /// A step takes effect. A client that judges by itself may have given its verdict before the first one.
    pub fn note_missed_faults(&mut self) {
        let (clients, is_first) = (&self.clients, !std::mem::replace(&mut self.has_stepped, true));
        let is_over = !clients.all.is_empty() && clients.all.iter().all(|client| client.is_gone());
        if is_first && is_over && clients.operations == 0 && self.system.client.verify.is_none() {
            self.gaps.push("the effects of faults: the client ended before the first one; add `verify`".to_owned());
        }
    }

    /// The operations on keys and those of the workload, by the name of their function.
    pub fn all_counts(&self) -> impl Iterator<Item = (&'static str, &Counts)> {
        let of_keys = self.clients.counts.iter().map(|(function, counts)| (function.as_str(), counts));
        of_keys
            .chain(self.crew.iter().flat_map(|crew| &crew.counts).map(|(function, counts)| (function.as_str(), counts)))
    }

    fn has_writes(&self) -> bool {
        self.clients.counts.iter().any(|(function, counts)| *function != Function::Read && counts.succeeded > 0)
    }

    /// Notes the promises that this system file gives no way to judge.
    fn note_gaps(&mut self) {
        let (file, has_operations) = (&self.system.client, self.clients.operations > 0);
        let has_reads = self.clients.counts.contains_key(&Function::Read)
            || self.clients.all.iter().any(|client| client.has(Kind::Read));
        let gaps = [
            (file.count == 0 && self.template.is_none(), "the data: the system file has no client"),
            (
                file.has_program() && !has_operations,
                "the data: the client prints no operations, so only its own verdict counts",
            ),
            (has_operations && !self.has_writes(), "writes: the client makes none"),
            (has_operations && file.dump.is_none(), "keys that no client knows: only `dump` shows them"),
            (
                has_reads && !file.is_linearizable && !self.settings.are_reads_fresh,
                "whether reads during the run are stale: `linearizable = true` judges that",
            ),
            (
                file.command.is_some() && (file.write.is_some() || file.remove.is_some()),
                "`write` and `remove` of the file: `command` replaces them",
            ),
            (
                self.clients.counts.contains_key(&Function::Append) && !file.is_linearizable,
                "the order of appends, and their keys during the run: `linearizable = true` judges that",
            ),
            (
                has_operations && self.recorder.with_state(|ledger| ledger.first().is_none()),
                "whether the first value that a read finds is one of `setup`: `dump` shows these",
            ),
            (
                self.has_writes() && !self.clients.all.iter().any(|client| client.has(Kind::Write)),
                "whether the write at the end stays: the program makes it, and it is not read",
            ),
            (self.crew.is_none() && !self.settings.workloads.is_empty(), "the workloads, in runs with only keys"),
            (self.plan.steps.is_empty(), "faults: the plan has none"),
        ];
        self.gaps.extend(self.containers.gaps.iter().cloned());
        self.gaps.extend(gaps.into_iter().filter(|(applies, _)| *applies).map(|(_, gap)| gap.to_owned()));
        for node in self.quiet_nodes().into_iter().filter(|_| !self.system.alarms.is_empty()) {
            self.gaps.push(format!(
                "alarms of `{}`: it printed nothing; let it flush its output, or set `logs`",
                self.name(node)
            ));
        }
    }

    /// The counts for the [summary](crate::summary) of runs.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let sum = |count: fn(&Counts) -> u64| self.all_counts().map(|(_, counts)| count(counts)).sum();
        let operations =
            [sum(|all| all.succeeded), sum(|all| all.failed), sum(|all| all.begun - all.succeeded - all.failed)];
        summary::counts(operations, &self.recorder.tallies(), &self.gaps)
    }
}
