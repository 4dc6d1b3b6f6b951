//! The reasons why a server cannot be used yet.

use crate::run::core::CommandError;

/// The reason why a server does not count as ready.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error("the program has ended")]
    Exited,
    /// The server listened on this port after its first start, but does not now.
    #[error("it does not listen on port {0}; if only some machines do, the key `ready` can say when it works")]
    MissingPort(u16),
    /// The server has no port, and started too recently to count as ready without one.
    #[error("it listens on no port")]
    NoPort,
    /// The node's `ready` command failed.
    #[error("`{command}` fails: {source}")]
    CommandFailed { command: String, source: CommandError },
}
