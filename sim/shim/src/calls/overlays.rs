//! Owners, timestamps and inodes of host files on the machine that runs a user's test under `reenact test`.
//!
//! That machine recreates the environment of the user's shell, and the test can modify the host's files through
//! overlays. The real kernel stamps such a change with the real time, so the model stores a simulated mtime instead.
//! The disk model does not cover these files.

use super::{directories::last_component, stat::visible_device_and_inode};
use crate::{kernel::user::Owner, prelude::*};

/// Returns whether this is a host file that a test under `reenact test` sees through an overlay. That is any file on
/// the test's machine that is outside the simulation's own file systems, and still has a name.
pub fn is_overlay_file(task: &Task, stat: &Stat) -> bool {
    let simulated_devices =
        [task.kernel.settings.disk, task.kernel.settings.system, task.outside.proc, task.outside.made];
    has_overlays(task) && !simulated_devices.contains(&stat.st_dev) && stat.st_nlink != 0
}

/// Returns whether the current machine runs a user's test in their environment, with overlays on the host's files.
fn has_overlays(task: &Task) -> bool {
    task.outside.test.user(task.kernel.schedule.host()).is_some()
}

/// Returns the owner that programs see for a host file.
///
/// The real kernel shows the files of the user who runs Reenact as root's. On a machine with overlays, they belong to
/// the test's user instead. All other host files belong to root.
pub fn host_file_owner(task: &Task, stat: &Stat) -> Owner {
    let test_user = task.outside.test.user(task.kernel.schedule.host());
    let [user, group] = if is_overlay_file(task, stat) { test_user.unwrap_or_default() } else { Owner::default() };
    [if stat.st_uid == 0 { user } else { 0 }, if stat.st_gid == 0 { group } else { 0 }]
}

/// Returns the simulated mtime of a host file that this run modified through an overlay, or `None` for any other file.
pub fn modified_ns(task: &mut Task, stat: &Stat) -> Option<u64> {
    let ns = *mtime_slot(task, stat)?;
    (ns != 0).then_some(ns)
}

/// Sets the simulated mtime of a host file that a user's test changes through an overlay. Does nothing for any other
/// file.
pub fn set_modified_ns(task: &mut Task, stat: &Stat, ns: u64) {
    if let Some(mtime) = mtime_slot(task, stat) {
        *mtime = ns;
    }
}

/// Returns the model's storage for the simulated mtime of a file in an overlay, which is zero until the run modifies
/// the file. Returns `None` for any other file, or if the table has no room for it.
fn mtime_slot<'a>(task: &'a mut Task, stat: &Stat) -> Option<&'a mut u64> {
    if !is_overlay_file(task, stat) {
        return None;
    }
    let (_, inode) = visible_device_and_inode(task, stat.st_dev, stat.st_ino);
    task.outside.test.overlay_modified_ns(inode)
}

/// Sets a file's mtime to the current simulated time, if it is a host file that a user's test modified through an
/// overlay. `stat_file` is called only on a machine with overlays, so other machines avoid the real call.
pub fn touch(task: &mut Task, stat_file: impl FnOnce() -> Result<Stat>) {
    if has_overlays(task)
        && let Ok(stat) = stat_file()
    {
        let now_ns = task.clock().wall_ns(task.now_ns());
        set_modified_ns(task, &stat, now_ns);
    }
}

/// Updates the simulated mtime of the directory that contains `path`, if it is in an overlay. Call this after adding or
/// removing that name.
#[inline(never)]
pub fn touch_parent(task: &mut Task, path: Path) {
    touch(task, || {
        let mut buffer = [0; PATH_MAX];
        let name_start = last_component(path.text.read_c_str(&mut buffer)?).start;
        if name_start == 0 { real::stat(path.directory, c".", 0) } else { path.stat_prefix(&mut buffer, name_start) }
    });
}

/// Returns the overlay file that would be deleted if `path` were removed or replaced, for [`forget_inode`].
///
/// Returns `None` if the file has other links, or if the overlays are on a file system that does not reuse inodes.
#[inline(never)]
pub fn file_losing_last_link(task: &Task, path: Path) -> Option<Stat> {
    if !task.outside.test.reuses_inodes {
        return None;
    }
    let stat = path.stat(AT_SYMLINK_NOFOLLOW).ok()?;
    let belongs_to_machine = [task.kernel.settings.disk, task.kernel.settings.system].contains(&stat.st_dev);
    (!belongs_to_machine && (stat.is(S_IFDIR) || stat.st_nlink == 1)).then_some(stat)
}

/// Drops the simulated inode number of a deleted overlay file, so that a new file with the same real inode gets a fresh
/// one. Whether the real inode is reused depends on other processes on the host, so programs must not notice it.
pub fn forget_inode(task: &mut Task, deleted: Option<Stat>) {
    if let Some(stat) = deleted {
        task.outside.forget_inode(stat.st_dev, stat.st_ino);
        task.nameless.forget_overflow_inode(stat.st_dev, stat.st_ino);
        task.nameless.forget_inode(stat.st_ino, stat.st_mode & S_IFMT);
    }
}
