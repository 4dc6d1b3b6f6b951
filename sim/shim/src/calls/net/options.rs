//! `setsockopt` and `getsockopt` for network sockets.
//!
//! A socket stores its options, and the code that they affect reads them. Options that only tune performance, such as
//! `TCP_NODELAY`, have no effect. `docs/kernel.md` lists them.

use super::{NetSocket, let_harness_catch_up, multicast, option_rules};
use crate::{
    kernel::net::{Kind, Protocol, Socket, State},
    prelude::*,
};

/// Identifies a socket option by its level and its name, such as `(SOL_TCP, TCP_NODELAY)`.
pub type OptionName = (u32, u32);

/// The socket options that are stored as 0 or 1, and that are off by default.
#[rustfmt::skip]
const BOOLEAN_OPTIONS: &[OptionName] = &[
    (SOL_SOCKET, SO_DEBUG), (SOL_SOCKET, SO_DONTROUTE), (SOL_SOCKET, SO_BROADCAST), (SOL_SOCKET, SO_KEEPALIVE),
    (SOL_SOCKET, SO_OOBINLINE), (SOL_TCP, TCP_NODELAY), (SOL_TCP, TCP_CORK), (SOL_IPV6, IPV6_DONTFRAG),
];

/// The socket options that are stored as an integer, grouped by level, each with its default value.
#[rustfmt::skip]
const INTEGER_OPTIONS: &[(u32, &[(u32, i32)])] = &[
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

/// The largest `SO_SNDBUF` or `SO_RCVBUF` that a program can request, before Linux doubles it. It is also the default
/// buffer size of a datagram socket.
const BUFFER_BYTES_MAX: i32 = 212_992;

/// The key of an unused entry in a socket's table of options.
const FREE_KEY: u32 = 0;

/// Returns whether options at `level`, such as `SOL_TCP`, apply to this kind of socket.
fn supports_level(socket: &Socket, level: u32) -> bool {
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

/// Packs an option's level and name into the key under which a [`Socket`] stores its value.
pub fn storage_key((level, option): OptionName) -> u32 {
    level << 16 | option
}

/// Implements `setsockopt` on a network socket. `value` points to `length` bytes, which hold an `int` for most options.
pub fn set(task: &mut Task, socket: NetSocket, name: OptionName, value: Ptr<i32>, length: usize) -> Result<()> {
    let (level, option) = name;
    let affects_outgoing_multicast = matches!(
        name,
        (SOL_IP, IP_MULTICAST_IF..=IP_MULTICAST_LOOP) | (SOL_IPV6, IPV6_MULTICAST_IF..=IPV6_MULTICAST_LOOP)
    );
    if affects_outgoing_multicast {
        // The harness must take the datagrams that were already sent while the old value still applies.
        let_harness_catch_up(task);
    }

    let model = socket.model(task);
    if !supports_level(model, level) {
        return Err(ENOPROTOOPT);
    }
    if option_rules::set_special(model, name, Bytes { at: value.cast(), length })? {
        return Ok(());
    }
    match name {
        (SOL_IP, IP_MULTICAST_IF) | (SOL_IPV6, IPV6_MULTICAST_IF) => {
            multicast::set_outgoing_interface(task, socket, level, Bytes { at: value.cast(), length })?;
        }
        (SOL_IP, IP_ADD_MEMBERSHIP | IP_DROP_MEMBERSHIP)
        | (SOL_IPV6, IPV6_ADD_MEMBERSHIP | IPV6_DROP_MEMBERSHIP)
        | (SOL_IP | SOL_IPV6, MCAST_JOIN_GROUP | MCAST_LEAVE_GROUP) => {
            multicast::change_membership(task, socket, name, Bytes { at: value.cast(), length })?;
        }
        // The remaining Netlink options are hints.
        (SOL_NETLINK, _) => {}

        // An IP option may be given as a single byte. All other values are at least an `int`.
        (SOL_IP, _) if (1..i32::BYTES).contains(&length) => {
            store_integer_option(task, socket, name, value.cast::<u8>().load()?.into())?;
        }
        _ if length < i32::BYTES => return Err(EINVAL),

        (SOL_SOCKET, SO_LINGER) if length >= size_of_val(&model.linger) => model.linger = value.cast().load()?,
        (SOL_SOCKET, SO_RCVTIMEO | SO_SNDTIMEO) if length >= Timeval::BYTES => {
            model.timeouts_ns[usize::from(option == SO_SNDTIMEO)] = value.cast::<Timeval>().load()?.timespec().ns();
        }
        (SOL_SOCKET, SO_LINGER | SO_RCVTIMEO | SO_SNDTIMEO) => return Err(EINVAL),
        (SOL_SOCKET, SO_REUSEADDR) => model.reuses_address = value.load()? != 0,
        (SOL_SOCKET, SO_REUSEPORT) => model.shares_port = value.load()? != 0,
        (SOL_IPV6, IPV6_V6ONLY) if model.local.port != 0 => return Err(EINVAL),
        (SOL_IPV6, IPV6_V6ONLY) => model.only_v6 = value.load()? != 0,
        _ => {
            store_integer_option(task, socket, name, value.load()?)?;
            // The harness acts on the receive buffer size, and on TCP timeouts while some connections get no responses.
            let is_receive_buffer = matches!(name, (SOL_SOCKET, SO_RCVBUF | SO_RCVBUFFORCE));
            let is_timeout =
                matches!(name, (SOL_SOCKET, SO_KEEPALIVE) | (SOL_TCP, TCP_KEEPIDLE..=TCP_KEEPCNT | TCP_USER_TIMEOUT));
            if is_receive_buffer || (is_timeout && task.net.has_silence) {
                socket.notify_harness(task, Kind::HasOptions, 0);
            }
        }
    }
    Ok(())
}

/// Validates an integer or boolean socket option by Linux's rules, and stores it in the socket. Fails with
/// `ENOPROTOOPT` for an unknown option.
fn store_integer_option(task: &mut Task, socket: NetSocket, name: OptionName, value: i32) -> Result<()> {
    /// The size to which Linux raises a smaller `SO_SNDBUF`.
    const SEND_BUFFER_BYTES_MIN: i32 = 4608;
    /// The size to which Linux raises a smaller `SO_RCVBUF`.
    const RECEIVE_BUFFER_BYTES_MIN: i32 = 2304;

    let model = socket.model(task);
    let value = option_rules::normalize(model, name, value)?;

    // Linux doubles the requested size of a buffer.
    let doubled = 2 * value.clamp(0, BUFFER_BYTES_MAX);
    let (name, value) = match name {
        (SOL_SOCKET, SO_SNDBUF | SO_SNDBUFFORCE) => ((SOL_SOCKET, SO_SNDBUF), doubled.max(SEND_BUFFER_BYTES_MIN)),
        (SOL_SOCKET, SO_RCVBUF | SO_RCVBUFFORCE) => ((SOL_SOCKET, SO_RCVBUF), doubled.max(RECEIVE_BUFFER_BYTES_MIN)),
        (SOL_TCP, TCP_KEEPIDLE | TCP_KEEPINTVL) if !(1..=32_767).contains(&value) => return Err(EINVAL),
        (SOL_TCP, TCP_KEEPCNT | TCP_SYNCNT) if !(1..=127).contains(&value) => return Err(EINVAL),
        (SOL_TCP, TCP_USER_TIMEOUT) if value < 0 => return Err(EINVAL),
        _ if BOOLEAN_OPTIONS.contains(&name) => (name, i32::from(value != 0)),
        _ if integer_default(name).is_some() => (name, value),
        _ => return Err(ENOPROTOOPT),
    };

    store(model, name, value);
    option_rules::apply(task, socket, name, value);
    Ok(())
}

/// Stores the value of an option without validating it.
pub fn store(socket: &mut Socket, name: OptionName, value: i32) {
    let key = storage_key(name);
    let mut entries = socket.options.iter_mut();
    *entries.find(|(stored, _)| [key, FREE_KEY].contains(stored)).expect("all options fit") = (key, value);
}

/// Returns whether an integer or boolean socket option is non-zero.
pub fn is_enabled(socket: &Socket, name: OptionName) -> bool {
    integer_option(socket, name).is_some_and(|value| value != 0)
}

/// Returns the default value of a socket option in [`INTEGER_OPTIONS`], or `None` if it is not listed there.
pub fn integer_default((level, option): OptionName) -> Option<i32> {
    let (_, options) = INTEGER_OPTIONS.iter().find(|(listed_level, _)| *listed_level == level)?;
    options.iter().find(|(listed_option, _)| *listed_option == option).map(|(_, default)| *default)
}

/// Returns the current value of an integer or boolean socket option: the one that the program set, or else the default.
/// Returns `None` if the option is not one of those that a socket stores in its table.
pub fn integer_option(socket: &Socket, name: OptionName) -> Option<i32> {
    socket.option(storage_key(name)).or_else(|| match name {
        (SOL_SOCKET, SO_SNDBUF) if socket.protocol == Protocol::Stream => Some(16_384),
        (SOL_SOCKET, SO_RCVBUF) if socket.protocol == Protocol::Stream => Some(131_072),
        (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF) => Some(BUFFER_BYTES_MAX),
        _ if BOOLEAN_OPTIONS.contains(&name) => Some(0),
        _ => integer_default(name),
    })
}

/// Implements `getsockopt` on a network socket. The value is truncated if the program's buffer is too small.
pub fn get(task: &mut Task, socket: NetSocket, name: OptionName, out: OutBuffer) -> Result<()> {
    let (level, option) = name;
    let model = socket.model(task);
    if !supports_level(model, level) {
        return Err(EOPNOTSUPP);
    }

    let ip_family = if model.is_v6 { AF_INET6 } else { AF_INET };
    let (family, socket_type, protocol) = match model.protocol {
        Protocol::Stream => (ip_family, SOCK_STREAM, IPPROTO_TCP),
        Protocol::Datagram => (ip_family, SOCK_DGRAM, IPPROTO_UDP),
        Protocol::Interfaces => (AF_NETLINK, SOCK_RAW, 0),
    };
    let store = |bytes: &[u8]| out.length.store(out.write(bytes)?);
    let value: u32 = match name {
        (SOL_SOCKET, SO_LINGER) => return store(model.linger.bytes()),
        (SOL_SOCKET, SO_RCVTIMEO | SO_SNDTIMEO) => {
            return store(Timeval::from_ns(model.timeouts_ns[usize::from(option == SO_SNDTIMEO)]).bytes());
        }
        (SOL_TCP, TCP_INFO) => return store(tcp_info(model).bytes()),
        (SOL_TCP, TCP_CONGESTION) => return store(&option_rules::congestion_algorithm(model)),
        (SOL_SOCKET, SO_BINDTODEVICE) => return store(option_rules::interface_name(model)),
        // Only Unix sockets know the process at the other end.
        (SOL_SOCKET, SO_PEERCRED) => return store(Ucred { pid: 0, uid: u32::MAX, gid: u32::MAX }.bytes()),
        (SOL_SOCKET, SO_PEERNAME) => return Err(ENOTCONN),
        (SOL_SOCKET, SO_ERROR) => socket.take_error(task).err().map_or(0, |Errno(number)| number.into()),
        (SOL_SOCKET, SO_DOMAIN) => family.into(),
        (SOL_SOCKET, SO_TYPE) => socket_type,
        (SOL_SOCKET, SO_PROTOCOL) => protocol,
        (SOL_SOCKET, SO_REUSEADDR) => model.reuses_address.into(),
        (SOL_SOCKET, SO_REUSEPORT) => model.shares_port.into(),
        (SOL_SOCKET, SO_ACCEPTCONN) => (model.state == State::Listening).into(),
        (SOL_IPV6, IPV6_V6ONLY) => model.only_v6.into(),
        _ => integer_option(model, name).ok_or(ENOPROTOOPT)? as u32,
    };
    store(value.bytes())
}

/// Returns a socket's state as one of Linux's `TCP_*` numbers, for `TCP_INFO` and `/proc/net`. Linux uses these numbers
/// for UDP sockets too.
pub fn tcp_state(socket: &Socket) -> u8 {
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

/// Builds the value of `TCP_INFO`. The state and a listener's queue are accurate, and the rest are plausible constants.
fn tcp_info(socket: &Socket) -> TcpInfo {
    /// The maximum segment size that `TCP_INFO` reports, which is typical for Ethernet.
    const SEGMENT_BYTES: u32 = 1448;

    let mut info = TcpInfo {
        tcpi_state: tcp_state(socket),
        tcpi_rto: 200_000,
        tcpi_rtt: 100,
        tcpi_rttvar: 50,
        tcpi_snd_cwnd: 10,
        tcpi_snd_mss: SEGMENT_BYTES,
        tcpi_rcv_mss: TCP_MSS_DEFAULT,
        tcpi_advmss: SEGMENT_BYTES,
        ..Plain::ZERO
    };
    if socket.state == State::Listening {
        // Linux reuses these two fields for the length and the limit of the accept queue.
        info.tcpi_unacked = socket.queued;
        info.tcpi_sacked = socket.backlog;
    }
    info
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_has_room_for_all_options() {
        let integers =
            INTEGER_OPTIONS.iter().flat_map(|(level, options)| options.iter().map(|(name, _)| (*level, *name)));
        let others = [(SOL_SOCKET, SO_SNDBUF), (SOL_SOCKET, SO_RCVBUF), (SOL_TCP, TCP_CONGESTION)];
        let mut socket = Socket::new(0, 0, Protocol::Stream);
        for name in integers.chain(BOOLEAN_OPTIONS.iter().copied()).chain(others) {
            store(&mut socket, name, 77);
            assert_eq!(integer_option(&socket, name), Some(77));
        }
    }
}
