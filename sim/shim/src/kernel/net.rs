//! Sockets with addresses.
//!
//! Each socket of a program is one end of a real Unix socket, so buffers, readiness and the end of a
//! connection follow the rules of the real kernel. The harness holds the other end, the *wire*, and
//! moves bytes from wire to wire at simulated times. The model knows only what the real kernel does
//! not: addresses, states and errors.
//!
//! | module | contents |
//! |---|---|
//! | `socket` | what the model knows of one socket |
//! | `address` | addresses, and the hosts to which they belong |
//! | `groups` | multicast |
//! | `table` | finds sockets by inode or by port |

pub mod address;
mod groups;
mod socket;
mod table;

pub(crate) use self::groups::Member;
pub use self::socket::{Protocol, Socket, State};
use self::{
    address::{Address, covers},
    groups::Groups,
    table::Table,
};
use super::{clock::Clock, schedule::Schedule, version::Fix};
use crate::abi::{SO_RCVBUF, SO_SNDBUF, SOL_SOCKET};

/// The most sockets at a time. The harness needs a descriptor for each.
pub const SOCKETS: usize = 16_000;

/// The most hosts.
pub const HOSTS: usize = 64;

/// The notes that the harness may not have read.
pub const NOTES: usize = 1 << 14;

/// The bytes that fill the buffer of a socket that is not connected yet, so that the real kernel
/// does not call it writable.
pub const FILL_BYTES: usize = 1 << 16;

/// The size of the buffer of each real socket. Linux allows every user so much.
pub const REAL_BUFFER_BYTES: usize = 212_992;

/// The keys of `SO_SNDBUF` and `SO_RCVBUF` among the options of a socket.
pub const SEND_BUFFER: u32 = SOL_SOCKET << 16 | SO_SNDBUF;
/// See [`SEND_BUFFER`].
pub const RECEIVE_BUFFER: u32 = SOL_SOCKET << 16 | SO_RCVBUF;

/// The space for the bytes that programs send without a real call, between two turns of the harness.
const LETTERS_BYTES: usize = 1 << 18;

/// The most bytes that one call sends in this way.
const LETTER_BYTES: usize = 4096;

/// The most bytes of one socket that are on their way like this. The rest goes through its buffer, which
/// can be full.
const MAILED_BYTES: u32 = 1 << 15;

/// The first port that the model gives to a socket without one, and their number.
const FIRST_PORT: u16 = 32768;
const PORTS: u16 = 28_000;

/// Something that the harness has to know.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A program made a socket.
    Made = 0,
    /// It wants a connection.
    Connects,
    /// It sent bytes, or so many datagrams.
    Sent,
    /// It sent bytes that lie in [`Net::letters`], and not in its buffer.
    Mailed,
    /// It has read, so there is space again.
    HasSpace,
    /// It has set the size of its buffer, or an option of a connection while some are silent.
    HasOptions,
}

/// A note for the harness.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Note {
    /// The kind.
    pub kind: Kind,
    /// The socket.
    pub socket: u32,
    /// The time.
    pub at_ns: u64,
    /// The number of bytes.
    pub bytes: u64,
    /// The calls that sent them.
    pub writes: u64,
}

/// A port that a connection keeps after its end (*TIME_WAIT*).
#[repr(C)]
#[derive(Clone, Copy, Debug)]
struct Kept {
    host: u32,
    port: u16,
    /// Whether sockets for a reused address may have it.
    reuses_address: bool,
    until_ns: u64,
}

/// The most ports that are kept. The oldest makes room.
const KEPT: usize = 64;

/// The time for which a port is kept.
const KEPT_NS: u64 = 60_000_000_000;

/// The network. All zeroes are a network without sockets.
#[repr(C)]
pub struct Net {
    /// Slots beyond this one are free.
    pub used: u32,
    /// The number of notes.
    pub noted: u32,
    /// Whether a program has closed a socket, or the like.
    pub has_closed: bool,
    /// Whether some connections get no answers. The harness then has to know options of timeouts.
    pub has_silence: bool,
    /// The next free port of each host, less the first one.
    ports: [u16; HOSTS],
    /// The clock of each host.
    pub clocks: [Clock; HOSTS],
    /// The addresses that programs use for the hosts.
    pub fixed: address::Fixed,
    /// The sockets.
    pub sockets: [Socket; SOCKETS],
    /// The notes.
    pub notes: [Note; NOTES],
    /// The bytes of the notes of the kind [`Kind::Mailed`], one after the other, and their number.
    pub letters: [u8; LETTERS_BYTES],
    /// The number of these bytes.
    pub lettered: u32,
    /// Free slots below `used`, and their number.
    free: [u16; SOCKETS],
    freed: u32,
    by_inode: Table,
    by_port: Table,
    kept: [Kept; KEPT],
    next_kept: u32,
    pub(crate) groups: Groups,
}

/// The shortest time from host to host. The harness gets the turn so long after a program has sent.
pub const DELAY_MIN_NS: u64 = 100_000;

/// The time within a host. The wire delivers at once what is due so soon, so programs see this delay only if the
/// harness gets its turn late; see `Schedule::deliver_locally`.
pub const LOCAL_DELAY_NS: u64 = 10_000;

impl Schedule {
    /// The running call has sent something within its host. Linux delivers that before the call returns, so the harness
    /// gets the turn at the end of the call.
    pub(crate) fn deliver_locally(&mut self) {
        if self.has(Fix::InstantLoopback) {
            self.harness_ns = self.harness_ns.min(self.now_ns);
        }
    }
}

fn port_key(host: u32, protocol: Protocol, port: u16) -> u64 {
    u64::from(host) << 32 | (protocol as u64) << 16 | u64::from(port)
}

impl Net {
    /// The socket with this real inode.
    pub fn find(&self, inode: u64) -> Option<u32> {
        let is_it = |slot: &u32| self.sockets[*slot as usize].inode == inode;
        self.by_inode.candidates(inode).find(is_it)
    }

    /// Adds a socket.
    pub fn add(&mut self, host: u32, inode: u64, protocol: Protocol) -> Option<u32> {
        // The harness does not notice when a program closes a socket whose connection was reset.
        if let Some(old) = self.find(inode) {
            self.remove(old);
        }
        let slot = match self.freed.checked_sub(1) {
            Some(last) => {
                self.freed = last;
                u32::from(self.free[last as usize])
            }
            None if (self.used as usize) < SOCKETS => {
                self.used += 1;
                self.used - 1
            }
            None => return None,
        };
        self.sockets[slot as usize] = Socket::new(host, inode, protocol);
        self.by_inode.add(inode, slot);
        Some(slot)
    }

    /// Adds a socket with a connection. It has the options of the one that listens.
    pub fn add_connected(&mut self, listener: u32, inode: u64, local: Address, peer: Address) -> Option<u32> {
        let listener = self.sockets[listener as usize];
        let slot = self.add(listener.host, inode, Protocol::Stream)?;
        self.sockets[slot as usize] = Socket {
            state: State::Connected,
            inode,
            local,
            peer,
            has_port: false,
            knows_result: true,
            is_accepted: false,
            backlog: 0,
            queued: 0,
            ..listener
        };
        Some(slot)
    }

    /// A socket has another real one.
    pub fn set_inode(&mut self, slot: u32, inode: u64) {
        if let Some(old) = self.find(inode).filter(|old| *old != slot) {
            self.remove(old);
        }
        let before = core::mem::replace(&mut self.sockets[slot as usize].inode, inode);
        self.by_inode.remove(before, slot);
        self.by_inode.add(inode, slot);
    }

    /// Removes a socket that no program has any more.
    pub fn remove(&mut self, slot: u32) {
        if self.sockets[slot as usize].state == State::Free {
            return;
        }
        self.release_port(slot);
        self.groups.leave(|member| member.slot == slot);
        let socket = &mut self.sockets[slot as usize];
        socket.state = State::Free;
        self.by_inode.remove(socket.inode, slot);
        self.free[self.freed as usize] = slot as u16;
        self.freed += 1;
    }

    /// Gives a socket an address of its own. Port zero stands for any free one. Returns false if
    /// another socket has the port.
    pub fn bind(&mut self, slot: u32, ip: u128, port: u16) -> bool {
        let Socket { host, protocol, .. } = self.sockets[slot as usize];
        let is_free = |net: &Self, port| {
            let mut others = net.by_port.candidates(port_key(host, protocol, port));
            !others.any(|other| net.conflicts(slot, other, ip, port))
        };
        let port = match port {
            0 => {
                let next = &mut self.ports[host as usize];
                let first = *next;
                let tried = (1..=PORTS).map(|step| FIRST_PORT + (first + step) % PORTS);
                let found = tried.into_iter().find(|port| is_free(self, *port));
                let Some(port) = found else { return false };
                self.ports[host as usize] = port - FIRST_PORT;
                port
            }
            port if is_free(self, port) => port,
            _ => return false,
        };
        let socket = &mut self.sockets[slot as usize];
        (socket.local, socket.has_port) = (Address { ip, port }, true);
        self.by_port.add(port_key(host, protocol, port), slot);
        true
    }

    /// Whether a socket cannot have an address because of another one.
    fn conflicts(&self, slot: u32, other: u32, ip: u128, port: u16) -> bool {
        let [one, other] = [slot, other].map(|slot| &self.sockets[slot as usize]);
        let overlap = covers(other.local.ip, other.only_v6, ip) || covers(ip, one.only_v6, other.local.ip);
        let reuse = one.reuses_address && other.reuses_address && other.state != State::Listening;
        let share = one.shares_port && other.shares_port;
        one.host == other.host
            && one.protocol == other.protocol
            && other.local.port == port
            && overlap
            && !reuse
            && !share
    }

    /// Whether a socket can listen on its port, which several may have until then.
    pub fn may_listen(&self, slot: u32) -> bool {
        let Socket { host, protocol, local, .. } = self.sockets[slot as usize];
        let mut others = self.by_port.candidates(port_key(host, protocol, local.port)).filter(|other| *other != slot);
        !others.any(|other| {
            self.sockets[other as usize].state == State::Listening && self.conflicts(slot, other, local.ip, local.port)
        })
    }

    /// The program has closed a socket before the other end did. Its connection keeps the port.
    pub fn keep_port(&mut self, slot: u32, now_ns: u64) {
        let Socket { host, local: Address { port, .. }, reuses_address, has_port, .. } = self.sockets[slot as usize];
        if has_port {
            // No program asks for the port of a client again.
            return;
        }
        let is_known = |kept: &&mut Kept| kept.host == host && kept.port == port && kept.until_ns > now_ns;
        let place = match self.kept.iter_mut().find(is_known) {
            Some(kept) => kept,
            None => {
                self.next_kept = (self.next_kept + 1) % KEPT as u32;
                &mut self.kept[self.next_kept as usize]
            }
        };
        *place = Kept { host, port, reuses_address, until_ns: now_ns + KEPT_NS };
    }

    /// Whether a connection that has ended keeps the port that a socket wants.
    pub fn is_kept(&self, slot: u32, port: u16, now_ns: u64) -> bool {
        let Socket { host, protocol, reuses_address, .. } = self.sockets[slot as usize];
        let mut kept = self.kept.iter().filter(|kept| kept.host == host && kept.port == port && kept.until_ns > now_ns);
        protocol == Protocol::Stream && kept.any(|kept| !(reuses_address && kept.reuses_address))
    }

    /// A host has lost power, and knows nothing of old connections.
    pub fn forget_kept(&mut self, host: u32) {
        self.kept.iter_mut().filter(|kept| kept.host == host).for_each(|kept| kept.until_ns = 0);
    }

    /// The port of a socket becomes free.
    pub fn release_port(&mut self, slot: u32) {
        let socket = &mut self.sockets[slot as usize];
        if core::mem::take(&mut socket.has_port) {
            self.by_port.remove(port_key(socket.host, socket.protocol, socket.local.port), slot);
        }
    }

    /// The sockets of a host that receive what `from` sends to an address: those that are as exact as
    /// possible. `choose` takes one of so many.
    pub fn receiver(
        &self,
        host: u32,
        protocol: Protocol,
        from: Address,
        to: Address,
        choose: impl FnOnce(u64) -> u64,
    ) -> Option<u32> {
        let rank = |slot: &u32| {
            let socket = &self.sockets[*slot as usize];
            let fits = match protocol {
                Protocol::Stream => socket.state == State::Listening,
                _ => socket.state == State::Fresh || socket.state == State::Connected && socket.peer == from,
            };
            let is_it = fits && socket.host == host && socket.protocol == protocol && socket.receives(to);
            let is_exact = u32::from(socket.local.ip == to.ip) + u32::from(socket.is_v6 != address::is_v4(to.ip));
            is_it.then_some(1 + is_exact + 4 * u32::from(socket.state == State::Connected))
        };
        let all = || self.by_port.candidates(port_key(host, protocol, to.port));
        let best = all().filter_map(|slot| rank(&slot)).max()?;
        let equal = || all().filter(|slot| rank(slot) == Some(best));
        let nth = match equal().count() {
            1 => 0,
            count => choose(count as u64),
        };
        equal().nth(nth as usize)
    }

    /// The place for bytes that a socket sends without a real call, if they are few. They count once there is
    /// a note of them.
    pub fn letter(&mut self, socket: u32, length: usize) -> Option<&mut [u8]> {
        let is_small = length <= LETTER_BYTES && self.sockets[socket as usize].mailed <= MAILED_BYTES;
        let from = self.lettered as usize;
        self.letters.get_mut(from..from + length).filter(|_| is_small)
    }

    /// Tells the harness something, and gives it a turn soon.
    pub fn note(&mut self, schedule: &mut Schedule, kind: Kind, socket: u32, bytes: u64) {
        let at_ns = schedule.now_ns;
        if kind == Kind::Mailed {
            self.lettered += bytes as u32;
            self.sockets[socket as usize].mailed += bytes as u32;
        }
        let sender = &mut self.sockets[socket as usize];
        if matches!(kind, Kind::Sent | Kind::Mailed) && sender.protocol == Protocol::Stream {
            sender.unsent += bytes as u32;
        }
        // Bytes that follow each other at once travel together.
        let last = self.noted.checked_sub(1).map(|last| &mut self.notes[last as usize]);
        match last
            .filter(|last| matches!(kind, Kind::Sent | Kind::Mailed) && last.kind == kind && last.socket == socket)
        {
            Some(last) => (last.bytes, last.writes) = (last.bytes + bytes, last.writes + 1),
            None => {
                self.notes[self.noted as usize] = Note { kind, socket, at_ns, bytes, writes: 1 };
                self.noted += 1;
            }
        }
        if kind != Kind::Made {
            let socket = &self.sockets[socket as usize];
            let is_local = socket.other_host() == Some(socket.host);
            let delay_ns = if is_local { LOCAL_DELAY_NS } else { DELAY_MIN_NS };
            schedule.harness_ns = schedule.harness_ns.min(at_ns + delay_ns);
            // Each datagram has a receiver of its own, so its sender decides.
            if is_local && socket.protocol == Protocol::Stream && kind != Kind::HasOptions {
                schedule.deliver_locally();
            }
        }
        // The harness has to take new sockets before the real queue for them is full.
        if self.noted as usize > NOTES - 16 || kind == Kind::Made && self.noted > 1000 {
            schedule.harness_ns = at_ns;
        }
    }
}
