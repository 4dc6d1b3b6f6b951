//! `open`, `openat` and `creat`.
//!
//! Files are real, and the writable ones are on file systems that belong to the machine alone. The handlers check
//! permissions, generate the changing files in `/proc`, keep FIFOs from blocking, and record the creation or truncation
//! of a file on the simulated disk.

use super::{direct_io, directories::DiskEntry, net, overlays, path_only, permissions, proc, space, statfs, syncs};
use crate::kernel::refusals::SANITIZER_OPTIONS;
use crate::prelude::*;

pub fn open(task: &mut Task, path: Ptr<u8>, flags: u32, mode: u32) -> Result<Fd> {
    openat(task, Path::cwd(path), flags, mode)
}

pub fn creat(task: &mut Task, path: Ptr<u8>, mode: u32) -> Result<Fd> {
    openat(task, Path::cwd(path), O_WRONLY | O_CREAT | O_TRUNC, mode)
}

/// Opens a real file, after checking the simulated user's permissions. It generates the changing files in `/proc`, and
/// records a creation or truncation for the disk model.
pub fn openat(task: &mut Task, path: Path, flags: u32, mode: u32) -> Result<Fd> {
    let flags = path_only::note_open(task, flags);
    if permissions::is_unprivileged(task) && flags & O_CREAT != 0 && path.stat(0).is_err() {
        permissions::check_entry_change(task, path)?;
    } else {
        permissions::check_path_access(task, path, required_access(flags))?;
    }
    permissions::own_if_created(task, path, |task| open_permitted(task, path, flags, mode))
}

/// Returns the permissions, as `R_OK` and `W_OK` bits, that are needed to open an existing file with these flags.
fn required_access(flags: u32) -> u32 {
    if flags & O_PATH != 0 {
        return F_OK;
    }
    let read = if flags & O_ACCMODE != O_WRONLY { R_OK } else { 0 };
    let write = if flags & (O_ACCMODE | O_TRUNC) != O_RDONLY { W_OK } else { 0 };
    read | write
}

/// Does the work of `openat` after the permission check: handles the special paths, or opens the real file and records
/// the effects.
fn open_permitted(task: &mut Task, path: Path, flags: u32, mode: u32) -> Result<Fd> {
    if flags & __O_TMPFILE != 0 {
        // The disk model needs a name for every file. Programs fall back to creating a named one.
        task.schedule().refusals.has_unnamed_files = true;
        return Err(EOPNOTSUPP);
    }

    let mut path_buffer = [0; PATH_MAX];
    let text = &*path.text.read_c_str(&mut path_buffer)?;
    if text == b"/dev/tty" {
        // No process has a terminal.
        return Err(ENXIO);
    }
    if text == SANITIZER_OPTIONS.as_bytes() {
        task.schedule().refusals.has_leak_check = true;
    }
    if let Some(result) = net::proc_net::open(task, text).or_else(|| proc::open(task, path, text, flags)) {
        return result.inspect(|fd| proc::apply_open_flags(*fd, flags));
    }

    let before = path.stat(0).ok();
    if let Some(fifo) = before.filter(|stat| stat.is(S_IFIFO)) {
        if flags & O_PATH == 0 && is_host_fifo(task, path, &fifo) {
            // A read-only mount would not keep the program from reaching the host's process at the other end.
            return Err(EACCES);
        }
        let may_block = flags & (O_NONBLOCK | O_PATH) == 0 && flags & O_ACCMODE != O_RDWR;
        if may_block && task.files.has_fifos {
            return open_fifo(task, path, flags);
        }
    }

    let fd = direct_io::open(task, path, flags, mode)?;
    if flags & O_PATH == 0 {
        call_log::note_opened(task, fd, text);
    }

    let may_modify = flags & (O_CREAT | O_TRUNC) != 0;
    if may_modify && before.is_none() {
        overlays::touch_parent(task, path);
    }
    if may_modify && (before.is_none() || flags & O_TRUNC != 0) {
        overlays::touch(task, || real::fstat(fd));
    }

    if (may_modify || task.kernel.has_write_errors)
        && let Some(after) = record::on_disk(task, real::fstat(fd))
    {
        if task.kernel.has_write_errors && (after.is(S_IFREG) || after.is(S_IFDIR)) {
            // A new descriptor does not report earlier sync errors.
            syncs::mark_errors_seen(task, fd, after.st_ino);
        }
        if may_modify {
            record_creation_or_truncation(task, path, flags, before, &after);
        }
    }
    Ok(fd)
}

/// Returns whether a FIFO belongs to the host. The run's own FIFOs are on its file systems or in writable overlays.
fn is_host_fifo(task: &Task, path: Path, stat: &Stat) -> bool {
    let machine_devices = [task.kernel.settings.disk, task.kernel.settings.system];
    !machine_devices.contains(&stat.st_dev) && statfs::is_on_read_only_mount(path)
}

/// Records for the disk model that `open` created or truncated a file on the simulated disk. `before` describes the
/// file before the call, and is `None` if it did not exist.
fn record_creation_or_truncation(task: &mut Task, path: Path, flags: u32, before: Option<Stat>, after: &Stat) {
    match before {
        None => {
            let is_symlink = flags & O_EXCL == 0 && path.stat(AT_SYMLINK_NOFOLLOW).is_ok_and(|stat| stat.is(S_IFLNK));
            match DiskEntry::for_path(task, path) {
                Some(entry) if !is_symlink => entry.record_creation(task, after),
                // The file was created through a dangling symlink, so `path` is not the name that must be recorded.
                _ => turn::unsupported(task, [0; 2]),
            }
        }
        Some(before) if flags & O_TRUNC != 0 && after.is(S_IFREG) => {
            record::touch(task, after.st_ino, Changed::Contents);
            space::truncate_blocks(task, after.st_ino, 0);
            if before.st_size > 0 {
                record::resize(task, after.st_ino, 0);
            }
        }
        Some(_) => {}
    }
}

/// Opens a FIFO for either reading or writing, and waits in the model until its other end is open too. The real call
/// uses `O_NONBLOCK`, which is cleared afterwards.
fn open_fifo(task: &mut Task, path: Path, flags: u32) -> Result<Fd> {
    // A writer gets `ENXIO` until there is a reader.
    let attempt = |_: &mut Task| real::open(path.directory, path.text, flags | O_NONBLOCK, 0).map(Fd::word);
    let fd = real::to_fd(waits::retry(task, NO_TIMEOUT, &[Err(ENXIO)], attempt)?);
    task.schedule().changed();

    // A reader's open succeeds at once, so probe for a writer. `poll` reports data or a hang-up only if there was one.
    // Otherwise the pipe is empty, so the read consumes nothing, and it fails with `EAGAIN` only if a writer exists.
    let has_writer = || real::poll(fd, POLLIN, 0) != Ok(0) || real::read(fd, &mut [0]) == Err(EAGAIN);
    while flags & O_ACCMODE == O_RDONLY && !has_writer() {
        if let Err(error) = waits::for_change(task, NEVER, OnSignal::Restart) {
            real::close(fd);
            return Err(error);
        }
    }
    real::set_status_flags(fd, flags);
    Ok(fd)
}
