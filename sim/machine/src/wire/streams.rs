//! TCP: how bytes travel, and when they are sent again.

use std::{
    collections::VecDeque,
    io::{self, Read as _, Write as _},
    net::Shutdown,
    os::unix::net::UnixStream,
};

use events::MessageEnd;

use super::{
    TOGETHER_NS, Wire, sockets,
    timeouts::{self, AGAIN_NS, CONNECT_AGAIN_NS},
};
use crate::{
    kernel::net::{FILL_BYTES, State},
    memory::Memory,
};

/// The longest wait before TCP sends again.
const AGAIN_NS_MAX: u64 = 120_000_000_000;

/// The bytes that TCP sends before an answer has come.
const WINDOW_BYTES: u64 = 14_480;

/// The most bytes that the wire keeps in the buffer of a sender, and the most writes to which they belong.
const KEPT_BYTES: usize = 16_384;
const KEPT_WRITES: u64 = 16;

/// Something on its way to the other end.
#[derive(Debug)]
pub enum Parcel {
    /// A request for a connection.
    Connect,
    /// The answer to such a request.
    Welcome,
    /// The other answer.
    Refuse,
    /// Bytes that still lie in the buffer of the sender: their number, and that of the writes.
    Bytes([u64; 2]),
    /// Bytes that never were in the buffer of the sender.
    Letter(Vec<u8>),
    /// Bytes that the receiver had no space for.
    Rest(Vec<u8>),
    /// Bytes that have arrived, but whose answer has not.
    Repeated,
    /// No more bytes follow.
    End,
    /// The connection is broken.
    Reset,
}

impl Parcel {
    /// The number of bytes that a program sent.
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Bytes([bytes, _]) => *bytes,
            Self::Letter(bytes) => bytes.len() as u64,
            _ => 0,
        }
    }
}

/// The wire's end of a socket.
///
/// It always keeps a byte that it has already delivered. The real kernel then tells the program
/// about an error when the wire closes its end, as after a reset. It keeps more at other times, because
/// taking several messages out of the buffer at once is faster.
pub struct End {
    pub stream: sockets::Stream,
    /// The slot at the other end of the connection.
    pub other: Option<u32>,
    /// Parcels that are on their way from here, each with the times when it left and when it arrives.
    pub parcels: VecDeque<([u64; 2], Parcel)>,
    last_ns: u64,
    /// The next wait before the parcel is sent again, and the time of the first failure.
    pub again_ns: u64,
    failing_since_ns: u64,
    /// The bytes that arrived while no answer could come back.
    unanswered: u64,
    /// The last time at which something came from the other host.
    pub heard_ns: u64,
    /// The keepalive probes since then, and the time of the next one, or zero.
    pub probes: u32,
    pub probe_ns: u64,
    /// Whether the other host gave no answers at the last change of the network.
    pub is_silent: bool,
    /// Whether a firewall on the way has forgotten the connection.
    pub is_forgotten: bool,
    /// The bytes that were delivered, but are still in the buffer, and the writes to which they belong.
    pub kept: usize,
    kept_writes: u64,
    /// The bytes of parcels that the wire has taken out of the buffer early, and the number of those behind them.
    pub early: VecDeque<u8>,
    pub unread: usize,
    /// Whether the program has said that no more bytes follow.
    pub has_ended: bool,
    /// Whether no program has the socket any more.
    pub is_closed: bool,
    /// Whether the other host knows the connection no longer, as after a power loss.
    pub is_orphan: bool,
}

impl End {
    /// Something has come from the other host.
    pub fn hear(&mut self, now_ns: u64) {
        (self.heard_ns, self.probes) = (now_ns, 0);
    }

    /// Whether parcels are on their way from here, and nothing holds them up.
    fn is_sending(&self) -> bool {
        self.again_ns == 0 && self.parcels.front().is_some_and(|(_, parcel)| !matches!(parcel, Parcel::Rest(_)))
    }

    /// Copies the next bytes that the program has sent. Returns their number.
    fn next_bytes(&mut self, bytes: &mut [u8]) -> usize {
        if let Ok(read @ 1..) = self.early.read(bytes) {
            return read;
        }
        let read = sockets::peek(self.stream.real(), bytes);
        (self.kept, self.unread) = (self.kept + read, self.unread.saturating_sub(read));
        read
    }

    /// Takes the bytes out of the buffer that were delivered, all but one.
    pub fn take_kept(&mut self, scratch: &mut [u8]) {
        while self.kept > 1 {
            let most = (self.kept - 1).min(scratch.len());
            match self.stream.real().read(&mut scratch[..most]) {
                Ok(0) | Err(_) => break,
                Ok(read) => self.kept -= read,
            }
        }
        self.kept_writes = 0;
    }
}

/// Whether the next parcel of a socket can travel.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    GoesOn,
    Waits,
}

impl Wire {
    /// From now on, a write to a closed socket does not overtake the last bytes of that socket with its reset.
    pub fn order_resets(&mut self) {
        self.orders_resets = true;
    }

    pub(super) fn add(
        &mut self,
        slot: u32,
        stream: UnixStream,
        other: Option<u32>,
        memory: &mut Memory,
    ) -> io::Result<()> {
        stream.set_nonblocking(true)?;
        self.epoll.watch(&stream, u64::from(slot))?;
        let end = End {
            stream: sockets::Stream::new(stream, slot, &self.used),
            other,
            parcels: VecDeque::new(),
            last_ns: 0,
            again_ns: 0,
            failing_since_ns: 0,
            unanswered: 0,
            heard_ns: 0,
            probes: 0,
            probe_ns: 0,
            is_silent: false,
            is_forgotten: false,
            kept: 1,
            kept_writes: 0,
            early: VecDeque::new(),
            unread: 0,
            has_ended: false,
            is_closed: false,
            is_orphan: false,
        };
        if self.ends.len() <= slot as usize {
            self.ends.resize_with(slot as usize + 1, || None);
        }
        self.ends[slot as usize] = Some(Box::new(end));
        self.size_buffer(slot, memory)
    }

    /// Sends something on its way.
    pub(super) fn post(&mut self, slot: u32, at_ns: u64, parcel: Parcel, memory: &mut Memory) {
        let socket = &memory.net().sockets[slot as usize];
        let to = socket.other_host().unwrap_or(socket.host);
        let due_ns = self.links.get(socket.host, to).arrival_ns(at_ns, parcel.bytes(), &mut self.random);
        let Some(end) = self.ends.get_mut(slot as usize).and_then(Option::as_deref_mut) else { return };
        let due_ns = due_ns.max(end.last_ns);
        end.last_ns = due_ns;
        // TCP sends more before it repeats something for the first time.
        let repeats_later = |([_, again_ns], last): &([u64; 2], Parcel)| {
            matches!(last, Parcel::Repeated) && end.again_ns == 0 && due_ns < *again_ns
        };
        let place = end.parcels.len() - usize::from(end.parcels.back().is_some_and(repeats_later));
        if place == 0 {
            self.due.insert((due_ns, slot));
        }
        end.parcels.insert(place, ([at_ns, due_ns], parcel));
    }

    /// Delivers what is due from this socket.
    pub(super) fn advance(&mut self, slot: u32, memory: &mut Memory) -> io::Result<()> {
        let now_ns = memory.kernel().schedule.now_ns;
        loop {
            let Some(end) = self.end(slot) else { return Ok(()) };
            let Some((times, _)) = end.parcels.front() else { break };
            let due_ns = times[1];
            if due_ns > now_ns + TOGETHER_NS {
                self.due.insert((due_ns, slot));
                return Ok(());
            }
            let Some((times, parcel)) = end.parcels.pop_front() else { break };
            if self.carry(slot, times, parcel, memory)? == Next::Waits {
                return Ok(());
            }
        }
        self.forget_if_done(slot, memory);
        Ok(())
    }

    /// Carries a parcel to its end.
    fn carry(&mut self, slot: u32, times: [u64; 2], parcel: Parcel, memory: &mut Memory) -> io::Result<Next> {
        let now_ns = memory.kernel().schedule.now_ns;
        let socket = &memory.net().sockets[slot as usize];
        let to = socket.other_host().filter(|to| *to < self.hosts && !self.down.contains(to));
        let connects = matches!(parcel, Parcel::Connect);
        if connects && to != Some(socket.host) && self.end(slot).is_some_and(|end| end.is_closed) {
            // The client does not complete the handshake, so the server never sees the request.
            return Ok(Next::GoesOn);
        }
        if !matches!(parcel, Parcel::Refuse) && self.is_lost(slot, to, &parcel, socket.host, now_ns) {
            let socket = *socket;
            self.write_down(&socket, times, MessageEnd::Dropped, parcel.bytes(), &[]);
            if matches!(parcel, Parcel::Reset) {
                return Ok(Next::GoesOn);
            }
            self.send_again(slot, times[0], parcel, to.is_none(), memory);
            return Ok(Next::Waits);
        }
        let parcel = self.first_piece(slot, [socket.host, to.unwrap_or(socket.host)], times, parcel);
        let Some(end) = self.end(slot) else { return Ok(Next::Waits) };
        let (other, is_orphan) = (end.other, end.is_orphan);
        match parcel {
            Parcel::Connect => return self.connect(slot, times[0], memory).map(|()| Next::GoesOn),
            Parcel::Refuse => {
                self.break_off(slot, libc::ECONNREFUSED, memory);
                return Ok(Next::Waits);
            }
            _ if is_orphan && !connects => {
                // The other host knows nothing of this connection.
                self.break_off(slot, libc::ECONNRESET, memory);
                return Ok(Next::Waits);
            }
            Parcel::Welcome => {
                self.welcome(other, memory)?;
                self.end_if_abandoned(slot, memory);
            }
            Parcel::Bytes(count) => return self.carry_bytes(slot, times, count, memory),
            Parcel::Letter(bytes) => {
                let mailed = &mut memory.net().sockets[slot as usize].mailed;
                *mailed = mailed.saturating_sub(bytes.len() as u32);
                return Ok(self.deliver(slot, times, &bytes, memory));
            }
            Parcel::Rest(bytes) => return Ok(self.deliver(slot, times, &bytes, memory)),
            Parcel::Repeated => {}
            Parcel::End => {
                let Some(target) = other.and_then(|other| self.end(other)) else { return Ok(Next::GoesOn) };
                target.hear(now_ns);
                let _ = target.stream.real().shutdown(Shutdown::Write);
                let target = &mut memory.net().sockets[other.unwrap_or(0) as usize];
                target.is_at_end = true;
                self.wake(target);
            }
            Parcel::Reset => {
                let socket = *socket;
                self.write_down(&socket, times, MessageEnd::Reset, 0, &[]);
                if let Some(other) = other {
                    self.break_off(other, libc::ECONNRESET, memory);
                }
            }
        }
        Ok(Next::GoesOn)
    }

    /// Whether something does not arrive now.
    fn is_lost(&mut self, slot: u32, to: Option<u32>, parcel: &Parcel, from: u32, now_ns: u64) -> bool {
        let Some(to) = to else { return true };
        let Some(end) = self.ends.get_mut(slot as usize).and_then(Option::as_deref_mut) else { return false };
        if end.is_forgotten || self.links.get(from, to).loses(&mut self.random) {
            return true;
        }
        match parcel {
            _ if !self.links.get(to, from).cut => {
                end.unanswered = 0;
                end.hear(now_ns);
                if !matches!(parcel, Parcel::Connect) {
                    end.again_ns = 0;
                }
            }
            Parcel::Bytes(_) | Parcel::Letter(_) if end.unanswered < WINDOW_BYTES => {
                if end.unanswered == 0 {
                    let again_ns = now_ns + AGAIN_NS;
                    self.due.insert((again_ns, slot));
                    end.parcels.push_back(([now_ns, again_ns], Parcel::Repeated));
                }
                end.unanswered += parcel.bytes();
            }
            Parcel::Reset => {}
            _ => return true,
        }
        false
    }

    /// Reads bytes that wait in the buffer of the sender, and delivers them.
    fn carry_bytes(&mut self, slot: u32, times: [u64; 2], parcel: [u64; 2], memory: &mut Memory) -> io::Result<Next> {
        let [count, mut writes] = parcel;
        let mut left = count as usize;
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut next = Next::GoesOn;
        while let Some(end) = self.end(slot).filter(|_| left > 0 && next == Next::GoesOn) {
            let read = end.next_bytes(&mut buffer[..left.min(FILL_BYTES)]);
            if read == 0 {
                break;
            }
            end.kept_writes += std::mem::take(&mut writes);
            left -= read;
            next = self.deliver(slot, times, &buffer[..read], memory);
            let sender = &memory.net().sockets[slot as usize];
            let is_due = |end: &&mut End| end.kept > KEPT_BYTES || end.kept_writes >= KEPT_WRITES || sender.wants_space;
            if let Some(end) = self.end(slot).filter(is_due) {
                end.take_kept(&mut buffer);
                // A program may wait for space in the buffer.
                self.wake(sender);
            }
        }
        self.buffer = buffer;
        if let Some(end) = self.end(slot).filter(|_| left > 0 && next == Next::Waits) {
            end.parcels.insert(1, (times, Parcel::Bytes([left as u64, 0])));
        }
        Ok(next)
    }

    /// Writes bytes to the other end.
    fn deliver(&mut self, slot: u32, times: [u64; 2], bytes: &[u8], memory: &mut Memory) -> Next {
        let (other, orders_resets) = (self.end(slot).and_then(|end| end.other), self.orders_resets);
        let Some((other, target)) = other.and_then(|other| Some((other, self.end(other)?))) else {
            self.break_off(slot, libc::ECONNRESET, memory);
            return Next::Waits;
        };
        let (mut at, mut resets) = (0, false);
        while at < bytes.len() {
            match target.stream.real().write(&bytes[at..]) {
                Ok(written) => at += written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // The program wants to read no more, but has the socket.
                Err(_) if !target.is_closed => at = bytes.len(),
                Err(_) if orders_resets && target.is_sending() => {
                    (at, resets) = (bytes.len(), !matches!(target.parcels.back(), Some((_, Parcel::Reset))));
                }
                Err(_) => {
                    self.break_off(slot, libc::ECONNRESET, memory);
                    return Next::Waits;
                }
            }
        }
        let now_ns = memory.kernel().schedule.now_ns;
        target.hear(now_ns);
        if resets {
            self.post(other, now_ns, Parcel::Reset, memory);
        }
        self.bytes += at as u64;
        let receiver = &mut memory.net().sockets[other as usize];
        self.wake(receiver);
        receiver.is_full = at < bytes.len();
        let socket = &mut memory.net().sockets[slot as usize];
        socket.unsent = socket.unsent.saturating_sub(at as u32);
        // Bytes that have waited behind lost ones, or for room, arrive later than planned.
        self.write_down(socket, [times[0], times[1].max(now_ns)], MessageEnd::Delivered, at as u64, &bytes[..at]);
        if at < bytes.len() {
            if let Some(end) = self.end(slot) {
                end.parcels.push_front(([times[0], 0], Parcel::Rest(bytes[at..].to_vec())));
            }
            return Next::Waits;
        }
        Next::GoesOn
    }

    /// A parcel was lost. TCP sends it again, less and less often.
    pub(super) fn send_again(
        &mut self,
        slot: u32,
        sent_ns: u64,
        parcel: Parcel,
        is_missing: bool,
        memory: &mut Memory,
    ) {
        let now_ns = memory.kernel().schedule.now_ns;
        let connects = matches!(parcel, Parcel::Connect);
        let socket = &memory.net().sockets[slot as usize];
        let (first_ns, give_up_ns) = match connects {
            true => (CONNECT_AGAIN_NS, timeouts::of_connect_ns(socket, is_missing)),
            false => (AGAIN_NS, timeouts::of_data_ns(socket)),
        };
        let Some(end) = self.end(slot) else { return };
        if end.again_ns == 0 {
            let since_ns = if matches!(parcel, Parcel::Repeated) { sent_ns } else { now_ns };
            (end.again_ns, end.failing_since_ns) = (first_ns, since_ns);
        }
        // An end that is due within this time happens now.
        if now_ns + TOGETHER_NS - end.failing_since_ns >= give_up_ns {
            let error = if connects && is_missing { libc::EHOSTUNREACH } else { libc::ETIMEDOUT };
            self.break_off(slot, error, memory);
            return;
        }
        let due_ns = now_ns + end.again_ns.min(end.failing_since_ns + give_up_ns - now_ns);
        end.again_ns = (end.again_ns * 2).min(AGAIN_NS_MAX);
        end.parcels.push_front(([sent_ns, due_ns], parcel));
        self.due.insert((due_ns, slot));
    }

    /// A connection is there: the program can send.
    fn welcome(&mut self, other: Option<u32>, memory: &mut Memory) -> io::Result<()> {
        let Some((other, end)) = other.and_then(|other| Some((other, self.ends[other as usize].as_mut()?))) else {
            return Ok(());
        };
        // The bytes that filled the buffer.
        end.kept = FILL_BYTES;
        end.take_kept(&mut self.buffer);
        sockets::peek_behind_first(end.stream.real())?;
        let socket = &mut memory.net().sockets[other as usize];
        socket.state = State::Connected;
        self.wake(socket);
        Ok(())
    }
}
