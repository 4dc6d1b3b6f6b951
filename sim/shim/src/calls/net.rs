//! Network sockets: TCP, UDP and Netlink.
//!
//! Each one is backed by a real Unix socket that is connected to the harness. The harness holds the other end, the
//! *wire*, and forwards the data at simulated times. Buffering and readiness thus come from the real kernel, while the
//! model stores addresses, states and errors; see `kernel::net`.
//!
//! | module | contents |
//! |---|---|
//! | `addresses` | `sockaddr` conversion, `bind`, `getsockname` and `getpeername` |
//! | `connect` | `connect`, `listen`, `accept` and `shutdown` |
//! | `reconnect` | replaces the real socket after a refused connection |
//! | `streams` | sends and receives on TCP sockets |
//! | `urgent` | `MSG_OOB` on TCP sockets |
//! | `datagrams` | sends and receives on UDP and Netlink sockets |
//! | `send_options` | the options and control messages that apply to an outgoing datagram |
//! | `control` | the control messages of a received datagram |
//! | `options` | `setsockopt` and `getsockopt` |
//! | `option_rules` | validates or refuses options, and applies their immediate effects |
//! | `multicast` | the socket options for multicast |
//! | `message_reports` | reports traffic between machines to a plan step that waits for it |
//! | `proc_net` | the socket tables in `/proc/net` |
//! | `interfaces` | the `ioctl` requests that describe network interfaces |

pub mod addresses;
pub mod connect;
pub mod control;
pub mod datagrams;
pub mod interfaces;
mod message_reports;
mod multicast;
mod option_rules;
pub mod options;
pub mod proc_net;
mod reconnect;
mod send_options;
mod streams;
pub mod urgent;

use self::message_reports::{Direction, report_message};
use super::users::EFFECTIVE;
use crate::{
    kernel::{
        net::{
            Kind, LOCAL_DELAY_NS, Protocol, REAL_BUFFER_BYTES, Socket, State,
            address::{ANY, ANY_V4, Address},
            envelope::Envelope,
        },
        schedule::Key,
    },
    prelude::*,
};

/// The flags for sending on a real socket, so that the call neither blocks nor raises `SIGPIPE`.
const REAL_SEND_FLAGS: u32 = MSG_DONTWAIT | MSG_NOSIGNAL;

/// The `MSG_*` flags that programs may pass when they send or receive on a network socket. As on Linux, a send ignores
/// the flags for receiving, and vice versa.
const SUPPORTED_MSG_FLAGS: u32 = MSG_DONTWAIT
    | MSG_NOSIGNAL
    | MSG_MORE
    | MSG_EOR
    | MSG_DONTROUTE
    | MSG_CONFIRM
    | MSG_PEEK
    | MSG_TRUNC
    | MSG_WAITALL
    | MSG_CMSG_CLOEXEC;

/// The index of the interface `lo` on every simulated machine.
const LO_INDEX: u32 = 1;

/// The index of the interface `eth0`, which leads to the other machines.
const ETH0_INDEX: u32 = 2;

/// A handle to a simulated TCP, UDP or Netlink socket of the calling process.
#[derive(Clone, Copy)]
pub struct NetSocket {
    /// The program's descriptor, which refers to the real Unix socket that leads to the harness.
    fd: Fd,
    /// The socket's index in the model's socket table.
    pub slot: u32,
}

impl NetSocket {
    /// Returns the socket's simulated state: its addresses, connection state, options and pending error.
    pub fn model<'a>(self, task: &'a mut Task) -> &'a mut Socket {
        &mut task.net.sockets[self.slot as usize]
    }

    /// Queues an event on this socket, such as a connection attempt, for the harness. For an event that sends data,
    /// `amount` is the number of bytes or datagrams.
    fn notify_harness(self, task: &mut Task, kind: Kind, amount: usize) {
        task.net.note(&mut task.kernel.schedule, kind, self.slot, amount as u64);
    }

    /// Returns the socket's pending error as `Err`, and clears it, as reading `SO_ERROR` does.
    fn take_error(self, task: &mut Task) -> Result<()> {
        let model = self.model(task);
        let error @ 1.. = core::mem::take(&mut model.error) else { return Ok(()) };
        if matches!(model.state, State::Refused | State::Broken) {
            // Clear the real socket's error too, so that `poll` does not report it again.
            let _ = real::getsockopt::<i32>(self.fd, SO_ERROR);
        }
        Err(Errno(error as u16))
    }

    /// Waits until the socket is ready for `event`, which is `POLLIN` or `POLLOUT`. Fails with `EAGAIN` when the
    /// socket's `SO_RCVTIMEO` or `SO_SNDTIMEO` expires. A non-blocking socket does not wait.
    fn wait_until_ready(self, task: &mut Task, event: u16) -> Result<()> {
        let [receive_timeout_ns, send_timeout_ns] = self.model(task).timeouts_ns;
        let timeout_ns = if event == POLLOUT { send_timeout_ns } else { receive_timeout_ns };
        let until_ns = if timeout_ns == 0 { NEVER } else { waits::deadline_after(task, timeout_ns) };
        waits::until_ready(task, self.fd, event, until_ns)
    }

    /// Returns whether a call with these `MSG_*` flags may block: it lacks `MSG_DONTWAIT`, and the socket is blocking.
    fn may_block(self, flags: u32) -> bool {
        flags & MSG_DONTWAIT == 0 && real::is_blocking(self.fd)
    }

    /// Handles `EAGAIN` from a real call. If the program's call may block, this waits for `event`, and the caller
    /// should then try again. Otherwise it passes on the `EAGAIN`.
    fn wait_if_blocking(self, task: &mut Task, event: u16, flags: u32) -> Result<()> {
        if self.may_block(flags) { self.wait_until_ready(task, event) } else { Err(EAGAIN) }
    }
}

/// In the process's cache of socket descriptors, the entry for a descriptor that has not been looked up yet.
const CACHE_UNKNOWN: u16 = 0;

/// In the process's cache of socket descriptors, the entry for a descriptor that is not a network socket.
const CACHE_NO_SOCKET: u16 = 1;

/// In the process's cache of socket descriptors, the entry for a network socket is its slot plus this value.
const CACHE_FIRST_SLOT: u16 = 2;

/// Returns the entry for `fd` in the process's cache from descriptors to socket slots, which saves an `fstat` per call.
/// The child of a `vfork` cannot use the cache, because it shares its parent's memory but not its descriptors.
fn cache_entry<'a>(task: &'a mut Task, fd: Fd) -> Option<&'a mut u16> {
    if task.owns_memory() { task.local.socket_slots.get_mut(fd.index()) } else { None }
}

/// Forgets which socket, if any, `fd` referred to. Call this when the descriptor is closed, replaced or newly assigned.
pub fn invalidate_cache(task: &mut Task, fd: Fd) {
    if let Some(entry) = cache_entry(task, fd) {
        *entry = CACHE_UNKNOWN;
    }
}

/// Returns the simulated network socket that `fd` refers to, or `None` for any other file, including a Unix socket.
pub fn find(task: &mut Task, fd: Fd) -> Option<NetSocket> {
    if task.net.used == 0 {
        return None;
    }

    if let Some(cached) = cache_entry(task, fd).copied()
        && cached != CACHE_UNKNOWN
    {
        let slot = cached.checked_sub(CACHE_FIRST_SLOT)?;
        // The harness frees the slot of a connection that is shut down in both directions, even if a program still has
        // its descriptor. So the slot may belong to another socket by now.
        let is_same_socket = task.net.sockets[usize::from(slot)].inode as u32 == task.local.socket_inodes[fd.index()];
        return is_same_socket.then_some(NetSocket { fd, slot: slot.into() });
    }

    let stat = real::fstat(fd).ok()?;
    let slot = if stat.is(S_IFSOCK) { task.net.find(stat.st_ino) } else { None };
    if let Some(entry) = cache_entry(task, fd) {
        *entry = slot.map_or(CACHE_NO_SOCKET, |slot| slot as u16 + CACHE_FIRST_SLOT);
        task.local.socket_inodes[fd.index()] = stat.st_ino as u32;
    }
    slot.map(|slot| NetSocket { fd, slot })
}

/// Returns the scheduler key for a wait on `fd` alone. For a network socket, only changes to that socket then wake the
/// thread. Any other descriptor gives [`Key::NONE`], with which every change on the machine wakes it.
pub fn wait_key(task: &mut Task, fd: Fd) -> Key {
    find(task, fd).map_or(Key::NONE, |socket| Key::of_socket(socket.model(task).inode))
}

/// Implements `socket` for every family except `AF_UNIX`, and returns the new descriptor. Network sockets are available
/// only in a cluster.
pub fn create_socket(task: &mut Task, family: u32, type_and_flags: u32, protocol_number: u32) -> Result {
    let family = u16::try_from(family).map_err(|_| EAFNOSUPPORT)?;
    let protocol = match (family, type_and_flags & SOCK_TYPE_MASK, protocol_number) {
        (AF_INET | AF_INET6, SOCK_STREAM, 0 | IPPROTO_TCP) => Protocol::Stream,
        (AF_INET | AF_INET6, SOCK_DGRAM, 0 | IPPROTO_UDP | IPPROTO_UDPLITE) => Protocol::Datagram,
        (AF_NETLINK, SOCK_DGRAM | SOCK_RAW, 0 | NETLINK_SOCK_DIAG) => Protocol::Interfaces,
        (AF_INET | AF_INET6, SOCK_STREAM | SOCK_DGRAM, _) => return Err(EPROTONOSUPPORT),
        (AF_NETLINK, SOCK_DGRAM | SOCK_RAW, _) => return Err(EPROTONOSUPPORT),
        // Raw sockets need a capability that programs do not have.
        (AF_INET | AF_INET6, SOCK_RAW, 1..) => return Err(EPERM),
        (AF_INET | AF_INET6, ..=SOCK_PACKET, _) | (AF_NETLINK, ..) => return Err(ESOCKTNOSUPPORT),
        (AF_INET | AF_INET6, ..) => return Err(EINVAL),
        _ => return Err(EAFNOSUPPORT),
    };
    if !task.kernel.settings.cluster {
        return Err(EAFNOSUPPORT);
    }

    let fd = open_real_socket(task, protocol, type_and_flags & !SOCK_TYPE_MASK)?;
    let host = task.schedule().host();
    let Some(slot) = task.net.add(host, real::fstat(fd)?.st_ino, protocol) else {
        turn::table_full(task, Table::Sockets)
    };
    let socket = NetSocket { fd, slot };

    let user = task.identity().users[EFFECTIVE];
    let model = socket.model(task);
    model.user = user;
    model.asks_for_sockets = family == AF_NETLINK && protocol_number == NETLINK_SOCK_DIAG;
    model.is_v6 = family == AF_INET6;
    model.local.ip = if model.is_v6 { ANY } else { ANY_V4 };

    invalidate_cache(task, fd);
    socket.notify_harness(task, Kind::Made, 0);
    Ok(fd.index())
}

/// Creates the real Unix socket that backs a network socket, and connects it to the harness. `flags` may contain
/// `SOCK_NONBLOCK` and `SOCK_CLOEXEC`.
fn open_real_socket(task: &mut Task, protocol: Protocol, flags: u32) -> Result<Fd> {
    let (socket_type, path) =
        if protocol == Protocol::Stream { (SOCK_STREAM, b"/machine/wire") } else { (SOCK_SEQPACKET, b"/machine/post") };
    let fd = real::to_fd(real::socket(AF_UNIX, socket_type | flags, 0)?);

    // The default buffer size depends on the host, so set a fixed one. Linux doubles the value.
    real::setsockopt(fd, SO_SNDBUF, REAL_BUFFER_BYTES as i32 / 2)?;

    let mut address = SockaddrUn { sun_family: AF_UNIX, ..Plain::ZERO };
    address.sun_path[..path.len()].copy_from_slice(path);
    // SAFETY: the call only reads the address.
    if let Err(Errno(error)) = unsafe { sys!(__NR_connect, fd, lend(&address), SockaddrUn::BYTES) } {
        turn::unsupported(task, [error.into(), 0]);
    }
    Ok(fd)
}

/// The result of receiving on a network socket.
pub struct Received {
    /// The number of bytes to report to the program.
    pub count: usize,
    /// The source address of a datagram, or `None` for TCP.
    pub sender: Option<Address>,
    /// The IP address to which a datagram was sent, or [`ANY`] for TCP.
    pub destination: u128,
    /// The hop limit and the other properties of a datagram.
    pub envelope: Envelope,
    /// The output flags for `msg_flags`, such as `MSG_TRUNC`.
    pub flags: u32,
}

impl Received {
    /// Describes `count` bytes that come with no addresses or flags, as on a TCP socket.
    fn without_addresses(count: usize) -> Self {
        Self { count, sender: None, destination: ANY, envelope: Envelope::DEFAULT, flags: 0 }
    }
}

/// Receives data on a network socket into the program's buffers. This is the common part of all receiving calls.
pub fn receive(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32) -> Result<Received> {
    let is_stream = socket.model(task).protocol == Protocol::Stream;
    if is_stream {
        urgent::prepare_read(task, socket)?;
    }
    match flags & !SUPPORTED_MSG_FLAGS {
        0 => {}
        MSG_OOB if is_stream => return urgent::receive(task, socket, buffers, flags),
        // UDP ignores the flag.
        MSG_OOB => {}
        // The error queue is always empty.
        MSG_ERRQUEUE => return Err(EAGAIN),
        _ => return Err(EOPNOTSUPP),
    }

    let received = if is_stream {
        Received::without_addresses(streams::receive(task, socket, buffers, flags)?)
    } else {
        datagrams::receive(task, socket, buffers, flags)?
    };
    if received.count > 0 && flags & MSG_PEEK == 0 {
        let sender = received.sender.unwrap_or(socket.model(task).peer);
        report_message(task, Direction::Received, sender.ip);
    }
    Ok(received)
}

/// Sends the program's buffers on a network socket. This is the common part of all sending calls. `message` supplies
/// the destination and the control messages, which TCP ignores.
pub fn send(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32, message: Msghdr) -> Result {
    let is_urgent = flags & !SUPPORTED_MSG_FLAGS == MSG_OOB && socket.model(task).protocol == Protocol::Stream;
    if flags & !SUPPORTED_MSG_FLAGS != 0 && !is_urgent {
        return Err(EOPNOTSUPP);
    }
    match socket.model(task).protocol {
        Protocol::Stream => {
            let send = if is_urgent { urgent::send } else { streams::send };
            let sent = send(task, socket, buffers, flags)?;
            let peer = socket.model(task).peer;
            report_message(task, Direction::Sent, peer.ip);
            Ok(sent)
        }
        Protocol::Datagram | Protocol::Interfaces => datagrams::send(task, socket, buffers, flags, message),
    }
}

/// Lets the harness run now if it has socket events to process. The harness then frees the ports of closed sockets, and
/// takes the datagrams that were sent. Call this before anything that depends on either, such as `bind`.
fn let_harness_catch_up(task: &mut Task) {
    if task.net.has_closed || task.net.noted > 0 {
        task.schedule().harness_ns = task.now_ns();
        turn::pass(task);
    }
}

/// Asks the harness to check soon whether any network socket lost its last descriptor or was shut down. Call this for
/// every call that may close a descriptor.
pub fn schedule_close_check(task: &mut Task) {
    if task.net.used > 0 {
        task.net.has_closed = true;
        let schedule = task.schedule();
        schedule.harness_ns = schedule.harness_ns.min(schedule.now_ns + LOCAL_DELAY_NS);
    }
}

/// Prepares for closing or shutting down `fd`. If it is a TCP connection within this machine, the harness runs at the
/// end of the call, so that the peer sees the close at once, as on Linux.
pub fn deliver_close_locally(task: &mut Task, fd: Fd) {
    if let Ok(stat) = real::fstat(fd)
        && stat.is(S_IFSOCK)
        && let Some(slot) = task.net.find(stat.st_ino)
    {
        let socket = &task.net.sockets[slot as usize];
        // A listener has no peer, and counts as local too, because its accept queue may hold local connections.
        if socket.protocol == Protocol::Stream && socket.other_host() == Some(socket.host) {
            task.schedule().deliver_locally();
        }
    }
}

/// Lets the harness run at the end of a call that closes an unknown set of descriptors, such as `close_range` or
/// `execve`. One of them may be a connection within this machine, whose peer must see the close at once.
pub fn deliver_bulk_close_locally(task: &mut Task) {
    if task.net.used > 0 {
        task.schedule().deliver_locally();
    }
}
