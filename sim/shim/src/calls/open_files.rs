//! The limit of open files, as programs see it.
//!
//! Servers such as TiKV demand a limit that few computers allow, and use a small part of it. So the model keeps the
//! limit, and the real one follows as far as it can. The run ends if a process needs more than the real one.

use crate::{kernel::process::OPEN_FILES_MAX, prelude::*};

pub fn getrlimit(task: &mut Task, resource: u32, out: Ptr<Rlimit>) -> Result {
    prlimit64(task, 0, resource, Ptr::NULL, out)
}

pub fn setrlimit(task: &mut Task, resource: u32, new: Ptr<Rlimit>) -> Result {
    prlimit64(task, 0, resource, new, Ptr::NULL)
}

pub fn prlimit64(task: &mut Task, pid: u32, resource: u32, new: Ptr<Rlimit>, old: Ptr<Rlimit>) -> Result {
    if resource != RLIMIT_NOFILE {
        return task.forward();
    }
    let process = if pid == 0 { task.schedule().process() } else { task.schedule().process_of(pid).ok_or(ESRCH)? };
    let [rlim_cur, rlim_max] = task.schedule().open_files[process as usize].map(|limit| limit as usize);
    if let Some(new) = new.load_optional()? {
        if new.rlim_cur > new.rlim_max {
            return Err(EINVAL);
        }
        if new.rlim_max > if task.identity().is_root() { OPEN_FILES_MAX as usize } else { rlim_max } {
            return Err(EPERM);
        }
        let most = real_limit()?.rlim_max;
        let real = Rlimit { rlim_cur: new.rlim_cur.min(most), rlim_max: most };
        // SAFETY: the call only reads the structure.
        sys!(__NR_prlimit64, pid, RLIMIT_NOFILE, unsafe { lend(&real) }, 0)?;
        task.schedule().open_files[process as usize] = [new.rlim_cur as u32, new.rlim_max as u32];
    }
    old.store_optional(Rlimit { rlim_cur, rlim_max }).map(|()| 0)
}

fn real_limit() -> Result<Rlimit> {
    // SAFETY: the call writes a `struct rlimit`.
    unsafe { real::fetch(|limit| sys!(__NR_getrlimit, RLIMIT_NOFILE, limit)) }
}

/// A call has failed with `EMFILE`. Ends the run if the limit that the program sees does not explain it.
pub fn notice_limit(task: &mut Task) {
    let process = task.schedule().process() as usize;
    let seen = task.schedule().open_files[process][0] as usize;
    // `inotify_init` has this error for another limit, too.
    let is_full = real::open(AT_FDCWD, c"/", O_PATH, 0).map(real::close) == Err(EMFILE);
    if is_full && real_limit().is_ok_and(|real| real.rlim_cur < seen) {
        turn::full(task, Table::Descriptors);
    }
}
