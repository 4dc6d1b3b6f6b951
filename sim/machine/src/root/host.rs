//! The root of a confined command: the file system of the host, sealed, with a few directories that it may write.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use rustix::mount::{MountFlags, mount, mount_bind_recursive};

use super::{
    PLACE, begin,
    disk_layers::DiskLayers,
    enter, inside, make_devices, mount_real_proc, protect_kernel,
    seal::{mask_all, seal},
    share, show_directories,
};
use crate::{cluster::Outside, isolate};

/// The directories of the host that the command does not see as they are.
const OWN: [&str; 4] = ["dev", "proc", "sys", LAYERS];

/// The directory with the writes that overlays keep from the host.
const LAYERS: &str = ".reenact";

/// A directory in memory that disappears with the command's namespace.
pub const MEMORY: &str = "/.reenact/memory";

/// Builds the file system and makes it the root of this process. All paths must exist, and contain no links.
///
/// Returns each overlay within `scratch`, with the directory in which it keeps the writes.
pub fn make(writable: &[PathBuf], scratch: &[PathBuf]) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let sys = Outside::open(Path::new("/sys"))?;
    let disk_layers = DiskLayers::create();
    begin()?;
    if let Some(disk_layers) = disk_layers {
        disk_layers.attach(&inside(LAYERS))?;
    }
    fs::create_dir_all(inside(MEMORY))?;
    share(&inside(MEMORY))?;
    ["dev", "dev/pts", "dev/shm", "proc"].into_iter().try_for_each(|name| fs::create_dir(inside(name)))?;
    share(&inside("dev/shm"))?;
    make_devices(false)?;
    // These terminals are new, so none of them is the user's. A host that refuses them only lacks terminals.
    if mount("devpts", inside("dev/pts"), "devpts", MountFlags::empty(), c"newinstance,ptmxmode=666").is_ok() {
        symlink("pts/ptmx", inside("dev/ptmx"))?;
    }
    mount_real_proc(&inside("proc"))?;
    protect_kernel(&inside("proc"))?;
    sys.attach(&inside("sys"))?;
    for directory in show_directories(&OWN)? {
        seal(&directory, &inside(LAYERS))?;
    }
    let outside = |path: &Path| Path::new("/").join(path.strip_prefix(PLACE).unwrap_or(path));
    let mut overlays = Vec::new();
    // A directory comes before those within it.
    let mut directories: Vec<&PathBuf> = scratch.iter().chain(writable).collect();
    directories.sort();
    directories.dedup();
    for directory in directories {
        let place = Path::new(PLACE).join(directory.strip_prefix("/").unwrap_or(directory));
        // It may lie in /dev/shm.
        fs::create_dir_all(&place)?;
        mount_bind_recursive(directory, &place)?;
        if writable.contains(directory) {
            mask_all(&place)?;
        } else {
            // It needs an overlay of its own, because an overlay cannot write below a directory of another user.
            isolate::make_read_only(&place)?;
            overlays.extend(seal(&place, &inside(LAYERS))?.iter().map(|(top, upper)| (outside(top), outside(upper))));
        }
    }
    enter().map(|()| overlays)
}
