//! Cuts a mounted directory of the host off from the host's servers, for programs on the real kernel.
//!
//! A read-only mount protects files, but the kernel still connects to a socket in it, and opens a FIFO or a device. An
//! overlay shows the same files with inodes of its own, so its sockets and FIFOs lead nowhere, even those that appear
//! later. Sockets that programs create on their own disk work as usual. In a simulation, the shim does this job.

use std::{
    ffi::{CString, OsString},
    fs, io,
    os::unix::{
        ffi::OsStringExt as _,
        fs::{MetadataExt as _, chown, symlink},
    },
    path::{Path, PathBuf},
};

use rustix::mount::{MountFlags, mount, mount_bind};

use super::disk_layers;

/// The table of mounts for a process in the root of a machine, whose `/proc` is synthetic.
const IN_MACHINE: &str = "/machine/proc/self/mountinfo";

/// Seals a read-only mount and all mounts below it. Overlays accept writes, and keep them in the directory `layers`.
///
/// Returns each directory that has an overlay, with the directory in which that keeps the writes.
pub fn seal(tree: &Path, layers: &Path) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    cover(&[tree], layers, &mask, &mask_all)
}

/// Gives read-only mounts and all mounts below them overlays where it can, and masks nothing.
pub fn make_writable(trees: &[&Path], layers: &Path) -> io::Result<()> {
    cover(trees, layers, &|_, _| Ok(()), &|_| Ok(())).map(drop)
}

/// Mounts the overlays. `mask` gets each file that none covers, and `mask_all` each directory that refuses one.
fn cover(
    trees: &[&Path],
    layers: &Path,
    mask: &dyn Fn(&Path, fs::FileType) -> io::Result<()>,
    mask_all: &dyn Fn(&Path) -> io::Result<()>,
) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let mut mounts = mount_points(&fs::read(IN_MACHINE).or_else(|_| fs::read("/proc/self/mountinfo"))?);
    mounts.retain(|mount| trees.iter().any(|tree| mount.starts_with(tree)));
    let mut overlays = Vec::new();
    let mut pending = Vec::from_iter(trees.iter().rev().map(|tree| tree.to_path_buf()));
    while let Some(path) = pending.pop() {
        // Programs cannot reach a file that this process cannot.
        let Ok(file) = path.symlink_metadata() else { continue };
        if !file.is_dir() {
            mask(&path, file.file_type())?;
        } else if mounts.iter().any(|mount| *mount != path && mount.starts_with(&path)) {
            // An overlay cannot show the mounts below its directory.
            pending.extend(entries(&path).map(|entry| entry.path()));
        } else if let Ok(upper) = overlay(&path, &path, layers, MountFlags::NODEV) {
            // The top of an overlay has the mode and the owner of its upper directory. Only root can set the owner.
            fs::set_permissions(&path, file.permissions())?;
            let _ = chown(&path, Some(file.uid()), Some(file.gid()));
            overlays.push((path, upper));
        } else {
            mask_all(&path)?;
        }
    }
    Ok(overlays)
}

/// Masks each socket, FIFO and device in a directory. That needs no overlay, but misses those that appear later.
pub fn mask_all(directory: &Path) -> io::Result<()> {
    entries(directory).try_for_each(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => mask_all(&entry.path()),
        Ok(kind) => mask(&entry.path(), kind),
        Err(_) => Ok(()),
    })
}

fn mask(path: &Path, kind: fs::FileType) -> io::Result<()> {
    if kind.is_file() || kind.is_symlink() {
        return Ok(());
    }
    match mount_bind("/dev/null", path) {
        // Its server has just removed it, or it lies in a directory that nobody here may enter.
        Ok(()) | Err(rustix::io::Errno::NOENT | rustix::io::Errno::ACCESS) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

/// Shows the directory `from` at `to`. Returns the new directory below `layers` that receives all writes.
pub fn overlay(from: &Path, to: &Path, layers: &Path, flags: MountFlags) -> io::Result<PathBuf> {
    let own = new_directory(layers)?;
    let disk = layers.join(disk_layers::MOUNT_POINT);
    if !disk.exists() {
        return mount_overlay(from, to, &own, flags, false);
    }
    let own = disk.join(own.file_name().unwrap_or_default());
    fs::create_dir(&own)?;
    mount_overlay(from, to, &own, flags, true)
}

/// Mounts an overlay with its layers in the directory `own`. Returns the upper layer.
pub(super) fn mount_overlay(
    from: &Path,
    to: &Path,
    own: &Path,
    flags: MountFlags,
    is_on_disk: bool,
) -> io::Result<PathBuf> {
    let [lower, upper, work] = ["lower", "upper", "work"].map(|name| own.join(name));
    [&upper, &work].into_iter().try_for_each(fs::create_dir)?;
    // The options have no way to quote a comma or a colon in a name.
    symlink(from, &lower)?;
    let mut options =
        format!("userxattr,lowerdir={},upperdir={},workdir={}", lower.display(), upper.display(), work.display());
    if is_on_disk {
        // All writes are discarded, so neither `fsync` nor the unmount has to wait for the disk.
        options += ",volatile";
    }
    mount("overlay", to, "overlay", flags, &*CString::new(options)?)?;
    Ok(upper)
}

/// Makes an empty directory below `layers`, which must be in a tmpfs.
pub fn new_directory(layers: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(layers)?;
    // A directory has two links, and one more for each directory in it. That is cheaper than to list it.
    let own = layers.join((layers.metadata()?.nlink() - 2).to_string());
    fs::create_dir(&own).map(|()| own)
}

/// Reads the fifth column of `mountinfo`, in which a backslash and three octal digits stand for a byte.
fn mount_points(table: &[u8]) -> Vec<PathBuf> {
    let unescape = |column: &[u8]| {
        let mut parts = column.split(|byte| *byte == b'\\');
        let mut bytes = parts.next().unwrap_or_default().to_vec();
        for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
            bytes.push(digits.iter().fold(0, |byte, digit| byte << 3 | digit & 7));
            bytes.extend(rest);
        }
        PathBuf::from(OsString::from_vec(bytes))
    };
    let lines = table.split(|byte| *byte == b'\n');
    lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4)).map(unescape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_may_contain_spaces_and_backslashes() {
        let table = b"1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:2 /sub /my\\040disk/a\\134b ro - ext4 /dev/b rw\n";
        assert_eq!(mount_points(table), [Path::new("/"), Path::new("/my disk/a\\b")]);
    }
}
