//! Accumulates the outcomes of one test program's cases, whichever format its runner reports them in.
//!
//! A case keeps the worst outcome of all its attempts. One that passes only on a retry is flaky, so it counts as
//! failed, although its runner accepts it.

use std::collections::{BTreeMap, BTreeSet};

use harness::cases::CaseOutcome;

use super::nesting::{Nesting, SUBTEST_SEPARATORS};
use crate::facts::TestFailureKind;

/// Once this many bytes of a test case's output are stored, the rest is discarded.
const OUTPUT_BYTES_MAX: usize = 1 << 16;

/// Ends the output of a case that its runner accepts.
pub const PASSED_ON_RETRY: &str = "it passes only on a retry";

/// Everything that is known so far about the test cases of one test program, keyed by their full names.
#[derive(Default)]
pub struct Cases {
    /// The name of the test program, which prefixes the names of its cases.
    pub program: String,
    /// The worst outcome of each case.
    pub outcomes: BTreeMap<String, CaseOutcome>,
    /// The names that make up each case's full name.
    pub nesting: Nesting,
    /// The output that belongs to each case, such as its failure message.
    outputs: BTreeMap<String, String>,
    /// The cases that have started but not ended.
    running: BTreeSet<String>,
    /// The cases whose own process crashed or hung while the runner continued, and which of the two happened.
    pub abnormal_exits: BTreeMap<String, TestFailureKind>,
    /// The files, classes and suites that failed outside of their cases, for example in a fixture.
    failed_groups: BTreeSet<String>,
    /// The failed cases and groups that the runner did not expect to fail.
    unresolved: BTreeSet<String>,
    /// The cases with a failure that the runner did not count, each with the invocation in which that happened. If such
    /// a case then passes, the runner must have retried it.
    tolerated: BTreeSet<(String, InvocationId)>,
    /// The invocation of the runner that the current events belong to.
    invocation: InvocationId,
    /// Whether one of Reenact's runner plugins announced that a runner started, so that its cases will be reported.
    pub has_hook_reported: bool,
    /// Whether a failure makes, or may make, the runner skip the remaining cases.
    pub is_cut_short: bool,
    /// Whether the test program aborted because of its own time limit, as Go's do.
    pub has_timed_out: bool,
    /// For Go, the case that the following lines of output belong to.
    pub current_go_case: Option<String>,
    /// For Go, whether the test program marks its status lines, which distinguishes them from the tests' own output.
    pub has_go_markers: bool,
    /// For Go, whether the program has reported its own failure. If it then passes, `TestMain` has run the tests again.
    pub has_go_failed: bool,
    /// How often each name has occurred in JUnit and TAP reports, where names need not be unique.
    name_counts: BTreeMap<String, u64>,
    /// Whether a line has started a case that the shim did not notice.
    has_boundary: bool,
    /// A hash of the order in which the outermost cases started.
    pub order_hash: u64,
    /// Whether other processes collected the cases, so that Reenact's plugin could not arrange them.
    pub has_workers: bool,
}

/// Numbers the invocations of a test runner within one command. A pass in one invocation says nothing about a case with
/// the same name in another, which may run in a different directory or with different settings.
type InvocationId = u32;

impl Cases {
    /// Notes that the command started a test runner.
    pub fn begin_invocation(&mut self) {
        self.has_hook_reported = true;
        self.invocation += 1;
    }

    /// Marks a case as running.
    pub fn start(&mut self, name: &str) {
        self.running.insert(name.to_owned());
    }

    /// Notes that the current line starts a case.
    pub fn mark_boundary(&mut self) {
        self.has_boundary = true;
    }

    /// Returns whether a line has started a case since the last call.
    pub fn take_boundary(&mut self) -> bool {
        std::mem::take(&mut self.has_boundary)
    }

    /// Adds a case to `order_hash`.
    pub fn note_turn(&mut self, name: &str) {
        self.order_hash = xxhash_rust::xxh3::xxh3_64_with_seed(name.as_bytes(), self.order_hash);
    }

    /// Notes that a case stopped running, without recording an outcome.
    pub fn end(&mut self, name: &str) {
        self.running.remove(name);
    }

    /// Records an outcome for a test case, unless the case already has a worse one.
    pub fn record_outcome(&mut self, name: &str, mut outcome: CaseOutcome) {
        let key = (name.to_owned(), self.invocation);
        if outcome == CaseOutcome::Tolerated {
            self.tolerated.insert(key);
        } else if outcome == CaseOutcome::Passed && self.tolerated.contains(&key) {
            self.append_output(name, PASSED_ON_RETRY);
            outcome = CaseOutcome::Failed;
        }

        let worst = self.outcomes.entry(name.to_owned()).or_insert(outcome);
        *worst = outcome.max(*worst);
        if outcome == CaseOutcome::Failed {
            self.unresolved.insert(name.to_owned());
        }
    }

    /// Records the outcome of one complete attempt at a case, and marks the case as ended.
    pub fn finish_attempt(&mut self, name: &str, outcome: CaseOutcome) {
        self.end(name);
        self.record_outcome(name, outcome);
    }

    /// Records a case from a JUnit or TAP report, and returns the name under which it is stored. A repeated name gets a
    /// suffix such as ` #2`, so that one case cannot stand in for another.
    pub fn add_from_report(&mut self, name: &str, outcome: CaseOutcome, output: &str) -> String {
        let count = self.name_counts.entry(name.to_owned()).or_default();
        *count += 1;
        let name = if *count > 1 { format!("{name} #{count}") } else { name.to_owned() };

        self.record_outcome(&name, outcome);
        self.append_output(&name, output);
        name
    }

    /// Renames a case that has ended, if it exists.
    pub fn rename(&mut self, old: &str, new: &str) {
        fn move_entry<T>(map: &mut BTreeMap<String, T>, old: &str, new: &str) {
            if let Some(value) = map.remove(old) {
                map.insert(new.to_owned(), value);
            }
        }
        move_entry(&mut self.outcomes, old, new);
        move_entry(&mut self.outputs, old, new);
        if self.unresolved.remove(old) {
            self.unresolved.insert(new.to_owned());
        }
    }

    /// Records that a file, class or suite failed outside of its cases, for example in an import or a fixture.
    pub fn fail_group(&mut self, name: &str, output: &str) {
        self.failed_groups.insert(name.to_owned());
        self.record_outcome(name, CaseOutcome::Failed);
        self.append_output(name, output);
    }

    /// Whether `name` can contain other cases: it is a failed file, class or suite, or a case that has subtests.
    pub fn is_group(&self, name: &str) -> bool {
        let has_case_with_prefix = |prefix: String| {
            let later = self.outcomes.range(prefix.clone()..).map(|(next, _)| next);
            later.take_while(|next| next.starts_with(&prefix)).any(|next| !self.nesting.is_outside(next, name))
        };
        self.failed_groups.contains(name)
            || SUBTEST_SEPARATORS.iter().any(|separator| has_case_with_prefix(format!("{name}{separator}")))
    }

    /// Appends `text` and a newline to a case's output, unless the text is blank or the output is already too long.
    pub fn append_output(&mut self, name: &str, text: &str) {
        if text.trim().is_empty() {
            return;
        }
        let output = self.outputs.entry(name.to_owned()).or_default();
        if output.len() < OUTPUT_BYTES_MAX {
            output.extend([text.trim_end(), "\n"]);
        }
    }

    /// Returns the output that was stored for a case, which may be empty.
    pub fn output(&self, name: &str) -> &str {
        self.outputs.get(name).map_or("", String::as_str)
    }

    /// Returns the names of the failed cases. A parent with a failed subtest and no output of its own is omitted,
    /// because it failed only through that subtest.
    pub fn failed(&self) -> Vec<&str> {
        let failed = self.outcomes.iter().filter(|(_, outcome)| **outcome == CaseOutcome::Failed);
        let names: BTreeSet<&str> = failed.map(|(name, _)| name.as_str()).collect();
        names.iter().copied().filter(|name| !self.output(name).is_empty() || !self.has_subtest(&names, name)).collect()
    }

    /// Whether a case has a failure that the runner did not expect.
    pub fn is_unresolved(&self, name: &str) -> bool {
        self.unresolved.contains(name)
    }

    /// Notes that the runner itself expected a case to fail, so that the failure does not count if the command exits
    /// with status 0.
    pub fn resolve(&mut self, name: &str) {
        self.unresolved.remove(name);
    }

    /// Notes that the runner itself expected all failures so far, so that they do not count if the command exits with
    /// status 0.
    pub fn resolve_all(&mut self) {
        self.unresolved.clear();
    }

    /// Returns the cases that have started but not ended, omitting the parents of running subtests.
    pub fn running(&self) -> Vec<&str> {
        let names: BTreeSet<&str> = self.running.iter().map(String::as_str).collect();
        names.iter().copied().filter(|name| !self.has_subtest(&names, name)).collect()
    }

    /// Whether `names` contains a subtest of the case `parent`.
    fn has_subtest(&self, names: &BTreeSet<&str>, parent: &str) -> bool {
        SUBTEST_SEPARATORS.iter().any(|separator| {
            let prefix = format!("{parent}{separator}");
            let later = names.range::<&str, _>(prefix.as_str()..);
            later.take_while(|next| next.starts_with(&prefix)).any(|next| !self.nesting.is_outside(next, parent))
        })
    }
}
