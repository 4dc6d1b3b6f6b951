//! Chooses the Reenact binary that the tests run.

use std::path::PathBuf;

/// The program of `cargo reenact`, if `cargo check-all check` names it. Otherwise the program of this crate, which has
/// the same commands and builds sooner.
pub fn program() -> PathBuf {
    std::env::var_os("REENACT_TESTED_PROGRAM").map_or(env!("CARGO_BIN_EXE_installed").into(), PathBuf::from)
}
