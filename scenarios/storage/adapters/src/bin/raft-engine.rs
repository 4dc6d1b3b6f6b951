//! raft-engine, used as TiKV uses it: for the Raft logs of several regions.
//!
//! Each key belongs to one region, and each change to a key is an entry in that region's log. A commit may first
//! overwrite the log's tail, compact its head or clean the region. The same write then appends the removed values
//! again, so the entries always add up to the contents that the harness expects.
//!
//! The harness sees only those contents. So each write also stores a [`State`] that describes the region's log, as TiKV
//! stores its `RaftLocalState`, and reading a log that differs from its state is an error.

use std::{collections::BTreeMap, fs::File, io::Read as _, path::Path, process::ExitCode, thread, time::Duration};

use harness::{Seed, Stream};
use protobuf::well_known_types::BytesValue;
use raft_engine::{Command, Config, Engine, LogBatch, MessageExt, ReadableSize, internals::LogQueue};
use storage::{Batch, Contents, Error, Storage};

/// The keys are divided into so many shards. One region at a time holds a shard, which is its id modulo this number.
const SHARDS: u64 = 4;

/// The key under which a region stores its state.
const STATE_KEY: &[u8] = b"state";

struct RaftEngine(Engine);

impl Storage for RaftEngine {
    fn open(folder: &Path) -> Result<Self, Error> {
        // The simulated machine derives these bytes from the seed of the plan.
        let mut seed = [0; 8];
        File::open("/dev/urandom")?.read_exact(&mut seed)?;
        let mut stream = Seed::new(u64::from_le_bytes(seed)).stream();
        // A plan has few commits. With these limits, they still fill, rewrite and recycle files.
        let target_file_size = ReadableSize::kb(1 << stream.below(5));
        let engine = Engine::open(Config {
            dir: folder.join("log").to_string_lossy().into_owned(),
            target_file_size,
            purge_threshold: target_file_size * stream.range(2..=4),
            purge_rewrite_garbage_ratio: 0.2,
            prefill_for_recycle: stream.ratio(1, 4),
            ..Config::default()
        })?;
        // raft-engine syncs neither its new directory nor the names of its first files. Under `posix`, their loss would
        // hide all other failures.
        File::open(engine.path())?.sync_all()?;
        File::open(folder)?.sync_all()?;
        Ok(Self(engine))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        // The choices depend only on the batch, so they stay the same while `shrink` removes other steps.
        let bytes = batch.iter().flat_map(|(key, value)| key.iter().chain(value.iter().flatten()));
        let mut stream = Seed::new(hash(bytes)).stream();
        let mut regions = self.regions()?;
        let mut write = LogBatch::default();
        for shard in 0..SHARDS {
            let changes: Vec<_> = batch.iter().filter(|(key, _)| hash(key) % SHARDS == shard).collect();
            if changes.is_empty() {
                continue;
            }
            let mut region = regions.remove(&shard).map_or_else(|| Ok(Region::new(shard)), |id| self.region(id))?;
            let mut contents = region.contents();
            changes.into_iter().for_each(|(key, value)| apply(&mut contents, key, value.as_deref()));
            region.cut(self.0.file_span(LogQueue::Append).1, &mut stream, &mut write);
            region.append(&contents, &mut stream, &mut write)?;
        }
        match stream.below(5) {
            0 => self.write(write),
            1 => self.purge().and_then(|()| self.write(write)),
            2 => self.write(write).and_then(|()| self.purge()),
            // TiKV purges on a thread of its own. The delay lets the write begin at any point of the purge.
            _ => thread::scope(|scope| {
                let purge = scope.spawn(|| self.purge());
                thread::sleep(Duration::from_micros(stream.below(30)));
                let written = self.write(write);
                purge.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(written)
            }),
        }
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let mut contents = Contents::new();
        for id in self.regions()?.into_values() {
            contents.extend(self.region(id)?.contents());
        }
        Ok(contents)
    }

    fn maintain(&mut self, _: u64) -> Result<(), Error> {
        for id in self.regions()?.into_values() {
            if let Some(state) = self.state(id)? {
                self.0.compact_to(id, state.first);
            }
        }
        self.purge()
    }
}

impl RaftEngine {
    fn write(&self, mut write: LogBatch) -> Result<(), Error> {
        self.0.write(&mut write, true)?;
        Ok(())
    }

    /// Purges files, and ignores the request to compact regions. raft-engine must then rewrite their entries.
    fn purge(&self) -> Result<(), Error> {
        self.0.purge_expired_files()?;
        Ok(())
    }

    fn state(&self, id: u64) -> Result<Option<State>, Error> {
        let decode = |bytes: Vec<u8>| State::decode(&bytes).ok_or_else(|| format!("region {id} has a damaged state"));
        Ok(self.0.get(id, STATE_KEY).map(decode).transpose()?)
    }

    /// Returns the id of the region that holds each shard.
    fn regions(&self) -> Result<BTreeMap<u64, u64>, Error> {
        let mut regions = BTreeMap::new();
        for id in self.0.raft_groups() {
            if self.state(id)?.is_some() {
                if let Some(other) = regions.insert(id % SHARDS, id) {
                    return Err(format!("region {} was cleaned, but is back", id.min(other)).into());
                }
            } else if self.0.first_index(id).is_some() {
                return Err(format!("region {id} has entries, but no state").into());
            }
        }
        Ok(regions)
    }

    /// Reads the log of a region, and compares it with the region's state.
    fn region(&self, id: u64) -> Result<Region, Error> {
        let state = self.state(id)?.ok_or_else(|| format!("region {id} has no state"))?;
        let (first, last) = (self.0.first_index(id).unwrap_or(0), self.0.last_index(id).unwrap_or(0));
        if first > state.first || last != state.last {
            let expected = state.first..=state.last;
            return Err(format!("region {id} has the entries {first}..={last}, not {expected:?}").into());
        }
        // A purge does not rewrite `Command::Compact`, so the command lasts only as long as the file that holds it.
        let is_compacted = self.0.file_span(LogQueue::Append).0 <= state.compacted_in_file;
        let lowest = if is_compacted { state.compacted } else { state.created };
        if first < lowest {
            return Err(format!("region {id} has entry {first} again, which was removed up to {lowest}").into());
        }
        let mut messages = Vec::new();
        self.0.fetch_entries_to::<Entry>(id, state.first, last + 1, None, &mut messages)?;
        let entries: Option<Vec<_>> = messages.iter().map(|message| Entry::decode(&message.value)).collect();
        let entries = entries.filter(|entries| digest(entries) == state.digest);
        let entries = entries.ok_or_else(|| format!("region {id} has other entries than those that were written"))?;
        Ok(Region { id, state, entries })
    }
}

/// A region and the entries that it needs, which are those from `state.first` on.
struct Region {
    id: u64,
    state: State,
    entries: Vec<Entry>,
}

impl Region {
    fn new(shard: u64) -> Self {
        Self { id: SHARDS + shard, state: State::empty(1, 1), entries: Vec::new() }
    }

    fn contents(&self) -> Contents {
        let mut contents = Contents::new();
        for entry in self.entries.iter().filter(|entry| !entry.key.is_empty()) {
            apply(&mut contents, &entry.key, Some(&entry.value[..]).filter(|value| !value.is_empty()));
        }
        contents
    }

    /// Removes some entries, or none. `file` is the active file of the append queue.
    fn cut(&mut self, file: u64, stream: &mut Stream, write: &mut LogBatch) {
        if self.entries.is_empty() {
            return;
        }
        let count = stream.range(1..=self.entries.len() as u64);
        match stream.below(12) {
            // A new leader overwrites the tail.
            0..3 => {
                self.entries.truncate(self.entries.len() - count as usize);
                self.state.term += 1;
            }
            // The head is compacted, either in this write, or later by `compact_to`, which does not sync.
            3..7 => {
                self.entries.drain(..count as usize);
                self.state.first += count;
                if stream.ratio(2, 3) {
                    write.add_command(self.id, Command::Compact { index: self.state.first });
                    (self.state.compacted, self.state.compacted_in_file) = (self.state.first, file);
                }
            }
            // A snapshot replaces the log, or the region is destroyed and another one takes its keys.
            7 | 8 => {
                write.add_command(self.id, Command::Clean);
                self.entries.clear();
                self.state = State::empty(self.state.first + count + stream.below(8), self.state.term + 1);
                self.id += SHARDS * stream.below(2);
            }
            _ => {}
        }
    }

    /// Appends the entries that lead to these contents, and some that change nothing. Then stores the state.
    fn append(&mut self, contents: &Contents, stream: &mut Stream, write: &mut LogBatch) -> Result<(), Error> {
        let old = self.contents();
        let deleted = old.keys().filter(|key| !contents.contains_key(*key)).map(|key| (key.clone(), Vec::new()));
        let changed = contents.clone().into_iter().filter(|(key, value)| old.get(key) != Some(value));
        let padding = padding(stream).into_iter().map(|value| (Vec::new(), value));
        let kept = self.entries.len();
        for (key, value) in deleted.chain(changed).chain(padding) {
            let index = self.state.first + self.entries.len() as u64;
            self.entries.push(Entry { index, term: self.state.term, key, value });
        }
        self.state.last = self.state.first + self.entries.len() as u64 - 1;
        self.state.digest = digest(&self.entries);
        let message = |entry: &Entry| BytesValue { value: entry.encode(), ..BytesValue::default() };
        write.add_entries::<Entry>(self.id, &self.entries[kept..].iter().map(message).collect::<Vec<_>>())?;
        write.put(self.id, STATE_KEY.to_vec(), self.state.encode())?;
        Ok(())
    }
}

/// Returns the values of entries that change nothing. There is at least one, because only an entry can overwrite a
/// tail, and because TiKV never compacts its last entry.
fn padding(stream: &mut Stream) -> Vec<Vec<u8>> {
    let (count, bytes) = match stream.below(24) {
        // A purge delays the rewrite of a region with 32 entries.
        0 => (40, 8),
        // A purge splits a rewrite of more than 128 KiB into several writes.
        1 => (4, 48 << 10),
        _ => (stream.range(1..=3), stream.below(600) as usize),
    };
    let random_bytes = if stream.ratio(1, 2) { bytes } else { bytes / 64 };
    let value = |_| {
        let mut value = vec![1; bytes];
        stream.fill(&mut value[..random_bytes]);
        value
    };
    (0..count).map(value).collect()
}

/// The expected contents of the log of a region.
struct State {
    term: u64,
    /// The first entry that the region needs. Earlier ones may still wait for their compaction.
    first: u64,
    last: u64,
    /// The hash of the entries from `first` to `last`.
    digest: u64,
    /// The first entry since the region was cleaned.
    created: u64,
    /// The index of the last `Command::Compact` that was synced.
    compacted: u64,
    /// That command is in this file of the append queue, or in a later one.
    compacted_in_file: u64,
}

impl State {
    const fn empty(first: u64, term: u64) -> Self {
        Self { term, first, last: first - 1, digest: 0, created: first, compacted: first, compacted_in_file: 0 }
    }

    fn encode(&self) -> Vec<u8> {
        let Self { term, first, last, digest, created, compacted, compacted_in_file } = *self;
        [term, first, last, digest, created, compacted, compacted_in_file].map(u64::to_le_bytes).concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let ([term, first, last, digest, created, compacted, compacted_in_file], _) = numbers(bytes)?;
        Some(Self { term, first, last, digest, created, compacted, compacted_in_file })
    }
}

/// An entry of a log. One without a key changes nothing, and one without a value deletes its key.
struct Entry {
    index: u64,
    term: u64,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Entry {
    fn encode(&self) -> Vec<u8> {
        let header = [self.index, self.term, self.key.len() as u64].map(u64::to_le_bytes);
        [header.as_flattened(), &self.key, &self.value].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let ([index, term, key_bytes], rest) = numbers(bytes)?;
        let (key, value) = rest.split_at_checked(key_bytes as usize)?;
        Some(Self { index, term, key: key.to_vec(), value: value.to_vec() })
    }
}

impl MessageExt for Entry {
    type Entry = BytesValue;

    fn index(message: &BytesValue) -> u64 {
        numbers(&message.value).map_or(0, |([index], _)| index)
    }
}

/// Splits `N` numbers off the beginning of some bytes.
fn numbers<const N: usize>(mut bytes: &[u8]) -> Option<([u64; N], &[u8])> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        let (first, rest) = bytes.split_first_chunk()?;
        (*number, bytes) = (u64::from_le_bytes(*first), rest);
    }
    Some((numbers, bytes))
}

fn apply(contents: &mut Contents, key: &[u8], value: Option<&[u8]>) {
    match value {
        Some(value) => contents.insert(key.to_vec(), value.to_vec()),
        None => contents.remove(key),
    };
}

fn digest(entries: &[Entry]) -> u64 {
    entries.iter().fold(Seed::new(0), |seed, entry| seed.split(hash(&entry.encode()))).value()
}

/// FNV-1a. Unlike the hasher of the standard library, it is the same in every build, so seeds keep their meaning.
fn hash<'a>(bytes: impl IntoIterator<Item = &'a u8>) -> u64 {
    bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

fn main() -> ExitCode {
    storage::main::<RaftEngine>()
}
