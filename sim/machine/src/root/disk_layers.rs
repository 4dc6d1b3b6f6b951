//! Stores the writable layers of overlays on one of the host's disks, if the kernel cannot keep them in memory.
//!
//! An unprivileged overlay needs `user.*` extended attributes in its upper layer, and tmpfs supports them only since
//! Linux 6.6. Without them the mount succeeds, but removing or replacing a directory of the lower layer fails with
//! `EIO`.
//!
//! Each isolated process gets a private directory, and holds a lock on it for as long as it lives. Its parent removes
//! the directory afterwards. If the parent is killed too, the command removes it before it exits, or else the next one.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use rustix::{
    fs::{CWD, MemfdFlags, XattrFlags, fsetxattr, memfd_create},
    mount::{
        MountFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags, mount_change, move_mount,
        open_tree, unmount,
    },
    time::{ClockId, clock_gettime},
};

use super::seal;

/// The name prefix of the directories in which isolated processes store their overlay layers on a disk.
const DIRECTORY_PREFIX: &str = "reenact-layers-";

/// The name under which the on-disk directory is mounted inside a directory of overlay layers. If this entry exists,
/// new overlays store their layers in it.
pub const MOUNT_POINT: &str = "on-disk";

/// An isolated process's private directory on a real disk, for the writable layers of its overlays.
pub struct DiskLayers {
    /// A detached mount of the directory. It remains usable after the process has switched to its new root.
    detached_mount: std::os::fd::OwnedFd,
    /// The directory, opened and locked, which tells other processes that it is in use.
    lock: File,
}

impl DiskLayers {
    /// Creates the directory. Returns `None` if overlays can keep their layers in memory, or if no disk is suitable.
    /// The calling process must be isolated, and must still see the host's files.
    pub fn create() -> Option<Self> {
        if tmpfs_supports_user_xattrs() {
            return None;
        }
        remove_abandoned();
        // The test mounts of `probe_overlay` must not propagate to the host.
        mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE).ok()?;
        candidate_parents().iter().find_map(|parent| Self::create_in(parent).ok())
    }

    /// Creates the directory in `parent`. Fails if overlays do not work on that file system.
    fn create_in(parent: &Path) -> io::Result<Self> {
        let (directory, lock) = new_locked_directory(parent)?;
        probe_overlay(&directory.join("trial"))?;
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let detached_mount = open_tree(CWD, &directory, flags)?;
        Ok(Self { detached_mount, lock })
    }

    /// Mounts the directory inside `layers_dir`, so that all later overlays that use `layers_dir` write to the disk.
    pub fn attach(self, layers_dir: &Path) -> io::Result<()> {
        let mount_point = layers_dir.join(MOUNT_POINT);
        fs::create_dir_all(&mount_point)?;
        move_mount(&self.detached_mount, "", CWD, &mount_point, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        // The overlays last until this process exits, so the lock must too.
        std::mem::forget(self.lock);
        Ok(())
    }
}

/// Removes the on-disk overlay layers of the runs that an interrupted command has killed.
pub fn remove_layers_of_killed_runs() {
    /// A killed process releases its lock a little later. Layers that stay locked belong to another command.
    const WAIT_MAX: Duration = Duration::from_secs(2);

    let start = Instant::now();
    while remove_abandoned() > 0 && start.elapsed() < WAIT_MAX {
        thread::sleep(WAIT_MAX / 100);
    }
}

/// Removes this user's on-disk overlay layers whose isolated process has exited, and so released its lock. Returns the
/// number of those that remain.
pub fn remove_abandoned() -> usize {
    if tmpfs_supports_user_xattrs() {
        return 0;
    }
    let mut remaining = 0;
    let user = rustix::process::geteuid().as_raw();
    for entry in candidate_parents().iter().filter_map(|parent| fs::read_dir(parent).ok()).flatten().flatten() {
        let is_ours = entry.file_name().to_string_lossy().starts_with(DIRECTORY_PREFIX)
            && entry.metadata().is_ok_and(|file| file.is_dir() && file.uid() == user);
        if is_ours
            && let Ok(lock) = File::open(entry.path())
            && lock.try_lock().is_ok()
        {
            make_removable(&entry.path());
            // If this fails, the next command tries again.
            let _ = fs::remove_dir_all(entry.path());
        }
        remaining += usize::from(is_ours && entry.path().exists());
    }
    remaining
}

/// Whether tmpfs supports `user.*` extended attributes. It tries to set one on a memfd, which lives in the kernel's
/// internal tmpfs.
fn tmpfs_supports_user_xattrs() -> bool {
    let file = memfd_create(c"trial", MemfdFlags::CLOEXEC);
    file.and_then(|file| fsetxattr(file, c"user.trial", b"y", XattrFlags::empty())).is_ok()
}

/// The host directories in which overlay layers may be stored, best first.
///
/// `/tmp` and Reenact's output directory, `target/reenact`, are suitable because a simulated test sees neither. In a
/// container, `target/reenact` may be the only one on a real disk.
fn candidate_parents() -> [PathBuf; 4] {
    ["/tmp".into(), "/var/tmp".into(), std::env::temp_dir(), "target/reenact".into()]
}

/// Creates a directory with a unique name in `parent`, and locks it. Returns its path, and the file that holds the
/// lock.
fn new_locked_directory(parent: &Path) -> io::Result<(PathBuf, File)> {
    fs::create_dir_all(parent)?;
    let parent = parent.canonicalize()?;
    loop {
        let now = clock_gettime(ClockId::Realtime);
        let directory = parent.join(format!("{DIRECTORY_PREFIX}{}{:09}", now.tv_sec, now.tv_nsec));
        match DirBuilder::new().mode(0o700).create(&directory) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
            created => created?,
        }
        // Until it is locked, another process may consider the directory abandoned, and remove it.
        let lock = match File::open(&directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened?,
        };
        lock.lock()?;
        if directory.exists() {
            return Ok((directory, lock));
        }
    }
}

/// Checks that the file system can store overlay layers, by mounting an overlay in the new directory `probe_dir` and
/// replacing a directory through it. The file system's type alone does not tell whether that works.
fn probe_overlay(probe_dir: &Path) -> io::Result<()> {
    let lower = probe_dir.join("tree");
    fs::create_dir_all(lower.join("replaced"))?;
    let is_on_disk = true;
    seal::mount_overlay(&lower, &lower, probe_dir, MountFlags::empty(), is_on_disk)?;
    let replaced = fs::remove_dir(lower.join("replaced")).and_then(|()| fs::create_dir(lower.join("replaced")));
    unmount(&lower, UnmountFlags::DETACH)?;
    replaced
}

/// Gives the owner full access to every directory in a tree, so that the tree can be removed. The kernel creates an
/// overlay's work directory without any permissions, and a test may do the same.
fn make_removable(directory: &Path) {
    // If this fails, the removal fails too.
    let _ = fs::set_permissions(directory, Permissions::from_mode(0o700));
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            make_removable(&entry.path());
        }
    }
}
