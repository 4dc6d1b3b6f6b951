//! The control messages that describe the arrival of a datagram. Servers for QUIC and DNS ask for them.

use super::{Inet, options};
use crate::{
    kernel::net::{
        Protocol,
        address::{is_broadcast, is_loopback, is_multicast, is_v4, own_ip},
    },
    prelude::*,
};

/// The types of messages for IPv6.
const IPV6_PKTINFO: u32 = 50;
const IPV6_HOPLIMIT: u32 = 52;

/// A datagram does not carry the hop limit and the traffic class of its sender, so it has the defaults.
const HOPS: i32 = 64;
const CLASS: i32 = 0;

/// The size of `struct cmsghdr`, and of the longest message.
const HEAD_BYTES: usize = 16;
const MESSAGE_BYTES_MAX: usize = 40;

/// The messages in the program's buffer.
pub struct Written {
    pub length: usize,
    /// Whether one of them has not fitted.
    pub is_cut: bool,
}

/// Writes the messages that the socket asks for, in the order of Linux. `to` is the address of the datagram.
pub fn describe_arrival(task: &mut Task, socket: Inet, to: u128, room: Bytes) -> Result<Written> {
    let own = socket.get(task);
    let is_on = |name| own.protocol == Protocol::Datagram && options::number(own, name).is_some_and(|value| value != 0);
    let interface = if is_loopback(to) { 1_u32 } else { 2 }.to_ne_bytes();
    let local = if is_broadcast(to) || is_multicast(to) { own_ip(own.host, to) } else { to };
    let (of_v4, of_v6) = ([interface, (local as u32).to_be_bytes(), (to as u32).to_be_bytes()], to.to_be_bytes());
    let has_v6_info = own.is_v6 && is_on((SOL_IPV6, IPV6_RECVPKTINFO));
    let (hops, class) = (HOPS.to_ne_bytes(), CLASS.to_ne_bytes());
    let messages: [(bool, _, [&[u8]; 2]); 6] = [
        (has_v6_info, (SOL_IPV6, IPV6_PKTINFO), [&of_v6, &interface]),
        (!is_v4(to) && is_on((SOL_IPV6, IPV6_RECVHOPLIMIT)), (SOL_IPV6, IPV6_HOPLIMIT), [&hops, &[]]),
        (!is_v4(to) && is_on((SOL_IPV6, IPV6_RECVTCLASS)), (SOL_IPV6, IPV6_TCLASS), [&class, &[]]),
        (!has_v6_info && is_v4(to) && is_on((SOL_IP, IP_PKTINFO)), (SOL_IP, IP_PKTINFO), [of_v4.as_flattened(), &[]]),
        (is_v4(to) && is_on((SOL_IP, IP_RECVTTL)), (SOL_IP, IP_TTL), [&hops, &[]]),
        (is_v4(to) && is_on((SOL_IP, IP_RECVTOS)), (SOL_IP, IP_TOS), [&class[..1], &[]]),
    ];
    let mut written = Written { length: 0, is_cut: false };
    for (_, name, parts) in messages.into_iter().filter(|(is_wanted, ..)| *is_wanted) {
        written.add(room, name, parts)?;
    }
    Ok(written)
}

impl Written {
    /// As in Linux, a message whose head fits is cut to the room that is left.
    fn add(&mut self, room: Bytes, (level, kind): (u32, u32), [first, second]: [&[u8]; 2]) -> Result<()> {
        let left = if room.at.is_null() { 0 } else { room.length - self.length };
        let length = HEAD_BYTES + first.len() + second.len();
        self.is_cut |= left < length;
        if left < HEAD_BYTES {
            return Ok(());
        }
        let mut message = [0; MESSAGE_BYTES_MAX];
        let parts = [&length.min(left).to_ne_bytes()[..], &level.to_ne_bytes(), &kind.to_ne_bytes(), first, second];
        message.iter_mut().zip(parts.into_iter().flatten()).for_each(|(place, byte)| *place = *byte);
        let used = length.next_multiple_of(8).min(left);
        room.at.element(self.length).write(&message[..used])?;
        self.length += used;
        Ok(())
    }
}
