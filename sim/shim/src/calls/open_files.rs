//! The limit of open files, as programs see it.
//!
//! Servers such as TiKV demand a limit that few computers allow, and use a small part of it. So the model keeps the
//! limit, and the real one follows as far as it can. The run ends if a process needs more than the real one.

use super::limits::real_limit;
use crate::{kernel::process::OPEN_FILES_MAX, prelude::*};

/// The highest limit that root can set.
pub const MOST: usize = OPEN_FILES_MAX as usize;

/// A call has failed with `EMFILE`. Ends the run if the limit that the program sees does not explain it.
pub fn notice_limit(task: &mut Task) {
    let process = task.schedule().process() as usize;
    let seen = task.schedule().open_files[process][0] as usize;
    // `inotify_init` has this error for another limit, too.
    let is_full = real::open(AT_FDCWD, c"/", O_PATH, 0).map(real::close) == Err(EMFILE);
    if is_full && real_limit(RLIMIT_NOFILE).is_ok_and(|real| real.rlim_cur < seen) {
        turn::full(task, Table::Descriptors);
    }
}
