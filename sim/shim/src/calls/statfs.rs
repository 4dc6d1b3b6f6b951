//! Calls that describe file systems. The real ones have the kinds and sizes of the real computer.

use super::{rights, space};
use crate::{
    kernel::{fault::Effect, outside::REAL_PROC},
    prelude::*,
};

const DISK_BLOCKS: u64 = space::DISK_BYTES / PAGE_SIZE as u64;

/// The blocks of each other file system: 4 GiB.
const OTHER_BLOCKS: u64 = (4 << 30) / PAGE_SIZE as u64;

const ST_RDONLY: u64 = 1;
const ST_VALID: u64 = 0x20;

pub fn statfs(task: &mut Task, path: Ptr<u8>, out: Ptr<Statfs>) -> Result<()> {
    rights::need_file(task, Path::cwd(path), 0)?;
    let fd = real::open(AT_FDCWD, path, O_PATH | O_CLOEXEC, 0)?;
    let result = fstatfs(task, fd, out);
    real::close(fd);
    result
}

pub fn fstatfs(task: &mut Task, fd: Fd, out: Ptr<Statfs>) -> Result<()> {
    // SAFETY: the call writes a `struct statfs`.
    let (stat, real): (_, Statfs) = (real::fstat(fd)?, unsafe { real::fetch(|out| sys!(__NR_fstatfs, fd, out)) }?);
    let mut name = [0; 48];
    let mut path = [0; 64];
    let path = real::readlink(real::format(&mut name, format_args!("{REAL_PROC}/self/fd/{}", fd.0)), &mut path);
    let (f_type, f_blocks, free) = match () {
        () if record::is_on_disk(task, &stat) => {
            let free = space::free_bytes(task) / PAGE_SIZE as u64;
            (EXT4_SUPER_MAGIC, DISK_BLOCKS, if task.kernel.has_disk_fault(Effect::DiskIsFull) { 0 } else { free })
        }
        () if stat.st_dev == task.kernel.settings.system && path != b"/" => (TMPFS_MAGIC, OTHER_BLOCKS, OTHER_BLOCKS),
        () if stat.st_dev == task.outside.proc || path.starts_with(b"/proc") => (PROC_SUPER_MAGIC, 0, 0),
        () if stat.st_dev == task.outside.made && path.starts_with(b"/sys") => (SYSFS_MAGIC, 0, 0),
        // Pipes, sockets and files in memory.
        () if !path.starts_with(b"/") || stat.st_nlink == 0 => (real.f_type, 0, 0),
        () => (EXT4_SUPER_MAGIC, OTHER_BLOCKS, OTHER_BLOCKS / 2),
    };
    let block = PAGE_SIZE as u64;
    let f_flags = ST_VALID | real.f_flags & ST_RDONLY;
    let sizes = Statfs { f_blocks, f_bfree: free, f_bavail: free, f_files: f_blocks / 4, ..Plain::ZERO };
    let f_ffree = sizes.f_files;
    out.store(Statfs { f_type, f_bsize: block, f_frsize: block, f_namelen: NAME_MAX as u64, f_flags, f_ffree, ..sizes })
}

/// Whether a file lies on a read-only mount.
pub fn is_read_only(path: Path) -> bool {
    let Ok(fd) = real::open(path.directory, path.text, O_PATH, 0) else { return false };
    // SAFETY: the call writes a `struct statfs`.
    let mount: Result<Statfs> = unsafe { real::fetch(|out| sys!(__NR_fstatfs, fd, out)) };
    real::close(fd);
    mount.is_ok_and(|mount| mount.f_flags & ST_RDONLY != 0)
}
