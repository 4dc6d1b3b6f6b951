//! TCP: sends packets, and delivers them in order when they are due.
//!
//! Each endpoint has a queue of packets in flight, and `Wire::deliveries` says when to look at it next. A packet that
//! is lost, or that finds the receiver's buffer full, goes back to the front of the queue and holds up the rest.

use std::{
    io::{self, Write as _},
    net::Shutdown,
    os::unix::net::UnixStream,
};

use events::MessageEnd;
use rustix::net::{self, SendFlags};

use super::{
    COALESCE_NS, Wire,
    endpoint::{Endpoint, Packet, Timing},
    sockets::TrackedSocket,
};
use crate::{kernel::net::FILL_BYTES, memory::Memory};

/// The wire removes delivered data from the sender's real socket once it exceeds this size. Removing several writes at
/// once is faster than removing each one.
const PEEKED_BYTES_MAX: usize = 16_384;

/// The wire removes delivered data from the sender's real socket once this many writes have piled up, however small
/// they are.
const PEEKED_WRITES_MAX: u64 = 16;

/// The result of delivering a TCP packet: whether the packets queued behind it can follow right away.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Continue,
    /// The packet was lost, the receiver's buffer is full, or the connection is gone.
    Stop,
}

impl Wire {
    /// From now on, if a program writes to a closed peer, the resulting reset arrives after the data that the peer
    /// still has in flight. By default the reset is immediate, and that data is lost.
    ///
    /// The default drops the data because a real network can lose it too, and because existing plans must still replay.
    pub fn order_resets(&mut self) {
        self.orders_resets = true;
    }

    /// Registers `stream` as the wire's side of the socket in `slot`. `peer` is the other end of its TCP connection, if
    /// it is already connected.
    pub(super) fn add_endpoint(
        &mut self,
        slot: u32,
        stream: UnixStream,
        peer: Option<u32>,
        memory: &mut Memory,
    ) -> io::Result<()> {
        stream.set_nonblocking(true)?;
        self.hangups.watch(&stream, u64::from(slot))?;
        let endpoint = Endpoint::new(TrackedSocket::new(stream, slot, &self.touched_sockets), peer);
        if self.endpoints.len() <= slot as usize {
            self.endpoints.resize_with(slot as usize + 1, || None);
        }
        self.endpoints[slot as usize] = Some(Box::new(endpoint));
        self.apply_receive_buffer_size(slot, memory)
    }

    /// Queues a TCP packet that the socket in `slot` sent at `sent_ns`. The link to the peer determines when it
    /// arrives.
    pub(super) fn send_packet(&mut self, slot: u32, sent_ns: u64, packet: Packet, memory: &mut Memory) {
        let socket = &memory.net().sockets[slot as usize];
        let to = socket.other_host().unwrap_or(socket.host);
        let arrival_ns = self.links.get(socket.host, to).schedule_arrival(
            sent_ns,
            packet.data_bytes(),
            self.random.link(socket.host, to),
        );
        let Some(Some(endpoint)) = self.endpoints.get_mut(slot as usize) else { return };
        let arrival_ns = arrival_ns.max(endpoint.last_arrival_ns);
        endpoint.last_arrival_ns = arrival_ns;

        // TCP keeps sending new data until its first retransmission is due, so the packet may go ahead of that one.
        let precedes_duplicate = match endpoint.in_flight.back() {
            Some((duplicate, Packet::Duplicate)) => {
                endpoint.retransmit_timeout_ns == 0 && arrival_ns < duplicate.arrival_ns
            }
            _ => false,
        };
        let position = endpoint.in_flight.len() - usize::from(precedes_duplicate);
        if position == 0 {
            self.deliveries.insert((arrival_ns, slot));
        }
        endpoint.in_flight.insert(position, (Timing { sent_ns, arrival_ns }, packet));
    }

    /// Delivers the queued TCP packets of the socket in `slot`, until one is not due yet or cannot be delivered.
    pub(super) fn deliver_due_packets(&mut self, slot: u32, memory: &mut Memory) -> io::Result<()> {
        let now_ns = memory.kernel().schedule.now_ns;
        loop {
            let Some(endpoint) = self.endpoint(slot) else { return Ok(()) };
            let Some(&(Timing { arrival_ns, .. }, _)) = endpoint.in_flight.front() else { break };
            if arrival_ns > now_ns + COALESCE_NS {
                self.deliveries.insert((arrival_ns, slot));
                return Ok(());
            }
            let Some((timing, packet)) = endpoint.in_flight.pop_front() else { break };
            if self.transmit(slot, timing, packet, memory)? == Flow::Stop {
                return Ok(());
            }
        }
        self.remove_if_finished(slot, memory);
        Ok(())
    }

    /// Carries a due TCP packet from the socket in `slot` across its link. If the packet is lost, schedules a
    /// retransmission. Otherwise delivers it, or only its first piece if long writes are split. Returns whether the
    /// next queued packet can follow.
    fn transmit(&mut self, slot: u32, timing: Timing, packet: Packet, memory: &mut Memory) -> io::Result<Flow> {
        let now_ns = memory.kernel().schedule.now_ns;
        let socket = &memory.net().sockets[slot as usize];
        let from = socket.host;
        // This is `None` if no machine has the peer's address, or if that machine has no power.
        let to = socket.other_host().filter(|to| *to < self.hosts && !self.down.contains(to));

        let is_remote_syn = matches!(packet, Packet::Syn) && to != Some(from);
        if is_remote_syn && self.endpoint(slot).is_some_and(|endpoint| endpoint.is_closed) {
            // A closed client doesn't complete the handshake, so the server never sees the request.
            return Ok(Flow::Continue);
        }

        let gets_through = matches!(packet, Packet::Refusal) || self.cross_link(slot, from, to, &packet, now_ns);
        if !gets_through {
            self.record_packet(socket, timing, MessageEnd::Dropped, packet.data_bytes(), &[]);
            // TCP never retransmits a reset.
            if matches!(packet, Packet::Reset) {
                return Ok(Flow::Continue);
            }
            self.retransmit_later(slot, timing.sent_ns, packet, to.is_none(), memory);
            return Ok(Flow::Stop);
        }

        let packet = self.split_off_first_piece(slot, from, to.unwrap_or(from), timing, packet);
        self.deliver_packet(slot, timing, packet, memory)
    }

    /// Handles a TCP packet from the socket in `slot` that reached its destination machine: passes on its data, or
    /// opens, closes or resets the connection. Returns whether the next queued packet can follow.
    fn deliver_packet(&mut self, slot: u32, timing: Timing, packet: Packet, memory: &mut Memory) -> io::Result<Flow> {
        let Some(&mut Endpoint { peer, is_orphan, .. }) = self.endpoint(slot) else { return Ok(Flow::Stop) };
        match packet {
            Packet::Syn => self.handle_syn(slot, timing.sent_ns, memory)?,
            Packet::Refusal => {
                self.abort(slot, libc::ECONNREFUSED, memory);
                return Ok(Flow::Stop);
            }
            _ if is_orphan => {
                // The other machine doesn't know this connection, so it responds with a reset.
                self.abort(slot, libc::ECONNRESET, memory);
                return Ok(Flow::Stop);
            }
            Packet::SynAck => {
                if let Some(client) = peer {
                    self.complete_connect(client, memory)?;
                }
                self.close_if_client_left(slot, memory);
            }
            Packet::Buffered { bytes, writes } => return Ok(self.deliver_buffered(slot, timing, bytes, writes, memory)),
            Packet::Inline(data) => {
                let inline_bytes_in_flight = &mut memory.net().sockets[slot as usize].mailed;
                *inline_bytes_in_flight = inline_bytes_in_flight.saturating_sub(data.len() as u32);
                return Ok(self.write_to_peer(slot, timing, &data, memory));
            }
            Packet::Blocked(data) => return Ok(self.write_to_peer(slot, timing, &data, memory)),
            Packet::Duplicate => {}
            Packet::Fin => {
                if let Some(peer) = peer {
                    self.deliver_fin(peer, memory);
                }
            }
            Packet::Reset => {
                self.record_packet(&memory.net().sockets[slot as usize], timing, MessageEnd::Reset, 0, &[]);
                if let Some(peer) = peer {
                    self.abort(peer, libc::ECONNRESET, memory);
                }
            }
        }
        Ok(Flow::Continue)
    }

    /// Makes the socket in slot `receiver` report end of file once its program has read the remaining data.
    fn deliver_fin(&mut self, receiver: u32, memory: &mut Memory) {
        let Some(endpoint) = self.endpoint(receiver) else { return };
        endpoint.heard_from_peer(memory.kernel().schedule.now_ns);
        let _ = endpoint.socket.real().shutdown(Shutdown::Write);
        let socket = &mut memory.net().sockets[receiver as usize];
        socket.is_at_end = true;
        self.wake(socket);
    }

    /// Delivers a [`Packet::Buffered`]: copies `bytes` bytes from the send buffer of the socket in `slot` to its peer.
    /// `writes` is the number of system calls that sent them. If the peer's buffer fills up, the rest goes back into
    /// the queue, and this returns [`Flow::Stop`].
    fn deliver_buffered(&mut self, slot: u32, timing: Timing, bytes: u64, writes: u64, memory: &mut Memory) -> Flow {
        let mut remaining = bytes as usize;
        let mut uncounted_writes = writes;
        let mut scratch = std::mem::take(&mut self.scratch);
        let mut flow = Flow::Continue;
        while remaining > 0
            && flow == Flow::Continue
            && let Some(endpoint) = self.endpoint(slot)
        {
            let count = endpoint.read_sent_data(&mut scratch[..remaining.min(FILL_BYTES)]);
            if count == 0 {
                break;
            }
            endpoint.peeked_writes += std::mem::take(&mut uncounted_writes);
            remaining -= count;
            flow = self.write_to_peer(slot, timing, &scratch[..count], memory);

            let sender = &memory.net().sockets[slot as usize];
            if let Some(endpoint) = self.endpoint(slot)
                && (endpoint.peeked_bytes > PEEKED_BYTES_MAX
                    || endpoint.peeked_writes >= PEEKED_WRITES_MAX
                    || sender.wants_space)
            {
                endpoint.discard_peeked(&mut scratch);
                // The program may be waiting for room in its send buffer.
                self.wake(sender);
            }
        }
        self.scratch = scratch;

        if remaining > 0
            && flow == Flow::Stop
            && let Some(endpoint) = self.endpoint(slot)
        {
            // `write_to_peer` put the data that didn't fit at the front of the queue, so the rest comes second.
            endpoint.in_flight.insert(1, (timing, Packet::Buffered { bytes: remaining as u64, writes: 0 }));
        }
        flow
    }

    /// Writes TCP data from the socket in `slot` into its peer's receive buffer. Data that doesn't fit goes back to the
    /// front of the queue. If the peer is closed or gone, the connection is reset. Returns whether the next queued
    /// packet can follow.
    fn write_to_peer(&mut self, slot: u32, timing: Timing, data: &[u8], memory: &mut Memory) -> Flow {
        let orders_resets = self.orders_resets;
        let peer = self.endpoint(slot).and_then(|endpoint| endpoint.peer);
        let Some((peer, peer_endpoint)) = peer.and_then(|peer| Some((peer, self.endpoint(peer)?))) else {
            self.abort(slot, libc::ECONNRESET, memory);
            return Flow::Stop;
        };

        let urgent_index = (memory.net().sockets[slot as usize].urgent_position as usize).checked_sub(1);
        let mut written = 0;
        let mut queues_reset = false;
        while written < data.len() {
            let until_urgent = urgent_index.and_then(|index| index.checked_sub(written));
            match write_part(peer_endpoint.socket.real(), &data[written..], until_urgent) {
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // The peer shut down its receiving side but keeps the socket open, so the data is discarded.
                Err(_) if !peer_endpoint.is_closed => written = data.len(),
                // The peer is closed, but its last packets must arrive before the reset. One reset is enough.
                Err(_) if orders_resets && peer_endpoint.is_sending() => {
                    written = data.len();
                    queues_reset = !matches!(peer_endpoint.in_flight.back(), Some((_, Packet::Reset)));
                }
                Err(_) => {
                    self.abort(slot, libc::ECONNRESET, memory);
                    return Flow::Stop;
                }
            }
        }
        let now_ns = memory.kernel().schedule.now_ns;
        peer_endpoint.heard_from_peer(now_ns);
        if queues_reset {
            self.send_packet(peer, now_ns, Packet::Reset, memory);
        }

        let (delivered, blocked) = data.split_at(written);
        self.bytes += written as u64;
        let receiver = &mut memory.net().sockets[peer as usize];
        self.wake(receiver);
        receiver.is_full = !blocked.is_empty();
        let sender = &mut memory.net().sockets[slot as usize];
        sender.unsent = sender.unsent.saturating_sub(written as u32);
        sender.urgent_position = sender.urgent_position.saturating_sub(written as u32);
        // Data that waited behind a lost packet, or for room in the buffer, arrives later than scheduled.
        let actual = Timing { arrival_ns: timing.arrival_ns.max(now_ns), ..timing };
        self.record_packet(sender, actual, MessageEnd::Delivered, written as u64, delivered);

        if blocked.is_empty() {
            return Flow::Continue;
        }
        if let Some(endpoint) = self.endpoint(slot) {
            // The data is due as soon as the receiver has room, and the shim reports when that is.
            let overdue = Timing { arrival_ns: 0, ..timing };
            endpoint.in_flight.push_front((overdue, Packet::Blocked(blocked.to_vec())));
        }
        Flow::Stop
    }
}

/// Writes the start of `data` to a real socket, and returns its size. If an urgent byte follows after `until_urgent`
/// others, it is written on its own, with `MSG_OOB`.
fn write_part(mut socket: &UnixStream, data: &[u8], until_urgent: Option<usize>) -> io::Result<usize> {
    match until_urgent {
        Some(0) => Ok(net::send(socket, &data[..1], SendFlags::OOB | SendFlags::NOSIGNAL)?),
        Some(count) => socket.write(&data[..count.min(data.len())]),
        None => socket.write(data),
    }
}
