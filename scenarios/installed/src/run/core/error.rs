//! The reasons why an isolated process gives no result.

use std::io;

use harness::run::Failure;
use machine::MachineError;
use serde::{Deserialize, Serialize};

use super::Stop;
use crate::spec::{SystemError, secrets::Mask};

/// A job without a result. Errors travel between processes, so their causes are texts.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum RunError {
    /// The isolated process or its machines have failed.
    #[error("{0}")]
    Machine(String),
    /// This host lacks a variable of the plan.
    #[error("{0}")]
    Variables(String),
    /// This host lacks an image of the plan.
    #[error("{0}")]
    Images(String),
    /// The run has ended without a verdict.
    #[error("{detail}")]
    Stopped { check: String, detail: String },
    #[error("the run fails, although no fault occurs")]
    Violated,
    #[error("the system fails during `learn`: {0}")]
    ViolatedInLearn(String),
    #[error("images run only on simulated machines; name a system file of installed programs")]
    ImagesOnRealKernel,
    #[error("a client exits with {status} on the real kernel; do all programs have ports of their own?")]
    ClientOnRealKernel { status: String },
}

impl RunError {
    /// The name of the check that a run without a verdict reports.
    pub fn check(&self) -> &str {
        match self {
            Self::Variables(_) => "variables",
            Self::Images(_) => "images",
            Self::Stopped { check, .. } => check,
            _ => "machine",
        }
    }

    pub(in crate::run) fn of_variables(error: SystemError) -> Self {
        Self::Variables(error.to_string())
    }

    pub(in crate::run) fn of_images(error: SystemError) -> Self {
        Self::Images(error.to_string())
    }

    /// Takes the secrets out of the texts that come from programs.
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
            Stop::Violated | Stop::Doubted(_) | Stop::Observed => Self::Violated,
        }
    }
}

impl From<MachineError> for RunError {
    fn from(error: MachineError) -> Self {
        Self::Machine(error.to_string())
    }
}

impl From<io::Error> for RunError {
    fn from(error: io::Error) -> Self {
        Self::Machine(error.to_string())
    }
}
