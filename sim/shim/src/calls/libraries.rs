//! Makes the libraries that the harness adds appear in `/usr/lib`; see `add_library` in the `machine` crate.
//!
//! That directory belongs to the host, and is read-only. An overlay or a copy would change its listing and the inodes
//! below it, and thereby the runs of all programs. So if a call finds no file there, the shim repeats it with the path
//! of the added library.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use super::nested_call;
use crate::{
    kernel::outside::{ADDED_LIBRARIES, LIBRARIES},
    prelude::*,
};

/// Repeats a call that failed with `ENOENT` on `/usr/lib/NAME`, using the library of that name that the harness added.
/// Returns `ENOENT` again if the call is about anything else, or if there is no such library.
#[inline(never)]
pub fn retry_with_added_library(task: &mut Task) -> Result {
    let path_index = match task.number() {
        __NR_open | __NR_stat | __NR_lstat | __NR_access | __NR_readlink => 0,
        __NR_openat | __NR_newfstatat | __NR_statx | __NR_faccessat | __NR_faccessat2 | __NR_readlinkat => 1,
        _ => return Err(ENOENT),
    };
    let mut arguments = task.arguments();

    let mut path_buffer = [0; PATH_MAX];
    // SAFETY: the address comes from one of the program's registers.
    let path = unsafe { Ptr::from_address(arguments[path_index]) }.read_c_str(&mut path_buffer).map_err(|_| ENOENT)?;
    let name = library_name(path).ok_or(ENOENT)?;

    let mut added_buffer = [0; 2 * NAME_MAX];
    let added_path = real::format(&mut added_buffer, format_args!("{ADDED_LIBRARIES}/{name}"));
    real::stat(AT_FDCWD, added_path, 0).map_err(|_| ENOENT)?;

    arguments[path_index] = added_path.word();
    // SAFETY: the new path outlives the call, which only reads it. All other arguments are the program's.
    unsafe { nested_call(task, task.number(), arguments) }
}

/// Returns `NAME` if `path` has the form `/usr/lib/NAME`, without a subdirectory.
fn library_name(path: &[u8]) -> Option<&str> {
    let name = path.strip_prefix(LIBRARIES.as_bytes())?.strip_prefix(b"/")?;
    if name.contains(&b'/') { None } else { str::from_utf8(name).ok() }
}
