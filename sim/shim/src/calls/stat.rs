//! Calls that describe files. The real answers contain times of the real clock and numbers that differ from run to
//! run, or from one file system to the next.

use super::{files, overlays, proc, rights, space};
use crate::{
    kernel::{EPOCH_NS, File},
    prelude::*,
};

/// The device numbers that programs see: `/dev/sda1` and `/dev/sda2`.
const DISK: u64 = device(8, 1);
const OTHERS: u64 = device(8, 2);

const SECOND_NS: u64 = 1_000_000_000;

/// `makedev`.
pub const fn device(major: u32, minor: u32) -> u64 {
    (minor as u64 & 0xff) | (major as u64) << 8 | (minor as u64 & !0xff) << 12
}

/// The device and the inode that programs see for a file.
pub fn identity(task: &mut Task, device: u64, inode: u64) -> (u64, u64) {
    if device == task.kernel.settings.disk { (DISK, inode) } else { (OTHERS, task.outside.inode(device, inode)) }
}

/// Whether a file that is not on the disk is a pipe, a socket or a file in memory. These have no name, and no file
/// system of the computer.
pub fn is_nameless(real: &Stat) -> bool {
    real.is(S_IFIFO) || real.is(S_IFSOCK) || real.st_nlink == 0
}

/// Removes the traces of the real file system from the description of a file.
fn plain(task: &mut Task, real: Stat) -> Stat {
    if record::is_on_disk(task, &real) {
        return Stat { st_blocks: space::blocks(task, &real), ..real };
    }
    if is_nameless(&real) {
        let is_own = real.st_dev == task.kernel.settings.system;
        return if is_own {
            real
        } else {
            Stat { st_ino: task.nameless.inode(real.st_ino, real.st_mode & S_IFMT), ..real }
        };
    }
    let st_ino = identity(task, real.st_dev, real.st_ino).1;
    let st_blksize = PAGE_SIZE as u64;
    if real.st_dev == task.kernel.settings.system && !real.is(S_IFDIR) {
        return Stat { st_ino, st_blksize, ..real };
    }
    if real.st_dev == task.outside.proc {
        // The links of `task` count its threads, and those of the real `/proc` itself all processes.
        return Stat {
            st_ino,
            st_blksize,
            st_size: 0,
            st_nlink: if real.st_ino == 1 { 1 } else { real.st_nlink },
            ..real
        };
    }
    // With one link, a folder says nothing about the number of its subfolders.
    let st_size = if real.is(S_IFDIR) { st_blksize } else { real.st_size };
    Stat { st_ino, st_blksize, st_nlink: 1, st_size, st_blocks: st_size.next_multiple_of(st_blksize) / 512, ..real }
}

/// The description that programs get.
fn steady(task: &mut Task, real: Stat) -> Stat {
    let is_on_disk = record::is_on_disk(task, &real);
    let is_real = real.is(S_IFREG) && real.st_dev != task.outside.proc;
    let host = task.kernel.schedule.host();
    let changed_ns = if is_nameless(&real) { None } else { overlays::modified_ns(task, &real) };
    let shown_ns = changed_ns.or(task.outside.modified_ns(host, real.st_mtime.ns()).filter(|_| is_real));
    let start_ns = shown_ns.map_or(EPOCH_NS, |ns| ns.max(1));
    let start = File { size: 0, modified_ns: start_ns, changed_ns: start_ns, errors: 0 };
    let known = task.files.get(real.st_ino).filter(|_| is_on_disk).unwrap_or(start);
    // The harness sets the times of the files with which the machine starts. The real kernel gives a named pipe the
    // real time at each write.
    let first_ns = match real.st_mtime.ns() {
        _ if real.is(S_IFIFO) => EPOCH_NS,
        ns @ 1.. if task.outside.test.dates(host).is_some() => ns,
        ns => ns.max(EPOCH_NS),
    };
    let [st_uid, st_gid] = rights::owner_of(task, &real);
    let time = |ns: u64| files::shown_time(task, if ns == 0 { first_ns } else { ns });
    let st_mtime = time(known.modified_ns);
    let st_ctime = time(known.changed_ns);
    let is_random = record::is_special(task, &real, task.kernel.settings.random);
    let st_mode = if is_random { real.st_mode & !S_IFMT | S_IFCHR } else { real.st_mode };
    let st_dev = if is_on_disk { DISK } else { OTHERS };
    let st_atime = task.files.accessed_ns(real.st_ino).filter(|_| is_on_disk).map_or(st_mtime, time);
    Stat { st_dev, st_mode, st_uid, st_gid, st_atime, st_mtime, st_ctime, ..plain(task, real) }
}

pub fn stat(task: &mut Task, path: Ptr<u8>, out: Ptr<Stat>) -> Result<()> {
    newfstatat(task, Path::cwd(path), out, 0)
}

pub fn lstat(task: &mut Task, path: Ptr<u8>, out: Ptr<Stat>) -> Result<()> {
    newfstatat(task, Path::cwd(path), out, AT_SYMLINK_NOFOLLOW)
}

pub fn fstat(task: &mut Task, fd: Fd, out: Ptr<Stat>) -> Result<()> {
    out.store(of_descriptor(task, real::fstat(fd)?))
}

/// The description of an open file. The notes look like a terminal, for which the C library writes each line at once.
/// For a regular file, it would keep the lines of a program that never flushes or exits.
fn of_descriptor(task: &mut Task, real: Stat) -> Stat {
    const UNIX98_PTY_SLAVE_MAJOR: u32 = 136;
    let seen = steady(task, real);
    if !record::is_notes_of_cluster(task, &real) {
        return seen;
    }
    Stat { st_mode: seen.st_mode & !S_IFMT | S_IFCHR, st_rdev: device(UNIX98_PTY_SLAVE_MAJOR, 0), ..seen }
}

pub fn newfstatat(task: &mut Task, path: Path, out: Ptr<Stat>, flags: u32) -> Result<()> {
    rights::need_file(task, path, 0)?;
    let stat = match path.stat(flags) {
        Err(ENOENT) => proc::with_file(task, path, flags, real::fstat),
        other => other,
    }?;
    let stat = if proc::is_link_of_process(task, path, &stat) { path.stat(0)? } else { stat };
    let seen = if flags & AT_EMPTY_PATH != 0 { of_descriptor(task, stat) } else { steady(task, stat) };
    let is_module = stat.is(S_IFREG) && !record::is_on_disk(task, &stat) && is_installed_module(path);
    out.store(if is_module {
        Stat { st_mtime: Timespec::of(stat.st_mtime.ns() / SECOND_NS * SECOND_NS), ..seen }
    } else {
        seen
    })
}

/// Whether a path is that of an installed module of Python. It keeps the second of its last change, which its compiled
/// form has, too. With any other time, Python compiles its whole library at each start, which takes four times as long.
#[inline(never)]
pub fn is_installed_module(path: Path) -> bool {
    const LIBRARY: &[u8] = b"/lib/python";
    let is_one = |text: &mut [u8]| text.ends_with(b".py") && text.windows(LIBRARY.len()).any(|part| part == LIBRARY);
    path.text.text(&mut [0; PATH_MAX]).is_ok_and(is_one)
}

pub fn statx(task: &mut Task, path: Path, flags: u32, mask: u32, out: Ptr<Statx>) -> Result<()> {
    rights::need_file(task, path, 0)?;
    match task.forward() {
        Err(ENOENT) => proc::with_file(task, path, flags, |fd| real::statx(fd, c"", AT_EMPTY_PATH, mask, out)),
        other => other,
    }?;
    let mut statx = out.load()?;
    let found = Stat {
        st_dev: device(statx.stx_dev_major, statx.stx_dev_minor),
        st_mode: statx.stx_mode.into(),
        ..Plain::ZERO
    };
    if proc::is_link_of_process(task, path, &found) {
        real::statx(path.directory, path.text, flags & !AT_SYMLINK_NOFOLLOW, mask, out)?;
        statx = out.load()?;
    }
    let st_dev = device(statx.stx_dev_major, statx.stx_dev_minor);
    let st_mode = statx.stx_mode.into();
    let st_ino = statx.stx_ino;
    let st_nlink = statx.stx_nlink.into();
    let st_mtime = statx.stx_mtime;
    let st_size = statx.stx_size;
    let st_blocks = statx.stx_blocks;
    let st_blksize = statx.stx_blksize.into();
    let real = Stat { st_dev, st_mode, st_ino, st_nlink, st_mtime, st_size, st_blocks, st_blksize, ..Plain::ZERO };
    let stat = steady(task, Stat { st_uid: statx.stx_uid, st_gid: statx.stx_gid, ..real });
    (statx.stx_ino, statx.stx_nlink, statx.stx_size) = (stat.st_ino, stat.st_nlink as u32, stat.st_size);
    (statx.stx_blocks, statx.stx_blksize) = (stat.st_blocks, stat.st_blksize as u32);
    // File systems differ in the further fields that they fill.
    (statx.stx_attributes, statx.stx_attributes_mask, statx.rest) = (0, 0, Plain::ZERO);
    statx.stx_mask = STATX_BASIC_STATS | STATX_BTIME | STATX_MNT_ID;
    (statx.stx_mode, statx.stx_uid, statx.stx_gid) = (stat.st_mode as u16, stat.st_uid, stat.st_gid);
    (statx.stx_dev_major, statx.stx_dev_minor, statx.stx_mnt_id) =
        (stat.st_dev as u32 >> 8, stat.st_dev as u32 & 0xff, 1);
    (statx.stx_atime, statx.stx_mtime, statx.stx_ctime) = (stat.st_atime, stat.st_mtime, stat.st_ctime);
    out.store(Statx { stx_btime: Timespec::of(EPOCH_NS), ..statx })
}
