//! The commands that only installed programs have.

pub mod bench;
pub mod coverage;
pub mod doctor;
pub mod enter;
pub mod init;
pub mod open;
pub mod program;
pub mod test;

/// The commands.
#[derive(clap::Subcommand)]
pub enum Commands {
    /// Runs a test that you already have, such as `pytest`, with other orders of threads and the delays of a busy host
    Test(Box<test::Args>),
    /// Writes a system file that comes with the program, and its client, into this directory
    Init(init::Args),
    /// Measures the runs, operations and faults of a CPU second, and compares the machines with the real kernel
    Bench(bench::Args),
    /// Runs the plans of a system file, and says which functions of its programs they never reach
    Coverage(coverage::Args),
    /// Replays a plan up to a time, and runs commands on its machines
    Enter(enter::Args),
    /// Starts a real program on the disk that a failure has left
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
            Self::Doctor => Ok(doctor::examine()?),
        }
    }
}
