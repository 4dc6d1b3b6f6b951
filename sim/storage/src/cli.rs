//! The commands that only storage libraries have.

use crate::{bench, open};

/// The commands.
#[derive(clap::Subcommand)]
pub enum Commands {
    /// Measures how fast the machine runs the library, compared with the real file system
    Bench(bench::Args),
    /// Opens the store of a failure on the real file system, without the simulated machine
    Open(open::Args),
}

impl harness::cli::Commands for Commands {
    fn run(self) -> anyhow::Result<u8> {
        match self {
            Self::Bench(args) => args.measure(),
            Self::Open(args) => args.open(),
        }
    }
}
