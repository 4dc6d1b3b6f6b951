//! Appends to the *record*, the ordered log of file operations, program output and notes that the harness reads.
//!
//! The harness uses the record to decide what a power loss leaves on the disk, and to trigger plan steps. This module
//! also maintains the kernel model's metadata for files on the simulated disk, and applies injected disk faults.

use crate::{
    calls::maps,
    kernel::{
        File,
        fault::Effect,
        record::{Head, Kind},
    },
    prelude::*,
};

/// The `fields` argument of [`push`] for a kind of entry that uses none of its three numeric fields.
pub const NO_FIELDS: [u64; 3] = [0; 3];

/// Appends an entry to the record, the log of file operations and output that the harness reads. The payload is the
/// concatenation of `parts`, and [`Kind`] documents the meaning of `fields`.
///
/// It first records the process's writes through shared memory mappings, so that they come before the new entry.
pub fn push(task: &mut Task, kind: Kind, fields: [u64; 3], parts: &[&[u8]]) {
    maps::record_changes(task);
    push_without_mmap_check(task, kind, fields, parts);
}

/// Appends an entry to the record, the log of file operations and output that the harness reads. Unlike [`push`], this
/// does not first record writes through shared memory mappings. The payload is the concatenation of `parts`.
pub fn push_without_mmap_check(task: &mut Task, kind: Kind, fields: [u64; 3], parts: &[&[u8]]) {
    let mut payload = reserve(task, kind, fields, parts.iter().map(|part| part.len()).sum());
    for part in parts {
        payload.split_off_mut(..part.len()).expect("it is reserved").copy_from_slice(part);
    }
}

/// Appends an entry to the record (the log of file operations and output), with a payload copied from ranges of the
/// program's memory. If a range is unreadable, the entry is removed again, and the call fails with `EFAULT`.
///
/// It does not look for writes through shared memory mappings, so that a call with many entries can do that just once.
pub fn push_from_program(task: &mut Task, kind: Kind, fields: [u64; 3], parts: &[Bytes]) -> Result<()> {
    let previous_length = task.kernel.recorded;
    let mut payload = reserve(task, kind, fields, parts.iter().map(|part| part.length).sum());
    for part in parts {
        let destination = payload.split_off_mut(..part.length).expect("it is reserved");
        if let Err(error) = part.at.read(destination) {
            task.kernel.recorded = previous_length;
            return Err(error);
        }
    }
    Ok(())
}

/// Appends the header of a new entry to the record (the log of file operations and output), and returns the space for
/// its payload, which the caller fills. Ends the run if the record is full.
fn reserve<'a>(task: &'a mut Task, kind: Kind, [a, b, c]: [u64; 3], payload_bytes: usize) -> &'a mut [u8] {
    // The header has the thread's index in the low 16 bits, and the process's index above them.
    let thread = task.schedule().holder | task.schedule().process() << 16;
    let now_ns = task.now_ns();
    task.kernel.notice_entry(kind);
    let Some(offset) = task.kernel.reserve(payload_bytes) else { turn::table_full(task, Table::Record) };

    let header = Head { kind, thread, now_ns, a, b, c, bytes: payload_bytes as u64 };
    let (header_space, payload) = task.record[offset..].split_at_mut(size_of::<Head>());
    // SAFETY: the slice has the size of a `Head`, and the write needs no alignment.
    unsafe { header_space.as_mut_ptr().cast::<Head>().write_unaligned(header) };
    &mut payload[..payload_bytes]
}

/// Whether the file that `stat` describes is on the simulated disk. `stat` must come from the real kernel.
pub fn is_on_disk(task: &Task, stat: &Stat) -> bool {
    stat.st_dev == task.kernel.settings.disk
}

/// Returns the result of a real `stat` call if it succeeded and the file is on the simulated disk.
pub fn on_disk(task: &Task, stat: Result<Stat>) -> Option<Stat> {
    stat.ok().filter(|stat| is_on_disk(task, stat))
}

/// Whether `stat` describes the file with this inode on the file system that holds the machine's own files, such as
/// `/tmp`. This identifies the files that the shim emulates, such as `/dev/urandom`, whose inodes are in `Settings`.
pub fn is_system_file(task: &Task, stat: &Stat, inode: u64) -> bool {
    stat.st_dev == task.kernel.settings.system && stat.st_ino == inode
}

/// Whether `stat` describes a cluster's notes file. All programs in the cluster share this file, and whatever they
/// write to it becomes a message for the harness. Always false outside a cluster.
pub fn is_cluster_notes_file(task: &Task, stat: &Stat) -> bool {
    task.kernel.settings.cluster && is_system_file(task, stat, task.kernel.settings.notes)
}

/// Returns the kernel model's size and timestamps for a file on the simulated disk, for updating. Ends the run if the
/// inode number is too large for the table.
pub fn file_metadata<'a>(task: &'a mut Task, inode: u64) -> &'a mut File {
    if task.files.get(inode).is_none() {
        turn::table_full(task, Table::Files);
    }
    task.files.get_mut(inode).expect("the table has room")
}

/// The part of a file that an operation changed, which decides the timestamps that [`touch`] updates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Changed {
    /// The file's data, or a directory's entries. Both the mtime and the ctime change.
    Contents,
    /// Only the inode, for example its mode or its link count. Only the ctime changes.
    Metadata,
}

/// Sets a file's simulated ctime to the current time, and its mtime too if its contents changed. In runs where syncs
/// take time, it also marks the file as dirty, so that its next sync has work to do.
pub fn touch(task: &mut Task, inode: u64, changed: Changed) {
    let now_ns = task.clock().wall_ns(task.now_ns());
    let metadata = file_metadata(task, inode);
    metadata.changed_ns = now_ns;
    if changed == Changed::Contents {
        metadata.modified_ns = now_ns;
    }
    task.files.set_dirty(inode, task.kernel.pace.sync_ns > 0);
}

/// Records that a file on the simulated disk was truncated or extended to `length`, and updates its size in the model.
/// The caller resizes the real file.
pub fn resize(task: &mut Task, inode: u64, length: u64) {
    maps::note_change(task, inode, length as usize..usize::MAX);
    push(task, Kind::Length, [inode, length, 0], &[]);
    file_metadata(task, inode).size = length;
}

/// Sleeps for the simulated duration of a sync. If there is nothing to write (`has_work` is false), the thread sleeps
/// only while a fault has stalled the machine's disk.
pub fn wait_for_sync(task: &mut Task, has_work: bool) {
    let until_ns = task.kernel.sync_end_ns(has_work);
    waits::until_stall_ends(task);
    waits::until(task, until_ns);
}

/// Yields to the harness if the system call that just ended did something that the harness watches for, such as a file
/// operation. The harness can then inject a fault at this exact point, or keep the thread suspended in the call.
pub fn report_if_watched(task: &mut Task) {
    if core::mem::take(&mut task.kernel.pace.has_news) {
        let until_ns = yield_to_harness(task);
        waits::until_hold_ends(task, until_ns);
    }
}

/// Lets the harness run immediately, before any other thread. Returns the simulated time until which a plan's `hold`
/// step wants this thread suspended, or zero if none does. The caller must perform that wait.
pub fn yield_to_harness(task: &mut Task) -> u64 {
    let tid = task.thread().tid;
    task.kernel.pace.reporter = tid;
    task.kernel.schedule.harness_ns = task.now_ns();
    turn::pass(task);
    task.kernel.pace.take_hold(tid)
}

/// Applies any injected disk fault that is due for this kind of `call`, a write or a sync, on a file on the simulated
/// disk. Depending on the fault, it fails with `EIO` or `ENOSPC`, or sleeps.
pub fn apply_disk_faults(task: &mut Task, inode: u64, call: Affected) -> Result<()> {
    apply_matching_disk_faults(task, inode, |effect| effect.affects() == call)
}

/// Applies and records an injected disk fault, if one is due whose effect `is_applicable` accepts. Depending on the
/// fault, it fails with `EIO` or `ENOSPC`, or sleeps.
pub fn apply_matching_disk_faults(task: &mut Task, inode: u64, is_applicable: impl Fn(Effect) -> bool) -> Result<()> {
    /// The extra simulated time that a sync takes under a `SyncStalls` fault.
    const SYNC_STALL_NS: u64 = 200_000_000;

    let Some(effect) = task.kernel.matching_disk_fault(is_applicable) else { return Ok(()) };
    push(task, Kind::Fault, [inode, effect as u64, 0], &[]);
    match effect {
        Effect::WriteFails | Effect::SyncFails => return Err(EIO),
        Effect::DiskIsFull => return Err(ENOSPC),
        Effect::SyncStalls => waits::until(task, task.now_ns() + SYNC_STALL_NS),
    }
    Ok(())
}
