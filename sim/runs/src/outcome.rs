//! The outcome of a run, as systems return it and workers send it to commands.
//!
//! A corpus stores failures and evidence as data, so rewording a message does not break it.

pub mod cause;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::cause::{Cause, FileDamage, GuiltyStep, Proof};
use crate::{
    account::RunHistory,
    aiming::Recording,
    cases::TestCase,
    evidence::{Evidence, Term},
    failure::{FailureDetails, ReportedFailure},
    plan::{Plan, written::WrittenBytes},
    recorder::RecordedRun,
    run::{Ended, FAULTS_TOOK_EFFECT, RunStats, TriggerCount},
    survival::PowerLoss,
    system::System,
    verdict::{Class, Verdict},
};

/// The result of a run. It contains no real times and no host paths, so two runs of the same plan have equal results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// A pass, or the first failure and its position in the trace. Use `set_verdict` to change it, so that `failures`
    /// stays consistent.
    pub verdict: Verdict,
    /// The run's failures as structured data. The first one matches the verdict. The others were found at the same
    /// event, or did not end the run.
    #[serde(default)]
    pub failures: Vec<ReportedFailure>,
    /// Counters for what the run did and checked.
    #[serde(default)]
    pub evidence: Evidence,
    /// For a saved failing plan that now passes, the conditions of the original failure that this run did not meet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmet_needs: Vec<Term>,
    /// The results of the cases in the user's test suite, if its test runner reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cases: Option<Vec<TestCase>>,
    /// System-specific data about the run, which the system needs later to shrink or explain a failure.
    #[serde(default)]
    pub notes: SystemNotes,
    /// How many times the run reached each of the plan's triggers (the events that it must reach to count as a pass),
    /// in plan order.
    pub triggers: Vec<TriggerCount>,
    /// The statistics of the run.
    pub stats: RunStats,
    /// The rolling hash of the whole trace.
    #[serde(with = "crate::verdict::hex")]
    pub trace_hash: u64,
    /// Hashes of the bytes that the programs wrote, if the system has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<WrittenBytes>,
    /// The labels of the writes whose bytes were different when the plan was run a second time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differing_writes: Vec<String>,
    /// The last events of the run, as text.
    pub last_events: Vec<String>,
    /// A short timeline of the run, as text. Empty unless a checker reported a violation.
    #[serde(default)]
    pub timeline: Vec<String>,
    /// The data for the HTML report, if the options asked for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Box<RunHistory>>,
    /// The full timeline and the events that concern the failure's subject. Only a failing run with
    /// [`RunOptions::report`](crate::RunOptions::report) collects them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story: Option<Box<Story>>,
    /// The state in which the run failed, such as its disks, as JSON. The `open` command starts a program on it. `None`
    /// if the system has no such command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The file that has the state instead, on its way from a run to the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_file: Option<std::path::PathBuf>,
    /// The writes that each power loss dropped. Empty unless [`RunOptions::losses`](crate::RunOptions::losses) is set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<PowerLoss>,
    /// The bytes that the disks held at their last boot, or received later. A trace does not show their cost.
    #[serde(default)]
    pub disk_bytes: u64,
    /// The `caused by` parts of the `known` entry that accepts the failure, which control runs confirmed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmed_parts: Vec<String>,
    /// A sentence for each known bug that the failure matches or resembles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    /// The steps that fresh seeds have confirmed as the cause. Commands fill this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<Box<Proof>>,
    /// The events at which random plans can aim faults, if the options asked for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub targets: Option<Box<Recording>>,
}

/// The detailed account of a failing run for its report: the full timeline, and what happened to the failure's subject
/// (such as the key that was lost).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Story {
    /// The complete timeline, starting at the first step.
    pub timeline: Vec<String>,
    /// A description of the subject, such as `job 14`. Empty if the run cannot trace it.
    pub subject: String,
    /// The events that concern the subject, interleaved with the faults between them.
    pub lines: Vec<String>,
    /// The zero-based indices of the steps that may have caused the failure, most likely first.
    pub suspects: Vec<usize>,
    /// Whether the missing item, such as a job or a message, may only be late rather than lost, because other items in
    /// the run arrived late.
    pub may_be_late: bool,
    /// The files that the likeliest faults damaged, and the new warnings in the logs, as lines of the report.
    #[serde(default)]
    pub damage: Vec<String>,
    /// The zero-based index of the step that probably did the damage, if the run has direct evidence for one.
    #[serde(default)]
    pub damaging_step: Option<usize>,
    /// The disk model and the plan's other choices, such as `disk = posix`.
    #[serde(default)]
    pub settings: Vec<String>,
    /// The results of the extra runs that searched for the cause, as lines of the report. Commands fill this in.
    #[serde(default)]
    pub experiments: Vec<String>,
    /// The faults that affected files, the likeliest cause first.
    #[serde(default)]
    pub file_damages: Vec<FileDamage>,
    /// The step without which a rerun passes. Commands fill this in.
    #[serde(default)]
    pub guilty: Option<GuiltyStep>,
    /// Whether an experiment reproduced the failure without any power loss, so that lost writes cannot be its cause.
    #[serde(default)]
    pub fails_without_power_loss: bool,
}

/// Data that a system attaches to a run's result for its own later use, such as the files that the run used. The
/// harness passes it along as opaque JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SystemNotes(serde_json::Value);

impl Outcome {
    /// Builds the outcome of a finished run. The verdict is a checker's violation if there is one, or else the failure
    /// in `ended`. Without either, the run passes, unless it missed an event in the plan's `trigger` list, or none of
    /// its faults had any effect. Such a run is `unarmed`: it proves nothing.
    pub fn new<S: System>(plan: &Plan<S>, ended: Ended, recorded: RecordedRun) -> Self {
        let Ended { steps, trace_hash, simulated_ns, failure } = ended;
        let missed_trigger = recorded.triggers.iter().find(|(_, count)| *count == 0).map(|(name, _)| name.clone());
        let verdict_at_end =
            |class, check: &str, detail: String| Verdict::new(class, check, detail, steps, simulated_ns, trace_hash);

        let verdict = if let Some(record) = &recorded.violation {
            Verdict::of_violation(record, trace_hash)
        } else if let Some(failure) = failure {
            verdict_at_end(failure.class, failure.check, failure.detail)
        } else if let Some(name) = missed_trigger {
            verdict_at_end(Class::Unarmed, "triggers-reached", format!("the run never reached `{name}`"))
        } else if recorded.is_idle {
            verdict_at_end(Class::Unarmed, FAULTS_TOOK_EFFECT, "no fault of the plan did anything".to_owned())
        } else {
            Verdict::pass(steps, simulated_ns, trace_hash)
        };

        // The checkers know more about their failures than the verdict does.
        let mut outcome = Self::from_verdict(verdict);
        if !recorded.failures.is_empty() {
            outcome.failures = recorded.failures;
        }
        Self {
            evidence: recorded.evidence,
            triggers: recorded.triggers.into_iter().map(|(fact, count)| TriggerCount { fact, count }).collect(),
            stats: RunStats {
                steps,
                events: recorded.events,
                checks_reached: recorded.checks_reached,
                operations_committed: recorded.operations,
                faults_fired: recorded.faults,
                costs: recorded.costs,
                idle_steps: recorded.idle_steps,
                simulated_ns,
                began_ns: recorded.began_ns,
                coverage: recorded.coverage,
                knobs_set: plan.knobs.iter().map(|(name, _)| name.to_owned()).collect(),
            },
            trace_hash,
            last_events: recorded.last_events,
            timeline: recorded.timeline,
            history: recorded.history,
            story: recorded.story,
            targets: recorded.targets,
            ..outcome
        }
    }

    /// Serializes the outcome as JSON. Using this function and `from_json` saves other crates from compiling serde's
    /// generic code again.
    #[inline(never)]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("an outcome is plain data")
    }

    /// Parses an outcome from JSON. Returns `None` if the input is truncated or otherwise invalid.
    #[inline(never)]
    pub fn from_json(bytes: &[u8]) -> Option<Self> {
        serde_json::from_str(std::str::from_utf8(bytes).ok()?).ok()
    }

    /// Creates the outcome of a run that could not be performed, such as one with an invalid setup.
    pub fn harness(check: &str, detail: impl Into<String>) -> Self {
        Self::from_verdict(Verdict::harness(check, detail))
    }

    /// Creates an outcome of which only the verdict is known.
    pub fn from_verdict(verdict: Verdict) -> Self {
        Self {
            failures: ReportedFailure::from_verdict(&verdict).into_iter().collect(),
            verdict,
            evidence: Evidence::default(),
            unmet_needs: Vec::new(),
            cases: None,
            notes: SystemNotes::default(),
            triggers: Vec::new(),
            stats: RunStats::default(),
            trace_hash: 0,
            written: None,
            differing_writes: Vec::new(),
            last_events: Vec::new(),
            timeline: Vec::new(),
            history: None,
            story: None,
            state: None,
            state_file: None,
            losses: Vec::new(),
            disk_bytes: 0,
            confirmed_parts: Vec::new(),
            hints: Vec::new(),
            proof: None,
            targets: None,
        }
    }

    /// Replaces the verdict with one that no checker reported, and resets `failures` to match it.
    pub fn set_verdict(&mut self, verdict: Verdict) {
        self.failures = ReportedFailure::from_verdict(&verdict).into_iter().collect();
        self.verdict = verdict;
    }

    /// Makes the failure at `index` the first one, and so the verdict. The position in the trace stays.
    pub fn lead_with(&mut self, index: usize) {
        self.failures[..=index].rotate_right(1);
        let ReportedFailure { class, check, fingerprint, message, .. } = self.failures[0].clone();
        let headline = fingerprint.split_once('/').map_or("", |(_, rest)| rest).replacen('/', ": ", 1);
        let detail = format!("{headline}: {message}");
        self.verdict = Verdict { class, check, fingerprint, detail, ..self.verdict.clone() };
        // The story is about the former verdict.
        self.story = None;
    }

    /// Appends a semicolon and `clause` to the verdict's detail and to the first failure's message.
    pub fn append_to_message(&mut self, clause: &str) {
        if let Some(failure) = self.failures.first_mut() {
            failure.message.extend(["; ", clause]);
        }
        self.verdict.detail.extend(["; ", clause]);
    }

    /// Stores the state in which the run failed, such as its disks, as JSON for the `open` command.
    pub fn set_state(&mut self, state: &impl Serialize) {
        self.state = Some(crate::isolated::large_value_to_json(state));
    }

    /// Whether `other`, a second run of the same plan, had the same result.
    ///
    /// The `story` field is ignored, because only one of the runs may have collected it. A run that was stopped at a
    /// real-time limit has no trace hash, so two such runs only need the same fingerprint. Different written bytes
    /// never discard a failure.
    pub fn is_repeated_by(&self, other: &Self) -> bool {
        let both_lack_trace = self.trace_hash == 0 && other.trace_hash == 0;
        if both_lack_trace && self.verdict.fingerprint == other.verdict.fingerprint {
            return true;
        }

        let comparable =
            |result: &Self| Self { story: None, written: None, differing_writes: Vec::new(), ..result.clone() };
        self.fails_alike_with_different_bytes(other) || comparable(self) == comparable(other)
    }

    /// Returns the labels of the writes whose bytes differ in `other`, a second run of the same plan.
    pub fn writes_differing_from(&self, other: &Self) -> Vec<String> {
        WrittenBytes::differing_labels(self.written.as_ref(), other.written.as_ref())
    }

    /// Whether `other`, a second run of the same plan, wrote different bytes, but ended with the same violation.
    ///
    /// Such bytes change the trace if their length differs, and the fingerprint if it quotes them. So it is enough
    /// that one of the two is equal.
    pub fn fails_alike_with_different_bytes(&self, other: &Self) -> bool {
        let is_same_check = self.verdict.class == other.verdict.class && self.verdict.check == other.verdict.check;
        let is_alike = self.verdict.fingerprint == other.verdict.fingerprint || self.trace_hash == other.trace_hash;
        self.verdict.class.is_violation() && is_same_check && is_alike && !self.writes_differing_from(other).is_empty()
    }

    /// Returns the rule, subject, machine and step of the first failure, or `None` if there is no failure.
    pub fn failure_details(&self) -> Option<&FailureDetails> {
        self.failures.first().map(|failure| &failure.details)
    }

    /// Returns the fault that most likely damaged a file, judging from this run alone.
    pub fn likeliest_damage(&self) -> Option<&FileDamage> {
        self.story.as_ref()?.file_damages.iter().find(|damage| damage.is_suspect)
    }

    /// Returns the cause that this run alone suggests.
    pub fn guessed_cause(&self) -> Option<&Cause> {
        self.likeliest_damage()?.cause.as_ref()
    }

    /// Returns the step without which a rerun passes.
    pub fn guilty_step(&self) -> Option<&GuiltyStep> {
        self.story.as_ref()?.guilty.as_ref()
    }

    /// Returns the fault of the [guilty step](Self::guilty_step), and its file or function.
    pub fn confirmed_cause(&self) -> Option<&Cause> {
        self.guilty_step()?.cause.as_ref()
    }

    /// Whether experiments have named any step as a cause, if only as a likely one.
    pub fn has_tested_cause(&self) -> bool {
        self.guilty_step().is_some() || self.proof.is_some()
    }

    /// Returns the program output that the first failure quotes, such as the last error in a log. It may be empty.
    pub fn quoted_output(&self) -> &str {
        self.failures.first().map_or("", |failure| &failure.quoted)
    }

    /// Whether the run reached every event in its plan's `trigger` list, which a run must do to count as a pass.
    pub fn is_armed(&self) -> bool {
        self.triggers.iter().all(|trigger| trigger.count > 0)
    }
}

impl SystemNotes {
    /// Converts a system's own data about a run to JSON, so that the run's result can carry it.
    pub fn new(notes: &impl Serialize) -> Self {
        Self(serde_json::to_value(notes).expect("notes are plain data"))
    }

    /// Deserializes the notes, or returns the default if the run has none. Panics if they are not a `T`.
    pub fn typed<T: DeserializeOwned + Default>(&self) -> T {
        Option::<T>::deserialize(&self.0).expect("a system reads only its own notes").unwrap_or_default()
    }
}
