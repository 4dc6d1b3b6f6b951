//! The subcommands that exist only for installed programs, with one module each.
//!
//! The commands that all systems share, such as `run` and `shrink`, are in `harness::cli`.

pub mod bench;
pub mod coverage;
pub mod doctor;
pub mod enter;
pub mod entry_points;
pub mod init;
pub mod open;
pub mod test;

/// The commands.
#[derive(clap::Subcommand)]
pub enum Commands {
    /// Finds flaky tests: runs your test command, such as `pytest`, with different thread schedules and delays
    Test(Box<test::Args>),
    /// Creates a system file and its client from a built-in template
    Init(init::Args),
    /// Measures the runs, operations and faults of a CPU second, and compares the machines with the real kernel
    Bench(bench::Args),
    /// Reports which functions of your programs the runs never reach
    Coverage(coverage::Args),
    /// Replays a plan up to a time, and runs commands on its machines
    Enter(enter::Args),
    /// Starts the real program on the disk contents that a failure left behind
    Open(open::Args),
    /// Checks that this host can run system files, and says how to fix what is missing
    Doctor,
}

impl harness::cli::Commands for Commands {
    fn run(self) -> anyhow::Result<u8> {
        match self {
            Self::Test(args) => args.test(),
            Self::Init(args) => Ok(args.init()?),
            Self::Bench(args) => Ok(bench::measure(&args.system, args.repeat)?),
            Self::Coverage(args) => args.report(),
            Self::Enter(args) => args.enter(),
            Self::Open(args) => Ok(args.open()?),
            Self::Doctor => Ok(doctor::check_host()?),
        }
    }
}
