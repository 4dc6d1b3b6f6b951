//! An environment for unit tests: an in-memory disk that can crash, an in-memory network, and real time.
//!
//! It is much simpler than the simulator in `sim`. It has no seeds, and a test injects its few faults explicitly.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use events::NamedEvent;
use failpoints::Points;
use parking_lot::Mutex;

use super::MemoryNet;
use crate::{BoxFuture, Clock, Disk, Env, EventSink, File, Instant, IoBytes, IoStats, Open, Rng, Spawn, Stat, Task};

/// Runs a test's future on its own runtime.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a tokio runtime").block_on(test)
}

/// The parts of the environment that a test inspects and controls.
pub struct TestEnv<E> {
    /// The disk. It outlives the process.
    pub disk: Arc<MemDisk>,
    /// The events that the process has emitted.
    pub facts: Arc<RecordedFacts<E>>,
    /// Whether the I/O statistics cannot be read.
    pub stats_fail: Arc<AtomicBool>,
    net: Arc<MemoryNet>,
}

impl<E> Default for TestEnv<E> {
    fn default() -> Self {
        Self { disk: Arc::default(), facts: Arc::default(), stats_fail: Arc::default(), net: Arc::default() }
    }
}

impl<E: Send + 'static> TestEnv<E> {
    /// The environment, without failpoints.
    pub fn env(&self) -> Env<E> {
        self.env_with(Points::none())
    }

    /// The environment after a crash. Tasks from before the crash continue on the old disk.
    #[must_use]
    pub fn crashed(&self) -> Self {
        let disk = MemDisk { dirs: Mutex::new(self.disk.dirs.lock().clone()), ..MemDisk::default() };
        for (name, file) in &*self.disk.durable.lock() {
            let bytes = file.lock().synced.clone();
            let data = Arc::new(Mutex::new(FileData { synced: bytes.clone(), bytes }));
            disk.names.lock().insert(name.clone(), data.clone());
            disk.durable.lock().insert(name.clone(), data);
        }
        Self { disk: Arc::new(disk), ..Self::default() }
    }

    /// The environment with these failpoints.
    pub fn env_with(&self, points: Points) -> Env<E> {
        Env {
            clock: Arc::new(RealClock(tokio::time::Instant::now())),
            disk: self.disk.clone(),
            net: self.net.clone(),
            spawn: Arc::new(TokioSpawn),
            rng: Arc::new(CountingRng(AtomicU64::new(1))),
            io_stats: Arc::new(TestIoStats(self.stats_fail.clone())),
            events: self.facts.clone(),
            points,
        }
    }
}

/// Records all events.
pub struct RecordedFacts<E>(Mutex<Vec<E>>);

impl<E> Default for RecordedFacts<E> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<E: NamedEvent> RecordedFacts<E> {
    /// The number of events with this name.
    pub fn count(&self, name: &str) -> usize {
        self.0.lock().iter().filter(|event| event.name() == name).count()
    }
}

impl<E: Send> EventSink<E> for RecordedFacts<E> {
    fn emit(&self, event: E) {
        self.0.lock().push(event);
    }
}

#[derive(Default)]
struct FileData {
    bytes: Vec<u8>,
    synced: Vec<u8>,
}

/// An in-memory disk. It tracks which names and bytes survive a crash.
#[derive(Default)]
pub struct MemDisk {
    names: Mutex<BTreeMap<String, Arc<Mutex<FileData>>>>,
    durable: Mutex<BTreeMap<String, Arc<Mutex<FileData>>>>,
    dirs: Mutex<BTreeSet<String>>,
    /// Whether syncs fail.
    pub fail_sync: Arc<AtomicBool>,
}

impl MemDisk {
    /// Simulates a crash: drops all unsynced data, except the first `keep` appended bytes of each
    /// file.
    pub fn crash(&self, keep: usize) {
        let durable = self.durable.lock().clone();
        for file in durable.values() {
            let mut data = file.lock();
            let len = data.synced.len();
            let mut bytes = data.synced.clone();
            if data.bytes.len() > len && data.bytes[..len] == bytes[..] {
                let end = (len + keep).min(data.bytes.len());
                bytes.extend_from_slice(&data.bytes[len..end]);
            }
            *data = FileData { synced: bytes.clone(), bytes };
        }
        *self.names.lock() = durable;
    }

    /// Flips one bit, also in the synced data.
    pub fn damage(&self, path: &str, at: usize) {
        let file = self.names.lock()[path].clone();
        let mut data = file.lock();
        data.bytes[at] ^= 1;
        data.synced[at] ^= 1;
    }

    /// The paths of all files.
    pub fn paths(&self) -> Vec<String> {
        self.names.lock().keys().cloned().collect()
    }

    /// The length of a file.
    pub fn len(&self, path: &str) -> usize {
        self.names.lock()[path].lock().bytes.len()
    }

    /// Removes a file at once and for good.
    pub fn erase(&self, path: &str) {
        self.names.lock().remove(path);
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

fn ready<'a, T: Send + 'a>(value: T) -> BoxFuture<'a, T> {
    // Yield at each operation, so that tasks interleave.
    Box::pin(async move {
        tokio::task::yield_now().await;
        value
    })
}

struct MemFile {
    data: Arc<Mutex<FileData>>,
    fail_sync: Arc<AtomicBool>,
}

impl Disk for MemDisk {
    fn open<'a>(&'a self, path: &'a str, how: Open) -> BoxFuture<'a, io::Result<Arc<dyn File>>> {
        let mut names = self.names.lock();
        let data = match (names.get(path), how) {
            (None, Open::Read | Open::Write) => return ready(Err(io::ErrorKind::NotFound.into())),
            (Some(_), Open::CreateNew) => return ready(Err(io::ErrorKind::AlreadyExists.into())),
            (Some(data), Open::Truncate) => {
                data.lock().bytes.clear();
                data.clone()
            }
            (Some(data), _) => data.clone(),
            (None, _) => names.entry(path.to_owned()).or_default().clone(),
        };
        let file: Arc<dyn File> = Arc::new(MemFile { data, fail_sync: self.fail_sync.clone() });
        ready(Ok(file))
    }

    fn create_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.dirs.lock().insert(path.to_owned());
        ready(Ok(()))
    }

    fn list<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<Vec<String>>> {
        let names = self.names.lock();
        let inside = names.keys().filter(|name| parent(name) == path);
        ready(Ok(inside.map(|name| name.rsplit('/').next().expect("a path has a name").to_owned()).collect()))
    }

    fn rename<'a>(&'a self, from: &'a str, to: &'a str) -> BoxFuture<'a, io::Result<()>> {
        let mut names = self.names.lock();
        let Some(data) = names.remove(from) else { return ready(Err(io::ErrorKind::NotFound.into())) };
        names.insert(to.to_owned(), data);
        ready(Ok(()))
    }

    fn remove<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        let removed = self.names.lock().remove(path);
        ready(removed.map(drop).ok_or(io::ErrorKind::NotFound.into()))
    }

    fn remove_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.dirs.lock().remove(path);
        ready(Ok(()))
    }

    fn stat<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<Option<Stat>>> {
        let file = self.names.lock().get(path).map(|data| Stat::File(data.lock().bytes.len() as u64));
        let dir = self.dirs.lock().contains(path).then_some(Stat::Dir);
        ready(Ok(file.or(dir)))
    }

    fn sync_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        let names = self.names.lock();
        let mut durable = self.durable.lock();
        durable.retain(|name, _| parent(name) != path);
        let inside = names.iter().filter(|(name, _)| parent(name) == path);
        durable.extend(inside.map(|(name, data)| (name.clone(), data.clone())));
        ready(Ok(()))
    }
}

impl File for MemFile {
    fn read_at(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Bytes>> {
        let data = self.data.lock();
        let start = (offset as usize).min(data.bytes.len());
        let end = (start + len).min(data.bytes.len());
        ready(Ok(Bytes::copy_from_slice(&data.bytes[start..end])))
    }

    fn write_at(&self, offset: u64, bytes: Bytes) -> BoxFuture<'_, io::Result<()>> {
        let mut data = self.data.lock();
        let end = offset as usize + bytes.len();
        if data.bytes.len() < end {
            data.bytes.resize(end, 0);
        }
        data.bytes[offset as usize..end].copy_from_slice(&bytes);
        ready(Ok(()))
    }

    fn append(&self, bytes: Bytes) -> BoxFuture<'_, io::Result<u64>> {
        let mut data = self.data.lock();
        let at = data.bytes.len() as u64;
        data.bytes.extend_from_slice(&bytes);
        ready(Ok(at))
    }

    fn truncate(&self, len: u64) -> BoxFuture<'_, io::Result<()>> {
        self.data.lock().bytes.resize(len as usize, 0);
        ready(Ok(()))
    }

    fn len(&self) -> BoxFuture<'_, io::Result<u64>> {
        ready(Ok(self.data.lock().bytes.len() as u64))
    }

    fn sync(&self) -> BoxFuture<'_, io::Result<()>> {
        if self.fail_sync.load(SeqCst) {
            return ready(Err(io::Error::other("injected sync failure")));
        }
        let mut data = self.data.lock();
        data.synced = data.bytes.clone();
        ready(Ok(()))
    }
}

struct RealClock(tokio::time::Instant);

#[expect(clippy::disallowed_methods, reason = "unit tests use real time")]
impl Clock for RealClock {
    fn now(&self) -> Instant {
        Instant(tokio::time::Instant::now().duration_since(self.0).as_nanos() as u64)
    }

    fn wall_ns(&self) -> u64 {
        self.now().nanos()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}

struct TokioSpawn;

#[expect(clippy::disallowed_methods, reason = "unit tests run on tokio")]
impl Spawn for TokioSpawn {
    fn spawn(&self, _: &'static str, future: BoxFuture<'static, ()>) -> Task {
        let handle = tokio::spawn(future);
        Task::new(move || handle.abort())
    }

    fn exit(&self, cause: &str) {
        panic!("the process exits: {cause}");
    }
}

struct CountingRng(AtomicU64);

impl Rng for CountingRng {
    fn next_u64(&self) -> u64 {
        self.0.fetch_add(1, SeqCst)
    }
}

struct TestIoStats(Arc<AtomicBool>);

impl IoStats for TestIoStats {
    fn task_io_bytes(&self) -> io::Result<IoBytes> {
        if self.0.load(SeqCst) { Err(io::ErrorKind::NotFound.into()) } else { Ok(IoBytes::default()) }
    }
}
