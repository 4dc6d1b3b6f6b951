//! Space on the simulated disk: `fallocate`, the behaviour of a full disk, and the amount of free space.
//!
//! The real files are in memory. So space that `fallocate` reserves exists only in the model, and the real file has a
//! hole there.
//!
//! A full disk behaves as ext4 does: it rejects the calls that need a new block, and no others. Databases rely on that
//! when they preallocate their logs.
//!
//! So a program can still create empty files, rename, remove, truncate and sync. It cannot write into a hole, create a
//! directory, or create a symbolic link with a target of 60 bytes or more.

use core::{ffi::CStr, ops::Range};

use super::{
    directories::listing::{D_NAME, dirent_names},
    maps,
};
use crate::{
    kernel::{failable::FAILED_WRITE_NOTE, fault::Effect, record::Kind},
    prelude::*,
};

/// The size of the simulated disk that programs see. It is large, because some servers refuse to run on a small disk.
pub const DISK_BYTES: u64 = 100 << 30;

/// The block size of the simulated disk's file system, which is its unit of allocation.
pub const BLOCK_BYTES: u64 = PAGE_SIZE as u64;

/// The unit of `st_blocks`.
const SECTOR_BYTES: u64 = 512;

/// The `fallocate` mode that punches a hole. Linux requires both flags for that.
const PUNCH_HOLE_MODE: u32 = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;

/// Allocates, zeroes or frees a range of a file. On the simulated disk, the allocation is tracked only in the model, so
/// that it uses no memory.
pub fn fallocate(task: &mut Task, fd: Fd, mode: u32, offset: u64, length: u64) -> Result {
    /// Only an allocation of at least this size is checked against the free space. A smaller one is assumed to fit,
    /// because computing the free space means visiting every file.
    const CHECKED_ALLOCATION_BYTES: u64 = 1 << 28;

    let Some(stat) = record::on_disk(task, real::fstat(fd)).filter(|stat| stat.is(S_IFREG)) else {
        return task.forward().inspect(|_| count_written(task, length));
    };
    let inode = stat.st_ino;
    let end = offset.wrapping_add(length);
    let punches_hole = mode == PUNCH_HOLE_MODE;
    let operation = mode & !FALLOC_FL_KEEP_SIZE;

    if (offset as i64) < 0 || length as i64 <= 0 {
        return Err(EINVAL);
    }
    if operation != 0 && operation != FALLOC_FL_ZERO_RANGE && !punches_hole {
        return Err(EOPNOTSUPP);
    }
    if real::status_flags(fd)? & O_ACCMODE == O_RDONLY {
        return Err(EBADF);
    }
    if (end as i64) < 0 {
        return Err(EFBIG);
    }

    let fits_on_full_disk = is_full(task) && (punches_hole || first_unallocated(task, fd, inode, offset..end)? == end);
    apply_write_faults(task, inode, fits_on_full_disk)?;

    // The total for the file is an estimate, which does not look at the blocks that the range already has.
    let used_before = allocated_bytes(task, &stat);
    let reserved = if punches_hole {
        task.files.reserved(inode).saturating_sub(round_down_to_block(length))
    } else {
        used_before.max((used_before + length).min(end).next_multiple_of(BLOCK_BYTES))
    };
    let growth = reserved.saturating_sub(used_before);
    if growth >= CHECKED_ALLOCATION_BYTES && growth > free_bytes(task) {
        return Err(ENOSPC);
    }

    if operation != 0 {
        // Both zeroing and punching become a hole in the real file.
        record_zeroing(task, fd, inode, offset..end.min(stat.st_size))?;
        real::fallocate(fd, PUNCH_HOLE_MODE, offset, length)?;
        maps::note_change(task, inode, offset as usize..end as usize);
    }
    record::touch(task, inode, Changed::Contents);
    if mode & FALLOC_FL_KEEP_SIZE == 0 && end > stat.st_size {
        real::ftruncate(fd, end)?;
        record::resize(task, inode, end);
    }

    task.files.reserve(inode, reserved);
    // A hole frees only the blocks that it covers completely, while an allocation includes partial blocks.
    let blocks = if punches_hole {
        offset.next_multiple_of(BLOCK_BYTES)..round_down_to_block(end)
    } else {
        round_down_to_block(offset)..end.next_multiple_of(BLOCK_BYTES)
    };
    if !task.extents.set(inode, blocks, !punches_hole) {
        turn::table_full(task, Table::Extents);
    }
    Ok(0)
}

/// Counts bytes that a call added to real files, and regularly lets the harness check the run's space limit. Otherwise
/// only its checks in real time could see a short peak, so the host's load would decide whether the run ends.
pub fn count_written(task: &mut Task, bytes: u64) {
    /// The checks in real time allow a quarter more than the limit, which exceeds this for limits of 16 MiB and more.
    const CHECK_INTERVAL_BYTES: u64 = 4 << 20;

    if !task.kernel.settings.cluster {
        return;
    }
    task.outside.unchecked_bytes += bytes;
    if task.outside.unchecked_bytes >= CHECK_INTERVAL_BYTES {
        task.outside.unchecked_bytes = 0;
        task.outside.wants_space_check = true;
        task.schedule().harness_ns = task.now_ns();
    }
}

/// Releases the space that `fallocate` reserved beyond `length`, because the file was truncated to that length.
pub fn truncate_blocks(task: &mut Task, inode: u64, length: u64) {
    task.files.reserve_at_most(inode, length);
    task.extents.truncate(inode, length.next_multiple_of(BLOCK_BYTES));
}

/// Applies the injected disk faults to a write of `length` bytes, and returns how many bytes may be written. On a full
/// disk, that is only the leading part that goes to blocks that the file already has.
///
/// An `offset` of `None` means the descriptor's own offset. `flags` are those of `pwritev2`.
pub fn admit_write(task: &mut Task, fd: Fd, stat: &Stat, offset: Option<usize>, length: usize, flags: u32) -> Result {
    let mut length = length;
    if let Some(full) = task.kernel.pace.failable_calls.full_file
        && full.inode == stat.st_ino
        && full.pid == task.process().pid
        && length > 0
    {
        length = length.min(full.end.saturating_sub(write_offset(fd, stat, offset, flags)?) as usize);
        if length == 0 {
            task.kernel.pace.failable_calls.full_file = None;
            record::push(task, Kind::Note, record::NO_FIELDS, &[FAILED_WRITE_NOTE.as_bytes()]);
            return Err(ENOSPC);
        }
    }
    if !is_full(task) {
        let fits_on_full_disk = false;
        apply_write_faults(task, stat.st_ino, fits_on_full_disk)?;
        return Ok(length);
    }

    let start = write_offset(fd, stat, offset, flags)?;
    let fitting = first_unallocated(task, fd, stat.st_ino, start..start.saturating_add(length as u64))? - start;
    let fits_on_full_disk = fitting > 0 || length == 0;
    apply_write_faults(task, stat.st_ino, fits_on_full_disk)?;
    Ok(fitting as usize)
}

/// Returns the file offset at which a write starts. The arguments are those of [`admit_write`].
pub fn write_offset(fd: Fd, stat: &Stat, offset: Option<usize>, flags: u32) -> Result<u64> {
    let appends = real::status_flags(fd)? & O_APPEND != 0 || flags & RWF_APPEND != 0;
    Ok(match offset {
        _ if appends => stat.st_size,
        Some(offset) => offset as u64,
        None => real::file_offset(fd)? as u64,
    })
}

/// Returns the offset of the first block that a file needs for `range`, and does not have yet. A file outside the
/// simulated disk is assumed to have all of its blocks at its start.
pub fn first_new_block(task: &Task, fd: Fd, stat: &Stat, range: Range<u64>) -> Option<u64> {
    let offset = if record::is_on_disk(task, stat) {
        first_unallocated(task, fd, stat.st_ino, range.clone()).ok()?
    } else {
        range.start.max(stat.st_blocks * SECTOR_BYTES)
    };
    (offset < range.end).then(|| round_down_to_block(offset))
}

/// Fails with `ENOSPC` if a disk-full fault is active, for a call that needs a block for something new in the directory
/// `directory_inode`. Other write faults do not apply.
pub fn admit_new_block(task: &mut Task, directory_inode: u64) -> Result<()> {
    record::apply_matching_disk_faults(task, directory_inode, |effect| effect == Effect::DiskIsFull)
}

/// Returns whether a disk-full fault is active on this machine, so that calls must check whether they need a new block.
pub fn is_full(task: &Task) -> bool {
    task.kernel.has_disk_fault(Effect::DiskIsFull)
}

/// Fails with `EIO` or `ENOSPC` if an injected write fault affects this call. If `fits_on_full_disk` is set, the call
/// needs no new block, so a disk-full fault does not apply.
fn apply_write_faults(task: &mut Task, inode: u64, fits_on_full_disk: bool) -> Result<()> {
    let applies =
        |effect: Effect| effect.affects() == Affected::Write && !(fits_on_full_disk && effect == Effect::DiskIsFull);
    record::apply_matching_disk_faults(task, inode, applies)
}

/// Returns the first offset in `range` for which the file has no block on the simulated disk, or `range.end` if it is
/// all allocated. A block is allocated if the real file has data there, or if `fallocate` reserved it.
fn first_unallocated(task: &Task, fd: Fd, inode: u64, range: Range<u64>) -> Result<u64> {
    // `SEEK_DATA` moves the program's file offset, so that must be restored.
    let saved_position = real::file_offset(fd)?;
    let is_allocated = |offset: u64| {
        task.extents.is_allocated(inode, offset) || real::lseek(fd, offset as usize, SEEK_DATA) == Ok(offset as usize)
    };
    let mut block_offsets = (round_down_to_block(range.start)..range.end).step_by(PAGE_SIZE);
    let first_hole = block_offsets.find(|offset| !is_allocated(*offset));
    real::lseek(fd, saved_position, SEEK_SET)?;
    Ok(first_hole.map_or(range.end, |offset| offset.max(range.start)))
}

/// Rounds a file offset or length down to a whole number of disk blocks.
fn round_down_to_block(bytes: u64) -> u64 {
    bytes / BLOCK_BYTES * BLOCK_BYTES
}

/// Records for the disk model that `fallocate` zeroes a range of a file, as one write of zeros per block. Holes are
/// skipped, because they already read as zeros.
fn record_zeroing(task: &mut Task, fd: Fd, inode: u64, range: Range<u64>) -> Result<()> {
    // `SEEK_DATA` moves the program's file offset, so that must be restored.
    let saved_position = real::file_offset(fd)?;
    let mut offset = range.start;
    while let Ok(data_start) = real::lseek(fd, offset as usize, SEEK_DATA).map(|start| start as u64)
        && data_start < range.end
    {
        let data_end = range.end.min((data_start + 1).next_multiple_of(BLOCK_BYTES));
        let zeros = &[0; PAGE_SIZE][..(data_end - data_start) as usize];
        record::push(task, Kind::Write, [inode, data_start, 0], &[zeros]);
        offset = data_end;
    }
    real::lseek(fd, saved_position, SEEK_SET)?;
    Ok(())
}

/// Returns the space that a file takes on the simulated disk: its real blocks, or its reserved space if that is more.
fn allocated_bytes(task: &Task, real_stat: &Stat) -> u64 {
    (real_stat.st_blocks * SECTOR_BYTES).max(task.files.reserved(real_stat.st_ino))
}

/// Returns the `st_blocks` that programs see for a file on the simulated disk, including space from `fallocate`.
pub fn allocated_sectors(task: &Task, real_stat: &Stat) -> u64 {
    allocated_bytes(task, real_stat) / SECTOR_BYTES
}

/// Returns the free space on this machine's disk, ignoring any disk-full fault. This visits every file, so it is slow.
pub fn free_bytes(task: &Task) -> u64 {
    DISK_BYTES.saturating_sub(directory_tree_bytes(task, AT_FDCWD, c"/disk", 0))
}

/// Returns the disk space used by the directory `name` in `parent`, and by everything below it, as `du` does. `depth`
/// is the current level of recursion.
fn directory_tree_bytes(task: &Task, parent: Fd, name: &CStr, depth: u32) -> u64 {
    /// Deeper directories are not counted, because the shim's stack has no room for more recursion.
    const DEPTH_MAX: u32 = 24;

    let Ok(directory) = real::open(parent, name, O_DIRECTORY, 0) else { return 0 };
    let mut dirents = [0; 512];
    let mut total = BLOCK_BYTES;
    while let Ok(length @ 1..) = real::getdents(directory, &mut dirents) {
        for (offset, _) in dirent_names(&dirents[..length]).filter(|(_, name)| !matches!(*name, b"." | b"..")) {
            let name = CStr::from_bytes_until_nul(&dirents[offset + D_NAME..]).unwrap_or_default();
            total += match real::stat(directory, name, AT_SYMLINK_NOFOLLOW) {
                // Each hard link counts for its share of the file.
                Ok(file) if !file.is(S_IFDIR) => allocated_bytes(task, &file) / file.st_nlink.max(1),
                Ok(_) if depth < DEPTH_MAX => directory_tree_bytes(task, directory, name, depth + 1),
                _ => 0,
            };
        }
    }
    real::close(directory);
    total
}
