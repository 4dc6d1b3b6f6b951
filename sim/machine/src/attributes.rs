//! Carries the extended attributes of files over a power loss. The shim keeps them by inode, and files get new ones.

use std::{fs, io, path::Path};

use crate::{
    disk::Disk,
    kernel::user::{self, ATTRIBUTES},
};

/// Moves the attributes of a disk's files into its model, and lays out the disk in a folder.
pub fn lay_out(mut disk: Disk, folder: &Path) -> io::Result<Disk> {
    fs::create_dir_all(ATTRIBUTES)?;
    for entry in fs::read_dir(ATTRIBUTES)? {
        let entry = entry?;
        let file: u64 = entry.file_name().to_string_lossy().parse().unwrap_or(0);
        if let Some(attributes) = disk.attributes_mut(file / 2).filter(|_| file == user::file(file / 2, true)) {
            *attributes = fs::read(entry.path())?;
            fs::remove_file(entry.path())?;
        }
    }
    let disk = disk.lay_out(folder)?;
    for (inode, attributes) in disk.attributes() {
        fs::write(format!("{ATTRIBUTES}/{}", user::file(inode, true)), attributes)?;
    }
    Ok(disk)
}
