//! The evidence of one attempt to hit a fault target.

use serde::{Deserialize, Serialize};

/// One attempt by a run to hit a fault target, such as a crash point. It also carries the number of targets that exist,
/// so that summaries can report coverage.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Aim {
    /// Whether the target is a pair: an activity, such as an admin command, during a cluster condition, such as a
    /// machine being down. Otherwise `target` gives its kind.
    pub is_pair: bool,
    /// The phase that the system is in, such as `start` or an admin command. For a pair, this is the cluster condition.
    pub situation: String,
    /// The total number of phases (values of `situation`) that have targets. For a pair, this counts cluster
    /// conditions.
    pub situations: u64,
    /// The name of the crash point, or the activity of the pair. If it is empty, this aim only reports the totals
    /// `situations` and `subjects`.
    pub subject: String,
    /// The total number of crash points or activities in this situation.
    pub subjects: u64,
    /// The fault that the plan injects at the target, such as `kill of one`.
    pub way: String,
    /// Whether the run hit the target.
    pub is_hit: bool,
    /// The kind of target. Pairs leave this at its default.
    #[serde(default, skip_serializing_if = "Target::is_crash_point")]
    pub target: Target,
    /// The steps of the plan that decide whether the target was hit. The planner sets this, and it is cleared once
    /// `is_hit` is known.
    #[serde(skip)]
    pub steps: Option<AimSteps>,
}

/// The kind of place at which a plan tries to inject a fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// A file operation right after which a program is crashed.
    #[default]
    CrashPoint,
    /// A system call that is made to fail.
    Call,
    /// A function or file operation at which one thread is suspended while the others keep running.
    Hold,
    /// A combination of a place, a fault and an activity, at least one of which matches a `--focus` word.
    Combination,
}

/// The two steps of a plan that must take effect for a run to hit a fault target. Steps are numbered from 1, and 0
/// stands for the start of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AimSteps {
    /// The step that starts the phase in which the target lies, such as an admin command. After that step, the fault
    /// waits for its target.
    pub begin: usize,
    /// The step that injects the fault.
    pub fault: usize,
}

impl Target {
    /// Whether this is `CrashPoint`, the default, which serialization omits.
    fn is_crash_point(&self) -> bool {
        *self == Self::CrashPoint
    }
}
