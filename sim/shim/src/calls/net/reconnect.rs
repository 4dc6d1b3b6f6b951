//! Replaces the real socket behind a TCP socket whose connection was refused, so that the program can connect it again.
//!
//! A real Unix socket can connect only once, so a new one must take its place. The program must not notice this, so the
//! new socket takes over the old one's descriptors and its registrations in epoll instances. Few programs reuse a
//! socket, so the shim keeps no list of descriptors and registrations, and searches the real `/proc` instead. Other
//! processes that share the socket keep the old one.

use core::str;

use super::{NetSocket, invalidate_cache, open_real_socket};
use crate::{
    calls::{directories::listing::dirent_names, proc},
    kernel::{
        net::{Kind, Protocol},
        outside::REAL_PROC,
    },
    prelude::*,
};

/// A `struct epoll_event`, which is packed on x86-64: the event mask, then the low and the high half of the user data.
type EpollEvent = [u32; 3];

/// Gives a refused TCP socket a new real connection to the harness, under the same descriptor, so that `connect` can be
/// called on it again.
pub fn replace_real_socket(task: &mut Task, socket: NetSocket) -> Result<()> {
    let new = open_real_socket(task, Protocol::Stream, real::status_flags(socket.fd)? & O_NONBLOCK)?;
    if redirect_all_references(task, socket.fd, new).is_err() {
        // The search needs free descriptors. If it fails, at least the descriptor of this call must work.
        redirect_fd(new, socket.fd);
    }
    real::close(new);

    task.net.set_inode(socket.slot, real::fstat(socket.fd)?.st_ino);
    invalidate_cache(task, socket.fd);
    socket.notify_harness(task, Kind::Made, 0);
    Ok(())
}

/// Makes all of this process's descriptors for the socket `fd`, and their epoll registrations, refer to the socket
/// `new`.
fn redirect_all_references(task: &mut Task, fd: Fd, new: Fd) -> Result<()> {
    let old_inode = real::fstat(fd)?.st_ino;
    let old = real::to_fd(real::dup(fd)?);
    let result = for_each_open_fd(&mut |alias, stat| {
        if alias != old && stat.is(S_IFSOCK) && stat.st_ino == old_inode {
            move_epoll_registrations(alias, old, old_inode, new);
            redirect_fd(new, alias);
            invalidate_cache(task, alias);
        }
    });
    real::close(old);
    result
}

/// Re-registers the descriptor `fd` in each epoll instance that watches it, so that the instance watches the socket
/// `new` instead of `old`, with the same events and user data.
fn move_epoll_registrations(fd: Fd, old: Fd, old_inode: u64, new: Fd) {
    let _ = for_each_open_fd(&mut |epoll, stat| {
        if !stat.is(S_IFSOCK)
            && let Some(event) = find_epoll_registration(epoll, fd, old_inode)
        {
            // epoll identifies a registration by both the descriptor number and the open file. So `fd` must refer to
            // the old socket for the removal, and to the new one for the addition.
            redirect_fd(old, fd);
            real_epoll_ctl(epoll, EPOLL_CTL_DEL, fd, &event);
            redirect_fd(new, fd);
            real_epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event);
        }
    });
}

/// Makes the descriptor `to` refer to the same open file as `from`. Unlike `dup2`, this keeps the `FD_CLOEXEC` of `to`.
fn redirect_fd(from: Fd, to: Fd) {
    // SAFETY: this command takes only integers, and touches no memory.
    let is_cloexec = unsafe { sys!(__NR_fcntl, to, F_GETFD) }.is_ok_and(|flags| flags as u32 & FD_CLOEXEC != 0);
    let _ = real::dup3(from, to, if is_cloexec { O_CLOEXEC } else { 0 });
}

/// Calls `epoll_ctl` on the real kernel, and ignores errors.
fn real_epoll_ctl(epoll: Fd, operation: u32, fd: Fd, event: &EpollEvent) {
    // SAFETY: the call only reads the event.
    let _ = unsafe { sys!(__NR_epoll_ctl, epoll, operation, fd, lend(event)) };
}

/// Calls `visit` with each open descriptor of this process and its real `fstat`, in ascending order.
fn for_each_open_fd(visit: &mut dyn FnMut(Fd, &Stat)) -> Result<()> {
    let mut path = [0; 48];
    let path = real::format(&mut path, format_args!("{REAL_PROC}/thread-self/fd"));
    let directory = real::open(AT_FDCWD, path, O_DIRECTORY, 0)?;

    let mut dirents = [0; 512];
    while let Ok(length @ 1..) = real::getdents(directory, &mut dirents) {
        for number in dirent_names(&dirents[..length]).filter_map(|(_, name)| proc::parse_number(name)) {
            let fd = Fd(number as i32);
            if let Ok(stat) = real::fstat(fd) {
                visit(fd, &stat);
            }
        }
    }
    real::close(directory);
    Ok(())
}

/// Returns the event with which `epoll` watches the descriptor `fd` of the socket `inode`, according to the real
/// `fdinfo`. Returns `None` if `epoll` does not watch that descriptor, or is not an epoll instance.
fn find_epoll_registration(epoll: Fd, fd: Fd, inode: u64) -> Option<EpollEvent> {
    let mut path = [0; 64];
    let path = real::format(&mut path, format_args!("{REAL_PROC}/thread-self/fdinfo/{}", epoll.0));
    let fdinfo = real::open(AT_FDCWD, path, O_RDONLY, 0).ok()?;

    let mut buffer = [0; 1024];
    let mut buffered = 0;
    let mut event = None;
    while event.is_none()
        && let Ok(read @ 1..) = real::read(fdinfo, &mut buffer[buffered..])
    {
        buffered += read;
        // Parse the complete lines, and keep the unfinished last one for the next read.
        let complete = buffer[..buffered].iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        event = buffer[..complete].split(|byte| *byte == b'\n').find_map(|line| parse_registration(line, fd, inode));
        buffer.copy_within(complete..buffered, 0);
        buffered -= complete;
    }
    real::close(fdinfo);
    event
}

/// Parses a line of an epoll instance's `fdinfo`, such as `tfd: 5 events: 1c data: 7f0000000005 pos:0 ino:2a sdev:8`.
/// Returns the registered event if the line is about the descriptor `fd` of the socket `inode`.
fn parse_registration(line: &[u8], fd: Fd, inode: u64) -> Option<EpollEvent> {
    let line = str::from_utf8(line).ok()?;
    let field = |name: &str, radix: u32| {
        let digits = line.split_once(name)?.1.split_ascii_whitespace().next()?;
        u64::from_str_radix(digits, radix).ok()
    };
    let events = field("events:", 16)?;
    let data = field("data:", 16)?;
    let is_match = field("tfd:", 10)? == fd.index() as u64 && field("ino:", 16)? == inode;
    is_match.then_some([events as u32, data as u32, (data >> 32) as u32])
}
