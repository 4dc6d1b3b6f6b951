//! Builds the root file system for a confined command, such as a build.
//!
//! The command sees the host's directories at their real paths, but behind overlays, which hide the host's sockets and
//! FIFOs and discard writes. Only the directories that it is allowed to change are mounted directly.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use rustix::mount::{MountFlags, mount, mount_bind_recursive};

use super::{
    STAGING_DIR, bind_host_directories, create_devices,
    disk_layers::DiskLayers,
    make_world_writable, mount_real_proc, mount_staging_root, protect_kernel_settings,
    seal::{Overlay, mask_special_files, seal},
    staged, switch_to_staged_root,
};
use crate::{cluster::Outside, isolate};

/// The top-level directories that are set up separately for a confined command, instead of being the host's directories
/// behind overlays.
const REPLACED_DIRS: [&str; 4] = ["dev", "proc", "sys", LAYERS_DIR];

/// The top-level directory for the overlays' layers, which receive the writes that must not reach the host.
const LAYERS_DIR: &str = ".reenact";

/// A directory in memory in which a confined command can leave files. It disappears with the command's namespace.
pub const MEMORY_DIR: &str = "/.reenact/memory";

const NO_OVERLAYS: &str = "this host refuses overlay mounts, which hide its sockets; run `sudo modprobe overlay`, and \
                           allow such mounts in AppArmor or SELinux";

/// Builds the file system for a confined command, and makes it this process's root.
///
/// Writes to the `writable` directories reach the host, and writes to the `scratch` directories go to overlays, which
/// are returned. All of these paths must exist, and must be free of symlinks.
pub fn build(writable: &[PathBuf], scratch: &[PathBuf]) -> io::Result<Vec<Overlay>> {
    // The staged root hides `/sys`, so that must be opened first.
    let sys = Outside::open(Path::new("/sys"))?;
    let disk_layers = DiskLayers::create();
    mount_staging_root()?;
    if let Some(disk_layers) = disk_layers {
        disk_layers.attach(&staged(LAYERS_DIR))?;
    }
    fs::create_dir_all(staged(MEMORY_DIR))?;
    make_world_writable(&staged(MEMORY_DIR))?;

    set_up_dev_and_proc()?;
    sys.mount_read_only(&staged("sys"))?;
    let mut has_overlays = false;
    for directory in bind_host_directories(&REPLACED_DIRS)? {
        has_overlays |= !seal(&directory, &staged(LAYERS_DIR))?.is_empty();
    }
    // Masks alone would miss every socket that a server creates while the command runs.
    if !has_overlays {
        return Err(io::Error::other(NO_OVERLAYS));
    }
    let scratch_overlays = bind_writable_directories(writable, scratch)?;

    switch_to_staged_root()?;
    Ok(scratch_overlays)
}

/// Creates `/dev` and `/proc` in the root that is being assembled for a confined command.
fn set_up_dev_and_proc() -> io::Result<()> {
    for directory in ["dev", "dev/pts", "dev/shm", "proc"] {
        fs::create_dir(staged(directory))?;
    }
    make_world_writable(&staged("dev/shm"))?;
    let is_simulated = false;
    create_devices(is_simulated)?;
    // A new `devpts` instance contains none of the user's terminals. If the host refuses it, the command just has no
    // terminals.
    if mount("devpts", staged("dev/pts"), "devpts", MountFlags::empty(), c"newinstance,ptmxmode=666").is_ok() {
        symlink("pts/ptmx", staged("dev/ptmx"))?;
    }
    mount_real_proc(&staged("proc"))?;
    protect_kernel_settings(&staged("proc"))
}

/// Mounts host directories in the root that is being assembled: the `writable` ones directly, and the `scratch` ones
/// behind overlays, which keep writes from reaching the host. Returns those overlays, with the paths that they will
/// have after the switch to the new root.
fn bind_writable_directories(writable: &[PathBuf], scratch: &[PathBuf]) -> io::Result<Vec<Overlay>> {
    // Sorting puts each directory before those inside it.
    let mut directories: Vec<&PathBuf> = scratch.iter().chain(writable).collect();
    directories.sort();
    directories.dedup();

    let mut overlays = Vec::new();
    for directory in directories {
        let target = Path::new(STAGING_DIR).join(directory.strip_prefix("/").unwrap_or(directory));
        // The target does not exist yet if it lies in `/dev/shm`.
        fs::create_dir_all(&target)?;
        mount_bind_recursive(directory, &target)?;
        if writable.contains(directory) {
            mask_special_files(&target)?;
        } else {
            // The directory needs its own overlay, because an overlay cannot write below another user's directory.
            isolate::make_read_only(&target)?;
            for Overlay { mount_point, upper_layer } in seal(&target, &staged(LAYERS_DIR))? {
                overlays.push(Overlay { mount_point: unstaged(&mount_point), upper_layer: unstaged(&upper_layer) });
            }
        }
    }
    Ok(overlays)
}

/// Converts a path in the staging directory to the path that it will have once that directory is the root.
fn unstaged(path: &Path) -> PathBuf {
    Path::new("/").join(path.strip_prefix(STAGING_DIR).unwrap_or(path))
}
