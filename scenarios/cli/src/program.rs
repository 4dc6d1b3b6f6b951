//! The program `reenact`: one command line for the store and for installed programs.

#[cfg(not(all(target_arch = "x86_64", target_os = "linux", target_env = "gnu", not(feature = "without-machine"))))]
mod installed;

use std::{path::PathBuf, process::ExitCode};

use harness::{
    any::AnySystem,
    cli::{self, Commands},
};
use scenarios::{Store, bench};

/// The commands that the harness does not have.
#[derive(clap::Subcommand)]
enum Command {
    /// Runs a test that you already have, such as `pytest`, with other orders of threads and the delays of a busy host
    Test(Box<installed::TestArgs>),
    /// Writes a system file that comes with the program, and its client, into this directory
    Init(installed::InitArgs),
    /// Measures how fast runs are: the store against raft-rs alone, or a system file against the real kernel
    Bench {
        /// Measures the installed programs of this system file
        #[arg(value_name = "SYSTEM.toml", conflicts_with_all = ["simulated", "baseline", "json"])]
        system: Option<PathBuf>,
        #[command(flatten)]
        args: bench::Args,
    },
    /// Runs the plans of a system file, and says which functions of its programs they never reach
    Coverage(installed::CoverageArgs),
    /// Replays a plan up to a time, and runs commands on its machines
    Enter(installed::EnterArgs),
    /// Starts a real program on the disk that a failure has left
    Open(installed::OpenArgs),
    /// Checks that this host can run system files, and says how to fix what is missing
    Doctor,
}

impl Commands for Command {
    fn run(self) -> anyhow::Result<u8> {
        match self {
            Self::Bench { system: Some(file), args } => Ok(installed::bench(&file, args.repeat)?),
            Self::Bench { system: None, args } => bench::bench(args),
            Self::Test(args) => args.test(),
            Self::Init(args) => Ok(args.init()?),
            Self::Coverage(args) => args.report(),
            Self::Enter(args) => args.enter(),
            Self::Open(args) => Ok(args.open()?),
            Self::Doctor => Ok(installed::doctor()?),
        }
    }
}

/// The store, and installed programs if the program has the simulated Linux machine.
fn systems() -> Vec<&'static AnySystem> {
    [Some(AnySystem::of::<Store>()), installed::system().into()].into_iter().flatten().collect()
}

pub fn main() -> ExitCode {
    installed::main_with(|| cli::main_of::<Command>(&systems()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_uses_a_name_twice() {
        cli::command_of::<Command>(&systems()).debug_assert();
    }
}
