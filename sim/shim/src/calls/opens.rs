//! Calls that open files. Files are those of the real file system, which belongs to this machine alone.

use super::{folders::Name, net, overlays, proc, rights, space, statfs, syncs};
use crate::prelude::*;

pub fn open(task: &mut Task, path: Ptr<u8>, flags: u32, mode: u32) -> Result<Fd> {
    openat(task, Path::cwd(path), flags, mode)
}

pub fn creat(task: &mut Task, path: Ptr<u8>, mode: u32) -> Result<Fd> {
    openat(task, Path::cwd(path), O_WRONLY | O_CREAT | O_TRUNC, mode)
}

pub fn openat(task: &mut Task, path: Path, flags: u32, mode: u32) -> Result<Fd> {
    if rights::is_limited(task) && flags & O_CREAT != 0 && path.stat(0).is_err() {
        rights::need_name(task, path)?;
    } else {
        let reads = if flags & O_ACCMODE != O_WRONLY { R_OK } else { 0 };
        let writes = if flags & (O_ACCMODE | O_TRUNC) != O_RDONLY { W_OK } else { 0 };
        rights::need_file(task, path, if flags & O_PATH != 0 { 0 } else { reads | writes })?;
    }
    rights::making(task, path, |task| open_file(task, path, flags, mode))
}

fn open_file(task: &mut Task, path: Path, mut flags: u32, mode: u32) -> Result<Fd> {
    if flags & __O_TMPFILE != 0 {
        // Programs then make a file with a name.
        return Err(EOPNOTSUPP);
    }
    let mut copy = [0; PATH_MAX];
    let text = &*path.text.text(&mut copy)?;
    if text == b"/dev/tty" {
        // No process has a terminal.
        return Err(ENXIO);
    }
    if let Some(list) = net::lists::open(task, text) {
        return list;
    }
    if let Some(opened) = proc::open(task, path, text, flags) {
        return opened;
    }
    let may_wait = task.files.has_fifos && flags & (O_NONBLOCK | O_PATH) == 0 && flags & O_ACCMODE != O_RDWR;
    let changes = flags & (O_CREAT | O_TRUNC) != 0;
    let before = path.stat(0).ok();
    if flags & O_PATH == 0 && before.is_some_and(|stat| stat.is(S_IFIFO) && is_of_host(task, path, &stat)) {
        // A read-only mount does not keep a program from the server at the other end.
        return Err(EACCES);
    }
    if may_wait && before.is_some_and(|stat| stat.is(S_IFIFO)) {
        return open_fifo(task, path, flags);
    }
    let mut opened = real::open(path.directory, path.text, flags, mode);
    if opened == Err(EINVAL) && flags & O_DIRECT != 0 {
        flags &= !O_DIRECT;
        opened = real::open(path.directory, path.text, flags, mode);
    }
    let fd = opened?;
    if flags & O_PATH == 0 {
        witness::opened(task, fd, text);
    }
    if changes && before.is_none() {
        overlays::touch_directory(task, path);
    }
    if changes && (before.is_none() || flags & O_TRUNC != 0) {
        overlays::touch(task, || real::fstat(fd));
    }
    task.kernel.has_direct_files |= flags & O_DIRECT != 0;
    if (changes || task.kernel.has_write_errors)
        && let Some(now) = record::on_disk(task, real::fstat(fd))
    {
        if task.kernel.has_write_errors && (now.is(S_IFREG) || now.is(S_IFDIR)) {
            syncs::know_errors(task, fd, now.st_ino);
        }
        if changes {
            record_open(task, path, flags, before, &now);
        }
    }
    Ok(fd)
}

/// Whether a FIFO belongs to the host. Those of the run are on its own file systems, or in writable overlays.
fn is_of_host(task: &Task, path: Path, stat: &Stat) -> bool {
    let own = [task.kernel.settings.disk, task.kernel.settings.system];
    !own.contains(&stat.st_dev) && statfs::is_read_only(path)
}

/// Writes down that a file is new, or empty again.
fn record_open(task: &mut Task, path: Path, flags: u32, before: Option<Stat>, now: &Stat) {
    match before {
        None => {
            let is_link = flags & O_EXCL == 0 && path.stat(AT_SYMLINK_NOFOLLOW).is_ok_and(|stat| stat.is(S_IFLNK));
            match Name::of(task, path) {
                Some(name) if !is_link => name.create(task, now),
                // The new file is where a broken link points to.
                _ => turn::unsupported(task, [0; 2]),
            }
        }
        Some(before) if flags & O_TRUNC != 0 && now.is(S_IFREG) => {
            record::touch(task, now.st_ino, true);
            space::cut(task, now.st_ino, 0);
            if before.st_size > 0 {
                record::resize(task, now.st_ino, 0);
            }
        }
        Some(_) => {}
    }
}

/// Opens a named pipe for one direction, which waits until the other end is open, too.
fn open_fifo(task: &mut Task, path: Path, flags: u32) -> Result<Fd> {
    let attempt = |_: &mut Task| real::open(path.directory, path.text, flags | O_NONBLOCK, 0).map(Fd::word);
    let fd = real::descriptor(waits::retry(task, FOR_EVER, &[Err(ENXIO)], attempt)?);
    task.schedule().changed();
    // The real kernel reports the end of the file only after there was a writer. Without an event, the pipe is empty,
    // so the read takes no byte.
    let has_writer = || real::poll(fd, POLLIN, 0) != Ok(0) || real::read(fd, &mut [0]) == Err(EAGAIN);
    while flags & O_ACCMODE == O_RDONLY && !has_writer() {
        waits::change(task, NEVER, Signals::Restart).inspect_err(|_| real::close(fd))?;
    }
    real::set_status(fd, flags);
    Ok(fd)
}
