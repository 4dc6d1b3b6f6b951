//! The files of the real host on a machine that shows a user's shell. A test can change them through overlays.
//!
//! The real kernel gives them times of the real clock. So the model keeps the simulated time of each change.

use super::{folders::last_part, stat::identity};
use crate::{kernel::user::Owner, prelude::*};

/// Whether a file is one of them.
pub fn has(task: &Task, stat: &Stat) -> bool {
    let own = [task.kernel.settings.disk, task.kernel.settings.system, task.outside.proc, task.outside.made];
    is_shell(task) && !own.contains(&stat.st_dev) && stat.st_nlink != 0
}

fn is_shell(task: &Task) -> bool {
    task.outside.test.user(task.kernel.schedule.host()).is_some()
}

/// Returns the owner of a file of the host. The real kernel shows those of the real caller as root's.
pub fn owner(task: &Task, stat: &Stat) -> Owner {
    let [user, group] =
        task.outside.test.user(task.kernel.schedule.host()).filter(|_| has(task, stat)).unwrap_or_default();
    [if stat.st_uid == 0 { user } else { 0 }, if stat.st_gid == 0 { group } else { 0 }]
}

/// Returns the time at which the run has last changed such a file.
pub fn modified_ns(task: &mut Task, stat: &Stat) -> Option<u64> {
    time_of(task, stat).map(|ns| *ns).filter(|ns| *ns != 0)
}

pub fn set_modified_ns(task: &mut Task, stat: &Stat, ns: u64) {
    if let Some(time) = time_of(task, stat) {
        *time = ns;
    }
}

fn time_of<'a>(task: &'a mut Task, stat: &Stat) -> Option<&'a mut u64> {
    let (_, inode) = has(task, stat).then(|| identity(task, stat.st_dev, stat.st_ino))?;
    task.outside.test.modified_ns(inode)
}

/// A call has changed the file that `find` describes.
pub fn touch(task: &mut Task, find: impl FnOnce() -> Result<Stat>) {
    if is_shell(task)
        && let Ok(stat) = find()
    {
        let now_ns = task.clock().wall_ns(task.now_ns());
        set_modified_ns(task, &stat, now_ns);
    }
}

/// Returns the file that loses its last name if a call removes or replaces this path, if its inode may be reused.
#[inline(never)]
pub fn last_name(task: &Task, path: Path) -> Option<Stat> {
    let stat = task.outside.test.reuses_inodes.then(|| path.stat(AT_SYMLINK_NOFOLLOW))?.ok()?;
    let is_own = [task.kernel.settings.disk, task.kernel.settings.system].contains(&stat.st_dev);
    (!is_own && (stat.is(S_IFDIR) || stat.st_nlink == 1)).then_some(stat)
}

/// Forgets the inode of a removed file. Other processes of the host decide whether a new file gets the same one, so
/// programs must not notice.
pub fn forget(task: &mut Task, removed: Option<Stat>) {
    if let Some(stat) = removed {
        task.outside.forget_inode(stat.st_dev, stat.st_ino);
        task.nameless.forget(stat.st_ino, stat.st_mode & S_IFMT);
    }
}

/// A call has added or removed a name.
#[inline(never)]
pub fn touch_directory(task: &mut Task, path: Path) {
    touch(task, || {
        let mut copy = [0; PATH_MAX];
        let (begin, _) = last_part(path.text.text(&mut copy)?);
        if begin == 0 { real::stat(path.directory, c".", 0) } else { path.stat_of_prefix(&mut copy, begin) }
    });
}
