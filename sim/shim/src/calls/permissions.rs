//! The owners of files, and the rights of a user who is not root. The real kernel takes each process for root.

use super::{
    overlays, proc,
    stat::is_nameless,
    users::{EFFECTIVE, SAME},
};
use crate::{
    kernel::{
        record::Kind,
        user::{self, Owner},
    },
    prelude::*,
};

/// The key of a file among the owners. The files of the real machine have none, and belong to root.
pub fn key(task: &Task, stat: &Stat) -> Option<u64> {
    let is_on_disk = record::is_on_disk(task, stat);
    (is_on_disk || stat.st_dev == task.kernel.settings.system).then(|| user::file(stat.st_ino, is_on_disk))
}

pub fn owner_of(task: &Task, stat: &Stat) -> Owner {
    if stat.st_dev == task.outside.proc {
        // Each user may look at the descriptors of processes, which the real kernel shows only to their owner.
        let own = &task.users.identities[task.kernel.schedule.process() as usize];
        return [own.users[EFFECTIVE], own.groups[EFFECTIVE]];
    }
    match key(task, stat) {
        Some(file) => task.users.owner(file),
        None if is_nameless(stat) => task.nameless.owner(stat.st_ino, stat.st_mode & S_IFMT),
        None => overlays::owner(task, stat),
    }
}

fn give(task: &mut Task, stat: &Stat, owner: Owner) {
    match key(task, stat) {
        Some(file) if !task.users.give(file, owner) => turn::full(task, Table::Files),
        None if is_nameless(stat) => task.nameless.give(stat.st_ino, stat.st_mode & S_IFMT, owner),
        _ => {}
    }
}

/// The user owns a new file.
pub fn own_new(task: &mut Task, stat: &Stat) {
    let own = *task.identity();
    if !own.is_root() {
        give(task, stat, [own.users[EFFECTIVE], own.groups[EFFECTIVE]]);
    }
}

/// The user owns the pipe, the socket or the file in memory behind a new descriptor.
pub fn own_descriptor(task: &mut Task, fd: Fd) {
    if is_limited(task)
        && let Ok(stat) = real::fstat(fd)
    {
        own_new(task, &stat);
    }
}

pub fn pipe(task: &mut Task, ends: Ptr<[u32; 2]>) -> Result<()> {
    task.forward()?;
    ends.load()?.into_iter().for_each(|end| own_descriptor(task, real::descriptor(end as usize)));
    Ok(())
}

pub use self::pipe as pipe2;

pub fn socketpair(task: &mut Task, _family: u32, _kind: u32, _protocol: u32, ends: Ptr<[u32; 2]>) -> Result<()> {
    pipe(task, ends)
}

pub fn memfd_create(task: &mut Task) -> Result {
    task.forward().inspect(|fd| own_descriptor(task, real::descriptor(*fd)))
}

/// The mode of a file for the record, with a user in the upper half.
pub fn mode_with(stat: &Stat, user: u32) -> u64 {
    (stat.st_mode & 0xffff | user << 16).into()
}

/// Writes down the mode and the owner of a file on the disk.
pub fn record_mode(task: &mut Task, stat: &Stat) {
    record::push(task, Kind::Mode, [stat.st_ino, mode_with(stat, owner_of(task, stat)[0]), 0], &[]);
}

pub fn chown(task: &mut Task, path: Ptr<u8>, user: u32, group: u32) -> Result<()> {
    set_owner(task, &Path::cwd(path).stat(0)?, [user, group])
}

pub fn lchown(task: &mut Task, path: Ptr<u8>, user: u32, group: u32) -> Result<()> {
    set_owner(task, &Path::cwd(path).stat(AT_SYMLINK_NOFOLLOW)?, [user, group])
}

pub fn fchown(task: &mut Task, fd: Fd, user: u32, group: u32) -> Result<()> {
    set_owner(task, &real::fstat(fd)?, [user, group])
}

const LOOKUPS: u32 = AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH;

pub fn fchownat(task: &mut Task, path: Path, user: u32, group: u32, flags: Flags<LOOKUPS>) -> Result<()> {
    set_owner(task, &path.stat(flags.0)?, [user, group])
}

fn set_owner(task: &mut Task, stat: &Stat, wanted: Owner) -> Result<()> {
    if key(task, stat).is_none() && !is_nameless(stat) {
        let is_same = wanted.iter().zip(owner_of(task, stat)).all(|(id, before)| *id == SAME || *id == before);
        return if is_same && overlays::has(task, stat) { Ok(()) } else { Err(EROFS) };
    }
    let (before, own) = (owner_of(task, stat), task.identity());
    let owner @ [user, group] = [0, 1].map(|part| if wanted[part] == SAME { before[part] } else { wanted[part] });
    let keeps_user = own.users[EFFECTIVE] == before[0] && user == before[0];
    if !(own.is_root() || keeps_user && (group == before[1] || own.is_in(group))) {
        return Err(EPERM);
    }
    if owner != before {
        give(task, stat, owner);
        if record::is_on_disk(task, stat) {
            record_mode(task, stat);
        }
    }
    Ok(())
}

pub fn access(task: &mut Task, path: Ptr<u8>, mode: u32) -> Result {
    faccessat(task, Path::cwd(path), mode)
}

pub fn faccessat(task: &mut Task, path: Path, mode: u32) -> Result {
    need_file(task, path, mode & (R_OK | W_OK | X_OK))?;
    task.forward()
}

pub fn chdir(task: &mut Task, path: Ptr<u8>) -> Result {
    access(task, path, X_OK)
}

/// Entry points call it to change their user. Another root would lack the files of the simulation.
pub fn chroot(task: &mut Task, path: Ptr<u8>) -> Result {
    let (wanted, root) = (Path::cwd(path).stat(0)?, real::stat(AT_FDCWD, c"/", 0)?);
    match (wanted.st_dev, wanted.st_ino) == (root.st_dev, root.st_ino) {
        _ if is_limited(task) => Err(EPERM),
        true => Ok(0),
        false => super::missing(task, ENOSYS),
    }
}

pub fn readlink(task: &mut Task, path: Ptr<u8>, out: Bytes) -> Result {
    readlinkat(task, Path::cwd(path), out)
}

pub fn readlinkat(task: &mut Task, path: Path, out: Bytes) -> Result {
    need_file(task, path, 0)?;
    proc::read_link(task, path, out)
}

// It needs the same rights, and the real kernel does the rest.
pub use self::faccessat as faccessat2;

/// Whether the process lacks some rights.
pub fn is_limited(task: &mut Task) -> bool {
    task.users.has_others && !task.identity().is_root()
}

/// Fails unless the user may use a file in this way, such as `R_OK`.
pub fn need_file(task: &mut Task, path: Path, wanted: u32) -> Result<()> {
    proc::prepare(task, path);
    walk(task, path, 0)?.and_then(|(_, file)| file).map_or(Ok(()), |file| need(task, &file, wanted))
}

/// Fails unless the user owns a file.
pub fn need_owner(task: &mut Task, path: Path) -> Result<()> {
    walk(task, path, 0)?.and_then(|(_, file)| file).map_or(Ok(()), |file| need_to_own(task, &file))
}

/// Fails unless the user may add or remove a name.
pub fn need_name(task: &mut Task, path: Path) -> Result<()> {
    let Some((folder, file)) = walk(task, path, AT_SYMLINK_NOFOLLOW)? else { return Ok(()) };
    need(task, &folder, W_OK | X_OK)?;
    // In a folder with the sticky bit, users remove only files of their own.
    let file = file.filter(|_| folder.st_mode & S_ISVTX != 0);
    file.map_or(Ok(()), |file| need_to_own(task, &folder).or(need_to_own(task, &file)))
}

pub fn need_to_own(task: &mut Task, stat: &Stat) -> Result<()> {
    if is_limited(task) && owner_of(task, stat)[0] != task.identity().users[EFFECTIVE] { Err(EPERM) } else { Ok(()) }
}

pub fn need(task: &mut Task, stat: &Stat, wanted: u32) -> Result<()> {
    let owner = owner_of(task, stat);
    if task.identity().may(owner, stat.st_mode, wanted) { Ok(()) } else { Err(EACCES) }
}

/// Walks along a path, and fails where the user may not go on. Returns the last folder and the file. There are none for
/// root, or if the real call will fail anyway.
fn walk(task: &mut Task, path: Path, flags: u32) -> Result<Option<(Stat, Option<Stat>)>> {
    if !is_limited(task) {
        return Ok(None);
    }
    let mut copy = [0; PATH_MAX];
    let Ok((last, _)) = path.text.text(&mut copy).map(|text| super::folders::last_part(text)) else { return Ok(None) };
    let mut folder = real::stat(path.directory, c".", 0);
    for end in 1..=last {
        if copy[end - 1] == b'/' {
            folder = path.stat_of_prefix(&mut copy, end);
            let Ok(folder) = folder else { return Ok(None) };
            need(task, &folder, X_OK)?;
        }
    }
    Ok(folder.ok().map(|folder| (folder, path.stat(flags).ok())))
}

/// Makes a call that may make a file, which the user then owns.
pub fn making<T>(task: &mut Task, path: Path, make: impl FnOnce(&mut Task) -> Result<T>) -> Result<T> {
    let is_new = is_limited(task) && path.stat(AT_SYMLINK_NOFOLLOW).is_err();
    let result = make(task)?;
    if is_new && let Ok(stat) = path.stat(AT_SYMLINK_NOFOLLOW) {
        own_new(task, &stat);
    }
    Ok(result)
}
