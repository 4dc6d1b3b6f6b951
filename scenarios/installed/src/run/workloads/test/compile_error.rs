//! The reasons why a test does not compile.

use serde::{Deserialize, Serialize};

/// A test that could not be compiled on the host. The error is sent to the isolated process, which reports it when the
/// run reaches the test.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("cannot compile the tests of `{command}`: {reason}")]
pub struct CompileError {
    /// The user's test command.
    pub command: String,
    pub reason: String,
}
