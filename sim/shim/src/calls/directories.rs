//! Calls that create, rename and remove directory entries. The `listing` module reads directories.
//!
//! Each handler checks permissions, and lets the real kernel make the change. If the directory is on the simulated
//! disk, it then records the operation, so that the disk model can decide whether it survives a power loss.

pub mod listing;

use core::ops::Range;

pub use self::listing::getdents64;
use super::{overlays, permissions, space, users::EFFECTIVE};
use crate::{kernel::record::Kind, prelude::*};

/// Returns the byte range of the last component of `path`, without any trailing slashes.
pub fn last_component(path: &[u8]) -> Range<usize> {
    let trailing_slashes = path.iter().rev().take_while(|byte| **byte == b'/').count();
    let end = path.len() - trailing_slashes;
    let start = path[..end].iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    start..end
}

/// A directory entry on the simulated disk, which need not exist. It is identified as in the log of file operations
/// that the harness reads: by the inode of its directory and by its name.
pub struct DiskEntry {
    directory_inode: u64,
    name_buffer: [u8; NAME_MAX],
    name_length: usize,
}

impl DiskEntry {
    /// Returns the entry that `path` names, or `None` if its directory is missing or is not on the simulated disk.
    #[inline(never)]
    pub fn for_path(task: &Task, path: Path) -> Option<Self> {
        let mut path_buffer = [0; PATH_MAX];
        let mut name_buffer = [0; NAME_MAX];
        let Range { start, end } = last_component(path.text.read_c_str(&mut path_buffer).ok()?);
        name_buffer.get_mut(..end - start)?.copy_from_slice(&path_buffer[start..end]);

        let parent =
            if start == 0 { real::stat(path.directory, c".", 0) } else { path.stat_prefix(&mut path_buffer, start) };
        Some(Self { directory_inode: record::on_disk(task, parent)?.st_ino, name_buffer, name_length: end - start })
    }

    /// Returns the entry's name within its directory.
    fn name(&self) -> &[u8] {
        &self.name_buffer[..self.name_length]
    }

    /// Records for the disk model that this entry, which refers to `inode`, was added or removed. It also updates the
    /// timestamps of the file and the directory.
    ///
    /// `detail` becomes the third field of the logged operation, and `suffix` follows the name; see [`Kind`] for both.
    fn record_operation(&self, task: &mut Task, kind: Kind, inode: u64, detail: u64, suffix: &[u8]) {
        let is_new_file = matches!(kind, Kind::Create | Kind::Symlink);
        record::touch(task, inode, if is_new_file { Changed::Contents } else { Changed::Metadata });
        record::touch(task, self.directory_inode, Changed::Contents);
        record::push(task, kind, [self.directory_inode, inode, detail], &[self.name(), suffix]);
    }

    /// Records for the disk model that the caller created the file or directory `stat` at this entry.
    pub fn record_creation(&self, task: &mut Task, stat: &Stat) {
        let mode = permissions::pack_mode_and_user(stat, task.identity().users[EFFECTIVE]);
        self.record_operation(task, Kind::Create, stat.st_ino, mode, &[]);
    }
}

/// Returns the entry at `path` and the file that it refers to, if it exists on the simulated disk. A final symlink is
/// not followed.
fn find_on_disk(task: &Task, path: Path) -> Option<(DiskEntry, Stat)> {
    DiskEntry::for_path(task, path).zip(path.stat(AT_SYMLINK_NOFOLLOW).ok())
}

/// The flags that `renameat2` supports.
const RENAME_FLAGS: u32 = RENAME_NOREPLACE | RENAME_EXCHANGE;

pub fn rename(task: &mut Task, from: Ptr<u8>, to: Ptr<u8>) -> Result {
    renameat2(task, Path::cwd(from), Path::cwd(to), Flags(0))
}

pub fn renameat(task: &mut Task, from: Path, to: Path) -> Result {
    renameat2(task, from, to, Flags(0))
}

/// Renames or swaps two real directory entries, after checking permissions. On the simulated disk, it records the
/// operation, so that a power loss may undo it.
pub fn renameat2(task: &mut Task, from: Path, to: Path, Flags(flags): Flags<RENAME_FLAGS>) -> Result {
    permissions::check_entry_change(task, from)?;
    permissions::check_entry_change(task, to)?;

    // Look at both paths before the real call changes them.
    let is_exchange = flags & RENAME_EXCHANGE != 0;
    let source = find_on_disk(task, from);
    let target_entry = DiskEntry::for_path(task, to);
    let replaced = to.stat(AT_SYMLINK_NOFOLLOW);
    let differs_from_source =
        |file: &Stat| from.stat(AT_SYMLINK_NOFOLLOW).is_ok_and(|moved| moved.st_ino != file.st_ino);
    let deleted = overlays::file_losing_last_link(task, to).filter(|file| !is_exchange && differs_from_source(file));

    task.forward()?;

    overlays::forget_inode(task, deleted);
    overlays::touch_parent(task, from);
    overlays::touch_parent(task, to);
    // Renaming a file onto one of its own hard links does nothing.
    if let Some((source_entry, moved)) = source
        && let Some(target_entry) = target_entry
        && !replaced.is_ok_and(|replaced| replaced.st_ino == moved.st_ino)
    {
        record::touch(task, source_entry.directory_inode, Changed::Contents);
        record::touch(task, target_entry.directory_inode, Changed::Contents);
        let kind = if is_exchange { Kind::Exchange } else { Kind::Rename };
        let fields = [source_entry.directory_inode, target_entry.directory_inode, source_entry.name_length as u64];
        record::push(task, kind, fields, &[source_entry.name(), target_entry.name()]);
    }
    Ok(0)
}

pub fn unlink(task: &mut Task, path: Ptr<u8>) -> Result {
    unlinkat(task, Path::cwd(path))
}

// The handler forwards the original call, so the real kernel still tells `rmdir` from `unlink`.
pub use self::unlink as rmdir;

/// Removes a real file or directory, after checking permissions. On the simulated disk, it records the operation, so
/// that a power loss may undo it.
pub fn unlinkat(task: &mut Task, path: Path) -> Result {
    permissions::check_entry_change(task, path)?;
    let removed = find_on_disk(task, path);
    let deleted = overlays::file_losing_last_link(task, path);

    task.forward()?;

    overlays::forget_inode(task, deleted);
    overlays::touch_parent(task, path);
    if let Some((entry, stat)) = removed {
        entry.record_operation(task, Kind::Remove, stat.st_ino, 0, &[]);
    }
    Ok(0)
}

/// Forwards a `mkdir`, `mknod` or `symlink` call that creates `path`, and sets the new file's owner and timestamps. If
/// the file is on the simulated disk, `record_new_file` is called to record the operation.
fn forward_creation(task: &mut Task, path: Path, record_new_file: impl FnOnce(&DiskEntry, &mut Task, &Stat)) -> Result {
    permissions::check_entry_change(task, path)?;
    permissions::own_if_created(task, path, |task| task.forward())?;

    overlays::touch_parent(task, path);
    overlays::touch(task, || path.stat(AT_SYMLINK_NOFOLLOW));
    if let Some((entry, stat)) = find_on_disk(task, path) {
        record_new_file(&entry, task, &stat);
    }
    Ok(0)
}

/// Fails with `ENOSPC` if the simulated disk is full, for a call that creates something that needs a block at once,
/// such as a directory. `EEXIST` and permission errors take precedence over `ENOSPC`.
fn check_free_block(task: &mut Task, path: Path) -> Result<()> {
    if space::is_full(task)
        && matches!(path.stat(AT_SYMLINK_NOFOLLOW), Err(ENOENT))
        && let Some(entry) = DiskEntry::for_path(task, path)
    {
        permissions::check_entry_change(task, path)?;
        space::admit_new_block(task, entry.directory_inode)?;
    }
    Ok(())
}

pub fn mkdir(task: &mut Task, path: Ptr<u8>) -> Result {
    mkdirat(task, Path::cwd(path))
}

/// Creates a real directory, and records that for the disk model. Fails with `ENOSPC` if the simulated disk is full.
pub fn mkdirat(task: &mut Task, path: Path) -> Result {
    check_free_block(task, path)?;
    forward_creation(task, path, DiskEntry::record_creation)
}

pub fn mknod(task: &mut Task, path: Ptr<u8>, mode: u32) -> Result {
    mknodat(task, Path::cwd(path), mode)
}

/// Creates a real FIFO, socket file or regular file, and records that for the disk model. Device files fail with
/// `EPERM`.
pub fn mknodat(task: &mut Task, path: Path, mode: u32) -> Result {
    match mode & S_IFMT {
        S_IFCHR | S_IFBLK => return Err(EPERM),
        S_IFIFO => task.files.has_fifos = true,
        _ => {}
    }
    forward_creation(task, path, DiskEntry::record_creation)
}

pub fn symlink(task: &mut Task, target: Ptr<u8>, path: Ptr<u8>) -> Result {
    symlinkat(task, target, Path::cwd(path))
}

/// Creates a real symlink, and records it with its target for the disk model.
pub fn symlinkat(task: &mut Task, target: Ptr<u8>, path: Path) -> Result {
    /// ext4 stores a symlink target that is shorter than this in the inode, so it needs no block.
    const INLINE_TARGET_BYTES: usize = 60;

    let mut target_buffer = [0; PATH_MAX];
    let target = target.read_c_str(&mut target_buffer)?;
    if target.len() >= INLINE_TARGET_BYTES {
        check_free_block(task, path)?;
    }
    forward_creation(task, path, |entry, task, stat| {
        entry.record_operation(task, Kind::Symlink, stat.st_ino, entry.name_length as u64, target);
    })
}

pub fn link(task: &mut Task, from: Ptr<u8>, to: Ptr<u8>) -> Result {
    linkat(task, Path::cwd(from), Path::cwd(to))
}

/// Creates a real hard link, and records it for the disk model.
pub fn linkat(task: &mut Task, _from: Path, to: Path) -> Result {
    permissions::check_entry_change(task, to)?;
    task.forward()?;

    overlays::touch_parent(task, to);
    if let Some((entry, stat)) = find_on_disk(task, to) {
        entry.record_operation(task, Kind::Link, stat.st_ino, 0, &[]);
    }
    Ok(0)
}
