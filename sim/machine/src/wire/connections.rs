//! TCP: how connections begin and end.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Write as _},
    os::unix::net::UnixStream,
};

use events::MessageEnd;
use rustix::event::epoll::EventFlags;

use super::{
    Wire, buffers, sockets,
    streams::{End, Parcel},
};
use crate::{
    cluster,
    kernel::{
        full::Table,
        net::{Protocol, Socket, State},
    },
    memory::Memory,
};

/// The most sockets without a wire that programs may have left over when they closed them.
pub const UNSEEN_MAX: usize = 512;

/// The real sockets for the server's side of a new connection.
pub(super) struct Pair {
    pub program: UnixStream,
    pub wire: UnixStream,
    /// The inode of the program's end.
    pub inode: u64,
}

impl Pair {
    pub fn new() -> io::Result<Self> {
        let (mut program, wire) = UnixStream::pair()?;
        buffers::set_size(&program, usize::MAX)?;
        // The byte that the wire keeps.
        program.write_all(&[0])?;
        sockets::peek_behind_first(&wire)?;
        Ok(Self { inode: rustix::fs::fstat(&program)?.st_ino, program, wire })
    }
}

impl Wire {
    /// A request for a connection has arrived at a host.
    pub(super) fn connect(&mut self, slot: u32, sent_ns: u64, memory: &mut Memory) -> io::Result<()> {
        let now_ns = memory.kernel().schedule.now_ns;
        let Socket { local: from, peer: wanted, .. } = memory.net().sockets[slot as usize];
        if self.is_name_server(wanted, memory) {
            return self.begin_session(slot, memory);
        }
        let net = memory.net();
        let host = net.sockets[slot as usize].other_host().unwrap_or(0);
        let choose = |count| self.random.below(count);
        let Some(listener) = net.receiver(host, Protocol::Stream, from, wanted, choose) else {
            self.post(slot, now_ns, Parcel::Refuse, memory);
            return Ok(());
        };
        let socket = net.sockets[listener as usize];
        if socket.queued > socket.backlog {
            self.send_again(slot, sent_ns, Parcel::Connect, false, memory);
            return Ok(());
        }
        let Pair { program, wire, inode } = Pair::new()?;
        let new = net.add_connected(listener, inode, wanted, from);
        let new = new.ok_or_else(|| cluster::reached(Table::Sockets as u64))?;
        let Some(end) = self.end(listener) else { return Ok(()) };
        if sockets::send_descriptor(end.stream.real(), new, &program).is_err() {
            // The queue is longer than a real buffer.
            net.remove(new);
            self.send_again(slot, sent_ns, Parcel::Connect, false, memory);
            return Ok(());
        }
        net.sockets[listener as usize].queued += 1;
        self.wake(&socket);
        self.join(slot, new, wire, memory)
    }

    /// Connects a client's socket with the new one of its server, whose wire's end is `wire`.
    pub(super) fn join(&mut self, client: u32, server: u32, wire: UnixStream, memory: &mut Memory) -> io::Result<()> {
        self.add(server, wire, Some(client), memory)?;
        if let Some(end) = self.end(client) {
            (end.other, end.again_ns) = (Some(server), 0);
        }
        let now_ns = memory.kernel().schedule.now_ns;
        self.post(server, now_ns, Parcel::Welcome, memory);
        Ok(())
    }

    /// The answer of the server's end `slot` has arrived. Ends the connection if the client has closed its socket.
    pub(super) fn end_if_abandoned(&mut self, slot: u32, memory: &mut Memory) {
        let client = self.end(slot).and_then(|end| end.other);
        let Some(client) = client.filter(|client| self.end(*client).is_some_and(|end| end.is_closed)) else { return };
        let now_ns = memory.kernel().schedule.now_ns;
        let socket = memory.net().sockets[client as usize];
        if socket.other_host() == Some(socket.host) && !socket.resets_at_end() {
            // Within one host, Linux has made the connection before `connect` returns.
            self.post(client, now_ns, Parcel::End, memory);
        } else {
            self.write_down(&socket, [now_ns; 2], MessageEnd::Reset, 0, &[]);
            self.break_off(slot, libc::ECONNRESET, memory);
        }
    }

    /// Finds the sockets that programs closed.
    pub(super) fn find_ends(&mut self, memory: &mut Memory) {
        let now_ns = memory.kernel().schedule.now_ns;
        for (slot, events) in self.epoll.ended() {
            let slot = slot as u32;
            let socket = memory.net().sockets[slot as usize];
            let Some(end) = self.end(slot) else { continue };
            end.is_closed |= events.contains(EventFlags::HUP);
            let is_closed = end.is_closed;
            let other = end.other;
            // A socket that still connects sends nothing: see `end_if_abandoned`.
            if !std::mem::replace(&mut end.has_ended, true) && other.is_some() && socket.state != State::Connecting {
                let is_first = other.and_then(|other| self.end(other)).is_some_and(|other| !other.has_ended);
                let is_reset = events.contains(EventFlags::ERR) || is_closed && socket.resets_at_end();
                if is_first && !is_reset {
                    memory.net().keep_port(slot, now_ns);
                }
                self.post(slot, now_ns, if is_reset { Parcel::Reset } else { Parcel::End }, memory);
            }
            if is_closed {
                // A thread may wait for a descriptor that another one has closed.
                self.woken_sockets.push(socket.inode);
                // Bytes may have waited for space.
                other.into_iter().for_each(|other| _ = self.due.insert((now_ns, other)));
                self.forget_if_done(slot, memory);
            }
        }
    }

    /// Breaks a connection, as one end of it sees it.
    pub(super) fn break_off(&mut self, slot: u32, error: i32, memory: &mut Memory) {
        let Some(end) = self.ends.get_mut(slot as usize).and_then(Option::take) else { return };
        if let Some(other) = end.other.and_then(|other| self.end(other)) {
            (other.other, other.is_orphan) = (None, true);
        }
        let net = memory.net();
        if end.is_closed {
            net.remove(slot);
        } else {
            net.release_port(slot);
            let socket = &mut net.sockets[slot as usize];
            let (state, error) = match socket.state {
                State::Connecting => (State::Refused, error),
                // The other end had said that it sends no more.
                _ if socket.is_at_end && error == libc::ECONNRESET => (State::Broken, libc::EPIPE),
                _ => (State::Broken, error),
            };
            (socket.state, socket.error) = (state, error);
            let socket = *socket;
            self.wake(&socket);
            self.unseen.push(slot);
        }
        if let Some(other) = end.other {
            self.forget_if_done(other, memory);
        }
    }

    /// Breaks the connections for which a reset was asked.
    pub(super) fn reset_due(&mut self, memory: &mut Memory) {
        for (one, other) in std::mem::take(&mut self.resets) {
            for slot in 0..self.ends.len() as u32 {
                let socket = memory.net().sockets[slot as usize];
                if socket.is_between(one, other) {
                    let now_ns = memory.kernel().schedule.now_ns;
                    self.write_down(&socket, [now_ns; 2], MessageEnd::Reset, 0, &[]);
                    self.break_off(slot, libc::ECONNRESET, memory);
                }
            }
        }
    }

    /// Forgets a connection that both sides have closed.
    pub(super) fn forget_if_done(&mut self, slot: u32, memory: &mut Memory) {
        let is_done = |end: &End| end.is_closed && end.parcels.is_empty();
        let Some(end) = self.end(slot).filter(|end| is_done(end)) else { return };
        let other = end.other;
        if other.and_then(|other| self.end(other)).is_some_and(|other| !is_done(other)) {
            return;
        }
        for slot in [Some(slot), other].into_iter().flatten() {
            if self.ends[slot as usize].take().is_some() {
                memory.net().remove(slot);
            }
        }
    }

    /// Forgets the sockets without a wire that no program has any more.
    pub(super) fn forget_unseen(&mut self, memory: &mut Memory) {
        if self.unseen.len() < self.unseen_max {
            return;
        }
        let list = fs::read_to_string("/proc/self/net/unix").unwrap_or_default();
        let inodes: BTreeSet<u64> =
            list.lines().filter_map(|line| line.split_whitespace().nth(6)?.parse().ok()).collect();
        let net = memory.net();
        self.unseen.retain(|slot| {
            let socket = net.sockets[*slot as usize];
            let is_unseen = matches!(socket.state, State::Broken | State::Refused);
            if is_unseen && !inodes.contains(&socket.inode) {
                net.remove(*slot);
            }
            is_unseen && inodes.contains(&socket.inode)
        });
        self.unseen_max = self.unseen.len() + UNSEEN_MAX;
    }

    /// A host loses power: its connections vanish without a word.
    pub fn lose(&mut self, host: u32, memory: &mut Memory) {
        memory.net().forget_kept(host);
        self.has_changed = true;
        for slot in 0..self.ends.len() as u32 {
            if self.ends[slot as usize].is_none() || memory.net().sockets[slot as usize].host != host {
                continue;
            }
            let end = self.ends[slot as usize].take();
            if let Some(other) = end.and_then(|end| end.other).and_then(|other| self.end(other)) {
                (other.other, other.is_orphan) = (None, true);
            }
            memory.net().remove(slot);
        }
    }
}
