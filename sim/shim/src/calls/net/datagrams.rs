//! Sends and receives on UDP sockets, and on the Netlink sockets with which programs query their network interfaces.
//!
//! Each datagram crosses the real socket as one packet with a header. An outgoing packet starts with the destination
//! address. An incoming one starts with the sender's address, followed by the address to which it was sent. In both
//! directions, an [`Envelope`] completes the header.

use super::{
    NetSocket, REAL_SEND_FLAGS, Received, addresses,
    connect::{check_route, wildcard_to_loopback},
    message_reports::{Direction, report_message},
    options, send_options,
};
use crate::{
    kernel::net::{
        Cork, Kind, Protocol, State,
        address::{Address, HEAD, host_of, is_broadcast, is_multicast},
        envelope::Envelope,
    },
    prelude::*,
};

/// The largest payload of a UDP datagram over IPv4. The shim applies this limit to all datagrams.
const PAYLOAD_BYTES_MAX: usize = 65_507;

/// The most `iovec`s that a program may pass for one datagram. A call with more fails with `EMSGSIZE`.
const IOVECS_MAX: usize = 64;

/// Builds the `iovec` array for a real call on a datagram socket: the address `header`, followed by the program's
/// `buffers`. Returns the array and the number of elements in use.
fn iovecs_with_header(header: Bytes, buffers: Buffers) -> Result<([Bytes; IOVECS_MAX + 1], usize)> {
    let mut iovecs = [header; IOVECS_MAX + 1];
    let mut count = 1;
    for part in buffers.parts() {
        *iovecs.get_mut(count).ok_or(EMSGSIZE)? = part;
        count += 1;
    }
    Ok((iovecs, count))
}

/// The size of the header in front of each incoming datagram on the real socket.
pub const INCOMING_HEADER_BYTES: usize = 2 * HEAD + Envelope::BYTES;

/// Receives one datagram into the program's buffers, and waits for it if the call may block.
pub fn receive(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32) -> Result<Received> {
    /// How long a read waits for the harness to respond to a Netlink request, despite `MSG_DONTWAIT`. Linux responds
    /// during `send`, so musl expects the response to be there already.
    const NETLINK_RESPONSE_NS: u64 = 1_000_000;

    let mut may_await_netlink = socket.model(task).protocol == Protocol::Interfaces && flags & MSG_DONTWAIT != 0;
    let real_flags = flags & (MSG_PEEK | MSG_TRUNC) | MSG_DONTWAIT;
    loop {
        socket.take_error(task)?;
        let mut header = [0; INCOMING_HEADER_BYTES];
        // SAFETY: the call gets the header's length, and returns before the header is read.
        let (iovecs, iovec_count) = iovecs_with_header(unsafe { lend_bytes(&raw mut header[..]) }, buffers)?;

        match real::receive(socket.fd, &iovecs[..iovec_count], Bytes::ZERO, real_flags) {
            Err(EAGAIN) if may_await_netlink => {
                may_await_netlink = false;
                let until_ns = task.now_ns() + NETLINK_RESPONSE_NS;
                waits::until(task, until_ns);
            }
            Err(EAGAIN) => socket.wait_if_blocking(task, POLLIN, flags)?,
            Err(error) => return Err(error),
            // Every datagram has a header, so this means that the socket was shut down for reading. Only a blocking
            // call then returns 0.
            Ok((0, _)) => {
                return if socket.may_block(flags) { Ok(Received::without_addresses(0)) } else { Err(EAGAIN) };
            }
            Ok((packet_bytes, message_flags)) => {
                let (addresses, _) = header.as_chunks();
                let sender = Address::from_bytes(&addresses[0]);
                // The harness sends a packet from port 0 only to wake the program for an error. The program has seen
                // that error by now, so skip the packet.
                let is_wake_up =
                    packet_bytes != 0 && sender.port == 0 && socket.model(task).protocol == Protocol::Datagram;
                if !is_wake_up {
                    return Ok(Received {
                        count: packet_bytes.saturating_sub(header.len()),
                        sender: Some(sender),
                        destination: Address::from_bytes(&addresses[1]).ip,
                        envelope: Envelope::from_bytes(&header[2 * HEAD..]).unwrap_or(Envelope::DEFAULT),
                        flags: message_flags,
                    });
                }
            }
        }
    }
}

/// Returns the address to which a datagram goes: the program's `sockaddr`, or the connected peer if that is null. Fails
/// if the socket may not send there. A Netlink request needs no address, and gets a zero one.
fn resolve_destination(task: &mut Task, socket: NetSocket, sockaddr: Bytes) -> Result<Address> {
    let model = socket.model(task);
    if model.protocol == Protocol::Interfaces {
        return Ok(Address::default());
    }
    if model.cork.is_pending() {
        return Ok(model.cork.destination);
    }
    let requested = if !sockaddr.at.is_null() {
        addresses::read_sockaddr(task, socket, sockaddr)?
    } else if model.state == State::Connected {
        model.peer
    } else {
        return Err(EDESTADDRREQ);
    };

    let destination = wildcard_to_loopback(requested);
    if destination.port == 0 {
        return Err(EINVAL);
    }
    if is_broadcast(destination.ip) {
        if options::integer_option(socket.model(task), (SOL_SOCKET, SO_BROADCAST)) == Some(0) {
            return Err(EACCES);
        }
    } else if !is_multicast(destination.ip) {
        check_route(task, socket, destination.ip)?;
    }
    Ok(destination)
}

/// Sends the program's buffers as one datagram to the address in `message`, or to the connected peer if that is null.
pub fn send(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32, message: Msghdr) -> Result {
    let sockaddr = Bytes { at: message.msg_name, length: message.msg_namelen as usize };
    socket.take_error(task)?;
    let destination = resolve_destination(task, socket, sockaddr)?;
    addresses::ensure_port(task, socket)?;
    if socket.model(task).sends_no_more {
        return Err(EPIPE);
    }
    let length = buffers.length().saturating_add(socket.model(task).cork.bytes);
    if length > PAYLOAD_BYTES_MAX {
        return Err(EMSGSIZE);
    }

    let mut envelope = Envelope::DEFAULT;
    if socket.model(task).protocol == Protocol::Datagram {
        envelope = send_options::envelope(task, socket, destination.ip, flags, message.msg_control)?;
        send_options::check_size(socket.model(task), destination.ip, envelope, length)?;
    }

    let mut header = [0; HEAD + Envelope::BYTES];
    header[..HEAD].copy_from_slice(&destination.to_bytes());
    header[HEAD..].copy_from_slice(&envelope.to_bytes());
    // SAFETY: the calls below only read the header, which outlives them.
    let (iovecs, iovec_count) = iovecs_with_header(unsafe { lend_bytes(&header[..]) }, buffers)?;
    while let Err(error) = real::send(socket.fd, &iovecs[..iovec_count], REAL_SEND_FLAGS) {
        if error != EAGAIN || !socket.may_block(flags) {
            return Err(error);
        }
        socket.model(task).wants_space = true;
        socket.wait_until_ready(task, POLLOUT)?;
    }
    socket.model(task).wants_space = false;
    socket.model(task).cork = if envelope.is_corked { Cork { destination, bytes: length } } else { Cork::NONE };

    socket.notify_harness(task, Kind::Sent, 1);
    let host = task.schedule().host();
    let may_arrive_locally =
        host_of(destination.ip, host) == Some(host) || is_broadcast(destination.ip) || is_multicast(destination.ip);
    if may_arrive_locally {
        task.schedule().deliver_locally();
    }
    report_message(task, Direction::Sent, destination.ip);
    Ok(buffers.length())
}

/// Implements `shutdown` on a UDP socket. As on Linux, it takes effect even if it returns `ENOTCONN` because the socket
/// has no peer.
///
/// Unlike on Linux, the socket receives no more datagrams after a shutdown for reading, because it is backed by a real
/// Unix socket.
pub fn shutdown(task: &mut Task, socket: NetSocket, how: u32) -> Result<()> {
    socket.model(task).sends_no_more |= how != SHUT_RD;
    if how != SHUT_WR {
        // Never shut down the real socket for writing, because the harness would conclude that it was closed.
        real::shutdown(socket.fd, SHUT_RD)?;
        let inode = socket.model(task).inode;
        task.schedule().socket_changed(inode);
        task.schedule().changed();
    }
    if socket.model(task).state == State::Connected { Ok(()) } else { Err(ENOTCONN) }
}
