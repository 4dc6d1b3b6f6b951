//! The links between hosts, their faults, and the log of what they carried.

use std::collections::BTreeMap;

use events::MessageEnd;

use crate::kernel::{
    net::{DELAY_MIN_NS, LOCAL_DELAY_NS},
    random::Random,
};

/// One direction between two hosts. Change it at any time: what is on its way keeps its time of
/// arrival, and a cut also stops that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// Whether nothing arrives. TCP sends again, UDP loses.
    pub cut: bool,
    /// The shortest time from host to host.
    pub delay_ns: u64,
    /// The most that chance adds to it. Datagrams may then overtake others.
    pub jitter_ns: u64,
    /// The share that is lost, in millionths. TCP sends again, UDP loses.
    pub loss_ppm: u32,
    /// The speed of a slow link. The sender's buffer then fills, and the sender waits.
    pub bytes_per_second: Option<u64>,
    /// The share of the gaps between the pieces of a write in which TCP breaks the connection, in millionths.
    pub break_ppm: u32,
    /// A slow link is busy until then.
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
    /// The time at which bytes arrive that leave now.
    pub(super) fn arrival_ns(&mut self, now_ns: u64, bytes: u64, random: &mut Random) -> u64 {
        let mut left_ns = now_ns;
        if let Some(speed) = self.bytes_per_second {
            let lasting_ns = u128::from(bytes) * 1_000_000_000 / u128::from(speed.max(1));
            left_ns = left_ns.max(self.busy_until_ns) + lasting_ns as u64;
            self.busy_until_ns = left_ns;
        }
        left_ns + self.delay_ns + random.below(self.jitter_ns)
    }

    /// Whether the link loses what it carries now.
    pub(super) fn loses(&self, random: &mut Random) -> bool {
        self.cut || happens(self.loss_ppm, random)
    }

    /// Whether a connection breaks before the next piece of a write.
    pub(super) fn breaks(&self, random: &mut Random) -> bool {
        happens(self.break_ppm, random)
    }
}

/// Draws whether something happens that has a share in millionths. A share of zero draws no number.
pub(super) fn happens(ppm: u32, random: &mut Random) -> bool {
    ppm != 0 && random.below(1_000_000) < u64::from(ppm)
}

/// All links.
pub(super) struct Links {
    /// The links with other settings than the default.
    changed: BTreeMap<(u32, u32), Link>,
    within_host: Link,
    usual: Link,
}

impl Links {
    pub(super) fn new() -> Self {
        let within_host = Link { delay_ns: LOCAL_DELAY_NS, jitter_ns: 0, ..Link::default() };
        Self { changed: BTreeMap::new(), within_host, usual: Link::default() }
    }

    /// The link from one host to another, or within a host, which has no faults.
    pub(super) fn get(&mut self, from: u32, to: u32) -> &mut Link {
        if from == to {
            return &mut self.within_host;
        }
        self.changed.get_mut(&(from, to)).unwrap_or(&mut self.usual)
    }

    /// The same, to change it.
    pub(super) fn own(&mut self, from: u32, to: u32) -> &mut Link {
        self.changed.entry((from, to)).or_default()
    }

    pub(super) fn heal_all(&mut self) {
        self.changed.clear();
    }
}

/// Something that a link carried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Carried {
    /// The host that sent it.
    pub from: u32,
    /// The host to which it went.
    pub to: u32,
    /// The time at which it left.
    pub sent_ns: u64,
    /// The time of its fate.
    pub ended_ns: u64,
    /// Whether it arrived. TCP sends again what is dropped, which is another entry.
    pub fate: MessageEnd,
    /// The number of bytes.
    pub bytes: u64,
    /// The first bytes, at most 60, if they are printable.
    pub text: Option<String>,
}

/// The beginning of some bytes, if it is printable.
pub(super) fn printable(bytes: &[u8]) -> Option<String> {
    const LENGTH: usize = 60;
    let start = &bytes[..bytes.len().min(LENGTH)];
    let is_printable = |byte: &u8| matches!(byte, b' '..=b'~' | b'\t' | b'\r' | b'\n');
    let is_text = !start.is_empty() && start.iter().all(is_printable);
    is_text.then(|| String::from_utf8_lossy(start).into_owned())
}
