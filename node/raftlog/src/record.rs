//! Log batches and the encoding of their records.
//!
//! Records have fixed little-endian fields instead of protobuf. The log can therefore read a single
//! entry from its location, without the rest of the frame. Each entry has its own checksum, which
//! memory keeps.

use bytes::{Buf, BufMut, Bytes};
use raft::eraftpb::{Entry, EntryType};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::{PeerId, RegionId, fact::Mark};

/// The durable state of a raft peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub term: u64,
    /// The peer that got the vote in this term; 0 if there was no vote.
    pub vote: PeerId,
    /// The highest index that is known to be committed.
    pub commit: u64,
}

/// One change of one region's log.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Op {
    /// New entries. They replace all entries from the first index on.
    Append(Vec<Entry>),
    /// Existing entries, written again at the end of the stream. They replace nothing.
    Move(Vec<Entry>),
    HardState(HardState),
    /// Drops all entries up to `index`. Term 0 means that the term is unknown.
    Compact {
        index: u64,
        term: u64,
    },
    /// The truncated position, written again. Entries stay.
    Base {
        index: u64,
        term: u64,
    },
    /// Empties the log. It continues after this position, as after a snapshot.
    Start {
        index: u64,
        term: u64,
    },
    /// Drops the region's log and hard state.
    Clear,
}

/// Changes of any number of regions, written atomically.
#[derive(Debug, Default)]
pub struct LogBatch {
    pub(super) ops: Vec<(RegionId, PeerId, Op)>,
    /// Set once the changes are visible in memory. The pin keeps the segments that the batch
    /// replaces.
    pub(super) staged: Option<u64>,
}

impl LogBatch {
    pub fn new() -> LogBatch {
        LogBatch::default()
    }

    /// Appends entries with consecutive indexes. They replace all entries from the first index on.
    pub fn append(&mut self, region: RegionId, peer: PeerId, entries: Vec<Entry>) {
        if !entries.is_empty() {
            self.push(region, peer, Op::Append(entries));
        }
    }

    pub fn hard_state(&mut self, region: RegionId, peer: PeerId, term: u64, vote: PeerId, commit: u64) {
        self.push(region, peer, Op::HardState(HardState { term, vote, commit }));
    }

    /// Drops the entries up to and including `upto`. The term of `upto` stays known.
    pub fn compact(&mut self, region: RegionId, peer: PeerId, upto: u64) {
        self.push(region, peer, Op::Compact { index: upto, term: 0 });
    }

    /// Empties the log. It continues after `index`: the first position of a new region, or a
    /// snapshot.
    pub fn start(&mut self, region: RegionId, peer: PeerId, index: u64, term: u64) {
        self.push(region, peer, Op::Start { index, term });
    }

    /// Drops the region's log and hard state.
    pub fn clear(&mut self, region: RegionId, peer: PeerId) {
        self.push(region, peer, Op::Clear);
    }

    /// Appends the changes of another batch. Neither batch may be staged.
    pub fn extend(&mut self, other: LogBatch) {
        assert!(self.staged.is_none() && other.staged.is_none(), "a staged batch must not change");
        self.ops.extend(other.ops);
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// The size of the entries.
    pub fn bytes(&self) -> usize {
        let bytes = |op: &Op| match op {
            Op::Append(entries) | Op::Move(entries) => size(entries),
            _ => 24,
        };
        self.ops.iter().map(|(_, _, op)| bytes(op)).sum()
    }

    fn push(&mut self, region: RegionId, peer: PeerId, op: Op) {
        assert!(self.staged.is_none(), "a staged batch must not change");
        self.ops.push((region, peer, op));
    }
}

/// The index, the term and the digest of an entry, for checks. The digest covers type, data and
/// context.
pub fn mark(entry: &Entry) -> Mark {
    // Few entries have a context, so avoid the second hash.
    let context = if entry.context.is_empty() { 0 } else { xxh3_64(&entry.context) };
    let seed = context ^ u64::from(kind(entry));
    Mark { index: entry.index, term: entry.term, digest: xxh3_64_with_seed(&entry.data, seed) }
}

fn kind(entry: &Entry) -> u8 {
    match entry.entry_type {
        EntryType::EntryNormal => 0,
        EntryType::EntryConfChange => 1,
        EntryType::EntryConfChangeV2 => 2,
    }
}

/// The encoded size of an entry without context and data.
pub(super) const ENTRY: usize = 25;

/// The location of an entry in the body of a frame, and its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) offset: usize,
    pub(super) len: u32,
    pub(super) sum: u32,
}

/// Encodes records after `reserved` zero bytes for a header. Returns the location of each entry,
/// relative to the end of the header.
pub(super) fn encode(reserved: usize, ops: &[(RegionId, PeerId, Op)]) -> (Vec<u8>, Vec<Span>) {
    let entries = |op: &Op| match op {
        Op::Append(entries) | Op::Move(entries) => (21 + size(entries), entries.len()),
        _ => (41, 0),
    };
    let (bytes, count) =
        ops.iter().map(|(_, _, op)| entries(op)).fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    let (mut out, mut spans) = (Vec::with_capacity(reserved + bytes), Vec::with_capacity(count));
    out.resize(reserved, 0);
    for (region, peer, op) in ops {
        let (tag, numbers, entries): (u8, &[u64], &[Entry]) = match op {
            Op::Append(entries) => (1, &[], entries),
            Op::HardState(hard) => (2, &[hard.term, hard.vote, hard.commit], &[]),
            Op::Compact { index, term } => (3, &[*index, *term], &[]),
            Op::Clear => (4, &[], &[]),
            Op::Start { index, term } => (5, &[*index, *term], &[]),
            Op::Move(entries) => (6, &[], entries),
            Op::Base { index, term } => (7, &[*index, *term], &[]),
        };
        out.put_u8(tag);
        out.put_u64_le(*region);
        out.put_u64_le(*peer);
        numbers.iter().for_each(|number| out.put_u64_le(*number));
        if matches!(op, Op::Append(_) | Op::Move(_)) {
            out.put_u32_le(entries.len() as u32);
        }
        for entry in entries {
            let start = out.len();
            put_entry(&mut out, entry);
            let bytes = &out[start..];
            spans.push(Span { offset: start - reserved, len: bytes.len() as u32, sum: crc32c::crc32c(bytes) });
        }
    }
    (out, spans)
}

/// The encoded size of entries.
fn size(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| entry.data.len() + entry.context.len() + ENTRY).sum()
}

fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    out.put_u8(kind(entry));
    out.put_u64_le(entry.term);
    out.put_u64_le(entry.index);
    out.put_u32_le(entry.context.len() as u32);
    out.put_u32_le(entry.data.len() as u32);
    out.put_slice(&entry.context);
    out.put_slice(&entry.data);
}

/// Removes an entry from the front of `bytes`; `None` if it is malformed.
pub(super) fn take_entry(bytes: &mut Bytes) -> Option<Entry> {
    if bytes.len() < ENTRY {
        return None;
    }
    let entry_type = match bytes.get_u8() {
        0 => EntryType::EntryNormal,
        1 => EntryType::EntryConfChange,
        2 => EntryType::EntryConfChangeV2,
        _ => return None,
    };
    let mut entry = Entry { entry_type, ..Entry::default() };
    entry.term = bytes.get_u64_le();
    entry.index = bytes.get_u64_le();
    let context = bytes.get_u32_le() as usize;
    let data = bytes.get_u32_le() as usize;
    if bytes.len() < context.checked_add(data)? {
        return None;
    }
    // Copy, so that a cached entry does not keep the whole segment in memory.
    entry.context = Bytes::copy_from_slice(&bytes.split_to(context));
    entry.data = Bytes::copy_from_slice(&bytes.split_to(data));
    Some(entry)
}

/// A decoded record and the locations of its entries in the body.
pub(super) struct Record {
    pub(super) region: RegionId,
    pub(super) peer: PeerId,
    pub(super) op: Op,
    pub(super) spans: Vec<Span>,
}

/// Decodes the records of a body; `None` if it is malformed.
pub(super) fn decode(body: &Bytes) -> Option<Vec<Record>> {
    let mut rest = body.clone();
    let mut records = Vec::new();
    while rest.has_remaining() {
        if rest.len() < 17 {
            return None;
        }
        let tag = rest.get_u8();
        let region = rest.get_u64_le();
        let peer = rest.get_u64_le();
        let mut number = || (rest.len() >= 8).then(|| rest.get_u64_le());
        let mut spans = Vec::new();
        let op = match tag {
            2 => Op::HardState(HardState { term: number()?, vote: number()?, commit: number()? }),
            3 => Op::Compact { index: number()?, term: number()? },
            4 => Op::Clear,
            5 => Op::Start { index: number()?, term: number()? },
            7 => Op::Base { index: number()?, term: number()? },
            1 | 6 => {
                if rest.len() < 4 {
                    return None;
                }
                let count = rest.get_u32_le();
                let mut entries = Vec::new();
                for _ in 0..count {
                    let before = rest.clone();
                    let entry = take_entry(&mut rest)?;
                    let len = before.len() - rest.len();
                    spans.push(Span {
                        offset: body.len() - before.len(),
                        len: len as u32,
                        sum: crc32c::crc32c(&before[..len]),
                    });
                    entries.push(entry);
                }
                if tag == 1 { Op::Append(entries) } else { Op::Move(entries) }
            }
            _ => return None,
        };
        records.push(Record { region, peer, op, spans });
    }
    Some(records)
}
