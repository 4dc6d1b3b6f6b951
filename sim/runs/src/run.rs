//! The options for a run, and the parts of its [`Outcome`].

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use serde::{Deserialize, Serialize};

pub use crate::recorder::{
    IdleStep,
    coverage::{Asked, Coverage, LeftOut, Target},
};
use crate::{costs::Costs, outcome::Outcome, survival::OtherLosses, verdict::Class};

/// The variable with the PID of the test that started a command.
pub const TEST_PID_VARIABLE: &str = "REENACT_TEST_PID";

/// The variable through which a process gets a failpoint, as in fail-rs.
pub const FAILPOINTS_VARIABLE: &str = "FAILPOINTS";

/// The only key of a JSON line with which a node of a `Cluster` names a fact that may be hidden, and the reason.
pub const HIDDEN_FACT: &str = "reenact-hidden-fact";

/// A node of a `Cluster` adds this to its last error if a failpoint explains it.
pub const AFTER_FAILPOINT: &str = "(after an injected failpoint returned)";

/// The names of the test defects that make a worker process itself misbehave. Tests enable them to check that the
/// harness copes with a lost worker.
pub const WORKER_DEFECTS: &[&str] =
    &["worker-aborts", "worker-allocates", "worker-hangs", "worker-overflows-stack", "worker-panics"];

/// The [`Verdict::check`] of a run that exceeded its real-time limit. Where such a run stops depends on the host, so
/// any two of them count as equal.
pub const RUN_TIMEOUT: &str = "run-timeout";

/// An invariant may check rarely and at random times, so a run waits this many times longer than for other progress.
pub const PATIENCE_FACTOR: u64 = 10;

/// The [`Verdict::check`] of a run whose files exceeded the space that they may use on the host.
pub const DISK_SPACE: &str = "disk-space";

/// The [`Verdict::check`] of a run that proves nothing, because none of its plan's faults had any effect.
pub const FAULTS_TOOK_EFFECT: &str = "faults-took-effect";

/// Controls what a run checks and records. Only `redraw` and `losses` change what happens in the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOptions {
    /// The names of the checkers to disable.
    pub without_checks: Vec<String>,
    /// Disables all checkers, to measure how much time they cost.
    pub without_any_check: bool,
    /// Writes the processes' logs to standard error, using this `tracing` filter.
    pub log: Option<String>,
    /// The file to which the run writes its whole trace: network frames, disk calls, timers and facts.
    pub record: Option<PathBuf>,
    /// The file to which the run writes the events that checkers see.
    pub events: Option<PathBuf>,
    /// Collects the data for the HTML report in [`Outcome::history`].
    #[serde(default)]
    pub report: bool,
    /// Switches the run to different random numbers from a given time on.
    #[serde(default)]
    pub redraw: Option<Redraw>,
    /// Halts the run this many simulated nanoseconds after its beginning, so that a debugger can inspect it.
    #[serde(default)]
    pub stop_at_ns: Option<u64>,
    /// Overrides the random choice of which unsynced writes each power loss drops. If this is set, even to an empty
    /// map, [`Outcome::losses`] describes all power losses.
    #[serde(default)]
    pub losses: Option<OtherLosses>,
    /// Allows the run to skip hashing its trace, which saves time. The hash is then 0, and only a violation has its
    /// [last events](Outcome::last_events).
    #[serde(default)]
    pub without_hash: bool,
    /// Puts the unabridged timeline into [`Outcome::timeline`], also if the run passes.
    #[serde(default)]
    pub timeline: Option<TimelineDetail>,
    /// Collects the events at which random plans can aim faults in [`Outcome::targets`].
    #[serde(default)]
    pub targets: bool,
}

/// The facts that an unabridged timeline shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimelineDetail {
    /// Those that the system lists for timelines, or that the plan names.
    MainFacts,
    /// Also every kind that is rare in the run.
    RareFacts,
}

impl RunOptions {
    /// Writes a run's events and trace to the files that these options name, if any. Returns `outcome`, or a harness
    /// error if a write fails.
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

/// Makes a run diverge from its plan's seed: from a given time on, it uses different random numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redraw {
    /// The simulator's time, in nanoseconds, from which the random numbers differ.
    pub at_ns: u64,
    /// The seed for the new random numbers.
    pub seed: u64,
}

/// How many times a run reached one of its plan's triggers, which are the events that it must reach to count as a pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerCount {
    /// The trigger as the plan spells it, such as the name of a fact or a pattern.
    pub fact: String,
    /// The number of times that the run reached it.
    pub count: u64,
}

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunStats {
    /// The number of steps in the trace. These are the simulator's steps, not the plan's.
    pub steps: u64,
    /// The number of events that checkers saw.
    pub events: u64,
    /// The names of the checkers that had something to check.
    pub checks_reached: Vec<String>,
    /// The number of client operations that succeeded.
    pub operations_committed: u64,
    /// How many times each kind of fault took effect.
    pub faults_fired: BTreeMap<String, u64>,
    /// The costs of the run that `compare` examines, other than simulated time.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    pub costs: Costs,
    /// The plan's steps that had no effect.
    #[serde(default)]
    pub idle_steps: Vec<IdleStep>,
    /// Simulated time from the first to the last step, in nanoseconds.
    pub simulated_ns: u64,
    /// The simulated time at which the plan's steps began, in nanoseconds.
    #[serde(default)]
    pub began_ns: u64,
    /// The facts, failpoints, operations and states that the run reached.
    #[serde(default, flatten)]
    pub coverage: Coverage,
    /// The names of the knobs (settings) that the plan sets.
    #[serde(default)]
    pub knobs_set: BTreeSet<String>,
}

/// How a run ended, as the simulator saw it. [`Outcome::new`] combines this with what the checkers found.
#[derive(Clone, Debug)]
pub struct Ended {
    /// The number of steps in the trace.
    pub steps: u64,
    /// The rolling hash of the trace.
    pub trace_hash: u64,
    /// The simulated duration of the run, in nanoseconds.
    pub simulated_ns: u64,
    /// Why the run ended early, if it did.
    pub failure: Option<Failure>,
}

/// A reason for ending a run early that does not come from a checker, such as a system that does not start.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The class of the resulting verdict.
    pub class: Class,
    /// The label that reports show in place of a checker's name.
    pub check: &'static str,
    /// The human-readable description.
    pub detail: String,
}

impl Failure {
    /// Creates a failure of class [`Class::Harness`]: a problem with the setup or with Reenact, not a bug in the
    /// system.
    pub fn harness(check: &'static str, detail: impl Into<String>) -> Self {
        Self { class: Class::Harness, check, detail: detail.into() }
    }
}
