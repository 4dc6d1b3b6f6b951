//! Calls that close, duplicate, lock and control file descriptors.
//!
//! The descriptors are real, so most of these calls go to the real kernel. The handlers update the shim's tables of
//! sockets, epoll instances and timers, and wake the threads that may be waiting for the effect of the call.

use super::{direct_io, net, path_only, polls, report_missing, timers};
use crate::{kernel::net::Protocol, prelude::*};

/// Closes the real descriptor, and removes it from the shim's tables. Wakes the threads that may be waiting for the
/// close, such as a pipe's reader.
pub fn close(task: &mut Task, fd: Fd) -> Result {
    forget_descriptor(task, fd);
    if real::fstat(fd).is_ok_and(|stat| stat.is(S_IFIFO) || stat.is(S_IFSOCK)) {
        net::deliver_close_locally(task, fd);
        return forward_closing_call(task);
    }
    // Closing any other file can release a lock, but cannot make another process's descriptor ready.
    task.schedule().changed_without_readiness();
    net::schedule_close_check(task);
    task.forward()
}

/// Forwards `close_range`, and removes the closed descriptors from the shim's tables.
pub fn close_range(task: &mut Task, first: u32, last: u32, flags: u32) -> Result {
    net::deliver_bulk_close_locally(task);
    let result = forward_closing_call(task)?;
    if flags & CLOSE_RANGE_CLOEXEC == 0 {
        for fd in first..=last.min(DESCRIPTORS as u32) {
            forget_descriptor(task, Fd(fd as i32));
        }
    }
    Ok(result)
}

/// Forwards `dup` or `F_DUPFD`. The duplicate of a `timerfd` refers to the same simulated timer.
pub fn dup(task: &mut Task, from: Fd) -> Result {
    task.schedule().changed_without_readiness();
    let duplicate = task.forward()?;
    timers::rebind_descriptor(task, real::to_fd(duplicate), Some(from));
    Ok(duplicate)
}

/// Forwards `dup2` or `dup3`, and updates the shim's tables for the descriptor `to`, which is replaced.
pub fn dup2(task: &mut Task, from: Fd, to: Fd) -> Result {
    // The call closes `to` if it is open.
    net::deliver_close_locally(task, to);
    net::invalidate_cache(task, to);
    polls::forget_epoll(task, to);
    let result = forward_closing_call(task)?;
    timers::rebind_descriptor(task, to, Some(from));
    Ok(result)
}

// The handler forwards the original call, so the real kernel still sees the flags of `dup3`.
pub use self::dup2 as dup3;

/// Removes a closed descriptor from this process's tables of sockets, epoll instances and timers.
fn forget_descriptor(task: &mut Task, fd: Fd) {
    net::invalidate_cache(task, fd);
    polls::forget_epoll(task, fd);
    timers::rebind_descriptor(task, fd, None);
}

/// Forwards a call that may close the last descriptor of a pipe, a socket or a locked file. It wakes the machine's
/// waiting threads, and asks the harness to look for closed sockets.
fn forward_closing_call(task: &mut Task) -> Result {
    task.schedule().changed();
    net::schedule_close_check(task);
    task.forward()
}

/// Forwards the `fcntl` commands for duplicates, flags, locks and pipes. A blocking lock waits in simulated time.
/// `lock` is the call's third argument.
pub fn fcntl(task: &mut Task, fd: Fd, command: u32, lock: Ptr<u8>) -> Result {
    match command {
        // A real call must not block, so retry the non-blocking form until the lock is free.
        F_SETLKW | F_OFD_SETLKW => {
            task.schedule().changed();
            let command = if command == F_SETLKW { F_SETLK } else { F_OFD_SETLK };
            // SAFETY: both commands only read the program's `struct flock`.
            let attempt = |_: &mut Task| unsafe { sys!(__NR_fcntl, fd, command, lock) };
            waits::retry(task, NO_TIMEOUT, &[Err(EAGAIN), Err(EACCES)], attempt)
        }
        F_DUPFD | F_DUPFD_CLOEXEC => dup(task, fd),
        F_GETFL | F_SETFL => {
            task.schedule().changed_without_readiness();
            let flags = lock.address() as u32;
            if command == F_GETFL { direct_io::status_flags(fd) } else { direct_io::set_status_flags(task, fd, flags) }
        }
        // Descriptor flags and non-blocking locks.
        F_GETFD..=F_SETLK | F_OFD_GETLK | F_OFD_SETLK => {
            task.schedule().changed_without_readiness();
            task.forward()
        }
        // Pipe sizes, seals and write hints.
        F_SETPIPE_SZ..=F_SET_FILE_RW_HINT => {
            task.schedule().changed();
            task.forward()
        }
        // Signal-driven I/O is not supported, and `syncs` uses the real `F_SETSIG` value for its own purposes.
        F_SETOWN | F_SETSIG => path_only::require_open_file(fd).map(|()| 0),
        _ => report_missing(task, ENOSYS),
    }
}

/// Takes or releases a real file lock. If the call may block, it waits in simulated time until the lock is free.
pub fn flock(task: &mut Task, fd: Fd, operation: u32) -> Result {
    task.schedule().changed();
    let results_to_retry: &[_] = if operation & LOCK_NB == 0 { &[Err(EAGAIN)] } else { &[] };
    waits::retry(task, NO_TIMEOUT, results_to_retry, |_| real::flock(fd, operation | LOCK_NB))
}

/// Handles the `ioctl` requests for queued bytes, descriptor flags and network interfaces. Terminal requests fail with
/// `ENOTTY`, and unknown ones are reported as unsupported.
pub fn ioctl(task: &mut Task, fd: Fd, request: u32, argument: Ptr<i32>) -> Result {
    match request {
        FIONREAD if net::find(task, fd).is_some_and(|socket| socket.model(task).protocol != Protocol::Stream) => {
            // On the real socket, a header precedes each datagram. The program must not count it.
            task.forward()?;
            let payload_bytes = (argument.load()? - net::datagrams::INCOMING_HEADER_BYTES as i32).max(0);
            argument.store(payload_bytes).map(|()| 0)
        }
        TIOCOUTQ => match net::find(task, fd) {
            Some(socket) => argument.store(socket.model(task).unsent as i32).map(|()| 0),
            None => task.forward(),
        },
        FIONREAD => match net::urgent::bytes_before_mark(task, fd) {
            Some(count) => argument.store(count as i32).map(|()| 0),
            None => task.forward(),
        },
        // The host's Unix sockets may lack this request.
        SIOCATMARK => match net::find(task, fd).filter(|socket| socket.model(task).protocol == Protocol::Stream) {
            Some(socket) => argument.store(net::urgent::is_at_mark(socket).into()).map(|()| 0),
            None => task.forward(),
        },
        FIONBIO | FIONCLEX | FIOCLEX => task.forward(),
        // This asks for a signal when the descriptor is ready. nginx requests that, but does not use it.
        FIOASYNC => Ok(0),
        // No descriptor is a terminal.
        TCGETS..=TIOCSPGRP | TIOCSTI..=TIOCSSOFTCAR | TIOCNOTTY | TIOCGSID | TIOCGPTN | TIOCSPTLCK => {
            real::fstat(fd)?;
            Err(ENOTTY)
        }
        // Reflinks, inode flags and extent maps, which a tmpfs lacks.
        FICLONE | FICLONERANGE | FS_IOC_GETFLAGS | FS_IOC_SETFLAGS | FS_IOC_FIEMAP => Err(EOPNOTSUPP),
        SIOCGIFNAME..=SIOCGIFTXQLEN if real::fstat(fd).is_ok_and(|stat| stat.is(S_IFSOCK)) => {
            net::interfaces::ioctl(task, request, argument.cast()).map(|()| 0)
        }
        _ => report_missing(task, ENOTTY),
    }
}

/// Handles all inotify calls by forwarding them to the real kernel.
///
/// The shim cannot tell which calls queue an event. So once a program uses inotify, every system call wakes the waiting
/// threads of its machine.
pub fn inotify(task: &mut Task) -> Result {
    task.schedule().watches_files = true;
    task.forward()
}
