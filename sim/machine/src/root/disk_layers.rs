//! Keeps the writable layers of overlays on a disk of the host, if the kernel cannot keep them in memory.
//!
//! An unprivileged overlay needs `user.*` attributes in its upper layer, and tmpfs has them only since Linux 6.6.
//! Without them the mount succeeds, but removing or replacing a directory of the lower layer fails with `EIO`.
//!
//! Each isolated process gets a private directory, and holds a lock on it for as long as it lives. Its parent removes
//! the directory afterwards. If the parent is killed too, the next command does.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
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

/// The names of the private directories start with this text.
const PREFIX: &str = "reenact-layers-";

/// The name of the mount point within a directory of layers.
pub const MOUNT_POINT: &str = "on-disk";

/// A private directory on a disk that supports overlays.
pub struct DiskLayers {
    /// A mount of the directory that is not attached yet.
    tree: std::os::fd::OwnedFd,
    lock: File,
}

impl DiskLayers {
    /// Creates the directory. Returns `None` if the kernel needs none, or if no disk is suitable. The calling process
    /// must be isolated, and must still see the files of the host.
    pub fn create() -> Option<Self> {
        if tmpfs_has_user_attributes() {
            return None;
        }
        remove_abandoned();
        // The trial mounts must not propagate to the host.
        mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE).ok()?;
        parents().iter().find_map(|parent| Self::create_in(parent).ok())
    }

    fn create_in(parent: &Path) -> io::Result<Self> {
        let (directory, lock) = new_locked_directory(parent)?;
        try_overlay(&directory.join("trial"))?;
        let tree = open_tree(CWD, &directory, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?;
        Ok(Self { tree, lock })
    }

    /// Makes all later overlays with these `layers` write to the disk.
    pub fn attach(self, layers: &Path) -> io::Result<()> {
        let place = layers.join(MOUNT_POINT);
        fs::create_dir_all(&place)?;
        move_mount(&self.tree, "", CWD, &place, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        // The overlays last until this process exits, so the lock must too.
        std::mem::forget(self.lock);
        Ok(())
    }
}

/// Removes this user's directories whose isolated process has exited.
pub fn remove_abandoned() {
    if tmpfs_has_user_attributes() {
        return;
    }
    let user = rustix::process::geteuid().as_raw();
    for entry in parents().iter().filter_map(|parent| fs::read_dir(parent).ok()).flatten().flatten() {
        let is_ours = entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.metadata().is_ok_and(|file| file.is_dir() && file.uid() == user);
        if is_ours
            && let Ok(lock) = File::open(entry.path())
            && lock.try_lock().is_ok()
        {
            make_removable(&entry.path());
            // The next command tries again.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// Asks with an anonymous file, which lives in the kernel's own tmpfs.
fn tmpfs_has_user_attributes() -> bool {
    let file = memfd_create(c"trial", MemfdFlags::CLOEXEC);
    file.and_then(|file| fsetxattr(file, c"user.trial", b"y", XattrFlags::empty())).is_ok()
}

/// The candidates, best first. A simulated test sees neither the host's `/tmp` nor Reenact's output directory. In a
/// container, that directory may be the only one on a real disk.
fn parents() -> [PathBuf; 4] {
    ["/tmp".into(), "/var/tmp".into(), std::env::temp_dir(), "target/reenact".into()]
}

fn new_locked_directory(parent: &Path) -> io::Result<(PathBuf, File)> {
    fs::create_dir_all(parent)?;
    let parent = parent.canonicalize()?;
    loop {
        let now = clock_gettime(ClockId::Realtime);
        let directory = parent.join(format!("{PREFIX}{}{:09}", now.tv_sec, now.tv_nsec));
        match DirBuilder::new().mode(0o700).create(&directory) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
            created => created?,
        }
        // Until it is locked, another process may take the directory for abandoned and remove it.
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

/// Replaces a directory through an overlay. The type of a file system does not tell whether that works.
fn try_overlay(trial: &Path) -> io::Result<()> {
    let lower = trial.join("tree");
    fs::create_dir_all(lower.join("replaced"))?;
    seal::mount_overlay(&lower, &lower, trial, MountFlags::empty(), true)?;
    let replaced = fs::remove_dir(lower.join("replaced")).and_then(|()| fs::create_dir(lower.join("replaced")));
    unmount(&lower, UnmountFlags::DETACH)?;
    replaced
}

/// Gives the owner access to all directories of a tree. The kernel creates the work directory of an overlay without
/// any permissions, and a test may do the same.
fn make_removable(directory: &Path) {
    // If this fails, the removal fails too.
    let _ = fs::set_permissions(directory, Permissions::from_mode(0o700));
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            make_removable(&entry.path());
        }
    }
}
