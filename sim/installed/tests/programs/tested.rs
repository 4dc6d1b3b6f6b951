//! Chooses the Reenact binary that the tests run, and its environment.

use std::{ffi::OsStr, path::PathBuf, process::Command};

/// The variables by which commands find the host's programs, toolchains and Docker engine.
const INHERITED: [&str; 8] =
    ["PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN", "PYENV_ROOT", "PYENV_VERSION", "DOCKER_HOST"];

/// The program of `cargo reenact`, if `.ci/run` names it. Otherwise the program of this crate, which has the same
/// commands, and which cargo keeps up to date.
pub fn program() -> PathBuf {
    std::env::var_os("REENACT_TESTED_PROGRAM").map_or(env!("CARGO_BIN_EXE_installed").into(), PathBuf::from)
}

/// Returns a command for [`program`] with a clean environment.
pub fn command() -> Command {
    clean_command(program())
}

/// Returns a command that inherits only [`INHERITED`]. Reenact reads many variables, and `reenact test` passes all of
/// them into its runs, so any other could change a verdict.
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    command
}
