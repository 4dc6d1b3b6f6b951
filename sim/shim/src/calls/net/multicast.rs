//! The socket options for multicast, with which a socket joins or leaves a group, or chooses its outgoing interface.

use super::{ETH0_INDEX, LO_INDEX, NetSocket, options::OptionName};
use crate::{
    kernel::net::{
        Membership, Protocol,
        address::{from_v4, host_of, is_loopback, is_multicast},
    },
    prelude::*,
};

/// The size of `struct in_addr`, and of an interface index.
const IN_ADDR_BYTES: usize = 4;

/// The size of `struct ip_mreq`, which holds the IPv4 addresses of the group and of the interface.
const IP_MREQ_BYTES: usize = 8;

/// The size of `struct ip_mreqn`, which is a `struct ip_mreq` followed by an interface index.
const IP_MREQN_BYTES: usize = 12;

/// The group and the interface that a program named in a multicast socket option.
struct GroupRequest {
    /// The IP address of the group. It has not been checked to be a multicast address.
    group: u128,
    /// The index of the interface, or `None` if the machine has no such interface.
    interface: Option<u32>,
}

/// Returns the index of the machine's interface that has the given `index`, or the given IPv4 `address` if the index is
/// zero. If both are zero, it is `eth0`. Returns `None` if there is no such interface.
fn find_interface(host: u32, index: u32, address: [u8; 4]) -> Option<u32> {
    let ip = from_v4(u32::from_be_bytes(address));
    match index {
        0 if is_loopback(ip) => Some(LO_INDEX),
        0 if host_of(ip, host) == Some(host) => Some(ETH0_INDEX),
        LO_INDEX | ETH0_INDEX => Some(index),
        _ => None,
    }
}

/// Reads a `struct ip_mreq` or a `struct ip_mreqn` from the program. The length of `value` tells them apart.
fn read_ip_mreq(host: u32, value: Bytes) -> Result<GroupRequest> {
    if value.length < IP_MREQ_BYTES {
        return Err(EINVAL);
    }
    let [group, address]: [[u8; 4]; 2] = value.at.cast().load()?;
    let index = if value.length >= IP_MREQN_BYTES { value.at.field(IP_MREQ_BYTES).load()? } else { 0 };
    Ok(GroupRequest { group: from_v4(u32::from_be_bytes(group)), interface: find_interface(host, index, address) })
}

/// Reads a `struct ipv6_mreq` from the program: the group's IPv6 address, followed by an interface index.
fn read_ipv6_mreq(host: u32, value: Bytes) -> Result<GroupRequest> {
    /// The size of `struct ipv6_mreq`.
    const IPV6_MREQ_BYTES: usize = 20;
    /// The offset of the interface index in `struct ipv6_mreq`.
    const INDEX_OFFSET: usize = 16;

    if value.length < IPV6_MREQ_BYTES {
        return Err(EINVAL);
    }
    let group = u128::from_be_bytes(value.at.cast().load()?);
    let index = value.at.field(INDEX_OFFSET).load()?;
    Ok(GroupRequest { group, interface: find_interface(host, index, [0; 4]) })
}

/// Reads a `struct group_req` from the program: an interface index, followed by the group as a `sockaddr`. The option's
/// `level` selects IPv4 or IPv6.
fn read_group_req(host: u32, level: u32, value: Bytes) -> Result<GroupRequest> {
    /// The size of `struct group_req`.
    const GROUP_REQ_BYTES: usize = 136;
    /// The offset of the group's address in `struct group_req`.
    const GROUP_OFFSET: usize = 8;

    if value.length < GROUP_REQ_BYTES {
        return Err(EINVAL);
    }
    let group = if level == SOL_IP {
        from_v4(u32::from_be_bytes(value.at.field::<SockaddrIn>(GROUP_OFFSET).load()?.sin_addr))
    } else {
        u128::from_be_bytes(value.at.field::<SockaddrIn6>(GROUP_OFFSET).load()?.sin6_addr)
    };
    let index = value.at.cast().load()?;
    Ok(GroupRequest { group, interface: find_interface(host, index, [0; 4]) })
}

/// Implements `IP_MULTICAST_IF` and `IPV6_MULTICAST_IF`, which choose whether the socket sends its multicast datagrams
/// through `lo` or `eth0`.
pub fn set_outgoing_interface(task: &mut Task, socket: NetSocket, level: u32, value: Bytes) -> Result<()> {
    if value.length < IN_ADDR_BYTES {
        return Err(EINVAL);
    }
    let model = socket.model(task);
    let interface = if level == SOL_IPV6 {
        find_interface(model.host, value.at.cast().load()?, [0; 4]).ok_or(ENODEV)?
    } else if value.length < IP_MREQ_BYTES {
        find_interface(model.host, 0, value.at.cast().load()?).ok_or(EADDRNOTAVAIL)?
    } else {
        read_ip_mreq(model.host, value)?.interface.ok_or(EADDRNOTAVAIL)?
    };
    model.multicasts_locally = interface == LO_INDEX;
    Ok(())
}

/// Implements the socket options that join or leave a multicast group, such as `IP_ADD_MEMBERSHIP`.
pub fn change_membership(task: &mut Task, socket: NetSocket, (level, option): OptionName, value: Bytes) -> Result<()> {
    if socket.model(task).protocol == Protocol::Stream {
        return Err(EPROTO);
    }
    let host = socket.model(task).host;
    let GroupRequest { group, interface } = match (level, option) {
        (_, MCAST_JOIN_GROUP | MCAST_LEAVE_GROUP) => read_group_req(host, level, value)?,
        (SOL_IP, _) => read_ip_mreq(host, value)?,
        _ => read_ipv6_mreq(host, value)?,
    };
    if !is_multicast(group) {
        return Err(EINVAL);
    }

    let member = Membership { group, slot: socket.slot, is_loopback: interface.ok_or(ENODEV)? == LO_INDEX };
    let is_member = task.net.groups.contains(member);
    let is_join = matches!(
        (level, option),
        (SOL_IP, IP_ADD_MEMBERSHIP) | (SOL_IPV6, IPV6_ADD_MEMBERSHIP) | (_, MCAST_JOIN_GROUP)
    );
    if is_join {
        if is_member {
            return Err(EADDRINUSE);
        }
        if !task.net.groups.join(member) {
            return Err(ENOBUFS);
        }
    } else {
        if !is_member {
            return Err(EADDRNOTAVAIL);
        }
        task.net.groups.leave(|other| *other == member);
    }
    Ok(())
}
