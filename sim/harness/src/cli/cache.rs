//! The option `--no-cache`, and the size of the cache in which a system keeps results between commands.
//!
//! One environment variable carries both, so they reach every process that a command starts.

use std::{env, os::unix::process::CommandExt as _, process::Command};

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches};

use crate::{cli::input::Refused, plan::Size};

/// The environment variable that limits the size of the cache.
pub const SIZE: &str = "REENACT_CACHE_SIZE";

/// The environment variable and its value for a process that neither reads nor writes the cache.
pub(super) const BYPASS: (&str, &str) = (SIZE, "0");

/// The default size limit of the cache. The disk of a database has tens of MiB, so this holds the disks of several
/// systems.
const DEFAULT: Size = Size::mib(1024);

/// The id of the option `--no-cache` in clap.
const OPTION: &str = "no_cache";

/// Returns the size limit of the cache, in bytes. Zero means that this process must not use the cache.
pub fn size() -> Result<u64, Refused> {
    match &*env::var_os(SIZE).unwrap_or_default().to_string_lossy() {
        "" => Ok(DEFAULT.0),
        "0" => Ok(0),
        text => text.parse().map(|Size(bytes)| bytes).map_err(|_| {
            Refused(format!("{SIZE}: `{text}` is no size; write one such as 500MiB, or 0 to bypass the cache"))
        }),
    }
}

/// Returns the option `--no-cache`, which all commands have.
pub(super) fn option() -> Arg {
    let help = "Ignores the cache: redoes recording runs and `once` commands, and does not store the results";
    Arg::new(OPTION).long("no-cache").global(true).action(ArgAction::SetTrue).display_order(usize::MAX).help(help)
}

/// Applies `--no-cache`. A process cannot safely set its own environment variables, so it executes itself again with a
/// cache size of 0.
pub(super) fn apply(matches: &ArgMatches) -> anyhow::Result<()> {
    if size()? == 0 || !matches.get_flag(OPTION) {
        return Ok(());
    }
    let (mut command, mut arguments) = (Command::new("/proc/self/exe"), env::args_os());
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).envs([BYPASS]);
    Err(command.exec()).context("cannot start this program again for --no-cache")
}
