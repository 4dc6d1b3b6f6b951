//! The option `--no-cache`.

use std::{env, os::unix::process::CommandExt as _, process::Command};

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches};

use crate::cache::BYPASS;
pub use crate::cache::{SIZE, size};

/// The clap id of `--no-cache`.
const OPTION_ID: &str = "no_cache";

/// Defines the global option `--no-cache`.
pub(super) fn option() -> Arg {
    let help = "Ignores the cache: redoes recording runs and `once` commands, and does not store the results";
    Arg::new(OPTION_ID).long("no-cache").global(true).action(ArgAction::SetTrue).display_order(usize::MAX).help(help)
}

/// If `--no-cache` was given, re-executes this program with a cache size of 0, because a process cannot safely change
/// its own environment. Returns `Ok` only if there is nothing to do.
pub(super) fn apply_option(matches: &ArgMatches) -> anyhow::Result<()> {
    if size()? == 0 || !matches.get_flag(OPTION_ID) {
        return Ok(());
    }

    let mut command = Command::new("/proc/self/exe");
    let mut arguments = env::args_os();
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).envs([BYPASS]);
    Err(command.exec()).context("cannot start this program again for --no-cache")
}
