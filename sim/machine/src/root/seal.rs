//! Keeps programs on the real kernel from reaching the host's servers through a mounted host directory.
//!
//! A read-only mount protects files, but the kernel still lets programs connect to a socket in it, or open a FIFO or a
//! device. To *seal* a directory, this module covers it with an overlay. An overlay shows the same files with its own
//! inodes, so its sockets and FIFOs lead nowhere, even those that appear later. Where an overlay is not possible, it
//! *masks* each special file by mounting `/dev/null` over it.
//!
//! Sockets that programs create on their own disk work as usual. In a simulation, the shim provides this protection.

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

/// The path of this process's mount table after it has switched to a machine's root, where `/proc` is synthetic.
const MOUNTINFO_IN_MACHINE_ROOT: &str = "/machine/proc/self/mountinfo";

/// A mounted overlay that catches the writes to a host directory.
pub struct Overlay {
    /// The directory that the overlay covers.
    pub mount_point: PathBuf,
    /// The directory in which the overlay stores the files that were written.
    pub upper_layer: PathBuf,
}

/// The treatment of the sockets, FIFOs and devices in a tree that no overlay can cover.
#[derive(Clone, Copy, PartialEq, Eq)]
enum UncoveredFiles {
    /// Mount `/dev/null` over each of them.
    Mask,
    /// Leave them reachable.
    Keep,
}

/// Makes the sockets, FIFOs and devices unreachable in the read-only mount `tree`, and in all mounts below it.
///
/// Returns the overlays that it mounted for this. They accept writes, and store them below `layers_dir`.
pub fn seal(tree: &Path, layers_dir: &Path) -> io::Result<Vec<Overlay>> {
    cover_with_overlays(&[tree], layers_dir, UncoveredFiles::Mask)
}

/// Covers the read-only mounts `trees`, and all mounts below them, with overlays wherever that is possible. Programs
/// can then write there without changing the host's files. Unlike [`seal`], it leaves sockets, FIFOs and devices
/// reachable where no overlay is possible.
pub fn make_writable(trees: &[&Path], layers_dir: &Path) -> io::Result<()> {
    cover_with_overlays(trees, layers_dir, UncoveredFiles::Keep)?;
    Ok(())
}

/// Mounts an overlay on each of the topmost directories in `trees` that contain no other mount, and returns those
/// overlays.
///
/// That leaves two kinds of files uncovered: those that lie directly in a directory above a mount, and those in a
/// directory for which the kernel refuses an overlay. `uncovered` says what to do with them.
fn cover_with_overlays(trees: &[&Path], layers_dir: &Path, uncovered: UncoveredFiles) -> io::Result<Vec<Overlay>> {
    let mountinfo = fs::read(MOUNTINFO_IN_MACHINE_ROOT).or_else(|_| fs::read("/proc/self/mountinfo"))?;
    let mut mounts = parse_mount_points(&mountinfo);
    mounts.retain(|mount| trees.iter().any(|tree| mount.starts_with(tree)));

    let mut overlays = Vec::new();
    let mut pending: Vec<PathBuf> = trees.iter().rev().map(|tree| tree.to_path_buf()).collect();
    while let Some(path) = pending.pop() {
        // If this process cannot reach a file, neither can the programs.
        let Ok(metadata) = path.symlink_metadata() else { continue };
        if !metadata.is_dir() {
            if uncovered == UncoveredFiles::Mask {
                mask_if_special(&path, metadata.file_type())?;
            }
        } else if mounts.iter().any(|mount| *mount != path && mount.starts_with(&path)) {
            // An overlay would hide the mounts below this directory, so each entry is handled separately.
            pending.extend(readable_entries(&path).map(|entry| entry.path()));
        } else if let Ok(upper_layer) = overlay(&path, &path, layers_dir, MountFlags::NODEV) {
            // An overlay's top directory takes its mode and owner from the upper layer. Only root can restore the
            // owner.
            fs::set_permissions(&path, metadata.permissions())?;
            let _ = chown(&path, Some(metadata.uid()), Some(metadata.gid()));
            overlays.push(Overlay { mount_point: path, upper_layer });
        } else if uncovered == UncoveredFiles::Mask {
            mask_special_files(&path)?;
        }
    }
    Ok(overlays)
}

/// Mounts `/dev/null` over every socket, FIFO and device below `directory`. This needs no overlay, but it misses
/// special files that are created later.
pub fn mask_special_files(directory: &Path) -> io::Result<()> {
    for entry in readable_entries(directory) {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => mask_special_files(&entry.path())?,
            Ok(kind) => mask_if_special(&entry.path(), kind)?,
            Err(_) => {}
        }
    }
    Ok(())
}

/// Mounts `/dev/null` over `path` if it is a socket, a FIFO or a device. It must not be a directory.
fn mask_if_special(path: &Path, kind: fs::FileType) -> io::Result<()> {
    if kind.is_file() || kind.is_symlink() {
        return Ok(());
    }
    match mount_bind("/dev/null", path) {
        Ok(()) => Ok(()),
        // Its server has just removed it, or it lies in a directory that programs cannot enter either.
        Err(rustix::io::Errno::NOENT | rustix::io::Errno::ACCESS) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Lists a directory, and ignores any errors.
fn readable_entries(directory: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

/// Mounts a writable overlay of the directory `source` at `target`. Returns its upper layer: a new directory below
/// `layers_dir`, which receives all writes. That directory is on a real disk if [`disk_layers`] attached one to
/// `layers_dir`.
pub fn overlay(source: &Path, target: &Path, layers_dir: &Path, flags: MountFlags) -> io::Result<PathBuf> {
    let in_memory = create_numbered_directory(layers_dir)?;
    let disk_dir = layers_dir.join(disk_layers::MOUNT_POINT);
    if !disk_dir.exists() {
        return mount_overlay(source, target, &in_memory, flags, false);
    }
    // The directory in memory then only serves to reserve a unique name.
    let on_disk = disk_dir.join(in_memory.file_name().unwrap_or_default());
    fs::create_dir(&on_disk)?;
    mount_overlay(source, target, &on_disk, flags, true)
}

/// Mounts an overlay of `source` at `target`, and creates its layers in the existing directory `overlay_dir`. Returns
/// the upper layer, which receives the writes. `is_on_disk` says that `overlay_dir` is on a real disk, in which case
/// syncs are skipped.
pub(super) fn mount_overlay(
    source: &Path,
    target: &Path,
    overlay_dir: &Path,
    flags: MountFlags,
    is_on_disk: bool,
) -> io::Result<PathBuf> {
    let [lower, upper, work] = ["lower", "upper", "work"].map(|name| overlay_dir.join(name));
    fs::create_dir(&upper)?;
    fs::create_dir(&work)?;
    // The mount options cannot quote a comma or a colon in the source's path, so they name a symlink to it.
    symlink(source, &lower)?;

    let mut options =
        format!("userxattr,lowerdir={},upperdir={},workdir={}", lower.display(), upper.display(), work.display());
    if is_on_disk {
        // All writes are discarded, so neither `fsync` nor the unmount has to wait for the disk.
        options += ",volatile";
    }
    mount("overlay", target, "overlay", flags, &*CString::new(options)?)?;
    Ok(upper)
}

/// Creates an empty directory in `layers_dir`, and returns its path. Its name is the number of directories that are
/// already there, which makes it unique. `layers_dir` must be in a tmpfs.
pub fn create_numbered_directory(layers_dir: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(layers_dir)?;
    // A directory has two links, plus one for each subdirectory. Reading that count is cheaper than listing it.
    let subdirectory_count = layers_dir.metadata()?.nlink() - 2;
    let directory = layers_dir.join(subdirectory_count.to_string());
    fs::create_dir(&directory)?;
    Ok(directory)
}

/// Returns the mount points in the contents of `/proc/PID/mountinfo`, which are in its fifth column.
fn parse_mount_points(mountinfo: &[u8]) -> Vec<PathBuf> {
    let lines = mountinfo.split(|byte| *byte == b'\n');
    lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4)).map(unescape_path).collect()
}

/// Decodes a path from `mountinfo`, in which a backslash and three octal digits stand for one byte.
fn unescape_path(escaped: &[u8]) -> PathBuf {
    let mut parts = escaped.split(|byte| *byte == b'\\');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        bytes.push(digits.iter().fold(0, |byte, digit| byte << 3 | digit & 7));
        bytes.extend(rest);
    }
    PathBuf::from(OsString::from_vec(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_may_contain_spaces_and_backslashes() {
        let table = b"1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:2 /sub /my\\040disk/a\\134b ro - ext4 /dev/b rw\n";
        assert_eq!(parse_mount_points(table), [Path::new("/"), Path::new("/my disk/a\\b")]);
    }
}
