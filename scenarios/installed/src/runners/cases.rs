//! The cases of one test program, as its events arrive.

use std::collections::{BTreeMap, BTreeSet};

use harness::cases::CaseOutcome;

use crate::facts::Way;

/// These stand between the name of a case and that of a case within it.
const SEPARATORS: [&str; 2] = ["/", " > "];

/// The most bytes of a case's own output that are kept.
const TEXT_BYTES_MAX: usize = 1 << 16;

/// The cases, by their full names.
#[derive(Default)]
pub struct Cases {
    /// The name of the test program, with which the names of its cases begin.
    pub program: String,
    pub outcomes: BTreeMap<String, CaseOutcome>,
    texts: BTreeMap<String, String>,
    running: BTreeSet<String>,
    /// The cases whose own process has crashed or hung, while the runner went on.
    pub ways: BTreeMap<String, Way>,
    /// The files, classes and suites that have failed outside of their cases.
    groups: BTreeSet<String>,
    /// The failed cases and groups that no later attempt in the same suite has passed.
    unresolved: BTreeMap<String, BTreeMap<Suite, Unresolved>>,
    /// The cases with a failure that the runner did not count. If they then pass, the runner has retried them.
    tolerated: BTreeSet<(String, Suite)>,
    /// The cases and groups that have passed on a retry.
    pub retried: BTreeSet<String>,
    suite: Suite,
    /// Whether a runner has said that it reports cases.
    pub has_begun: bool,
    /// Whether it has stopped at a failure, and left out the remaining cases.
    pub is_cut_short: bool,
    /// Whether its own time limit has ended it.
    pub has_timed_out: bool,
    /// For Go: the case to which the next lines belong, and whether the program marks its own lines.
    pub speaker: Option<String>,
    pub has_marks: bool,
    /// How often each name has occurred in reports, in which names need not be unique.
    counts: BTreeMap<String, u64>,
}

/// Numbers the suites that one command runs. A pass in one suite says nothing about a case with the same name in
/// another, which may run in another directory or with other settings.
type Suite = u32;

/// The state of a failure that a retry may still resolve.
#[derive(Clone, Copy, PartialEq)]
enum Unresolved {
    /// The latest attempt failed. A pass within that attempt belongs to another phase or subtest, and changes nothing.
    Failed,
    /// Another attempt has started, and has no result yet.
    Retrying,
}

impl Cases {
    /// Notes that the command called a runner. Each call is a new suite, because nothing tells a retry, as in
    /// `pytest || pytest`, from a run with other settings.
    pub fn begin(&mut self) {
        self.has_begun = true;
        self.suite += 1;
    }

    pub fn start(&mut self, name: &str) {
        self.running.insert(name.to_owned());
        if let Some(state) = self.state(name) {
            *state = Unresolved::Retrying;
        }
        // A group reports no pass of its own. If one of its cases starts, a retry has loaded it and set it up.
        for (end, _) in name.match_indices(['.', ':', '/', ' ']) {
            if self.groups.contains(&name[..end]) {
                self.resolve_by_retry(&name[..end]);
            }
        }
    }

    /// The state of a case's failure in the current suite.
    fn state(&mut self, name: &str) -> Option<&mut Unresolved> {
        self.unresolved.get_mut(name)?.get_mut(&self.suite)
    }

    fn resolve_by_retry(&mut self, name: &str) {
        if self.unresolved.get_mut(name).and_then(|states| states.remove(&self.suite)).is_some() {
            self.retried.insert(name.to_owned());
        }
    }

    pub fn end(&mut self, name: &str) {
        self.running.remove(name);
    }

    pub fn add(&mut self, name: &str, outcome: CaseOutcome) {
        let known = self.outcomes.entry(name.to_owned()).or_insert(outcome);
        *known = outcome.max(*known);
        if outcome == CaseOutcome::Failed {
            self.unresolved.entry(name.to_owned()).or_default().insert(self.suite, Unresolved::Failed);
        } else if outcome != CaseOutcome::Skipped && self.state(name).copied() == Some(Unresolved::Retrying) {
            self.resolve_by_retry(name);
        }
        let key = (name.to_owned(), self.suite);
        if outcome == CaseOutcome::Tolerated {
            self.tolerated.insert(key);
        } else if outcome == CaseOutcome::Passed && self.tolerated.contains(&key) {
            self.retried.insert(name.to_owned());
        }
    }

    /// Adds the result of a whole attempt.
    pub fn finish(&mut self, name: &str, outcome: CaseOutcome) {
        // Some runners do not announce a retry.
        self.start(name);
        self.end(name);
        self.add(name, outcome);
    }

    /// Adds a case of a report. The second one with a name gets a number, so that it cannot stand in for the first.
    /// Returns the name that the case gets.
    pub fn add_reported(&mut self, name: &str, outcome: CaseOutcome, text: &str) -> String {
        let count = self.counts.entry(name.to_owned()).or_default();
        *count += 1;
        let name = if *count > 1 { format!("{name} #{count}") } else { name.to_owned() };
        self.add(&name, outcome);
        self.add_text(&name, text);
        name
    }

    pub fn fail_group(&mut self, name: &str, text: &str) {
        self.groups.insert(name.to_owned());
        self.add(name, CaseOutcome::Failed);
        self.add_text(name, text);
    }

    /// Whether other cases can lie within this one.
    pub fn is_group(&self, name: &str) -> bool {
        let has_inner = |prefix: String| {
            self.outcomes.range(prefix.clone()..).next().is_some_and(|(next, _)| next.starts_with(&prefix))
        };
        self.groups.contains(name) || SEPARATORS.iter().any(|separator| has_inner(format!("{name}{separator}")))
    }

    pub fn add_text(&mut self, name: &str, text: &str) {
        if text.trim().is_empty() {
            return;
        }
        let known = self.texts.entry(name.to_owned()).or_default();
        if known.len() < TEXT_BYTES_MAX {
            known.extend([text.trim_end(), "\n"]);
        }
    }

    /// The output of a case.
    pub fn text(&self, name: &str) -> &str {
        self.texts.get(name).map_or("", String::as_str)
    }

    /// The cases that have failed. One without a message has failed only because a case within it has.
    pub fn failed(&self) -> Vec<&str> {
        let all = self.outcomes.iter().filter(|(_, outcome)| **outcome == CaseOutcome::Failed);
        let all: BTreeSet<&str> = all.map(|(name, _)| name.as_str()).collect();
        all.iter().copied().filter(|name| !self.text(name).is_empty() || !has_inner(&all, name)).collect()
    }

    /// Whether a case failed, and did not pass on a later attempt.
    pub fn is_unresolved(&self, name: &str) -> bool {
        self.unresolved.get(name).is_some_and(|states| !states.is_empty())
    }

    /// Notes that the runner itself expected the failure of a case.
    pub fn resolve(&mut self, name: &str) {
        self.unresolved.remove(name);
    }

    /// Notes that the runner itself expected or retried all failures so far.
    pub fn resolve_all(&mut self) {
        self.unresolved.clear();
    }

    /// The innermost cases that have begun and not ended.
    pub fn running(&self) -> Vec<&str> {
        let all: BTreeSet<&str> = self.running.iter().map(String::as_str).collect();
        all.iter().copied().filter(|name| !has_inner(&all, name)).collect()
    }
}

fn has_inner(all: &BTreeSet<&str>, name: &str) -> bool {
    SEPARATORS
        .iter()
        .map(|separator| format!("{name}{separator}"))
        .any(|prefix| all.range::<&str, _>(prefix.as_str()..).next().is_some_and(|next| next.starts_with(&prefix)))
}
