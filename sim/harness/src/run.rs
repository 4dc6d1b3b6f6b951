//! The options and the outcome of a run.
//!
//! An outcome is what [`System::run`] returns. It contains no real time and no path, so that two runs of one plan have
//! equal outcomes. Workers and commands use a [`RunResult`](crate::result::RunResult) instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use serde::{Deserialize, Serialize};

pub use crate::recorder::{
    IdleStep,
    coverage::{Asked, Coverage, LeftOut, Target},
};
use crate::{
    costs::Costs,
    plan::Plan,
    recorder::RecordedRun,
    report::RunHistory,
    survival::{OtherLosses, PowerLoss},
    system::System,
    verdict::{Class, Verdict},
};

/// Defects of worker processes, which only tests switch on.
pub const WORKER_DEFECTS: &[&str] =
    &["worker-aborts", "worker-allocates", "worker-hangs", "worker-overflows-stack", "worker-panics"];

/// The name that reports show instead of a checker if a run has used up its real time. Where such a run stops depends
/// on the host, so two of them count as equal.
pub const RUN_TIMEOUT: &str = "run-timeout";

/// The name that reports show instead of a checker if the files of a run have used up their space on the host.
#[doc(hidden)]
pub const DISK_SPACE: &str = "disk-space";

/// The name that reports show instead of a checker if no fault of a plan did anything.
pub(crate) const FAULTS_TOOK_EFFECT: &str = "faults-took-effect";

/// How a run is observed. Only `redraw` and `losses` change the run itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOptions {
    /// Checkers that are left out, by name.
    pub without_checks: Vec<String>,
    /// Leaves out all checkers, to measure their cost.
    pub without_any_check: bool,
    /// Writes the logs of the processes to standard error, filtered in `tracing`'s filter language.
    pub log: Option<String>,
    /// The file for the whole trace: frames, disk calls, timers and facts.
    pub record: Option<PathBuf>,
    /// The file for the events that checkers see.
    pub events: Option<PathBuf>,
    /// Collects the data of a report in [`Outcome::history`].
    #[serde(default)]
    pub report: bool,
    /// Makes the run draw other random numbers from some time on.
    #[serde(default)]
    pub redraw: Option<Redraw>,
    /// Halts the run at this time after its beginning, so that a debugger can look at it.
    #[serde(default)]
    pub stop_at_ns: Option<u64>,
    /// Replaces the random choices of what power losses lose. The outcome then describes all power losses.
    #[serde(default)]
    pub losses: Option<OtherLosses>,
    /// Lets the run skip the hash of its trace, which saves time. The hash is then 0.
    #[serde(default)]
    pub without_hash: bool,
}

impl RunOptions {
    /// Writes the events and the trace of a run, if the options name files for them. Returns the outcome of
    /// the run, or the reason why a file cannot be written.
    pub fn write_files(&self, outcome: Outcome, events: Option<&[u8]>, trace: &[u8]) -> Outcome {
        let events = self.events.as_ref().zip(events);
        let trace = self.record.as_ref().map(|path| (path, trace));
        for (path, contents) in events.into_iter().chain(trace) {
            if let Err(error) = std::fs::write(path, contents) {
                return Outcome::harness("files", format!("cannot write {}: {error}", path.display()));
            }
        }
        outcome
    }
}

/// Other random numbers than those of the plan's seed, from some time on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redraw {
    /// The true time from which on the numbers differ.
    pub at_ns: u64,
    /// The seed of the other random numbers.
    pub seed: u64,
}

/// How often a run reached a trigger of its plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerCount {
    /// The fact or the pattern.
    pub fact: String,
    /// The number of times.
    pub count: u64,
}

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunStats {
    /// Steps of the trace.
    pub steps: u64,
    /// Events that checkers saw.
    pub events: u64,
    /// The checkers that had at least one event to check.
    pub checks_reached: Vec<String>,
    /// Client operations that succeeded.
    pub operations_committed: u64,
    /// How often each kind of fault took effect.
    pub faults_fired: BTreeMap<String, u64>,
    /// The costs of the run, apart from simulated time.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    pub costs: Costs,
    /// The steps of the plan that did nothing.
    #[serde(default)]
    pub idle_steps: Vec<IdleStep>,
    /// Simulated time from the first to the last step, in nanoseconds.
    pub simulated_ns: u64,
    /// When the steps of the plan began, in nanoseconds of simulated time.
    #[serde(default)]
    pub began_ns: u64,
    /// Everything that the run reached.
    #[serde(default, flatten)]
    pub coverage: Coverage,
    /// The knobs that the plan sets.
    #[serde(default)]
    pub knobs_set: BTreeSet<String>,
}

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The verdict.
    pub verdict: Verdict,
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
    /// The state in which the run failed, as text, if the command `open` of the system can start
    /// from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The power losses, if the options have other choices for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<PowerLoss>,
}

/// How a run ended, apart from violations.
#[derive(Clone, Debug)]
pub struct Ended {
    /// Steps of the trace.
    pub steps: u64,
    /// The rolling hash of the trace.
    pub trace_hash: u64,
    /// Simulated time, in nanoseconds.
    pub simulated_ns: u64,
    /// Why the run ended early, if it did.
    pub failure: Option<Failure>,
}

/// A failure that no checker reports, such as a system that does not start.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The class of the verdict.
    pub class: Class,
    /// The name that reports show instead of a checker.
    pub check: &'static str,
    /// The description.
    pub detail: String,
}

impl Failure {
    /// A failure of the harness itself.
    pub fn harness(check: &'static str, detail: impl Into<String>) -> Self {
        Self { class: Class::Harness, check, detail: detail.into() }
    }
}

impl Outcome {
    /// The outcome of a run that never began.
    pub fn harness(check: &str, detail: impl Into<String>) -> Self {
        Self {
            verdict: Verdict::harness(check, detail),
            triggers: Vec::new(),
            stats: RunStats::default(),
            trace_hash: 0,
            last_events: Vec::new(),
            timeline: Vec::new(),
            history: None,
            state: None,
            losses: Vec::new(),
        }
    }

    /// The outcome of a run. A violation takes precedence over a failure, and a failure over
    /// triggers that the run never reached, and faults that did nothing.
    pub fn new<S: System>(plan: &Plan<S>, ended: Ended, recorded: RecordedRun) -> Self {
        let Ended { steps, trace_hash, simulated_ns, failure } = ended;
        let missed = recorded.triggers.iter().find(|(_, count)| *count == 0).map(|(name, _)| name.clone());
        let other =
            |class, check: &str, detail: String| Verdict::new(class, check, detail, steps, simulated_ns, trace_hash);
        let verdict = match (&recorded.violation, failure, missed) {
            (Some(record), ..) => Verdict::of_violation(record, trace_hash),
            (None, Some(failure), _) => other(failure.class, failure.check, failure.detail),
            (None, None, Some(name)) => {
                other(Class::Unarmed, "triggers-reached", format!("the run never reached `{name}`"))
            }
            (None, None, None) if recorded.is_idle => {
                other(Class::Unarmed, FAULTS_TOOK_EFFECT, "no fault of the plan did anything".to_owned())
            }
            (None, None, None) => Verdict::pass(steps, simulated_ns, trace_hash),
        };
        Self {
            verdict,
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
            state: None,
            losses: Vec::new(),
        }
    }

    /// Returns the outcome as JSON. Crates that call this function and `from_json` do not compile serde's code again.
    #[inline(never)]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("an outcome is plain data")
    }

    /// Reads an outcome. `None` if the text is incomplete.
    #[inline(never)]
    pub fn from_json(bytes: &[u8]) -> Option<Self> {
        serde_json::from_str(std::str::from_utf8(bytes).ok()?).ok()
    }

    /// Whether the run reached every trigger of its plan.
    pub fn is_armed(&self) -> bool {
        self.triggers.iter().all(|trigger| trigger.count > 0)
    }
}
