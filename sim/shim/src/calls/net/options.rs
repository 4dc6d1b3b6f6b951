//! Options of sockets.

use super::{Inet, catch_up, groups};
use crate::{
    kernel::net::{Kind, Protocol, Socket, State},
    prelude::*,
};

/// The level and the name of an option.
type Name = (u32, u32);

/// The options that are true or false, and false at the beginning.
#[rustfmt::skip]
const FLAGS: &[Name] = &[
    (SOL_SOCKET, SO_DEBUG), (SOL_SOCKET, SO_DONTROUTE), (SOL_SOCKET, SO_BROADCAST), (SOL_SOCKET, SO_KEEPALIVE),
    (SOL_SOCKET, SO_OOBINLINE), (SOL_TCP, TCP_NODELAY), (SOL_TCP, TCP_CORK),
];

/// The options that are a number which the socket remembers, by level, with their values at the beginning.
#[rustfmt::skip]
const NUMBERS: &[(u32, &[(u32, i32)])] = &[
    (SOL_SOCKET, &[
        (SO_PRIORITY, 0), (SO_RCVLOWAT, 1), (SO_SNDLOWAT, 1), (SO_TIMESTAMP, 0), (SO_TIMESTAMPNS, 0), (SO_MARK, 0),
        (SO_BUSY_POLL, 0), (SO_ZEROCOPY, 0),
    ]),
    (SOL_IP, &[
        (IP_TOS, 0), (IP_TTL, 64), (IP_PKTINFO, 0), (IP_MTU_DISCOVER, 1), (IP_RECVERR, 0), (IP_RECVTTL, 0),
        (IP_RECVTOS, 0), (IP_FREEBIND, 0), (IP_BIND_ADDRESS_NO_PORT, 0), (IP_MULTICAST_TTL, 1), (IP_MULTICAST_LOOP, 1),
        (IP_MULTICAST_ALL, 1),
    ]),
    (SOL_IPV6, &[
        (IPV6_UNICAST_HOPS, 64), (IPV6_MULTICAST_HOPS, 1), (IPV6_MULTICAST_LOOP, 1), (IPV6_MTU_DISCOVER, 1),
        (IPV6_RECVERR, 0), (IPV6_RECVPKTINFO, 0), (IPV6_RECVHOPLIMIT, 0), (IPV6_RECVTCLASS, 0), (IPV6_TCLASS, 0),
    ]),
    (SOL_TCP, &[
        (TCP_MAXSEG, TCP_MSS_DEFAULT as i32), (TCP_KEEPIDLE, 7200), (TCP_KEEPINTVL, 75), (TCP_KEEPCNT, 9),
        (TCP_SYNCNT, 6), (TCP_LINGER2, 60), (TCP_DEFER_ACCEPT, 0), (TCP_WINDOW_CLAMP, 0), (TCP_QUICKACK, 1),
        (TCP_USER_TIMEOUT, 0), (TCP_FASTOPEN, 0), (TCP_NOTSENT_LOWAT, -1), (TCP_FASTOPEN_CONNECT, 0),
    ]),
    (SOL_UDP, &[(UDP_CORK, 0), (UDP_SEGMENT, 0), (UDP_GRO, 0)]),
];

/// The largest buffer that a program may ask for, which is also the usual one of datagrams.
const BUFFER_MAX: i32 = 212_992;

fn has_level(socket: &Socket, level: u32) -> bool {
    match level {
        SOL_SOCKET => true,
        SOL_IP => socket.protocol != Protocol::Interfaces,
        SOL_IPV6 => socket.is_v6,
        SOL_TCP => socket.protocol == Protocol::Stream,
        SOL_UDP => socket.protocol == Protocol::Datagram,
        SOL_NETLINK => socket.protocol == Protocol::Interfaces,
        _ => false,
    }
}

/// The key of an option in a [`Socket`].
fn key((level, option): Name) -> u32 {
    level << 16 | option
}

pub fn set(task: &mut Task, socket: Inet, name: Name, value: Ptr<i32>, length: usize) -> Result<()> {
    if matches!(
        name,
        (SOL_IP, IP_MULTICAST_IF..=IP_MULTICAST_LOOP) | (SOL_IPV6, IPV6_MULTICAST_IF..=IPV6_MULTICAST_LOOP)
    ) {
        // Earlier datagrams keep the earlier value.
        catch_up(task);
    }
    let own = socket.get(task);
    match name {
        _ if !has_level(own, name.0) => return Err(ENOPROTOOPT),
        (SOL_IP, IP_MULTICAST_IF) | (SOL_IPV6, IPV6_MULTICAST_IF) => {
            groups::choose_interface(task, socket, name.0, Bytes { at: value.cast(), length })?;
        }
        (SOL_IP, IP_ADD_MEMBERSHIP | IP_DROP_MEMBERSHIP)
        | (SOL_IPV6, IPV6_ADD_MEMBERSHIP | IPV6_DROP_MEMBERSHIP)
        | (SOL_IP | SOL_IPV6, MCAST_JOIN_GROUP | MCAST_LEAVE_GROUP) => {
            groups::change(task, socket, name, Bytes { at: value.cast(), length })?;
        }
        // The name of an algorithm, filters and devices change nothing here.
        (SOL_TCP, TCP_CONGESTION) | (SOL_NETLINK, _) => {}
        (SOL_SOCKET, SO_BINDTODEVICE | SO_ATTACH_FILTER | SO_DETACH_FILTER) => {}
        (SOL_IP, _) if (1..i32::BYTES).contains(&length) => remember(own, name, value.cast::<u8>().load()?.into())?,
        _ if length < i32::BYTES => return Err(EINVAL),
        (SOL_SOCKET, SO_LINGER) if length >= size_of_val(&own.linger) => own.linger = value.cast().load()?,
        (SOL_SOCKET, SO_RCVTIMEO | SO_SNDTIMEO) if length >= Timeval::BYTES => {
            own.timeouts_ns[usize::from(name.1 == SO_SNDTIMEO)] = value.cast::<Timeval>().load()?.timespec().ns();
        }
        (SOL_SOCKET, SO_LINGER | SO_RCVTIMEO | SO_SNDTIMEO) => return Err(EINVAL),
        (SOL_SOCKET, SO_REUSEADDR) => own.reuses_address = value.load()? != 0,
        (SOL_SOCKET, SO_REUSEPORT) => own.shares_port = value.load()? != 0,
        (SOL_IPV6, IPV6_V6ONLY) if own.local.port != 0 => return Err(EINVAL),
        (SOL_IPV6, IPV6_V6ONLY) => own.only_v6 = value.load()? != 0,
        _ => {
            remember(own, name, value.load()?)?;
            let is_timeout =
                matches!(name, (SOL_SOCKET, SO_KEEPALIVE) | (SOL_TCP, TCP_KEEPIDLE..=TCP_KEEPCNT | TCP_USER_TIMEOUT));
            if task.net.has_silence && is_timeout || matches!(name, (SOL_SOCKET, SO_RCVBUF | SO_RCVBUFFORCE)) {
                socket.note(task, Kind::HasOptions, 0);
            }
        }
    }
    Ok(())
}

fn remember(socket: &mut Socket, name: Name, value: i32) -> Result<()> {
    // The limits are those of Linux, which doubles the sizes of buffers.
    let doubled = 2 * value.clamp(0, BUFFER_MAX);
    let (name, value) = match name {
        (SOL_SOCKET, SO_SNDBUF | SO_SNDBUFFORCE) => ((SOL_SOCKET, SO_SNDBUF), doubled.max(4608)),
        (SOL_SOCKET, SO_RCVBUF | SO_RCVBUFFORCE) => ((SOL_SOCKET, SO_RCVBUF), doubled.max(2304)),
        (SOL_TCP, TCP_KEEPIDLE | TCP_KEEPINTVL) if !(1..=32_767).contains(&value) => return Err(EINVAL),
        (SOL_TCP, TCP_KEEPCNT | TCP_SYNCNT) if !(1..=127).contains(&value) => return Err(EINVAL),
        (SOL_TCP, TCP_USER_TIMEOUT) if value < 0 => return Err(EINVAL),
        _ if FLAGS.contains(&name) => (name, i32::from(value != 0)),
        _ => (name, first_value(name).map(|_| value).ok_or(ENOPROTOOPT)?),
    };
    let find = |key| socket.options.iter().position(|(known, _)| *known == key);
    if let Some(place) = find(key(name)).or_else(|| find(0)) {
        socket.options[place] = (key(name), value);
    }
    Ok(())
}

fn first_value((level, option): Name) -> Option<i32> {
    let (_, options) = NUMBERS.iter().find(|(known, _)| *known == level)?;
    options.iter().find(|(known, _)| *known == option).map(|(_, value)| *value)
}

/// The value of an option that the socket remembers.
pub fn number(socket: &Socket, name: Name) -> Option<i32> {
    socket.option(key(name)).or_else(|| match name {
        (SOL_SOCKET, SO_SNDBUF) if socket.protocol == Protocol::Stream => Some(16_384),
        (SOL_SOCKET, SO_RCVBUF) if socket.protocol == Protocol::Stream => Some(131_072),
        (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF) => Some(BUFFER_MAX),
        _ if FLAGS.contains(&name) => Some(0),
        _ => first_value(name),
    })
}

/// A program may want only the first bytes.
pub fn get(task: &mut Task, socket: Inet, name: Name, out: Room) -> Result<()> {
    let own = socket.get(task);
    let give = |bytes: &[u8]| out.length.store(out.write(bytes)?);
    let (family, kind, protocol) = match (own.protocol, if own.is_v6 { AF_INET6 } else { AF_INET }) {
        (Protocol::Stream, family) => (family, SOCK_STREAM, IPPROTO_TCP),
        (Protocol::Datagram, family) => (family, SOCK_DGRAM, IPPROTO_UDP),
        (Protocol::Interfaces, _) => (AF_NETLINK, SOCK_RAW, 0),
    };
    let value: u32 = match name {
        _ if !has_level(own, name.0) => return Err(EOPNOTSUPP),
        (SOL_SOCKET, SO_LINGER) => return give(own.linger.bytes()),
        (SOL_SOCKET, SO_RCVTIMEO | SO_SNDTIMEO) => {
            return give(Timeval::of(own.timeouts_ns[usize::from(name.1 == SO_SNDTIMEO)]).bytes());
        }
        (SOL_TCP, TCP_INFO) => return give(describe(own).bytes()),
        (SOL_TCP, TCP_CONGESTION) => return give(b"cubic\0\0\0\0\0\0\0\0\0\0\0"),
        // Only Unix sockets know the process at the other end.
        (SOL_SOCKET, SO_PEERCRED) => return give(Ucred { pid: 0, uid: u32::MAX, gid: u32::MAX }.bytes()),
        (SOL_SOCKET, SO_PEERNAME) => return Err(ENOTCONN),
        (SOL_SOCKET, SO_ERROR) => socket.take_error(task).err().map_or(0, |Errno(number)| number.into()),
        (SOL_SOCKET, SO_DOMAIN) => family.into(),
        (SOL_SOCKET, SO_TYPE) => kind,
        (SOL_SOCKET, SO_PROTOCOL) => protocol,
        (SOL_SOCKET, SO_REUSEADDR) => own.reuses_address.into(),
        (SOL_SOCKET, SO_REUSEPORT) => own.shares_port.into(),
        (SOL_SOCKET, SO_ACCEPTCONN) => (own.state == State::Listening).into(),
        (SOL_IPV6, IPV6_V6ONLY) => own.only_v6.into(),
        _ => number(own, name).ok_or(ENOPROTOOPT)? as u32,
    };
    give(value.bytes())
}

/// The state of a socket, as Linux numbers it.
pub fn state(socket: &Socket) -> u8 {
    match socket.state {
        State::Connected if socket.protocol != Protocol::Stream => TCP_ESTABLISHED,
        State::Connected if socket.is_at_end && socket.sends_no_more => TCP_LAST_ACK,
        State::Connected if socket.is_at_end => TCP_CLOSE_WAIT,
        State::Connected if socket.sends_no_more => TCP_FIN_WAIT2,
        State::Connected => TCP_ESTABLISHED,
        State::Connecting => TCP_SYN_SENT,
        State::Listening => TCP_LISTEN,
        _ => TCP_CLOSE,
    }
}

/// `struct tcp_info`, as far as a program can rely on it.
fn describe(socket: &Socket) -> TcpInfo {
    const SEGMENT: u32 = 1448;
    let tcpi_state = state(socket);
    let mut info =
        TcpInfo { tcpi_state, tcpi_rto: 200_000, tcpi_rtt: 100, tcpi_rttvar: 50, tcpi_snd_cwnd: 10, ..Plain::ZERO };
    (info.tcpi_snd_mss, info.tcpi_rcv_mss, info.tcpi_advmss) = (SEGMENT, TCP_MSS_DEFAULT, SEGMENT);
    if socket.state == State::Listening {
        (info.tcpi_unacked, info.tcpi_sacked) = (socket.queued, socket.backlog);
    }
    info
}
