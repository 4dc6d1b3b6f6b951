//! Calls that open files. Files are those of the real file system, which belongs to this machine alone.

use super::{folders::Name, rights, syncs};
use crate::{
    kernel::{proc, random::Random},
    prelude::*,
};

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
    let may_wait = task.files.has_fifos && flags & (O_NONBLOCK | O_PATH) == 0 && flags & O_ACCMODE != O_RDWR;
    let changes = flags & (O_CREAT | O_TRUNC) != 0;
    let before = if changes || may_wait { path.stat(0).ok() } else { None };
    if may_wait && before.is_some_and(|stat| stat.is(S_IFIFO)) {
        return open_fifo(task, path, flags);
    }
    let mut opened = real::open(path.directory, path.text, flags, mode);
    if opened == Err(EINVAL) && flags & O_DIRECT != 0 {
        flags &= !O_DIRECT;
        opened = real::open(path.directory, path.text, flags, mode);
    }
    let fd = opened?;
    task.kernel.has_direct_files |= flags & O_DIRECT != 0;
    if let Some(own) = proc::instead_of(text) {
        real::close(fd);
        return real::open(AT_FDCWD, own, flags, mode);
    }
    if let Some(steady) = steady_copy(task, text, fd) {
        return steady;
    }
    if (changes || task.kernel.has_write_errors)
        && let Some(now) = record::on_disk(task, real::fstat(fd))
    {
        if task.kernel.has_write_errors && now.is(S_IFREG) {
            syncs::know_errors(task, fd, now.st_ino);
        }
        if changes {
            record_open(task, path, flags, before, &now);
        }
    }
    Ok(fd)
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
            if before.st_size > 0 {
                record::resize(task, now.st_ino, 0);
            }
        }
        Some(_) => {}
    }
}

/// If the file describes a process or has a random text, closes it and opens a copy with steady parts.
fn steady_copy(task: &mut Task, path: &[u8], fd: Fd) -> Option<Result<Fd>> {
    if let Some(lasts) = proc::random_text(path) {
        real::close(fd);
        let mut boot = Random::new(task.kernel.settings.seed);
        return Some(text_file(&proc::uuid(if lasts { &mut boot } else { &mut task.kernel.random })));
    }
    let name = path.rsplit(|byte| *byte == b'/').next().filter(|name| proc::PROCESS_FILES.contains(name))?;
    // SAFETY: the call writes a `struct statfs`.
    let file_system: Result<Statfs> = unsafe { real::fetch(|out| sys!(__NR_fstatfs, fd, out)) };
    file_system.ok().filter(|file_system| file_system.f_type == PROC_SUPER_MAGIC)?;
    let (mut text, mut copy) = ([0; PAGE_SIZE], [0; PAGE_SIZE]);
    let length = real::read(fd, &mut text).unwrap_or(0);
    real::close(fd);
    let length = proc::steady(name, &text[..length], &mut copy);
    Some(text_file(&copy[..length]))
}

/// Opens a file with this text.
fn text_file(text: &[u8]) -> Result<Fd> {
    let file = real::descriptor(sys!(__NR_memfd_create, c"steady", MFD_CLOEXEC)?);
    real::write(file, text);
    sys!(__NR_lseek, file, 0, SEEK_SET).map(|_| file)
}

/// Opens a named pipe for one direction, which waits until the other end is open, too.
fn open_fifo(task: &mut Task, path: Path, flags: u32) -> Result<Fd> {
    let attempt = |_: &mut Task| sys!(__NR_openat, path.directory, path.text, flags | O_NONBLOCK, 0);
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
