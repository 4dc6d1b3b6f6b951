//! The *wire*: the simulated network that carries TCP and UDP traffic between the machines of a cluster.
//!
//! A program's socket is one end of a real Unix socket pair, and the wire holds the other end, its *endpoint*. When a
//! program writes, the bytes stay in that real socket's buffer, and the shim leaves a note for the wire in shared
//! memory. At the simulated time of arrival, the wire reads the bytes and writes them to the receiver's endpoint.
//! Buffering, readiness and half-closed connections therefore behave as on the real kernel, while the wire controls
//! delays and losses.
//!
//! The wire runs in the harness, and only while no program runs. It identifies a socket by its *slot*, which is its
//! index in the socket table of the kernel model. A `host` is the number of a simulated machine.
//!
//! | module | contents |
//! |---|---|
//! | `link` | the delays and faults of the links between machines, and the traffic log |
//! | `link_random` | the random stream of each link |
//! | `sockets` | system calls on the real Unix sockets that std does not offer |
//! | `endpoint` | the wire's state for one socket, including its packets in flight |
//! | `streams` | TCP: sending and delivering packets |
//! | `retransmission` | TCP: lost packets and lost acknowledgements |
//! | `buffers` | TCP: the sizes of send and receive buffers |
//! | `pieces` | TCP: splitting a long write into several arrivals |
//! | `connections` | TCP: opening, closing and aborting connections |
//! | `timeouts` | TCP: timeouts and keepalive probes |
//! | `datagrams` | UDP |
//! | `name_server` | DNS records and messages |
//! | `name_sessions` | DNS over TCP |
//! | `interfaces` | Netlink requests for a machine's interfaces, addresses and routes |

mod buffers;
mod connections;
mod datagrams;
mod endpoint;
mod interfaces;
mod link;
mod link_random;
pub(crate) mod name_server;
mod name_sessions;
mod pieces;
mod retransmission;
mod sockets;
mod streams;
mod timeouts;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::unix::net::UnixListener,
    path::Path,
    sync::atomic::Ordering,
};

use events::MessageEnd;

pub use self::link::{Carried, Link};
pub(crate) use self::link_random::LinkRandom;
use self::{
    datagrams::Datagram,
    endpoint::{Endpoint, Packet, Timing},
    link::{Links, text_preview},
    name_server::NameServer,
    name_sessions::DnsSession,
    sockets::{HangupWatcher, TouchedSockets},
};
use crate::{
    kernel::{
        net::{FILL_BYTES, HOSTS, Kind, Protocol, Socket},
        sources::Seeds,
    },
    memory::Memory,
    payloads::{Channel, Payloads},
};

/// The wire also handles everything that is due up to this far in the future, so that arrivals come in batches. A
/// network card that coalesces interrupts does the same.
const COALESCE_NS: u64 = 90_000;

/// Stands in for the time of the next arrival while no packet or datagram is in flight. No run ever reaches it.
const NO_ARRIVAL_NS: u64 = u64::MAX - 1;

/// The simulated network of a cluster. It moves data between the sockets of programs, and applies the delays and faults
/// of each [`Link`].
pub struct Wire {
    /// The shim connects each new TCP socket to this listener. The accepted side becomes the socket's endpoint.
    stream_listener: UnixListener,
    /// The shim connects each new UDP or Netlink socket to this listener, whose connections keep message boundaries.
    seqpacket_listener: UnixListener,
    /// Reports the sockets that programs shut down or closed.
    hangups: HangupWatcher,
    /// The wire's side of each socket, indexed by slot.
    endpoints: Vec<Option<Box<Endpoint>>>,
    /// The times at which to deliver the queued TCP packets of a socket, each with that socket's slot. An entry may be
    /// stale, so the wire also checks each packet's own arrival time.
    deliveries: BTreeSet<(u64, u32)>,
    /// The datagrams in flight, keyed by arrival time and sequence number.
    datagrams: BTreeMap<(u64, u64), Datagram>,
    /// The sequence number of the latest datagram. It orders datagrams that arrive at the same time.
    datagram_sequence: u64,
    pub(crate) random: LinkRandom,
    links: Links,
    /// The TCP segment size: a longer write between two machines arrives in several pieces. Zero turns this off.
    segment_bytes: u64,
    /// The probability that a datagram between two machines is duplicated, in parts per million.
    duplicate_ppm: u32,
    /// Writing to a closed peer causes a reset. If this is set, the reset arrives only after the data that the peer
    /// still has in flight.
    orders_resets: bool,
    /// The cluster's DNS server, if it has one.
    pub(crate) name_server: Option<NameServer>,
    /// The open TCP connections to the DNS server.
    dns_sessions: Vec<DnsSession>,
    /// The pairs of machines whose connections the next call of [`Wire::work`] resets.
    pending_resets: Vec<(u32, u32)>,
    /// The scheduled keepalive probes, as times and slots.
    keepalive_probes: BTreeSet<(u64, u32)>,
    /// Set when a fault changes the network, so that the next call of [`Wire::work`] looks for *silent* connections:
    /// those whose peer would not answer a keepalive probe.
    needs_silence_check: bool,
    /// A bit for each machine whose sockets changed. [`Wire::work`] wakes its polling threads before it returns.
    hosts_to_wake: u64,
    /// The real inodes of the sockets that changed. [`Wire::work`] wakes the threads that block on them before it
    /// returns.
    sockets_to_wake: Vec<u64>,
    /// The real sockets that the wire accessed, whose readiness for `poll` may therefore have changed.
    touched_sockets: TouchedSockets,
    /// The slots of *detached* sockets: their connection was aborted and their endpoint dropped, so the wire doesn't
    /// notice when the program closes them.
    detached: Vec<u32>,
    /// The length of `detached` at which the wire next checks which of those sockets are closed.
    detached_limit: usize,
    /// A reusable buffer for bytes that pass through the wire.
    scratch: Vec<u8>,
    /// A reusable buffer for one outgoing datagram with its header.
    datagram_buffer: Vec<u8>,
    /// The number of machines.
    pub hosts: u32,
    /// The machines that have no power. They receive nothing.
    pub down: BTreeSet<u32>,
    /// The log of delivered and dropped data, and of resets. Set it to `Some` to turn logging on.
    pub log: Option<Vec<Carried>>,
    /// The contents of all TCP messages between machines and of all file writes, if a report needs to search them.
    pub(crate) payloads: Option<Payloads>,
    /// The total number of bytes delivered to sockets, including traffic within a machine.
    pub bytes: u64,
    /// The number of messages sent between machines, and their total size in bytes. Lost messages count too.
    pub sent: [u64; 2],
    /// For each machine, a bit for each machine that it sent data to since the last [`Wire::forget_contacts`].
    contacts: [u64; HOSTS],
    /// The number of bytes delivered between machines, indexed by sender and then by receiver.
    delivered: Vec<[u64; HOSTS]>,
}

impl Wire {
    /// Creates an empty network, and starts to listen for the sockets that programs create.
    pub fn new(seeds: Seeds) -> io::Result<Self> {
        let stream_listener = UnixListener::bind("/machine/wire")?;
        let seqpacket_listener = sockets::listen_seqpacket(Path::new("/machine/post"))?;
        stream_listener.set_nonblocking(true)?;
        seqpacket_listener.set_nonblocking(true)?;
        Ok(Self {
            stream_listener,
            seqpacket_listener,
            hangups: HangupWatcher::new()?,
            endpoints: Vec::new(),
            deliveries: BTreeSet::new(),
            datagrams: BTreeMap::new(),
            datagram_sequence: 0,
            random: LinkRandom::new(seeds),
            links: Links::new(),
            segment_bytes: 0,
            orders_resets: false,
            duplicate_ppm: 0,
            name_server: None,
            dns_sessions: Vec::new(),
            pending_resets: Vec::new(),
            keepalive_probes: BTreeSet::new(),
            needs_silence_check: false,
            hosts_to_wake: 0,
            sockets_to_wake: Vec::new(),
            touched_sockets: TouchedSockets::default(),
            detached: Vec::new(),
            detached_limit: connections::DETACHED_BATCH,
            scratch: vec![0; FILL_BYTES + 1],
            datagram_buffer: vec![0; datagrams::PACKET_BYTES_MAX],
            hosts: 0,
            down: BTreeSet::new(),
            log: None,
            payloads: None,
            bytes: 0,
            sent: [0; 2],
            contacts: [0; HOSTS],
            delivered: vec![[0; HOSTS]; HOSTS],
        })
    }

    /// Returns the link from one machine to another, so that the caller can cut it, slow it down or make it lossy.
    pub fn link(&mut self, from: u32, to: u32) -> &mut Link {
        self.needs_silence_check = true;
        self.links.customize(from, to)
    }

    /// Restores the default settings of all links.
    pub fn heal_all(&mut self) {
        self.needs_silence_check = true;
        self.links.heal_all();
    }

    /// Resets all TCP connections between two machines. This takes effect in the next call of [`Wire::work`].
    pub fn reset(&mut self, one: u32, other: u32) {
        self.pending_resets.push((one, other));
    }

    /// Picks up what programs did with their sockets, delivers everything that is due, and wakes the affected threads.
    /// Returns the simulated time at which it must be called again.
    pub fn work(&mut self, memory: &mut Memory) -> io::Result<u64> {
        self.handle_shim_notes(memory)?;
        self.apply_pending_resets(memory);
        if std::mem::take(&mut memory.net().has_closed) {
            self.handle_hangups(memory);
        }
        self.find_silent_connections(memory);
        let next_probe_ns = self.send_due_probes(memory);
        let next_arrival_ns = self.deliver_due_traffic(memory)?;

        if self.hosts_to_wake != 0 {
            memory.kernel().schedule.arrived(std::mem::take(&mut self.hosts_to_wake));
        }
        for inode in self.sockets_to_wake.drain(..) {
            memory.kernel().schedule.socket_changed(inode);
        }
        self.remove_closed_detached_sockets(memory);
        memory.kernel().schedule.wire_used(self.touched_sockets.swap(0, Ordering::Relaxed));
        Ok(next_arrival_ns.min(next_probe_ns))
    }

    /// Delivers all datagrams and TCP packets that are due, including those sent in response. Returns the time of the
    /// next arrival, or [`NO_ARRIVAL_NS`] if nothing is scheduled.
    fn deliver_due_traffic(&mut self, memory: &mut Memory) -> io::Result<u64> {
        loop {
            let horizon_ns = memory.kernel().schedule.now_ns + COALESCE_NS;
            let next_datagram_ns = self.datagrams.first_key_value().map_or(NO_ARRIVAL_NS, |((at_ns, _), _)| *at_ns);
            if next_datagram_ns <= horizon_ns {
                self.deliver_next_datagram(memory);
                continue;
            }

            let next_delivery = self.deliveries.first().copied();
            if let Some((at_ns, slot)) = next_delivery
                && at_ns <= horizon_ns
            {
                self.deliveries.pop_first();
                self.deliver_due_packets(slot, memory)?;
                self.spill_send_buffer(slot, memory);
                self.drop_padding(slot, memory);
                continue;
            }

            let has_new_traffic = self.serve_dns_sessions(memory);
            if !has_new_traffic {
                return Ok(next_delivery.map_or(next_datagram_ns, |(at_ns, _)| at_ns.min(next_datagram_ns)));
            }
        }
    }

    /// Processes and clears the notes in which the shim reports what programs did with their sockets: creating them,
    /// connecting, sending, reading and setting options.
    fn handle_shim_notes(&mut self, memory: &mut Memory) -> io::Result<()> {
        // The data of small writes is in one shared array, in the order of their notes.
        let mut inline_offset = 0;
        for index in 0..std::mem::take(&mut memory.net().noted) as usize {
            let note = memory.net().notes[index];
            let slot = note.socket;
            let at_ns = note.at_ns;
            let protocol = memory.net().sockets[slot as usize].protocol;
            match (note.kind, protocol) {
                (Kind::Made, Protocol::Stream) => {
                    let (stream, _) = self.stream_listener.accept()?;
                    self.add_endpoint(slot, stream, None, memory)?;
                }
                (Kind::Made, _) => {
                    let (stream, _) = self.seqpacket_listener.accept()?;
                    self.add_endpoint(slot, stream, None, memory)?;
                }
                (Kind::Connects, _) => self.send_packet(slot, at_ns, Packet::Syn, memory),
                (Kind::Sent, Protocol::Stream) => {
                    if let Some(endpoint) = self.endpoint(slot) {
                        endpoint.unpeeked_bytes += note.bytes as usize;
                    }
                    self.send_packet(slot, at_ns, Packet::Buffered { bytes: note.bytes, writes: note.writes }, memory);
                    self.spill_send_buffer(slot, memory);
                }
                (Kind::Mailed, _) => {
                    let start = inline_offset;
                    inline_offset += note.bytes as usize;
                    let bytes = memory.net().letters[start..inline_offset].to_vec();
                    self.send_packet(slot, at_ns, Packet::Inline(bytes), memory);
                }
                (Kind::Sent, _) => {
                    // For a datagram socket, the note counts datagrams instead of bytes.
                    for _ in 0..note.bytes {
                        self.send_datagram(slot, at_ns, memory);
                    }
                }
                (Kind::HasSpace, _) => {
                    // The program read from a full socket, so its peer can deliver more.
                    if let Some(peer) = self.endpoint(slot).and_then(|endpoint| endpoint.peer) {
                        self.deliveries.insert((at_ns, peer));
                    }
                }
                (Kind::HasOptions, _) => {
                    self.apply_receive_buffer_size(slot, memory)?;
                    self.check_silence(slot, memory);
                }
            }
        }
        memory.net().lettered = 0;
        Ok(())
    }

    /// Returns the wire's side of the socket in `slot`, or `None` if the socket was removed or its connection aborted.
    fn endpoint(&mut self, slot: u32) -> Option<&mut Endpoint> {
        self.endpoints.get_mut(slot as usize)?.as_deref_mut()
    }

    /// Marks a socket as changed, so that threads that wait for it retry their calls once [`Wire::work`] is done.
    fn wake(&mut self, socket: &Socket) {
        self.hosts_to_wake |= 1 << socket.host;
        self.sockets_to_wake.push(socket.inode);
    }

    /// Adds a delivered or dropped TCP packet, or a reset, to the traffic counters, and to the traffic log and the
    /// copies of payloads if the run keeps those. `fate` says which of the three it is, `size` is the packet's size,
    /// and `data` is empty unless the packet was delivered.
    fn record_packet(&mut self, sender: &Socket, timing: Timing, fate: MessageEnd, size: u64, data: &[u8]) {
        let Timing { sent_ns, arrival_ns } = timing;
        let from = sender.host;
        let to = sender.other_host().unwrap_or(sender.host);
        self.count_message(from, to, size, fate == MessageEnd::Delivered);
        if from != to
            && let Some(payloads) = &mut self.payloads
        {
            // Coalescing may deliver the data early. Its timestamp must precede whatever the receiver does with it.
            let earliest_ns = arrival_ns.saturating_sub(COALESCE_NS).max(sent_ns);
            payloads.add(earliest_ns, to, Channel::From(from), data);
        }
        if let Some(log) = &mut self.log {
            log.push(Carried { from, to, sent_ns, ended_ns: arrival_ns, fate, bytes: size, text: text_preview(data) });
        }
    }

    /// Updates the traffic counters for a TCP packet or a datagram. Traffic within a machine doesn't count, and neither
    /// do packets without data, such as handshakes and resets.
    fn count_message(&mut self, from: u32, to: u32, bytes: u64, was_delivered: bool) {
        if from == to || bytes == 0 {
            return;
        }
        let [sent_messages, sent_bytes] = &mut self.sent;
        *sent_messages += 1;
        *sent_bytes += bytes;
        self.contacts[from as usize] |= 1u64.checked_shl(to).unwrap_or(0);
        if was_delivered && let Some(delivered) = self.delivered[from as usize].get_mut(to as usize) {
            *delivered += bytes;
        }
    }

    /// Returns the number of bytes delivered from one machine to another so far.
    pub fn delivered(&self, from: u32, to: u32) -> u64 {
        self.delivered[from as usize][to as usize]
    }

    /// Whether either machine sent data to the other since the last [`Wire::forget_contacts`], even if it was lost.
    pub fn have_talked(&self, one: u32, other: u32) -> bool {
        (self.contacts[one as usize] >> other | self.contacts[other as usize] >> one) & 1 != 0
    }

    /// Forgets which machines sent data to each other, which [`Wire::have_talked`] reads.
    pub fn forget_contacts(&mut self) {
        self.contacts = [0; HOSTS];
    }
}
