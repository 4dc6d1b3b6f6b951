//! The option `--no-cache`, and the size limit of the cache. Between commands, the cache keeps the results of recording
//! runs (which find the points at which to inject faults), and the disks that `once` commands prepared.
//!
//! One environment variable carries both settings, so they reach every process that a command starts.

use std::{env, os::unix::process::CommandExt as _, process::Command};

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches};

use crate::{cli::input::Refused, plan::Size};

/// The environment variable that limits the size of the cache.
pub const SIZE: &str = "REENACT_CACHE_SIZE";

/// The name and value of the environment variable that stops a process from reading or writing the cache.
pub(super) const BYPASS: (&str, &str) = (SIZE, "0");

/// The default size limit of the cache. A database's disk takes tens of MiB, so this holds the disks of several
/// systems.
const DEFAULT_SIZE: Size = Size::mib(1024);

/// The clap id of `--no-cache`.
const OPTION_ID: &str = "no_cache";

/// Returns the size limit of the cache, in bytes. Zero means that this process must not use the cache.
pub fn size() -> Result<u64, Refused> {
    match &*env::var_os(SIZE).unwrap_or_default().to_string_lossy() {
        "" => Ok(DEFAULT_SIZE.0),
        "0" => Ok(0),
        text => text.parse().map(|Size(bytes)| bytes).map_err(|_| {
            Refused(format!("{SIZE}: `{text}` is no size; write one such as 500MiB, or 0 to bypass the cache"))
        }),
    }
}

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
