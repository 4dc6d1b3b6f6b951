//! The commands for installed programs alone, without the store of this repository.

use std::process::ExitCode;

fn main() -> ExitCode {
    installed::alone()
}
