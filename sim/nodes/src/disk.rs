//! The simulated disk of a process. It outlives the process.
//!
//! Written bytes are durable after a sync of their file, names after a sync of their directory. A
//! crash keeps everything that is durable, and a random but possible part of the rest; see
//! [`CrashKeep`].
//!
//! A write is in the page cache when its call returns. So it survives a kill of the process, as on
//! a real system, but not a crash of the machine.
//!
//! Injected faults never change the stored bytes, so lifting a fault restores the disk exactly; see
//! [`Fault`].
//!
//! Not modelled: hard links, permissions, direct I/O, renames of directories.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use env::IoBytes;
use harness::survival::{OtherLoss, PowerLoss};
use spin::RwLock;

use crate::{
    event::{DescribedFile, DiskEvent, DiskOp, Event, FileDescriber},
    latency::Latency,
    lock::Mutex,
    process::{Incarnation, Injected, ProcessId},
    seed::{Seed, Stream},
    simulation::Core,
};

mod abandoned;
mod control;
mod crash;
mod fault;
mod file;
mod handle;
mod names;

use crash::{Crash, Progress};
use fault::{FaultHit, Faults, Patches};
use file::Content;
use names::{NameStatus, Names, Node};

pub use cluster::action::CrashKeep;
pub use control::{DiskControl, FaultGuard};
pub use disks::DiskModel;
pub use env::{Open, Stat};
pub use fault::{Fault, FaultRule};
pub use file::SECTOR_BYTES;
pub use handle::File;

/// Speed and size of a disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskConfig {
    /// The delay of calls on names, such as open, list and rename.
    pub names: Latency,
    /// The delay of reads.
    pub read: Latency,
    /// The delay of writes and truncations.
    pub write: Latency,
    /// The delay of syncs of files and directories.
    pub sync: Latency,
    /// The total length of all files. A write beyond it fails with ENOSPC.
    pub capacity_bytes: u64,
}

impl Default for DiskConfig {
    fn default() -> Self {
        DiskConfig {
            names: Latency::NONE,
            read: Latency::NONE,
            write: Latency::NONE,
            sync: Latency::NONE,
            capacity_bytes: u64::MAX,
        }
    }
}

/// A file, independent of its name.
pub(crate) struct Inode {
    number: u64,
    content: Mutex<Content>,
    patches: Mutex<Patches>,
    /// The last change that its data needs in the journal.
    journaled: AtomicU64,
    /// The change by which it replaced another file.
    replaced: AtomicU64,
    used_bytes: Arc<AtomicU64>,
}

impl Inode {
    fn truncate(&self, content: &mut Content, sequence: u64, len: u64) {
        self.journaled.store(sequence, Ordering::Relaxed);
        content.truncate(sequence, len);
    }

    fn write(&self, content: &mut Content, sequence: u64, offset: u64, data: &[u8]) {
        // A file grows by new blocks, which the journal has.
        if offset + data.len() as u64 > content.durable_len() {
            self.journaled.store(sequence, Ordering::Relaxed);
        }
        content.write(sequence, offset, data);
    }
}

impl Drop for Inode {
    fn drop(&mut self) {
        self.used_bytes.fetch_sub(self.content.get_mut().len(), Ordering::Relaxed);
    }
}

/// Linux's `NAME_MAX`.
const NAME_BYTES_MAX: usize = 255;

/// How often a call to a disk that hangs looks whether it answers again.
const HANG_POLL_NS: u64 = 50_000_000;

/// The disk of a process. It outlives the incarnations.
pub(crate) struct DiskCell {
    process: ProcessId,
    config: RwLock<DiskConfig>,
    names: Mutex<Names>,
    draws: Mutex<Draws>,
    faults: Faults,
    /// The number of faults ever injected. While it is 0, calls skip the search for faults.
    faulty: AtomicU64,
    /// Numbers all changes of files and names. `CrashKeep::Prefix` cuts this order.
    sequence: AtomicU64,
    progress: Progress,
    next_inode: AtomicU64,
    used_bytes: Arc<AtomicU64>,
    read_bytes: AtomicU64,
    written_bytes: AtomicU64,
    io_stats_fail: AtomicBool,
    /// The number of faults that let all calls wait, and how often a call has waited for one.
    hangs: AtomicU64,
    hung_calls: AtomicU64,
}

struct Draws {
    latency: Stream,
    crash_seed: Seed,
    crashes: u64,
}

impl DiskCell {
    pub(crate) fn new(process: ProcessId, seed: Seed, config: DiskConfig) -> Arc<Self> {
        Arc::new(DiskCell {
            process,
            config: RwLock::new(config),
            names: Mutex::default(),
            draws: Mutex::new(Draws {
                latency: seed.split("latency").stream(),
                crash_seed: seed.split("crash"),
                crashes: 0,
            }),
            faults: Faults::new(seed.split("fault")),
            faulty: AtomicU64::new(0),
            hangs: AtomicU64::new(0),
            hung_calls: AtomicU64::new(0),
            sequence: AtomicU64::new(1),
            progress: Progress::default(),
            next_inode: AtomicU64::new(1),
            used_bytes: Arc::default(),
            read_bytes: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            io_stats_fail: AtomicBool::new(false),
        })
    }

    /// Loses data that is not durable. The caller has ended the process. `other` has another choice than `keep`.
    pub(crate) fn crash(
        &self,
        keep: CrashKeep,
        other: Option<&OtherLoss>,
        description: Option<&mut PowerLoss>,
        now_ns: u64,
    ) {
        let mut stream = {
            let mut draws = self.draws.lock();
            draws.crashes += 1;
            draws.crash_seed.split(draws.crashes).stream()
        };
        if other.is_some_and(|other| other.model == DiskModel::Kill) {
            return;
        }
        let mut names = self.names.lock();
        let crash = Crash::new(&names, &self.progress, now_ns);
        names.replace(crash.lose(keep, other, &mut stream, description));
    }

    /// Describes all files, in the order of their paths.
    pub(crate) fn describe_files(&self, describer: &FileDescriber) -> Vec<DescribedFile> {
        let names = self.names.lock();
        let describe = |path: Arc<str>| match names.get(&path)? {
            Node::File(inode) => {
                let bytes = inode.content.lock().range(0, u64::MAX);
                let description = describer(&path, &bytes);
                Some(DescribedFile { path, len: bytes.len() as u64, description })
            }
            Node::Dir => None,
        };
        names.visible_paths().into_iter().filter_map(describe).collect()
    }

    fn next_sequence(&self) -> u64 {
        self.sequence.fetch_add(1, Ordering::Relaxed)
    }

    fn latency_ns(&self, op: DiskOp) -> u64 {
        let latency = {
            let config = self.config.read();
            match op {
                DiskOp::Read => config.read,
                DiskOp::Write | DiskOp::Append | DiskOp::Truncate => config.write,
                DiskOp::Sync | DiskOp::SyncDir => config.sync,
                _ => config.names,
            }
        };
        if latency.is_none() { 0 } else { latency.draw(&mut self.draws.lock().latency) }
    }

    /// Counts a change of a file's length. ENOSPC if the disk would be too full.
    fn reserve(&self, len_before: u64, len_after: u64) -> Result<(), Errno> {
        let used = self.used_bytes.load(Ordering::Relaxed);
        if len_after > len_before && used + (len_after - len_before) > self.config.read().capacity_bytes {
            return Err(Errno(libc::ENOSPC));
        }
        self.used_bytes.store(used + len_after - len_before, Ordering::Relaxed);
        Ok(())
    }
}

/// An error number of the operating system.
#[derive(Clone, Copy)]
struct Errno(i32);

/// A call in progress: the fault that hits it, and the event that it will record.
struct Call {
    hit: FaultHit,
    event: DiskEvent,
}

/// The disk as the process sees it. Paths are relative and separated by `/`, without `.` or `..`.
/// The empty path is the root.
///
/// Errors carry the numbers of the operating system: ENOENT, EEXIST, ENOTEMPTY, ENOTDIR, EISDIR,
/// ENAMETOOLONG, EINVAL, EBADF, ENOSPC, EIO. The calls of a dead incarnation never complete and change nothing.
#[derive(Clone)]
pub struct Disk {
    pub(crate) core: Arc<Core>,
    pub(crate) cell: Arc<DiskCell>,
    pub(crate) incarnation: Arc<Incarnation>,
}

impl Disk {
    /// Opens a file.
    pub async fn open(&self, path: &str, how: Open) -> io::Result<File> {
        let path: Arc<str> = path.into();
        let op = if matches!(how, Open::Read | Open::Write) { DiskOp::Open } else { DiskOp::Create };
        let mut call = self.begin(op, &path, None, 0, 0).await;
        let result = self.injected_error(&call).and_then(|()| self.open_now(&path, how));
        if let Ok(inode) = &result {
            call.event.inode = inode.number;
        }
        let result = self.finish(call, result)?;
        Ok(File { disk: self.clone(), inode: result, path, writable: how != Open::Read, status: Arc::default() })
    }

    fn open_now(&self, path: &Arc<str>, how: Open) -> Result<Arc<Inode>, Errno> {
        let mut names = self.cell.names.lock();
        match (look_up(&names, path)?, how) {
            (Some(_), Open::CreateNew) => Err(Errno(libc::EEXIST)),
            (Some(Node::Dir), _) => Err(Errno(libc::EISDIR)),
            (Some(Node::File(inode)), Open::Truncate) => {
                let mut content = inode.content.lock();
                self.cell.reserve(content.len(), 0)?;
                inode.truncate(&mut content, self.cell.next_sequence(), 0);
                drop(content);
                inode.patches.lock().clear();
                Ok(inode)
            }
            (Some(Node::File(inode)), _) => Ok(inode),
            (None, Open::Read | Open::Write) => Err(Errno(libc::ENOENT)),
            (None, _) => {
                let sequence = self.cell.next_sequence();
                let inode = Arc::new(Inode {
                    number: self.cell.next_inode.fetch_add(1, Ordering::Relaxed),
                    content: Mutex::default(),
                    patches: Mutex::default(),
                    journaled: AtomicU64::new(sequence),
                    replaced: AtomicU64::default(),
                    used_bytes: self.cell.used_bytes.clone(),
                });
                names.create(sequence, path.clone(), Node::File(inode.clone()));
                Ok(inode)
            }
        }
    }

    /// Creates a directory. Its parent must exist. It is no error if the directory exists.
    pub async fn create_dir(&self, path: &str) -> io::Result<()> {
        let path: Arc<str> = path.into();
        let call = self.begin(DiskOp::CreateDir, &path, None, 0, 0).await;
        let result = self.injected_error(&call).and_then(|()| {
            let mut names = self.cell.names.lock();
            match look_up(&names, &path)? {
                Some(Node::Dir) => Ok(()),
                Some(Node::File(_)) => Err(Errno(libc::EEXIST)),
                None => {
                    names.create(self.cell.next_sequence(), path.clone(), Node::Dir);
                    Ok(())
                }
            }
        });
        self.finish(call, result)
    }

    /// Lists the names in a directory, sorted.
    pub async fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let path: Arc<str> = path.into();
        let mut call = self.begin(DiskOp::List, &path, None, 0, 0).await;
        let result = self.injected_error(&call).and_then(|()| {
            let names = self.cell.names.lock();
            match look_up(&names, &path)? {
                Some(Node::Dir) => Ok(names.list(&path)),
                Some(Node::File(_)) => Err(Errno(libc::ENOTDIR)),
                None => Err(Errno(libc::ENOENT)),
            }
        });
        call.event.done = result.as_ref().map_or(0, |names| names.len() as u64);
        self.finish(call, result)
    }

    /// Renames a file and replaces the target if that is a file.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to): (Arc<str>, Arc<str>) = (from.into(), to.into());
        let mut call = self.begin(DiskOp::Rename, &from, Some(&to), 0, 0).await;
        let result = self.injected_error(&call).and_then(|()| {
            let mut names = self.cell.names.lock();
            let inode = match (look_up(&names, &from)?, look_up(&names, &to)?) {
                (None, _) => return Err(Errno(libc::ENOENT)),
                (Some(Node::Dir), _) | (_, Some(Node::Dir)) => return Err(Errno(libc::EISDIR)),
                (Some(Node::File(inode)), _) => inode,
            };
            if from != to {
                let sequence = self.cell.next_sequence();
                if names.is_visible(&to) {
                    inode.replaced.store(sequence, Ordering::Relaxed);
                }
                names.rename(sequence, &from, to.clone());
            }
            Ok(inode.number)
        });
        call.event.inode = result.unwrap_or(0);
        self.finish(call, result.map(drop))
    }

    /// Removes a file. An open file stays usable.
    pub async fn remove(&self, path: &str) -> io::Result<()> {
        self.remove_as(path, false).await
    }

    /// Removes an empty directory.
    pub async fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.remove_as(path, true).await
    }

    async fn remove_as(&self, path: &str, dir: bool) -> io::Result<()> {
        let path: Arc<str> = path.into();
        let mut call = self.begin(DiskOp::Remove, &path, None, 0, 0).await;
        let result = self.injected_error(&call).and_then(|()| {
            let mut names = self.cell.names.lock();
            let inode = match (look_up(&names, &path)?, dir) {
                _ if path.is_empty() => return Err(Errno(libc::EINVAL)),
                (None, _) => return Err(Errno(libc::ENOENT)),
                (Some(Node::Dir), false) => return Err(Errno(libc::EISDIR)),
                (Some(Node::File(_)), true) => return Err(Errno(libc::ENOTDIR)),
                (Some(Node::Dir), true) if !names.is_empty_dir(&path) => return Err(Errno(libc::ENOTEMPTY)),
                (Some(Node::Dir), true) => 0,
                (Some(Node::File(inode)), false) => inode.number,
            };
            names.remove(self.cell.next_sequence(), &path);
            Ok(inode)
        });
        call.event.inode = result.unwrap_or(0);
        self.finish(call, result.map(drop))
    }

    /// Describes the file or directory at `path`, or returns `None` if there is none.
    pub async fn stat(&self, path: &str) -> io::Result<Option<Stat>> {
        let path: Arc<str> = path.into();
        let call = self.begin(DiskOp::Metadata, &path, None, 0, 0).await;
        let result = self.injected_error(&call).and_then(|()| match look_up(&self.cell.names.lock(), &path) {
            Ok(Some(Node::Dir)) => Ok(Some(Stat::Dir)),
            Ok(Some(Node::File(inode))) => Ok(Some(Stat::File(inode.content.lock().len()))),
            Ok(None) | Err(Errno(libc::ENOENT)) => Ok(None),
            Err(errno) => Err(errno),
        });
        self.finish(call, result)
    }

    /// Makes the names in a directory durable.
    pub async fn sync_dir(&self, path: &str) -> io::Result<()> {
        let path: Arc<str> = path.into();
        let mut call = self.begin(DiskOp::SyncDir, &path, None, 0, 0).await;
        let result = self.injected_error(&call).and_then(|()| {
            let mut names = self.cell.names.lock();
            match look_up(&names, &path)? {
                Some(Node::Dir) => {}
                Some(Node::File(_)) => return Err(Errno(libc::ENOTDIR)),
                None => return Err(Errno(libc::ENOENT)),
            }
            if matches!(call.hit.fault, Some((_, Fault::FalseSync))) {
                call.event.faulted = true;
            } else {
                names.last_change_in(&path).into_iter().for_each(|last| self.cell.progress.commit(last));
                names.sync_dir(&path);
            }
            Ok(())
        });
        self.finish(call, result)
    }

    /// Bytes that all incarnations of this process have read and written so far. `NotFound` after
    /// [`DiskControl::set_io_stats_fail`].
    pub fn io_bytes(&self) -> io::Result<IoBytes> {
        if self.cell.io_stats_fail.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        Ok(IoBytes { read: load(&self.cell.read_bytes), written: load(&self.cell.written_bytes) })
    }

    /// Starts a call and waits for its delay. In a dead incarnation it never returns.
    async fn begin(&self, op: DiskOp, path: &Arc<str>, target: Option<&Arc<str>>, offset: u64, len: u64) -> Call {
        while self.cell.hangs.load(Ordering::Relaxed) > 0 {
            self.cell.hung_calls.fetch_add(1, Ordering::Relaxed);
            self.core.queue.sleep(HANG_POLL_NS).await;
        }
        if !self.incarnation.is_alive() {
            std::future::pending::<()>().await;
        }
        let hit = match self.cell.faulty.load(Ordering::Relaxed) {
            0 => FaultHit::default(),
            _ => self.cell.faults.hit(op, [path, target.unwrap_or(path)]),
        };
        self.cell.progress.note(self.core.queue.now_ns(), self.cell.sequence.load(Ordering::Relaxed));
        let wait_ns = self.cell.latency_ns(op) + hit.stall_ns;
        if wait_ns > 0 {
            self.core.queue.sleep(wait_ns).await;
            if !self.incarnation.is_alive() {
                std::future::pending::<()>().await;
            }
        }
        let event = DiskEvent {
            op,
            path: path.clone(),
            target: target.cloned(),
            inode: 0,
            offset,
            len,
            done: 0,
            digest: 0,
            errno: 0,
            faulted: hit.stall_ns > 0,
            durable_len: 0,
            visible: false,
            durable: false,
        };
        Call { hit, event }
    }

    /// The error of an injected fault.
    fn injected_error(&self, call: &Call) -> Result<(), Errno> {
        match call.hit.fault {
            Some((_, Fault::Error(errno))) => Err(Errno(errno)),
            _ => Ok(()),
        }
    }

    /// Records a call on a name and returns its result.
    fn finish<T>(&self, mut call: Call, result: Result<T, Errno>) -> io::Result<T> {
        let NameStatus { visible, durable } = self.cell.names.lock().status(&call.event.path);
        (call.event.visible, call.event.durable) = (visible, durable);
        self.record(call, result)
    }

    /// Records a call and returns its result.
    fn record<T>(&self, mut call: Call, result: Result<T, Errno>) -> io::Result<T> {
        if let Err(Errno(errno)) = result {
            call.event.errno = errno;
            if matches!(call.hit.fault, Some((_, Fault::Error(_)))) {
                call.event.faulted = true;
                self.incarnation.injected.add(Injected::Errno(errno), self.core.queue.now_ns());
            }
        }
        self.core.step(self.incarnation.process, self.incarnation.number, Event::Disk(call.event));
        result.map_err(|Errno(errno)| io::Error::from_raw_os_error(errno))
    }
}

/// Resolves a path as Linux does. Returns `None` if only its last name is missing.
fn look_up(names: &Names, path: &str) -> Result<Option<Node>, Errno> {
    if let Some(node) = names.get(path) {
        return Ok(Some(node));
    } else if !names::is_valid(path) {
        return Err(Errno(libc::EINVAL));
    }
    let parent = names::parent(path);
    match look_up(names, parent)? {
        None => Err(Errno(libc::ENOENT)),
        Some(Node::File(_)) => Err(Errno(libc::ENOTDIR)),
        Some(Node::Dir) if path[parent.len()..].trim_start_matches('/').len() > NAME_BYTES_MAX => {
            Err(Errno(libc::ENAMETOOLONG))
        }
        Some(Node::Dir) => Ok(None),
    }
}
