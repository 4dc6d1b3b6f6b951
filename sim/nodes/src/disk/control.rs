//! The disk of a process as the test sees it: its faults, its settings and its true content.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use super::{DiskCell, DiskConfig, fault::FaultRule, names::Node};

/// Controls the disk of a process from the test. To cut the power, use
/// [`Process::crash`](crate::Process::crash).
#[derive(Clone)]
pub struct DiskControl {
    pub(crate) cell: Arc<DiskCell>,
}

impl DiskControl {
    /// Injects a fault until the guard is lifted or dropped.
    #[must_use = "dropping the guard lifts the fault"]
    pub fn inject(&self, rule: FaultRule) -> FaultGuard {
        self.cell.faulty.fetch_add(1, Ordering::Relaxed);
        let (paths, hits) = (rule.paths.clone(), Arc::<AtomicU64>::default());
        let id = Some(self.cell.faults.add(rule, hits.clone()));
        FaultGuard { cell: self.cell.clone(), paths, hits, id }
    }

    /// Makes the count of disk traffic unreadable, or readable again. On Linux the count is in a
    /// file that is missing if the kernel has no task accounting.
    pub fn set_io_stats_fail(&self, fail: bool) {
        self.cell.io_stats_fail.store(fail, Ordering::Relaxed);
    }

    /// Lets all calls wait, as a network disk does that has lost its connection. The returned function ends this fault,
    /// and says whether a call has waited.
    pub fn hang(&self) -> impl FnOnce() -> bool + Send + use<> {
        let (cell, before) = (self.cell.clone(), self.cell.hung_calls.load(Ordering::Relaxed));
        cell.hangs.fetch_add(1, Ordering::Relaxed);
        move || {
            cell.hangs.store(cell.hangs.load(Ordering::Relaxed).saturating_sub(1), Ordering::Relaxed);
            cell.hung_calls.load(Ordering::Relaxed) > before
        }
    }

    /// Lifts all faults, even those of [`FaultGuard::keep`].
    pub fn heal(&self) {
        self.set_io_stats_fail(false);
        self.cell.hangs.store(0, Ordering::Relaxed);
        self.cell.faults.clear();
        for inode in self.cell.names.lock().files() {
            inode.patches.lock().clear();
        }
    }

    /// Changes the delays and the capacity.
    pub fn set_config(&self, config: DiskConfig) {
        *self.cell.config.write() = config;
    }

    /// The delays and the capacity.
    pub fn config(&self) -> DiskConfig {
        self.cell.config.read().clone()
    }

    /// The total length of all files.
    pub fn used_bytes(&self) -> u64 {
        self.cell.used_bytes.load(Ordering::Relaxed)
    }

    /// All paths, sorted.
    pub fn visible_paths(&self) -> Vec<Arc<str>> {
        self.cell.names.lock().visible_paths()
    }

    /// All paths that every crash keeps, sorted.
    pub fn durable_paths(&self) -> Vec<Arc<str>> {
        self.cell.names.lock().durable_paths()
    }

    /// Whether the path exists, and whether every crash keeps it.
    pub fn exists(&self, path: &str) -> (bool, bool) {
        let names = self.cell.names.lock();
        (names.is_visible(path), names.is_durable(path))
    }

    /// The stored bytes of a file, without the effect of faults.
    pub fn read(&self, path: &str) -> Option<Vec<u8>> {
        match self.cell.names.lock().get(path)? {
            Node::File(inode) => Some(inode.content.lock().range(0, u64::MAX)),
            Node::Dir => None,
        }
    }

    pub(crate) fn len(&self, path: &str) -> Option<u64> {
        match self.cell.names.lock().get(path)? {
            Node::File(inode) => Some(inode.content.lock().len()),
            Node::Dir => None,
        }
    }

    /// The synced length of a file.
    pub fn durable_len(&self, path: &str) -> Option<u64> {
        match self.cell.names.lock().get(path)? {
            Node::File(inode) => Some(inode.content.lock().durable_len()),
            Node::Dir => None,
        }
    }

    /// Removes all files whose path matches, as another program on the machine could. `*` matches
    /// any text. Returns the paths. A crash may bring the files back.
    pub fn remove_matching(&self, pattern: &str) -> Vec<Arc<str>> {
        let mut names = self.cell.names.lock();
        let mut paths = names.visible_paths();
        paths.retain(|path| {
            harness::event::path_matches(pattern, path) && matches!(names.get(path), Some(Node::File(_)))
        });
        paths.iter().for_each(|path| names.remove(self.cell.next_sequence(), path));
        paths
    }

    /// Replaces the disk by an empty one. The process must not be running.
    pub fn wipe(&self) {
        let names = std::mem::take(&mut *self.cell.names.lock());
        drop(names);
    }
}

impl fmt::Debug for DiskControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Disk of {}", self.cell.process)
    }
}

/// Keeps a fault active. Dropping it lifts the fault.
pub struct FaultGuard {
    cell: Arc<DiskCell>,
    paths: Arc<str>,
    hits: Arc<AtomicU64>,
    id: Option<u64>,
}

impl FaultGuard {
    /// The number of calls that the fault has changed.
    pub fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    /// The paths that the fault concerns.
    pub fn paths(&self) -> &str {
        &self.paths
    }

    /// Lifts the fault.
    pub fn lift(self) {}

    /// Leaves the fault active until [`DiskControl::heal`].
    pub fn keep(mut self) {
        self.id = None;
    }
}

impl Drop for FaultGuard {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        self.cell.faults.lift(id);
        for inode in self.cell.names.lock().files() {
            inode.patches.lock().lift(id);
        }
    }
}
