//! The simulated network's sockets: TCP, UDP and Netlink.
//!
//! Each socket of a program is backed by one end of a real Unix socket, so buffering, readiness and end-of-stream
//! follow the rules of the real kernel. The harness holds the other end, the *wire*, and moves bytes between wires at
//! simulated times. The model stores only what the real kernel does not know: addresses, states and errors.
//!
//! The shim tells the harness what programs did with their sockets by queueing [`Note`]s.
//!
//! | module | contents |
//! |---|---|
//! | `socket` | the state of one socket |
//! | `address` | IP addresses, and the machines that they belong to |
//! | `ports` | binding to ports, `TIME_WAIT`, and finding the socket that receives a connection or a datagram |
//! | `envelope` | the properties of a datagram, such as its hop limit |
//! | `groups` | multicast and broadcast |
//! | `table` | a hash table that finds sockets by inode or by port |

pub mod address;
pub mod envelope;
mod groups;
mod ports;
mod socket;
mod table;

pub use self::socket::{Protocol, Socket, State};
use self::{
    address::Address,
    groups::Groups,
    ports::{TIME_WAIT_PORTS_MAX, TimeWaitPort},
    table::SocketIndex,
};
pub(crate) use self::{
    groups::Membership,
    socket::{Cork, Interface},
};
use super::{clock::Clock, schedule::Schedule};
use crate::abi::{SO_RCVBUF, SO_SNDBUF, SOL_SOCKET};

/// The maximum number of live sockets on all machines. The harness needs a descriptor for each.
pub const SOCKETS: usize = 16_000;

/// The maximum number of simulated machines. A set of machines fits in a `u64` bit mask.
pub const HOSTS: usize = 64;

/// The capacity of [`Net::notes`], the queue of socket events that the harness has not yet read.
pub const NOTES: usize = 1 << 14;

/// The harness runs at once when fewer than this many entries are free in [`Net::notes`], its queue of socket events,
/// so that the queue cannot overflow.
const NOTES_HEADROOM: usize = 16;

/// If a program creates a socket while more than this many socket events are queued for the harness, the harness runs
/// at once. Each new socket is a real connection to the harness, and must be accepted before the real listen queue
/// overflows.
const NEW_SOCKET_NOTES_MAX: u32 = 1000;

/// The number of filler bytes that the shim writes to a real socket so that the real kernel does not report it as
/// writable, for example while it is still connecting.
pub const FILL_BYTES: usize = 1 << 16;

/// The buffer size of the real Unix socket behind each simulated socket. Linux allows this size without privileges.
pub const REAL_BUFFER_BYTES: usize = 212_992;

/// The key of `SO_SNDBUF` for [`Socket::option`].
pub const SEND_BUFFER: u32 = SOL_SOCKET << 16 | SO_SNDBUF;
/// The key of `SO_RCVBUF` for [`Socket::option`].
pub const RECEIVE_BUFFER: u32 = SOL_SOCKET << 16 | SO_RCVBUF;

/// The size of [`Net::letters`], the shared buffer through which small TCP writes reach the harness without a real
/// system call. The harness empties the buffer whenever it reads the queued socket events.
const MAIL_BUFFER_BYTES: usize = 1 << 18;

/// The largest TCP write that goes through the shared buffer [`Net::letters`] instead of through the real socket.
const MAILED_WRITE_BYTES_MAX: usize = 4096;

/// Limits the bytes in flight that one socket sent through the shared buffer [`Net::letters`]. Beyond this limit, its
/// writes go through the real socket, whose buffer can fill up and block the sender.
const MAILED_IN_FLIGHT_BYTES_MAX: u32 = 1 << 15;

/// The minimum latency between two machines. The harness runs at most this long after a program sends, so that it can
/// deliver the data on time.
pub const DELAY_MIN_NS: u64 = 100_000;

/// The latency within one machine. The harness delivers data that is due this soon immediately, so programs see this
/// delay only if the harness runs late; see `Schedule::deliver_locally`.
pub const LOCAL_DELAY_NS: u64 = 10_000;

/// The kind of socket event that a [`Note`] reports.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A program created the socket.
    Made = 0,
    /// A program called `connect` on a TCP socket.
    Connects,
    /// A program wrote bytes or datagrams to the real socket.
    Sent,
    /// A program sent bytes through [`Net::letters`] instead of the real socket.
    Mailed,
    /// A program read from a socket whose receive buffer was full, so the harness can deliver more.
    HasSpace,
    /// A program set the receive buffer size, or set a timeout option while some connection got no responses; see
    /// [`Net::has_silence`].
    HasOptions,
}

/// A socket event that the shim reports to the harness.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Note {
    /// The kind of event.
    pub kind: Kind,
    /// The socket's slot.
    pub socket: u32,
    /// The simulated time of the event. If several sends were merged, this is the time of the first.
    pub at_ns: u64,
    /// The number of bytes sent or, for a datagram socket, the number of datagrams.
    pub bytes: u64,
    /// The number of consecutive sends that were merged into this note.
    pub writes: u64,
}

/// The sockets and clocks of all machines. When zeroed, it has no sockets.
#[repr(C)]
pub struct Net {
    /// The number of slots in `sockets` that have ever been used. All slots from this index on are free.
    pub used: u32,
    /// The number of entries in `notes`.
    pub noted: u32,
    /// Whether a socket may have been closed or shut down, for example by a process exit, since the harness last
    /// checked.
    pub has_closed: bool,
    /// Whether any connection is *silent*, that is, gets no responses from its peer. The harness must then be told when
    /// a program changes a timeout option.
    pub has_silence: bool,
    /// For each machine, the ephemeral port that was assigned last, as an offset from the start of the ephemeral range.
    last_ephemeral_ports: [u16; HOSTS],
    /// Chooses when `bind` assigns the same ephemeral port again. With zero, it never does.
    port_reuse_seed: u64,
    /// The ephemeral port that `bind` assigned last, if ports are reused.
    last_requested_port: u16,
    /// The clock of each machine.
    pub clocks: [Clock; HOSTS],
    /// The IPv4 addresses that the user chose for the machines, if any.
    pub fixed: address::Fixed,
    /// The sockets, indexed by slot.
    pub sockets: [Socket; SOCKETS],
    /// The socket events that the harness has not yet read, oldest first.
    pub notes: [Note; NOTES],
    /// The data of the [`Kind::Mailed`] notes, concatenated in the order of the notes. Small TCP writes are passed to
    /// the harness this way, which saves a real system call.
    pub letters: [u8; MAIL_BUFFER_BYTES],
    /// The number of bytes in use in `letters`.
    pub lettered: u32,
    /// A stack of the free socket slots below `used`.
    free_slots: [u16; SOCKETS],
    free_slot_count: u32,
    /// Finds a socket by the inode of its real socket.
    by_inode: SocketIndex,
    /// Finds the sockets that are bound to a port, by machine, protocol and port number.
    by_port: SocketIndex,
    /// A ring of the ports that closed TCP connections still occupy.
    time_wait_ports: [TimeWaitPort; TIME_WAIT_PORTS_MAX],
    /// The index of the entry that was last added to `time_wait_ports`.
    last_time_wait: u32,
    /// The multicast groups that sockets have joined.
    pub(crate) groups: Groups,
}

impl Net {
    /// Returns the slot of the socket that is backed by the real socket with this inode.
    pub fn find(&self, inode: u64) -> Option<u32> {
        self.by_inode.candidates(inode).find(|slot| self.sockets[*slot as usize].inode == inode)
    }

    /// Adds an unconnected socket, and returns its slot. Returns `None` if the table is full.
    pub fn add(&mut self, host: u32, inode: u64, protocol: Protocol) -> Option<u32> {
        // The harness does not notice when a program closes a socket whose connection was reset. That socket can
        // therefore still be in the table when the real kernel reuses its inode.
        if let Some(stale_slot) = self.find(inode) {
            self.remove(stale_slot);
        }
        let slot = self.allocate_slot()?;
        self.sockets[slot as usize] = Socket::new(host, inode, protocol);
        self.by_inode.add(inode, slot);
        Some(slot)
    }

    /// Takes a free socket slot, preferably the one that was freed last. Returns `None` if all slots are in use.
    fn allocate_slot(&mut self) -> Option<u32> {
        if self.free_slot_count > 0 {
            self.free_slot_count -= 1;
            Some(self.free_slots[self.free_slot_count as usize].into())
        } else if (self.used as usize) < SOCKETS {
            self.used += 1;
            Some(self.used - 1)
        } else {
            None
        }
    }

    /// Adds the server's end of a new TCP connection, which inherits the options of the socket in slot `listener`.
    /// Returns its slot, or `None` if the table is full.
    pub fn add_connected(&mut self, listener: u32, inode: u64, local: Address, peer: Address) -> Option<u32> {
        let listener = self.sockets[listener as usize];
        let slot = self.add(listener.host, inode, Protocol::Stream)?;
        self.sockets[slot as usize] = Socket {
            state: State::Connected,
            inode,
            local,
            peer,
            is_bound: false,
            knows_result: true,
            is_accepted: false,
            backlog: 0,
            queued: 0,
            ..listener
        };
        Some(slot)
    }

    /// Records that a socket is backed by a different real socket, as happens when it reconnects after being refused.
    pub fn set_inode(&mut self, slot: u32, inode: u64) {
        if let Some(stale_slot) = self.find(inode)
            && stale_slot != slot
        {
            self.remove(stale_slot);
        }
        let old_inode = core::mem::replace(&mut self.sockets[slot as usize].inode, inode);
        self.by_inode.remove(old_inode, slot);
        self.by_inode.add(inode, slot);
    }

    /// Frees a socket's slot, along with its port and its multicast memberships. Does nothing if it is already free.
    pub fn remove(&mut self, slot: u32) {
        if self.sockets[slot as usize].state == State::Free {
            return;
        }
        self.release_port(slot);
        self.groups.leave(|membership| membership.slot == slot);

        let socket = &mut self.sockets[slot as usize];
        socket.state = State::Free;
        self.by_inode.remove(socket.inode, slot);
        self.free_slots[self.free_slot_count as usize] = slot as u16;
        self.free_slot_count += 1;
    }

    /// Returns space for a small TCP write of `length` bytes in [`Net::letters`], the shared buffer that saves a real
    /// system call. Returns `None` if the write must go through the real socket. The caller fills the space, and then
    /// commits it with a [`Kind::Mailed`] note.
    pub fn letter(&mut self, slot: u32, length: usize) -> Option<&mut [u8]> {
        if length > MAILED_WRITE_BYTES_MAX || self.sockets[slot as usize].mailed > MAILED_IN_FLIGHT_BYTES_MAX {
            return None;
        }
        let start = self.lettered as usize;
        self.letters.get_mut(start..start + length)
    }

    /// Reports an event on the socket in `slot` to the harness, and schedules the harness to run in time to act on it.
    /// For a send, `bytes` is the number of bytes or datagrams.
    pub fn note(&mut self, schedule: &mut Schedule, kind: Kind, slot: u32, bytes: u64) {
        let socket = &mut self.sockets[slot as usize];
        if kind == Kind::Mailed {
            self.lettered += bytes as u32;
            socket.mailed += bytes as u32;
        }
        if is_send(kind) && socket.protocol == Protocol::Stream {
            socket.unsent += bytes as u32;
        }

        self.push_note(Note { kind, socket: slot, at_ns: schedule.now_ns, bytes, writes: 1 });
        self.schedule_harness(schedule, kind, slot);
    }

    /// Queues a socket event for the harness. Consecutive sends of the same kind on one socket are merged into one
    /// note, so their bytes travel together.
    fn push_note(&mut self, note: Note) {
        if is_send(note.kind)
            && let Some(last) = self.notes[..self.noted as usize].last_mut()
            && last.kind == note.kind
            && last.socket == note.socket
        {
            last.bytes += note.bytes;
            last.writes += 1;
            return;
        }
        self.notes[self.noted as usize] = note;
        self.noted += 1;
    }

    /// Schedules the harness to run early enough to handle a new event on the socket in `slot`: within the network
    /// latency, or at once if the queue of events is too long.
    fn schedule_harness(&self, schedule: &mut Schedule, kind: Kind, slot: u32) {
        let now_ns = schedule.now_ns;
        if kind != Kind::Made {
            let socket = &self.sockets[slot as usize];
            let is_local = socket.other_host() == Some(socket.host);
            let delay_ns = if is_local { LOCAL_DELAY_NS } else { DELAY_MIN_NS };
            schedule.harness_ns = schedule.harness_ns.min(now_ns + delay_ns);
            // Each datagram has its own destination, so the code that sends datagrams makes this decision itself.
            if is_local && socket.protocol == Protocol::Stream && kind != Kind::HasOptions {
                schedule.deliver_locally();
            }
        }

        let is_queue_almost_full = self.noted as usize > NOTES - NOTES_HEADROOM;
        let must_accept_sockets = kind == Kind::Made && self.noted > NEW_SOCKET_NOTES_MAX;
        if is_queue_almost_full || must_accept_sockets {
            schedule.harness_ns = now_ns;
        }
    }
}

/// Returns whether a socket event of this kind reports data that a program sent.
fn is_send(kind: Kind) -> bool {
    matches!(kind, Kind::Sent | Kind::Mailed)
}

impl Schedule {
    /// Lets the harness run at the end of the current call, to deliver the data that the call sent to its own machine.
    /// Linux also delivers loopback traffic before the call returns.
    pub(crate) fn deliver_locally(&mut self) {
        self.harness_ns = self.harness_ns.min(self.now_ns);
    }
}
