//! The reasons why a server cannot be used yet.

use crate::{
    facts::frozen::{self, FrozenText},
    run::state::CommandError,
    spec::secrets::Mask,
};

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
    #[error("it has not reported `{0}`")]
    MissingFact(String),
    /// The node's `ready` command failed.
    #[error("`{command}` fails: {source}")]
    CommandFailed { command: String, source: CommandError },
}

impl NotReady {
    /// Returns the text for a fingerprint, whose wording never changes. Unlike `frozen_text`, it omits the hint about a
    /// missing port and the output of the `ready` command.
    pub fn frozen_summary(&self, mask: &Mask) -> String {
        match self {
            Self::Exited | Self::NoPort | Self::MissingFact(_) => self.frozen_text(),
            Self::MissingPort(port) => frozen::missing_port(*port),
            Self::CommandFailed { command, .. } => frozen::ready_command(&mask.with_stand_ins(command)),
        }
    }
}

impl FrozenText for NotReady {
    fn frozen_text(&self) -> String {
        match self {
            Self::Exited => frozen::SERVER_EXITED.to_owned(),
            Self::MissingPort(port) => frozen::missing_port_with_hint(*port),
            Self::MissingFact(fact) => format!("no fact `{fact}`"),
            Self::NoPort => frozen::NO_PORT.to_owned(),
            Self::CommandFailed { command, source } => frozen::command_fails(command, &source.frozen_text()),
        }
    }
}
