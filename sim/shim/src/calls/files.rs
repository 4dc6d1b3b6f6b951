//! Calls that change the length, the mode and the times of files.

use super::{overlays, rights, space};
use crate::prelude::*;

pub fn truncate(task: &mut Task, path: Ptr<u8>, length: u64) -> Result<()> {
    rights::need_file(task, Path::cwd(path), W_OK)?;
    let fd = real::open(AT_FDCWD, path, O_WRONLY | O_CLOEXEC, 0)?;
    let result = ftruncate(task, fd, length);
    real::close(fd);
    result
}

pub fn ftruncate(task: &mut Task, fd: Fd, length: u64) -> Result<()> {
    let before = record::on_disk(task, real::fstat(fd));
    real::ftruncate(fd, length)?;
    overlays::touch(task, || real::fstat(fd));
    if let Some(stat) = before {
        record::touch(task, stat.st_ino, true);
        space::cut(task, stat.st_ino, length);
        if stat.st_size != length {
            record::resize(task, stat.st_ino, length);
        }
    }
    Ok(())
}

pub fn chmod(task: &mut Task, path: Ptr<u8>) -> Result {
    fchmodat(task, Path::cwd(path))
}

pub fn fchmodat(task: &mut Task, path: Path) -> Result {
    if keeps_mode(task, path.stat(0)) {
        return Ok(0);
    }
    rights::need_owner(task, path)?;
    task.forward().inspect(|_| record_mode(task, path.stat(0)))
}

pub fn fchmod(task: &mut Task, fd: Fd) -> Result {
    let stat = real::fstat(fd)?;
    if keeps_mode(task, Ok(stat)) {
        return Ok(0);
    }
    rights::need_to_own(task, &stat)?;
    task.forward().inspect(|_| record_mode(task, real::fstat(fd)))
}

/// Each program takes the notes for a file of its own. Its change of the mode must neither fail nor lock out others.
fn keeps_mode(task: &Task, stat: Result<Stat>) -> bool {
    stat.is_ok_and(|stat| record::is_notes_of_cluster(task, &stat))
}

fn record_mode(task: &mut Task, stat: Result<Stat>) {
    if let Some(stat) = record::on_disk(task, stat) {
        record::touch(task, stat.st_ino, false);
        rights::record_mode(task, &stat);
    }
}

pub fn utimensat(task: &mut Task, path: Path, times: Ptr<[Timespec; 2]>, flags: u32) -> Result {
    task.forward()?;
    let stat = if path.text.is_null() { real::fstat(path.directory) } else { path.stat(flags) };
    record_times(task, stat, times.load_optional()?);
    Ok(0)
}

pub fn utimes(task: &mut Task, path: Ptr<u8>, times: Ptr<[Timeval; 2]>) -> Result {
    task.forward()?;
    record_times(task, Path::cwd(path).stat(0), times.load_optional()?.map(|times| times.map(Timeval::timespec)));
    Ok(0)
}

/// `times` are those of access and of modification, or `None` if the file gets the present time.
fn record_times(task: &mut Task, stat: Result<Stat>, times: Option<[Timespec; 2]>) {
    let [accessed, modified] = [0, 1].map(|at| times.map(|both| both[at]).filter(|time| time.tv_nsec != UTIME_NOW));
    match (stat, modified) {
        (_, None) => overlays::touch(task, || stat),
        (Ok(stat), Some(time)) if time.tv_nsec != UTIME_OMIT => {
            let modified_ns = stored_time(task, time);
            overlays::set_modified_ns(task, &stat, modified_ns);
        }
        _ => {}
    }
    if let Some(stat) = record::on_disk(task, stat) {
        record::touch(task, stat.st_ino, modified.is_none());
        if accessed.is_none_or(|time| time.tv_nsec != UTIME_OMIT) {
            let accessed_ns = accessed.map_or(0, |time| stored_time(task, time));
            task.files.set_accessed_ns(stat.st_ino, accessed_ns);
        }
        if let Some(modified) = modified.filter(|time| time.tv_nsec != UTIME_OMIT) {
            record::file(task, stat.st_ino).modified_ns = stored_time(task, modified);
        }
    }
}

/// The seconds that ext4 can store: from the year 1901 to 2446.
const SECONDS: core::ops::RangeInclusive<i64> = -(1 << 31)..=(1 << 34) - (1 << 31) - 1;

/// The model's times are unsigned, and zero means that a file has none. So it stores the earliest time of ext4 as this
/// number, which lies behind the latest one, and the times up to 1970 after it.
const EARLY_NS: u64 = 0xe000_0000_0000_0000;

/// Returns the model's form of a time that a program gives to a file.
fn stored_time(task: &Task, time: Timespec) -> u64 {
    if !task.has(Fix::EarlyFileTimes) {
        return time.ns();
    }
    let time = Timespec { tv_sec: time.tv_sec.clamp(*SECONDS.start(), *SECONDS.end()), ..time };
    if time.tv_sec >= 0 && time.ns() > 0 {
        return time.ns();
    }
    EARLY_NS + Timespec { tv_sec: time.tv_sec - SECONDS.start(), ..time }.ns()
}

/// Returns the time that a number of the model stands for.
pub fn shown_time(task: &Task, stored_ns: u64) -> Timespec {
    match stored_ns.checked_sub(EARLY_NS).filter(|_| task.has(Fix::EarlyFileTimes)).map(Timespec::of) {
        Some(time) => Timespec { tv_sec: time.tv_sec + SECONDS.start(), ..time },
        None => Timespec::of(stored_ns),
    }
}
