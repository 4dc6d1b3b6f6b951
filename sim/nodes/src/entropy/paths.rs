//! Decides which of the host's files a simulation may read. It may change none.

use std::{os::unix::ffi::OsStrExt as _, sync::OnceLock};

use crate::task::outside_process;

/// The path of the running program.
static PROGRAM: OnceLock<Vec<u8>> = OnceLock::new();

/// The starts of paths whose content does not affect a run, or is the same on all hosts.
const ALLOWED: [&str; 5] = ["/proc/self/exe", "/proc/self/maps", "/usr/lib/debug", "/usr/share/zoneinfo/", "/dev/null"];

/// The starts of paths that describe the host. Libraries have defaults for them, such as one CPU and UTC.
const ABSENT: [&str; 9] = [
    "/proc/",
    "/sys/",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/config/system",
    "/etc/zoneinfo",
    "/share/zoneinfo",
    "/usr/share/zoneinfo",
    "/usr/share/lib/zoneinfo",
];

/// The result of reading a path.
pub(super) enum Read {
    Allowed,
    /// It seems not to exist.
    Absent,
    /// The run fails.
    Refused,
}

pub(super) fn classify(path: &[u8]) -> Read {
    let is_in = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start.as_bytes()));
    // `statx` has an empty path if it asks about an open file.
    if path.is_empty() || is_in(&ALLOWED) || is_for_backtraces(path) {
        Read::Allowed
    } else if is_in(&ABSENT) {
        Read::Absent
    } else {
        Read::Refused
    }
}

/// Whether a path names the program, a shared library, or their debug information.
fn is_for_backtraces(path: &[u8]) -> bool {
    let is_version = |part: &&[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_digit);
    let extension = path.rsplit(|byte| *byte == b'.').find(|part| !is_version(part));
    let find = || outside_process(|| std::env::current_exe().unwrap_or_default().as_os_str().as_bytes().to_vec());
    PROGRAM.get_or_init(find) == path
        || (path.contains(&b'.') && matches!(extension, Some(b"so" | b"dwp" | b"dwo" | b"debug")))
}
