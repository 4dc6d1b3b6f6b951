//! The ways in which a client fails to perform an operation that the run requested.

use std::{fmt, process::ExitStatus};

use crate::facts::frozen::{self, FrozenText};

/// The reason why a client's operation did not succeed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum OperationError {
    /// The error that the client reported, or else the error in its log.
    #[error("{0}")]
    Reported(String),
    /// The operation failed, but neither its result nor the client's log says why.
    #[error("the client names no error")]
    Unexplained,
    /// The client has gone on without the result, which may still come.
    #[error("no answer in time")]
    Slow,
    #[error(transparent)]
    ClientDown(#[from] ClientDown),
}

impl FrozenText for OperationError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Reported(text) => text.clone(),
            Self::Unexplained => frozen::NO_ERROR_REPORTED.to_owned(),
            Self::Slow => frozen::SLOW_CALL.to_owned(),
            Self::ClientDown(error) => error.frozen_text(),
        }
    }
}

/// A client that exited, was killed, or does not respond.
#[derive(Clone, Debug)]
pub struct ClientDown {
    /// Whether the client belongs to a workload table, such as `[workload.queue]`, and not to `[client]`.
    pub(super) is_worker: bool,
    /// `None` if the client is still running.
    pub(super) exit: Option<ClientExit>,
    /// The line of the client's log that names an error, or else its last line.
    pub(super) log_tail: Option<String>,
}

/// The way in which a client's program stopped running.
#[derive(Clone, Copy, Debug)]
pub(super) enum ClientExit {
    /// The client's program exited or crashed by itself.
    Exited(ExitStatus),
    /// The run killed the client.
    Killed,
}

impl fmt::Display for ClientDown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = if self.is_worker { "the program" } else { "the client" };
        match self.exit {
            None => write!(f, "{subject} does not answer")?,
            Some(ClientExit::Exited(status)) => write!(f, "{subject} ended with {status}")?,
            Some(ClientExit::Killed) => write!(f, "{subject} was killed")?,
        }
        match &self.log_tail {
            Some(line) => write!(f, ": {line}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for ClientDown {}

impl FrozenText for ClientDown {
    fn frozen_text(&self) -> String {
        let client = if self.is_worker { frozen::WORKER } else { frozen::CLIENT };
        let text = match self.exit {
            None => frozen::client_hangs(client),
            Some(ClientExit::Exited(status)) => frozen::client_exited(client, status),
            Some(ClientExit::Killed) => frozen::client_killed(client),
        };
        frozen::with_client_log(&text, self.log_tail.as_deref())
    }
}
