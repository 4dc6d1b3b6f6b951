//! Replaces the host's values in the events that programs read from inotify and `signalfd` descriptors.

use crate::{kernel::outside::REAL_PROC, prelude::*};

/// The size of a `struct inotify_event` without its name. No event of either kind is shorter.
const INOTIFY_EVENT_BYTES: usize = 16;

/// The offset of `cookie` in a `struct inotify_event`. The length of the name follows it.
const COOKIE_OFFSET: usize = 8;

/// The size of a `struct signalfd_siginfo`.
const SIGNALFD_EVENT_BYTES: usize = 128;

/// The offset of `ssi_overrun` in a `struct signalfd_siginfo`.
const OVERRUN_OFFSET: usize = 32;

/// The offset of `ssi_utime` in a `struct signalfd_siginfo`. `ssi_stime` follows it.
const CPU_TIMES_OFFSET: usize = 56;

/// Rewrites the `count` bytes that the real kernel just read from `fd` into `buffers`, if they are such events.
pub fn rewrite(task: &mut Task, fd: Fd, stat: &Stat, buffers: Buffers, count: usize) -> Result<()> {
    let has_file_type = stat.st_mode & S_IFMT != 0;
    if has_file_type || count < INOTIFY_EVENT_BYTES {
        return Ok(());
    }
    let mut link = [0; 48];
    let link = real::format(&mut link, format_args!("{REAL_PROC}/thread-self/fd/{}", fd.0));
    match real::readlink(link, &mut [0; 32]) {
        b"anon_inode:inotify" => rewrite_cookies(task, buffers, count),
        b"anon_inode:[signalfd]" => rewrite_signals(task, buffers, count),
        _ => Ok(()),
    }
}

/// Renumbers the cookies that pair the two events of a rename. The real ones count all renames on the host.
fn rewrite_cookies(task: &mut Task, buffers: Buffers, count: usize) -> Result<()> {
    let mut offset = 0;
    while offset < count {
        let [cookie, name_bytes] = buffers.load::<[u32; 2]>(offset + COOKIE_OFFSET)?;
        if cookie != 0 {
            buffers.store(offset + COOKIE_OFFSET, task.nameless.rename_cookie(cookie))?;
        }
        offset += INOTIFY_EVENT_BYTES + name_bytes as usize;
    }
    Ok(())
}

/// Zeroes the real CPU time that `SIGCHLD` carries, and fills in the overruns of timers.
fn rewrite_signals(task: &mut Task, buffers: Buffers, count: usize) -> Result<()> {
    for offset in (0..count).step_by(SIGNALFD_EVENT_BYTES) {
        buffers.store(offset + CPU_TIMES_OFFSET, [0_u64; 2])?;
        let [_signal, _errno, code, _pid, _uid, _fd, timer] = buffers.load::<[u32; 7]>(offset)?;
        if code as i32 == SI_TIMER {
            buffers.store(offset + OVERRUN_OFFSET, task.schedule().take_overruns(timer))?;
        }
    }
    Ok(())
}
