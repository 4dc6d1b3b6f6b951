//! Calls that change a file's length, mode or timestamps.
//!
//! Each handler makes the real call first. It then records a new length or mode for the disk model, and updates the
//! simulated timestamps, which `stat` reports instead of the real ones.

use core::ops::RangeInclusive;

use super::{overlays, permissions, space};
use crate::prelude::*;

pub fn truncate(task: &mut Task, path: Ptr<u8>, length: u64) -> Result<()> {
    permissions::check_path_access(task, Path::cwd(path), W_OK)?;
    let fd = real::open(AT_FDCWD, path, O_WRONLY | O_CLOEXEC, 0)?;
    let result = ftruncate(task, fd, length);
    real::close(fd);
    result
}

/// Sets the length of a real file. On the simulated disk, it also records the new length, so that a power loss may undo
/// it.
pub fn ftruncate(task: &mut Task, fd: Fd, length: u64) -> Result<()> {
    let disk_file = record::on_disk(task, real::fstat(fd));
    real::ftruncate(fd, length)?;
    overlays::touch(task, || real::fstat(fd));
    if let Some(before) = disk_file {
        record::touch(task, before.st_ino, Changed::Contents);
        space::truncate_blocks(task, before.st_ino, length);
        if before.st_size != length {
            record::resize(task, before.st_ino, length);
        }
    }
    Ok(())
}

pub fn chmod(task: &mut Task, path: Ptr<u8>) -> Result {
    fchmodat(task, Path::cwd(path))
}

/// Changes the real mode of the file at `path`, if the simulated user may, and records the new mode for the disk model.
pub fn fchmodat(task: &mut Task, path: Path) -> Result {
    if ignores_chmod(task, path.stat(0)) {
        return Ok(0);
    }
    permissions::check_path_owner(task, path)?;
    let result = task.forward()?;
    record_chmod(task, path.stat(0));
    Ok(result)
}

/// Changes the real mode of an open file, if the simulated user may, and records the new mode for the disk model.
pub fn fchmod(task: &mut Task, fd: Fd) -> Result {
    let stat = real::fstat(fd)?;
    if ignores_chmod(task, Ok(stat)) {
        return Ok(0);
    }
    permissions::check_owner(task, &stat)?;
    let result = task.forward()?;
    record_chmod(task, real::fstat(fd));
    Ok(result)
}

/// Returns whether `chmod` must succeed without effect, because the file is the one through which all programs of a
/// cluster send messages to the harness. Each program assumes that it owns that file, so a change of its mode must
/// neither fail nor lock out the others.
fn ignores_chmod(task: &Task, stat: Result<Stat>) -> bool {
    stat.is_ok_and(|stat| record::is_cluster_notes_file(task, &stat))
}

/// Updates the ctime of a file after a `chmod`, and records its new mode, if the file is on the simulated disk.
fn record_chmod(task: &mut Task, stat: Result<Stat>) {
    if let Some(stat) = record::on_disk(task, stat) {
        record::touch(task, stat.st_ino, Changed::Metadata);
        permissions::record_mode_and_owner(task, &stat);
    }
}

/// Forwards `utimensat`, and then sets the simulated timestamps, which `stat` reports instead of the real ones.
pub fn utimensat(task: &mut Task, path: Path, times: Ptr<[Timespec; 2]>, flags: u32) -> Result {
    task.forward()?;
    // `futimens` passes a descriptor and a null path.
    let stat = if path.text.is_null() { real::fstat(path.directory) } else { path.stat(flags) };
    set_timestamps(task, stat, times.load_optional()?);
    Ok(0)
}

/// Forwards `utimes`, and then sets the simulated timestamps, which `stat` reports instead of the real ones.
pub fn utimes(task: &mut Task, path: Ptr<u8>, times: Ptr<[Timeval; 2]>) -> Result {
    task.forward()?;
    let stat = Path::cwd(path).stat(0);
    let times = times.load_optional()?.map(|times| times.map(Timeval::timespec));
    set_timestamps(task, stat, times);
    Ok(0)
}

/// Sets the simulated timestamps of a file on the disk or in an overlay. `times` holds the atime and the mtime, as for
/// `utimensat`, and `None` sets both to the current time.
fn set_timestamps(task: &mut Task, stat: Result<Stat>, times: Option<[Timespec; 2]>) {
    // From here on, `None` stands for the current time.
    let unless_now = |time: Timespec| (time.tv_nsec != UTIME_NOW).then_some(time);
    let accessed = times.and_then(|[accessed, _]| unless_now(accessed));
    let modified = times.and_then(|[_, modified]| unless_now(modified));

    match (stat, modified) {
        (_, None) => overlays::touch(task, || stat),
        (Ok(stat), Some(time)) if time.tv_nsec != UTIME_OMIT => {
            let modified_ns = encode_timestamp(time);
            overlays::set_modified_ns(task, &stat, modified_ns);
        }
        _ => {}
    }

    if let Some(stat) = record::on_disk(task, stat) {
        record::touch(task, stat.st_ino, if modified.is_none() { Changed::Contents } else { Changed::Metadata });
        if accessed.is_none_or(|time| time.tv_nsec != UTIME_OMIT) {
            // An atime of zero follows the mtime.
            let accessed_ns = accessed.map_or(0, encode_timestamp);
            task.files.set_accessed_ns(stat.st_ino, accessed_ns);
        }
        if let Some(modified) = modified.filter(|time| time.tv_nsec != UTIME_OMIT) {
            record::file_metadata(task, stat.st_ino).modified_ns = encode_timestamp(modified);
        }
    }
}

/// The timestamps that ext4 can store, in seconds since 1970: from the year 1901 to 2446.
const EXT4_SECONDS: RangeInclusive<i64> = -(1 << 31)..=(1 << 34) - (1 << 31) - 1;

/// The encoding of ext4's earliest file timestamp, in 1901.
///
/// The model stores timestamps as unsigned nanoseconds, and zero means "not set". So the times from 1901 up to and
/// including the Unix epoch count up from this value, which is beyond the latest time that ext4 can store.
const EARLY_TIMESTAMP_BASE_NS: u64 = 0xe000_0000_0000_0000;

/// Converts a file timestamp from the program into the unsigned form that the model stores. It is clamped to the range
/// of ext4, and times up to the Unix epoch are encoded from [`EARLY_TIMESTAMP_BASE_NS`] on.
fn encode_timestamp(time: Timespec) -> u64 {
    let time = Timespec { tv_sec: time.tv_sec.clamp(*EXT4_SECONDS.start(), *EXT4_SECONDS.end()), ..time };
    if time.tv_sec >= 0 && time.ns() > 0 {
        return time.ns();
    }
    EARLY_TIMESTAMP_BASE_NS + Timespec { tv_sec: time.tv_sec - EXT4_SECONDS.start(), ..time }.ns()
}

/// Converts a file timestamp from the model's form into the one that `stat` reports. This reverses
/// [`encode_timestamp`].
pub fn decode_timestamp(stored_ns: u64) -> Timespec {
    match stored_ns.checked_sub(EARLY_TIMESTAMP_BASE_NS) {
        Some(since_earliest_ns) => {
            let time = Timespec::from_ns(since_earliest_ns);
            Timespec { tv_sec: time.tv_sec + EXT4_SECONDS.start(), ..time }
        }
        None => Timespec::from_ns(stored_ns),
    }
}
