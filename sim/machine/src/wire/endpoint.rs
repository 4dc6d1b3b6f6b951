//! The wire's side of one socket: its real Unix socket, the TCP packets in flight from it, and its TCP timers.
//!
//! The wire doesn't read TCP data from the real socket, but peeks at it, and removes it later in batches. It always
//! leaves at least one byte behind, because closing a Unix socket that has unread data gives the other side an error.
//! Dropping an [`Endpoint`] therefore looks like a connection reset to the program.

use std::{collections::VecDeque, io::Read as _};

use super::sockets::{self, TrackedSocket};
use crate::kernel::net::envelope::Envelope;

/// A unit of TCP traffic that the wire carries to the other end of a connection. Unlike a real segment, a data packet
/// has no size limit: it holds one or more whole writes, unless the wire splits it.
#[derive(Debug)]
pub enum Packet {
    /// A client's request to connect.
    Syn,
    /// The server's acceptance of a [`Packet::Syn`].
    SynAck,
    /// The response to a [`Packet::Syn`] if nothing listens on the port. There is no server socket to send it from, so
    /// it waits in the client's own queue.
    Refusal,
    /// Data that is still in the sender's buffer: its size, and the number of writes that produced it.
    Buffered { bytes: u64, writes: u64 },
    /// Data that bypassed the sender's real socket: a small write that the shim passed through shared memory, or a
    /// response of the name server.
    Inline(Vec<u8>),
    /// Data that didn't fit into the receiver's buffer. It blocks the queue until the receiver reads.
    Blocked(Vec<u8>),
    /// The retransmission of data that was delivered, but whose acknowledgement was lost. It carries no data, but
    /// makes the sender time out if the acknowledgements stay blocked.
    Duplicate,
    /// The sender shut down or closed its socket, so no more data follows.
    Fin,
    /// The sender aborted the connection.
    Reset,
}

impl Packet {
    /// Returns the size of the new data that the packet carries over its link. This is zero for control packets, and
    /// for blocked data, which was counted when it was first sent.
    pub fn data_bytes(&self) -> u64 {
        match self {
            Self::Buffered { bytes, .. } => *bytes,
            Self::Inline(bytes) => bytes.len() as u64,
            _ => 0,
        }
    }
}

/// The simulated times at which a packet was first sent, and at which it is due to arrive.
#[derive(Clone, Copy)]
pub struct Timing {
    pub sent_ns: u64,
    pub arrival_ns: u64,
}

impl Timing {
    /// Returns the timing of a packet that is sent and arrives at `now_ns`, such as an injected reset.
    pub fn immediate(now_ns: u64) -> Self {
        Self { sent_ns: now_ns, arrival_ns: now_ns }
    }
}

/// The wire's side of a program's socket, with the sending state of its TCP connection. UDP and Netlink sockets have an
/// endpoint too, but use none of the TCP state.
pub struct Endpoint {
    /// The real Unix socket that is connected to the program's socket.
    pub socket: TrackedSocket,
    /// The slot of the socket at the other end of the TCP connection.
    pub peer: Option<u32>,
    /// The packets that this socket sent and that are not delivered yet, in order.
    pub in_flight: VecDeque<(Timing, Packet)>,
    /// The arrival time of the most recently sent packet. Later packets never arrive earlier, in spite of jitter.
    pub last_arrival_ns: u64,
    /// The wait before the next retransmission. It doubles with each loss, and is zero while nothing is being
    /// retransmitted.
    pub retransmit_timeout_ns: u64,
    /// The time of the first loss in the current series of retransmissions. The connection's timeout counts from here.
    pub failing_since_ns: u64,
    /// The number of bytes that were delivered while a cut link blocked their acknowledgements.
    pub unacked_bytes: u64,
    /// The last time that data or an acknowledgement came from the peer. The keepalive idle time counts from here.
    pub last_heard_ns: u64,
    /// The number of keepalive probes sent since `last_heard_ns`.
    pub unanswered_probes: u32,
    /// The time of the next keepalive probe, or zero if none is scheduled.
    pub next_probe_ns: u64,
    /// Whether, at the last check, a keepalive probe would have got a reset or no answer.
    pub is_silent: bool,
    /// Whether a simulated firewall forgot the connection, and so drops all of its packets.
    pub is_forgotten: bool,
    /// The number of bytes that the wire peeked at, but has not removed from the real socket yet.
    pub peeked_bytes: usize,
    /// The number of writes that `peeked_bytes` came from.
    pub peeked_writes: u64,
    /// Undelivered data that the wire moved out of the real socket to simulate a larger send buffer. It precedes the
    /// data that is still in the socket.
    pub spilled: VecDeque<u8>,
    /// The number of bytes that the program wrote to the real socket, and that the wire has not peeked at yet.
    pub unpeeked_bytes: usize,
    /// Whether the program shut down its sending side, or closed the socket.
    pub is_shut_down: bool,
    /// Whether all descriptors of the program's socket are closed.
    pub is_closed: bool,
    /// Whether the peer's machine dropped the connection, for example in a power loss. The next packet that reaches
    /// that machine causes a reset.
    pub is_orphan: bool,
    /// The start of a UDP datagram that `UDP_CORK` or `MSG_MORE` holds back.
    pub corked: Option<(Envelope, Vec<u8>)>,
}

impl Endpoint {
    pub fn new(socket: TrackedSocket, peer: Option<u32>) -> Self {
        Self {
            socket,
            peer,
            in_flight: VecDeque::new(),
            last_arrival_ns: 0,
            retransmit_timeout_ns: 0,
            failing_since_ns: 0,
            unacked_bytes: 0,
            last_heard_ns: 0,
            unanswered_probes: 0,
            next_probe_ns: 0,
            is_silent: false,
            is_forgotten: false,
            // The byte that always stays in the real socket.
            peeked_bytes: 1,
            peeked_writes: 0,
            spilled: VecDeque::new(),
            unpeeked_bytes: 0,
            is_shut_down: false,
            is_closed: false,
            is_orphan: false,
            corked: None,
        }
    }

    /// Records that data or an acknowledgement came from the peer, which restarts the keepalive timer.
    pub fn heard_from_peer(&mut self, now_ns: u64) {
        self.last_heard_ns = now_ns;
        self.unanswered_probes = 0;
    }

    /// Records that the peer's endpoint is gone, so that the next packet that reaches its machine causes a reset.
    pub fn orphan(&mut self) {
        self.peer = None;
        self.is_orphan = true;
    }

    /// Whether the next packet is waiting for room in the receiver's buffer.
    pub fn is_blocked(&self) -> bool {
        matches!(self.in_flight.front(), Some((_, Packet::Blocked(_))))
    }

    /// Whether packets are in flight, and neither a retransmission nor a full receiver holds them up.
    pub fn is_sending(&self) -> bool {
        self.retransmit_timeout_ns == 0 && !self.in_flight.is_empty() && !self.is_blocked()
    }

    /// Whether the program closed the socket, and none of its packets are left to deliver.
    pub fn is_finished(&self) -> bool {
        self.is_closed && self.in_flight.is_empty()
    }

    /// Copies the next undelivered data that the program sent into `buffer`, and advances past it. Returns its size.
    pub fn read_sent_data(&mut self, buffer: &mut [u8]) -> usize {
        if let Ok(count @ 1..) = self.spilled.read(buffer) {
            return count;
        }
        let count = sockets::peek(self.socket.real(), buffer);
        self.peeked_bytes += count;
        self.unpeeked_bytes = self.unpeeked_bytes.saturating_sub(count);
        count
    }

    /// Removes all but one of the already peeked bytes from the real socket, which makes room for the program to write.
    /// The last byte stays so that dropping the endpoint gives the program an error.
    pub fn discard_peeked(&mut self, scratch: &mut [u8]) {
        while self.peeked_bytes > 1 {
            let wanted = (self.peeked_bytes - 1).min(scratch.len());
            match self.socket.real().read(&mut scratch[..wanted]) {
                Ok(0) | Err(_) => break,
                Ok(count) => self.peeked_bytes -= count,
            }
        }
        self.peeked_writes = 0;
    }
}
