//! The `stat` family of calls, and `statx`.
//!
//! The real results contain real timestamps, and numbers that differ between runs or between the host's file systems.
//! So the handlers make the real call, and then replace those fields with simulated values.

use super::{files, overlays, permissions, proc, space};
use crate::{
    kernel::{EPOCH_NS, File, outside::REAL_INODE_FLAG},
    prelude::*,
};

/// The device number that programs see for files on the simulated disk: that of `/dev/sda1`.
const DISK_DEVICE: u64 = makedev(8, 1);

/// The device number that programs see for all files that are not on the simulated disk: that of `/dev/sda2`.
const OTHER_DEVICE: u64 = makedev(8, 2);

/// Combines a major and a minor number into an `st_dev` value, as `makedev(3)` does.
pub const fn makedev(major: u32, minor: u32) -> u64 {
    (minor as u64 & 0xff) | (major as u64) << 8 | (minor as u64 & !0xff) << 12
}

/// Translates a file's real device and inode into the ones that programs see. Files on the simulated disk keep their
/// inode. All others are numbered in the order in which programs first encounter them.
pub fn visible_device_and_inode(task: &mut Task, device: u64, inode: u64) -> (u64, u64) {
    if device == task.kernel.settings.disk {
        return (DISK_DEVICE, inode);
    }
    let visible = task.outside.inode(device, inode);
    if visible & REAL_INODE_FLAG != 0 {
        return (OTHER_DEVICE, task.nameless.overflow_inode(device, inode));
    }
    (OTHER_DEVICE, visible)
}

/// Returns whether a file outside the simulated disk is a pipe, a socket, or a file without links such as a memfd. The
/// model keeps the inode numbers and owners of these in a separate table.
pub fn is_nameless(real: &Stat) -> bool {
    real.is(S_IFIFO) || real.is(S_IFSOCK) || real.st_nlink == 0
}

/// Replaces the fields of a real `stat` that depend on the host's file system: the inode, the link count, the block
/// size, the block count and the size of a directory. Which fields are replaced depends on where the file is.
fn normalize_layout(task: &mut Task, real: Stat) -> Stat {
    if record::is_on_disk(task, &real) {
        return Stat { st_blocks: space::allocated_sectors(task, &real), ..real };
    }

    let is_on_machine_root = real.st_dev == task.kernel.settings.system;
    if is_nameless(&real) {
        if is_on_machine_root {
            return real;
        }
        return Stat { st_ino: task.nameless.inode(real.st_ino, real.st_mode & S_IFMT), ..real };
    }

    let (_, st_ino) = visible_device_and_inode(task, real.st_dev, real.st_ino);
    let st_blksize = PAGE_SIZE as u64;
    if is_on_machine_root && !real.is(S_IFDIR) {
        return Stat { st_ino, st_blksize, ..real };
    }
    if real.st_dev == task.outside.proc {
        // The link count of a `task` directory counts its threads, and is kept. The link count of the procfs root,
        // inode 1, counts all processes, so it is hidden.
        let st_nlink = if real.st_ino == 1 { 1 } else { real.st_nlink };
        return Stat { st_ino, st_blksize, st_size: 0, st_nlink, ..real };
    }

    // For a directory, a link count of 1 means that the number of subdirectories is unknown.
    let st_size = if real.is(S_IFDIR) { st_blksize } else { real.st_size };
    let st_blocks = st_size.next_multiple_of(st_blksize) / 512;
    Stat { st_ino, st_blksize, st_nlink: 1, st_size, st_blocks, ..real }
}

/// Converts a real `stat` into the one that programs see, with simulated timestamps, owner, device and inode. The
/// result is the same in every run and on every host.
fn simulate_stat(task: &mut Task, real: Stat) -> Stat {
    let is_on_disk = record::is_on_disk(task, &real);
    let host = task.kernel.schedule.host();

    // A file outside the disk has a fixed time, with two exceptions. A test may have changed the file in an overlay, or
    // this machine may be allowed to see the mtimes of the host's regular files.
    let overlay_ns = if is_nameless(&real) { None } else { overlays::modified_ns(task, &real) };
    let has_real_mtime = real.is(S_IFREG) && real.st_dev != task.outside.proc;
    let host_ns = if has_real_mtime { task.outside.modified_ns(host, real.st_mtime.ns()) } else { None };
    let off_disk_ns = overlay_ns.or(host_ns).map_or(EPOCH_NS, |ns| ns.max(1));
    let off_disk = File { size: 0, modified_ns: off_disk_ns, changed_ns: off_disk_ns, errors: 0 };
    let times = if is_on_disk { task.files.get(real.st_ino).unwrap_or(off_disk) } else { off_disk };

    let initial_ns = initial_time_ns(task, &real);
    let timestamp = |ns: u64| files::decode_timestamp(if ns == 0 { initial_ns } else { ns });
    let st_mtime = timestamp(times.modified_ns);
    let st_ctime = timestamp(times.changed_ns);
    let accessed_ns = if is_on_disk { task.files.accessed_ns(real.st_ino) } else { None };
    let st_atime = accessed_ns.map_or(st_mtime, timestamp);

    let [st_uid, st_gid] = permissions::file_owner(task, &real);
    // `/dev/random` and `/dev/urandom` must look like devices, although the real file is not one.
    let is_random_device = record::is_system_file(task, &real, task.kernel.settings.random);
    let st_mode = if is_random_device { real.st_mode & !S_IFMT | S_IFCHR } else { real.st_mode };
    let st_dev = if is_on_disk { DISK_DEVICE } else { OTHER_DEVICE };
    Stat { st_dev, st_mode, st_uid, st_gid, st_atime, st_mtime, st_ctime, ..normalize_layout(task, real) }
}

/// Returns the time of a file on the disk whose times in the model are zero, because it has not changed. That is its
/// real mtime, which the harness set when the machine started. A FIFO is the exception: each write gives it the real
/// time.
fn initial_time_ns(task: &Task, real: &Stat) -> u64 {
    match real.st_mtime.ns() {
        _ if real.is(S_IFIFO) => EPOCH_NS,
        ns @ 1.. if task.outside.test.time_mapping(task.kernel.schedule.host()).is_some() => ns,
        ns => ns.max(EPOCH_NS),
    }
}

/// Copies the times of an unchanged file on the disk into the model. Call this before the real kernel can stamp the
/// file without a system call, as it does for a write through a mapping.
pub fn pin_times(task: &mut Task, real: &Stat) {
    let initial_ns = initial_time_ns(task, real);
    let file = record::file_metadata(task, real.st_ino);
    for ns in [&mut file.modified_ns, &mut file.changed_ns] {
        if *ns == 0 {
            *ns = initial_ns;
        }
    }
}

/// Converts the real `stat` of an open descriptor into the one that programs see.
///
/// It differs from [`simulate_stat`] for the file through which a cluster's programs send messages to the harness. That
/// file looks like a terminal, so that the C library flushes each line. For a regular file, the library would hold back
/// the lines of a program that never flushes or exits.
fn simulate_fstat(task: &mut Task, real: Stat) -> Stat {
    /// The major device number of a pseudo-terminal such as `/dev/pts/0`.
    const UNIX98_PTY_SLAVE_MAJOR: u32 = 136;

    let stat = simulate_stat(task, real);
    if !record::is_cluster_notes_file(task, &real) {
        return stat;
    }
    Stat { st_mode: stat.st_mode & !S_IFMT | S_IFCHR, st_rdev: makedev(UNIX98_PTY_SLAVE_MAJOR, 0), ..stat }
}

pub fn stat(task: &mut Task, path: Ptr<u8>, out: Ptr<Stat>) -> Result<()> {
    newfstatat(task, Path::cwd(path), out, 0)
}

pub fn lstat(task: &mut Task, path: Ptr<u8>, out: Ptr<Stat>) -> Result<()> {
    newfstatat(task, Path::cwd(path), out, AT_SYMLINK_NOFOLLOW)
}

/// Reports an open file's metadata, with simulated timestamps, owner, device and inode.
pub fn fstat(task: &mut Task, fd: Fd, out: Ptr<Stat>) -> Result<()> {
    let real = real::fstat(fd)?;
    call_log::note_time_seen(task, Path { directory: fd, text: Ptr::NULL }, &real);
    out.store(simulate_fstat(task, real))
}

/// Reports the metadata of the file at `path`, with simulated timestamps, owner, device and inode.
pub fn newfstatat(task: &mut Task, path: Path, out: Ptr<Stat>, flags: u32) -> Result<()> {
    permissions::check_path_access(task, path, F_OK)?;
    let mut real = match path.stat(flags) {
        Err(ENOENT) => proc::with_proc_file(task, path, flags, real::fstat)?,
        result => result?,
    };
    // `/proc/PID` is really a symlink, but must look like a directory even to `lstat`.
    if proc::is_process_link(task, path, &real) {
        real = path.stat(0)?;
    }

    call_log::note_time_seen(task, path, &real);
    out.store(simulate_stat_at(task, path, flags, real))
}

/// Converts the real result of `newfstatat` or `statx` with these arguments into the one that programs see.
fn simulate_stat_at(task: &mut Task, path: Path, flags: u32, real: Stat) -> Stat {
    let mut stat = if flags & AT_EMPTY_PATH != 0 { simulate_fstat(task, real) } else { simulate_stat(task, real) };
    if real.is(S_IFREG) && !record::is_on_disk(task, &real) && is_installed_python_module(path) {
        let whole_seconds_ns = real.st_mtime.ns() / SECOND_NS * SECOND_NS;
        stat.st_mtime = Timespec::from_ns(whole_seconds_ns);
    }
    stat
}

/// Returns whether `path` names a `.py` file in a Python library directory. `stat` reports the real mtime of such a
/// file, in whole seconds.
///
/// Python compares that time with the one stored in the compiled module. With any other time, it would recompile its
/// whole library at each start, which takes four times as long.
#[inline(never)]
pub fn is_installed_python_module(path: Path) -> bool {
    /// The text that marks a path as being in a Python library directory, such as `/usr/lib/python3`.
    const LIBRARY_DIRECTORY: &[u8] = b"/lib/python";

    let mut buffer = [0; PATH_MAX];
    let Ok(text) = path.text.read_c_str(&mut buffer) else { return false };
    text.ends_with(b".py") && text.windows(LIBRARY_DIRECTORY.len()).any(|window| window == LIBRARY_DIRECTORY)
}

/// Reports the metadata of the file at `path` as a `struct statx`, with simulated timestamps, owner, device and inode.
/// The set of reported fields is fixed, whatever `mask` asks for.
pub fn statx(task: &mut Task, path: Path, flags: u32, mask: u32, out: Ptr<Statx>) -> Result<()> {
    permissions::check_path_access(task, path, F_OK)?;
    match task.forward() {
        Err(ENOENT) => proc::with_proc_file(task, path, flags, |fd| real::statx(fd, c"", AT_EMPTY_PATH, mask, out))?,
        result => result?,
    };
    let mut real = out.load()?;
    // `/proc/PID` is really a symlink, but must look like a directory even with `AT_SYMLINK_NOFOLLOW`.
    if proc::is_process_link(task, path, &stat_from_statx(&real)) {
        real::statx(path.directory, path.text, flags & !AT_SYMLINK_NOFOLLOW, mask, out)?;
        real = out.load()?;
    }

    let real_stat = stat_from_statx(&real);
    call_log::note_time_seen(task, path, &real_stat);
    let stat = simulate_stat_at(task, path, flags, real_stat);
    if stat.st_rdev != 0 {
        // The file only pretends to be a device.
        real.stx_rdev_major = stat.st_rdev as u32 >> 8;
    }
    out.store(Statx {
        stx_mask: STATX_BASIC_STATS | STATX_BTIME | STATX_MNT_ID,
        stx_ino: stat.st_ino,
        stx_nlink: stat.st_nlink as u32,
        stx_size: stat.st_size,
        stx_blocks: stat.st_blocks,
        stx_blksize: stat.st_blksize as u32,
        stx_mode: stat.st_mode as u16,
        stx_uid: stat.st_uid,
        stx_gid: stat.st_gid,
        stx_dev_major: stat.st_dev as u32 >> 8,
        stx_dev_minor: stat.st_dev as u32 & 0xff,
        stx_mnt_id: 1,
        stx_atime: stat.st_atime,
        stx_mtime: stat.st_mtime,
        stx_ctime: stat.st_ctime,
        stx_btime: Timespec::from_ns(EPOCH_NS),
        // File systems differ in which of the remaining fields they fill.
        stx_attributes: 0,
        stx_attributes_mask: 0,
        rest: Plain::ZERO,
        ..real
    })
}

/// Copies the fields of a real `statx` result that [`simulate_stat`] reads into a [`Stat`]. The others are zero.
fn stat_from_statx(statx: &Statx) -> Stat {
    Stat {
        st_dev: makedev(statx.stx_dev_major, statx.stx_dev_minor),
        st_ino: statx.stx_ino,
        st_nlink: statx.stx_nlink.into(),
        st_mode: statx.stx_mode.into(),
        st_uid: statx.stx_uid,
        st_gid: statx.stx_gid,
        st_size: statx.stx_size,
        st_blksize: statx.stx_blksize.into(),
        st_blocks: statx.stx_blocks,
        st_mtime: statx.stx_mtime,
        ..Plain::ZERO
    }
}
