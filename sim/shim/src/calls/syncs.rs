//! `fsync` and related calls, and the disk errors that they report.
//!
//! No real sync is made. A handler waits for the simulated duration, applies injected faults, and records the sync for
//! the disk model.
//!
//! If Linux fails to write back a file, each descriptor that was open at the time gets the error once, from its next
//! sync. To simulate that, the model keeps an error counter per file, and each open file stores the last value that it
//! has seen. That value must be shared by duplicated descriptors, so it lives in the real kernel, in the `F_SETSIG`
//! setting. The setting is otherwise unused, because nothing sends signals for asynchronous I/O here.

use super::path_only;
use crate::{kernel::record::Kind, prelude::*};

/// A file's counter of failed syncs wraps from this value back to 1. The counter is stored with `F_SETSIG`, so it must
/// be a valid signal number.
const ERROR_COUNTER_MAX: u32 = 60;

/// The data that a sync call makes durable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SyncScope {
    /// One file with its metadata, as for `fsync`.
    File,
    /// The data of one file, as for `fdatasync`.
    FileData,
    /// The whole disk, as for `syncfs`.
    Disk,
}

pub fn fsync(task: &mut Task, fd: Fd) -> Result<()> {
    sync_descriptor(task, fd, SyncScope::File)
}

pub fn fdatasync(task: &mut Task, fd: Fd) -> Result<()> {
    sync_descriptor(task, fd, SyncScope::FileData)
}

pub fn syncfs(task: &mut Task, fd: Fd) -> Result<()> {
    sync_descriptor(task, fd, SyncScope::Disk)
}

/// Records a sync of the whole simulated disk. Unlike `syncfs`, it does not wait for the disk, and cannot fail.
pub fn sync(task: &mut Task) -> Result<()> {
    record::push(task, Kind::SyncAll, record::NO_FIELDS, &[]);
    Ok(())
}

/// Waits and fails like a sync, if the flags ask for a wait. It makes nothing durable, because according to its man
/// page, `sync_file_range` guarantees nothing after a power loss.
pub fn sync_file_range(task: &mut Task, fd: Fd, offset: i64, length: i64, flags: u32) -> Result<()> {
    const WRITE_THEN_WAIT: u32 = SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;

    path_only::require_open_file(fd)?;
    if flags & !SYNC_FILE_RANGE_WRITE_AND_WAIT != 0 || offset < 0 || length < 0 || offset.checked_add(length).is_none()
    {
        return Err(EINVAL);
    }
    let stat = real::fstat(fd)?;
    if !stat.is(S_IFREG) && !stat.is(S_IFDIR) {
        return Err(ESPIPE);
    }
    let waits = flags & !SYNC_FILE_RANGE_WRITE != 0;
    if !waits || !record::is_on_disk(task, &stat) {
        return Ok(());
    }
    let has_work = flags & WRITE_THEN_WAIT == WRITE_THEN_WAIT && task.files.is_dirty(stat.st_ino);
    wait_for_writeback(task, fd, stat.st_ino, has_work)
}

/// Implements `fsync`, `fdatasync` and `syncfs`. On the simulated disk, it waits as long as the sync takes, and then
/// either fails or records the sync.
fn sync_descriptor(task: &mut Task, fd: Fd, scope: SyncScope) -> Result<()> {
    let stat = real::fstat(fd)?;
    if !record::is_on_disk(task, &stat) {
        // A real sync would take real time, and means nothing for files outside the simulated disk.
        if scope != SyncScope::Disk && !stat.is(S_IFREG) && !stat.is(S_IFDIR) {
            return Err(EINVAL);
        }
        if has_slow_mounts(task) {
            let has_work = true;
            record::wait_for_sync(task, has_work);
        }
        return Ok(());
    }
    let inode = stat.st_ino;

    // Syncing a clean file takes no time. After a crash, PostgreSQL syncs a thousand files that have not changed.
    let has_work = scope == SyncScope::Disk || task.files.is_dirty(inode);
    wait_for_writeback(task, fd, inode, has_work)?;

    task.files.set_dirty(inode, false);
    let (kind, fields) = match scope {
        SyncScope::File => (Kind::Sync, [inode, 0, 0]),
        // The second field marks an `fdatasync`.
        SyncScope::FileData => (Kind::Sync, [inode, 1, 0]),
        SyncScope::Disk => (Kind::SyncAll, record::NO_FIELDS),
    };
    record::push(task, kind, fields, &[]);
    Ok(())
}

/// Waits for the simulated disk. Fails if a fault is injected, or if `fd` has not yet reported an earlier failed sync
/// of the file.
fn wait_for_writeback(task: &mut Task, fd: Fd, inode: u64, has_work: bool) -> Result<()> {
    record::wait_for_sync(task, has_work);
    if let Err(error) = record::apply_disk_faults(task, inode, Affected::Sync) {
        count_failed_sync(task, inode, fd);
        return Err(error);
    }
    if task.kernel.has_write_errors && last_seen_error(fd) != Ok(record::file_metadata(task, inode).errors as usize) {
        mark_errors_seen(task, fd, inode);
        return Err(EIO);
    }
    Ok(())
}

/// Whether syncs outside the simulated disk take as long as those on it. They do for a test, because the size of its
/// project and `TMPDIR` decide where its files are.
pub fn has_slow_mounts(task: &Task) -> bool {
    task.outside.test.runs_test(task.kernel.schedule.host())
}

/// Notes that a sync of a file failed, so that each of its open descriptors reports the error once. `reporter` is the
/// descriptor whose call is reporting it now.
pub fn count_failed_sync(task: &mut Task, inode: u64, reporter: Fd) {
    task.kernel.has_write_errors = true;
    let file = record::file_metadata(task, inode);
    file.errors = file.errors % ERROR_COUNTER_MAX + 1;
    mark_errors_seen(task, reporter, inode);
}

/// Returns the value of the file's counter of failed syncs that `fd` last saw. If the counter has moved on since, the
/// next sync on `fd` must fail.
fn last_seen_error(fd: Fd) -> Result {
    // SAFETY: this command takes only integers, and touches no memory.
    unsafe { sys!(__NR_fcntl, fd, F_GETSIG) }
}

/// Marks all failed syncs of the file `inode` so far as seen by `fd`, so that a later sync on `fd` does not report
/// them.
pub fn mark_errors_seen(task: &mut Task, fd: Fd, inode: u64) {
    // SAFETY: this command takes only integers, and touches no memory.
    let _ = unsafe { sys!(__NR_fcntl, fd, F_SETSIG, record::file_metadata(task, inode).errors) };
}
