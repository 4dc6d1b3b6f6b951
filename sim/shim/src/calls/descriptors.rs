//! Calls that close, copy, lock and control descriptors.

use super::{missing, net, polls, timers};
use crate::{
    kernel::net::{Protocol, address::HEAD},
    prelude::*,
};

pub fn close(task: &mut Task, fd: Fd) -> Result {
    forget(task, fd);
    if real::fstat(fd).is_ok_and(|stat| stat.is(S_IFIFO) || stat.is(S_IFSOCK)) {
        net::closes(task, fd);
        return release(task);
    }
    task.schedule().changed_without_readiness();
    net::closed(task);
    task.forward()
}

pub fn close_range(task: &mut Task, first: u32, last: u32, flags: u32) -> Result {
    net::closes_many(task);
    let result = release(task)?;
    if flags & CLOSE_RANGE_CLOEXEC == 0 {
        (first..=last.min(DESCRIPTORS as u32)).for_each(|fd| forget(task, Fd(fd as i32)));
    }
    Ok(result)
}

pub fn dup(task: &mut Task, from: Fd) -> Result {
    task.schedule().changed_without_readiness();
    task.forward().inspect(|to| timers::replace(task, real::descriptor(*to), Some(from)))
}

pub fn dup2(task: &mut Task, from: Fd, to: Fd) -> Result {
    net::closes(task, to);
    net::forget(task, to);
    polls::forget(task, to);
    release(task).inspect(|_| timers::replace(task, to, Some(from)))
}

// The real kernel looks at the flags.
pub use self::dup2 as dup3;

fn forget(task: &mut Task, fd: Fd) {
    net::forget(task, fd);
    polls::forget(task, fd);
    timers::replace(task, fd, None);
}

/// Makes a real call that may close the last descriptor of a pipe, a lock or a socket.
fn release(task: &mut Task) -> Result {
    task.schedule().changed();
    net::closed(task);
    task.forward()
}

pub fn fcntl(task: &mut Task, fd: Fd, command: u32, lock: Ptr<u8>) -> Result {
    match command {
        F_SETLKW | F_OFD_SETLKW => {
            task.schedule().changed();
            let command = if command == F_SETLKW { F_SETLK } else { F_OFD_SETLK };
            // SAFETY: both commands only read the description of the lock.
            let attempt = |_: &mut Task| unsafe { sys!(__NR_fcntl, fd, command, lock) };
            waits::retry(task, FOR_EVER, &[Err(EAGAIN), Err(EACCES)], attempt)
        }
        // Duplicates, flags and locks.
        F_DUPFD..=F_SETLK | F_OFD_GETLK | F_OFD_SETLK | F_DUPFD_CLOEXEC => {
            task.schedule().changed_without_readiness();
            task.forward()
        }
        // The sizes of pipes, seals and hints.
        F_SETPIPE_SZ..=F_SET_FILE_RW_HINT => {
            task.schedule().changed();
            task.forward()
        }
        F_SETOWN | F_SETSIG => Ok(0),
        _ => missing(task, ENOSYS),
    }
}

pub fn flock(task: &mut Task, fd: Fd, operation: u32) -> Result {
    task.schedule().changed();
    let busy: &[_] = if operation & LOCK_NB == 0 { &[Err(EAGAIN)] } else { &[] };
    waits::retry(task, FOR_EVER, busy, |_| real::flock(fd, operation | LOCK_NB))
}

pub fn ioctl(task: &mut Task, fd: Fd, request: u32, argument: Ptr<i32>) -> Result {
    match request {
        FIONREAD if net::find(task, fd).is_some_and(|socket| socket.get(task).protocol != Protocol::Stream) => {
            // Each datagram travels behind two addresses.
            task.forward()?;
            argument.store((argument.load()? - 2 * HEAD as i32).max(0)).map(|()| 0)
        }
        TIOCOUTQ => match net::find(task, fd) {
            Some(socket) => argument.store(socket.get(task).unsent as i32).map(|()| 0),
            None => task.forward(),
        },
        FIONREAD | FIONBIO | FIONCLEX | FIOCLEX => task.forward(),
        // A signal when a descriptor is ready. nginx asks for it, but does not use it.
        FIOASYNC => Ok(0),
        // No descriptor is a terminal.
        TCGETS..=TIOCSPGRP | TIOCSTI..=TIOCSSOFTCAR | TIOCNOTTY | TIOCGSID | TIOCGPTN | TIOCSPTLCK => {
            real::fstat(fd).and(Err(ENOTTY))
        }
        // A tmpfs has none of these.
        FICLONE | FICLONERANGE | FS_IOC_GETFLAGS | FS_IOC_SETFLAGS | FS_IOC_FIEMAP => Err(EOPNOTSUPP),
        SIOCGIFNAME..=SIOCGIFTXQLEN if real::fstat(fd).is_ok_and(|stat| stat.is(S_IFSOCK)) => {
            net::interfaces::answer(task, request, argument.cast()).map(|()| 0)
        }
        _ => missing(task, ENOTTY),
    }
}

/// The real kernel notes what happens to files, and threads that wait look again after each call.
pub fn inotify(task: &mut Task) -> Result {
    task.schedule().watches_files = true;
    task.forward()
}
