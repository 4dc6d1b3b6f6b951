//! Follows the record of programs on the disk model.

use std::time::Duration;

use disks::{COMMITTED_AFTER, Synced, Through, WRITTEN_AFTER, Wanted};
use seeds::Seed;

use crate::{
    kernel::{EPOCH_NS, fault::Effect},
    record::{Inode, Operation},
};

pub use disks::{Contents, Disk, DiskModel, Image, Item, Part};

/// An operation, and the simulated time.
pub type Timed = (u64, Operation);

/// The result of a power loss.
#[non_exhaustive]
pub struct Loss {
    /// The disk afterwards.
    pub after: Disk,
    /// For each pending change, whether it has survived.
    pub kept: Vec<bool>,
}

impl Loss {
    /// The number of changes that have not survived.
    pub fn lost(&self) -> usize {
        self.kept.iter().filter(|kept| !**kept).count()
    }
}

/// The operations that a disk carries out. One that lies confirms syncs, but does nothing.
pub fn seen(operations: impl Iterator<Item = Timed>, lies: bool) -> Vec<Timed> {
    let seen = |(at_ns, operation): Timed| Some((at_ns, if lies { operation.without_sync()? } else { operation }));
    operations.filter_map(seen).collect()
}

/// A disk follows operations, and loses power at `now_ns`. The seed draws the changes that survive.
pub fn lose_power(disk: Disk, operations: &[Timed], now_ns: u64, model: DiskModel, seed: Seed) -> Loss {
    lose_power_as(disk, operations, now_ns, (model, seed), (None, None))
}

/// The same for the explanation of a failure. `other` takes the place of the model and the seed.
pub(crate) fn lose_power_as(
    mut disk: Disk,
    operations: &[Timed],
    now_ns: u64,
    (model, seed): (DiskModel, Seed),
    (other, description): Wanted<'_>,
) -> Loss {
    let model = other.map_or(model, |other| other.model);
    follow(&mut disk, operations, now_ns, model);
    let items = disk.items(model);
    let kept = other.map_or_else(|| disk.draw(&items, model, &mut seed.stream()), |other| other.kept(&disk, &items));
    description.into_iter().for_each(|loss| loss.describe(&disk, &items, &kept));
    Loss { after: disk.after_loss(&items, &kept), kept }
}

/// Follows all operations until a power loss.
pub fn follow(disk: &mut Disk, operations: &[Timed], now_ns: u64, model: DiskModel) {
    let older_than = |age: Duration| operations.partition_point(|(at_ns, _)| at_ns + age.as_nanos() as u64 <= now_ns);
    let (written, committed) = (older_than(WRITTEN_AFTER), older_than(COMMITTED_AFTER));
    for (position, (at_ns, operation)) in operations.iter().enumerate() {
        apply(disk, operation, model);
        modified(operation).into_iter().for_each(|inode| disk.set_modified(inode, EPOCH_NS + at_ns));
        if position + 1 == written {
            disk.sync_all();
        }
        if position + 1 == committed && model != DiskModel::Posix {
            disk.commit_all();
        }
    }
}

/// Follows an operation. `model` decides what a sync covers.
pub fn apply(disk: &mut Disk, operation: &Operation, model: DiskModel) {
    match operation {
        Operation::Create { name, inode, mode } => disk.create(name, *inode, *mode, None),
        Operation::Symlink { name, inode, target } => disk.create(name, *inode, 0o120_777, Some(target.clone())),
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

/// The files and directories that have new contents after an operation.
fn modified(operation: &Operation) -> Vec<Inode> {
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

/// Describes an operation that is about to happen.
pub fn describe(disk: &Disk, operation: &Operation) -> String {
    match operation {
        Operation::Create { name, inode: _, mode } if mode & 0o170_000 == 0o040_000 => {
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
            let how = if *durable { ", durably" } else { "" };
            format!("write {} bytes {offset}..{end}{how}", disk.path(*inode))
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
            let what = match effect {
                Effect::WriteFails => "cannot write: input/output error",
                Effect::DiskIsFull => "cannot write: no space left",
                Effect::SyncFails => "cannot sync: input/output error",
                Effect::SyncStalls => "the sync takes long",
            };
            format!("{}: {what}", disk.path(*inode))
        }
        Operation::Note(text) | Operation::Output { text, .. } | Operation::Missing(text) => text.trim_end().to_owned(),
    }
}
