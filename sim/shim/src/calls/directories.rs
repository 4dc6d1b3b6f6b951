//! Calls that change and list the names in directories.

use core::{iter::successors, slice};

use super::{
    limits, overlays,
    proc::{self, Listing},
    rights, space,
    users::EFFECTIVE,
};
use crate::{
    kernel::{full::NAMES, record::Kind},
    prelude::*,
};

/// The beginning and the end of the last part of a path.
pub fn last_part(path: &[u8]) -> (usize, usize) {
    let end = path.len() - path.iter().rev().take_while(|byte| **byte == b'/').count();
    (path[..end].iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1), end)
}

/// A name on the simulated disk: its directory and its last part.
pub struct Name {
    directory: u64,
    bytes: [u8; NAME_MAX],
    length: usize,
}

impl Name {
    /// `None` if the directory does not exist, or is not on the simulated disk.
    #[inline(never)]
    pub fn of(task: &Task, path: Path) -> Option<Self> {
        let mut copy = [0; PATH_MAX];
        let mut bytes = [0; NAME_MAX];
        let (begin, end) = last_part(path.text.text(&mut copy).ok()?);
        bytes.get_mut(..end - begin)?.copy_from_slice(&copy[begin..end]);
        let stat = if begin == 0 { real::stat(path.directory, c".", 0) } else { path.stat_of_prefix(&mut copy, begin) };
        Some(Self { directory: record::on_disk(task, stat)?.st_ino, bytes, length: end - begin })
    }

    fn last(&self) -> &[u8] {
        &self.bytes[..self.length]
    }

    /// Writes down a change of this name. `kind` says what `word` and `more` are.
    fn push(&self, task: &mut Task, kind: Kind, inode: u64, word: u64, more: &[u8]) {
        record::touch(task, inode, matches!(kind, Kind::Create | Kind::Symlink));
        record::touch(task, self.directory, true);
        record::push(task, kind, [self.directory, inode, word], &[self.last(), more]);
    }

    /// Writes down a new file.
    pub fn create(&self, task: &mut Task, stat: &Stat) {
        let mode = rights::mode_with(stat, task.identity().users[EFFECTIVE]);
        self.push(task, Kind::Create, stat.st_ino, mode, &[]);
    }
}

/// The name and the file at a path on the simulated disk.
fn find(task: &Task, path: Path) -> Option<(Name, Stat)> {
    Name::of(task, path).zip(path.stat(AT_SYMLINK_NOFOLLOW).ok())
}

const RENAMES: u32 = RENAME_NOREPLACE | RENAME_EXCHANGE;

pub fn rename(task: &mut Task, from: Ptr<u8>, to: Ptr<u8>) -> Result {
    renameat2(task, Path::cwd(from), Path::cwd(to), Flags(0))
}

pub fn renameat(task: &mut Task, from: Path, to: Path) -> Result {
    renameat2(task, from, to, Flags(0))
}

pub fn renameat2(task: &mut Task, from: Path, to: Path, flags: Flags<RENAMES>) -> Result {
    rights::need_name(task, from).and_then(|()| rights::need_name(task, to))?;
    let moved = find(task, from);
    let name = Name::of(task, to);
    let replaced = to.stat(AT_SYMLINK_NOFOLLOW);
    let is_other_file = |target: &Stat| from.stat(AT_SYMLINK_NOFOLLOW).is_ok_and(|own| own.st_ino != target.st_ino);
    let freed = overlays::last_name(task, to).filter(|target| flags.0 & RENAME_EXCHANGE == 0 && is_other_file(target));
    task.forward()?;
    overlays::forget(task, freed);
    [from, to].into_iter().for_each(|path| overlays::touch_directory(task, path));
    // Renaming a file to another name of its own does nothing.
    if let Some(((from, moved), to)) = moved.zip(name)
        && !replaced.is_ok_and(|replaced| replaced.st_ino == moved.st_ino)
    {
        let kind = if flags.0 & RENAME_EXCHANGE != 0 { Kind::Exchange } else { Kind::Rename };
        [from.directory, to.directory].into_iter().for_each(|directory| record::touch(task, directory, true));
        record::push(task, kind, [from.directory, to.directory, from.length as u64], &[from.last(), to.last()]);
    }
    Ok(0)
}

pub fn unlink(task: &mut Task, path: Ptr<u8>) -> Result {
    unlinkat(task, Path::cwd(path))
}

// The real kernel tells them apart.
pub use self::unlink as rmdir;

pub fn unlinkat(task: &mut Task, path: Path) -> Result {
    rights::need_name(task, path)?;
    let removed = find(task, path);
    let freed = overlays::last_name(task, path);
    task.forward()?;
    overlays::forget(task, freed);
    overlays::touch_directory(task, path);
    removed.inspect(|(name, stat)| name.push(task, Kind::Remove, stat.st_ino, 0, &[]));
    Ok(0)
}

/// Makes the real call, which makes a file. `note` writes it down if it is on the simulated disk.
fn make(task: &mut Task, path: Path, note: impl FnOnce(&Name, &mut Task, &Stat)) -> Result {
    rights::need_name(task, path)?;
    rights::making(task, path, |task| task.forward())?;
    overlays::touch_directory(task, path);
    overlays::touch(task, || path.stat(AT_SYMLINK_NOFOLLOW));
    find(task, path).inspect(|(name, stat)| note(name, task, stat));
    Ok(0)
}

pub fn mkdir(task: &mut Task, path: Ptr<u8>) -> Result {
    mkdirat(task, Path::cwd(path))
}

/// Fails if the disk is full, and the call would otherwise make a file that needs a block at once.
fn need_block(task: &mut Task, path: Path) -> Result<()> {
    let is_refused = space::is_full(task) && matches!(path.stat(AT_SYMLINK_NOFOLLOW), Err(ENOENT));
    match is_refused.then(|| Name::of(task, path)).flatten() {
        Some(name) => rights::need_name(task, path).and_then(|()| space::admit_block(task, name.directory)),
        None => Ok(()),
    }
}

pub fn mkdirat(task: &mut Task, path: Path) -> Result {
    need_block(task, path)?;
    make(task, path, Name::create)
}

pub fn mknod(task: &mut Task, path: Ptr<u8>, mode: u32) -> Result {
    mknodat(task, Path::cwd(path), mode)
}

pub fn mknodat(task: &mut Task, path: Path, mode: u32) -> Result {
    if matches!(mode & S_IFMT, S_IFCHR | S_IFBLK) {
        return Err(EPERM);
    }
    task.files.has_fifos |= mode & S_IFMT == S_IFIFO;
    make(task, path, Name::create)
}

pub fn symlink(task: &mut Task, target: Ptr<u8>, path: Ptr<u8>) -> Result {
    symlinkat(task, target, Path::cwd(path))
}

pub fn symlinkat(task: &mut Task, target: Ptr<u8>, path: Path) -> Result {
    /// ext4 keeps a shorter target in the inode.
    const LONG_BYTES: usize = 60;
    let mut copy = [0; PATH_MAX];
    let target = target.text(&mut copy)?;
    if target.len() >= LONG_BYTES {
        need_block(task, path)?;
    }
    make(task, path, |name, task, stat| name.push(task, Kind::Symlink, stat.st_ino, name.length as u64, target))
}

pub fn link(task: &mut Task, from: Ptr<u8>, to: Ptr<u8>) -> Result {
    linkat(task, Path::cwd(from), Path::cwd(to))
}

pub fn linkat(task: &mut Task, _from: Path, to: Path) -> Result {
    rights::need_name(task, to)?;
    task.forward()?;
    overlays::touch_directory(task, to);
    find(task, to).inspect(|(name, stat)| name.push(task, Kind::Link, stat.st_ino, 0, &[]));
    Ok(0)
}

/// The memory for all entries of a directory. An entry has at most 280 bytes.
const ENTRIES_BYTES: usize = NAMES * 280;

/// The places of fields in `struct linux_dirent64`.
const D_OFF: usize = 8;
const D_RECLEN: usize = 16;
const D_TYPE: usize = 18;
pub const D_NAME: usize = 19;

/// Lists a directory in the order of a hash, as ext4 does. The file system behind the simulated disk has another order,
/// on which a program must not rely, and that of installed files differs from computer to computer.
///
/// The position in a directory is the hash of the last name. So a program that removes files while it lists them misses
/// none.
pub fn getdents64(task: &mut Task, fd: Fd, at: Ptr<u8>, length: u32) -> Result {
    const BYTES: usize = ENTRIES_BYTES + NAMES * size_of::<(u64, usize)>();
    let Some(stat) = real::fstat(fd).ok().filter(|stat| stat.is(S_IFDIR)) else { return task.forward() };
    let listing = proc::listing(task, fd);
    // A descriptor of its own does not move the program's.
    let own = match listing {
        Some(Listing::Real) => return task.forward().and_then(|length| hide_inodes(Bytes { at, length })),
        Some(Listing::Process) => real::open(AT_FDCWD, c"/proc/1", O_DIRECTORY, 0)?,
        _ => real::open(fd, c".", O_DIRECTORY, 0)?,
    };
    let map = || real::map_anonymous(0, BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE);
    let Ok(memory) = limits::exempt(map) else { turn::full(task, Table::Names) };
    // SAFETY: the memory is new, and the slices are not used after it is unmapped.
    let (entries, order) = unsafe {
        let entries = slice::from_raw_parts_mut(memory as *mut u8, ENTRIES_BYTES);
        (entries, slice::from_raw_parts_mut((memory + ENTRIES_BYTES) as *mut (u64, usize), NAMES))
    };
    let end = match listing {
        Some(Listing::Threads(process)) => Some(write_numbers(proc::threads_of(task, process), entries)),
        _ => read_all(own, entries),
    };
    let seed = if record::is_on_disk(task, &stat) { task.kernel.settings.seed } else { 0 };
    let is_overlaid = overlays::has(task, &stat);
    let key = |name: &[u8]| match proc::number(name).filter(|_| listing.is_some()) {
        Some(number) => u64::from(number) + 2,
        // The real `/proc` takes only positions of 31 bits.
        None if listing.is_some() && !name.starts_with(b".") => hash(name, seed) >> 32 | 1 << 30,
        // So do some file systems of the host.
        None if is_overlaid && !matches!(name, b"." | b"..") => hash(name, seed) >> 32 | 1 << 30,
        None => hash(name, seed),
    };
    let Some(order) = end.and_then(|end| sort(&entries[..end], order, key)) else { turn::full(task, Table::Names) };
    if !record::is_on_disk(task, &stat) {
        let may_change = listing.is_some() || is_overlaid || stat.st_dev == task.kernel.settings.system;
        make_plain(entries, order, listing.is_some(), may_change);
    }
    let result = list(fd, entries, order, Bytes { at, length: length as usize });
    // SAFETY: this function mapped the range, and has made the last use of its slices.
    let _ = unsafe { sys!(__NR_munmap, memory, BYTES) };
    real::close(own);
    result
}

/// Gives each entry that the real kernel has written its position as its inode. Returns their bytes.
fn hide_inodes(entries: Bytes) -> Result {
    let mut done = 0;
    while done < entries.length {
        let entry = entries.at.element(done);
        entry.cast::<u64>().store(entry.field(D_OFF).load()?)?;
        done += usize::from(entry.field::<u16>(D_RECLEN).load()?);
    }
    Ok(done)
}

fn entry_length(entries: &[u8], at: usize) -> usize {
    u16::from_ne_bytes([entries[at + D_RECLEN], entries[at + D_RECLEN + 1]]).into()
}

fn entry(entries: &mut [u8], at: usize) -> &mut [u8] {
    let length = entry_length(entries, at);
    &mut entries[at..at + length]
}

/// The places and the names of entries.
pub fn names(entries: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let exists = |at: &usize| *at < entries.len();
    let places = successors(Some(0).filter(exists), move |at| Some(at + entry_length(entries, *at)).filter(exists));
    places.map(|at| (at, entries[at + D_NAME..].split(|byte| *byte == 0).next().unwrap_or_default()))
}

/// Reads all entries. Returns their bytes, unless they are too many.
fn read_all(fd: Fd, entries: &mut [u8]) -> Option<usize> {
    let mut end = 0;
    loop {
        match real::getdents(fd, &mut entries[end..]) {
            Ok(more @ 1..) => end += more,
            Err(EINVAL) => return None,
            // A removed directory is empty.
            _ => return Some(end),
        }
    }
}

/// Writes entries whose names are numbers, behind those of the directory itself and its parent. Returns their bytes.
fn write_numbers(numbers: impl Iterator<Item = u32>, entries: &mut [u8]) -> usize {
    const BYTES: usize = 32;
    let mut places = entries.chunks_exact_mut(BYTES);
    let mut add = |name: core::fmt::Arguments<'_>| {
        let Some(entry) = places.next() else { return 0 };
        (entry[D_RECLEN], entry[D_TYPE]) = (BYTES as u8, DT_DIR);
        real::format(&mut entry[D_NAME..], name);
        BYTES
    };
    add(format_args!("."))
        + add(format_args!(".."))
        + numbers.map(|number| add(format_args!("{number}"))).sum::<usize>()
}

/// Sorts the keys and places of entries, unless they are too many.
fn sort<'a>(
    entries: &[u8],
    order: &'a mut [(u64, usize)],
    key: impl Fn(&[u8]) -> u64,
) -> Option<&'a mut [(u64, usize)]> {
    let mut count = 0;
    for (at, name) in names(entries) {
        (*order.get_mut(count)?, count) = ((key(name), at), count + 1);
    }
    order[..count].sort_unstable();
    Some(&mut order[..count])
}

/// Removes the inodes of the real file system from entries. Some file systems take only small positions, so those of a
/// directory that cannot change are counted.
fn make_plain(entries: &mut [u8], order: &mut [(u64, usize)], has_processes: bool, may_change: bool) {
    for (count, (key, at)) in (1..).zip(order) {
        let entry = entry(entries, *at);
        entry[..D_OFF].copy_from_slice((*key as u32 as u64 + 1).bytes());
        if has_processes && entry[D_NAME].is_ascii_digit() {
            entry[D_TYPE] = DT_DIR;
        }
        *key = if may_change { *key } else { count };
    }
}

/// Gives the program the entries behind its position that fit.
fn list(fd: Fd, entries: &mut [u8], order: &[(u64, usize)], out: Bytes) -> Result {
    let mut position = real::position(fd)? as u64;
    let mut used = 0;
    for &(hash, at) in &order[order.partition_point(|(hash, _)| *hash <= position)..] {
        let entry = entry(entries, at);
        match used + entry.len() > out.length {
            true if used == 0 => return Err(EINVAL),
            true => break,
            false => entry[D_OFF..D_RECLEN].copy_from_slice(hash.bytes()),
        }
        out.at.element(used).write(entry)?;
        (used, position) = (used + entry.len(), hash);
    }
    real::lseek(fd, position as usize, SEEK_SET).map(|_| used)
}

/// The place of a name in the order. The directory itself and its parent come first.
fn hash(name: &[u8], seed: u64) -> u64 {
    match name {
        b"." => 1,
        b".." => 2,
        name => {
            let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
            let hash = name.iter().fold(seed ^ 0xcbf2_9ce4_8422_2325, mix);
            ((hash ^ hash >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 2).max(3)
        }
    }
}
