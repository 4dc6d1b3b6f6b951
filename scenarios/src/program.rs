//! The program `reenact`: one command line for the store and for installed programs.

use std::{path::PathBuf, process::ExitCode};

use harness::{
    any::AnySystem,
    cli::{self, Commands},
};

use crate::{Store, bench};

/// The commands that the harness does not have.
#[derive(clap::Subcommand)]
enum Command {
    /// Measures how fast runs are: the store against raft-rs alone, or a system file against the real kernel
    Bench {
        /// Measures the installed programs of this system file
        #[arg(value_name = "SYSTEM.toml", conflicts_with_all = ["simulated", "baseline", "bare", "json"])]
        system: Option<PathBuf>,
        #[command(flatten)]
        args: bench::Args,
    },
    /// Starts a real program on the disk that a failure has left
    Open(installed::OpenArgs),
}

impl Commands for Command {
    fn run(self) -> anyhow::Result<u8> {
        match self {
            Self::Bench { system: Some(file), args } => Ok(installed::bench(&file, args.repeat)?),
            Self::Bench { system: None, args } => bench::bench(args),
            Self::Open(args) => Ok(args.open()?),
        }
    }
}

/// It is inlined, so that the generic code of the commands gets the low optimisation of the package `reenact`.
#[inline]
pub fn main() -> ExitCode {
    installed::inside().unwrap_or_else(|| cli::main_of::<Command>(&[AnySystem::of::<Store>(), installed::system()]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_uses_a_name_twice() {
        cli::command_of::<Command>(&[AnySystem::of::<Store>(), installed::system()]).debug_assert();
    }
}
