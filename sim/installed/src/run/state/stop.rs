//! The reasons why a run stops before its script is finished.
//!
//! Nearly every function of a run returns `Result<_, Stop>`, so that `?` unwinds the script from any depth.

use std::{fmt, io::ErrorKind};

use harness::run::{DISK_SPACE, Failure, RUN_TIMEOUT};
use machine::MachineError;

/// The reason why a run stops early.
#[derive(Debug)]
pub enum Stop {
    /// A checker reported a violation.
    Violated,
    /// A checker reported a violation, but the failing command may never have been able to work. Only a control run
    /// (another run, without faults) can show whether the system or the system file is to blame.
    NeedsControl(SuspectedMistake),
    /// A run that needs no verdict has collected enough. Either a recording run reached its limit of system calls, or a
    /// control run reached the point that it was asked about.
    ObserverDone,
    /// The run cannot reach a verdict, for example because its setup is wrong or because it tested too little.
    Failed(Failure),
}

/// A violation that may be a mistake in the system file and not a bug. It describes the control run (a rerun without
/// faults) that tells the two apart.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SuspectedMistake {
    /// The name of the `[admin.NAME]` task that the control runs on its own, and the node that the plan named for it,
    /// if any. With `None`, the control is the same plan without faults.
    pub table: Option<(String, Option<String>)>,
    /// The message that blames the system file. It is reported if the same command also fails in the control run.
    pub mistake: String,
}

/// Returns the error that stops the run without a verdict. `check` is a code for the problem, such as `log-space`, and
/// `detail` is the message for the user.
pub fn fail<T>(check: &'static str, detail: impl Into<String>) -> Result<T, Stop> {
    Err(Stop::Failed(Failure::harness(check, detail)))
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violated | Self::NeedsControl(_) | Self::ObserverDone => {
                f.write_str("the run fails, although no fault occurs")
            }
            Self::Failed(failure) => f.write_str(&failure.detail),
        }
    }
}

impl From<MachineError> for Stop {
    fn from(error: MachineError) -> Self {
        Self::Failed(match error.kind() {
            ErrorKind::StorageFull => {
                Failure::harness(DISK_SPACE, format!("{error}; let it write less, or raise `disk-space` in [run]"))
            }
            ErrorKind::TimedOut => Failure::harness(RUN_TIMEOUT, error.to_string()),
            _ => Failure::harness("machine", error.to_string()),
        })
    }
}
