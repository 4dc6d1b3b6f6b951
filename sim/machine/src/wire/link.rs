//! The links between machines, with their delays and faults, and the entries of the traffic log.

use std::collections::BTreeMap;

use events::MessageEnd;

use crate::kernel::{
    net::{DELAY_MIN_NS, LOCAL_DELAY_NS},
    random::Random,
};

/// The delay and the faults of the network from one machine to another. The opposite direction is a separate link.
///
/// The settings can change at any time. Packets in flight keep their arrival times, but a cut stops them too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// Whether the link drops everything. TCP retransmits the dropped data, while UDP loses it.
    pub cut: bool,
    /// The minimum one-way delay.
    pub delay_ns: u64,
    /// The upper limit for a random extra delay, which lets datagrams overtake each other.
    pub jitter_ns: u64,
    /// The probability that a packet is dropped, in parts per million. TCP retransmits it, while UDP loses it.
    pub loss_ppm: u32,
    /// The bandwidth, if it is limited. A faster sender fills its buffer, and then blocks.
    pub bytes_per_second: Option<u64>,
    /// The probability that a TCP connection is reset between two pieces of a split write, in parts per million.
    pub break_ppm: u32,
    /// The time at which a link with limited bandwidth finishes sending the data that it has accepted so far.
    busy_until_ns: u64,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            cut: false,
            delay_ns: DELAY_MIN_NS,
            jitter_ns: 40_000,
            loss_ppm: 0,
            bytes_per_second: None,
            break_ppm: 0,
            busy_until_ns: 0,
        }
    }
}

impl Link {
    /// Returns the arrival time of `bytes` bytes that are sent at `sent_ns`, including random jitter. If the bandwidth
    /// is limited, they queue behind earlier data, and delay later data.
    pub(super) fn schedule_arrival(&mut self, sent_ns: u64, bytes: u64, random: &mut Random) -> u64 {
        let mut departure_ns = sent_ns;
        if let Some(bytes_per_second) = self.bytes_per_second {
            let transmission_ns = u128::from(bytes) * 1_000_000_000 / u128::from(bytes_per_second.max(1));
            departure_ns = sent_ns.max(self.busy_until_ns) + transmission_ns as u64;
            self.busy_until_ns = departure_ns;
        }
        departure_ns + self.delay_ns + random.below(self.jitter_ns)
    }

    /// Decides whether the link drops the packet that is arriving now: always if it is cut, and otherwise at random.
    pub(super) fn drops_packet(&self, random: &mut Random) -> bool {
        self.cut || chance_ppm(self.loss_ppm, random)
    }

    /// Decides at random whether a TCP connection is reset before the next piece of a split write.
    pub(super) fn breaks_connection(&self, random: &mut Random) -> bool {
        chance_ppm(self.break_ppm, random)
    }
}

/// Returns true with a probability of `ppm` parts per million. If `ppm` is zero, it consumes no random number.
pub(super) fn chance_ppm(ppm: u32, random: &mut Random) -> bool {
    ppm != 0 && random.below(1_000_000) < u64::from(ppm)
}

/// The links between all pairs of machines. Only those that may differ from the default are stored separately.
pub(super) struct Links {
    /// The links that [`Links::customize`] created, by sending and receiving machine.
    customized: BTreeMap<(u32, u32), Link>,
    /// The link for traffic within a machine. It never has faults.
    loopback: Link,
    /// The link that stands for all pairs of machines that are not in `customized`.
    default: Link,
}

impl Links {
    pub(super) fn new() -> Self {
        let loopback = Link { delay_ns: LOCAL_DELAY_NS, jitter_ns: 0, ..Link::default() };
        Self { customized: BTreeMap::new(), loopback, default: Link::default() }
    }

    /// Returns the link that carries traffic from one machine to another, or within a machine. Many pairs may share it,
    /// so use [`Links::customize`] to change its settings.
    pub(super) fn get(&mut self, from: u32, to: u32) -> &mut Link {
        if from == to {
            return &mut self.loopback;
        }
        self.customized.get_mut(&(from, to)).unwrap_or(&mut self.default)
    }

    /// Returns a link whose settings affect only the traffic from `from` to `to`, and creates it if necessary.
    pub(super) fn customize(&mut self, from: u32, to: u32) -> &mut Link {
        self.customized.entry((from, to)).or_default()
    }

    /// Restores the default settings of all links.
    pub(super) fn heal_all(&mut self) {
        self.customized.clear();
    }
}

/// An entry of the traffic log: a TCP packet or a datagram that was delivered or dropped, or a connection reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Carried {
    /// The sending machine.
    pub from: u32,
    /// The destination machine.
    pub to: u32,
    /// The simulated time at which it was sent.
    pub sent_ns: u64,
    /// The simulated time at which it arrived or was dropped.
    pub ended_ns: u64,
    /// Whether it was delivered, dropped, or a reset. Each TCP retransmission gets its own entry.
    pub fate: MessageEnd,
    /// The size of its data.
    pub bytes: u64,
    /// Up to 60 bytes from the start of its data, if they are printable ASCII.
    pub text: Option<String>,
}

/// Returns the start of a message's data for the traffic log, or `None` if that is empty or not printable ASCII.
pub(super) fn text_preview(data: &[u8]) -> Option<String> {
    const PREVIEW_BYTES: usize = 60;
    let start = &data[..data.len().min(PREVIEW_BYTES)];
    let is_printable = |byte: &u8| matches!(byte, b' '..=b'~' | b'\t' | b'\r' | b'\n');
    let is_text = !start.is_empty() && start.iter().all(is_printable);
    is_text.then(|| String::from_utf8_lossy(start).into_owned())
}
