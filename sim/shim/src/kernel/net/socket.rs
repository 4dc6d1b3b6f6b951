//! The state of one socket in the model.

use super::address::{ANY, Address, covers, host_of};

/// The state of a socket.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The slot is free.
    Free = 0,
    /// It has no connection.
    Fresh,
    /// It accepts connections.
    Listening,
    /// It waits for the answer of the other host.
    Connecting,
    /// It has a connection.
    Connected,
    /// It got no connection, and the wire is gone.
    Refused,
    /// The connection was reset, and the wire is gone.
    Broken,
}

/// The protocol of a socket.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// TCP.
    Stream = 0,
    /// UDP.
    Datagram,
    /// Netlink: the program asks for its interfaces.
    Interfaces,
}

/// A socket.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Socket {
    /// The state.
    pub state: State,
    /// The protocol.
    pub protocol: Protocol,
    /// The host.
    pub host: u32,
    /// The inode of the real socket, by which the shim finds this entry.
    pub inode: u64,
    /// Its own address.
    pub local: Address,
    /// The address of the other end.
    pub peer: Address,
    /// The error that `SO_ERROR` or the next call returns.
    pub error: i32,
    /// Whether the program sees IPv6 addresses.
    pub is_v6: bool,
    /// Whether it has nothing to do with IPv4.
    pub only_v6: bool,
    /// Whether others may have the same port while none of them listens.
    pub reuses_address: bool,
    /// Whether others may listen on the same port.
    pub shares_port: bool,
    /// Whether it has been in the table of ports since `bind`.
    pub(super) has_port: bool,
    /// Whether the program has learned how its `connect` ended.
    pub knows_result: bool,
    /// Whether no more bytes will come, because the other end said so.
    pub is_at_end: bool,
    /// Whether the program said that it sends no more bytes.
    pub sends_no_more: bool,
    /// Whether the harness waits until the program reads.
    pub is_full: bool,
    /// Whether a program waits until there is space to send.
    pub wants_space: bool,
    /// The bytes that it sent without its buffer, and that have not arrived.
    pub mailed: u32,
    /// All bytes of a stream that it sent, and that have not arrived.
    pub unsent: u32,
    /// The bytes behind them that only fill the real buffer, because the program has asked for a smaller one.
    pub padding: u32,
    /// The user who made it.
    pub user: u32,
    /// Whether it sends to groups through `lo`.
    pub multicasts_locally: bool,
    /// Whether a Netlink socket is for `sock_diag`.
    pub asks_for_sockets: bool,
    /// Whether a program has the descriptor: `accept` has returned it.
    pub is_accepted: bool,
    /// The option `SO_LINGER`: whether it is on, and seconds.
    pub linger: [i32; 2],
    /// The connections that it may keep, and keeps, for `accept`.
    pub backlog: u32,
    /// The connections that wait for `accept`.
    pub queued: u32,
    /// The longest waits of calls that receive and send. Zero: for ever.
    pub timeouts_ns: [u64; 2],
    /// Options that the program has set: level and name, and value.
    pub options: [(u32, i32); OPTIONS],
}

/// The options that a socket remembers.
pub const OPTIONS: usize = 16;

impl Socket {
    pub(super) const fn new(host: u32, inode: u64, protocol: Protocol) -> Self {
        let none = Address { ip: ANY, port: 0 };
        Self {
            state: State::Fresh,
            protocol,
            host,
            inode,
            local: none,
            peer: none,
            error: 0,
            is_v6: false,
            only_v6: false,
            reuses_address: false,
            shares_port: false,
            has_port: false,
            knows_result: false,
            is_at_end: false,
            sends_no_more: false,
            is_full: false,
            wants_space: false,
            mailed: 0,
            unsent: 0,
            padding: 0,
            user: 0,
            multicasts_locally: false,
            asks_for_sockets: false,
            is_accepted: true,
            linger: [0; 2],
            backlog: 0,
            queued: 0,
            timeouts_ns: [0; 2],
            options: [(0, 0); OPTIONS],
        }
    }

    /// The value of an option that the program has set. The key is the level and the name.
    pub fn option(&self, key: u32) -> Option<i32> {
        self.options.iter().find(|(known, _)| *known == key).map(|(_, value)| *value)
    }

    /// Whether closing it breaks the connection: the program asked for it, or never got the socket.
    pub fn resets_at_end(&self) -> bool {
        self.linger == [1, 0] || !self.is_accepted
    }

    /// Whether it is an end of a TCP connection.
    pub fn is_stream_with_peer(&self) -> bool {
        self.state == State::Connected && self.protocol == Protocol::Stream
    }

    /// Whether it is an end of a TCP connection between two hosts.
    pub fn is_between(&self, one: u32, other: u32) -> bool {
        let hosts = (self.host, self.other_host());
        self.is_stream_with_peer() && [(one, Some(other)), (other, Some(one))].contains(&hosts)
    }

    /// Whether the socket receives data for this address.
    pub(super) fn receives(&self, to: Address) -> bool {
        self.local.port == to.port && covers(self.local.ip, self.only_v6, to.ip)
    }

    /// The other host, if there can be one with its address.
    pub fn other_host(&self) -> Option<u32> {
        host_of(self.peer.ip, self.host)
    }
}
