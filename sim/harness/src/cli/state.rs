//! Restores the disks of a failed run from its `.state` file, for systems that have an `open` command.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use disks::{Disk, Image};
use serde::de::DeserializeOwned;

use crate::error::Refused;

/// Reads a `.state` file, the JSON snapshot that a failed run saved.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<T, Refused> {
    let name = path.display();
    let text = text_files::read(path).map_err(|error| Refused(format!("cannot read the state {name}: {error}")))?;
    serde_json::from_str(&text).map_err(|error| {
        Refused(format!("{name} is not the state of a failure: {error}; name a file that `run` has written"))
    })
}

/// Writes the files of a simulated disk into a directory that must not exist yet. Returns the directory's absolute
/// path.
pub fn lay_out(disk: Image, directory: &Path) -> Result<PathBuf, Refused> {
    lay_out_disk(disk, directory).map(|(directory, _)| directory)
}

/// Writes the files of a simulated disk into a directory that must not exist yet. Returns the directory's absolute
/// path, and the disk model with the inode numbers of the new files. Only its owner can enter the directory, because
/// the files may contain secrets.
pub fn lay_out_disk(disk: Image, directory: &Path) -> Result<(PathBuf, Disk), Refused> {
    let name = directory.display();
    if directory.exists() {
        return Err(Refused(format!("{name} exists already; remove it, or name another directory with --out")));
    }

    let unwritable = |error| Refused(format!("cannot write to {name}: {error}"));
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(unwritable)?;
    let disk = Disk::from(disk).into_private().lay_out(directory).map_err(unwritable)?;
    let absolute = fs::canonicalize(directory).map_err(unwritable)?;
    Ok((absolute, disk))
}
