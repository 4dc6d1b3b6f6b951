//! The storage engine: a log-structured merge tree with column families over one write-ahead log.
//!
//! [`write`] appends each write to the write-ahead log ([`log`]) and applies it to the
//! [`memtable`]. [`flush`] writes a full memtable to a sorted [`table`]. [`compaction`] merges
//! tables into deeper levels. The [`manifest`] records which tables exist. Reads ([`read`]) search
//! memtables and tables without locks, newest first. A [`Snapshot`] pins both. The engine runs as
//! four tasks of the process and reaches the disk only through [`Env`].
//!
//! After a failed write or sync the engine accepts no more writes: it cannot know which bytes
//! reached the disk until recovery ([`recover`]) reads them. Failed reads are retried and change
//! nothing.
//!
//! Large values are stored in [`blob`] files; tables hold references to them. The release decides
//! which blob formats the engine reads and writes ([`format`]). If a directory holds a format that
//! the release cannot read, the engine refuses to open it before it changes anything.
//!
//! The engine does not interpret keys, with one exception: compaction drops versions of a user key
//! that are older than the safe point ([`key`], [`record`]).

mod batch;
mod blob;
mod block;
mod block_cache;
mod compaction;
mod cursor;
pub mod env;
mod error;
pub mod fact;
mod files;
mod filter;
mod flush;
mod format;
mod ingest;
pub mod key;
mod log;
mod manifest;
mod memtable;
mod range;
mod read;
pub mod record;
mod recover;
pub mod site;
mod state;
pub mod table;
mod tombstone;
mod varint;
mod version;
mod write;

use std::sync::{Arc, atomic::Ordering::SeqCst};

use bytes::Bytes;
use release::Release;
use tokio::sync::oneshot;

pub use batch::{Family, WriteBatch};
pub use error::Error;
pub use read::{Iter, Snapshot};
pub use state::SafePoint;

use crate::env::{BoxFuture, Env};
use compaction::{Compactor, ManualCompaction};
use recover::Recovered;
use state::Shared;
use write::{Request, Writer, WriterSlot};

/// Sizes and limits of an engine.
#[derive(Clone, Debug)]
pub struct Options {
    /// A memtable of this size is flushed.
    pub memtable_bytes: usize,
    /// Writes stall while this many full memtables wait for their flush.
    pub immutable_max: usize,
    /// Level 0 is compacted once it holds this many tables.
    pub level_zero_files: usize,
    /// Writes stall while level 0 of any family holds this many tables.
    pub level_zero_stall: usize,
    /// Level 1 is compacted once it holds more bytes than this.
    pub level_base_bytes: u64,
    /// The size limit of each level is this many times the limit of the level above.
    pub level_ratio: u64,
    /// A compaction starts a new output table at this size.
    pub table_bytes: u64,
    /// Target size of a table's blocks.
    pub block_bytes: usize,
    /// Blocks are compressed from this level on, if that saves an eighth of their size. Tables
    /// above this level are rewritten soon, so compression is not worth its cost.
    pub compress_from: usize,
    /// Capacity of the block cache.
    pub cache_bytes: usize,
    /// Values of the family `default` that are at least this long go to blob files.
    pub blob_bytes_min: usize,
    /// A blob file is finished once it reaches this size.
    pub blob_file_bytes: u64,
    /// A blob file is collected once this many millionths of its bytes are dead.
    pub blob_dead_per_million: u64,
    /// A manifest of this size is replaced by a new one.
    pub manifest_bytes: u64,
    /// The release whose file formats the engine reads and writes.
    pub release: &'static Release,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            memtable_bytes: 3 << 19,
            immutable_max: 3,
            level_zero_files: 4,
            level_zero_stall: 16,
            level_base_bytes: 4 << 20,
            level_ratio: 8,
            table_bytes: 1 << 20,
            block_bytes: 4 << 10,
            compress_from: 2,
            cache_bytes: 4 << 20,
            blob_bytes_min: 32 << 10,
            blob_file_bytes: 64 << 20,
            blob_dead_per_million: 500_000,
            manifest_bytes: 1 << 20,
            release: Release::newest(),
        }
    }
}

impl Options {
    fn block_options(&self, level: usize) -> table::BlockOptions {
        table::BlockOptions { block_bytes: self.block_bytes, compress: level >= self.compress_from }
    }
}

/// An open engine. Cheap to clone. Its tasks end when it is stopped or when the last clone is
/// dropped.
#[derive(Clone)]
pub struct Engine {
    shared: Arc<Shared>,
    writer_slot: WriterSlot,
    _last: Arc<StopOnDrop>,
}

struct StopOnDrop(Arc<Shared>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Engine {
    /// Opens the engine in `dir` and recovers its content. Creates the directory if it is missing.
    pub fn open<E: From<fact::Fact> + 'static>(
        env: ::env::Env<E>,
        dir: &str,
        options: Options,
    ) -> BoxFuture<'_, Result<Engine, Error>> {
        Box::pin(Engine::recover(env.of_component(), dir, options))
    }

    async fn recover(env: Env, dir: &str, options: Options) -> Result<Engine, Error> {
        let Recovered { state, log } = recover::open(&env, dir, &options).await?;
        let sequence = state.sequence;
        let shared = Arc::new(Shared::new(env, dir.to_owned(), options, state));
        shared.report_version();
        let writer_slot = WriterSlot::new(Writer::new(shared.clone(), log, sequence));
        let engine = Engine {
            shared: shared.clone(),
            writer_slot: writer_slot.clone(),
            _last: Arc::new(StopOnDrop(shared.clone())),
        };
        engine.spawn("engine-write", writer_slot.serve(shared.clone()));
        engine.spawn("engine-flush", flush::run(shared.clone()));
        engine.spawn("engine-compact", Compactor::new(shared.clone()).run());
        engine.spawn("engine-remove", files::run(shared));
        Ok(engine)
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let shared = self.shared.clone();
        shared.running.fetch_add(1, SeqCst);
        let task = async move {
            task.await;
            shared.running.fetch_sub(1, SeqCst);
            shared.progress.notify_waiters();
        };
        let _ = self.shared.env.spawn(name, task);
    }

    /// Writes a batch atomically over all families. With `sync` the batch is durable on return.
    /// Without `sync` it is visible on return, and a crash that loses it also loses every later
    /// write. After an error the caller cannot know whether the batch was written.
    pub async fn write(&self, batch: WriteBatch, sync: bool) -> Result<(), Error> {
        if batch.is_empty() && !sync {
            return Ok(());
        }
        self.shared.queue.submit(&self.shared, Request::Write { batch, sync }).await
    }

    /// Like [`Engine::write`], but writes in the caller's task if no other write is in progress.
    /// The caller must poll the future to completion: if it is dropped halfway, the engine accepts
    /// no more writes.
    pub async fn write_inline(&self, batch: WriteBatch, sync: bool) -> Result<(), Error> {
        match self.writer_slot.write(&self.shared, batch, sync).await {
            Ok(done) => done,
            Err(batch) => self.write(batch, sync).await,
        }
    }

    /// Makes all earlier writes durable.
    pub async fn sync(&self) -> Result<(), Error> {
        self.write(WriteBatch::new(), true).await
    }

    pub async fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let (super_version, sequence) = self.shared.view();
        read::get(&super_version, sequence, family, key).await
    }

    /// The first key in `[start, end)` that has a value. An empty `end` means the end of the
    /// family.
    ///
    /// `first(Family::Write, &data_key(key), &versions_end(key))` finds the newest version of a
    /// user key. Such a search skips tables whose bloom filter excludes the user key.
    pub async fn first(&self, family: Family, start: &[u8], end: &[u8]) -> Result<Option<(Bytes, Bytes)>, Error> {
        let (super_version, sequence) = self.shared.view();
        read::first(&super_version, sequence, family, start, end).await
    }

    /// A consistent view of all families at this moment.
    pub fn snapshot(&self) -> Snapshot {
        let (super_version, sequence) = self.shared.view();
        Snapshot::new(super_version, sequence)
    }

    /// Moves external tables into the engine, all or none. They are newer than every earlier write,
    /// and durable on return.
    ///
    /// [`table::Writer`] must have finished each file on the same disk. Keep the files until this
    /// returns `Ok`. After an error or a crash, either all files are still in place and none is
    /// ingested, or the engine completes the ingestion when it opens.
    pub fn ingest(&self, files: Vec<(Family, String)>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let tables = ingest::inspect(&self.shared.env, files).await?;
            self.shared.queue.submit(&self.shared, Request::Ingest(tables)).await
        })
    }

    /// Writes all memtables to tables.
    pub async fn flush(&self) -> Result<(), Error> {
        self.shared.queue.submit(&self.shared, Request::Rotate).await?;
        let newest =
            self.shared.super_version().immutable.first().and_then(|memtable| memtable.segments.last().copied());
        let Some(newest) = newest else { return Ok(()) };
        let flushed =
            |shared: &Shared| !shared.super_version().immutable.iter().any(|table| table.segments[0] <= newest);
        self.shared.wait_until(|shared| flushed(shared) || shared.stop_cause().is_some()).await;
        if flushed(&self.shared) { Ok(()) } else { Err(self.shared.stop_cause().unwrap_or(Error::Stopped)) }
    }

    /// Flushes, then merges all tables that overlap `[start, end)` into one level. This removes
    /// overwritten and deleted values, and versions below the safe point.
    pub async fn compact(&self, family: Family, start: Bytes, end: Bytes) -> Result<(), Error> {
        self.flush().await?;
        let (reply, answer) = oneshot::channel();
        match &mut *self.shared.manual_compactions.lock() {
            Some(compactions) => compactions.push_back(ManualCompaction { family, start, end, reply }),
            None => return Err(self.shared.stop_cause().unwrap_or(Error::Stopped)),
        }
        self.shared.progress.notify_waiters();
        answer.await.unwrap_or_else(|_| Err(self.shared.stop_cause().unwrap_or(Error::Stopped)))
    }

    /// Approximate size of the data: tables, blob files and memtables.
    pub fn total_bytes(&self) -> u64 {
        let super_version = self.shared.super_version();
        let memtable_bytes: usize = super_version.memtables().map(|memtable| memtable.bytes()).sum();
        super_version.version.bytes() + memtable_bytes as u64
    }

    /// Sets the function that returns the safe point of a user key.
    ///
    /// Of the versions at or below the safe point, compactions keep only the newest one, and drop
    /// that one too if it is a deletion.
    pub fn set_safe_point(&self, safe_point: SafePoint) {
        *self.shared.safe_point.write() = Some(safe_point);
    }

    /// The error that made the engine reject writes: a failed write or sync, or corruption.
    pub fn failed(&self) -> Option<Error> {
        self.shared.failure()
    }

    /// Waits until the engine fails, and returns the error.
    pub async fn wait_for_failure(&self) -> Error {
        self.shared.wait_for_failure().await
    }

    /// Stops the engine's tasks and makes all accepted writes durable. Later requests fail.
    pub async fn stop(&self) -> Result<(), Error> {
        self.shared.stop();
        self.shared.wait_until(|shared| shared.running.load(SeqCst) == 0).await;
        self.shared.failure().map_or(Ok(()), Err)
    }
}
