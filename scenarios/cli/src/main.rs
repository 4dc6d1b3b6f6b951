//! The entry point of the `reenact` binary.

#[cfg(madsim)]
mod program;

use std::process::ExitCode;

#[cfg(madsim)]
use {program::main as run, scenarios::sim_env::Allocator};

#[cfg(all(not(madsim), target_arch = "x86_64", target_os = "linux", target_env = "gnu"))]
use installed::alone as run;

#[cfg(not(any(madsim, all(target_arch = "x86_64", target_os = "linux", target_env = "gnu"))))]
#[allow(clippy::print_stderr, reason = "this program has no command line")]
fn run() -> ExitCode {
    eprintln!(
        "error: system files need the simulated Linux machine, which this program does not have; use a host \
         with an x86-64 CPU and the GNU C library, or test the store with `cargo reenact` in the repository"
    );
    ExitCode::from(2)
}

#[cfg(madsim)]
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    run()
}
