//! The program `reenact`.

use std::process::ExitCode;

#[cfg(madsim)]
use scenarios::{program::main as run, sim_env::Allocator};

#[cfg(not(madsim))]
use installed::alone as run;

#[cfg(madsim)]
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    run()
}
