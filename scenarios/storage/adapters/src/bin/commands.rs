//! An adapter for any program, driven by three shell commands from environment variables. See `storage::Commands`.

use std::process::ExitCode;

fn main() -> ExitCode {
    storage::Commands::main()
}
