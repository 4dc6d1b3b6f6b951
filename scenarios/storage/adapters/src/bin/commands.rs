//! Any program: three commands of the shell in environment variables. See `storage::Commands`.

use std::process::ExitCode;

fn main() -> ExitCode {
    storage::Commands::main()
}
