//! The handlers for socket calls. Each passes a TCP, UDP or Netlink socket to `net`, and any other descriptor to
//! `unix`.

use core::mem::offset_of;

use super::{
    net::{self, addresses, connect, options},
    permissions, unix,
    writes::partial_result,
};
use crate::prelude::*;

/// Creates a real Unix socket or, for any other family, a simulated network socket. Returns its descriptor.
pub fn socket(task: &mut Task, family: u32, type_and_flags: u32, protocol: u32) -> Result {
    task.process().uses_network = true;
    let fd = if family == AF_UNIX.into() {
        task.forward().inspect(|fd| unix::host_values::set_default_buffers(real::to_fd(*fd)))?
    } else {
        net::create_socket(task, family, type_and_flags, protocol)?
    };
    permissions::take_ownership_of_fd(task, real::to_fd(fd));
    Ok(fd)
}

/// Creates two connected real Unix sockets, which belong to the caller's simulated user.
pub fn socketpair(task: &mut Task, _family: u32, _kind: u32, _protocol: u32, fds: Ptr<[u32; 2]>) -> Result<()> {
    permissions::forward_pair_creation(task, fds)?;
    for fd in fds.load()? {
        unix::host_values::set_default_buffers(real::to_fd(fd as usize));
    }
    Ok(())
}

/// Combines a `sockaddr` pointer and its length. A handler cannot take them as [`Bytes`] directly, because the length
/// is only 32 bits wide.
fn sockaddr_bytes(address: Ptr<u8>, length: u32) -> Bytes {
    Bytes { at: address, length: length as usize }
}

pub fn bind(task: &mut Task, fd: Fd, address: Ptr<u8>, length: u32) -> Result<()> {
    match net::find(task, fd) {
        Some(socket) => addresses::bind(task, socket, sockaddr_bytes(address, length)),
        None => unix::bind(task, fd, sockaddr_bytes(address, length)),
    }
}

pub fn listen(task: &mut Task, fd: Fd, backlog: u32) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward_and_wake(task) };
    connect::listen(task, socket, backlog)
}

pub fn connect(task: &mut Task, fd: Fd, address: Ptr<u8>, length: u32) -> Result<()> {
    match net::find(task, fd) {
        Some(socket) => connect::connect(task, socket, sockaddr_bytes(address, length)),
        None => unix::connect(task, fd, sockaddr_bytes(address, length)),
    }
}

pub fn accept(task: &mut Task, fd: Fd, peer: OutBuffer) -> Result {
    accept4(task, fd, peer, Flags(0))
}

/// Accepts a connection on a simulated TCP socket or a real Unix socket, and returns its descriptor. A blocking call
/// waits in simulated time.
pub fn accept4(task: &mut Task, fd: Fd, peer: OutBuffer, Flags(flags): Flags<{ O_CLOEXEC | O_NONBLOCK }>) -> Result {
    let accepted = match net::find(task, fd) {
        Some(socket) => connect::accept(task, socket, peer, flags)?,
        None => {
            let accepted = unix::forward_without_blocking(task, fd, SO_RCVTIMEO)?;
            unix::host_values::set_default_buffers(real::to_fd(accepted));
            accepted
        }
    };
    permissions::take_ownership_of_fd(task, real::to_fd(accepted));
    Ok(accepted)
}

pub fn shutdown(task: &mut Task, fd: Fd, how: u32) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward_and_wake(task) };
    connect::shutdown(task, socket, how)
}

pub fn getsockname(task: &mut Task, fd: Fd, out: OutBuffer) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward_and_wake(task) };
    addresses::getsockname(task, socket, out)
}

pub fn getpeername(task: &mut Task, fd: Fd, out: OutBuffer) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::forward_and_wake(task) };
    addresses::getpeername(task, socket, out)
}

pub fn setsockopt(task: &mut Task, fd: Fd, level: u32, option: u32, value: Ptr<i32>, length: u32) -> Result<()> {
    let Some(socket) = net::find(task, fd) else { return unix::setsockopt(task, fd, level, option) };
    options::set(task, socket, (level, option), value, length as usize)
}

pub fn getsockopt(task: &mut Task, fd: Fd, level: u32, option: u32, out: OutBuffer) -> Result<()> {
    match net::find(task, fd) {
        Some(socket) => options::get(task, socket, (level, option), out),
        None => unix::getsockopt(task, fd, level, option, out),
    }
}

pub fn sendto(task: &mut Task, fd: Fd, bytes: Bytes, flags: u32, msg_name: Ptr<u8>, msg_namelen: u32) -> Result {
    send_message(task, fd, Buffers::One(bytes), flags, Msghdr { msg_name, msg_namelen, ..Plain::ZERO })
}

pub fn sendmsg(task: &mut Task, fd: Fd, message: Ptr<Msghdr>, flags: u32) -> Result {
    let header = message.load()?;
    send_message(task, fd, Buffers::new(header.msg_iov, header.msg_iovlen)?, flags, header)
}

/// Sends `buffers` on any kind of socket. `header` supplies the destination address and the control messages.
fn send_message(task: &mut Task, fd: Fd, buffers: Buffers, flags: u32, header: Msghdr) -> Result {
    let result = match net::find(task, fd) {
        Some(socket) => net::send(task, socket, buffers, flags, header),
        None => unix::send(task, fd, buffers, flags, header),
    };
    result.inspect(|count| written::note_sent(task, buffers, *count))
}

pub fn sendmmsg(task: &mut Task, fd: Fd, messages: Ptr<Mmsghdr>, count: u32, flags: u32) -> Result {
    transfer_each_message(messages, count, |_, message| sendmsg(task, fd, message, flags))
}

pub fn recvfrom(task: &mut Task, fd: Fd, bytes: Bytes, flags: u32, sender: OutBuffer) -> Result {
    let Some(socket) = net::find(task, fd) else { return unix::recvfrom(task, fd, bytes, flags, sender) };
    let received = net::receive(task, socket, Buffers::One(bytes), flags)?;
    addresses::write_sockaddr(task, socket, received.sender, sender)?;
    Ok(received.count)
}

/// Receives one message on a simulated network socket or a real Unix socket, with its sender and control messages.
/// Returns the number of bytes received.
pub fn recvmsg(task: &mut Task, fd: Fd, message: Ptr<Msghdr>, flags: u32) -> Result {
    // The message may carry a network socket from another process.
    task.process().uses_network = true;
    let Some(socket) = net::find(task, fd) else { return unix::recvmsg(task, fd, message, flags) };

    let header = message.load()?;
    let received = net::receive(task, socket, Buffers::new(header.msg_iov, header.msg_iovlen)?, flags)?;
    let control = net::control::write_control_messages(task, socket, &received, header.msg_control)?;

    let msg_namelen = if header.msg_name.is_null() { 0 } else { header.msg_namelen };
    let msg_control = Bytes { length: control.length, ..header.msg_control };
    let msg_flags = received.flags | if control.is_truncated { MSG_CTRUNC } else { 0 };
    message.store(Msghdr { msg_namelen, msg_control, msg_flags, ..header })?;

    let sender = OutBuffer { at: header.msg_name, length: message.field(offset_of!(Msghdr, msg_namelen)) };
    addresses::write_sockaddr(task, socket, received.sender, sender)?;
    Ok(received.count)
}

/// Receives several messages. The timeout never interrupts a wait. It only makes the later messages non-blocking once
/// it has expired. With `MSG_WAITFORONE`, all messages after the first are non-blocking.
pub fn recvmmsg(
    task: &mut Task,
    fd: Fd,
    messages: Ptr<Mmsghdr>,
    count: u32,
    flags: u32,
    timeout: Ptr<Timespec>,
) -> Result {
    let until_ns = if flags & MSG_WAITFORONE != 0 { 0 } else { waits::deadline_from_timeout(task, timeout)? };
    let flags = flags & !MSG_WAITFORONE;
    transfer_each_message(messages, count, |index, message| {
        let may_block = index == 0 || task.now_ns() < until_ns;
        recvmsg(task, fd, message, if may_block { flags } else { flags | MSG_DONTWAIT })
    })
}

/// Implements the loop of `sendmmsg` and `recvmmsg`: calls `transfer` with the index and the header of each message,
/// and stores the result in `msg_len`. It stops at the first error, and returns the number of messages transferred.
fn transfer_each_message(
    messages: Ptr<Mmsghdr>,
    count: u32,
    mut transfer: impl FnMut(usize, Ptr<Msghdr>) -> Result,
) -> Result {
    for index in 0..count as usize {
        let message = messages.element(index);
        match transfer(index, message.cast()) {
            Ok(length) => message.field(offset_of!(Mmsghdr, msg_len)).store(length as u32)?,
            failed => return partial_result(index, failed),
        }
    }
    Ok(count as usize)
}
