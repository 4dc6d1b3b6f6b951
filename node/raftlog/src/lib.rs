//! The raft log: one append-only stream of segments holds the logs of all regions of a store.
//!
//! A [`LogBatch`] is written atomically. Memory holds the term and the location of every entry, and
//! the newest entries themselves. Older entries are read back from the segments. Truncated logs
//! leave dead records behind. [`RaftLog::collect`] deletes old segments, oldest first, and moves
//! the few records that are still live to the end of the stream.
//!
//! The first failed write or sync stops the log permanently. After a failed sync the log cannot know
//! which bytes are on disk, and a retry could report success for lost bytes.
//!
//! The raft log and the engine are not written atomically. Store recovery handles a crash between
//! the two writes.

mod collect;
pub mod env;
pub mod fact;
mod layout;
mod memory;
mod migrate;
mod record;
mod recover;
mod segment;
pub mod site;

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, io, sync::Arc};

use events::Text;
use parking_lot::Mutex;
use raft::eraftpb::Entry;

use crate::{
    env::{BoxFuture, Env, Open, read_exact_at},
    fact::{Mark, Marks},
};
use fact::Fact;
pub use layout::Layout;
use memory::{Memory, Place, Segment, size};
pub use migrate::{check_layout, export, import};
pub use record::{HardState, LogBatch, mark};
use record::{Op, take_entry};
use segment::{FRAME, Frame, HEADER};

/// Identifies a region. Ids are never reused.
pub type RegionId = u64;
/// Identifies one replica of a region. Ids are never reused, not even after the peer is removed.
pub type PeerId = u64;

/// An open log, and the logs of all regions.
type Opened = Result<(RaftLog, BTreeMap<RegionId, Recovered>), Error>;

#[derive(Clone, Debug)]
pub struct Options {
    /// The directory that holds the log.
    pub layout: Layout,
    /// A segment that has reached this size takes no more frames.
    pub segment_bytes: u64,
    /// Memory for cached entries of all regions. Entries that are not on disk yet may exceed it.
    pub cache_bytes: usize,
    /// A segment is emptied only if the live entries in it are at most this many bytes.
    pub rewrite_bytes: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options { layout: Layout::New, segment_bytes: 32 << 20, cache_bytes: 32 << 20, rewrite_bytes: 4 << 20 }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    #[error("raft log: cannot {action} {path}: {source}")]
    Io {
        /// The operation, such as `sync`.
        action: &'static str,
        /// The file or directory.
        path: String,
        source: Arc<io::Error>,
    },
    /// A file differs from what the log wrote, and no crash explains the difference.
    #[error("raft log: {path} is corrupt at {offset}: {detail}")]
    Corrupt { path: String, offset: u64, detail: &'static str },
    /// Entries are missing in the middle of a region's log.
    #[error("raft log: region {region} misses entries before index {index}")]
    Gap {
        region: RegionId,
        /// The first entry after the gap.
        index: u64,
    },
    /// The directory holds a log in a layout that this release does not read. Nothing was changed.
    #[error("raft log: release {release} cannot read `{path}`, which has raft-log version {layout}")]
    Refused {
        /// The directory of that log.
        path: String,
        /// The version of its layout.
        layout: u64,
        release: &'static str,
    },
    /// Both layouts hold a log, and no marker tells which one is valid.
    #[error("raft log: both `{old}` and `{new}` hold a log, and no marker tells which one is valid")]
    TwoLogs { old: String, new: String },
    /// The log stopped after an earlier failure.
    #[error("raft log: stopped after an earlier failure: {0}")]
    Stopped(Arc<Error>),
    /// The future of an earlier write was dropped, so the content of the file is unknown.
    #[error("raft log: an earlier write to {path} was dropped before it finished")]
    Abandoned {
        /// The segment.
        path: String,
    },
    /// The log does not have the requested entries.
    #[error("raft log: region {region} has no entries {low}..{high}")]
    Missing {
        region: RegionId,
        /// The first requested index.
        low: u64,
        /// The index after the last requested one.
        high: u64,
    },
}

impl Error {
    fn io(action: &'static str, path: &str, source: io::Error) -> Error {
        Error::Io { action, path: path.to_owned(), source: Arc::new(source) }
    }
}

/// The log of one region after a start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The peer that wrote the log.
    pub peer: PeerId,
    /// All zero if the log has none.
    pub hard_state: HardState,
    /// The index and the term before the first entry. The term may be unknown.
    pub truncated: (u64, Option<u64>),
    /// The index of the first entry; if there is none, the index of the next one.
    pub first_index: u64,
    /// The index of the last entry; if there is none, the truncated index.
    pub last_index: u64,
    pub entries: Vec<Mark>,
}

/// The result of a read that looks only at memory.
#[derive(Clone, Debug, PartialEq)]
pub enum Fetch {
    /// The entries, cut at the byte limit. A range that is not empty yields at least one.
    Ready(Vec<Entry>),
    /// Some entries are only on disk. Use [`RaftLog::fetch`].
    Cold,
    /// The first entry was truncated.
    Compacted,
    /// The range ends after the last entry, or the region has no log.
    Missing,
}

/// The logs of all regions of a store. Cheap to clone.
#[derive(Clone)]
pub struct RaftLog {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    dir: String,
    options: Options,
    memory: Mutex<Memory>,
    writer: tokio::sync::Mutex<Writer>,
}

/// The position of the next frame.
struct Writer {
    /// `None` before the first segment exists.
    active: Option<Segment>,
    number: u64,
    end: u64,
    synced: u64,
    sequence: u64,
    /// True while a write is in progress. It stays true if the write's future is dropped.
    is_writing: bool,
    stopped: Option<Arc<Error>>,
}

impl RaftLog {
    /// Opens the log in `dir` and recovers the logs of all regions. Creates the layout's directory
    /// if it is missing.
    pub fn open<E: From<Fact> + 'static>(env: ::env::Env<E>, dir: &str, options: Options) -> BoxFuture<'_, Opened> {
        Box::pin(RaftLog::recover(env.of_component(), dir, options))
    }

    async fn recover(env: Env, dir: &str, options: Options) -> Opened {
        let path = options.layout.path(dir);
        env.disk.create_dir(&path).await.map_err(|error| Error::io("create", &path, error))?;
        env.disk.sync_dir(dir).await.map_err(|error| Error::io("sync", dir, error))?;
        let replayed = recover::replay(&env, &path, &options).await?;
        env.disk.sync_dir(&path).await.map_err(|error| Error::io("sync", &path, error))?;
        let mut regions = BTreeMap::new();
        for ((region, log), marks) in replayed.memory.logs.iter().zip(replayed.marks.into_values()) {
            let recovered = Recovered {
                peer: log.peer,
                hard_state: log.hard,
                truncated: (log.base.index, log.term(log.base.index)),
                first_index: log.first(),
                last_index: log.last(),
                entries: marks,
            };
            regions.insert(*region, recovered);
        }
        let active = replayed.end.and_then(|_| replayed.memory.segments.values().next_back().cloned());
        let end = replayed.end.unwrap_or(0);
        let writer = Writer {
            number: replayed.next_segment - 1,
            end,
            synced: end,
            sequence: replayed.sequence,
            is_writing: false,
            stopped: None,
            active,
        };
        env.emit(Fact::Opened { regions: regions.len() as u64, records: replayed.records, torn: replayed.torn });
        if let Some(active) = &writer.active {
            env.emit(Fact::Synced { file: active.path.clone(), end });
        }
        for (region, found) in &regions {
            let HardState { term, vote, commit } = found.hard_state;
            env.emit(Fact::Recovered {
                region: *region,
                peer: found.peer,
                first: found.first_index,
                marks: Marks(found.entries.as_slice().into()),
                term,
                vote,
                commit,
            });
        }
        let inner = Inner {
            env,
            dir: path,
            options,
            memory: Mutex::new(replayed.memory),
            writer: tokio::sync::Mutex::new(writer),
        };
        Ok((RaftLog { inner: Arc::new(inner) }, regions))
    }

    /// Makes the changes of a batch visible to readers before they are written. The caller must
    /// write all staged batches of a region, in the order in which it staged them. Until then the
    /// log keeps the segments that recovery would need. Staging a batch twice has no effect.
    pub fn stage(&self, batch: &mut LogBatch) {
        if batch.staged.is_none() && !batch.is_empty() {
            batch.staged = Some(self.inner.memory.lock().stage(&mut batch.ops));
        }
    }

    /// Appends a batch and optionally syncs it. Stages the batch if necessary. After an error every
    /// later call returns [`Error::Stopped`].
    pub async fn write(&self, mut batch: LogBatch, sync: bool) -> Result<(), Error> {
        let mut writer = self.inner.writer.lock().await;
        self.stage(&mut batch);
        self.inner.guarded(&mut writer, Some(&batch), sync).await
    }

    /// Syncs all written batches.
    pub async fn sync(&self) -> Result<(), Error> {
        let mut writer = self.inner.writer.lock().await;
        self.inner.guarded(&mut writer, None, true).await
    }

    /// The term of an entry, or of the position before the first entry.
    pub fn term(&self, region: RegionId, index: u64) -> Option<u64> {
        self.inner.memory.lock().logs.get(&region)?.term(index)
    }

    /// The index of the first entry; if there is none, the index of the next one. `None` if the
    /// region has no log.
    pub fn first_index(&self, region: RegionId) -> Option<u64> {
        Some(self.inner.memory.lock().logs.get(&region)?.first())
    }

    /// The index of the last entry; if there is none, the truncated index. `None` if the region has
    /// no log.
    pub fn last_index(&self, region: RegionId) -> Option<u64> {
        Some(self.inner.memory.lock().logs.get(&region)?.last())
    }

    pub fn hard_state(&self, region: RegionId) -> Option<HardState> {
        Some(self.inner.memory.lock().logs.get(&region)?.hard)
    }

    /// The size of all entries in memory.
    pub fn cached_bytes(&self) -> usize {
        self.inner.memory.lock().cached_bytes()
    }

    /// The size of all segments on disk, including dead records.
    pub async fn disk_bytes(&self) -> Result<u64, Error> {
        let segments: Vec<Segment> = self.inner.memory.lock().segments.values().cloned().collect();
        let mut total = 0;
        for segment in segments {
            total += segment.file.len().await.map_err(|error| Error::io("measure", segment.path.as_str(), error))?;
        }
        Ok(total)
    }

    /// Reads the entries `low..high` from memory, up to `max_bytes` but at least one.
    pub fn entries(&self, region: RegionId, low: u64, high: u64, max_bytes: u64) -> Fetch {
        let memory = self.inner.memory.lock();
        let Some(log) = memory.logs.get(&region) else { return Fetch::Missing };
        if low < log.first() {
            return Fetch::Compacted;
        }
        if high > log.last() + 1 {
            return Fetch::Missing;
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in low..high {
            let Some(entry) = log.slot(index).and_then(|slot| slot.cached.as_ref()) else { return Fetch::Cold };
            bytes += size(entry) as u64;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push((**entry).clone());
        }
        Fetch::Ready(entries)
    }

    /// Reads the entries `low..high` from memory or disk, up to `max_bytes` but at least one.
    pub async fn fetch(&self, region: RegionId, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Entry>, Error> {
        let mut found = Vec::new();
        {
            let memory = self.inner.memory.lock();
            let missing = Error::Missing { region, low, high };
            let log = memory.logs.get(&region).ok_or(missing.clone())?;
            let mut bytes = 0;
            for index in low..high {
                let slot = log.slot(index).ok_or(missing.clone())?;
                bytes += match (&slot.cached, slot.place) {
                    (Some(entry), _) => size(entry) as u64,
                    (None, place) => u64::from(place.expect("an uncached entry has a location").len),
                };
                if bytes > max_bytes && !found.is_empty() {
                    break;
                }
                found.push(match (&slot.cached, slot.place) {
                    (Some(entry), _) => EntrySource::Cached((**entry).clone()),
                    (None, place) => {
                        let place = place.expect("an uncached entry has a location");
                        let segment = memory.segments.get(&place.segment).expect("segments with live entries exist");
                        EntrySource::OnDisk(place, segment.clone())
                    }
                });
            }
        }
        collect::read(found).await
    }

    /// Deletes old segments, oldest first, after it has moved their few live records to the end of
    /// the stream. Returns the number of deleted segments.
    pub async fn collect(&self) -> Result<u64, Error> {
        collect::collect(&self.inner).await
    }
}

/// The source of an entry.
enum EntrySource {
    Cached(Entry),
    OnDisk(Place, Segment),
}

impl Inner {
    /// Runs one write. A failure stops the log, and so does a write whose future was dropped.
    async fn guarded(&self, writer: &mut Writer, batch: Option<&LogBatch>, sync: bool) -> Result<(), Error> {
        if let Some(cause) = &writer.stopped {
            return Err(Error::Stopped(cause.clone()));
        }
        if writer.is_writing {
            let path = writer.active.as_ref().map_or(&*self.dir, |segment| segment.path.as_str()).to_owned();
            writer.stopped = Some(Arc::new(Error::Abandoned { path: path.clone() }));
            return Err(Error::Abandoned { path });
        }
        writer.is_writing = true;
        let mut result = Ok(());
        if let Some(batch) = batch.filter(|batch| !batch.is_empty()) {
            result = self.append(writer, batch).await;
        }
        if sync && result.is_ok() {
            result = self.sync(writer).await;
        }
        writer.is_writing = false;
        if let Err(error) = &result {
            writer.stopped = Some(Arc::new(error.clone()));
        }
        result
    }

    async fn append(&self, writer: &mut Writer, batch: &LogBatch) -> Result<(), Error> {
        if writer.active.is_none() || writer.end >= self.options.segment_bytes {
            self.rotate(writer).await?;
        }
        let Segment { path, file } = writer.active.clone().expect("rotate starts a segment");
        let (body, spans) = record::encode(FRAME, &batch.ops);
        let frame =
            Frame { segment: writer.number, offset: writer.end, sequence: writer.sequence, durable: writer.synced };
        let bytes = frame.seal(body);
        let len = bytes.len() as u64;
        let at = file.append(bytes).await.map_err(|error| Error::io("append to", path.as_str(), error))?;
        if at != writer.end {
            let detail = "the file has an unexpected length";
            return Err(Error::Corrupt { path: path.as_str().to_owned(), offset: at, detail });
        }
        writer.end += len;
        writer.sequence += 1;
        self.memory.lock().record_places(batch.staged, &batch.ops, &spans, (frame.segment, frame.offset));
        self.emit_facts(batch, &path, writer.end);
        Ok(())
    }

    fn emit_facts(&self, batch: &LogBatch, file: &Text, end: u64) {
        for (region, peer, op) in &batch.ops {
            let (region, peer) = (*region, *peer);
            let file = file.clone();
            self.env.emit(match op {
                Op::Append(entries) => {
                    Fact::Appended { region, peer, marks: Marks(entries.iter().map(mark).collect()), file, end }
                }
                Op::HardState(HardState { term, vote, commit }) => {
                    Fact::HardStateWritten { region, peer, term: *term, vote: *vote, commit: *commit, file, end }
                }
                Op::Compact { index, .. } => Fact::Compacted { region, peer, index: index + 1 },
                Op::Start { index, term } => Fact::Restarted { region, peer, index: *index, term: *term, file, end },
                Op::Clear => Fact::Cleared { region, peer },
                Op::Move(_) | Op::Base { .. } => continue,
            });
        }
    }

    async fn sync(&self, writer: &mut Writer) -> Result<(), Error> {
        let Some(Segment { path, file }) = writer.active.clone() else { return Ok(()) };
        if writer.synced == writer.end {
            return Ok(());
        }
        file.sync().await.map_err(|error| Error::io("sync", path.as_str(), error))?;
        writer.synced = writer.end;
        self.env.emit(Fact::Synced { file: path, end: writer.end });
        Ok(())
    }

    /// Starts a new segment. Syncs the old one first, so that only the last segment can have a torn
    /// tail.
    async fn rotate(&self, writer: &mut Writer) -> Result<(), Error> {
        self.sync(writer).await?;
        let number = writer.number + 1;
        let path = layout::join(&self.dir, &segment::name(number));
        let made = self.env.disk.open(&path, Open::Truncate).await;
        let file = made.map_err(|error| Error::io("create", &path, error))?;
        let header = segment::header(number, writer.sequence);
        file.append(header).await.map_err(|error| Error::io("append to", &path, error))?;
        file.sync().await.map_err(|error| Error::io("sync", &path, error))?;
        self.env.disk.sync_dir(&self.dir).await.map_err(|error| Error::io("sync", &self.dir, error))?;
        let segment = Segment { path: Text::from(path), file };
        self.memory.lock().segments.insert(number, segment.clone());
        writer.active = Some(segment);
        writer.number = number;
        writer.end = HEADER as u64;
        writer.synced = HEADER as u64;
        Ok(())
    }
}
