//! The result of a run, as workers send it and commands use it.
//!
//! A [`RunResult`] owns the failures, the evidence and the notes of its run. The released type
//! [`Outcome`](crate::Outcome) has no fields for them, so `released` converts at the edge of the crate.

mod released;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    cases::TestCase,
    evidence::{Evidence, Term},
    failure::{About, Failure},
    plan::Plan,
    recorder::Record,
    report::RunHistory,
    run::{Ended, Outcome, RunStats, TriggerCount},
    survival::PowerLoss,
    system::System,
    verdict::Verdict,
};

/// The result of a run. It contains no real time and no path, so two runs of one plan have equal results.
///
/// Its JSON has all fields of an `Outcome`, and the others are optional. So `compare` reads the replies of an earlier
/// build's workers, from which it needs only the verdict and the statistics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunResult {
    /// The verdict: a pass, or the first failure with its place in the trace. Change it with `set_verdict`.
    pub verdict: Verdict,
    /// The failures. The first one is that of the verdict, and the others showed at the same event.
    #[serde(default)]
    pub failures: Vec<Failure>,
    /// The evidence of what the run did and checked.
    #[serde(default)]
    pub evidence: Evidence,
    /// The needs of a kept plan's failure that this run lacked, although it passed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmet_needs: Vec<Term>,
    /// The cases of a team's own test, if its runner has reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cases: Option<Vec<TestCase>>,
    /// The system's notes about a failing run.
    #[serde(default)]
    pub notes: Notes,
    /// How often the run reached each trigger, in the order of the plan.
    pub triggers: Vec<TriggerCount>,
    /// The statistics of the run.
    pub stats: RunStats,
    /// The rolling hash of the whole trace.
    #[serde(with = "crate::verdict::hex")]
    pub trace_hash: u64,
    /// The last events, as text.
    pub last_events: Vec<String>,
    /// A short timeline of the run, as text. Empty unless a checker reported a violation.
    #[serde(default)]
    pub timeline: Vec<String>,
    /// The data of a report, if the options asked for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Box<RunHistory>>,
    /// The parts of a report that only a failing run with [`RunOptions::report`](crate::RunOptions) collects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story: Option<Box<Story>>,
    /// The contents of the file from which the command `open` starts, if the system has that command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The power losses, if the options have other choices for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<PowerLoss>,
}

/// The course of a failing run, and of the subject of its failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Story {
    /// The timeline from the first step on, without gaps.
    pub timeline: Vec<String>,
    /// The subject in words, such as `job 14`. Empty if the run cannot follow it.
    pub subject: String,
    /// The events of the subject, and the faults among them.
    pub lines: Vec<String>,
    /// The positions of the steps that may have caused the failure, the most likely first.
    pub suspects: Vec<usize>,
    /// Whether the subject is missing, and the run suggests that it may still come.
    pub may_be_late: bool,
}

/// The notes of a system about a failing run, for its own later use, such as the files that the run used. Only the
/// system knows the type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Notes(serde_json::Value);

impl RunResult {
    /// The result of a run that has ended.
    pub fn new<S: System>(plan: &Plan<S>, ended: Ended, record: Record) -> Self {
        let Record { run, evidence, failures, story } = record;
        let mut result = Self { evidence, story, ..Self::with_fields_of(Outcome::new(plan, ended, run)) };
        if !failures.is_empty() {
            result.failures = failures;
        }
        result
    }

    /// The result of a run that never began, and so has no verdict.
    pub fn harness(check: &str, detail: impl Into<String>) -> Self {
        Self::with_fields_of(Outcome::harness(check, detail))
    }

    /// Replaces the verdict and all failures by a verdict that no checker reported.
    pub fn set_verdict(&mut self, verdict: Verdict) {
        self.failures = Vec::from_iter(Failure::of_verdict(&verdict));
        self.verdict = verdict;
    }

    /// Adds a clause to the message of the first failure.
    pub fn add_clause(&mut self, clause: &str) {
        let message = self.failures.first_mut().map(|failure| &mut failure.message);
        for text in message.into_iter().chain([&mut self.verdict.detail]) {
            text.extend(["; ", clause]);
        }
    }

    /// Keeps the state in which the run failed.
    pub fn keep_state(&mut self, state: &impl Serialize) {
        self.state = Some(crate::isolated::json_with_disks(state));
    }

    /// Whether another run of the same plan has ended in the same way. Only one of the two may have a story. A run that
    /// real time has ended has no trace, and only its failure repeats.
    pub(crate) fn is_repeated_by(&self, other: &Self) -> bool {
        let plain = |result: &Self| Self { story: None, ..result.clone() };
        let has_no_trace = self.trace_hash == 0 && other.trace_hash == 0;
        has_no_trace && self.verdict.fingerprint == other.verdict.fingerprint || plain(self) == plain(other)
    }

    /// The details of the first failure.
    pub fn about(&self) -> Option<&About> {
        self.failures.first().map(|failure| &failure.about)
    }

    /// The output of programs about the first failure.
    pub fn quoted(&self) -> &str {
        self.failures.first().map_or("", |failure| &failure.quoted)
    }

    /// Whether the run reached every trigger of its plan.
    pub fn is_armed(&self) -> bool {
        self.triggers.iter().all(|trigger| trigger.count > 0)
    }
}

impl Notes {
    /// Stores the notes of a system.
    pub fn new(notes: &impl Serialize) -> Self {
        Self(serde_json::to_value(notes).expect("notes are plain data"))
    }

    /// Returns the notes with their type, or empty ones if the run has none.
    pub fn typed<T: DeserializeOwned + Default>(&self) -> T {
        Option::<T>::deserialize(&self.0).expect("a system reads only its own notes").unwrap_or_default()
    }
}
