//! The reasons why an isolated process returns no result.
//!
//! Each run, and each job such as a `once` command, executes in a child process with its own namespaces.

use std::sync::Arc;

use harness::run::Failure;
use machine::MachineError;
use serde::{Deserialize, Serialize};

use super::{IoError, MachineFailure, Stop};
use crate::spec::{SystemError, secrets::Mask};

/// The reason why a job for an isolated process has no result.
///
/// The isolated process sends such errors to its parent, so they must be serializable. Each message already includes
/// the text of its source.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum RunError {
    /// The isolated process did not start, or sent no valid response. The `machine` crate reports this only as text.
    #[error("{0}")]
    IsolatedProcess(String),
    /// An operation on the machines failed, such as mounting a disk.
    #[error(transparent)]
    Machine(MachineFailure),
    /// An environment variable that the plan refers to is not available on this host.
    #[error(transparent)]
    Variables(MissingInput),
    /// A container image that the plan needs is not available on this host.
    #[error(transparent)]
    Images(MissingInput),
    /// The run stopped without a verdict. `check` is a code for the problem, such as `log-space`, and not the name of a
    /// checker. `detail` is the message.
    #[error("{detail}")]
    Stopped { check: String, detail: String },
    /// A checker reported a violation in a job that injects no faults, such as a `once` command.
    #[error("the run fails, although no fault occurs")]
    Violated,
    /// A checker reported this violation while the `learn` command was running the system.
    #[error("the system fails during `learn`: {0}")]
    ViolatedInLearn(String),
    /// `bench` was asked to run a system with container images on the real kernel.
    #[error("images run only on simulated machines; name a system file of installed programs")]
    ImagesOnRealKernel,
    /// A client failed while `bench` was running the system on the real kernel.
    #[error("a client exits with {status} on the real kernel; do all programs have ports of their own?")]
    ClientOnRealKernel { status: String },
    /// `bench` could not wait for a client on the real kernel.
    #[error("{0}")]
    WaitForClient(#[source] IoError),
}

/// A variable or an image that a plan needs, and that this host cannot provide.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct MissingInput {
    message: String,
    /// The original error. It is not serialized, which is harmless because it normally arises in the parent process.
    #[serde(skip)]
    source: Option<Arc<SystemError>>,
}

impl From<SystemError> for MissingInput {
    fn from(error: SystemError) -> Self {
        Self { message: error.to_string(), source: Some(Arc::new(error)) }
    }
}

impl RunError {
    /// Returns the code for this kind of error, such as `images`. A run's result stores it in the field that otherwise
    /// names the failing checker.
    pub fn check_name(&self) -> &str {
        match self {
            Self::Variables(_) => "variables",
            Self::Images(_) => "images",
            Self::Stopped { check, .. } => check,
            _ => "machine",
        }
    }

    /// Wraps the error from reading the environment variables that a plan refers to.
    pub(in crate::run) fn missing_variables(error: SystemError) -> Self {
        Self::Variables(error.into())
    }

    /// Wraps the error from fetching the container images that a plan needs.
    pub(in crate::run) fn missing_images(error: SystemError) -> Self {
        Self::Images(error.into())
    }

    /// Hides secret values in the messages that can quote a program's output.
    pub(in crate::run) fn masked(mut self, mask: &Mask) -> Self {
        if let Self::Stopped { detail, .. } | Self::ViolatedInLearn(detail) = &mut self {
            *detail = mask.hide(detail);
        }
        self
    }
}

impl From<Failure> for RunError {
    fn from(failure: Failure) -> Self {
        Self::Stopped { check: failure.check.to_owned(), detail: failure.detail }
    }
}

impl From<Stop> for RunError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Failed(failure) => failure.into(),
            // `ObserverDone` is no violation, but the runs that can end with it handle it themselves, and do not
            // convert it.
            Stop::Violated | Stop::NeedsControl(_) | Stop::ObserverDone => Self::Violated,
        }
    }
}

impl From<MachineError> for RunError {
    fn from(error: MachineError) -> Self {
        Self::Machine(error.into())
    }
}
