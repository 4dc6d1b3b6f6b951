//! Derives the properties of an outgoing UDP datagram from its socket's options and the call's control messages.

use super::{
    NetSocket,
    control::{self, IPV6_HOPLIMIT, IPV6_PKTINFO},
    options::{self, OptionName},
};
use crate::{
    kernel::net::{
        Socket,
        address::{ANY, ANY_V4, from_v4, host_of, is_loopback, is_multicast, is_v4},
        envelope::Envelope,
    },
    prelude::*,
};

/// The most datagrams into which Linux 6.1 splits one write.
const UDP_MAX_SEGMENTS: usize = 64;

/// The largest UDP payload that fits into one IPv4 packet on `eth0`.
const UNFRAGMENTED_V4_BYTES: usize = 1472;

/// The largest UDP payload that fits into one IPv6 packet on `eth0`.
const UNFRAGMENTED_V6_BYTES: usize = 1452;

/// Returns the envelope of a datagram to `ip`. Fails with `EINVAL` for an invalid or unsupported control message.
pub fn envelope(task: &mut Task, socket: NetSocket, ip: u128, flags: u32, messages: Bytes) -> Result<Envelope> {
    let model = socket.model(task);
    let value = |name| options::integer_option(model, name).unwrap_or(0);
    let hop_option = match (is_v4(ip), is_multicast(ip)) {
        (true, false) => (SOL_IP, IP_TTL),
        (true, true) => (SOL_IP, IP_MULTICAST_TTL),
        (false, false) => (SOL_IPV6, IPV6_UNICAST_HOPS),
        (false, true) => (SOL_IPV6, IPV6_MULTICAST_HOPS),
    };
    let mut envelope = Envelope {
        segment_bytes: value((SOL_UDP, UDP_SEGMENT)) as u16,
        hop_limit: value(hop_option) as u8,
        traffic_class: value(if is_v4(ip) { (SOL_IP, IP_TOS) } else { (SOL_IPV6, IPV6_TCLASS) }) as u8,
        is_corked: flags & MSG_MORE != 0 || value((SOL_UDP, UDP_CORK)) != 0,
        ..Envelope::DEFAULT
    };
    control::for_each_message(messages, |name, data| apply_message(&mut envelope, ip, name, data))?;

    if !matches!(envelope.source_ip, ANY | ANY_V4) {
        let host = task.schedule().host();
        envelope.source_ip = task.net.fixed.inner(envelope.source_ip);
        if host_of(envelope.source_ip, host) != Some(host) {
            return Err(if is_v4(ip) { ENETUNREACH } else { EINVAL });
        }
        let leaves_loopback = is_loopback(envelope.source_ip) && host_of(ip, host) != Some(host);
        if leaves_loopback || is_v4(envelope.source_ip) != is_v4(ip) {
            return Err(EINVAL);
        }
    }
    Ok(envelope)
}

/// Applies one control message to a datagram to `ip`. As on Linux, the messages of other protocols are ignored.
fn apply_message(envelope: &mut Envelope, ip: u128, name: OptionName, data: Bytes) -> Result<()> {
    let byte = || u8::try_from(load_exactly::<i32>(data)?).map_err(|_| EINVAL);
    match name {
        (SOL_UDP, UDP_SEGMENT) => envelope.segment_bytes = load_exactly(data)?,
        (SOL_IPV6, IPV6_PKTINFO) => {
            // The interface index follows the address.
            let [address @ .., _, _, _, _] = load_exactly::<[u8; 20]>(data)?;
            envelope.source_ip = u128::from_be_bytes(address);
        }
        (SOL_IP, _) if !is_v4(ip) => {}
        (SOL_IPV6, _) if is_v4(ip) => {}
        (SOL_IP, IP_PKTINFO) => {
            let [_interface, source, _destination] = load_exactly::<[u32; 3]>(data)?;
            envelope.source_ip = from_v4(u32::from_be(source));
        }
        (SOL_IPV6, IPV6_HOPLIMIT | IPV6_TCLASS) if load_exactly(data) == Ok(-1_i32) => {}
        (SOL_IP, IP_TTL) if byte()? == 0 => return Err(EINVAL),
        (SOL_IP, IP_TTL) | (SOL_IPV6, IPV6_HOPLIMIT) => envelope.hop_limit = byte()?,
        (SOL_IP, IP_TOS) if data.length == 1 => envelope.traffic_class = data.at.load()?,
        (SOL_IP, IP_TOS) | (SOL_IPV6, IPV6_TCLASS) => envelope.traffic_class = byte()?,
        (SOL_SOCKET, SO_MARK | SCM_RIGHTS | SCM_CREDENTIALS) => {}
        (SOL_SOCKET | SOL_IP | SOL_IPV6 | SOL_UDP, _) => return Err(EINVAL),
        _ => {}
    }
    Ok(())
}

/// Reads the data of a control message. Fails with `EINVAL` unless it has the size of a `T`.
fn load_exactly<T: Plain>(data: Bytes) -> Result<T> {
    if data.length == T::BYTES { data.at.cast().load() } else { Err(EINVAL) }
}

/// Fails if `length` bytes to `ip` make too many segments, or need fragments that the socket does not allow.
pub fn check_size(socket: &Socket, ip: u128, envelope: Envelope, length: usize) -> Result<()> {
    let (discovery, packet_bytes) = if is_v4(ip) {
        ((SOL_IP, IP_MTU_DISCOVER), UNFRAGMENTED_V4_BYTES)
    } else {
        ((SOL_IPV6, IPV6_MTU_DISCOVER), UNFRAGMENTED_V6_BYTES)
    };
    let is_remote = !is_loopback(ip) && host_of(ip, socket.host) != Some(socket.host);
    let needs_fragments = |bytes: usize| is_remote && bytes > packet_bytes;
    let mode = options::integer_option(socket, discovery).unwrap_or(0) as u32;
    let forbids_fragments = matches!(mode, IP_PMTUDISC_DO | IP_PMTUDISC_PROBE)
        || (!is_v4(ip) && options::is_enabled(socket, (SOL_IPV6, IPV6_DONTFRAG)));
    match usize::from(envelope.segment_bytes) {
        0 if needs_fragments(length) && forbids_fragments => Err(EMSGSIZE),
        segment @ 1.. if needs_fragments(segment.min(length)) || length > segment * UDP_MAX_SEGMENTS => Err(EINVAL),
        _ => Ok(()),
    }
}
