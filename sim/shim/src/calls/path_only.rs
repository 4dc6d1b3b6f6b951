//! `O_PATH` descriptors, which only name a file.
//!
//! Linux refuses I/O on them, but `fstat` works. So a handler that simulates a call would not notice. Instead, the
//! table tags such calls, and they are checked before their handlers run.

use super::{CallSet, Tag};
use crate::prelude::*;

static NEED_OPEN_FILE: CallSet = CallSet::with_tag(Tag::OpenFile);

/// Returns the flags that take effect in `open`, and notes whether a program has used `O_PATH`.
pub fn note_open(task: &mut Task, flags: u32) -> u32 {
    if flags & O_PATH == 0 {
        return flags;
    }
    task.kernel.has_path_descriptors = true;
    flags & (O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
}

/// Fails with `EBADF` if the current call needs an open file as its first argument, and has an `O_PATH` descriptor.
pub fn check_call(task: &mut Task) -> Result<()> {
    if task.kernel.has_path_descriptors && NEED_OPEN_FILE.contains(task.number()) {
        let [first, ..] = task.arguments();
        require_open_file(Fd(first as i32))?;
    }
    Ok(())
}

/// Fails with `EBADF` if `fd` is closed, or only names a file.
pub fn require_open_file(fd: Fd) -> Result<()> {
    if real::status_flags(fd)? & O_PATH == 0 { Ok(()) } else { Err(EBADF) }
}
