//! DNS over TCP. A resolver connects to the name server if a response was too long for a datagram.
//!
//! The server's socket is like any other accepted socket, except that the wire also holds the program's side of it.
//! These connections therefore open and close by the ordinary TCP rules.

use std::{
    io::{self, Read as _},
    os::unix::net::UnixStream,
};

use super::{
    Wire,
    connections::ServerSocketPair,
    endpoint::Packet,
    name_server::{self, Transport},
};
use crate::{
    cluster,
    kernel::{
        full::Table,
        net::{Protocol, State, address::Address},
    },
    memory::Memory,
};

/// The name server's end of a TCP connection from a resolver.
pub struct DnsSession {
    /// The side of the server's socket that a program would hold. The queries arrive here.
    stream: UnixStream,
    /// The slot of the server's socket.
    slot: u32,
    /// The bytes that were read from `stream`, but don't form a complete query yet.
    received: Vec<u8>,
}

impl Wire {
    /// Whether a TCP connection to `address` goes to the name server.
    pub(super) fn is_dns_over_tcp(&self, address: Address) -> bool {
        address == name_server::ADDRESS && self.name_server.is_some()
    }

    /// Accepts the TCP connection from the socket in slot `client` on behalf of the name server.
    pub(super) fn accept_dns_session(&mut self, client: u32, memory: &mut Memory) -> io::Result<()> {
        let ServerSocketPair { program_side, wire_side, inode } = ServerSocketPair::new()?;
        program_side.set_nonblocking(true)?;
        let net = memory.net();
        let client_socket = net.sockets[client as usize];
        let Some(server) = net.add(client_socket.host, inode, Protocol::Stream) else {
            return Err(cluster::table_full_error(Table::Sockets as u64));
        };
        let server_socket = &mut net.sockets[server as usize];
        server_socket.state = State::Connected;
        server_socket.local = client_socket.peer;
        server_socket.peer = client_socket.local;
        self.dns_sessions.push(DnsSession { stream: program_side, slot: server, received: Vec::new() });
        self.pair_sockets(client, server, wire_side, memory)
    }

    /// Responds to the DNS queries that arrived over TCP, and closes the sessions that their resolvers ended. Returns
    /// whether it did either, in which case there may be new packets to deliver.
    pub(super) fn serve_dns_sessions(&mut self, memory: &mut Memory) -> bool {
        let now_ns = memory.kernel().schedule.now_ns;
        let mut sent_response = false;
        let mut closed_session = false;
        for mut session in std::mem::take(&mut self.dns_sessions) {
            let result = session.stream.read_to_end(&mut session.received);
            while let Some(query) = session.take_query() {
                let response = self.name_server.as_ref().and_then(|server| server.respond(&query, Transport::Tcp));
                if let Some(response) = response {
                    let message = [&(response.len() as u16).to_be_bytes()[..], &response].concat();
                    self.send_packet(session.slot, now_ns, Packet::Inline(message), memory);
                    sent_response = true;
                }
            }
            match result {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.dns_sessions.push(session),
                // The resolver closed or reset the connection. Dropping the session closes the server's socket.
                _ => closed_session = true,
            }
        }
        if closed_session {
            self.handle_hangups(memory);
        }
        sent_response || closed_session
    }
}

impl DnsSession {
    /// Removes and returns the next query, if all of it has arrived. Over TCP, each one is prefixed with its length.
    fn take_query(&mut self) -> Option<Vec<u8>> {
        let (length, rest) = self.received.split_first_chunk()?;
        let query = rest.get(..u16::from_be_bytes(*length).into())?.to_vec();
        self.received.drain(..size_of::<u16>() + query.len());
        Some(query)
    }
}
