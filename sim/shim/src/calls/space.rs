//! The space of the disk: calls that reserve it, and how much of it is free.
//!
//! The real files lie in memory. So reserved space is only a number in the model, and reads as a hole.

use core::ffi::CStr;

use super::folders::{D_NAME, names};
use crate::{kernel::record::Kind, prelude::*};

/// The size of a disk, as programs see it. It is large, because servers refuse to work on a small one.
pub const DISK_BYTES: u64 = 100 << 30;
const BLOCK_BYTES: u64 = PAGE_SIZE as u64;

/// The unit of `st_blocks`.
const SECTOR_BYTES: u64 = 512;

pub fn fallocate(task: &mut Task, fd: Fd, mode: u32, offset: u64, length: u64) -> Result {
    /// Smaller reservations fit, which saves a look at all files.
    const LARGE: u64 = 1 << 28;
    const PUNCHES: u32 = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
    let stat = record::on_disk(task, real::fstat(fd)).filter(|stat| stat.is(S_IFREG));
    let Some(stat @ Stat { st_ino, st_size, .. }) = stat else { return task.forward() };
    let (end, how) = (offset.wrapping_add(length), mode & !FALLOC_FL_KEEP_SIZE);
    match how {
        _ if (offset as i64) < 0 || length as i64 <= 0 => return Err(EINVAL),
        _ if how != 0 && how != FALLOC_FL_ZERO_RANGE && mode != PUNCHES => return Err(EOPNOTSUPP),
        _ if real::status(fd)? & O_ACCMODE == O_RDONLY => return Err(EBADF),
        _ if (end as i64) < 0 => return Err(EFBIG),
        _ => record::meet_faults(task, st_ino, Affected::Write)?,
    }
    let before = used_by(task, &stat);
    let reserved = match mode {
        PUNCHES => task.files.reserved(st_ino).saturating_sub(length / BLOCK_BYTES * BLOCK_BYTES),
        _ => before.max((before + length).min(end).next_multiple_of(BLOCK_BYTES)),
    };
    let more = reserved.saturating_sub(before);
    if more >= LARGE && more > free_bytes(task) {
        return Err(ENOSPC);
    }
    if how != 0 {
        record_zeros(task, fd, st_ino, offset, end.min(st_size))?;
        real::fallocate(fd, PUNCHES, offset, length)?;
        super::maps::note_change(task, st_ino, offset as usize..end as usize);
    }
    record::touch(task, st_ino, true);
    if mode & FALLOC_FL_KEEP_SIZE == 0 && end > st_size {
        real::ftruncate(fd, end)?;
        record::resize(task, st_ino, end);
    }
    task.files.reserve(st_ino, reserved);
    Ok(0)
}

/// Writes down that a range gets zeros. Its holes have them already.
fn record_zeros(task: &mut Task, fd: Fd, inode: u64, mut at: u64, end: u64) -> Result {
    let position = real::position(fd)?;
    while let Some(data) =
        real::lseek(fd, at as usize, SEEK_DATA).ok().map(|data| data as u64).filter(|data| *data < end)
    {
        at = end.min((data + 1).next_multiple_of(BLOCK_BYTES));
        record::push(task, Kind::Write, [inode, data, 0], &[&[0; PAGE_SIZE][..(at - data) as usize]]);
    }
    real::lseek(fd, position, SEEK_SET)
}

/// The bytes that a file of the disk takes.
fn used_by(task: &Task, real: &Stat) -> u64 {
    (real.st_blocks * SECTOR_BYTES).max(task.files.reserved(real.st_ino))
}

/// `st_blocks` of a file of the disk.
pub fn blocks(task: &Task, real: &Stat) -> u64 {
    used_by(task, real) / SECTOR_BYTES
}

/// The free bytes of this host's disk.
pub fn free_bytes(task: &Task) -> u64 {
    DISK_BYTES.saturating_sub(used_below(task, AT_FDCWD, c"/disk", 0))
}

/// The bytes of a folder with all its files.
fn used_below(task: &Task, parent: Fd, name: &CStr, depth: u32) -> u64 {
    /// The stack has no room for more.
    const DEPTH_MAX: u32 = 24;
    let Ok(folder) = real::open(parent, name, O_DIRECTORY, 0) else { return 0 };
    let (mut entries, mut sum) = ([0; 512], BLOCK_BYTES);
    while let Ok(end @ 1..) = real::getdents(folder, &mut entries) {
        for (at, _) in names(&entries[..end]).filter(|(_, name)| !matches!(*name, b"." | b"..")) {
            let name = CStr::from_bytes_until_nul(&entries[at + D_NAME..]).unwrap_or_default();
            sum += match real::stat(folder, name, AT_SYMLINK_NOFOLLOW) {
                Ok(file) if !file.is(S_IFDIR) => used_by(task, &file) / file.st_nlink.max(1),
                Ok(_) if depth < DEPTH_MAX => used_below(task, folder, name, depth + 1),
                _ => 0,
            };
        }
    }
    real::close(folder);
    sum
}
