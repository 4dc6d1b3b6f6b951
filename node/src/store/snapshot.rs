//! The snapshot manager. It knows the snapshot files on disk and their users, and decides when
//! files may be deleted.
//!
//! A task that builds, sends, receives or applies a snapshot holds a [`Registration`] while it
//! works. The files of a registered snapshot are not deleted by other tasks, and a snapshot that is
//! being deleted cannot be registered. The meta file makes a snapshot complete. It is written last
//! and deleted first.
//!
//! The manager also knows which received snapshots the *durable* states of peers refer to. After a
//! restart the store needs these files, even if the peer's state in memory is already newer.
//!
//! [`build`] and [`apply`] work with the content of snapshots, [`send`] and [`receive`] transfer
//! them, and [`collect`] deletes unused ones.

pub mod apply;
pub mod build;
pub mod collect;
pub mod content;
pub mod file;
mod rate_limit;
pub mod receive;
pub mod send;
pub mod site;

#[cfg(test)]
mod tests;

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use failpoints::mark;
use parking_lot::Mutex;
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::fact::snapshot::Fact;
use crate::{
    engine,
    env::{Env, Instant, Open, Stat, read_exact_at},
    fact::Text,
    region::RegionId,
};
pub use file::{FAMILIES, Files, Key, Meta, Side};

/// The number of failed attempts after which a store stops building a snapshot. It starts again
/// when a follower needs one.
pub const ATTEMPTS_MAX: u64 = 5;

/// The pause between two attempts to delete an unfinished snapshot.
const DISCARD_PAUSE: Duration = Duration::from_millis(100);

/// The settings of the snapshot manager.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory of the snapshot files.
    pub dir: String,
    /// If all snapshots together are larger, the collector deletes the oldest unused ones that were
    /// built here.
    pub size_limit_bytes: u64,
    /// The age at which an unused snapshot that was built here is deleted.
    pub age_limit: Duration,
    /// How often the collector checks the unused snapshots.
    pub gc_tick: Duration,
    /// The disk traffic that building may cause, in bytes per second. 0 means no limit.
    pub build_rate: u64,
    /// The rate of all transfers to other stores together, in bytes per second. 0 means no limit.
    pub send_rate: u64,
    /// The most snapshots that are sent at the same time.
    pub sends_max: usize,
    /// The most snapshots that are received at the same time.
    pub receives_max: usize,
    /// The size of a chunk.
    pub chunk_bytes: usize,
    /// How long one side of a transfer waits for the other.
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            dir: "snap".to_owned(),
            size_limit_bytes: 1 << 30,
            age_limit: Duration::from_secs(4 * 3600),
            gc_tick: Duration::from_secs(60),
            build_rate: 100 << 20,
            send_rate: 100 << 20,
            sends_max: 32,
            receives_max: 32,
            chunk_bytes: 64 << 10,
            timeout: Duration::from_secs(10),
        }
    }
}

/// An error of the snapshot manager.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// A disk operation failed.
    #[error("snapshot: {doing} {path}: {source}")]
    Io {
        /// The operation.
        doing: &'static str,
        /// The file or directory.
        path: String,
        /// The cause.
        source: Arc<io::Error>,
    },
    #[error("snapshot: {0}")]
    Engine(#[from] engine::Error),
    /// A file that should exist does not.
    #[error("snapshot: {path} has vanished")]
    Vanished { path: String },
    /// The content of a file is not what was written.
    #[error("snapshot: {path} is corrupt: {detail}")]
    Corrupt { path: String, detail: String },
    /// Another task is building this snapshot, or the process ended while it built it.
    #[error("snapshot: {path} exists, so another task is building the snapshot")]
    BuildLocked { path: String },
    /// The snapshot's files are being deleted.
    #[error("snapshot: {key} is being removed")]
    BeingRemoved { key: Key },
    /// The snapshot is no longer needed.
    #[error("snapshot: cancelled")]
    Cancelled,
    /// The connection or the other store failed.
    #[error("snapshot: transfer: {0}")]
    Transfer(String),
    /// Too many transfers are in progress.
    #[error("snapshot: too many transfers")]
    Busy,
    /// A failpoint fired. The text is its argument.
    #[error("snapshot: failpoint: {0}")]
    Point(String),
}

impl Error {
    fn io(doing: &'static str, path: &str, source: io::Error) -> Error {
        if source.kind() == io::ErrorKind::NotFound {
            return Error::Vanished { path: path.to_owned() };
        }
        Error::Io { doing, path: path.to_owned(), source: Arc::new(source) }
    }
}

/// Returns an error if the failpoint fired.
pub(super) fn fail_if_fired(fired: Option<failpoints::Arg>) -> Result<(), Error> {
    fired.map_or(Ok(()), |arg| Err(Error::Point(arg.as_str().to_owned())))
}

/// The uses of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Use {
    Generating,
    Sending,
    Receiving,
    Applying,
}

impl Use {
    fn name(self) -> &'static str {
        match self {
            Use::Generating => "generating",
            Use::Sending => "sending",
            Use::Receiving => "receiving",
            Use::Applying => "applying",
        }
    }
}

/// Manages the snapshots of one store. Cheap to clone.
#[derive(Clone)]
pub struct Manager {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    options: Options,
    state: Mutex<State>,
    /// Held during a run of the collector.
    collecting: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    registered: SortedVectorMap<Key, Vec<Use>>,
    removing: SortedVectorSet<Key>,
    /// The snapshots on disk.
    infos: SortedVectorMap<(Side, Key), SnapshotInfo>,
    /// The received snapshot that the durable state of a region refers to.
    durable_applying: SortedVectorMap<RegionId, Key>,
    sends: usize,
    receives: usize,
    /// When the next byte may be sent.
    send_clock: Instant,
}

#[derive(Clone, Copy)]
struct SnapshotInfo {
    bytes: u64,
    complete: bool,
    since: Instant,
}

/// Keeps the files of a snapshot as long as it lives.
pub struct Registration {
    manager: Manager,
    key: Key,
    purpose: Use,
}

impl Registration {
    pub fn key(&self) -> Key {
        self.key
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        {
            let mut state = self.manager.inner.state.lock();
            if let Some(uses) = state.registered.get_mut(&self.key) {
                if let Some(at) = uses.iter().position(|one| *one == self.purpose) {
                    uses.remove(at);
                }
                if uses.is_empty() {
                    state.registered.remove(&self.key);
                }
            }
        }
        let Key { region, term, index } = self.key;
        let purpose = self.purpose.name().into();
        self.manager.inner.env.emit(Fact::Deregistered { region, term, index, purpose });
    }
}

/// A snapshot on disk, for the collector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub side: Side,
    pub key: Key,
    /// Whether all files exist.
    pub complete: bool,
    /// The size of its files.
    pub bytes: u64,
    /// How long this process has known the snapshot.
    pub age: Duration,
    /// Whether a task uses the snapshot.
    pub registered: bool,
}

impl Manager {
    /// Opens or creates the directory. Unfinished files are deleted, and so are copies that the
    /// engine has not ingested. So the engine has to be open before.
    pub async fn open(env: Env, options: Options) -> Result<Manager, Error> {
        let dir = options.dir.clone();
        env.disk.create_dir(&dir).await.map_err(|error| Error::io("create", &dir, error))?;
        let parent = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
        env.disk.sync_dir(parent).await.map_err(|error| Error::io("sync", parent, error))?;
        let manager = Manager {
            inner: Arc::new(Inner { env, options, state: Mutex::default(), collecting: Default::default() }),
        };
        let names = manager.names().await?;
        for name in names.iter().filter(|name| name.ends_with(".tmp") || name.ends_with(".clone")) {
            let stem = name.strip_suffix(".tmp").or(name.strip_suffix(".clone")).unwrap_or(name);
            let key = file::parse(stem).map_or(Key { region: 0, term: 0, index: 0 }, |(_, key)| key);
            manager.remove_file(key, &format!("{dir}/{name}"), "leftover").await?;
        }
        manager.sync_dir().await?;
        manager.list().await?;
        Ok(manager)
    }

    pub fn options(&self) -> &Options {
        &self.inner.options
    }

    /// The paths of a snapshot's files.
    pub fn files(&self, side: Side, key: Key) -> Files {
        Files::new(&self.inner.options.dir, side, key)
    }

    /// Registers a use of a snapshot, which keeps its files. This fails while the files are being
    /// deleted.
    pub fn register(&self, key: Key, purpose: Use) -> Result<Registration, Error> {
        {
            let mut state = self.inner.state.lock();
            if state.removing.contains(&key) {
                return Err(Error::BeingRemoved { key });
            }
            state.registered.entry(key).or_default().push(purpose);
        }
        let Key { region, term, index } = key;
        self.inner.env.emit(Fact::Registered { region, term, index, purpose: purpose.name().into() });
        Ok(Registration { manager: self.clone(), key, purpose })
    }

    /// The current uses of a snapshot.
    pub fn uses(&self, key: Key) -> Vec<Use> {
        self.inner.state.lock().registered.get(&key).cloned().unwrap_or_default()
    }

    /// The snapshots that are being received.
    pub fn incoming(&self) -> Vec<Key> {
        let state = self.inner.state.lock();
        let incoming = state.registered.iter().filter(|(_, uses)| uses.contains(&Use::Receiving));
        incoming.map(|(key, _)| *key).collect()
    }

    /// Sets the received snapshot that the durable state of a region refers to. The store sets it
    /// *before* it writes the state Applying, and at recovery. It clears it once the next state or
    /// a tombstone is durable.
    pub fn set_durable_applying(&self, region: RegionId, key: Option<Key>) {
        let mut state = self.inner.state.lock();
        match key {
            Some(key) => state.durable_applying.insert(region, key),
            None => state.durable_applying.remove(&region),
        };
    }

    /// The received snapshot that the durable state of a region refers to.
    pub fn durable_applying(&self, region: RegionId) -> Option<Key> {
        self.inner.state.lock().durable_applying.get(&region).copied()
    }

    /// Whether all files of a snapshot exist.
    pub async fn exists(&self, side: Side, key: Key) -> Result<bool, Error> {
        for path in self.files(side, key).all() {
            let found = self.inner.env.disk.stat(&path).await.map_err(|error| Error::io("look for", &path, error))?;
            if !matches!(found, Some(Stat::File(_))) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads the meta file of a complete snapshot.
    pub async fn meta(&self, files: &Files) -> Result<Meta, Error> {
        let path = files.meta();
        Meta::decode_file(&self.read(&path).await?, &path)
    }

    /// The number of transfers in progress.
    pub fn transfers(&self) -> u64 {
        let state = self.inner.state.lock();
        (state.sends + state.receives) as u64
    }

    /// The size of all snapshots.
    pub fn total_bytes(&self) -> u64 {
        self.inner.state.lock().infos.values().map(|info| info.bytes).sum()
    }

    /// Lists all snapshots on disk, the oldest first.
    pub async fn list(&self) -> Result<Vec<Listed>, Error> {
        let mut files: SortedVectorMap<(Side, Key), usize> = SortedVectorMap::new();
        for name in self.names().await? {
            if let Some(found) = file::parse(&name) {
                *files.entry(found).or_default() += 1;
            }
        }
        let mut listed = Vec::new();
        for ((side, key), count) in files {
            // Check the memory after the directory. A snapshot that was unfinished in the directory
            // and has been finished since is known by now.
            let (registered, info) = {
                let state = self.inner.state.lock();
                (state.registered.contains_key(&key), state.infos.get(&(side, key)).copied())
            };
            let info = match info {
                Some(info) => info,
                None => {
                    let complete = count == FAMILIES.len() + 1;
                    let bytes = self.measure(side, key).await?;
                    let info = SnapshotInfo { bytes, complete, since: self.inner.env.now() };
                    self.inner.state.lock().infos.entry((side, key)).or_insert(info);
                    info
                }
            };
            let age = self.inner.env.now().since(info.since);
            let complete = info.complete;
            listed.push((info.since, Listed { side, key, complete, bytes: info.bytes, age, registered }));
        }
        listed.sort_by_key(|(since, listed)| (*since, listed.side, listed.key));
        Ok(listed.into_iter().map(|(_, listed)| listed).collect())
    }

    /// Lists the unused snapshots, the oldest first.
    pub async fn list_idle(&self) -> Result<Vec<Listed>, Error> {
        Ok(self.list().await?.into_iter().filter(|listed| !listed.registered).collect())
    }

    /// Deletes the files of a snapshot, unless it is registered. Returns whether it did. A caller
    /// that has registered the snapshot itself sets `check_entry`, and then one registration is
    /// allowed.
    pub async fn delete(&self, side: Side, key: Key, check_entry: bool, reason: &'static str) -> Result<bool, Error> {
        {
            let mut state = self.inner.state.lock();
            let registered = state.registered.get(&key).map_or(0, Vec::len);
            if registered > usize::from(check_entry) || !state.removing.insert(key) {
                return Ok(false);
            }
        }
        let mut result = Ok(());
        for path in self.files(side, key).all() {
            result = result.and(self.remove_file(key, &path, reason).await);
        }
        result = result.and(self.sync_dir().await);
        let mut state = self.inner.state.lock();
        state.removing.remove(&key);
        state.infos.remove(&(side, key));
        drop(state);
        result.map(|()| true)
    }

    /// Notes that a snapshot is complete.
    fn completed(&self, side: Side, key: Key, bytes: u64) {
        let info = SnapshotInfo { bytes, complete: true, since: self.inner.env.now() };
        self.inner.state.lock().infos.insert((side, key), info);
    }

    async fn names(&self) -> Result<Vec<String>, Error> {
        let dir = &self.inner.options.dir;
        self.inner.env.disk.list(dir).await.map_err(|error| Error::io("list", dir, error))
    }

    async fn measure(&self, side: Side, key: Key) -> Result<u64, Error> {
        let mut bytes = 0;
        for path in self.files(side, key).all() {
            let found = self.inner.env.disk.stat(&path).await.map_err(|error| Error::io("measure", &path, error))?;
            bytes += if let Some(Stat::File(len)) = found { len } else { 0 };
        }
        Ok(bytes)
    }

    async fn read(&self, path: &str) -> Result<Bytes, Error> {
        let failed = |error| Error::io("read", path, error);
        let file = self.inner.env.disk.open(path, Open::Read).await.map_err(failed)?;
        let len = file.len().await.map_err(failed)?;
        read_exact_at(&*file, 0, usize::try_from(len).expect("files fit in memory")).await.map_err(failed)
    }

    async fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        self.inner.env.disk.rename(from, to).await.map_err(|error| Error::io("rename", from, error))
    }

    /// Deletes a file if it exists.
    async fn remove_file(&self, key: Key, path: &str, reason: &'static str) -> Result<(), Error> {
        let found = self.inner.env.disk.stat(path).await.map_err(|error| Error::io("look for", path, error))?;
        if found.is_none() {
            return Ok(());
        }
        let Key { region, term, index } = key;
        let path_text = Text::from(path.to_owned());
        self.inner.env.emit(Fact::RemovingFile { region, term, index, path: path_text, reason: reason.into() });
        match self.inner.env.disk.remove(path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result.map_err(|error| Error::io("remove", path, error)),
        }
    }

    /// Deletes the files of an unfinished snapshot. If that fails, a task goes on trying: the lock file refuses
    /// every other attempt at this snapshot.
    async fn discard(&self, files: &Files) {
        let Err(error) = self.remove_unfinished(files).await else { return };
        mark!(self.inner.env.points, site::UNFINISHED_SNAPSHOT_STAYS);
        tracing::warn!(%error, "cannot delete an unfinished snapshot");
        let (manager, files) = (self.clone(), files.clone());
        self.inner.env.spawn("snapshot-discard", async move {
            loop {
                manager.inner.env.sleep(DISCARD_PAUSE).await;
                if manager.remove_unfinished(&files).await.is_ok() {
                    return;
                }
            }
        });
    }

    /// The lock file goes last.
    async fn remove_unfinished(&self, files: &Files) -> Result<(), Error> {
        for family in FAMILIES {
            let path = files.table(family);
            self.remove_file(files.key, &file::temporary(&path), "failed").await?;
            self.remove_file(files.key, &path, "failed").await?;
        }
        self.remove_file(files.key, &file::temporary(&files.meta()), "failed").await
    }

    /// Writes the meta file, which completes the snapshot. The tables are durable before that, and
    /// the meta file gets its name only when its content is durable. The caller syncs that name. After an
    /// error, the lock file still exists.
    async fn commit(&self, files: &Files, meta: &Meta, lock: &dyn crate::env::File) -> Result<(), Error> {
        let path = files.meta();
        let temporary = file::temporary(&path);
        self.sync_dir().await?;
        let content = meta.encode_file();
        let bytes = meta.bytes() + content.len() as u64;
        lock.append(content).await.map_err(|error| Error::io("write", &temporary, error))?;
        lock.sync().await.map_err(|error| Error::io("sync", &temporary, error))?;
        self.rename(&temporary, &path).await?;
        self.completed(files.side, files.key, bytes);
        Ok(())
    }

    async fn sync_dir(&self) -> Result<(), Error> {
        let dir = &self.inner.options.dir;
        self.inner.env.disk.sync_dir(dir).await.map_err(|error| Error::io("sync", dir, error))
    }
}
