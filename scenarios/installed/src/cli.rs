//! The commands that only installed programs have.

use crate::{bench, open};

/// The commands.
#[derive(clap::Subcommand)]
pub enum Commands {
    /// Measures the processor time of simulated machines, compared with the real kernel
    Bench(bench::Args),
    /// Starts a real program on the disk that a failure has left
    Open(open::Args),
}

impl harness::cli::Commands for Commands {
    fn run(self) -> anyhow::Result<u8> {
        match self {
            Self::Bench(args) => Ok(bench::measure(&args.system, args.repeat)?),
            Self::Open(args) => Ok(args.open()?),
        }
    }
}
