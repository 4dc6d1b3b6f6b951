//! `getdents64`, which lists a directory in a deterministic order.
//!
//! The real order is unsuitable. For installed files, it differs between hosts. For the simulated disk, programs must
//! not come to rely on the order of the real file system behind it. So the shim sorts the entries by a hash of their
//! names, as ext4 does. The hash depends on the run's seed, except for a server's installed files.
//!
//! The shim keeps no state between calls. Each call reads and sorts the whole directory, and the descriptor's offset
//! holds the sort key of the last entry returned. A program that removes files while it lists them thus misses none.

use core::{fmt, iter::successors, slice};

use crate::{
    calls::{
        limits, overlays,
        proc::{self, Listing},
    },
    kernel::{full::DIRECTORY_ENTRIES_MAX, sources::Source},
    prelude::*,
};

/// The size of a `struct linux_dirent64` with the longest possible name.
const DIRENT_BYTES_MAX: usize = 280;

/// The size of a buffer that holds all entries of the largest supported directory.
const DIRENTS_BYTES: usize = DIRECTORY_ENTRIES_MAX * DIRENT_BYTES_MAX;

/// The offset of `d_off` in `struct linux_dirent64`. Only the inode, `d_ino`, comes before it.
const D_OFF: usize = 8;
/// The offset of `d_reclen`, the length of the entry, in `struct linux_dirent64`.
const D_RECLEN: usize = 16;
/// The offset of `d_type` in `struct linux_dirent64`.
const D_TYPE: usize = 18;
/// The offset of `d_name` in `struct linux_dirent64`.
pub const D_NAME: usize = 19;

/// An element of the index by which `getdents64` orders a directory. It sorts by key, and then by offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct IndexEntry {
    /// The sort key of the directory entry. It is also the directory position that follows the entry.
    key: u64,
    /// The offset of the directory entry in the buffer of all entries.
    offset: usize,
}

/// Lists a directory in the order of a hash of the names, so that the result does not depend on the host's file system.
pub fn getdents64(task: &mut Task, fd: Fd, buffer: Ptr<u8>, capacity: u32) -> Result {
    /// The size of the temporary mapping that holds a directory's entries, followed by their index.
    const SCRATCH_BYTES: usize = DIRENTS_BYTES + DIRECTORY_ENTRIES_MAX * size_of::<IndexEntry>();

    let Some(stat) = real::fstat(fd).ok().filter(|stat| stat.is(S_IFDIR)) else { return task.forward() };
    let proc_listing = proc::prepare_listing(task, fd);
    // Read through a separate descriptor, to leave the program's position alone.
    let reader = match proc_listing {
        Some(Listing::Real) => {
            let length = task.forward()?;
            return replace_inodes_with_positions(Bytes { at: buffer, length });
        }
        Some(Listing::Process) => real::open(AT_FDCWD, c"/proc/1", O_DIRECTORY, 0)?,
        _ => real::open(fd, c".", O_DIRECTORY, 0)?,
    };

    let map_scratch = || real::map_anonymous(0, SCRATCH_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE);
    let Ok(scratch) = limits::without_memory_limits(map_scratch) else { turn::table_full(task, Table::Names) };
    // SAFETY: the mapping is new and zeroed, the slices do not overlap, and neither is used after it is unmapped.
    let (dirents, index) = unsafe {
        let dirents = slice::from_raw_parts_mut(scratch as *mut u8, DIRENTS_BYTES);
        (dirents, slice::from_raw_parts_mut((scratch + DIRENTS_BYTES) as *mut IndexEntry, DIRECTORY_ENTRIES_MAX))
    };
    let dirents_length = match proc_listing {
        Some(Listing::Threads(process)) => Some(write_thread_dirents(proc::thread_ids(task, process), dirents)),
        _ => read_all_dirents(reader, dirents),
    };

    let is_on_disk = record::is_on_disk(task, &stat);
    let is_in_proc = proc_listing.is_some();
    let is_in_overlay = overlays::is_overlay_file(task, &stat);
    // A test's files may be anywhere, and a server can keep its own in `/tmp`.
    let may_be_own =
        task.outside.test.runs_test(task.kernel.schedule.host()) || stat.st_dev == task.kernel.settings.system;
    let is_varied_mount = may_be_own && !is_in_proc;
    let seed = if is_on_disk || is_varied_mount { task.kernel.seed(Source::DirectoryOrder) } else { 0 };
    let sort_key = |name: &[u8]| {
        if is_in_proc && let Some(pid) = proc::parse_number(name) {
            // PIDs keep their numeric order, after `.` and `..`.
            return u64::from(pid) + 2;
        }
        // The real `/proc` accepts only 31-bit positions, and so do some of the host's file systems.
        let needs_short_key =
            (is_in_proc && !name.starts_with(b".")) || (is_in_overlay && !matches!(name, b"." | b".."));
        if needs_short_key { hash_name(name, seed) >> 32 | 1 << 30 } else { hash_name(name, seed) }
    };
    let Some(index) = dirents_length.and_then(|length| build_index(&dirents[..length], index, sort_key)) else {
        turn::table_full(task, Table::Names)
    };
    if !is_on_disk {
        let may_change = is_in_proc || is_in_overlay || stat.st_dev == task.kernel.settings.system;
        hide_host_details(dirents, index, is_in_proc, may_change);
    }

    let result = copy_next_dirents(fd, dirents, index, Bytes { at: buffer, length: capacity as usize });
    // SAFETY: this function mapped the range, and no longer uses its slices.
    let _ = unsafe { sys!(__NR_munmap, scratch, SCRATCH_BYTES) };
    real::close(reader);
    result
}

/// Hides the real inodes in directory entries that the real kernel wrote to the program's buffer, by overwriting each
/// `d_ino` with the entry's `d_off`. Returns the total length of the entries.
fn replace_inodes_with_positions(dirents: Bytes) -> Result {
    let mut offset = 0;
    while offset < dirents.length {
        let dirent = dirents.at.element(offset);
        dirent.cast::<u64>().store(dirent.field(D_OFF).load()?)?;
        offset += usize::from(dirent.field::<u16>(D_RECLEN).load()?);
    }
    Ok(offset)
}

/// Returns `d_reclen` of the `struct linux_dirent64` at `offset`.
fn dirent_length(dirents: &[u8], offset: usize) -> usize {
    u16::from_ne_bytes([dirents[offset + D_RECLEN], dirents[offset + D_RECLEN + 1]]).into()
}

/// Returns the bytes of the `struct linux_dirent64` at `offset`.
fn dirent_at(dirents: &mut [u8], offset: usize) -> &mut [u8] {
    let length = dirent_length(dirents, offset);
    &mut dirents[offset..offset + length]
}

/// Iterates over a buffer that `getdents64` filled, and yields the offset and the name of each entry.
pub fn dirent_names(dirents: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let if_in_bounds = |offset: usize| (offset < dirents.len()).then_some(offset);
    let offsets = successors(if_in_bounds(0), move |offset| if_in_bounds(offset + dirent_length(dirents, *offset)));
    offsets.map(|offset| (offset, dirents[offset + D_NAME..].split(|byte| *byte == 0).next().unwrap_or_default()))
}

/// Reads all entries of a real directory into `dirents`. Returns their total length, or `None` if they do not fit.
fn read_all_dirents(fd: Fd, dirents: &mut [u8]) -> Option<usize> {
    let mut length = 0;
    loop {
        match real::getdents(fd, &mut dirents[length..]) {
            Ok(read @ 1..) => length += read,
            Err(EINVAL) => return None,
            // Other errors also end the listing, so a removed directory appears empty.
            _ => return Some(length),
        }
    }
}

/// Writes the entries of a `/proc/PID/task` directory to a zeroed buffer: `.`, `..` and one subdirectory per thread id.
/// Returns their total length.
fn write_thread_dirents(thread_ids: impl Iterator<Item = u32>, dirents: &mut [u8]) -> usize {
    /// The size of each generated entry, which leaves room for any 32-bit number as its name.
    const DIRENT_BYTES: usize = 32;

    let mut free_dirents = dirents.as_chunks_mut::<DIRENT_BYTES>().0.iter_mut();
    let mut length = 0;
    let mut add = |name: fmt::Arguments<'_>| {
        let Some(dirent) = free_dirents.next() else { return };
        dirent[D_RECLEN] = DIRENT_BYTES as u8;
        dirent[D_TYPE] = DT_DIR;
        real::format(&mut dirent[D_NAME..], name);
        length += DIRENT_BYTES;
    };
    add(format_args!("."));
    add(format_args!(".."));
    for tid in thread_ids {
        add(format_args!("{tid}"));
    }
    length
}

/// Builds an index of directory entries in `storage`, sorted by the `sort_key` of their names. Returns the used part of
/// `storage`, or `None` if there are too many entries.
fn build_index<'a>(
    dirents: &[u8],
    storage: &'a mut [IndexEntry],
    sort_key: impl Fn(&[u8]) -> u64,
) -> Option<&'a mut [IndexEntry]> {
    let mut count = 0;
    for (offset, name) in dirent_names(dirents) {
        *storage.get_mut(count)? = IndexEntry { key: sort_key(name), offset };
        count += 1;
    }
    let index = &mut storage[..count];
    index.sort_unstable();
    Some(index)
}

/// Removes host-specific details from the listing of a directory that is not on the simulated disk.
///
/// Each inode is replaced by a number derived from the sort key. In `/proc`, the symlinks that stand for processes are
/// shown as directories. The keys also serve as directory positions, and some file systems accept only small ones. So
/// the keys are renumbered from 1, unless the directory's entries `may_change` during the run.
fn hide_host_details(dirents: &mut [u8], index: &mut [IndexEntry], is_in_proc: bool, may_change: bool) {
    for (rank, entry) in (1..).zip(index) {
        let dirent = dirent_at(dirents, entry.offset);
        let inode = u64::from(entry.key as u32) + 1;
        dirent[..D_OFF].copy_from_slice(inode.bytes());
        if is_in_proc && dirent[D_NAME].is_ascii_digit() {
            dirent[D_TYPE] = DT_DIR;
        }
        if !may_change {
            entry.key = rank;
        }
    }
}

/// Copies the sorted directory entries that follow the position of `fd` to the program's buffer, as far as they fit,
/// and advances the position. Returns the number of bytes copied.
fn copy_next_dirents(fd: Fd, dirents: &mut [u8], index: &[IndexEntry], out: Bytes) -> Result {
    let mut position = real::file_offset(fd)? as u64;
    let first_unread = index.partition_point(|entry| entry.key <= position);

    let mut copied = 0;
    for &IndexEntry { key, offset } in &index[first_unread..] {
        let dirent = dirent_at(dirents, offset);
        if copied + dirent.len() > out.length {
            if copied == 0 {
                return Err(EINVAL);
            }
            break;
        }
        dirent[D_OFF..D_RECLEN].copy_from_slice(key.bytes());
        out.at.element(copied).write(dirent)?;
        copied += dirent.len();
        position = key;
    }

    real::lseek(fd, position as usize, SEEK_SET)?;
    Ok(copied)
}

/// Hashes a file name into a non-zero 62-bit sort key for directory listings. `.` and `..` sort first.
fn hash_name(name: &[u8], seed: u64) -> u64 {
    /// The initial value of the 64-bit FNV-1a hash.
    const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    /// The multiplier of the 64-bit FNV-1a hash.
    const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;
    /// A multiplier from SplitMix64, which spreads the hash over all bits.
    const SPLITMIX_MULTIPLIER: u64 = 0xbf58_476d_1ce4_e5b9;

    match name {
        b"." => 1,
        b".." => 2,
        name => {
            let add_byte = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME);
            let hash = name.iter().fold(seed ^ FNV_OFFSET_BASIS, add_byte);
            let mixed = (hash ^ hash >> 29).wrapping_mul(SPLITMIX_MULTIPLIER);
            (mixed >> 2).max(3)
        }
    }
}
