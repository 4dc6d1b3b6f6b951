//! The wire: it carries bytes, connections and their ends from host to host, at simulated times.
//!
//! The harness holds the other end of each socket. A program that writes fills the buffer of its
//! socket. At the time of arrival, the wire reads these bytes and writes them to the other end of the
//! connection. So the programs see buffers, readiness and half-closed connections as on the real
//! kernel.
//!
//! | module | contents |
//! |---|---|
//! | `link` | the links between hosts, their faults, and the log |
//! | `sockets` | calls on the real sockets that std does not offer |
//! | `streams` | TCP: how bytes travel, and when they are sent again |
//! | `buffers` | TCP: how many bytes a connection holds |
//! | `pieces` | TCP: writes that arrive in pieces |
//! | `connections` | TCP: how connections begin and end |
//! | `timeouts` | TCP: when a host gives up a connection that gets no answers |
//! | `datagrams` | UDP |
//! | `name_server` | DNS |
//! | `name_sessions` | DNS over TCP |
//! | `interfaces` | answers programs that ask for the interfaces of their host |

mod buffers;
mod connections;
mod datagrams;
mod interfaces;
mod link;
pub(crate) mod name_server;
mod name_sessions;
mod pieces;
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

use self::{
    datagrams::Letter,
    link::{Links, printable},
    name_server::NameServer,
    streams::{End, Parcel},
};
pub use link::{Carried, Link};

use self::sockets::Epoll;
use crate::kernel::{
    net::{FILL_BYTES, Kind, Protocol, Socket},
    random::Random,
};
use crate::{
    memory::Memory,
    payloads::{Channel, Payloads},
};

/// Arrivals within this time happen together, as with a network card that collects them.
const TOGETHER_NS: u64 = 90_000;

/// The network of a cluster.
pub struct Wire {
    streams: UnixListener,
    packets: UnixListener,
    epoll: Epoll,
    /// The wire's ends of the sockets, by slot.
    ends: Vec<Option<Box<End>>>,
    /// The sockets from which something arrives, and when.
    due: BTreeSet<(u64, u32)>,
    /// Datagrams on their way, by the time of arrival and a number.
    letters: BTreeMap<(u64, u64), Letter>,
    posted: u64,
    random: Random,
    links: Links,
    /// A longer write arrives in pieces, unless this is zero.
    segment_bytes: u64,
    /// The share of datagrams that arrive twice, in millionths.
    duplicate_ppm: u32,
    /// Whether the reset of a closed socket arrives after the bytes that it has sent.
    orders_resets: bool,
    pub(crate) name_server: Option<NameServer>,
    sessions: Vec<name_sessions::Session>,
    /// Pairs of hosts whose connections break at the next turn.
    resets: Vec<(u32, u32)>,
    /// The next keepalive probes of silent connections: the time and the socket.
    probes: BTreeSet<(u64, u32)>,
    /// Whether connections may have become silent since the last turn.
    has_changed: bool,
    /// The hosts that have received something in this turn, as bits.
    woken: u64,
    /// The real inodes of the sockets that have changed in this turn.
    woken_sockets: Vec<u64>,
    used: sockets::Used,
    /// Sockets without a wire. Programs close them without a message to the wire.
    unseen: Vec<u32>,
    unseen_max: usize,
    buffer: Vec<u8>,
    /// The number of hosts.
    pub hosts: u32,
    /// Hosts without power.
    pub down: BTreeSet<u32>,
    /// Everything that the links carried, if the caller asks for it.
    pub log: Option<Vec<Carried>>,
    /// The bytes of all messages and writes, if the caller asks for them.
    pub(crate) payloads: Option<Payloads>,
    /// Bytes that arrived.
    pub bytes: u64,
    /// The number of messages between hosts, also of those that were lost, and their bytes.
    pub sent: [u64; 2],
    /// For each host, the hosts to which it has sent bytes, as bits.
    contacts: [u64; 64],
    /// The bytes that have arrived, by sender and receiver.
    delivered: Vec<[u64; 64]>,
}

impl Wire {
    /// A network without sockets.
    pub fn new(seed: u64) -> io::Result<Self> {
        let streams = UnixListener::bind("/machine/wire")?;
        let packets = sockets::listen_for_packets(Path::new("/machine/post"))?;
        streams.set_nonblocking(true)?;
        packets.set_nonblocking(true)?;
        Ok(Self {
            streams,
            packets,
            epoll: Epoll::new()?,
            ends: Vec::new(),
            due: BTreeSet::new(),
            letters: BTreeMap::new(),
            posted: 0,
            random: Random::new(seed ^ 0x7769_7265),
            links: Links::new(),
            segment_bytes: 0,
            orders_resets: false,
            duplicate_ppm: 0,
            name_server: None,
            sessions: Vec::new(),
            resets: Vec::new(),
            probes: BTreeSet::new(),
            has_changed: false,
            woken: 0,
            woken_sockets: Vec::new(),
            used: sockets::Used::default(),
            unseen: Vec::new(),
            unseen_max: connections::UNSEEN_MAX,
            buffer: vec![0; FILL_BYTES + 1],
            hosts: 0,
            down: BTreeSet::new(),
            log: None,
            payloads: None,
            bytes: 0,
            sent: [0; 2],
            contacts: [0; 64],
            delivered: vec![[0; 64]; 64],
        })
    }

    /// The link from one host to another, to change it.
    pub fn link(&mut self, from: u32, to: u32) -> &mut Link {
        self.has_changed = true;
        self.links.own(from, to)
    }

    /// All links work again as at the beginning.
    pub fn heal_all(&mut self) {
        self.has_changed = true;
        self.links.heal_all();
    }

    /// Breaks all connections between two hosts.
    pub fn reset(&mut self, one: u32, other: u32) {
        self.resets.push((one, other));
    }

    /// Does everything that is due. Returns the time at which the wire wants the next turn.
    pub fn work(&mut self, memory: &mut Memory) -> io::Result<u64> {
        self.read_notes(memory)?;
        self.reset_due(memory);
        if std::mem::take(&mut memory.net().has_closed) {
            self.find_ends(memory);
        }
        self.find_silent(memory);
        let probe_ns = self.send_probes(memory);
        let next_ns = loop {
            let now_ns = memory.kernel().schedule.now_ns;
            let letter_ns = self.letters.first_key_value().map_or(u64::MAX - 1, |((at_ns, _), _)| *at_ns);
            if letter_ns <= now_ns + TOGETHER_NS {
                self.deliver_letter(memory);
                continue;
            }
            match self.due.first().copied() {
                Some((at_ns, slot)) if at_ns <= now_ns + TOGETHER_NS => {
                    self.due.pop_first();
                    self.advance(slot, memory)?;
                    self.take_early(slot, memory);
                    self.drop_padding(slot, memory);
                }
                _ if self.serve_sessions(memory) => {}
                Some((at_ns, _)) => break at_ns.min(letter_ns),
                None => break letter_ns,
            }
        };
        if self.woken != 0 {
            memory.kernel().schedule.arrived(std::mem::take(&mut self.woken));
        }
        self.woken_sockets.drain(..).for_each(|inode| memory.kernel().schedule.socket_changed(inode));
        self.forget_unseen(memory);
        memory.kernel().schedule.wire_used(self.used.swap(0, Ordering::Relaxed));
        Ok(next_ns.min(probe_ns))
    }

    fn read_notes(&mut self, memory: &mut Memory) -> io::Result<()> {
        let mut letters = 0;
        for index in 0..std::mem::take(&mut memory.net().noted) as usize {
            let note = memory.net().notes[index];
            let slot = note.socket;
            let at_ns = note.at_ns;
            let protocol = memory.net().sockets[slot as usize].protocol;
            match (note.kind, protocol) {
                (Kind::Made, Protocol::Stream) => {
                    let (stream, _) = self.streams.accept()?;
                    self.add(slot, stream, None, memory)?;
                }
                (Kind::Made, _) => {
                    let (stream, _) = self.packets.accept()?;
                    self.add(slot, stream, None, memory)?;
                }
                (Kind::Connects, _) => self.post(slot, at_ns, Parcel::Connect, memory),
                (Kind::Sent, Protocol::Stream) => {
                    self.end(slot).into_iter().for_each(|end| end.unread += note.bytes as usize);
                    self.post(slot, at_ns, Parcel::Bytes([note.bytes, note.writes]), memory);
                    self.take_early(slot, memory);
                }
                (Kind::Mailed, _) => {
                    let from = letters;
                    letters += note.bytes as usize;
                    let bytes = memory.net().letters[from..letters].to_vec();
                    self.post(slot, at_ns, Parcel::Letter(bytes), memory);
                }
                (Kind::Sent, _) => (0..note.bytes).for_each(|_| self.post_letter(slot, at_ns, memory)),
                (Kind::HasSpace, _) => {
                    if let Some(other) = self.end(slot).and_then(|end| end.other) {
                        self.due.insert((at_ns, other));
                    }
                }
                (Kind::HasOptions, _) => {
                    self.size_buffer(slot, memory)?;
                    self.judge_silence(slot, memory);
                }
            }
        }
        memory.net().lettered = 0;
        Ok(())
    }

    fn end(&mut self, slot: u32) -> Option<&mut End> {
        self.ends.get_mut(slot as usize)?.as_deref_mut()
    }

    /// Threads of the host that wait for a change try again at the end of this turn.
    fn wake(&mut self, socket: &Socket) {
        self.woken |= 1 << socket.host;
        self.woken_sockets.push(socket.inode);
    }

    /// Writes down what happened to something that a link carried.
    fn write_down(&mut self, socket: &Socket, times: [u64; 2], fate: MessageEnd, count: u64, bytes: &[u8]) {
        let [sent_ns, ended_ns] = times;
        let from = socket.host;
        let to = socket.other_host().unwrap_or(socket.host);
        self.count(from, to, count, fate == MessageEnd::Delivered);
        if let Some(payloads) = self.payloads.as_mut().filter(|_| from != to) {
            // The bytes may arrive early, and must come before whatever the receiver does with them.
            payloads.add(ended_ns.saturating_sub(TOGETHER_NS).max(sent_ns), to, Channel::From(from), bytes);
        }
        if let Some(log) = &mut self.log {
            log.push(Carried { from, to, sent_ns, ended_ns, fate, bytes: count, text: printable(bytes) });
        }
    }

    /// Counts a message. Beginnings and ends of connections have no bytes, and do not count.
    fn count(&mut self, from: u32, to: u32, bytes: u64, has_arrived: bool) {
        if from != to && bytes > 0 {
            self.sent = [self.sent[0] + 1, self.sent[1] + bytes];
            self.contacts[from as usize] |= 1u64.checked_shl(to).unwrap_or(0);
            if let Some(delivered) = self.delivered[from as usize].get_mut(to as usize).filter(|_| has_arrived) {
                *delivered += bytes;
            }
        }
    }

    /// The bytes of one host that have arrived at another.
    pub fn delivered(&self, from: u32, to: u32) -> u64 {
        self.delivered[from as usize][to as usize]
    }

    /// Whether one of two hosts has sent bytes to the other since the last [`Wire::forget_contacts`].
    pub fn have_talked(&self, one: u32, other: u32) -> bool {
        (self.contacts[one as usize] >> other | self.contacts[other as usize] >> one) & 1 != 0
    }

    /// Forgets which hosts have talked.
    pub fn forget_contacts(&mut self) {
        self.contacts = [0; 64];
    }
}
