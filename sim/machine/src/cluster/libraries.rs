//! Adds libraries to `/usr/lib` of the hosts that have no root of their own.

use std::{fs, io, path::Path};

use rustix::mount::mount_bind;

use crate::{
    isolate,
    kernel::outside::{ADDED_LIBRARIES, LIBRARIES},
};

/// Programs that start from now on find a read-only file with these bytes as `/usr/lib/NAME`. The calling process must
/// have a [`Cluster`](super::Cluster).
///
/// The shim leads this path to the file. A listing of the folder does not show it, so other programs run as without it.
pub fn add_library(name: &str, bytes: &[u8]) -> io::Result<()> {
    let (file, place) = (Path::new(ADDED_LIBRARIES).join(name), Path::new(LIBRARIES).join(name));
    fs::create_dir_all(ADDED_LIBRARIES)?;
    fs::write(&file, bytes)?;
    // The shim steps in only if a file is missing. So one that is installed, such as a stub, is covered.
    let place = if place.exists() { &place } else { &file };
    mount_bind(&file, place)?;
    isolate::make_read_only(place)
}
