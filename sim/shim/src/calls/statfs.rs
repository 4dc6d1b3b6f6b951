//! `statfs` and `fstatfs`. The real results would reveal the types and sizes of the host's file systems, so programs
//! get fixed ones.

use super::{permissions, space};
use crate::{
    kernel::{fault::Effect, outside::REAL_PROC},
    prelude::*,
};

/// The size of the simulated disk that `statfs` reports, in blocks.
const DISK_BLOCKS: u64 = space::DISK_BYTES / PAGE_SIZE as u64;

/// The size that `statfs` reports for `/tmp` and for the host's file systems, in blocks: 4 GiB.
const OTHER_BLOCKS: u64 = (4 << 30) / PAGE_SIZE as u64;

/// The bit in `f_flags` for a read-only mount.
const ST_RDONLY: u64 = 1;

/// The bit in `f_flags` that says that the kernel has filled in this field.
const ST_VALID: u64 = 0x20;

/// Describes the simulated file system that contains `path`; see [`fstatfs`].
pub fn statfs(task: &mut Task, path: Ptr<u8>, out: Ptr<Statfs>) -> Result<()> {
    permissions::check_path_access(task, Path::cwd(path), F_OK)?;
    let fd = real::open(AT_FDCWD, path, O_PATH | O_CLOEXEC, 0)?;
    let result = fstatfs(task, fd, out);
    real::close(fd);
    result
}

/// Describes the simulated file system that contains `fd`. Only the simulated disk's free space varies.
pub fn fstatfs(task: &mut Task, fd: Fd, out: Ptr<Statfs>) -> Result<()> {
    let stat = real::fstat(fd)?;
    let real_fs = real_fstatfs(fd)?;
    let mut link = [0; 48];
    let link = real::format(&mut link, format_args!("{REAL_PROC}/self/fd/{}", fd.0));
    let mut path = [0; 64];
    let path = real::readlink(link, &mut path);

    let (f_type, total_blocks, free_blocks) = if record::is_on_disk(task, &stat) {
        let unused_blocks = space::free_bytes(task) / PAGE_SIZE as u64;
        let is_full = task.kernel.has_disk_fault(Effect::DiskIsFull);
        (EXT4_SUPER_MAGIC, DISK_BLOCKS, if is_full { 0 } else { unused_blocks })
    } else if stat.st_dev == task.kernel.settings.system && path != b"/" {
        (TMPFS_MAGIC, OTHER_BLOCKS, OTHER_BLOCKS)
    } else if stat.st_dev == task.outside.proc || path.starts_with(b"/proc") {
        (PROC_SUPER_MAGIC, 0, 0)
    } else if stat.st_dev == task.outside.made && path.starts_with(b"/sys") {
        (SYSFS_MAGIC, 0, 0)
    } else if !path.starts_with(b"/") || stat.st_nlink == 0 {
        // Pipes, sockets and memfds keep their real type.
        (real_fs.f_type, 0, 0)
    } else {
        // The root directory and the host's files appear to be on a half-full ext4.
        (EXT4_SUPER_MAGIC, OTHER_BLOCKS, OTHER_BLOCKS / 2)
    };

    let inodes = total_blocks / 4;
    out.store(Statfs {
        f_type,
        f_bsize: PAGE_SIZE as u64,
        f_frsize: PAGE_SIZE as u64,
        f_blocks: total_blocks,
        f_bfree: free_blocks,
        f_bavail: free_blocks,
        f_files: inodes,
        f_ffree: inodes,
        f_namelen: NAME_MAX as u64,
        f_flags: ST_VALID | real_fs.f_flags & ST_RDONLY,
        ..Plain::ZERO
    })
}

/// Returns whether the real mount that contains `path` is read-only. Returns false if the path cannot be opened.
pub fn is_on_read_only_mount(path: Path) -> bool {
    let Ok(fd) = real::open(path.directory, path.text, O_PATH, 0) else { return false };
    let mount = real_fstatfs(fd);
    real::close(fd);
    mount.is_ok_and(|mount| mount.f_flags & ST_RDONLY != 0)
}

/// Calls `fstatfs` on the real kernel.
fn real_fstatfs(fd: Fd) -> Result<Statfs> {
    // SAFETY: the call writes one `struct statfs`.
    unsafe { real::call_with_output(|out| sys!(__NR_fstatfs, fd, out)) }
}
