//! The control messages that `recvmsg` returns with a UDP datagram: its destination address and interface, its hop
//! limit, its traffic class and its time of arrival. QUIC and DNS servers ask for them.

use super::{
    ETH0_INDEX, LO_INDEX, NetSocket, Received,
    options::{self, OptionName},
};
use crate::{
    kernel::net::{
        Protocol,
        address::{is_broadcast, is_loopback, is_multicast, is_v4, own_ip},
    },
    prelude::*,
};

/// The control message type that carries the destination address and the interface of an IPv6 datagram.
pub const IPV6_PKTINFO: u32 = 50;

/// The control message type that carries the hop limit of an IPv6 datagram.
pub const IPV6_HOPLIMIT: u32 = 52;

/// The size of `struct cmsghdr`.
const CMSG_HEADER_BYTES: usize = 16;

/// The size of the longest control message that the shim generates, `IPV6_PKTINFO`, including its header and padding.
const CMSG_BYTES_MAX: usize = 40;

/// Appends control messages to the `msg_control` buffer of a program's `recvmsg` call.
pub struct ControlWriter {
    /// The program's buffer, which may be null.
    buffer: Bytes,
    /// The number of bytes written so far, which becomes `msg_controllen`.
    pub length: usize,
    /// Whether a message did not fit completely, so that the call must report `MSG_CTRUNC`.
    pub is_truncated: bool,
}

/// Writes the control messages that the socket's options ask for to the program's `buffer`, in the same order as Linux.
/// TCP data gets only a timestamp, which is the time of the read.
pub fn write_control_messages(
    task: &mut Task,
    socket: NetSocket,
    received: &Received,
    buffer: Bytes,
) -> Result<ControlWriter> {
    let mut writer = ControlWriter { buffer, length: 0, is_truncated: false };
    let Received { destination, envelope, .. } = *received;
    let now_ns = task.clock().wall_ns(task.now_ns());
    // The program passes these addresses back when it responds, so they must be the ones that it knows.
    let host = task.schedule().host();
    let is_group = is_broadcast(destination) || is_multicast(destination);
    let local = if is_group { own_ip(host, destination) } else { destination };
    let [shown_local, shown_destination] = [local, destination].map(|ip| task.net.fixed.outer(ip));

    let model = socket.model(task);
    let is_enabled = |option| options::is_enabled(model, option);
    let arrival_ns = match model.protocol {
        Protocol::Datagram if received.sender.is_some() => Some(envelope.arrival_ns),
        Protocol::Stream if received.count > 0 => Some(now_ns),
        _ => None,
    };
    if let Some(arrival_ns) = arrival_ns {
        if is_enabled((SOL_SOCKET, SO_TIMESTAMP)) {
            writer.append(SOL_SOCKET, SO_TIMESTAMP, &[Timeval::from_ns(arrival_ns).bytes()])?;
        } else if is_enabled((SOL_SOCKET, SO_TIMESTAMPNS)) {
            writer.append(SOL_SOCKET, SO_TIMESTAMPNS, &[Timespec::from_ns(arrival_ns).bytes()])?;
        }
    }
    if model.protocol != Protocol::Datagram {
        return Ok(writer);
    }

    let interface = if is_loopback(destination) { LO_INDEX } else { ETH0_INDEX }.to_ne_bytes();
    let hop_limit = i32::from(envelope.hop_limit).to_ne_bytes();
    let traffic_class = i32::from(envelope.traffic_class).to_ne_bytes();

    // An IPv6 socket gets this message for IPv4 datagrams too, in place of `IP_PKTINFO`.
    let wants_v6_pktinfo = model.is_v6 && is_enabled((SOL_IPV6, IPV6_RECVPKTINFO));
    if wants_v6_pktinfo {
        writer.append(SOL_IPV6, IPV6_PKTINFO, &[&shown_destination.to_be_bytes(), &interface])?;
    }

    if is_v4(destination) {
        if !wants_v6_pktinfo && is_enabled((SOL_IP, IP_PKTINFO)) {
            let [local, destination] = [shown_local, shown_destination].map(|ip| (ip as u32).to_be_bytes());
            writer.append(SOL_IP, IP_PKTINFO, &[&interface, &local, &destination])?;
        }
        if is_enabled((SOL_IP, IP_RECVTTL)) {
            writer.append(SOL_IP, IP_TTL, &[&hop_limit])?;
        }
        if is_enabled((SOL_IP, IP_RECVTOS)) {
            writer.append(SOL_IP, IP_TOS, &[&traffic_class[..1]])?;
        }
    } else {
        if is_enabled((SOL_IPV6, IPV6_RECVHOPLIMIT)) {
            writer.append(SOL_IPV6, IPV6_HOPLIMIT, &[&hop_limit])?;
        }
        if is_enabled((SOL_IPV6, IPV6_RECVTCLASS)) {
            writer.append(SOL_IPV6, IPV6_TCLASS, &[&traffic_class])?;
        }
    }
    Ok(writer)
}

/// Calls `visit` with the level, the type and the data of each control message in the program's buffer. Fails with
/// `EINVAL` if a message has an impossible length.
pub fn for_each_message(mut buffer: Bytes, mut visit: impl FnMut(OptionName, Bytes) -> Result<()>) -> Result<()> {
    while buffer.length >= CMSG_HEADER_BYTES {
        let Cmsghdr { cmsg_len, cmsg_level, cmsg_type } = buffer.at.cast().load()?;
        if !(CMSG_HEADER_BYTES..=buffer.length).contains(&cmsg_len) {
            return Err(EINVAL);
        }
        let (message, _) = buffer.split(cmsg_len);
        let (_, data) = message.split(CMSG_HEADER_BYTES);
        visit((cmsg_level, cmsg_type), data)?;
        (_, buffer) = buffer.split(cmsg_len.checked_next_multiple_of(8).ok_or(EINVAL)?);
    }
    Ok(())
}

impl ControlWriter {
    /// Appends one control message, whose data is the concatenation of `fields`. As on Linux, the message is truncated
    /// to the remaining space if at least its header fits, and is dropped otherwise.
    fn append(&mut self, level: u32, message_type: u32, fields: &[&[u8]]) -> Result<()> {
        let space = if self.buffer.at.is_null() { 0 } else { self.buffer.length - self.length };
        let full_length = CMSG_HEADER_BYTES + fields.iter().map(|field| field.len()).sum::<usize>();
        self.is_truncated |= space < full_length;
        if space < CMSG_HEADER_BYTES {
            return Ok(());
        }

        let header: [&[u8]; 3] =
            [&full_length.min(space).to_ne_bytes(), &level.to_ne_bytes(), &message_type.to_ne_bytes()];
        let mut message = [0; CMSG_BYTES_MAX];
        let mut offset = 0;
        for field in header.iter().chain(fields) {
            message[offset..offset + field.len()].copy_from_slice(field);
            offset += field.len();
        }

        let padded_length = full_length.next_multiple_of(8).min(space);
        self.buffer.at.element(self.length).write(&message[..padded_length])?;
        self.length += padded_length;
        Ok(())
    }
}
