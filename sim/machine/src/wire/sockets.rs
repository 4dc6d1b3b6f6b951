//! Calls on the real sockets of the network that std does not offer, and the notes of which sockets were used.

use std::{
    io::{self, IoSlice},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, AsRawFd, OwnedFd},
        unix::net::{UnixListener, UnixStream},
    },
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use rustix::{
    event::epoll::{self, EventFlags},
    net::{
        self, AddressFamily, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix,
        SocketFlags, SocketType,
    },
};

/// The sockets that the wire has used since it last told the schedule. Each sets the bit of its slot modulo 64.
pub type Used = Arc<AtomicU64>;

/// The wire's end of a real socket. Each use may change what `poll` reports at the other end, so it notes them all.
pub struct Stream {
    real: UnixStream,
    slot: u32,
    used: Used,
}

impl Stream {
    pub fn new(real: UnixStream, slot: u32, used: &Used) -> Self {
        Self { real, slot, used: Arc::clone(used) }
    }

    /// Returns the real socket, and notes the use.
    pub fn real(&self) -> &UnixStream {
        self.used.fetch_or(1 << (self.slot % u64::BITS), Ordering::Relaxed);
        &self.real
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.real();
    }
}

/// Notices the ends of many sockets.
pub struct Epoll(OwnedFd);

impl Epoll {
    /// Watches nothing yet.
    pub fn new() -> io::Result<Self> {
        Ok(Self(epoll::create(epoll::CreateFlags::CLOEXEC)?))
    }

    /// Watches for the end of a socket's other side. Dropping the socket ends this.
    pub fn watch(&self, socket: impl AsFd, number: u64) -> io::Result<()> {
        Ok(epoll::add(&self.0, socket, epoll::EventData::new_u64(number), EventFlags::RDHUP | EventFlags::ET)?)
    }

    /// The sockets whose other side has ended since the last call, in order, and how.
    pub fn ended(&self) -> Vec<(u64, EventFlags)> {
        let (mut all, mut room) = (Vec::new(), [MaybeUninit::uninit(); 64]);
        while let Ok((events, free)) = epoll::wait(&self.0, &mut room, Some(&Default::default())) {
            all.extend(events.iter().map(|event| (event.data.u64(), event.flags)));
            if !free.is_empty() {
                break;
            }
        }
        all.sort_unstable_by_key(|(number, events)| (*number, events.bits()));
        all
    }
}

/// Copies the first bytes of a socket, which stay there. Returns their number.
pub fn peek(from: impl AsFd, bytes: &mut [u8]) -> usize {
    net::recv(from, bytes, RecvFlags::PEEK | RecvFlags::DONTWAIT).map_or(0, |(count, _)| count)
}

/// The next [`peek`] begins behind the first byte, and each one behind the bytes that it has returned.
#[allow(unsafe_code, reason = "rustix does not have this option")]
pub fn peek_behind_first(from: &impl AsRawFd) -> io::Result<()> {
    let offset: libc::c_int = 1;
    let (at, length) = ((&raw const offset).cast(), size_of_val(&offset) as u32);
    // SAFETY: the number outlives the call.
    crate::isolate::checked(unsafe {
        libc::setsockopt(from.as_raw_fd(), libc::SOL_SOCKET, libc::SO_PEEK_OFF, at, length)
    })
}

/// Sends a descriptor with four bytes.
pub fn send_descriptor(to: impl AsFd, bytes: u32, fd: impl AsFd) -> io::Result<usize> {
    let (mut room, rights) = ([MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))], [fd.as_fd()]);
    let mut control = SendAncillaryBuffer::new(&mut room);
    control.push(SendAncillaryMessage::ScmRights(&rights));
    Ok(net::sendmsg(
        to,
        &[IoSlice::new(&bytes.to_ne_bytes())],
        &mut control,
        SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
    )?)
}

/// A listening socket that keeps the bounds of messages.
pub fn listen_for_packets(path: &Path) -> io::Result<UnixListener> {
    let socket = net::socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
    net::bind(&socket, &SocketAddrUnix::new(path)?)?;
    net::listen(&socket, libc::SOMAXCONN)?;
    Ok(socket.into())
}
