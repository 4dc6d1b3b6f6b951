//! Calls that sync files, and the errors of the disk that programs learn of by them.
//!
//! If Linux cannot write a file, each descriptor that was open then gets the error once, with its next sync. The
//! model counts the errors of a file. The real kernel keeps the last one that a descriptor has seen, as a setting
//! that belongs to the descriptor and its copies: the signal for asynchronous input, which nothing sends here.

use crate::{kernel::record::Kind, prelude::*};

/// The setting has so many values besides zero.
const NUMBERS: u32 = 60;

pub fn fsync(task: &mut Task, fd: Fd) -> Result<()> {
    sync_file(task, fd, |inode| (Kind::Sync, [inode, 0, 0]))
}

pub fn fdatasync(task: &mut Task, fd: Fd) -> Result<()> {
    sync_file(task, fd, |inode| (Kind::Sync, [inode, 1, 0]))
}

pub fn syncfs(task: &mut Task, fd: Fd) -> Result<()> {
    sync_file(task, fd, |_| (Kind::SyncAll, [0; 3]))
}

pub fn sync(task: &mut Task) -> Result<()> {
    record::push(task, Kind::SyncAll, [0; 3], &[]);
    Ok(())
}

/// The manual: it gives no promise after a power loss.
pub fn sync_file_range(_: &mut Task, _: Fd, _: i64, _: i64, _: Flags<SYNC_FILE_RANGE_WRITE_AND_WAIT>) -> Result<()> {
    Ok(())
}

/// `entry` makes the entry of the record of an inode.
fn sync_file(task: &mut Task, fd: Fd, entry: fn(u64) -> (Kind, [u64; 3])) -> Result<()> {
    let stat = real::fstat(fd)?;
    if !record::is_on_disk(task, &stat) {
        // A real sync would cost time, and means nothing for the files of the machine itself.
        return if stat.is(S_IFREG) || stat.is(S_IFDIR) { Ok(()) } else { Err(EINVAL) };
    }
    let (kind, words) = entry(stat.st_ino);
    // After a crash, PostgreSQL syncs a thousand files that have not changed.
    record::wait_for_sync(task, kind == Kind::SyncAll || task.files.is_dirty(stat.st_ino));
    if let Err(error) = record::meet_faults(task, stat.st_ino, Affected::Sync) {
        task.kernel.has_write_errors = true;
        let file = record::file(task, stat.st_ino);
        file.errors = file.errors % NUMBERS + 1;
        know_errors(task, fd, stat.st_ino);
        return Err(error);
    }
    if task.kernel.has_write_errors && known_errors(fd) != Ok(record::file(task, stat.st_ino).errors as usize) {
        know_errors(task, fd, stat.st_ino);
        return Err(EIO);
    }
    task.files.set_dirty(stat.st_ino, false);
    record::push(task, kind, words, &[]);
    Ok(())
}

/// The number of errors that a descriptor knows.
fn known_errors(fd: Fd) -> Result {
    // SAFETY: this command takes numbers, and touches no memory.
    unsafe { sys!(__NR_fcntl, fd, F_GETSIG) }
}

/// The descriptor knows all errors so far.
pub fn know_errors(task: &mut Task, fd: Fd, inode: u64) {
    // SAFETY: this command takes numbers, and touches no memory.
    let _ = unsafe { sys!(__NR_fcntl, fd, F_SETSIG, record::file(task, inode).errors) };
}
