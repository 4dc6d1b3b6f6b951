//! A Reenact binary that tests only installed programs. It leaves out the built-in store.

use std::process::ExitCode;

fn main() -> ExitCode {
    installed::alone()
}
