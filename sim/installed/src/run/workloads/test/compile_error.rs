//! The errors from compiling the user's Go or Rust test.
//!
//! `run/test/compile` builds the test on the host, before the run. The errors are defined here, and can be serialized,
//! because the test workload reports them from inside the run's isolated process.

use machine::MachineError;
use serde::{Deserialize, Serialize};

use crate::run::state::{IoError, MachineFailure};

/// The user's test could not be compiled on the host. The error is sent to the run's isolated process, which reports it
/// when the run reaches the test.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("cannot compile the tests of `{command}`: {source}")]
pub struct CompileError {
    /// The user's test command.
    pub command: String,
    pub source: BuildError,
}

/// The reason why building the user's test with `go` or `cargo` failed.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum BuildError {
    #[error(transparent)]
    Io(#[from] IoError),
    /// The build tool could not be run in its sandbox.
    #[error(transparent)]
    Sandbox(MachineFailure),
    /// The output of `cargo metadata`, or the stored result of an earlier build, is not the expected JSON.
    #[error("{message}")]
    InvalidJson { message: String },
    /// The test command has an option with which the build produces no test binary to run in the simulation.
    #[error("`{option}` leaves no test program for the runs; remove it")]
    UnsupportedOption { option: String },
    /// The build tool exited with an error. `output` is the last lines that it printed.
    #[error("{output}")]
    ToolFailed { output: String },
    /// The build failed, and so did the download of its dependencies afterwards.
    #[error("{build_output}\n{download_output}")]
    DownloadFailed { build_output: String, download_output: String },
    /// A wrapper saves how the build tool starts each test binary. It saved such a call in the directory `record`, but
    /// without its environment variables.
    #[error("{record} has no variables")]
    MissingVariables { record: String },
}

impl From<MachineError> for BuildError {
    fn from(error: MachineError) -> Self {
        Self::Sandbox(error.into())
    }
}

impl From<serde_json::Error> for BuildError {
    fn from(error: serde_json::Error) -> Self {
        Self::InvalidJson { message: error.to_string() }
    }
}
