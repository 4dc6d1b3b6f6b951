//! The ways in which a command from the system file fails on a simulated machine.

use std::fmt;

use harness::plan::Nanos;

use crate::{
    facts::frozen::{self, FrozenText},
    log_tail,
};

/// A command that did not succeed. Faults often cause this, so it is an ordinary result and does not end the run.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CommandError {
    /// The command exited with a non-zero status, or a signal killed it.
    #[error("{0}")]
    Failed(OutputTail),
    /// The run waited `limit` for the command, and then killed it.
    #[error("it did not end within {limit}; {output}")]
    TimedOut { limit: Nanos, output: OutputTail },
    /// The command ran in the background, and the run killed it at its deadline.
    #[error("it did not end in time; {0}")]
    MissedDeadline(OutputTail),
    /// The command could not start, because its machine was switched off.
    #[error("{machine} has no power")]
    NoPower { machine: String },
}

impl FrozenText for CommandError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Failed(output) => output.frozen_text(),
            Self::TimedOut { limit, output } => frozen::timed_out(limit, &output.frozen_text()),
            Self::MissedDeadline(output) => frozen::missed_deadline(&output.frozen_text()),
            Self::NoPower { machine } => frozen::no_power(machine),
        }
    }
}

/// The part of a command's output that best explains its failure, as one line. `None` if there was no output.
#[derive(Clone, Debug)]
pub struct OutputTail(Option<String>);

impl OutputTail {
    /// Picks the line that names an error, or else the last lines, from everything that a command printed.
    pub fn new(output: &str) -> Self {
        Self(log_tail::summarize_output(output))
    }
}

impl fmt::Display for OutputTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or("it printed nothing"))
    }
}

impl FrozenText for OutputTail {
    fn frozen_text(&self) -> String {
        self.0.as_deref().unwrap_or(frozen::NO_OUTPUT).to_owned()
    }
}

/// The reason why a role, such as `leader`, could not be resolved to a machine.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RoleError {
    /// The command that should print the name of the role's machine failed.
    #[error("the command of `{role}` fails: {source}")]
    CommandFailed { role: String, source: CommandError },
    /// The role's command succeeded, but printed no name.
    #[error("no machine was `{role}`")]
    Vacant { role: String },
    /// The role's command printed something that is not the name of a node.
    #[error("the command of `{role}` prints `{printed}`, which is no machine")]
    UnknownMachine { role: String, printed: String },
}

impl FrozenText for RoleError {
    fn frozen_text(&self) -> String {
        match self {
            Self::CommandFailed { role, source } => frozen::role_command_fails(role, &source.frozen_text()),
            Self::Vacant { role } => frozen::role_vacant(role),
            Self::UnknownMachine { role, printed } => frozen::role_names_no_machine(role, printed),
        }
    }
}
