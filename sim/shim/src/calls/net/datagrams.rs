//! UDP, and the questions about interfaces: datagrams. Each travels behind the address of the other
//! side. One that arrives also has the address to which it was sent.

use super::{
    Inet, QUIETLY, Received,
    connect::{find_route, reachable},
    messages, names, options,
};
use crate::{
    kernel::net::{
        Kind, Protocol, State,
        address::{ANY, Address, HEAD, host_of, is_broadcast, is_multicast},
    },
    prelude::*,
};

/// The longest datagram.
const BYTES_MAX: usize = 65_507;

/// The most parts of a datagram.
const PARTS: usize = 64;

/// The ranges of a real call, and their number: the address, then those of the program.
fn behind(head: Bytes, buffers: Buffers) -> Result<([Bytes; PARTS + 1], usize)> {
    let mut parts = [head; PARTS + 1];
    let mut count = 1;
    for part in buffers.parts() {
        *parts.get_mut(count).ok_or(EMSGSIZE)? = part;
        count += 1;
    }
    Ok((parts, count))
}

pub fn receive(task: &mut Task, socket: Inet, buffers: Buffers, flags: u32) -> Result<Received> {
    /// Linux answers a question about interfaces during `send`, so musl does not wait. The harness needs this time.
    const ANSWER_NS: u64 = 1_000_000;
    let mut may_be_early = socket.get(task).protocol == Protocol::Interfaces && flags & MSG_DONTWAIT != 0;
    loop {
        socket.take_error(task)?;
        let mut head = [[0; HEAD]; 2];
        // SAFETY: the call gets the length, and ends before the bytes are read.
        let (parts, count) = behind(unsafe { lend_bytes(head.as_flattened_mut()) }, buffers)?;
        match real::receive(socket.fd, &parts[..count], Bytes::ZERO, flags & (MSG_PEEK | MSG_TRUNC) | MSG_DONTWAIT) {
            Err(EAGAIN) if core::mem::take(&mut may_be_early) => {
                let until_ns = task.now_ns() + ANSWER_NS;
                waits::until(task, until_ns);
            }
            Err(EAGAIN) => socket.wait_again(task, POLLIN, flags)?,
            // Each datagram has a head, so the program has shut the socket down. Only a blocking call returns nothing.
            Ok((0, _)) if task.has(Fix::UdpShutdown) => {
                let blocks = flags & MSG_DONTWAIT == 0 && real::blocks(socket.fd);
                return if blocks { Ok(Received { count: 0, sender: None, to: ANY, flags: 0 }) } else { Err(EAGAIN) };
            }
            other => {
                let ((count, flags), sender) = (other?, Address::from_bytes(&head[0]));
                // Without a port, the harness woke the program because of an error, which it has seen by now.
                if count == 0 || sender.port != 0 || socket.get(task).protocol != Protocol::Datagram {
                    let count = count.saturating_sub(2 * HEAD);
                    let to = Address::from_bytes(&head[1]).ip;
                    return Ok(Received { count, sender: Some(sender), to, flags });
                }
            }
        }
    }
}

/// The address to which a datagram goes.
fn receiver(task: &mut Task, socket: Inet, given: Bytes) -> Result<Address> {
    let own = socket.get(task);
    let to = reachable(match given.at.is_null() {
        _ if own.protocol == Protocol::Interfaces => return Ok(Address::default()),
        true if own.state == State::Connected => own.peer,
        true => return Err(EDESTADDRREQ),
        false => names::read(task, socket, given)?,
    });
    let own = socket.get(task);
    match is_broadcast(to.ip) {
        _ if to.port == 0 => Err(EINVAL),
        true if options::number(own, (SOL_SOCKET, SO_BROADCAST)) == Some(0) => Err(EACCES),
        true => Ok(to),
        false if is_multicast(to.ip) => Ok(to),
        false => find_route(task, to.ip).map(|()| to),
    }
}

pub fn send(task: &mut Task, socket: Inet, buffers: Buffers, flags: u32, to: Bytes) -> Result {
    socket.take_error(task)?;
    let to = receiver(task, socket, to)?;
    let head = to.to_bytes();
    names::ensure_port(task, socket)?;
    if socket.get(task).sends_no_more {
        return Err(EPIPE);
    }
    if buffers.length() > BYTES_MAX {
        return Err(EMSGSIZE);
    }
    // SAFETY: the calls only read the bytes.
    let (parts, count) = behind(unsafe { lend_bytes(&head) }, buffers)?;
    while let Err(error) = real::send(socket.fd, &parts[..count], QUIETLY) {
        if error != EAGAIN || flags & MSG_DONTWAIT != 0 || !real::blocks(socket.fd) {
            return Err(error);
        }
        socket.get(task).wants_space = true;
        socket.wait(task, POLLOUT)?;
    }
    socket.get(task).wants_space = false;
    socket.note(task, Kind::Sent, 1);
    let host = task.schedule().host();
    if host_of(to.ip, host) == Some(host) || is_broadcast(to.ip) || is_multicast(to.ip) {
        task.schedule().deliver_locally();
    }
    messages::note(task, messages::Way::Sent, to.ip);
    Ok(buffers.length())
}

/// Answers `shutdown`. As on Linux, it takes effect even if it fails because the socket has no peer.
pub fn shut_down(task: &mut Task, socket: Inet, how: u32) -> Result<()> {
    socket.get(task).sends_no_more |= how != SHUT_RD;
    if how != SHUT_WR {
        // The wire would take the end of the other direction for that of the socket.
        real::shutdown(socket.fd, SHUT_RD)?;
        let inode = socket.get(task).inode;
        task.schedule().socket_changed(inode);
        task.schedule().changed();
    }
    if socket.get(task).state == State::Connected { Ok(()) } else { Err(ENOTCONN) }
}
