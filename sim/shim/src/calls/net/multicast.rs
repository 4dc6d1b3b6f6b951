//! Options of multicast: sockets join and leave groups, and choose the interface on which they send.

use super::Inet;
use crate::{
    kernel::net::{
        Member, Protocol,
        address::{from_v4, host_of, is_loopback, is_multicast},
    },
    prelude::*,
};

/// The numbers of the interfaces.
const LOOPBACK: u32 = 1;
const ETHERNET: u32 = 2;

/// The interface with a number, or else with an IPv4 address. Zeroes mean the one that leads to the other hosts.
fn interface(host: u32, index: u32, address: [u8; 4]) -> Option<u32> {
    let ip = from_v4(u32::from_be_bytes(address));
    match index {
        0 if is_loopback(ip) => Some(LOOPBACK),
        0 => (host_of(ip, host) == Some(host)).then_some(ETHERNET),
        _ => matches!(index, LOOPBACK | ETHERNET).then_some(index),
    }
}

/// Reads `struct ip_mreq` or `struct ip_mreqn`: the group, and the interface.
fn read_v4(host: u32, value: Bytes) -> Result<(u128, Option<u32>)> {
    let [group, address]: [[u8; 4]; 2] = if value.length >= 8 { value.at.cast().load()? } else { return Err(EINVAL) };
    let index = if value.length >= 12 { value.at.field(8).load()? } else { 0 };
    Ok((from_v4(u32::from_be_bytes(group)), interface(host, index, address)))
}

/// Answers `IP_MULTICAST_IF` and `IPV6_MULTICAST_IF`.
pub fn choose_interface(task: &mut Task, socket: Inet, level: u32, value: Bytes) -> Result<()> {
    let own = socket.get(task);
    let chosen = match value.length {
        ..4 => return Err(EINVAL),
        _ if level == SOL_IPV6 => interface(own.host, value.at.cast().load()?, [0; 4]).ok_or(ENODEV),
        4..8 => interface(own.host, 0, value.at.cast().load()?).ok_or(EADDRNOTAVAIL),
        _ => read_v4(own.host, value)?.1.ok_or(EADDRNOTAVAIL),
    };
    own.multicasts_locally = chosen? == LOOPBACK;
    Ok(())
}

/// Answers the options with which a socket joins or leaves a group.
pub fn change(task: &mut Task, socket: Inet, (level, option): (u32, u32), value: Bytes) -> Result<()> {
    /// The size of `struct group_req`, and the place of its address.
    const GROUP_REQ: usize = 136;
    const GR_GROUP: usize = 8;
    let (host, is_stream) = (socket.get(task).host, socket.get(task).protocol == Protocol::Stream);
    let index_at = |offset| value.at.field(offset).load().map(|index| interface(host, index, [0; 4]));
    let (group, chosen) = match option {
        _ if is_stream => return Err(EPROTO),
        MCAST_JOIN_GROUP | MCAST_LEAVE_GROUP if value.length < GROUP_REQ => return Err(EINVAL),
        MCAST_JOIN_GROUP | MCAST_LEAVE_GROUP if level == SOL_IP => {
            (from_v4(u32::from_be_bytes(value.at.field::<SockaddrIn>(GR_GROUP).load()?.sin_addr)), index_at(0)?)
        }
        MCAST_JOIN_GROUP | MCAST_LEAVE_GROUP => {
            (u128::from_be_bytes(value.at.field::<SockaddrIn6>(GR_GROUP).load()?.sin6_addr), index_at(0)?)
        }
        _ if level == SOL_IP => read_v4(host, value)?,
        _ if value.length < 20 => return Err(EINVAL),
        _ => (u128::from_be_bytes(value.at.cast().load()?), index_at(16)?),
    };
    if !is_multicast(group) {
        return Err(EINVAL);
    }
    let member = Member { group, slot: socket.slot, is_local: chosen.ok_or(ENODEV)? == LOOPBACK };
    let joins = matches!(
        (level, option),
        (SOL_IP, IP_ADD_MEMBERSHIP) | (SOL_IPV6, IPV6_ADD_MEMBERSHIP) | (_, MCAST_JOIN_GROUP)
    );
    match (joins, task.net.groups.has(member)) {
        (true, true) => Err(EADDRINUSE),
        (true, false) => task.net.groups.join(member).then_some(()).ok_or(ENOBUFS),
        (false, true) => {
            task.net.groups.leave(|known| *known == member);
            Ok(())
        }
        (false, false) => Err(EADDRNOTAVAIL),
    }
}
