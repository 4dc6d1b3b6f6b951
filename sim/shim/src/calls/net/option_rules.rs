//! The socket options that the shim validates, refuses or acts on.

use super::{
    NetSocket, datagrams,
    options::{self, OptionName},
};
use crate::{
    kernel::net::{Interface, Protocol, Socket},
    prelude::*,
};

/// The congestion control algorithms that programs can select. The first is the default, and all behave the same.
const CONGESTION_ALGORITHMS: [&[u8]; 3] = [b"cubic", b"reno", b"bbr"];

/// The values of `SO_BINDTODEVICE`, in the order of their indexes.
const INTERFACES: [(&[u8], Interface); 3] = [(b"", Interface::Any), (b"lo", Interface::Lo), (b"eth0", Interface::Eth0)];

/// The size of the name of an interface or a congestion control algorithm, including its NUL.
const NAME_BYTES: usize = 16;

/// The Netlink option that asks for a control message with each response.
const NETLINK_PKTINFO: u32 = 3;

/// The Netlink option with which the kernel filters its responses. Without it, programs filter them.
const NETLINK_GET_STRICT_CHK: u32 = 12;

/// The bits of the traffic class that signal congestion. TCP does not let programs set them.
const ECN_BITS: i32 = 3;

/// Sets or refuses an option that is not simply stored as an integer. Returns false for any other option.
pub fn set_special(socket: &mut Socket, name: OptionName, value: Bytes) -> Result<bool> {
    let mut buffer = [0; NAME_BYTES];
    match name {
        // Linux itself refuses `SO_SNDLOWAT`. The others are not simulated.
        (SOL_SOCKET, SO_SNDLOWAT | SO_ZEROCOPY | SO_ATTACH_FILTER)
        | (SOL_NETLINK, NETLINK_PKTINFO | NETLINK_GET_STRICT_CHK) => return Err(ENOPROTOOPT),
        (SOL_SOCKET, SO_DETACH_FILTER) => return Err(ENOENT),
        (SOL_SOCKET, SO_BINDTODEVICE) => {
            let wanted = read_name(value, &mut buffer)?;
            (_, socket.interface) = *INTERFACES.iter().find(|(known, _)| *known == wanted).ok_or(ENODEV)?;
        }
        (SOL_TCP, TCP_CONGESTION) => {
            let wanted = read_name(value, &mut buffer)?;
            let index = CONGESTION_ALGORITHMS.iter().position(|known| *known == wanted).ok_or(ENOENT)?;
            options::store(socket, name, index as i32);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Reads an option's value as a name, which need not end with a NUL.
fn read_name(value: Bytes, buffer: &mut [u8; NAME_BYTES]) -> Result<&[u8]> {
    value.at.read(&mut buffer[..value.length.min(NAME_BYTES - 1)])?;
    Ok(real::until_nul(buffer))
}

/// Returns the value of `TCP_CONGESTION`.
pub fn congestion_algorithm(socket: &Socket) -> [u8; NAME_BYTES] {
    let index = options::integer_option(socket, (SOL_TCP, TCP_CONGESTION)).unwrap_or(0);
    let name = CONGESTION_ALGORITHMS[index as usize];
    let mut padded = [0; NAME_BYTES];
    padded[..name.len()].copy_from_slice(name);
    padded
}

/// Returns the value of `SO_BINDTODEVICE`.
pub fn interface_name(socket: &Socket) -> &'static [u8] {
    match socket.interface {
        Interface::Any => b"",
        Interface::Lo => b"lo\0",
        Interface::Eth0 => b"eth0\0",
    }
}

/// Returns the value that Linux stores for an integer option. Fails with `EINVAL` if it is out of range.
pub fn normalize(socket: &Socket, name: OptionName, value: i32) -> Result<i32> {
    let within = |min: i32, max: i32| if (min..=max).contains(&value) { Ok(value) } else { Err(EINVAL) };
    let byte_or_default =
        |min| if value == -1 { options::integer_default(name).ok_or(EINVAL) } else { within(min, 255) };
    let class_bits = if socket.protocol == Protocol::Stream { 0xff & !ECN_BITS } else { 0xff };
    match name {
        (SOL_IP, IP_TTL) => byte_or_default(1),
        (SOL_IP, IP_MULTICAST_TTL) | (SOL_IPV6, IPV6_UNICAST_HOPS | IPV6_MULTICAST_HOPS) => byte_or_default(0),
        (SOL_IP, IP_TOS) => Ok(value & class_bits),
        (SOL_IPV6, IPV6_TCLASS) => Ok(byte_or_default(0)? & class_bits),
        (SOL_IP, IP_MTU_DISCOVER) | (SOL_IPV6, IPV6_MTU_DISCOVER) => within(0, IP_PMTUDISC_OMIT as i32),
        (SOL_IP, IP_MULTICAST_ALL) | (SOL_IPV6, IPV6_MULTICAST_LOOP) => within(0, 1),
        (SOL_UDP, UDP_SEGMENT) => within(0, u16::MAX.into()),
        (SOL_TCP, TCP_MAXSEG) if value != 0 => within(88, i16::MAX.into()),
        (SOL_SOCKET, SO_TIMESTAMP | SO_TIMESTAMPNS)
        | (SOL_IP, IP_PKTINFO | IP_RECVERR | IP_RECVTTL | IP_RECVTOS | IP_FREEBIND | IP_MULTICAST_LOOP)
        | (SOL_IPV6, IPV6_RECVERR | IPV6_RECVPKTINFO | IPV6_RECVHOPLIMIT | IPV6_RECVTCLASS)
        | (SOL_UDP, UDP_CORK | UDP_GRO) => Ok((value != 0).into()),
        _ => Ok(value),
    }
}

/// Applies the immediate effects of an integer option that was just stored.
pub fn apply(task: &mut Task, socket: NetSocket, name: OptionName, value: i32) {
    let model = socket.model(task);
    match name {
        // A socket has only one timestamp format.
        (SOL_SOCKET, SO_TIMESTAMP) => options::store(model, (SOL_SOCKET, SO_TIMESTAMPNS), 0),
        (SOL_SOCKET, SO_TIMESTAMPNS) => options::store(model, (SOL_SOCKET, SO_TIMESTAMP), 0),
        (SOL_IP, IP_MULTICAST_ALL) => model.only_own_groups = value == 0,
        (SOL_UDP, UDP_CORK) if value == 0 && model.cork.is_pending() => {
            // An empty write finishes the datagram. Linux also ignores errors here.
            let _ = datagrams::send(task, socket, Buffers::One(Bytes::ZERO), 0, Msghdr::ZERO);
        }
        _ => {}
    }
}
