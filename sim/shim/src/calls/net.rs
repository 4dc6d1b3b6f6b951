//! Sockets with addresses. Each is a real Unix socket to the harness, which carries the bytes; see
//! the kernel model's `net`.
//!
//! | module | contents |
//! |---|---|
//! | `names` | addresses in the form that programs use, `bind` and names |
//! | `connect` | `connect`, `listen`, `accept` and `shutdown` |
//! | `renewal` | replaces the real socket of a refused connection |
//! | `streams` | TCP: bytes |
//! | `datagrams` | UDP and Netlink: datagrams |
//! | `options` | options of sockets |
//! | `groups` | options of multicast |
//! | `lists` | the lists of sockets in `/proc/net` |
//! | `interfaces` | calls that describe network interfaces |

pub mod connect;
pub mod control;
mod datagrams;
mod groups;
pub mod interfaces;
pub mod lists;
mod messages;
pub mod names;
pub mod options;
mod renewal;
mod streams;

use super::users::EFFECTIVE;
use crate::{
    kernel::{
        net::{
            Kind, LOCAL_DELAY_NS, Protocol, REAL_BUFFER_BYTES, Socket, State,
            address::{ANY, ANY_V4, Address},
        },
        schedule::Key,
    },
    prelude::*,
};

/// Real calls neither wait nor raise a signal.
const QUIETLY: u32 = MSG_DONTWAIT | MSG_NOSIGNAL;

/// The flags of calls that send and receive. As on Linux, each direction ignores those of the other one.
const FLAGS: u32 =
    QUIETLY | MSG_MORE | MSG_EOR | MSG_DONTROUTE | MSG_CONFIRM | MSG_PEEK | MSG_TRUNC | MSG_WAITALL | MSG_CMSG_CLOEXEC;

/// A socket with an address: its descriptor, and its slot in the model.
#[derive(Clone, Copy)]
pub struct Inet {
    fd: Fd,
    pub slot: u32,
}

impl Inet {
    /// The model's part of the socket.
    pub fn get<'a>(self, task: &'a mut Task) -> &'a mut Socket {
        &mut task.net.sockets[self.slot as usize]
    }

    /// Tells the harness something.
    fn note(self, task: &mut Task, kind: Kind, bytes: usize) {
        task.net.note(&mut task.kernel.schedule, kind, self.slot, bytes as u64);
    }

    /// Fails with the error of the socket, once. It also disappears from the real socket, so that `poll` does not
    /// report it again.
    fn take_error(self, task: &mut Task) -> Result<()> {
        let own = self.get(task);
        let error @ 1.. = core::mem::take(&mut own.error) else { return Ok(()) };
        if matches!(own.state, State::Refused | State::Broken) {
            let _ = real::getsockopt::<i32>(self.fd, SO_ERROR);
        }
        Err(Errno(error as u16))
    }

    /// Waits for `POLLIN` or `POLLOUT`, as long as the options of the socket allow.
    fn wait(self, task: &mut Task, event: u16) -> Result<()> {
        let ns = self.get(task).timeouts_ns[usize::from(event == POLLOUT)];
        waits::until_ready(task, self.fd, event, if ns == 0 { NEVER } else { waits::after(task, ns) })
    }

    /// A real call has failed with `EAGAIN`. Waits, unless the program does not want to.
    fn wait_again(self, task: &mut Task, event: u16, flags: u32) -> Result<()> {
        if flags & MSG_DONTWAIT == 0 && real::blocks(self.fd) { self.wait(task, event) } else { Err(EAGAIN) }
    }
}

/// The entry of a descriptor in the table of this process. A child of `vfork` shares the memory, but not the
/// descriptors.
fn known<'a>(task: &'a mut Task, fd: Fd) -> Option<&'a mut u16> {
    if task.owns_memory() { task.local.sockets.get_mut(fd.index()) } else { None }
}

/// A descriptor gets another meaning.
pub fn forget(task: &mut Task, fd: Fd) {
    known(task, fd).into_iter().for_each(|known| *known = 0);
}

/// The socket behind a descriptor, if it has an address.
pub fn find(task: &mut Task, fd: Fd) -> Option<Inet> {
    if task.net.used == 0 {
        return None;
    }
    if let Some(known @ 1..) = known(task, fd).copied() {
        // The harness frees the slot of a connection that has ended in both directions, although a program may still
        // have its descriptor. Another socket may have the slot by now.
        let is_same = |slot: &u16| task.net.sockets[usize::from(*slot)].inode as u32 == task.local.inodes[fd.index()];
        return known.checked_sub(2).filter(is_same).map(|slot| Inet { fd, slot: slot.into() });
    }
    let stat = real::fstat(fd).ok()?;
    let slot = if stat.is(S_IFSOCK) { task.net.find(stat.st_ino) } else { None };
    if let Some(known) = known(task, fd) {
        *known = slot.map_or(1, |slot| slot as u16 + 2);
        task.local.inodes[fd.index()] = stat.st_ino as u32;
    }
    slot.map(|slot| Inet { fd, slot })
}

/// The key for a wait that concerns only this descriptor.
pub fn key(task: &mut Task, fd: Fd) -> Key {
    find(task, fd).map_or(Key::NONE, |socket| Key::of_socket(socket.get(task).inode))
}

/// Answers `socket` for all families but `AF_UNIX`.
pub fn make(task: &mut Task, family: u32, kind: u32, number: u32) -> Result {
    let family = u16::try_from(family).map_err(|_| EAFNOSUPPORT)?;
    let protocol = match (family, kind & SOCK_TYPE_MASK, number) {
        (AF_INET | AF_INET6, SOCK_STREAM, 0 | IPPROTO_TCP) => Protocol::Stream,
        (AF_INET | AF_INET6, SOCK_DGRAM, 0 | IPPROTO_UDP | IPPROTO_UDPLITE) => Protocol::Datagram,
        (AF_NETLINK, SOCK_DGRAM | SOCK_RAW, 0 | NETLINK_SOCK_DIAG) => Protocol::Interfaces,
        (AF_INET | AF_INET6, SOCK_STREAM | SOCK_DGRAM, _) => return Err(EPROTONOSUPPORT),
        (AF_NETLINK, SOCK_DGRAM | SOCK_RAW, _) => return Err(EPROTONOSUPPORT),
        // Raw sockets need a right that programs do not have.
        (AF_INET | AF_INET6, SOCK_RAW, 1..) => return Err(EPERM),
        (AF_INET | AF_INET6, ..=SOCK_PACKET, _) | (AF_NETLINK, ..) => return Err(ESOCKTNOSUPPORT),
        (AF_INET | AF_INET6, ..) => return Err(EINVAL),
        _ => return Err(EAFNOSUPPORT),
    };
    if !task.kernel.settings.cluster {
        return Err(EAFNOSUPPORT);
    }
    let fd = make_real(task, protocol, kind & !SOCK_TYPE_MASK)?;
    let host = task.schedule().host();
    let Some(slot) = task.net.add(host, real::fstat(fd)?.st_ino, protocol) else { turn::full(task, Table::Sockets) };
    let socket = Inet { fd, slot };
    let user = task.identity().users[EFFECTIVE];
    let own = socket.get(task);
    (own.user, own.asks_for_sockets) = (user, family == AF_NETLINK && number == NETLINK_SOCK_DIAG);
    (own.is_v6, own.local.ip) = if family == AF_INET6 { (true, ANY) } else { (false, ANY_V4) };
    forget(task, fd);
    socket.note(task, Kind::Made, 0);
    Ok(fd.index())
}

/// Makes the real socket, which leads to the harness.
fn make_real(task: &mut Task, protocol: Protocol, flags: u32) -> Result<Fd> {
    let (kind, path) =
        if protocol == Protocol::Stream { (SOCK_STREAM, b"/machine/wire") } else { (SOCK_SEQPACKET, b"/machine/post") };
    let fd = real::descriptor(real::socket(AF_UNIX, kind | flags, 0)?);
    // The default depends on the computer. Linux doubles the number.
    let size = REAL_BUFFER_BYTES as u32 / 2;
    // SAFETY: the call only reads the number.
    unsafe { sys!(__NR_setsockopt, fd, SOL_SOCKET, SO_SNDBUF, lend(&size), u32::BYTES) }?;
    let mut address = SockaddrUn { sun_family: AF_UNIX, ..Plain::ZERO };
    address.sun_path[..path.len()].copy_from_slice(path);
    // SAFETY: the call only reads the address.
    if let Err(Errno(error)) = unsafe { sys!(__NR_connect, fd, lend(&address), SockaddrUn::BYTES) } {
        turn::unsupported(task, [error.into(), 0]);
    }
    Ok(fd)
}

/// A message that a program has received.
pub struct Received {
    pub count: usize,
    /// Only datagrams have one.
    pub sender: Option<Address>,
    /// The address to which a datagram was sent.
    pub to: u128,
    pub flags: u32,
}

pub fn receive(task: &mut Task, socket: Inet, buffers: Buffers, flags: u32) -> Result<Received> {
    let received = match flags & !FLAGS {
        0 if socket.get(task).protocol != Protocol::Stream => datagrams::receive(task, socket, buffers, flags)?,
        0 => Received { count: streams::receive(task, socket, buffers, flags)?, sender: None, to: ANY, flags: 0 },
        // There are never urgent bytes, nor errors in the queue.
        MSG_OOB => return Err(EINVAL),
        MSG_ERRQUEUE => return Err(EAGAIN),
        _ => return Err(EOPNOTSUPP),
    };
    if received.count > 0 && flags & MSG_PEEK == 0 {
        let sender = received.sender.unwrap_or(socket.get(task).peer);
        messages::note(task, messages::Way::Received, sender.ip);
    }
    Ok(received)
}

/// `to` is the address, which only datagrams need.
pub fn send(task: &mut Task, socket: Inet, buffers: Buffers, flags: u32, to: Bytes) -> Result {
    match socket.get(task).protocol {
        _ if flags & !FLAGS != 0 => Err(EOPNOTSUPP),
        Protocol::Stream => streams::send(task, socket, buffers, flags).inspect(|_| {
            let peer = socket.get(task).peer;
            messages::note(task, messages::Way::Sent, peer.ip);
        }),
        Protocol::Datagram | Protocol::Interfaces => datagrams::send(task, socket, buffers, flags, to),
    }
}

/// Lets the harness free the ports of sockets that programs have closed, and take the datagrams that they have sent.
fn catch_up(task: &mut Task) {
    if task.net.has_closed || task.net.noted > 0 {
        task.schedule().harness_ns = task.now_ns();
        turn::pass(task);
    }
}

/// A descriptor was closed, or the like. The harness looks whether it was the last one of a socket.
pub fn closed(task: &mut Task) {
    if task.net.used > 0 {
        task.net.has_closed = true;
        let schedule = task.schedule();
        schedule.harness_ns = schedule.harness_ns.min(schedule.now_ns + LOCAL_DELAY_NS);
    }
}

/// The call closes a descriptor, or shuts it down. The other end of a connection within the host sees that at once.
pub fn closes(task: &mut Task, fd: Fd) {
    if !task.has(Fix::InstantLoopback) {
        return;
    }
    let slot = real::fstat(fd).ok().filter(|stat| stat.is(S_IFSOCK)).and_then(|stat| task.net.find(stat.st_ino));
    // A socket that listens has no peer, but its queue may have such connections.
    let is_local = |socket: &Socket| socket.protocol == Protocol::Stream && socket.other_host() == Some(socket.host);
    if slot.is_some_and(|slot| is_local(&task.net.sockets[slot as usize])) {
        task.schedule().deliver_locally();
    }
}

/// The call closes any number of descriptors, among which may be the end of a connection within the host.
pub fn closes_many(task: &mut Task) {
    if task.net.used > 0 {
        task.schedule().deliver_locally();
    }
}
