//! Libraries that the harness adds to `/usr/lib`; see `add_library` of the crate `machine`.
//!
//! That folder is the host's, and read-only. An overlay or a copy would change its listing and the inodes below it, and
//! with them the runs of all programs. So a call that finds no file there is made again with the path of the added one.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use super::perform;
use crate::{
    kernel::outside::{ADDED_LIBRARIES, LIBRARIES},
    prelude::*,
};

/// Answers a call that has failed with `ENOENT`.
#[inline(never)]
pub fn retry(task: &mut Task) -> Result {
    let position = match task.number() {
        __NR_open | __NR_stat | __NR_lstat | __NR_access | __NR_readlink => 0,
        __NR_openat | __NR_newfstatat | __NR_statx | __NR_faccessat | __NR_faccessat2 | __NR_readlinkat => 1,
        _ => return Err(ENOENT),
    };
    let (mut arguments, mut given, mut added) = (task.arguments(), [0; PATH_MAX], [0; 2 * NAME_MAX]);
    // SAFETY: the address comes from a register of the program.
    let given = unsafe { Ptr::at(arguments[position]) }.text(&mut given).map_err(|_| ENOENT)?;
    let name = given.strip_prefix(LIBRARIES.as_bytes()).and_then(|rest| rest.strip_prefix(b"/"));
    let name = name.filter(|name| !name.contains(&b'/')).and_then(|name| str::from_utf8(name).ok()).ok_or(ENOENT)?;
    let added = real::format(&mut added, format_args!("{ADDED_LIBRARIES}/{name}"));
    real::stat(AT_FDCWD, added, 0).map_err(|_| ENOENT)?;
    arguments[position] = added.word();
    // SAFETY: the new path outlives the call, which only reads it. All other arguments are the program's.
    unsafe { perform(task, task.number(), arguments) }
}
