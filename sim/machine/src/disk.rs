//! Applies the programs' recorded file operations to the disk model, to find out what survives a power loss.
//!
//! The model in the `disks` crate tracks which changes are durable and which are still pending. This module translates
//! each [`Operation`] into a call to that model, and adds the write-back that Linux does on its own after a while.

use std::time::Duration;

use disks::{COMMITTED_AFTER, Synced, Through, WRITTEN_AFTER, Wanted};
use seeds::Seed;

use crate::{
    kernel::{EPOCH_NS, fault::Effect},
    record::{Inode, Operation},
};

pub use disks::FileLoss;
pub use disks::{Contents, Disk, DiskModel, Image, Item, Part};

/// A recorded operation, with the simulated time in nanoseconds at which it happened.
pub type Timed = (u64, Operation);

/// The seed of a power loss, and the way in which it chooses the pending changes that survive.
#[derive(Clone, Copy)]
pub(crate) enum Draw {
    /// All files share one random stream. That suits a storage library, whose disk has no unrelated files.
    Shared(Seed),
    /// Each file has its own random stream.
    PerFile(Seed),
    /// Everything is lost that may be.
    All,
}

/// The result of a power loss.
pub struct Loss {
    /// The disk after the power loss.
    pub after: Disk,
    /// For each change that was not yet durable, whether it survived.
    pub kept: Vec<bool>,
    /// The disk before the power loss.
    pub(crate) before: Disk,
    /// The changes that were not yet durable.
    pending: Vec<Item>,
}

impl Loss {
    /// Returns the path and the loss of each file that the power loss changed.
    pub(crate) fn files(&self) -> Vec<(String, FileLoss)> {
        self.before.lost_files(&self.pending, &self.kept, &self.after)
    }

    /// The number of pending changes that did not survive.
    pub fn lost(&self) -> usize {
        self.kept.iter().filter(|kept| !**kept).count()
    }
}

/// Returns the operations that a disk actually performs. If `lies` is set, the disk acknowledges syncs but ignores
/// them, so the result contains no syncs.
pub fn seen(operations: impl Iterator<Item = Timed>, lies: bool) -> Vec<Timed> {
    let performed = |(at_ns, operation): Timed| {
        let operation = if lies { operation.without_sync()? } else { operation };
        Some((at_ns, operation))
    };
    operations.filter_map(performed).collect()
}

/// Applies `operations` to `disk`, and then simulates a power loss at `now_ns`. `seed` chooses which pending changes
/// survive, within the rules of `model`.
pub fn lose_power(disk: Disk, operations: &[Timed], now_ns: u64, model: DiskModel, seed: Seed) -> Loss {
    lose_power_with_override(disk, operations, now_ns, (model, Draw::Shared(seed)), (None, None))
}

/// Applies `operations` to `disk` and simulates a power loss, like [`lose_power`]. It has two more options, for the
/// reruns that find out which lost changes caused a failure.
///
/// If `forced` is given, it dictates the disk model and the lost changes, instead of `model` and `draw`. If
/// `description` is given, it receives the number of pending changes and a description of each lost one.
pub(crate) fn lose_power_with_override(
    mut disk: Disk,
    operations: &[Timed],
    now_ns: u64,
    (model, draw): (DiskModel, Draw),
    (forced, description): Wanted<'_>,
) -> Loss {
    let model = forced.map_or(model, |forced| forced.model);
    follow(&mut disk, operations, now_ns, model);

    let pending = disk.items(model);
    let kept = match (forced, draw) {
        (Some(forced), _) => forced.kept(&disk, &pending),
        (None, Draw::Shared(seed)) => disk.draw(&pending, model, &mut seed.stream()),
        (None, Draw::PerFile(seed)) => disk.draw_per_file(&pending, model, seed),
        (None, Draw::All) => {
            let mut kept = vec![false; pending.len()];
            disk.make_possible(&pending, model, &mut kept);
            kept
        }
    };
    if let Some(description) = description {
        description.describe(&disk, &pending, &kept);
    }
    Loss { after: disk.after_loss(&pending, &kept), kept, before: disk, pending }
}

/// Applies `operations`, which are sorted by time, to `disk`, and updates the files' modification times.
///
/// Operations that are old enough at `now_ns` become durable even without a sync, because Linux would have written them
/// back or committed them to its journal by then.
pub fn follow(disk: &mut Disk, operations: &[Timed], now_ns: u64, model: DiskModel) {
    let count_older_than =
        |age: Duration| operations.partition_point(|(at_ns, _)| at_ns + age.as_nanos() as u64 <= now_ns);
    let written_back_count = count_older_than(WRITTEN_AFTER);
    let committed_count = count_older_than(COMMITTED_AFTER);

    for (index, (at_ns, operation)) in operations.iter().enumerate() {
        apply(disk, operation, model);
        for inode in modified_inodes(operation) {
            disk.set_modified(inode, EPOCH_NS + at_ns);
        }
        if index + 1 == written_back_count {
            disk.sync_all();
        }
        if index + 1 == committed_count && model != DiskModel::Posix {
            disk.commit_all();
        }
    }
}

/// Applies one operation to `disk`. `model` determines which changes a sync makes durable.
pub fn apply(disk: &mut Disk, operation: &Operation, model: DiskModel) {
    match operation {
        Operation::Create { name, inode, mode } => disk.create(name, *inode, *mode, None),
        Operation::Symlink { name, inode, target } => {
            disk.create(name, *inode, libc::S_IFLNK | 0o777, Some(target.clone()))
        }
        Operation::Link { name, inode } => disk.link(name, *inode),
        Operation::Remove { name, inode } => disk.remove(name, *inode),
        Operation::Rename { from, to } => disk.rename(from, to),
        Operation::Exchange { from, to } => disk.exchange(from, to),
        Operation::Write { inode, offset, bytes, durable: true, .. } => {
            disk.write_durably(*inode, *offset, bytes, model);
        }
        Operation::Write { inode, offset, bytes, is_part, .. } => {
            let through = if *is_part { Through::PartOfCall } else { Through::Call };
            disk.write(*inode, *offset, bytes, through);
        }
        Operation::WriteThroughMemory { inode, offset, bytes } => disk.write(*inode, *offset, bytes, Through::Memory),
        Operation::Length { inode, length } => disk.set_length(*inode, *length),
        Operation::Mode { inode, mode } => disk.set_mode(*inode, *mode),
        Operation::Sync { inode } => disk.sync(*inode, &Synced::All, model),
        Operation::SyncData { inode } => disk.sync(*inode, &Synced::Data, model),
        Operation::SyncRange { inode, range } => disk.sync(*inode, &Synced::Range(range.clone()), model),
        Operation::SyncAll => disk.sync_all(),
        Operation::Fault { inode, effect: Effect::SyncFails } if model != DiskModel::Kill => disk.fail_sync(*inode),
        Operation::Fault { .. } | Operation::Note(_) | Operation::Output { .. } | Operation::Missing(_) => {}
    }
}

/// Returns the files and directories whose modification time an operation updates.
fn modified_inodes(operation: &Operation) -> Vec<Inode> {
    match operation {
        Operation::Create { name, inode, .. } | Operation::Symlink { name, inode, .. } => vec![name.directory, *inode],
        Operation::Link { name, .. } | Operation::Remove { name, .. } => vec![name.directory],
        Operation::Rename { from, to } | Operation::Exchange { from, to } => vec![from.directory, to.directory],
        Operation::Write { inode, .. }
        | Operation::WriteThroughMemory { inode, .. }
        | Operation::Length { inode, .. } => vec![*inode],
        _ => Vec::new(),
    }
}

/// Describes an operation for a report. `disk` provides the paths, so call this before applying the operation to it.
pub fn describe(disk: &Disk, operation: &Operation) -> String {
    match operation {
        Operation::Create { name, mode, .. } if mode & libc::S_IFMT == libc::S_IFDIR => {
            format!("mkdir {}", disk.path_of(name))
        }
        Operation::Create { name, .. } => format!("create {}", disk.path_of(name)),
        Operation::Link { name, inode } => format!("link {} as {}", disk.path(*inode), disk.path_of(name)),
        Operation::Remove { name, .. } => format!("remove {}", disk.path_of(name)),
        Operation::Rename { from, to } => format!("rename {} to {}", disk.path_of(from), disk.path_of(to)),
        Operation::Exchange { from, to } => format!("exchange {} and {}", disk.path_of(from), disk.path_of(to)),
        Operation::Symlink { name, target, .. } => format!("symlink {} to {target}", disk.path_of(name)),
        Operation::Write { inode, offset, bytes, durable, .. } => {
            let end = offset + bytes.len() as u64;
            let suffix = if *durable { ", durably" } else { "" };
            format!("write {} bytes {offset}..{end}{suffix}", disk.path(*inode))
        }
        Operation::WriteThroughMemory { inode, offset, bytes } => {
            let end = offset + bytes.len() as u64;
            format!("write {} bytes {offset}..{end}, through mmap", disk.path(*inode))
        }
        Operation::Length { inode, length } => format!("set the length of {} to {length}", disk.path(*inode)),
        Operation::Sync { inode } => format!("sync {}", disk.path(*inode)),
        Operation::SyncData { inode } => format!("sync the data of {}", disk.path(*inode)),
        Operation::SyncRange { inode, range } => format!("sync {} bytes {range:?}", disk.path(*inode)),
        Operation::SyncAll => "sync the whole disk".to_owned(),
        Operation::Mode { inode, mode } => format!("set the mode of {} to {:o}", disk.path(*inode), mode & 0o7777),
        Operation::Fault { inode, effect } => {
            let problem = match effect {
                Effect::WriteFails => "cannot write: input/output error",
                Effect::DiskIsFull => "cannot write: no space left",
                Effect::SyncFails => "cannot sync: input/output error",
                Effect::SyncStalls => "the sync takes long",
            };
            format!("{}: {problem}", disk.path(*inode))
        }
        Operation::Note(text) | Operation::Output { text, .. } | Operation::Missing(text) => text.trim_end().to_owned(),
    }
}
