//! Excludes the calls that Linux ends before it needs the disk, memory or a port.
//!
//! For example, renaming a missing file returns `ENOENT` even on a full disk. Programs rely on that order, so injecting
//! `ENOSPC` there would show a bug that does not exist.

use super::arguments::{Arguments, Transfer};
use crate::{
    calls::{directories::DiskEntry, net, permissions, space},
    kernel::{failable::Failable, net::State},
    prelude::*,
};

/// Returns whether the current call, which is of this `kind`, gets far enough on Linux to fail with the injected error.
pub fn are_met(task: &mut Task, kind: Failable) -> bool {
    let arguments = Arguments::of(task);
    let fd = arguments.fd(0);
    match task.number() {
        __NR_ftruncate => is_open_for(fd, O_WRONLY) && arguments.word(1) as i64 >= 0,
        __NR_fallocate => is_open_for(fd, O_WRONLY) && allocates_blocks(task, fd, arguments.word(2), arguments.word(3)),
        __NR_fsync | __NR_fdatasync => is_open_for(fd, O_RDONLY) || is_open_for(fd, O_WRONLY),
        __NR_copy_file_range if device(fd) != device(arguments.fd(2)) => false,
        _ if kind == Failable::Write => {
            Transfer::of(task).is_some_and(|write| write.length > 0 && is_open_for(write.fd, O_WRONLY))
        }
        _ if kind == Failable::Read => Transfer::of(task).is_some_and(reads_data),

        __NR_open | __NR_creat => can_open(task, arguments.cwd_path(0)),
        __NR_openat => can_open(task, arguments.at_path(0)),
        __NR_mkdir => can_create(task, arguments.cwd_path(0)),
        __NR_mkdirat => can_create(task, arguments.at_path(0)),
        __NR_unlink => can_unlink(task, arguments.cwd_path(0)),
        __NR_unlinkat => arguments.flags(2) == 0 && can_unlink(task, arguments.at_path(0)),
        __NR_rename => can_rename(task, arguments.cwd_path(0), arguments.cwd_path(1), 0),
        __NR_renameat => can_rename(task, arguments.at_path(0), arguments.at_path(2), 0),
        __NR_renameat2 => can_rename(task, arguments.at_path(0), arguments.at_path(2), arguments.flags(4)),

        __NR_mmap => arguments.word(1) > 0,
        __NR_connect => starts_connection(task, fd, arguments.bytes(1)),
        _ => true,
    }
}

/// Returns whether a descriptor allows `access`, which is `O_RDONLY` or `O_WRONLY`.
fn is_open_for(fd: Fd, access: u32) -> bool {
    real::status_flags(fd).is_ok_and(|flags| flags & O_PATH == 0 && [access, O_RDWR].contains(&(flags & O_ACCMODE)))
}

fn device(fd: Fd) -> Result<u64> {
    real::fstat(fd).map(|stat| stat.st_dev)
}

/// Returns whether a range for `fallocate` is valid, and has a block that the file does not have yet.
fn allocates_blocks(task: &Task, fd: Fd, offset: usize, length: usize) -> bool {
    let end = offset.saturating_add(length) as u64;
    let has_hole = |stat| space::first_new_block(task, fd, &stat, offset as u64..end).is_some();
    length > 0 && i64::try_from(end).is_ok() && real::fstat(fd).is_ok_and(has_hole)
}

/// Returns whether a read needs the disk, which it does not at the end of the file.
fn reads_data(Transfer { fd, offset, length, .. }: Transfer) -> bool {
    let Some(start) = offset.or_else(|| real::file_offset(fd).ok()) else { return false };
    let has_data = real::fstat(fd).is_ok_and(|stat| stat.is(S_IFREG) && stat.st_size > start as u64);
    length > 0 && has_data && is_open_for(fd, O_RDONLY)
}

/// Returns whether `open` finds the file, or may create it. `ENFILE` precedes the permission check of an existing file.
fn can_open(task: &mut Task, path: Path) -> bool {
    path.stat(0).is_ok() || can_create(task, path)
}

fn can_create(task: &mut Task, path: Path) -> bool {
    path.stat(AT_SYMLINK_NOFOLLOW) == Err(ENOENT) && permissions::check_entry_change(task, path).is_ok()
}

fn can_unlink(task: &mut Task, path: Path) -> bool {
    path.stat(AT_SYMLINK_NOFOLLOW).is_ok_and(|stat| !stat.is(S_IFDIR))
        && permissions::check_entry_change(task, path).is_ok()
}

/// Returns whether a rename would change a directory. Replacing a directory is excluded, because it may have entries.
fn can_rename(task: &mut Task, from: Path, to: Path, flags: u32) -> bool {
    let Ok(source) = from.stat(AT_SYMLINK_NOFOLLOW) else { return false };
    let suits_target = match to.stat(AT_SYMLINK_NOFOLLOW) {
        Ok(target) if target.st_ino == source.st_ino => false,
        Ok(target) => flags == RENAME_EXCHANGE || (flags == 0 && !source.is(S_IFDIR) && !target.is(S_IFDIR)),
        Err(error) => error == ENOENT && flags & !RENAME_NOREPLACE == 0,
    };
    let crosses_devices = record::is_on_disk(task, &source) != DiskEntry::for_path(task, to).is_some();
    suits_target
        && !crosses_devices
        && [from, to].into_iter().all(|path| permissions::check_entry_change(task, path).is_ok())
}

/// Returns whether `connect` starts a new attempt, and has a route for it. A repeated call only reports on the first.
fn starts_connection(task: &mut Task, fd: Fd, sockaddr: Bytes) -> bool {
    let Some(socket) = net::find(task, fd) else { return false };
    let model = socket.model(task);
    let is_unconnected = model.state == State::Fresh || (model.state == State::Refused && model.knows_result);
    let peer = net::addresses::read_sockaddr(task, socket, sockaddr);
    is_unconnected && peer.is_ok_and(|peer| net::connect::check_route(task, socket, peer.ip).is_ok())
}
