//! The size limit of the cache. Between commands, the cache keeps the results of recording runs, and the disks that
//! `once` commands prepared.
//!
//! An environment variable carries the limit, so that it reaches every process that a command starts.

use std::env;

use crate::{error::Refused, plan::Size};

/// The environment variable that limits the size of the cache.
pub const SIZE: &str = "REENACT_CACHE_SIZE";

/// The name and value of the environment variable that stops a process from reading or writing the cache.
pub(crate) const BYPASS: (&str, &str) = (SIZE, "0");

/// The default size limit of the cache. A database's disk takes tens of MiB, so this holds the disks of several
/// systems.
const DEFAULT_SIZE: Size = Size::mib(1024);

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
