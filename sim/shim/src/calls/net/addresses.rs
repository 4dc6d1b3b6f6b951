//! Addresses in the form that programs use.

use core::mem::offset_of;

use super::{Inet, catch_up};
use crate::{
    kernel::net::{
        Protocol, Socket, State,
        address::{Address, from_v4, host_of, is_broadcast, is_multicast, is_v4},
    },
    prelude::*,
};

/// Reads an address of the program, which must have the family of the socket.
pub fn read(task: &mut Task, socket: Inet, given: Bytes) -> Result<Address> {
    let own = socket.get(task);
    let (family, bytes) =
        if own.is_v6 { (AF_INET6, offset_of!(SockaddrIn6, sin6_scope_id)) } else { (AF_INET, SockaddrIn::BYTES) };
    if given.length < bytes {
        return Err(EINVAL);
    }
    // Both kinds begin with the family and the port.
    let v4: SockaddrIn = given.at.cast().load()?;
    let ip = match own.is_v6 {
        _ if v4.sin_family != family => return Err(EAFNOSUPPORT),
        true => u128::from_be_bytes(given.at.field(offset_of!(SockaddrIn6, sin6_addr)).load()?),
        false => from_v4(u32::from_be_bytes(v4.sin_addr)),
    };
    Ok(Address { ip: task.net.fixed.inner(ip), port: u16::from_be_bytes(v4.sin_port) })
}

/// Writes an address, or that there is none, if the program wants it.
pub fn write(task: &mut Task, socket: Inet, address: Option<Address>, out: Room) -> Result<()> {
    if out.at.is_null() || out.length.is_null() {
        return Ok(());
    }
    let give = |bytes: &[u8]| out.write(bytes).and_then(|_| out.length.store(bytes.len() as u32));
    let Some(Address { ip, port }) = address else { return give(&[]) };
    let (ip, own) = (task.net.fixed.outer(ip), socket.get(task));
    if own.protocol == Protocol::Interfaces {
        give(SockaddrNl { nl_family: AF_NETLINK, nl_pid: port.into(), ..Plain::ZERO }.bytes())
    } else if own.is_v6 {
        let (sin6_port, sin6_addr) = (port.to_be_bytes(), ip.to_be_bytes());
        give(SockaddrIn6 { sin6_family: AF_INET6, sin6_port, sin6_addr, ..Plain::ZERO }.bytes())
    } else {
        let (sin_port, sin_addr) = (port.to_be_bytes(), (ip as u32).to_be_bytes());
        give(SockaddrIn { sin_family: AF_INET, sin_port, sin_addr, ..Plain::ZERO }.bytes())
    }
}

pub fn bind(task: &mut Task, socket: Inet, given: Bytes) -> Result<()> {
    let own = socket.get(task);
    if own.protocol == Protocol::Interfaces {
        return ensure_port(task, socket);
    }
    let (address, own) = (read(task, socket, given)?, socket.get(task));
    if own.local.port != 0 || own.state != State::Fresh || own.only_v6 && is_v4(address.ip) {
        return Err(EINVAL);
    }
    let is_for_many = own.protocol == Protocol::Datagram && (is_multicast(address.ip) || is_broadcast(address.ip));
    if !is_for_many && host_of(address.ip, own.host) != Some(own.host) {
        return Err(EADDRNOTAVAIL);
    }
    if address.port != 0 {
        catch_up(task);
    }
    let is_kept = task.net.is_kept(socket.slot, address.port, task.now_ns());
    if !is_kept && task.net.bind(socket.slot, address.ip, address.port) { Ok(()) } else { Err(EADDRINUSE) }
}

/// Gives a socket a port if it has none.
pub fn ensure_port(task: &mut Task, socket: Inet) -> Result<()> {
    let own = socket.get(task);
    if own.protocol == Protocol::Interfaces {
        own.local.port = socket.slot as u16 + 1;
    }
    let Address { ip, port } = own.local;
    if port != 0 || task.net.bind(socket.slot, ip, 0) { Ok(()) } else { Err(EADDRNOTAVAIL) }
}

/// Answers `getsockname`.
pub fn own(task: &mut Task, socket: Inet, out: Room) -> Result<()> {
    if socket.get(task).protocol == Protocol::Interfaces {
        ensure_port(task, socket)?;
    }
    let local = socket.get(task).local;
    write(task, socket, Some(local), out)
}

/// Answers `getpeername`.
pub fn peer(task: &mut Task, socket: Inet, out: Room) -> Result<()> {
    let Socket { state, peer, .. } = *socket.get(task);
    if state == State::Connected { write(task, socket, Some(peer), out) } else { Err(ENOTCONN) }
}
