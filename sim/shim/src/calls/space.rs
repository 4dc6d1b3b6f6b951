//! The space of the disk: calls that reserve it, and how much of it is free.
//!
//! The real files lie in memory. So reserved space is only a number in the model, and reads as a hole.
//!
//! A full disk acts as ext4 does: it refuses the calls that need a new block, and no others. Databases rely on that
//! when they allocate their logs ahead.

use core::{ffi::CStr, ops::Range};

use super::folders::{D_NAME, names};
use crate::{
    kernel::{fault::Effect, record::Kind},
    prelude::*,
};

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
    let end = offset.wrapping_add(length);
    let how = mode & !FALLOC_FL_KEEP_SIZE;
    match how {
        _ if (offset as i64) < 0 || length as i64 <= 0 => return Err(EINVAL),
        _ if how != 0 && how != FALLOC_FL_ZERO_RANGE && mode != PUNCHES => return Err(EOPNOTSUPP),
        _ if real::status(fd)? & O_ACCMODE == O_RDONLY => return Err(EBADF),
        _ if (end as i64) < 0 => return Err(EFBIG),
        _ => {}
    }
    let has_blocks = is_full(task) && (mode == PUNCHES || allocated_end(task, fd, st_ino, offset..end)? == end);
    meet_write_faults(task, st_ino, has_blocks)?;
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
    // A hole frees only whole blocks.
    let blocks = match mode {
        PUNCHES => offset.next_multiple_of(BLOCK_BYTES)..start_of_block(end),
        _ => start_of_block(offset)..end.next_multiple_of(BLOCK_BYTES),
    };
    if task.has(Fix::AllocatedBlocks) && !task.extents.set(st_ino, blocks, mode != PUNCHES) {
        turn::full(task, Table::Extents);
    }
    Ok(0)
}

/// A file that has changed is cut to a length, and loses the blocks behind it.
pub fn cut(task: &mut Task, inode: u64, length: u64) {
    task.files.reserve_at_most(inode, length);
    task.extents.cut(inode, length.next_multiple_of(BLOCK_BYTES));
}

/// Lets the faults of the disk affect a write of `length` bytes. `offset` is `None` for the position of the descriptor.
/// Returns the number of bytes that fit.
pub fn admit_write(
    task: &mut Task,
    (fd, stat): (Fd, &Stat),
    offset: Option<usize>,
    length: usize,
    flags: u32,
) -> Result {
    if !is_full(task) {
        return meet_write_faults(task, stat.st_ino, false).map(|()| length);
    }
    let begin = match offset {
        _ if real::status(fd)? & O_APPEND != 0 || flags & RWF_APPEND != 0 => stat.st_size,
        Some(offset) => offset as u64,
        None => real::position(fd)? as u64,
    };
    let fitting = allocated_end(task, fd, stat.st_ino, begin..begin.saturating_add(length as u64))? - begin;
    meet_write_faults(task, stat.st_ino, fitting > 0 || length == 0).map(|()| fitting as usize)
}

/// Fails if the disk is full. The call needs a block for a new entry of the directory with this inode.
pub fn admit_block(task: &mut Task, directory: u64) -> Result<()> {
    record::meet_faults_among(task, directory, |effect| effect == Effect::DiskIsFull)
}

/// Whether the disk has no free block, and tells the calls that need one from others.
pub fn is_full(task: &Task) -> bool {
    task.has(Fix::AllocatedBlocks) && task.kernel.has_disk_fault(Effect::DiskIsFull)
}

fn meet_write_faults(task: &mut Task, inode: u64, has_blocks: bool) -> Result<()> {
    let is_possible =
        |effect: Effect| effect.affects() == Affected::Write && !(has_blocks && effect == Effect::DiskIsFull);
    record::meet_faults_among(task, inode, is_possible)
}

/// Returns the first byte of a range that has no block, or the end of the range.
fn allocated_end(task: &Task, fd: Fd, inode: u64, range: Range<u64>) -> Result<u64> {
    let position = real::position(fd)?;
    let has_block =
        |at: u64| task.extents.is_allocated(inode, at) || real::lseek(fd, at as usize, SEEK_DATA) == Ok(at as usize);
    let missing = (start_of_block(range.start)..range.end).step_by(PAGE_SIZE).find(|at| !has_block(*at));
    real::lseek(fd, position, SEEK_SET)?;
    Ok(missing.map_or(range.end, |at| at.max(range.start)))
}

fn start_of_block(offset: u64) -> u64 {
    offset / BLOCK_BYTES * BLOCK_BYTES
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
    let mut entries = [0; 512];
    let mut sum = BLOCK_BYTES;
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
