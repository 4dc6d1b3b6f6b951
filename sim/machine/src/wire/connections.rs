//! TCP: opens, closes and aborts connections.
//!
//! When a SYN reaches a listener, the wire creates the server's socket and passes its descriptor through the listening
//! socket, where the shim's `accept` picks it up. The wire learns that a program shut down or closed a socket from the
//! real kernel, through epoll. To abort a connection, it drops the endpoint.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Write as _},
    os::unix::net::UnixStream,
};

use events::MessageEnd;
use rustix::event::epoll::EventFlags;

use super::{
    Wire, buffers,
    endpoint::{Packet, Timing},
    sockets,
};
use crate::{
    cluster,
    kernel::{
        full::Table,
        net::{FILL_BYTES, Protocol, Socket, State},
    },
    memory::Memory,
};

/// The wire can't tell when a program closes a socket whose connection was aborted. Each time this many more such
/// sockets pile up, it checks which ones are closed, and frees their slots.
pub const DETACHED_BATCH: usize = 512;

/// The real Unix socket pair behind the server's socket of a new TCP connection.
pub(super) struct ServerSocketPair {
    /// The side that the server gets from `accept`.
    pub program_side: UnixStream,
    /// The side that becomes the wire's endpoint.
    pub wire_side: UnixStream,
    /// The inode of `program_side`, by which the shim finds the socket's slot.
    pub inode: u64,
}

impl ServerSocketPair {
    /// Creates the pair, with one unread byte on the wire's side. That byte makes closing the wire's side look like a
    /// connection reset to the program.
    pub fn new() -> io::Result<Self> {
        let (mut program_side, wire_side) = UnixStream::pair()?;
        buffers::set_real_send_buffer(&program_side, usize::MAX)?;
        // An endpoint always has one unread byte, so that dropping it gives the program an error.
        program_side.write_all(&[0])?;
        sockets::start_peeking_at_second_byte(&wire_side)?;
        let inode = rustix::fs::fstat(&program_side)?.st_ino;
        Ok(Self { program_side, wire_side, inode })
    }
}

impl Wire {
    /// Handles a connection request from the socket in slot `client` that reached its destination machine. Queues a new
    /// socket at the listener, or refuses the request if nothing listens. If the listener's queue is full, the client
    /// retransmits the request later.
    pub(super) fn handle_syn(&mut self, client: u32, sent_ns: u64, memory: &mut Memory) -> io::Result<()> {
        let now_ns = memory.kernel().schedule.now_ns;
        let Socket { host: client_host, local: from, peer: to, .. } = memory.net().sockets[client as usize];
        if self.is_dns_over_tcp(to) {
            return self.accept_dns_session(client, memory);
        }

        let net = memory.net();
        let host = net.sockets[client as usize].other_host().unwrap_or(0);
        let pick_listener = |count| self.random.link(client_host, host).below(count);
        let Some(listener) = net.receiver(host, Protocol::Stream, from, to, pick_listener) else {
            self.send_packet(client, now_ns, Packet::Refusal, memory);
            return Ok(());
        };
        let listener_socket = net.sockets[listener as usize];
        // The SYN got here, so a full queue makes `connect` time out instead of failing with `EHOSTUNREACH`.
        let is_unreachable = false;
        if listener_socket.queued > listener_socket.backlog {
            self.retransmit_later(client, sent_ns, Packet::Syn, is_unreachable, memory);
            return Ok(());
        }

        let ServerSocketPair { program_side, wire_side, inode } = ServerSocketPair::new()?;
        let Some(server) = net.add_connected(listener, inode, to, from) else {
            return Err(cluster::table_full_error(Table::Sockets as u64));
        };
        let Some(listener_endpoint) = self.endpoint(listener) else { return Ok(()) };
        if sockets::send_descriptor(listener_endpoint.socket.real(), server, &program_side).is_err() {
            // The backlog allows more connections than fit into the real socket's buffer.
            net.remove(server);
            self.retransmit_later(client, sent_ns, Packet::Syn, is_unreachable, memory);
            return Ok(());
        }
        net.sockets[listener as usize].queued += 1;
        self.wake(&listener_socket);
        self.pair_sockets(client, server, wire_side, memory)
    }

    /// Makes a client's socket and a new server socket each other's peer, and sends the SYN-ACK. `server_stream`
    /// becomes the wire's side of the server's socket.
    pub(super) fn pair_sockets(
        &mut self,
        client: u32,
        server: u32,
        server_stream: UnixStream,
        memory: &mut Memory,
    ) -> io::Result<()> {
        self.add_endpoint(server, server_stream, Some(client), memory)?;
        if let Some(endpoint) = self.endpoint(client) {
            endpoint.peer = Some(server);
            endpoint.retransmit_timeout_ns = 0;
        }
        let now_ns = memory.kernel().schedule.now_ns;
        self.send_packet(server, now_ns, Packet::SynAck, memory);
        Ok(())
    }

    /// Marks the socket in slot `client` as connected, and makes it writable, because its SYN-ACK arrived.
    pub(super) fn complete_connect(&mut self, client: u32, memory: &mut Memory) -> io::Result<()> {
        let Some(endpoint) = &mut self.endpoints[client as usize] else { return Ok(()) };
        // The shim filled the real buffer, so that the socket was not writable while it was connecting.
        endpoint.peeked_bytes = FILL_BYTES;
        endpoint.discard_peeked(&mut self.scratch);
        sockets::start_peeking_at_second_byte(endpoint.socket.real())?;
        let socket = &mut memory.net().sockets[client as usize];
        socket.state = State::Connected;
        self.wake(socket);
        Ok(())
    }

    /// Ends the new connection of the socket in slot `server` if the client closed its socket before the SYN-ACK
    /// arrived.
    pub(super) fn close_if_client_left(&mut self, server: u32, memory: &mut Memory) {
        let Some(client) = self.endpoint(server).and_then(|endpoint| endpoint.peer) else { return };
        if !self.endpoint(client).is_some_and(|endpoint| endpoint.is_closed) {
            return;
        }
        let now_ns = memory.kernel().schedule.now_ns;
        let socket = memory.net().sockets[client as usize];
        if socket.other_host() == Some(socket.host) && !socket.resets_at_end() {
            // Within one machine, Linux completes the handshake before `connect` returns, so this is an orderly close.
            self.send_packet(client, now_ns, Packet::Fin, memory);
        } else {
            self.record_packet(&socket, Timing::immediate(now_ns), MessageEnd::Reset, 0, &[]);
            self.abort(server, libc::ECONNRESET, memory);
        }
    }

    /// Finds the sockets that programs shut down or closed since the last call, and sends a FIN or a reset for each one
    /// that is connected.
    pub(super) fn handle_hangups(&mut self, memory: &mut Memory) {
        for (slot, events) in self.hangups.take() {
            self.handle_hangup(slot as u32, events, memory);
        }
    }

    /// Handles the epoll events of a socket that its program shut down or closed. `HUP` means that the socket is
    /// closed. `ERR` means that it still had unread data, so TCP sends a reset instead of a FIN.
    fn handle_hangup(&mut self, slot: u32, events: EventFlags, memory: &mut Memory) {
        let now_ns = memory.kernel().schedule.now_ns;
        let socket = memory.net().sockets[slot as usize];
        let Some(endpoint) = self.endpoint(slot) else { return };
        endpoint.is_closed |= events.contains(EventFlags::HUP);
        let was_shut_down = std::mem::replace(&mut endpoint.is_shut_down, true);
        let is_closed = endpoint.is_closed;
        let peer = endpoint.peer;

        // A socket that is still connecting sends nothing yet. `close_if_client_left` deals with it.
        if !was_shut_down
            && socket.state != State::Connecting
            && let Some(peer) = peer
        {
            let closes_first = self.endpoint(peer).is_some_and(|peer| !peer.is_shut_down);
            let is_reset = events.contains(EventFlags::ERR) || (is_closed && socket.resets_at_end());
            if closes_first && !is_reset {
                // The side that closes first enters TIME_WAIT.
                memory.net().keep_port(slot, now_ns);
            }
            self.send_packet(slot, now_ns, if is_reset { Packet::Reset } else { Packet::Fin }, memory);
        }

        if is_closed {
            // A thread may be blocked on a descriptor that another thread closed.
            self.sockets_to_wake.push(socket.inode);
            // The peer may have data that was waiting for room in this socket.
            if let Some(peer) = peer {
                self.deliveries.insert((now_ns, peer));
            }
            self.remove_if_finished(slot, memory);
        }
    }

    /// Aborts the TCP connection of the socket in `slot`, whose program gets the errno `error`. This affects only that
    /// end: the peer finds out when it next sends something.
    pub(super) fn abort(&mut self, slot: u32, error: i32, memory: &mut Memory) {
        let Some(endpoint) = self.endpoints.get_mut(slot as usize).and_then(Option::take) else { return };
        if let Some(peer) = endpoint.peer.and_then(|peer| self.endpoint(peer)) {
            peer.orphan();
        }

        let net = memory.net();
        if endpoint.is_closed {
            net.remove(slot);
        } else {
            net.release_port(slot);
            let socket = &mut net.sockets[slot as usize];
            if socket.state == State::Connecting {
                socket.state = State::Refused;
                socket.error = error;
            } else {
                socket.state = State::Broken;
                // A reset after the peer's FIN is reported as `EPIPE`.
                socket.error = if socket.is_at_end && error == libc::ECONNRESET { libc::EPIPE } else { error };
            }
            self.wake(socket);
            self.detached.push(slot);
        }

        if let Some(peer) = endpoint.peer {
            self.remove_if_finished(peer, memory);
        }
    }

    /// Aborts both ends of all TCP connections between the pairs of machines that were passed to [`Wire::reset`].
    pub(super) fn apply_pending_resets(&mut self, memory: &mut Memory) {
        for (one, other) in std::mem::take(&mut self.pending_resets) {
            for slot in 0..self.endpoints.len() as u32 {
                let socket = memory.net().sockets[slot as usize];
                if socket.is_between(one, other) {
                    let now_ns = memory.kernel().schedule.now_ns;
                    self.record_packet(&socket, Timing::immediate(now_ns), MessageEnd::Reset, 0, &[]);
                    self.abort(slot, libc::ECONNRESET, memory);
                }
            }
        }
    }

    /// Frees the socket in `slot` and its peer, if any, once both are closed and have no packets left in flight.
    pub(super) fn remove_if_finished(&mut self, slot: u32, memory: &mut Memory) {
        let Some(endpoint) = self.endpoint(slot).filter(|endpoint| endpoint.is_finished()) else { return };
        let peer = endpoint.peer;
        if peer.and_then(|peer| self.endpoint(peer)).is_some_and(|peer| !peer.is_finished()) {
            return;
        }
        for slot in [Some(slot), peer].into_iter().flatten() {
            if self.endpoints[slot as usize].take().is_some() {
                memory.net().remove(slot);
            }
        }
    }

    /// Frees the slots of sockets whose connection was aborted and that their programs have since closed. The wire no
    /// longer holds the other side of those sockets, so it is not told about the close. This looks them up in `/proc`
    /// instead, once [`DETACHED_BATCH`] more of them have piled up.
    pub(super) fn remove_closed_detached_sockets(&mut self, memory: &mut Memory) {
        if self.detached.len() < self.detached_limit {
            return;
        }
        let open_inodes = open_unix_socket_inodes();
        let net = memory.net();
        self.detached.retain(|slot| {
            let socket = net.sockets[*slot as usize];
            // The slot may have been freed or reused, or the socket may have connected again.
            if !matches!(socket.state, State::Broken | State::Refused) {
                return false;
            }
            let is_open = open_inodes.contains(&socket.inode);
            if !is_open {
                net.remove(*slot);
            }
            is_open
        });
        self.detached_limit = self.detached.len() + DETACHED_BATCH;
    }

    /// Removes all sockets of a machine that lost power, along with their TCP packets in flight. Their peers get
    /// neither a FIN nor a reset.
    pub fn lose(&mut self, host: u32, memory: &mut Memory) {
        memory.net().forget_kept(host);
        self.needs_silence_check = true;
        for slot in 0..self.endpoints.len() as u32 {
            if self.endpoints[slot as usize].is_none() || memory.net().sockets[slot as usize].host != host {
                continue;
            }
            let peer = self.endpoints[slot as usize].take().and_then(|endpoint| endpoint.peer);
            if let Some(peer) = peer.and_then(|peer| self.endpoint(peer)) {
                peer.orphan();
            }
            memory.net().remove(slot);
        }
    }
}

/// Returns the inodes of all real Unix sockets that are open in the run's network namespace.
fn open_unix_socket_inodes() -> BTreeSet<u64> {
    const INODE_COLUMN: usize = 6;
    let table = fs::read_to_string("/proc/self/net/unix").unwrap_or_default();
    table.lines().filter_map(|line| line.split_whitespace().nth(INODE_COLUMN)?.parse().ok()).collect()
}
