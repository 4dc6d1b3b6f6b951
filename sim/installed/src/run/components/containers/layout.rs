//! Decides which files of a container image go on a machine's simulated disk, where programs can change and lose them.
//!
//! Every run and every power loss recreates these files, so there must be few of them. A directory is *writable* if
//! programs are likely to write in it. Such a directory is on the disk, with a copy of each small file or subdirectory.
//! Everything else is mounted read-only from the unpacked image. A volume is copied as a whole, so declaring one is the
//! remedy if a program needs to write elsewhere.
//!
//! Paths in an image begin with `/`, and its root directory is the empty string.

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use images::{Entry, Image, Kind};
use machine::cluster::{Content, Files, Mount, Root};

use super::error::RootError;

/// The largest file or directory tree of an image that is copied to the disk instead of being mounted read-only.
const SMALL_MAX: TreeSize = TreeSize { entries: 100, bytes: 1 << 20 };

/// The size of an empty file or an empty directory. These are always copied, and never mounted.
const EMPTY: TreeSize = TreeSize { entries: 1, bytes: 0 };

/// The limit on the total size of the image files that are copied to the disk from each top-level directory.
const COPIED_PER_TOP_DIR_MAX: TreeSize = TreeSize { entries: 1500, bytes: 16 << 20 };

/// The largest volume, or writable bind mount of a host directory, that is copied to a disk.
const VOLUME_MAX: TreeSize = TreeSize { entries: 10_000, bytes: 256 << 20 };

/// The largest read-only bind mount that is copied to the disk. The limit is low because the copy only serves to give
/// the files the owner that programs expect.
const READ_ONLY_BIND_MAX: TreeSize = TreeSize { entries: 500, bytes: 2 << 20 };

/// The top-level directories that hold executables and libraries. These directories and their children are normally
/// mounted read-only from the image. One of them goes on the writable disk only if its owner or mode suggests writes,
/// or if it is a home or working directory.
const PROGRAM_DIRS: [&str; 8] = ["bin", "lib", "lib32", "lib64", "libx32", "nix", "sbin", "usr"];

/// An image's directories that are at most this deep, such as `/var/log`, are made writable regardless of their owner.
const SHALLOW_DEPTH_MAX: usize = 2;

/// The maximum number of an image's directories that are put on the writable disk because a user other than root can
/// write to them.
const USER_DIRS_MAX: usize = 32;

/// A home directory or user-writable directory of an image stays read-only if it has more children than this, because
/// each large child would need a mount.
const USER_DIR_CHILDREN_MAX: usize = 500;

/// A large directory of an image, inside another user-writable one, stays read-only if it has more children than this.
const NESTED_USER_DIR_CHILDREN_MAX: usize = 32;

/// The user and group IDs of root.
pub const ROOT_OWNER: [u32; 2] = [0; 2];

/// The size of a file or a directory tree.
#[derive(Clone, Copy, Default)]
struct TreeSize {
    /// The number of files, links and directories, including the top one.
    entries: usize,
    /// The total length of the regular files.
    bytes: u64,
}

impl TreeSize {
    fn plus(self, other: Self) -> Self {
        Self { entries: self.entries + other.entries, bytes: self.bytes + other.bytes }
    }

    /// Whether neither the entries nor the bytes exceed those of `limit`.
    fn fits(self, limit: Self) -> bool {
        self.entries <= limit.entries && self.bytes <= limit.bytes
    }
}

/// Lays out an image below `root.top` on a disk: copies some of its files into `files`, and adds read-only mounts for
/// the rest to `root`.
///
/// The `reserved` paths are skipped, because the caller puts other things there. `homes` are directories in which
/// programs are known to write.
pub fn add_image(
    image: &Image,
    reserved: &BTreeSet<String>,
    homes: &[&str],
    files: &mut Files,
    root: &mut Root,
) -> io::Result<()> {
    let writable = writable_dirs(image, homes);
    let needed_paths = reserved.iter().map(String::as_str).chain(writable.iter().copied());
    let ancestors = needed_paths.flat_map(ancestor_dirs).collect();
    let mut layout =
        Layout { image, reserved, writable: &writable, ancestors, files, root, copied: TreeSize::default() };
    layout.add_dir("")
}

/// Returns the directories that contain `path`, starting with the root, which is the empty string.
fn ancestor_dirs(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}

/// A directory that a user other than root can write to, and that may therefore be put on the disk. Only the first
/// [`USER_DIRS_MAX`] in sort order are chosen, so the order of the fields sets the priority.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UserDir<'a> {
    /// Whether its parent is user-writable too.
    is_nested: bool,
    /// Whether root owns it, so that only its mode makes it user-writable.
    is_owned_by_root: bool,
    depth: usize,
    path: &'a str,
}

/// Guesses the directories of an image in which programs will write, and which must therefore be on the disk.
///
/// They are `/`, `/etc`, the `homes`, the shallow directories, and the outermost ones that a user other than root can
/// write to. A user's large directories further inside also qualify if they have few children, because each large child
/// needs a mount.
fn writable_dirs<'a>(image: &'a Image, homes: &[&'a str]) -> BTreeSet<&'a str> {
    let is_user_writable = |entry: &Entry| entry.owner[0] != 0 || entry.mode & 0o022 != 0;
    let has_children_at_most = |path: &str, limit: usize| children(image, path).nth(limit).is_none();

    let mut writable = BTreeSet::from(["", "/etc"]);
    let mut user_dirs = Vec::new();
    for (path, entry) in image.tree.below("").filter(|(_, entry)| entry.kind == Kind::Folder) {
        let depth = path.matches('/').count();
        if depth <= SHALLOW_DEPTH_MAX
            && !PROGRAM_DIRS.contains(&path.split('/').nth(1).unwrap_or_default())
            && has_children_at_most(path, SMALL_MAX.entries)
        {
            writable.insert(path);
        }

        let parent = &path[..path.rfind('/').unwrap_or(0)];
        let is_owned_by_root = entry.owner[0] == 0;
        let is_in_user_dir = || !parent.is_empty() && image.tree.get(parent).is_some_and(is_user_writable);
        if is_user_writable(entry) && !is_in_user_dir() {
            user_dirs.push(UserDir { is_nested: false, is_owned_by_root, depth, path });
        } else if !is_owned_by_root
            && has_children_at_most(path, NESTED_USER_DIR_CHILDREN_MAX)
            && size_within(image, path, SMALL_MAX).is_none()
        {
            user_dirs.push(UserDir { is_nested: true, is_owned_by_root, depth, path });
        }
    }

    user_dirs.sort_unstable();
    let chosen = user_dirs.into_iter().take(USER_DIRS_MAX).map(|dir| dir.path).chain(homes.iter().copied());
    writable.extend(chosen.filter(|path| has_children_at_most(path, USER_DIR_CHILDREN_MAX)));
    writable
}

/// Returns the entries directly inside the directory `dir` of an image, with their full paths.
fn children<'a>(image: &'a Image, dir: &str) -> impl Iterator<Item = (&'a str, &'a Entry)> + use<'a> {
    let prefix_length = dir.len() + 1;
    image.tree.below(dir).filter(move |(path, _)| !path[prefix_length..].contains('/'))
}

/// The state of a walk through an image that either copies each entry to a disk, or mounts it read-only.
struct Layout<'a> {
    image: &'a Image,
    /// The paths that are skipped, because something else is mounted or created there.
    reserved: &'a BTreeSet<String>,
    /// The directories in which programs are likely to write. Their small children are copied.
    writable: &'a BTreeSet<&'a str>,
    /// The directories that contain a reserved path or a writable directory. They must be on the disk too.
    ancestors: BTreeSet<&'a str>,
    files: &'a mut Files,
    root: &'a mut Root,
    /// The total size that has been copied from the current top-level directory.
    copied: TreeSize,
}

impl Layout<'_> {
    /// Creates the image's directory `dir` on the disk, and then descends into, copies or mounts each of its children.
    fn add_dir(&mut self, dir: &str) -> io::Result<()> {
        let image = self.image;
        let is_root = dir.is_empty();
        copy_entry(image, dir, self.files, &format!("{}{dir}", self.root.top))?;

        for (path, entry) in children(image, dir).filter(|(path, _)| !self.reserved.contains(*path)) {
            if is_root {
                self.copied = TreeSize::default();
            }
            let disk_path = format!("{}{path}", self.root.top);
            let is_dir = entry.kind == Kind::Folder;
            let is_program_dir = is_root && PROGRAM_DIRS.contains(&&path[1..]);
            let may_copy = !is_program_dir && self.writable.contains(dir);

            if is_dir && (self.writable.contains(path) || self.ancestors.contains(path)) {
                self.add_dir(path)?;
            } else if may_copy
                && let Some(size) = size_within(image, path, SMALL_MAX)
                && self.copied.plus(size).fits(COPIED_PER_TOP_DIR_MAX)
            {
                self.copied = self.copied.plus(size);
                copy_tree(image, path, self.files, &disk_path)?;
            } else if matches!(entry.kind, Kind::Link(_)) || size_within(image, path, EMPTY).is_some() {
                copy_entry(image, path, self.files, &disk_path)?;
            } else {
                add_empty(self.files, &disk_path, is_dir);
                self.root.mounts.insert(path.to_owned(), Mount::Real(image.folder.join(&path[1..]), true));
            }
        }
        Ok(())
    }
}

/// Returns the size of the file or the directory tree at `path` in an image, or `None` as soon as it exceeds `limit`.
fn size_within(image: &Image, path: &str, limit: TreeSize) -> Option<TreeSize> {
    let descendants = image.tree.below(path).map(|(_, entry)| entry);
    let mut size = TreeSize::default();
    for entry in image.tree.get(path).into_iter().chain(descendants) {
        size.entries += 1;
        if let Kind::File { bytes, .. } = entry.kind {
            size.bytes += bytes;
        }
        if !size.fits(limit) {
            return None;
        }
    }
    Some(size)
}

/// Adds an empty directory or an empty file that root owns, typically as a mount point. An existing path is kept.
pub fn add_empty(files: &mut Files, path: &str, is_dir: bool) {
    files.add(path, if is_dir { Content::Folder } else { Content::File(&[]) }, 0o755, ROOT_OWNER, 0);
}

/// Creates a volume at `disk_path`. As in Docker, it starts with a copy of the image's files at its mount point `path`.
pub fn add_volume(image: &Image, path: &str, files: &mut Files, disk_path: &str) -> Result<(), RootError> {
    if size_within(image, path, VOLUME_MAX).is_none() {
        let limit = format!("{} files or {} MiB", VOLUME_MAX.entries, VOLUME_MAX.bytes >> 20);
        return Err(RootError::VolumeTooLarge { path: path.to_owned(), limit });
    }
    Ok(copy_tree(image, path, files, disk_path)?)
}

/// Copies the entry at `path` in an image, and everything below it, to `disk_path`.
fn copy_tree(image: &Image, path: &str, files: &mut Files, disk_path: &str) -> io::Result<()> {
    copy_entry(image, path, files, disk_path)?;
    for (descendant, _) in image.tree.below(path) {
        copy_entry(image, descendant, files, &format!("{disk_path}{}", &descendant[path.len()..]))?;
    }
    Ok(())
}

/// Copies the entry at `path` in an image to `disk_path`, with its metadata but without its children. If the image has
/// no such entry, this creates an empty directory.
fn copy_entry(image: &Image, path: &str, files: &mut Files, disk_path: &str) -> io::Result<()> {
    let Some(entry) = image.tree.get(path) else {
        add_empty(files, disk_path, true);
        return Ok(());
    };
    let content = match &entry.kind {
        Kind::File { .. } => Content::File(&fs::read(image.folder.join(&path[1..]))?),
        Kind::Link(target) => Content::Link(target),
        _ => Content::Folder,
    };
    files.add(disk_path, content, entry.mode, entry.owner, u64::from(entry.modified_s) * 1_000_000_000);
    Ok(())
}

/// Returns the host path `top` of a bind mount and all paths below it, sorted. Returns `None` if they are too many or
/// too large to copy to a disk. The limit is lower for a read-only mount.
pub fn list_host_files(top: &Path, is_read_only: bool) -> io::Result<Option<Vec<PathBuf>>> {
    let limit = if is_read_only { READ_ONLY_BIND_MAX } else { VOLUME_MAX };
    let mut paths = vec![top.to_owned()];
    let mut bytes = 0;
    // The list is also the queue of a breadth-first walk.
    let mut visited = 0;
    while let Some(path) = paths.get(visited) {
        let metadata = fs::symlink_metadata(path)?;
        if metadata.is_dir() {
            for child in fs::read_dir(path)?.take(limit.entries) {
                paths.push(child?.path());
            }
        } else if metadata.is_file() {
            bytes += metadata.len();
        }
        visited += 1;
        if paths.len() > limit.entries || bytes > limit.bytes {
            return Ok(None);
        }
    }
    paths.sort();
    Ok(Some(paths))
}

/// Copies the host files of a bind mount, as returned by [`list_host_files`], to `disk_path`.
///
/// Owners, timestamps and group write permissions differ between checkouts, and must not affect a run. So the copies
/// belong to `owner`, have the timestamp 0, and are group-writable only if they are also world-writable.
pub fn copy_host_files(paths: &[PathBuf], owner: [u32; 2], files: &mut Files, disk_path: &str) -> io::Result<()> {
    for path in paths {
        let metadata = fs::symlink_metadata(path)?;
        let link_target;
        let content = if metadata.is_dir() {
            Content::Folder
        } else if metadata.is_file() {
            Content::File(&fs::read(path)?)
        } else if metadata.is_symlink() {
            link_target = fs::read_link(path)?.to_string_lossy().into_owned();
            Content::Link(&link_target)
        } else {
            continue;
        };

        let host_mode = metadata.permissions().mode();
        let is_world_writable = host_mode & 0o002 != 0;
        let mode = if is_world_writable { host_mode & 0o777 } else { host_mode & 0o755 };

        let relative = path.strip_prefix(&paths[0]).unwrap_or(path);
        let suffix: String = relative.iter().map(|part| format!("/{}", part.to_string_lossy())).collect();
        files.add(&format!("{disk_path}{suffix}"), content, mode, owner, 0);
    }
    Ok(())
}
