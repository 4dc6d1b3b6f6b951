//! The reasons why a test does not compile.

use machine::MachineError;
use serde::{Deserialize, Serialize};

use crate::run::core::{IoError, MachineFailure};

/// A test that could not be compiled on the host. The error is sent to the isolated process, which reports it when the
/// run reaches the test.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("cannot compile the tests of `{command}`: {source}")]
pub struct CompileError {
    /// The user's test command.
    pub command: String,
    pub source: BuildError,
}

/// The reason why the build of a test with Go or cargo failed.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum BuildError {
    #[error(transparent)]
    Io(#[from] IoError),
    /// The tool could not be run in its sandbox.
    #[error(transparent)]
    Sandbox(MachineFailure),
    /// The output of `cargo metadata`, or the stored result of an earlier build, is not the expected JSON.
    #[error("{message}")]
    InvalidJson { message: String },
    #[error("`{option}` leaves no test program for the runs; remove it")]
    UnsupportedOption { option: String },
    #[error("it has no test program; name a package that has tests")]
    NoTestProgram,
    /// The tool failed. `output` is the last lines that it printed.
    #[error("{output}")]
    ToolFailed { output: String },
    /// The build failed, and so did the download of its dependencies afterwards.
    #[error("{build_output}\n{download_output}")]
    DownloadFailed { build_output: String, download_output: String },
    /// The recorder saved the call of a test program in the directory `record`, but not its environment.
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
