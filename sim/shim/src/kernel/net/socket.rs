//! The state of one simulated socket: everything about it that the real Unix socket behind it cannot represent.

use super::address::{ANY, Address, covers, host_of, is_loopback};

/// The number of options that a socket remembers. There is room for every option that can be set.
const OPTIONS_MAX: usize = 60;

/// A network interface to which `SO_BINDTODEVICE` can restrict a socket. The discriminant is its index.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interface {
    /// The socket is not restricted.
    Any = 0,
    Lo,
    Eth0,
}

impl Interface {
    /// Returns whether traffic to `ip` can use this interface.
    pub(crate) fn carries(self, ip: u128) -> bool {
        self == Self::Any || (self == Self::Lo) == is_loopback(ip)
    }

    /// Returns whether two sockets on these interfaces compete for a port.
    pub(super) fn overlaps(self, other: Self) -> bool {
        self == other || self == Self::Any || other == Self::Any
    }
}

/// An unfinished datagram, which the harness holds back because of `UDP_CORK` or `MSG_MORE`.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cork {
    /// The destination of the first write. The port is zero if there is no unfinished datagram.
    pub destination: Address,
    /// The size so far.
    pub bytes: usize,
}

impl Cork {
    pub(crate) const NONE: Self = Self { destination: Address { ip: ANY, port: 0 }, bytes: 0 };

    pub(crate) fn is_pending(&self) -> bool {
        self.destination.port != 0
    }
}

/// The connection state of a socket.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The slot holds no socket.
    Free = 0,
    /// The socket is neither connected nor listening. It may be bound.
    Fresh,
    /// The socket accepts connections.
    Listening,
    /// The socket is waiting for the other machine to respond to its `connect`.
    Connecting,
    /// The socket has a TCP connection, or a default UDP peer.
    Connected,
    /// The `connect` failed, and the harness closed its end of the real socket.
    Refused,
    /// The connection was reset, and the harness closed its end of the real socket. A listening socket also enters this
    /// state when it is shut down.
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
    /// Netlink, which programs mainly use to list their network interfaces.
    Interfaces,
}

/// A simulated TCP, UDP or Netlink socket.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Socket {
    /// The connection state.
    pub state: State,
    /// The protocol.
    pub protocol: Protocol,
    /// The simulated machine that the socket belongs to.
    pub host: u32,
    /// The inode of the real Unix socket. The shim uses it to get from a descriptor to this entry.
    pub inode: u64,
    /// The local address.
    pub local: Address,
    /// The address of the other end.
    pub peer: Address,
    /// The pending errno that `SO_ERROR` or the next call returns, or zero.
    pub error: i32,
    /// Whether the socket's family is `AF_INET6`, so that the program sees IPv6 addresses.
    pub is_v6: bool,
    /// `IPV6_V6ONLY`: whether the socket rejects IPv4 traffic.
    pub only_v6: bool,
    /// `SO_REUSEADDR`: whether other sockets with this option may bind to the same port, while none of them listens.
    pub reuses_address: bool,
    /// `SO_REUSEPORT`: whether other sockets with this option may bind to the same port, and even listen on it.
    pub shares_port: bool,
    /// Whether the socket was bound to its port, and so is in `Net::by_port`. This is false for an accepted connection,
    /// which uses its listener's port.
    pub(super) is_bound: bool,
    /// Whether a call has told the program how its `connect` ended.
    pub knows_result: bool,
    /// Whether the peer has closed its sending side, so that no more data will arrive.
    pub is_at_end: bool,
    /// Whether the program has shut the socket down for writing.
    pub sends_no_more: bool,
    /// Whether the receive buffer is full, so that the harness is holding back data until the program reads.
    pub is_full: bool,
    /// Whether the program's last send did not fit into the send buffer.
    pub wants_space: bool,
    /// The number of bytes in flight that were sent through the shared buffer [`Net::letters`](super::Net::letters)
    /// instead of the real socket.
    pub mailed: u32,
    /// The total number of bytes that this TCP socket sent and that have not yet arrived.
    pub unsent: u32,
    /// The number of filler bytes that follow the data in the real buffer. If the program chose a send buffer that is
    /// smaller than the real one, they make the real socket unwritable while the smaller buffer is full.
    pub padding: u32,
    /// The effective user ID of the process that created the socket.
    pub user: u32,
    /// Whether multicast datagrams are sent through `lo` rather than `eth0`.
    pub multicasts_locally: bool,
    /// Whether this is a Netlink socket for `sock_diag`.
    pub asks_for_sockets: bool,
    /// Whether a program got a descriptor for the socket. It is false only while a connection waits for `accept`.
    pub is_accepted: bool,
    /// `SO_LINGER`: whether it is on, and the timeout in seconds.
    pub linger: [i32; 2],
    /// For a listening socket, the backlog that limits how many connections may wait for `accept`.
    pub backlog: u32,
    /// For a listening socket, the number of connections that are waiting for `accept`.
    pub queued: u32,
    /// `SO_RCVTIMEO` and `SO_SNDTIMEO`, in that order. Zero means no timeout.
    pub timeouts_ns: [u64; 2],
    /// Other options that the program set, as pairs of key and value; see [`Socket::option`].
    pub options: [(u32, i32); OPTIONS_MAX],
    /// `SO_BINDTODEVICE`: the only interface that the socket uses.
    pub(crate) interface: Interface,
    /// Whether `IP_MULTICAST_ALL` is off, so that the socket receives only the groups that it joined itself.
    pub(crate) only_own_groups: bool,
    /// The unfinished datagram of a UDP socket.
    pub(crate) cork: Cork,
    /// The position of the `MSG_OOB` byte among the `unsent` bytes, counting from 1, or zero if there is none.
    pub urgent_position: u32,
}

impl Socket {
    /// Returns an unbound and unconnected socket on the machine `host`, backed by the real socket with this inode.
    pub(crate) const fn new(host: u32, inode: u64, protocol: Protocol) -> Self {
        let unspecified = Address { ip: ANY, port: 0 };
        Self {
            state: State::Fresh,
            protocol,
            host,
            inode,
            local: unspecified,
            peer: unspecified,
            error: 0,
            is_v6: false,
            only_v6: false,
            reuses_address: false,
            shares_port: false,
            is_bound: false,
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
            options: [(0, 0); OPTIONS_MAX],
            interface: Interface::Any,
            only_own_groups: false,
            cork: Cork::NONE,
            urgent_position: 0,
        }
    }

    /// Returns the value of an option, if the program set it. The key is `level << 16 | name`.
    pub fn option(&self, key: u32) -> Option<i32> {
        // Options are never removed, so the first free entry ends the list.
        let mut stored = self.options.iter().take_while(|(option_key, _)| *option_key != 0);
        stored.find(|(option_key, _)| *option_key == key).map(|(_, value)| *value)
    }

    /// Returns whether closing the socket resets its connection. It does if `SO_LINGER` is on with a timeout of zero,
    /// or if the connection was never accepted.
    pub fn resets_at_end(&self) -> bool {
        self.linger == [1, 0] || !self.is_accepted
    }

    /// Returns whether this is one end of an established TCP connection.
    pub fn is_stream_with_peer(&self) -> bool {
        self.state == State::Connected && self.protocol == Protocol::Stream
    }

    /// Returns whether this is either end of an established TCP connection between the machines `one` and `other`.
    pub fn is_between(&self, one: u32, other: u32) -> bool {
        let connects = |local, remote| self.host == local && self.other_host() == Some(remote);
        self.is_stream_with_peer() && (connects(one, other) || connects(other, one))
    }

    /// Returns whether the socket's local port and address, which may be a wildcard, match the destination `to`.
    pub(super) fn receives(&self, to: Address) -> bool {
        self.local.port == to.port && covers(self.local.ip, self.only_v6, to.ip) && self.interface.carries(to.ip)
    }

    /// Returns the machine that the peer address leads to, or `None` if no machine can have that address. For a socket
    /// without a peer, this is its own machine.
    pub fn other_host(&self) -> Option<u32> {
        host_of(self.peer.ip, self.host)
    }
}
