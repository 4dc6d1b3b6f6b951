//! Direct I/O, which needs aligned buffers, and waits for the disk.
//!
//! Some of the host's file systems refuse `O_DIRECT`, and others have their own rules for it. So the real file gets
//! `O_NOATIME` instead, which follows duplicates and children as the program's flag would. The program's own
//! `O_NOATIME` is dropped, because reads never update an access time here.

use crate::prelude::*;

/// The sector size of the simulated disk, to which offsets, addresses and lengths must be aligned.
const SECTOR_BYTES: usize = 512;

/// The flag of the real file that stands for `O_DIRECT`.
const STAND_IN: u32 = O_NOATIME;

/// Opens a real file with the program's `flags`.
pub fn open(task: &mut Task, path: Path, flags: u32, mode: u32) -> Result<Fd> {
    let fd = real::open(path.directory, path.text, flags & !(O_DIRECT | STAND_IN), mode)?;
    if flags & O_DIRECT != 0 && is_regular(fd) {
        task.kernel.has_direct_files = true;
        // This fails for the host's files of other users, which are read-only.
        real::set_status_flags(fd, flags & !O_DIRECT | STAND_IN);
    }
    Ok(fd)
}

/// Implements `F_GETFL`.
pub fn status_flags(fd: Fd) -> Result {
    let flags = real::status_flags(fd)?;
    Ok(if flags & STAND_IN == 0 { flags } else { flags & !STAND_IN | O_DIRECT } as usize)
}

/// Implements `F_SETFL`.
pub fn set_status_flags(task: &mut Task, fd: Fd, flags: u32) -> Result {
    let set = |flags: u32| {
        // SAFETY: this command takes only integers, and accesses no memory.
        unsafe { sys!(__NR_fcntl, fd, F_SETFL, flags) }
    };
    // For a pipe, `O_DIRECT` selects packets.
    if flags & O_DIRECT == 0 || !is_regular(fd) {
        return set(flags & !STAND_IN);
    }
    task.kernel.has_direct_files = true;
    set(flags & !O_DIRECT | STAND_IN).or_else(|_| set(flags & !(O_DIRECT | STAND_IN)))
}

/// If `fd` uses direct I/O, checks a read's alignment and waits for the disk. As on ext4, neither applies to a read
/// that is empty, or that starts at or beyond the end of the file.
pub fn prepare_read(task: &mut Task, fd: Fd, stat: &Stat, offset: Option<usize>, buffers: Buffers) -> Result<()> {
    if !is_direct(task, fd)? || buffers.length() == 0 || start(fd, offset)? as u64 >= stat.st_size {
        return Ok(());
    }
    check_alignment(task, fd, offset, buffers)?;
    wait_for_disk(task, fd, stat).map(drop)
}

/// If `fd` uses direct I/O, waits while a fault has stalled the disk. Returns whether time has passed.
pub fn wait_for_disk(task: &mut Task, fd: Fd, stat: &Stat) -> Result<bool> {
    if !record::is_on_disk(task, stat) || !is_direct(task, fd)? {
        return Ok(false);
    }
    let began_ns = task.now_ns();
    let has_work = false;
    record::wait_for_sync(task, has_work);
    Ok(task.now_ns() > began_ns)
}

/// Fails with `EINVAL` if `fd` uses direct I/O, and a read or write is misaligned and not empty.
pub fn check_alignment(task: &Task, fd: Fd, offset: Option<usize>, buffers: Buffers) -> Result<()> {
    if !is_direct(task, fd)? || buffers.length() == 0 {
        return Ok(());
    }
    let offset = start(fd, offset)?;
    let is_aligned = |number: usize| number.is_multiple_of(SECTOR_BYTES);
    let is_part_aligned = |part: Bytes| part.length == 0 || is_aligned(part.at.address() | part.length);
    let are_parts_aligned = buffers.parts().all(is_part_aligned);
    if is_aligned(offset | buffers.length()) && are_parts_aligned { Ok(()) } else { Err(EINVAL) }
}

/// Returns the offset of a transfer. `None` means the descriptor's own offset.
fn start(fd: Fd, offset: Option<usize>) -> Result {
    offset.map_or_else(|| real::file_offset(fd), Ok)
}

fn is_direct(task: &Task, fd: Fd) -> Result<bool> {
    Ok(task.kernel.has_direct_files && real::status_flags(fd)? & STAND_IN != 0)
}

fn is_regular(fd: Fd) -> bool {
    real::fstat(fd).is_ok_and(|stat| stat.is(S_IFREG))
}
