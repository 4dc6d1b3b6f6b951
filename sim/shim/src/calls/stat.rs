//! Calls that describe files. The real answers contain times of the real clock and device numbers that differ from run
//! to run.

use super::rights;
use crate::{
    kernel::{EPOCH_NS, File},
    prelude::*,
};

/// The device numbers that programs see: `/dev/sda1` and `/dev/sda2`.
const DISK: u64 = device(8, 1);
const OTHERS: u64 = device(8, 2);

/// `makedev`.
const fn device(major: u32, minor: u32) -> u64 {
    (minor as u64 & 0xff) | (major as u64) << 8 | (minor as u64 & !0xff) << 12
}

/// The description that programs get.
fn steady(task: &Task, real: Stat) -> Stat {
    let is_on_disk = record::is_on_disk(task, &real);
    let start = File { size: 0, modified_ns: EPOCH_NS, changed_ns: EPOCH_NS, errors: 0 };
    let known = task.files.get(real.st_ino).filter(|_| is_on_disk).unwrap_or(start);
    // The harness sets the times of the files with which the machine starts.
    let time = |ns: u64| Timespec::of(if ns == 0 { real.st_mtime.ns().max(EPOCH_NS) } else { ns });
    let (st_mtime, st_ctime, [st_uid, st_gid]) =
        (time(known.modified_ns), time(known.changed_ns), rights::owner_of(task, &real));
    let is_random = record::is_special(task, &real, task.kernel.settings.random);
    let st_mode = if is_random { real.st_mode & !S_IFMT | S_IFCHR } else { real.st_mode };
    let st_dev = if is_on_disk { DISK } else { OTHERS };
    Stat { st_dev, st_mode, st_uid, st_gid, st_atime: st_mtime, st_mtime, st_ctime, ..real }
}

pub fn stat(task: &mut Task, path: Ptr<u8>, out: Ptr<Stat>) -> Result<()> {
    newfstatat(task, Path::cwd(path), out, 0)
}

pub fn lstat(task: &mut Task, path: Ptr<u8>, out: Ptr<Stat>) -> Result<()> {
    newfstatat(task, Path::cwd(path), out, AT_SYMLINK_NOFOLLOW)
}

pub fn fstat(task: &mut Task, fd: Fd, out: Ptr<Stat>) -> Result<()> {
    out.store(steady(task, real::fstat(fd)?))
}

pub fn newfstatat(task: &mut Task, path: Path, out: Ptr<Stat>, flags: u32) -> Result<()> {
    rights::need_file(task, path, 0)?;
    out.store(steady(task, path.stat(flags)?))
}

pub fn statx(task: &mut Task, path: Path, _flags: u32, _mask: u32, out: Ptr<Statx>) -> Result<()> {
    rights::need_file(task, path, 0)?;
    task.forward()?;
    let mut statx = out.load()?;
    let (st_dev, st_mode) = (device(statx.stx_dev_major, statx.stx_dev_minor), statx.stx_mode.into());
    let stat = steady(task, Stat { st_dev, st_mode, st_ino: statx.stx_ino, st_mtime: statx.stx_mtime, ..Plain::ZERO });
    (statx.stx_mode, statx.stx_uid, statx.stx_gid) = (stat.st_mode as u16, stat.st_uid, stat.st_gid);
    (statx.stx_dev_major, statx.stx_dev_minor, statx.stx_mnt_id) =
        (stat.st_dev as u32 >> 8, stat.st_dev as u32 & 0xff, 1);
    (statx.stx_atime, statx.stx_mtime, statx.stx_ctime) = (stat.st_atime, stat.st_mtime, stat.st_ctime);
    out.store(Statx { stx_btime: Timespec::of(EPOCH_NS), ..statx })
}
