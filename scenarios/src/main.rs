//! The program `reenact`.

use std::process::ExitCode;

use scenarios::sim_env::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    scenarios::program::main()
}
