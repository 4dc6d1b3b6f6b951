//! Preserves the extended attributes of files across a power loss.
//!
//! The shim stores each file's attributes in a side file that is named after its inode. A power loss can give
//! files new inodes, so the side files must be renamed to match.

use std::{fs, io, path::Path};

use disks::Salvaged;

use crate::{
    disk::Disk,
    kernel::user::{self, ATTRIBUTES},
};

/// Writes the files of the disk model `disk` to the real `directory`, as [`Disk::lay_out`] does, and moves their
/// extended attributes from the old inodes to the new ones. Returns the disk with the new inodes.
pub fn lay_out(mut disk: Disk, directory: &Path, salvaged: &Salvaged) -> io::Result<Disk> {
    fs::create_dir_all(ATTRIBUTES)?;
    for entry in fs::read_dir(ATTRIBUTES)? {
        let entry = entry?;
        // The name comes from `user::file`: the inode, followed by a bit that is set for files on a simulated disk.
        let file_id: u64 = entry.file_name().to_string_lossy().parse().unwrap_or(0);
        let inode = file_id / 2;
        let is_on_disk = file_id == user::file(inode, true);
        if is_on_disk && let Some(attributes) = disk.attributes_mut(inode) {
            *attributes = fs::read(entry.path())?;
            fs::remove_file(entry.path())?;
        }
    }

    let disk = disk.lay_out_with(directory, salvaged)?;
    for (inode, attributes) in disk.attributes() {
        fs::write(format!("{ATTRIBUTES}/{}", user::file(inode, true)), attributes)?;
    }
    Ok(disk)
}
