//! Gives a socket whose connection has failed a new wire, so that it can connect again.
//!
//! A real Unix socket connects only once, so a new one takes its place. The program must not notice that: the new one
//! gets the descriptors of the old one, and its entries in epoll sets. Few programs use a socket twice, so the shim
//! keeps no list of these, and asks the real `/proc`. Other processes keep the old socket.

use core::str;

use super::{Inet, forget, make_real};
use crate::{
    calls::{folders::names, proc},
    kernel::{
        net::{Kind, Protocol},
        outside::REAL_PROC,
    },
    prelude::*,
};

/// `struct epoll_event`, which is packed: the events, and both halves of the program's data.
type Event = [u32; 3];

pub fn renew(task: &mut Task, socket: Inet) -> Result<()> {
    let new = make_real(task, Protocol::Stream, real::status(socket.fd)? & O_NONBLOCK)?;
    let has_moved = task.has(Fix::ReconnectKeepsSocket) && move_all(task, socket.fd, new).is_ok();
    // Without free descriptors for the search, at least this one works.
    if !has_moved {
        put(new, socket.fd);
    }
    real::close(new);
    task.net.set_inode(socket.slot, real::fstat(socket.fd)?.st_ino);
    forget(task, socket.fd);
    socket.note(task, Kind::Made, 0);
    Ok(())
}

/// Lets all descriptors of the socket `fd`, and their entries in epoll sets, refer to `new`.
fn move_all(task: &mut Task, fd: Fd, new: Fd) -> Result<()> {
    let inode = real::fstat(fd)?.st_ino;
    let old = real::descriptor(real::dup(fd)?);
    let result = each_descriptor(&mut |copy, stat| {
        if copy.0 != old.0 && stat.is(S_IFSOCK) && stat.st_ino == inode {
            let _ = each_descriptor(&mut |epoll, stat| {
                if let Some(event) = (!stat.is(S_IFSOCK)).then(|| entry(epoll, copy, inode)).flatten() {
                    // The key of an entry is the descriptor together with its file.
                    put(old, copy);
                    control(epoll, EPOLL_CTL_DEL, copy, &event);
                    put(new, copy);
                    control(epoll, EPOLL_CTL_ADD, copy, &event);
                }
            });
            put(new, copy);
            forget(task, copy);
        }
    });
    real::close(old);
    result
}

/// Lets the descriptor `to` refer to the file of `from`. It keeps its `FD_CLOEXEC`.
fn put(from: Fd, to: Fd) {
    // SAFETY: this command takes numbers, and touches no memory.
    let closes = unsafe { sys!(__NR_fcntl, to, F_GETFD) }.is_ok_and(|flags| flags as u32 & FD_CLOEXEC != 0);
    let _ = real::dup3(from, to, if closes { O_CLOEXEC } else { 0 });
}

fn control(epoll: Fd, operation: u32, fd: Fd, event: &Event) {
    // SAFETY: the call only reads the event.
    let _ = unsafe { sys!(__NR_epoll_ctl, epoll, operation, fd, lend(event)) };
}

/// Visits the descriptors of this process in the order of their numbers.
fn each_descriptor(visit: &mut dyn FnMut(Fd, &Stat)) -> Result<()> {
    let mut path = [0; 48];
    let folder =
        real::open(AT_FDCWD, real::format(&mut path, format_args!("{REAL_PROC}/thread-self/fd")), O_DIRECTORY, 0)?;
    let mut entries = [0; 512];
    while let Ok(end @ 1..) = real::getdents(folder, &mut entries) {
        for fd in names(&entries[..end]).filter_map(|(_, name)| proc::number(name)).map(|number| Fd(number as i32)) {
            if let Ok(stat) = real::fstat(fd) {
                visit(fd, &stat);
            }
        }
    }
    real::close(folder);
    Ok(())
}

/// The event with which `epoll` watches `fd`, if it is an epoll set that has this socket.
fn entry(epoll: Fd, fd: Fd, inode: u64) -> Option<Event> {
    let mut path = [0; 64];
    let path = real::format(&mut path, format_args!("{REAL_PROC}/thread-self/fdinfo/{}", epoll.0));
    let file = real::open(AT_FDCWD, path, O_RDONLY, 0).ok()?;
    let mut text = [0; 1024];
    let mut used = 0;
    let mut found = None;
    while found.is_none()
        && let Ok(more @ 1..) = real::read(file, &mut text[used..])
    {
        used += more;
        let whole = text[..used].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        found = text[..whole].split(|byte| *byte == b'\n').find_map(|line| event_in(line, fd, inode));
        text.copy_within(whole..used, 0);
        used -= whole;
    }
    real::close(file);
    found
}

/// Reads a line such as `tfd: 5 events: 1c data: 7f0000000005 pos:0 ino:2a sdev:8`, if it is that of this socket.
fn event_in(line: &[u8], fd: Fd, inode: u64) -> Option<Event> {
    let line = str::from_utf8(line).ok()?;
    let field = |name: &str, radix: u32| {
        let digits = line.split_once(name)?.1.split_ascii_whitespace().next()?;
        u64::from_str_radix(digits, radix).ok()
    };
    let events = field("events:", 16)?;
    let data = field("data:", 16)?;
    let is_it = field("tfd:", 10)? == fd.index() as u64 && field("ino:", 16)? == inode;
    is_it.then_some([events as u32, data as u32, (data >> 32) as u32])
}
