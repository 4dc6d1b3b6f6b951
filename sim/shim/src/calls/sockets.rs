//! Calls on sockets. Each goes to `net` if the socket has an address, and to `unix` otherwise.

use core::mem::offset_of;

use super::{
    net::{self, connect, names, options},
    rights, unix,
    writes::partial,
};
use crate::prelude::*;

pub fn socket(task: &mut Task, family: u32, kind: u32, protocol: u32) -> Result {
    task.process().uses_network = true;
    let made = if family == AF_UNIX.into() { task.forward() } else { net::make(task, family, kind, protocol) };
    made.inspect(|fd| rights::own_descriptor(task, real::descriptor(*fd)))
}

/// The bytes of an address. Their number is an `int`.
fn address(at: Ptr<u8>, length: u32) -> Bytes {
    Bytes { at, length: length as usize }
}

pub fn bind(task: &mut Task, fd: Fd, at: Ptr<u8>, length: u32) -> Result<()> {
    match net::find(task, fd) {
        Some(socket) => names::bind(task, socket, address(at, length)),
        None => unix::bind(task, address(at, length)),
    }
}

pub fn listen(task: &mut Task, fd: Fd, backlog: u32) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward(task) };
    connect::listen(task, socket, backlog)
}

pub fn connect(task: &mut Task, fd: Fd, at: Ptr<u8>, length: u32) -> Result<()> {
    match net::find(task, fd) {
        Some(socket) => connect::connect(task, socket, address(at, length)),
        None => unix::connect(task, fd, address(at, length)),
    }
}

pub fn accept(task: &mut Task, fd: Fd, peer: Room) -> Result {
    accept4(task, fd, peer, Flags(0))
}

pub fn accept4(task: &mut Task, fd: Fd, peer: Room, flags: Flags<{ O_CLOEXEC | O_NONBLOCK }>) -> Result {
    let accepted = match net::find(task, fd) {
        Some(socket) => connect::accept(task, socket, peer, flags.0),
        None => unix::without_blocking(task, fd, SO_RCVTIMEO),
    };
    accepted.inspect(|fd| rights::own_descriptor(task, real::descriptor(*fd)))
}

pub fn shutdown(task: &mut Task, fd: Fd, how: u32) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward(task) };
    connect::shut_down(task, socket, how)
}

pub fn getsockname(task: &mut Task, fd: Fd, out: Room) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward(task) };
    names::own(task, socket, out)
}

pub fn getpeername(task: &mut Task, fd: Fd, out: Room) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward(task) };
    names::peer(task, socket, out)
}

pub fn setsockopt(task: &mut Task, fd: Fd, level: u32, option: u32, value: Ptr<i32>, length: u32) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward(task) };
    options::set(task, socket, (level, option), value, length as usize)
}

pub fn getsockopt(task: &mut Task, fd: Fd, level: u32, option: u32, out: Room) -> Result<()> {
    match net::find(task, fd) {
        Some(socket) => options::get(task, socket, (level, option), out),
        None => unix::option(task, (level, option), out),
    }
}

pub fn sendto(task: &mut Task, fd: Fd, bytes: Bytes, flags: u32, msg_name: Ptr<u8>, msg_namelen: u32) -> Result {
    send(task, fd, Buffers::One(bytes), flags, Msghdr { msg_name, msg_namelen, ..Plain::ZERO })
}

pub fn sendmsg(task: &mut Task, fd: Fd, message: Ptr<Msghdr>, flags: u32) -> Result {
    let message = message.load()?;
    send(task, fd, Buffers::new(message.msg_iov, message.msg_iovlen)?, flags, message)
}

fn send(task: &mut Task, fd: Fd, buffers: Buffers, flags: u32, message: Msghdr) -> Result {
    match net::find(task, fd) {
        Some(socket) => net::send(task, socket, buffers, flags, address(message.msg_name, message.msg_namelen)),
        None => unix::send(task, fd, buffers, flags, message),
    }
}

pub fn sendmmsg(task: &mut Task, fd: Fd, messages: Ptr<Mmsghdr>, count: u32, flags: u32) -> Result {
    each_message(messages, count, |_, message| sendmsg(task, fd, message, flags))
}

pub fn recvfrom(task: &mut Task, fd: Fd, bytes: Bytes, flags: u32, sender: Room) -> Result {
    let Some(socket) = net::find(task, fd) else { return unix::receive_from(task, fd, bytes, flags, sender) };
    let received = net::receive(task, socket, Buffers::One(bytes), flags)?;
    names::write(task, socket, received.sender, sender).map(|()| received.count)
}

pub fn recvmsg(task: &mut Task, fd: Fd, message: Ptr<Msghdr>, flags: u32) -> Result {
    // A process may get sockets from another one.
    task.process().uses_network = true;
    let Some(socket) = net::find(task, fd) else { return unix::receive_message(task, fd, message, flags) };
    let given = message.load()?;
    let received = net::receive(task, socket, Buffers::new(given.msg_iov, given.msg_iovlen)?, flags)?;
    let msg_namelen = if given.msg_name.is_null() { 0 } else { given.msg_namelen };
    let control = net::control::describe_arrival(task, socket, received.to, given.msg_control)?;
    let msg_control = Bytes { length: control.length, ..given.msg_control };
    let msg_flags = received.flags | if control.is_cut { MSG_CTRUNC } else { 0 };
    message.store(Msghdr { msg_namelen, msg_control, msg_flags, ..given })?;
    let sender = Room { at: given.msg_name, length: message.field(offset_of!(Msghdr, msg_namelen)) };
    names::write(task, socket, received.sender, sender).map(|()| received.count)
}

pub fn recvmmsg(task: &mut Task, fd: Fd, all: Ptr<Mmsghdr>, count: u32, flags: u32, timeout: Ptr<Timespec>) -> Result {
    let until_ns = if flags & MSG_WAITFORONE != 0 { 0 } else { waits::after_timeout(task, timeout)? };
    each_message(all, count, |index, message| {
        let waits = index == 0 || task.now_ns() < until_ns;
        recvmsg(task, fd, message, flags & !MSG_WAITFORONE | if waits { 0 } else { MSG_DONTWAIT })
    })
}

/// Calls `answer` for each message, up to the first that fails, and stores their lengths.
fn each_message(messages: Ptr<Mmsghdr>, count: u32, mut answer: impl FnMut(usize, Ptr<Msghdr>) -> Result) -> Result {
    for index in 0..count as usize {
        let message = messages.element(index);
        match answer(index, message.cast()) {
            Ok(length) => message.field(offset_of!(Mmsghdr, msg_len)).store(length as u32)?,
            failed => return partial(index, failed),
        }
    }
    Ok(count as usize)
}
