//! Operations on the real Unix sockets behind the simulated network that std does not offer, and a wrapper that tracks
//! which of those sockets the wire touched.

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

/// The sockets that the wire touched since it last told the scheduler, as one bit for each slot modulo 64. The
/// scheduler uses this to skip polling threads whose sockets cannot have become ready.
pub type TouchedSockets = Arc<AtomicU64>;

/// The wire's side of a real Unix socket. Any operation on it, including closing it, may change what `poll` reports to
/// the program, so each access is recorded in [`TouchedSockets`].
pub struct TrackedSocket {
    real: UnixStream,
    slot: u32,
    touched: TouchedSockets,
}

impl TrackedSocket {
    pub fn new(real: UnixStream, slot: u32, touched: &TouchedSockets) -> Self {
        Self { real, slot, touched: Arc::clone(touched) }
    }

    /// Returns the real Unix socket, and records that its readiness may change.
    pub fn real(&self) -> &UnixStream {
        self.mark_touched();
        &self.real
    }

    /// Records that this socket's readiness may change, so that the scheduler does not skip the threads that poll it.
    fn mark_touched(&self) {
        self.touched.fetch_or(1 << (self.slot % u64::BITS), Ordering::Relaxed);
    }
}

impl Drop for TrackedSocket {
    fn drop(&mut self) {
        self.mark_touched();
    }
}

/// An epoll instance that tells the wire which sockets their programs shut down or closed.
pub struct HangupWatcher(OwnedFd);

impl HangupWatcher {
    pub fn new() -> io::Result<Self> {
        Ok(Self(epoll::create(epoll::CreateFlags::CLOEXEC)?))
    }

    /// Reports `slot` whenever the other side of `socket` shuts down or closes, until `socket` is dropped.
    pub fn watch(&self, socket: impl AsFd, slot: u64) -> io::Result<()> {
        Ok(epoll::add(&self.0, socket, epoll::EventData::new_u64(slot), EventFlags::RDHUP | EventFlags::ET)?)
    }

    /// Returns the slot and the epoll events of each socket that hung up since the last call. They are sorted by slot,
    /// so their order doesn't depend on the real kernel.
    pub fn take(&self) -> Vec<(u64, EventFlags)> {
        let mut hangups = Vec::new();
        let mut buffer = [MaybeUninit::uninit(); 64];
        let no_wait = Default::default();
        while let Ok((events, unused)) = epoll::wait(&self.0, &mut buffer, Some(&no_wait)) {
            hangups.extend(events.iter().map(|event| (event.data.u64(), event.flags)));
            if !unused.is_empty() {
                break;
            }
        }
        hangups.sort_unstable_by_key(|(slot, events)| (*slot, events.bits()));
        hangups
    }
}

/// Returns the key under which the kernel model stores a socket option, given the level and the name that `setsockopt`
/// takes. The key combines both, so it differs from Linux's number for the option.
pub const fn option_key(level: libc::c_int, name: libc::c_int) -> u32 {
    (level as u32) << 16 | name as u32
}

/// Copies data from a socket into `buffer` without removing it or blocking. Returns the number of bytes, which is zero
/// after an error.
pub fn peek(socket: impl AsFd, buffer: &mut [u8]) -> usize {
    net::recv(socket, buffer, RecvFlags::PEEK | RecvFlags::DONTWAIT).map_or(0, |(count, _)| count)
}

/// Sets `SO_PEEK_OFF` to 1, so that the next [`peek`] skips the byte that always stays in the socket. Each later peek
/// continues where the previous one ended.
#[allow(unsafe_code, reason = "rustix does not have this option")]
pub fn start_peeking_at_second_byte(socket: &impl AsRawFd) -> io::Result<()> {
    let offset: libc::c_int = 1;
    let value = (&raw const offset).cast();
    let length = size_of_val(&offset) as u32;
    // SAFETY: the call only reads `length` bytes at `value`. Those are the bytes of `offset`, which outlives the call.
    crate::isolate::check_errno(unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_PEEK_OFF, value, length)
    })
}

/// Passes the descriptor of a new server socket through a listening socket, for the shim's `accept`. The message's data
/// is the new socket's slot. Fails instead of blocking if the buffer is full.
pub fn send_descriptor(listener: impl AsFd, slot: u32, descriptor: impl AsFd) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let descriptors = [descriptor.as_fd()];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    Ok(net::sendmsg(listener, &[IoSlice::new(&slot.to_ne_bytes())], &mut control, flags)?)
}

/// Listens at `path` for Unix connections of type `SOCK_SEQPACKET`, which keep message boundaries as UDP does.
pub fn listen_seqpacket(path: &Path) -> io::Result<UnixListener> {
    let socket = net::socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
    net::bind(&socket, &SocketAddrUnix::new(path)?)?;
    net::listen(&socket, libc::SOMAXCONN)?;
    Ok(socket.into())
}
