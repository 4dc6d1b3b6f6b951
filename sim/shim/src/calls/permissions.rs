//! File ownership, and permission checks for users other than root.
//!
//! To the real kernel, every simulated process is root. So the model stores the owner of each file, and the handlers
//! call the `check_*` functions here before they make a real call. This module also contains the handlers that do
//! little else than check a permission or assign an owner.

use super::{
    directories::last_component,
    overlays, proc, report_missing,
    stat::is_nameless,
    users::{EFFECTIVE, UNCHANGED},
};
use crate::{
    kernel::{
        record::Kind,
        user::{self, Owner},
    },
    prelude::*,
};

/// Returns the key under which a file's owner and extended attributes are stored. Only files on the simulated disk and
/// on the machine's own root file system have a key, so the result is `None` for the host's files.
pub fn file_key(task: &Task, stat: &Stat) -> Option<u64> {
    let is_on_disk = record::is_on_disk(task, stat);
    (is_on_disk || stat.st_dev == task.kernel.settings.system).then(|| user::file(stat.st_ino, is_on_disk))
}

/// Returns the simulated user and group that own a file, given its real `stat`.
pub fn file_owner(task: &Task, stat: &Stat) -> Owner {
    if stat.st_dev == task.outside.proc {
        // The real procfs shows a process's descriptors only to their owner. Treating the caller as the owner lets
        // every user see them.
        let identity = &task.users.identities[task.kernel.schedule.process() as usize];
        return [identity.users[EFFECTIVE], identity.groups[EFFECTIVE]];
    }
    match file_key(task, stat) {
        Some(key) => task.users.owner(key),
        None if is_nameless(stat) => task.nameless.owner(stat.st_ino, stat.st_mode & S_IFMT),
        None => overlays::host_file_owner(task, stat),
    }
}

/// Stores the simulated owner of a file, pipe or socket in the model, without a permission check. The host's files are
/// left unchanged.
fn store_owner(task: &mut Task, stat: &Stat, owner: Owner) {
    if let Some(key) = file_key(task, stat) {
        if !task.users.give(key, owner) {
            turn::table_full(task, Table::Files);
        }
    } else if is_nameless(stat) {
        task.nameless.set_owner(stat.st_ino, stat.st_mode & S_IFMT, owner);
    }
}

/// Makes the caller's effective user and group the owner of a new file. Root needs no entry, because it is the default.
pub fn take_ownership(task: &mut Task, stat: &Stat) {
    let identity = *task.identity();
    if !identity.is_root() {
        store_owner(task, stat, [identity.users[EFFECTIVE], identity.groups[EFFECTIVE]]);
    }
}

/// Makes the caller the owner of the new pipe, socket or memfd behind `fd`.
pub fn take_ownership_of_fd(task: &mut Task, fd: Fd) {
    if is_unprivileged(task)
        && let Ok(stat) = real::fstat(fd)
    {
        take_ownership(task, &stat);
    }
}

/// Runs `operation`, which may create a file at `path`. If it does, the caller becomes the file's owner.
pub fn own_if_created<T>(task: &mut Task, path: Path, operation: impl FnOnce(&mut Task) -> Result<T>) -> Result<T> {
    let needs_owner = is_unprivileged(task) && path.stat(AT_SYMLINK_NOFOLLOW).is_err();
    let result = operation(task)?;
    if needs_owner && let Ok(stat) = path.stat(AT_SYMLINK_NOFOLLOW) {
        take_ownership(task, &stat);
    }
    Ok(result)
}

/// Forwards `pipe` or `pipe2`, and makes the caller's simulated user the owner of the new pipe.
pub fn pipe(task: &mut Task, fds: Ptr<[u32; 2]>) -> Result<()> {
    forward_pair_creation(task, fds)
}

// The handler forwards the original call, so the real kernel still sees the flags of `pipe2`.
pub use self::pipe as pipe2;

/// Forwards a `pipe` or `socketpair` call that writes two new descriptors to `fds`, and makes the caller their owner.
pub fn forward_pair_creation(task: &mut Task, fds: Ptr<[u32; 2]>) -> Result<()> {
    task.forward()?;
    for fd in fds.load()? {
        take_ownership_of_fd(task, real::to_fd(fd as usize));
    }
    Ok(())
}

/// Forwards `memfd_create`, and makes the caller the owner of the new file.
pub fn memfd_create(task: &mut Task) -> Result {
    let fd = task.forward()?;
    take_ownership_of_fd(task, real::to_fd(fd));
    Ok(fd)
}

/// Packs a file's mode and its owning user into one word for the disk model: the mode in bits 0 to 15, and the user in
/// bits 16 to 31.
pub fn pack_mode_and_user(stat: &Stat, user: u32) -> u64 {
    (stat.st_mode & 0xffff | user << 16).into()
}

/// Records the current mode and owning user of a file on the simulated disk for the disk model.
pub fn record_mode_and_owner(task: &mut Task, stat: &Stat) {
    let [user, _] = file_owner(task, stat);
    record::push(task, Kind::Mode, [stat.st_ino, pack_mode_and_user(stat, user), 0], &[]);
}

pub fn chown(task: &mut Task, path: Ptr<u8>, user: u32, group: u32) -> Result<()> {
    fchownat(task, Path::cwd(path), user, group, Flags(0))
}

pub fn lchown(task: &mut Task, path: Ptr<u8>, user: u32, group: u32) -> Result<()> {
    fchownat(task, Path::cwd(path), user, group, Flags(AT_SYMLINK_NOFOLLOW))
}

pub fn fchown(task: &mut Task, fd: Fd, user: u32, group: u32) -> Result<()> {
    let stat = real::fstat(fd)?;
    change_owner(task, &stat, [user, group])?;
    clear_set_id_bits(task, &stat, fd, c"", AT_EMPTY_PATH)
}

/// The flags that `fchownat` accepts.
const FCHOWNAT_FLAGS: u32 = AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH;

pub fn fchownat(task: &mut Task, path: Path, user: u32, group: u32, Flags(flags): Flags<FCHOWNAT_FLAGS>) -> Result<()> {
    let stat = path.stat(flags)?;
    change_owner(task, &stat, [user, group])?;
    clear_set_id_bits(task, &stat, path.directory, path.text, flags)
}

/// Lets the real kernel clear the set-user-ID and set-group-ID bits that any `chown` of this file clears.
fn clear_set_id_bits(
    task: &mut Task,
    stat: &Stat,
    directory: Fd,
    path: impl Pathname + Copy,
    flags: u32,
) -> Result<()> {
    if stat.st_mode & (S_ISUID | S_ISGID) == 0 {
        return Ok(());
    }
    real::fchownat(directory, path, UNCHANGED, UNCHANGED, flags)?;
    let after = real::stat(directory, path, flags)?;
    if after.st_mode != stat.st_mode && record::is_on_disk(task, stat) {
        record_mode_and_owner(task, &after);
    }
    Ok(())
}

/// Implements the `chown` family in the model, without a real call. Either id in `requested` may be [`UNCHANGED`].
fn change_owner(task: &mut Task, stat: &Stat, requested: Owner) -> Result<()> {
    let old @ [old_user, old_group] = file_owner(task, stat);
    let user = if requested[0] == UNCHANGED { old_user } else { requested[0] };
    let group = if requested[1] == UNCHANGED { old_group } else { requested[1] };
    let new = [user, group];

    // The owner of a host file is fixed. In an overlay, a call that changes nothing still succeeds.
    if file_key(task, stat).is_none() && !is_nameless(stat) {
        return if new == old && overlays::is_overlay_file(task, stat) { Ok(()) } else { Err(EROFS) };
    }

    // Without root, only the owner may call this, and only to switch to one of their own groups.
    let caller = task.identity();
    let is_owner_keeping_file = caller.users[EFFECTIVE] == old_user && user == old_user;
    let is_allowed = caller.is_root() || (is_owner_keeping_file && (group == old_group || caller.is_in(group)));
    if !is_allowed {
        return Err(EPERM);
    }

    if record::is_on_disk(task, stat) {
        record::touch(task, stat.st_ino, Changed::Metadata);
    }
    if new != old {
        store_owner(task, stat, new);
        if record::is_on_disk(task, stat) {
            record_mode_and_owner(task, stat);
        }
    }
    Ok(())
}

pub fn access(task: &mut Task, path: Ptr<u8>, mode: u32) -> Result {
    faccessat(task, Path::cwd(path), mode)
}

/// Checks `mode` against the simulated user's permissions, and then forwards the call for the real kernel's own checks.
pub fn faccessat(task: &mut Task, path: Path, mode: u32) -> Result {
    check_path_access(task, path, mode & (R_OK | W_OK | X_OK))?;
    task.forward()
}

// The permission check is the same, and the real kernel handles the flags of `faccessat2`.
pub use self::faccessat as faccessat2;

/// Forwards `chdir`, if the simulated user may search the directory.
pub fn chdir(task: &mut Task, path: Ptr<u8>) -> Result {
    check_path_access(task, Path::cwd(path), X_OK)?;
    task.forward()
}

/// Accepts a `chroot` to the current root, which container entry points use to switch users. Any other root would lack
/// the simulation's files, so it is reported as unsupported.
pub fn chroot(task: &mut Task, path: Ptr<u8>) -> Result {
    let requested = Path::cwd(path).stat(0)?;
    let root = real::stat(AT_FDCWD, c"/", 0)?;
    if is_unprivileged(task) {
        return Err(EPERM);
    }
    if requested.st_dev == root.st_dev && requested.st_ino == root.st_ino {
        return Ok(0);
    }
    report_missing(task, ENOSYS)
}

pub fn readlink(task: &mut Task, path: Ptr<u8>, out: Bytes) -> Result {
    readlinkat(task, Path::cwd(path), out)
}

/// Reads a symlink, if the simulated user may search its directories. Targets that would reveal the simulation are
/// rewritten; see [`proc::read_link`].
pub fn readlinkat(task: &mut Task, path: Path, out: Bytes) -> Result {
    check_path_access(task, path, F_OK)?;
    proc::read_link(task, path, out)
}

/// Returns whether the calling process runs as a simulated user other than root, so that permission checks apply.
pub fn is_unprivileged(task: &mut Task) -> bool {
    task.users.has_others && !task.identity().is_root()
}

/// Fails with `EACCES` unless the caller may search the directories in `path`, and has `access` to the file. `access`
/// is a combination of `R_OK`, `W_OK` and `X_OK`, or `F_OK` to check only the directories. A missing file passes, so
/// that the real call reports it.
///
/// This also refreshes the link `/proc/PID` if the path leads through it, so even root's lookups must call it.
pub fn check_path_access(task: &mut Task, path: Path, access: u32) -> Result<()> {
    proc::refresh_process_link(task, path);
    match search_path(task, path, 0)? {
        Some(ResolvedPath { file: Some(file), .. }) => check_access(task, &file, access),
        _ => Ok(()),
    }
}

/// Fails unless the caller is root, or may search the directories in `path` and owns the file. A missing file passes.
pub fn check_path_owner(task: &mut Task, path: Path) -> Result<()> {
    match search_path(task, path, 0)? {
        Some(ResolvedPath { file: Some(file), .. }) => check_owner(task, &file),
        _ => Ok(()),
    }
}

/// Fails unless the caller may create, remove or rename the directory entry `path`. That requires write and search
/// permission on its directory.
pub fn check_entry_change(task: &mut Task, path: Path) -> Result<()> {
    let Some(ResolvedPath { parent, file }) = search_path(task, path, AT_SYMLINK_NOFOLLOW)? else { return Ok(()) };
    check_access(task, &parent, W_OK | X_OK)?;
    match file {
        // In a sticky directory, only the owner of the directory or of the file may remove it.
        Some(file) if parent.st_mode & S_ISVTX != 0 => check_owner(task, &parent).or(check_owner(task, &file)),
        _ => Ok(()),
    }
}

/// Fails with `EPERM` unless the caller is root or owns the file.
pub fn check_owner(task: &mut Task, stat: &Stat) -> Result<()> {
    if is_unprivileged(task) && file_owner(task, stat)[0] != task.identity().users[EFFECTIVE] {
        return Err(EPERM);
    }
    Ok(())
}

/// Fails with `EACCES` unless the file's mode and simulated owner grant the caller `access`, which is a combination of
/// `R_OK`, `W_OK` and `X_OK`.
pub fn check_access(task: &mut Task, stat: &Stat, access: u32) -> Result<()> {
    let owner = file_owner(task, stat);
    if task.identity().may(owner, stat.st_mode, access) { Ok(()) } else { Err(EACCES) }
}

/// The last directory and the file of a path, for a permission check. The caller may search all directories that lead
/// to them.
struct ResolvedPath {
    /// The directory that contains the last component.
    parent: Stat,
    /// The file itself, if it exists.
    file: Option<Stat>,
}

/// Checks that the caller may search each directory that `path` names, and fails with `EACCES` otherwise. The last
/// component is looked up with the `newfstatat` flags `stat_flags`.
///
/// Returns `None` if there is nothing more to check, because the caller is root, or because the real call will fail
/// anyway.
fn search_path(task: &mut Task, path: Path, stat_flags: u32) -> Result<Option<ResolvedPath>> {
    if !is_unprivileged(task) {
        return Ok(None);
    }
    let mut buffer = [0; PATH_MAX];
    let Ok(text) = path.text.read_c_str(&mut buffer) else { return Ok(None) };
    let name_start = last_component(text).start;

    let mut parent = real::stat(path.directory, c".", 0);
    for prefix_length in 1..=name_start {
        if buffer[prefix_length - 1] == b'/' {
            parent = path.stat_prefix(&mut buffer, prefix_length);
            let Ok(directory) = parent else { return Ok(None) };
            check_access(task, &directory, X_OK)?;
        }
    }
    Ok(parent.ok().map(|parent| ResolvedPath { parent, file: path.stat(stat_flags).ok() }))
}
