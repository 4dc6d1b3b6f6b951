//! The connections of the name server. Resolvers make one if a response is too long for a datagram.
//!
//! The server's socket is like any accepted one, but the harness holds the program's end, too. So these connections
//! begin and end by the ordinary rules.

use std::{
    io::{self, Read as _},
    os::unix::net::UnixStream,
};

use super::{
    Wire,
    connections::Pair,
    name_server::{self, Transport},
    streams::Parcel,
};
use crate::{
    cluster,
    kernel::{
        full::Table,
        net::{Protocol, State, address::Address},
        version::Fix,
    },
    memory::Memory,
};

/// A connection to the name server.
pub struct Session {
    /// The server's socket, and its slot.
    stream: UnixStream,
    slot: u32,
    /// The beginning of a query whose rest has not come yet.
    received: Vec<u8>,
}

impl Wire {
    /// Whether the name server takes the connections to this address.
    pub(super) fn is_name_server(&self, address: Address, memory: &mut Memory) -> bool {
        address == name_server::ADDRESS
            && self.name_server.is_some()
            && memory.kernel().schedule.has(Fix::LongDnsAnswers)
    }

    /// The name server accepts the connection of the socket `client`.
    pub(super) fn begin_session(&mut self, client: u32, memory: &mut Memory) -> io::Result<()> {
        let Pair { program, wire, inode } = Pair::new()?;
        program.set_nonblocking(true)?;
        let net = memory.net();
        let of_client = net.sockets[client as usize];
        let slot = net.add(of_client.host, inode, Protocol::Stream);
        let slot = slot.ok_or_else(|| cluster::reached(Table::Sockets as u64))?;
        let socket = &mut net.sockets[slot as usize];
        socket.state = State::Connected;
        (socket.local, socket.peer) = (of_client.peer, of_client.local);
        self.sessions.push(Session { stream: program, slot, received: Vec::new() });
        self.join(client, slot, wire, memory)
    }

    /// Answers the queries that have arrived, and closes the connections that have ended. Returns whether the wire has
    /// something new to carry.
    pub(super) fn serve_sessions(&mut self, memory: &mut Memory) -> bool {
        let now_ns = memory.kernel().schedule.now_ns;
        let mut has_answered = false;
        let mut has_closed = false;
        for mut session in std::mem::take(&mut self.sessions) {
            let read = session.stream.read_to_end(&mut session.received);
            while let Some(query) = session.next_query() {
                let response = self.name_server.as_ref().and_then(|server| server.answer(&query, Transport::Tcp));
                if let Some(response) = response {
                    let message = [&(response.len() as u16).to_be_bytes()[..], &response].concat();
                    self.post(session.slot, now_ns, Parcel::Letter(message), memory);
                    has_answered = true;
                }
            }
            match read {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.sessions.push(session),
                _ => has_closed = true,
            }
        }
        if has_closed {
            self.find_ends(memory);
        }
        has_answered || has_closed
    }
}

impl Session {
    /// Takes a query that has arrived completely. Each follows its length.
    fn next_query(&mut self) -> Option<Vec<u8>> {
        let (length, rest) = self.received.split_first_chunk()?;
        let query = rest.get(..u16::from_be_bytes(*length).into())?.to_vec();
        self.received.drain(..size_of::<u16>() + query.len());
        Some(query)
    }
}
