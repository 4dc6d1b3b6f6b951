//! Reconciles the simulated limit on open files with the real one.
//!
//! Servers such as TiKV demand a limit that few hosts allow, but use only a small part of it. So the model stores the
//! limit that programs see, and the real limit follows it as far as it can. If a process needs more descriptors than
//! the real limit allows, the run ends.

use super::limits::real_limit;
use crate::{kernel::process::OPEN_FILES_MAX, prelude::*};

/// The highest `RLIMIT_NOFILE` that root can set on a simulated machine.
pub const HARD_LIMIT_MAX: usize = OPEN_FILES_MAX as usize;

/// Ends the run if a call failed with `EMFILE` only because the real limit on open files is lower than the limit that
/// the program sees. The program would not get that error on Linux.
pub fn end_run_if_real_limit_hit(task: &mut Task) {
    let process = task.schedule().process() as usize;
    let simulated_soft_limit = task.schedule().open_file_limits[process][0] as usize;
    // `inotify_init` returns `EMFILE` for another limit too, so test whether the descriptors have really run out.
    let is_out_of_descriptors = real::open(AT_FDCWD, c"/", O_PATH, 0).map(real::close) == Err(EMFILE);
    if is_out_of_descriptors && real_limit(RLIMIT_NOFILE).is_ok_and(|limit| limit.rlim_cur < simulated_soft_limit) {
        turn::table_full(task, Table::Descriptors);
    }
}
