//! Calls that change the length, the mode and the times of files.

use super::rights;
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
    if let Some(stat) = before {
        record::touch(task, stat.st_ino, true);
        task.files.reserve_at_most(stat.st_ino, length);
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
    if let Some(stat) = record::on_disk(task, stat) {
        let [accessed, modified] = [0, 1].map(|at| times.map(|both| both[at]).filter(|time| time.tv_nsec != UTIME_NOW));
        record::touch(task, stat.st_ino, modified.is_none());
        if accessed.is_none_or(|time| time.tv_nsec != UTIME_OMIT) {
            task.files.set_accessed_ns(stat.st_ino, accessed.map_or(0, Timespec::ns));
        }
        if let Some(modified) = modified.filter(|time| time.tv_nsec != UTIME_OMIT) {
            record::file(task, stat.st_ino).modified_ns = modified.ns();
        }
    }
}
