//! Simulates a power loss. The `disks` crate decides which unsynced changes survive.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use crate::lock::Mutex;
use cluster::action::CrashKeep;
use disks::{COMMITTED_AFTER, Contents, Disk, DiskModel, Item, Name, WRITTEN_AFTER, cut};
use harness::survival::{OtherLoss, PowerLoss, Survivors};

use super::{
    Inode,
    names::{Change, Names, Node, Tree, parent},
};
use crate::seed::Stream;

fn draw_model(keep: CrashKeep, stream: &mut Stream) -> DiskModel {
    match keep {
        CrashKeep::Ext4 => DiskModel::Ext4,
        CrashKeep::Seeded if stream.ratio(1, 2) => DiskModel::Ext4,
        _ => DiskModel::Posix,
    }
}

fn draw_survivors(keep: CrashKeep, disk: &Disk, items: &[Item], model: DiskModel, stream: &mut Stream) -> Vec<bool> {
    let survivors = match keep {
        CrashKeep::Nothing => Survivors::Nothing,
        CrashKeep::Prefix => Survivors::Before(cut(items, stream)),
        CrashKeep::Sectors => Survivors::Half,
        CrashKeep::Everything => Survivors::Everything,
        CrashKeep::Ext4 | CrashKeep::Seeded => return disk.draw(items, model, stream),
    };
    disk.draw_as(items, model, survivors, stream)
}

/// The part of the changes that the disk has written without a sync. Linux does this after some seconds.
#[derive(Default)]
pub(super) struct Progress {
    /// The last change that a sync has put into the journal.
    committed: AtomicU64,
    /// About once a second, the time and the number of the last change.
    ages: Mutex<VecDeque<(u64, u64)>>,
    next_age_ns: AtomicU64,
}

/// The time between two entries of [`Progress::ages`].
const AGE_NS: u64 = 1_000_000_000;

impl Progress {
    /// The journal is durable up to a change.
    pub(super) fn commit(&self, change: u64) {
        self.committed.fetch_max(change, Relaxed);
    }

    /// The last change at this time.
    pub(super) fn note(&self, now_ns: u64, change: u64) {
        if now_ns >= self.next_age_ns.load(Relaxed) {
            self.next_age_ns.store(now_ns + AGE_NS, Relaxed);
            let mut ages = self.ages.lock();
            ages.push_back((now_ns, change));
            let old_ns = now_ns.saturating_sub(2 * WRITTEN_AFTER.as_nanos() as u64);
            while ages.front().is_some_and(|(at_ns, _)| *at_ns < old_ns) {
                ages.pop_front();
            }
        }
    }

    /// The last change that is at least so old.
    fn older_than(&self, now_ns: u64, age: Duration) -> u64 {
        let ages = self.ages.lock();
        let is_old = |(at_ns, _): &&(u64, u64)| at_ns + age.as_nanos() as u64 <= now_ns;
        ages.iter().rev().find(is_old).map_or(0, |(_, change)| *change)
    }
}

/// The inodes of directories count from here.
const DIRECTORIES: u64 = 1 << 40;

/// The numbers of directories, which never change their names.
struct Directories(BTreeMap<Arc<str>, u64>);

impl Directories {
    fn number(&mut self, path: &str) -> u64 {
        let next = DIRECTORIES + self.0.len() as u64;
        *self.0.entry(path.into()).or_insert(next)
    }

    fn name(&mut self, path: &str) -> Name {
        let directory = self.number(parent(path));
        Name { directory, last: path.rsplit('/').next().unwrap_or(path).to_owned() }
    }

    fn inode(&mut self, path: &str, node: &Node) -> u64 {
        match node {
            Node::File(inode) => inode.number,
            Node::Dir => self.number(path),
        }
    }
}

/// A disk at a power loss.
pub(super) struct Crash {
    disk: Disk,
    directories: Directories,
    /// The files that exist or may come back, with their lengths if they have unsynced changes.
    files: BTreeMap<u64, (Arc<Inode>, Option<u64>)>,
    /// The last change in the journal.
    committed: u64,
}

impl Crash {
    /// Tells the model about everything that the disk has done.
    pub(super) fn new(names: &Names, progress: &Progress, now_ns: u64) -> Self {
        let mut directories = Directories(BTreeMap::new());
        let mut disk = Disk::new(directories.number(""));
        let written = progress.older_than(now_ns, WRITTEN_AFTER);
        let committed = progress.older_than(now_ns, COMMITTED_AFTER).max(progress.committed.load(Relaxed));
        let mut files = BTreeMap::new();
        let changed = names.pending().iter().map(|(_, change)| match change {
            Change::Create { path, node } | Change::Remove { path, node } => (path, node),
            Change::Rename { from, node, .. } => (from, node),
        });
        for (path, node) in names.durable().chain(changed) {
            match node {
                Node::File(file) => drop(files.insert(file.number, (file.clone(), None))),
                Node::Dir => disk.has_file(directories.number(path), true, Contents::default(), 0),
            }
        }
        for (number, (file, length)) in &mut files {
            let mut content = file.content.lock();
            let replaced = Some(file.replaced.load(Relaxed)).filter(|at| *at <= committed).unwrap_or(0);
            *length = content.is_pending().then(|| content.len());
            match length {
                Some(_) => content.follow(*number, replaced, written, &mut disk),
                None => disk.has_file(*number, false, Contents::default(), replaced),
            }
        }
        for (path, node) in names.durable() {
            let name = directories.name(path);
            disk.has_name(name, directories.inode(path, node));
        }
        for (number, change) in names.pending() {
            disk.begin(*number);
            match change {
                Change::Create { path, node } => disk.link(&directories.name(path), directories.inode(path, node)),
                Change::Remove { path, node } => disk.remove(&directories.name(path), directories.inode(path, node)),
                Change::Rename { from, to, .. } => disk.rename(&directories.name(from), &directories.name(to)),
            }
        }
        disk.commit_up_to(written);
        Self { disk, directories, files, committed }
    }

    /// Chooses the changes that survive. Returns the names that are left, and describes the loss if another choice
    /// than that of the plan is wanted.
    pub(super) fn lose(
        mut self,
        keep: CrashKeep,
        other: Option<&OtherLoss>,
        stream: &mut Stream,
        description: Option<&mut PowerLoss>,
    ) -> Tree {
        let model = other.map_or_else(|| draw_model(keep, stream), |other| other.model);
        if model != DiskModel::Posix {
            self.disk.commit_up_to(self.committed);
        }
        let items = self.disk.items(model);
        let kept = match other {
            None => draw_survivors(keep, &self.disk, &items, model, stream),
            Some(other) => other.kept(&self.disk, &items),
        };
        description.into_iter().for_each(|loss| loss.describe(&self.disk, &items, &kept));
        self.after(&items, &kept)
    }

    fn after(self, items: &[Item], kept: &[bool]) -> Tree {
        let after = self.disk.after_loss(items, kept);
        let paths: BTreeMap<u64, &Arc<str>> = self.directories.0.iter().map(|(path, number)| (*number, path)).collect();
        let mut names = Tree::new();
        for (Name { directory, last }, inode) in after.names() {
            let parent = &paths[directory];
            let path = if parent.is_empty() { last.as_str().into() } else { format!("{parent}/{last}").into() };
            names.insert(path, self.files.get(&inode).map_or(Node::Dir, |(file, _)| Node::File(file.clone())));
        }
        for (number, (file, length)) in &self.files {
            let Some(length) = length else { continue };
            let mut content = file.content.lock();
            if let Some(bytes) = after.bytes(*number) {
                content.replace(bytes);
            }
            file.used_bytes.fetch_add(content.len(), Relaxed);
            file.used_bytes.fetch_sub(*length, Relaxed);
        }
        names
    }
}
