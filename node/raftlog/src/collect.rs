//! Garbage collection of segments, and reading entries from disk.
//!
//! Only the oldest segment can be deleted. A newer one may hold a record that deletes entries in an
//! older one, and recovery needs that record as long as the older segment exists.
//!
//! Before the log deletes a segment, it syncs the current one: the records that made the old
//! content obsolete may not be durable yet. It makes each deletion durable before the next one. A
//! crash can undo deletions in any order, and a gap between the segments would look like a lost
//! segment.

use std::sync::Arc;

use bytes::Bytes;
use failpoints::defect;
use raft::eraftpb::Entry;
use release::test_defects;

use super::{
    EntrySource, Error, Inner, LogBatch, Writer, fact::Fact, memory::Segment, read_exact_at, record::Op, take_entry,
};
use crate::{PeerId, RegionId};

/// Entries are read together if at most this many bytes are between them.
const GAP: u64 = 4096;

/// Deletes the segments that can go; see [`super::RaftLog::collect`].
pub(super) async fn collect(inner: &Inner) -> Result<u64, Error> {
    let mut removed = 0;
    loop {
        let mut writer = inner.writer.lock().await;
        let Some((number, segment, records)) = next_collectable(inner, &writer) else { break };
        let mut batch = LogBatch::new();
        for (region, peer, record) in records {
            batch.ops.push(match record {
                LiveRecord::Op(op) => (region, peer, op),
                LiveRecord::Entries(found) => (region, peer, Op::Move(read(found).await?)),
            });
        }
        let sync = !defect!(inner.env.points, test_defects::SEGMENTS_GO_EARLY);
        inner.guarded(&mut writer, Some(&batch), sync).await?;
        let path = segment.path;
        if let Some(active) = &writer.active {
            inner.env.emit(Fact::Rewritten { path: path.clone(), file: active.path.clone(), end: writer.end });
        }
        inner.env.emit(Fact::Removing { path: path.clone() });
        inner.memory.lock().segments.remove(&number);
        // If the deletion fails, the next start reads the file again. A later segment has the same
        // records.
        if let Err(error) = remove(inner, path.as_str()).await {
            writer.stopped = Some(Arc::new(error.clone()));
            return Err(error);
        }
        removed += 1;
    }
    Ok(removed)
}

async fn remove(inner: &Inner, path: &str) -> Result<(), Error> {
    inner.env.disk.remove(path).await.map_err(|error| Error::io("remove", path, error))?;
    inner.env.disk.sync_dir(&inner.dir).await.map_err(|error| Error::io("sync", &inner.dir, error))
}

type LiveRecords = Vec<(RegionId, PeerId, LiveRecord)>;

/// A live record to write again before its segment is deleted.
enum LiveRecord {
    Op(Op),
    Entries(Vec<EntrySource>),
}

/// The oldest segment and its live records; `None` if the segment must stay.
fn next_collectable(inner: &Inner, writer: &Writer) -> Option<(u64, Segment, LiveRecords)> {
    let memory = inner.memory.lock();
    let (number, segment) = memory.segments.first_key_value().map(|(number, segment)| (*number, segment.clone()))?;
    if number == writer.number || memory.is_pinned(number) {
        return None;
    }
    let mut records = Vec::new();
    let mut bytes = 0;
    for (region, log) in &memory.logs {
        if log.base_segment == Some(number) {
            let (index, term) = (log.base.index, log.base.term);
            records.push((*region, log.peer, LiveRecord::Op(Op::Base { index, term })));
        }
        if log.hard_segment == Some(number) {
            records.push((*region, log.peer, LiveRecord::Op(Op::HardState(log.hard))));
        }
        let mut live_entries = Vec::new();
        for slot in &log.slots {
            let Some(place) = slot.place.filter(|place| place.segment == number) else { continue };
            bytes += u64::from(place.len);
            live_entries.push(match &slot.cached {
                Some(entry) => EntrySource::Cached((**entry).clone()),
                None => EntrySource::OnDisk(place, segment.clone()),
            });
        }
        if bytes > inner.options.rewrite_bytes {
            return None;
        }
        if !live_entries.is_empty() {
            records.push((*region, log.peer, LiveRecord::Entries(live_entries)));
        }
    }
    Some((number, segment, records))
}

/// Reads entries and verifies their checksums. Reads neighbouring entries together.
pub(super) async fn read(found: Vec<EntrySource>) -> Result<Vec<Entry>, Error> {
    let mut entries = Vec::with_capacity(found.len());
    let mut rest = &found[..];
    while let Some((first, more)) = rest.split_first() {
        let (place, segment) = match first {
            EntrySource::Cached(entry) => {
                entries.push(entry.clone());
                rest = more;
                continue;
            }
            EntrySource::OnDisk(place, segment) => (place, segment),
        };
        let mut end = place.offset + u64::from(place.len);
        let mut count = 1;
        for next in more {
            let EntrySource::OnDisk(next, _) = next else { break };
            if next.segment != place.segment || next.offset < end || next.offset > end + GAP {
                break;
            }
            end = next.offset + u64::from(next.len);
            count += 1;
        }
        let (run, more) = rest.split_at(count);
        let path = segment.path.as_str();
        let bytes = read_exact_at(&*segment.file, place.offset, (end - place.offset) as usize).await;
        let bytes = bytes.map_err(|error| Error::io("read", path, error))?;
        for entry in run {
            let EntrySource::OnDisk(entry, _) = entry else { unreachable!("the run has only entries on disk") };
            let start = (entry.offset - place.offset) as usize;
            entries.push(parse(bytes.slice(start..start + entry.len as usize), entry.sum).ok_or_else(|| {
                let detail = "an entry has a wrong checksum";
                Error::Corrupt { path: path.to_owned(), offset: entry.offset, detail }
            })?);
        }
        rest = more;
    }
    Ok(entries)
}

fn parse(mut bytes: Bytes, sum: u32) -> Option<Entry> {
    if crc32c::crc32c(&bytes) != sum {
        return None;
    }
    take_entry(&mut bytes)
}
