//! Adds libraries to `/usr/lib` on the machines that use the host's files, as opposed to those with a container image.
//!
//! That directory is read-only, so the library is stored elsewhere, and the shim redirects its path there.

use std::{fs, io, path::Path};

use rustix::mount::mount_bind;

use crate::{
    isolate,
    kernel::outside::{ADDED_LIBRARIES, LIBRARIES},
};

/// Makes `/usr/lib/NAME` a read-only file with these contents, for programs that start from now on. The calling process
/// must have created a [`Cluster`](super::Cluster).
///
/// The file doesn't appear in a listing of the directory, so programs that don't ask for it run exactly as before.
pub fn add_library(name: &str, bytes: &[u8]) -> io::Result<()> {
    let added = Path::new(ADDED_LIBRARIES).join(name);
    let installed = Path::new(LIBRARIES).join(name);
    fs::create_dir_all(ADDED_LIBRARIES)?;
    fs::write(&added, bytes)?;
    // The shim redirects only paths that don't exist, so an installed file of that name, such as a stub, must be
    // covered by a mount. If there is none, the new file is mounted on itself, to make it read-only.
    let mount_point = if installed.exists() { &installed } else { &added };
    mount_bind(&added, mount_point)?;
    isolate::make_read_only(mount_point)
}
