//! The hidden `worker` command, which the pool starts.

use std::ffi::OsString;

use crate::{any::Systems, pool::worker};

/// Arguments of `worker`.
#[derive(clap::Args)]
pub struct Args {
    /// Makes runs depend on the kernel's randomness
    #[arg(long)]
    leak_entropy: bool,
    /// Serves batches of seeds instead of plans
    #[arg(long)]
    batches: bool,
    /// The system of the command, for a program that has several
    #[arg(long, value_name = "NAME")]
    tests: Option<String>,
    /// The process that started this worker
    #[arg(long, value_name = "PID")]
    parent: Option<u32>,
    /// A program to execute instead of serving jobs, with its arguments
    #[arg(last = true)]
    program: Vec<OsString>,
}

/// Serves jobs, or executes the program that the arguments name; see [`worker::dependent_command`].
pub fn serve(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let parent = args.parent.unwrap_or_else(std::os::unix::process::parent_id);
    if let [program, arguments @ ..] = &args.program[..] {
        return worker::exec_with_parent_death_signal(parent, program, arguments);
    }
    if args.leak_entropy {
        systems.iter().for_each(|system| system.typed.leak_entropy());
    }
    worker::serve(systems, args.tests.as_deref(), parent, args.batches)
}
