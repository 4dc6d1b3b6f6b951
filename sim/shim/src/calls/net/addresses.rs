//! The addresses of network sockets: conversion from and to `sockaddr`, `bind`, `getsockname` and `getpeername`.
//!
//! A compose file can fix the IPv4 addresses that programs see, while the model keeps its own. The conversions here
//! translate between the two.

use core::mem::offset_of;

use super::{NetSocket, let_harness_catch_up, options};
use crate::{
    kernel::net::{
        Protocol, Socket, State,
        address::{Address, from_v4, host_of, is_broadcast, is_multicast, is_v4},
    },
    prelude::*,
};

/// Reads a `sockaddr` from the program, and converts it to the model's form. It must have the socket's address family.
pub fn read_sockaddr(task: &mut Task, socket: NetSocket, sockaddr: Bytes) -> Result<Address> {
    let is_v6 = socket.model(task).is_v6;
    let (family, min_length) =
        if is_v6 { (AF_INET6, offset_of!(SockaddrIn6, sin6_scope_id)) } else { (AF_INET, SockaddrIn::BYTES) };
    if sockaddr.length < min_length {
        return Err(EINVAL);
    }

    // Both structures begin with the family and the port.
    let as_v4: SockaddrIn = sockaddr.at.cast().load()?;
    if as_v4.sin_family != family {
        return Err(EAFNOSUPPORT);
    }
    let ip = if is_v6 {
        u128::from_be_bytes(sockaddr.at.field(offset_of!(SockaddrIn6, sin6_addr)).load()?)
    } else {
        from_v4(u32::from_be_bytes(as_v4.sin_addr))
    };
    Ok(Address { ip: task.net.fixed.inner(ip), port: u16::from_be_bytes(as_v4.sin_port) })
}

/// Writes `address` to the program as a `sockaddr` of the socket's family, unless `out` is null.
///
/// The address is truncated if the buffer is too small, but its full length is reported. `None` reports a length of 0.
pub fn write_sockaddr(task: &mut Task, socket: NetSocket, address: Option<Address>, out: OutBuffer) -> Result<()> {
    if out.at.is_null() || out.length.is_null() {
        return Ok(());
    }
    let store = |bytes: &[u8]| {
        out.write(bytes)?;
        out.length.store(bytes.len() as u32)
    };
    let Some(Address { ip, port }) = address else { return store(&[]) };

    let ip = task.net.fixed.outer(ip);
    let model = socket.model(task);
    if model.protocol == Protocol::Interfaces {
        store(SockaddrNl { nl_family: AF_NETLINK, nl_pid: port.into(), ..Plain::ZERO }.bytes())
    } else if model.is_v6 {
        let sin6_addr = ip.to_be_bytes();
        store(SockaddrIn6 { sin6_family: AF_INET6, sin6_port: port.to_be_bytes(), sin6_addr, ..Plain::ZERO }.bytes())
    } else {
        let sin_addr = (ip as u32).to_be_bytes();
        store(SockaddrIn { sin_family: AF_INET, sin_port: port.to_be_bytes(), sin_addr, ..Plain::ZERO }.bytes())
    }
}

/// Implements `bind` on a network socket. The address must belong to this machine, except that a UDP socket may also
/// bind to a multicast or broadcast address. A Netlink socket ignores the address.
pub fn bind(task: &mut Task, socket: NetSocket, sockaddr: Bytes) -> Result<()> {
    if socket.model(task).protocol == Protocol::Interfaces {
        return ensure_port(task, socket);
    }

    let address = read_sockaddr(task, socket, sockaddr)?;
    let model = socket.model(task);
    if model.local.port != 0 || model.state != State::Fresh || (model.only_v6 && is_v4(address.ip)) {
        return Err(EINVAL);
    }
    let is_udp_group = model.protocol == Protocol::Datagram && (is_multicast(address.ip) || is_broadcast(address.ip));
    let binds_freely = options::is_enabled(model, (SOL_IP, IP_FREEBIND));
    if !is_udp_group && !binds_freely && host_of(address.ip, model.host) != Some(model.host) {
        return Err(EADDRNOTAVAIL);
    }
    if address.port == 0 && options::is_enabled(model, (SOL_IP, IP_BIND_ADDRESS_NO_PORT)) {
        model.local.ip = address.ip;
        return Ok(());
    }

    if address.port != 0 {
        // The port's previous user may just have been closed.
        let_harness_catch_up(task);
    }
    let is_in_time_wait = task.net.is_kept(socket.slot, address.port, task.now_ns());
    if is_in_time_wait || !task.net.bind_explicitly(socket.slot, address.ip, address.port) {
        return Err(EADDRINUSE);
    }
    Ok(())
}

/// Binds a socket to an ephemeral port, unless it has a port already. A Netlink socket gets a port id from its slot.
pub fn ensure_port(task: &mut Task, socket: NetSocket) -> Result<()> {
    let model = socket.model(task);
    if model.protocol == Protocol::Interfaces {
        model.local.port = socket.slot as u16 + 1;
    }
    let Address { ip, port } = model.local;
    if port == 0 && !task.net.bind(socket.slot, ip, 0) {
        return Err(EADDRNOTAVAIL);
    }
    Ok(())
}

/// Implements `getsockname` on a network socket.
pub fn getsockname(task: &mut Task, socket: NetSocket, out: OutBuffer) -> Result<()> {
    if socket.model(task).protocol == Protocol::Interfaces {
        ensure_port(task, socket)?;
    }
    let local = socket.model(task).local;
    write_sockaddr(task, socket, Some(local), out)
}

/// Implements `getpeername` on a network socket.
pub fn getpeername(task: &mut Task, socket: NetSocket, out: OutBuffer) -> Result<()> {
    let Socket { state, peer, .. } = *socket.model(task);
    if state == State::Connected { write_sockaddr(task, socket, Some(peer), out) } else { Err(ENOTCONN) }
}
