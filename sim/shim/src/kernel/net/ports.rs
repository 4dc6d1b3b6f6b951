//! Ports: which socket may bind to one, and which socket receives the traffic that is sent to one.
//!
//! The real sockets are Unix sockets, which have no ports. So this module implements Linux's rules for ephemeral ports,
//! `SO_REUSEADDR`, `SO_REUSEPORT` and `TIME_WAIT`.

use super::{
    Net, Protocol, Socket, State,
    address::{Address, covers, is_v4},
};
use crate::kernel::{random::Random, sources::split};

/// The lowest port that is assigned to a socket that does not ask for a particular one.
const FIRST_EPHEMERAL_PORT: u16 = 32768;

/// The number of ports in the ephemeral range, which starts at [`FIRST_EPHEMERAL_PORT`].
const EPHEMERAL_PORTS: u16 = 28_000;

/// The maximum number of ports in `TIME_WAIT`, on all machines together. When the table is full, a new entry replaces
/// the oldest.
pub(super) const TIME_WAIT_PORTS_MAX: usize = 64;

/// How long a closed TCP connection keeps its port in `TIME_WAIT`.
const TIME_WAIT_NS: u64 = 60_000_000_000;

/// A server port that a closed TCP connection still occupies (`TIME_WAIT`), so that binding to it can fail.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeWaitPort {
    /// The simulated machine that the port belongs to.
    host: u32,
    port: u16,
    /// Whether the closed socket had `SO_REUSEADDR`. If so, a new socket with that option may bind to the port.
    reuses_address: bool,
    /// The simulated time at which the port becomes free.
    until_ns: u64,
}

impl TimeWaitPort {
    /// Returns whether this entry is for the given machine and port, and has not expired.
    fn occupies(&self, host: u32, port: u16, now_ns: u64) -> bool {
        self.host == host && self.port == port && self.until_ns > now_ns
    }
}

/// Returns the key under which `Net::by_port` indexes the sockets that are bound to a port of the machine `host`.
pub(super) fn port_key(host: u32, protocol: Protocol, port: u16) -> u64 {
    u64::from(host) << 32 | (protocol as u64) << 16 | u64::from(port)
}

impl Net {
    /// Binds a socket to a local address. Port zero picks a free ephemeral port. Returns false if the port is in use,
    /// or if no ephemeral port is left.
    pub fn bind(&mut self, slot: u32, ip: u128, port: u16) -> bool {
        let port = if port == 0 {
            let Some(port) = self.take_ephemeral_port(slot, ip) else { return false };
            port
        } else if self.can_bind(slot, ip, port) {
            port
        } else {
            return false;
        };

        let socket = &mut self.sockets[slot as usize];
        socket.local = Address { ip, port };
        socket.is_bound = true;
        self.by_port.add(port_key(socket.host, socket.protocol, port), slot);
        true
    }

    /// Binds a socket for the `bind` system call. Linux picks ephemeral ports at random, so it can assign one that the
    /// program has just closed. If the run reuses ports, that happens every other time.
    pub(crate) fn bind_explicitly(&mut self, slot: u32, ip: u128, port: u16) -> bool {
        if port != 0 || self.port_reuse_seed == 0 {
            return self.bind(slot, ip, port);
        }
        let Some(fresh) = self.take_ephemeral_port(slot, ip) else { return false };
        let wants_reuse = Random::new(split(self.port_reuse_seed, fresh.into())).one_in(2);
        if !wants_reuse || !self.is_unused(slot, self.last_requested_port) {
            self.last_requested_port = fresh;
        }
        self.bind(slot, ip, self.last_requested_port)
    }

    /// Whether a port is free for the socket in `slot`, and has no open or recently closed connection either.
    fn is_unused(&self, slot: u32, port: u16) -> bool {
        let Socket { host, protocol, .. } = self.sockets[slot as usize];
        let mut bound = self.by_port.candidates(port_key(host, protocol, port));
        port != 0
            && bound.all(|other| self.sockets[other as usize].local.port != port)
            && self.time_wait_ports.iter().all(|entry| entry.port != port)
            && self.sockets.iter().all(|other| other.state != State::Connected || other.local.port != port)
    }

    /// Lets `bind` assign closed ephemeral ports again, unless the seed is zero.
    pub fn reuse_ports(&mut self, seed: u64) {
        self.port_reuse_seed = seed;
    }

    /// Chooses where in the range every machine starts to assign ephemeral ports. The seed zero selects its start.
    pub fn seed_ephemeral_ports(&mut self, seed: u64) {
        self.last_ephemeral_ports.fill((seed % u64::from(EPHEMERAL_PORTS)) as u16);
    }

    /// Picks the next ephemeral port to which the socket in `slot` can bind. Each machine cycles through the range.
    fn take_ephemeral_port(&mut self, slot: u32, ip: u128) -> Option<u16> {
        let host = self.sockets[slot as usize].host as usize;
        let last_offset = self.last_ephemeral_ports[host];
        let mut ports = (1..=EPHEMERAL_PORTS).map(|step| FIRST_EPHEMERAL_PORT + (last_offset + step) % EPHEMERAL_PORTS);
        let port = ports.find(|port| self.can_bind(slot, ip, *port))?;
        self.last_ephemeral_ports[host] = port - FIRST_EPHEMERAL_PORT;
        Some(port)
    }

    /// Returns whether the socket in `slot` can bind to this address and port without a conflict with a live socket.
    /// Ports in `TIME_WAIT` are not considered.
    fn can_bind(&self, slot: u32, ip: u128, port: u16) -> bool {
        let Socket { host, protocol, .. } = self.sockets[slot as usize];
        let mut other_slots = self.by_port.candidates(port_key(host, protocol, port));
        !other_slots.any(|other_slot| self.conflicts(slot, other_slot, ip, port))
    }

    /// Returns whether the socket in `other_slot` prevents the one in `slot` from using this address and port.
    fn conflicts(&self, slot: u32, other_slot: u32, ip: u128, port: u16) -> bool {
        let socket = &self.sockets[slot as usize];
        let other = &self.sockets[other_slot as usize];
        let is_same_port = socket.host == other.host && socket.protocol == other.protocol && other.local.port == port;
        let addresses_overlap = covers(other.local.ip, other.only_v6, ip) || covers(ip, socket.only_v6, other.local.ip);
        let may_reuse = socket.reuses_address && other.reuses_address && other.state != State::Listening;
        let may_share = socket.shares_port && other.shares_port;
        is_same_port && addresses_overlap && socket.interface.overlaps(other.interface) && !may_reuse && !may_share
    }

    /// Returns whether a bound socket may start listening. With `SO_REUSEADDR`, several sockets can bind to one port,
    /// but only one of them can listen on it.
    pub fn may_listen(&self, slot: u32) -> bool {
        let Socket { host, protocol, local, .. } = self.sockets[slot as usize];
        let is_conflicting_listener = |other_slot: u32| {
            other_slot != slot
                && self.sockets[other_slot as usize].state == State::Listening
                && self.conflicts(slot, other_slot, local.ip, local.port)
        };
        !self.by_port.candidates(port_key(host, protocol, local.port)).any(is_conflicting_listener)
    }

    /// Unbinds a socket, so that others can use its port. Does nothing if the socket is not bound.
    pub fn release_port(&mut self, slot: u32) {
        let socket = &mut self.sockets[slot as usize];
        if socket.is_bound {
            socket.is_bound = false;
            self.by_port.remove(port_key(socket.host, socket.protocol, socket.local.port), slot);
        }
    }

    /// Puts the port of an accepted connection into `TIME_WAIT`, because the program closed it before its peer did.
    pub fn keep_port(&mut self, slot: u32, now_ns: u64) {
        let Socket { host, local: Address { port, .. }, reuses_address, is_bound, .. } = self.sockets[slot as usize];
        if is_bound {
            // This is the client's end. No program asks for a client's port again, so it is not worth tracking.
            return;
        }
        let index = match self.time_wait_ports.iter().position(|entry| entry.occupies(host, port, now_ns)) {
            Some(index) => index,
            None => {
                self.last_time_wait = (self.last_time_wait + 1) % TIME_WAIT_PORTS_MAX as u32;
                self.last_time_wait as usize
            }
        };
        self.time_wait_ports[index] = TimeWaitPort { host, port, reuses_address, until_ns: now_ns + TIME_WAIT_NS };
    }

    /// Returns whether a connection in `TIME_WAIT` prevents the socket in `slot` from binding to `port`.
    pub fn is_kept(&self, slot: u32, port: u16, now_ns: u64) -> bool {
        let Socket { host, protocol, reuses_address, .. } = self.sockets[slot as usize];
        let blocks =
            |entry: &TimeWaitPort| entry.occupies(host, port, now_ns) && !(reuses_address && entry.reuses_address);
        protocol == Protocol::Stream && self.time_wait_ports.iter().any(blocks)
    }

    /// Frees all of a machine's ports in `TIME_WAIT`, because it lost power and forgot its old connections.
    pub fn forget_kept(&mut self, host: u32) {
        for entry in &mut self.time_wait_ports {
            if entry.host == host {
                entry.until_ns = 0;
            }
        }
    }

    /// Returns the slot of the socket on the machine `host` that receives a connection or a datagram.
    ///
    /// The socket that matches most specifically wins. If several match equally well, `choose` gets their number, and
    /// returns the index of the one to use.
    pub fn receiver(
        &self,
        host: u32,
        protocol: Protocol,
        from: Address,
        to: Address,
        choose: impl FnOnce(u64) -> u64,
    ) -> Option<u32> {
        let score = |slot: u32| {
            let socket = &self.sockets[slot as usize];
            if socket.host == host && socket.protocol == protocol { match_score(socket, from, to) } else { None }
        };
        let candidates = || self.by_port.candidates(port_key(host, protocol, to.port));
        let best_score = candidates().filter_map(score).max()?;

        let best_slots = || candidates().filter(|slot| score(*slot) == Some(best_score));
        let nth = match best_slots().count() {
            1 => 0,
            count => choose(count as u64),
        };
        best_slots().nth(nth as usize)
    }
}

/// Rates how specifically a socket matches a connection or datagram, or returns `None` if it cannot receive it.
///
/// A connected socket outranks all others. Otherwise, a socket scores a point for being bound to the exact destination
/// address, and one for having the destination's address family.
fn match_score(socket: &Socket, from: Address, to: Address) -> Option<u32> {
    /// The bonus for a connected socket. It exceeds the two points that any other socket can score.
    const CONNECTED_SCORE: u32 = 4;

    let is_connected = socket.state == State::Connected;
    let accepts_sender = match socket.protocol {
        Protocol::Stream => socket.state == State::Listening,
        Protocol::Datagram | Protocol::Interfaces => {
            socket.state == State::Fresh || (is_connected && socket.peer == from)
        }
    };
    if !accepts_sender || !socket.receives(to) {
        return None;
    }
    let has_exact_address = socket.local.ip == to.ip;
    let has_same_family = socket.is_v6 != is_v4(to.ip);
    Some(u32::from(has_exact_address) + u32::from(has_same_family) + CONNECTED_SCORE * u32::from(is_connected))
}
