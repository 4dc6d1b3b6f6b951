//! Files that programs change through memory.
//!
//! No call tells of such a change. So the shim keeps a copy of each writable shared mapping of a
//! file on the simulated disk, and compares both before it writes anything into the record. Changes
//! thus have their place among the operations.
//!
//! Of a large mapping, the shim compares only the pages that the harness lists; see `pages` of the model. After each
//! comparison it drops the mapping's entries of the page table, so that the table shows the pages that a program or the
//! kernel touches next. It reports the changes that no table shows, such as those by `write`. Write protection would
//! find fewer pages, but the real kernel could then not write into the mapping, as in `read`.

use core::ops::Range;

use super::shared::{self, List};
use crate::{
    code,
    kernel::{
        full::MAPPINGS,
        pages::{Request, UNWATCHED},
        record::Kind,
        schedule::LISTS_PAGES,
    },
    prelude::*,
};

/// The shim compares all pages of a mapping up to this length, because that costs about as much as a question.
const SMALL_BYTES: usize = 32 * PAGE_SIZE;

/// The shared mappings of the disk in one process.
pub type Mappings = List<Mapping, MAPPINGS>;

/// A shared mapping of the disk.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Mapping {
    at: Ptr<u8>,
    /// Zero if the place is free.
    length: usize,
    offset: usize,
    inode: u64,
    /// The address of the copy, or zero if the program can only read.
    copy: usize,
    /// Its number for the harness, or [`UNWATCHED`].
    watch: u64,
    /// Not zero if a part of the range is missing, so that other memory can take its place.
    has_gap: usize,
}

// SAFETY: it consists of numbers of one size.
unsafe impl Plain for Mapping {
    const HAS_POINTERS: bool = true;
}

impl Mapping {
    fn overlaps(&self, range: Bytes) -> bool {
        let own = self.at.address();
        let other = range.at.address();
        self.length != 0 && own < other.saturating_add(range.length.max(1)) && other < own + self.length
    }

    /// The bytes of the file that it shows.
    fn in_file(&self) -> Range<usize> {
        self.offset..self.offset + self.length
    }
}

pub fn mmap(task: &mut Task, wanted: Bytes, protection: u32, flags: u32, fd: Fd, offset: usize) -> Result {
    const LARGE: usize = 1 << 28;
    let length = wanted.length;
    let is_shared = flags & MAP_SHARED_VALIDATE != MAP_PRIVATE;
    let file = if is_shared && flags & MAP_ANONYMOUS == 0 { real::fstat(fd).ok() } else { None };
    if flags & MAP_FIXED != 0 && flags & MAP_ANONYMOUS != 0 && protection & PROT_WRITE != 0 {
        crate::busy::notice_growth(task, length);
    }
    if flags & MAP_FIXED != 0 {
        forget(task, wanted);
    }
    if (flags & MAP_NORESERVE != 0 && length >= LARGE || flags & MAP_STACK != 0) && !super::limits::has_data_limit(task)
    {
        // The limit of memory counts what a program only reserves, such as the stacks of its threads.
        // SAFETY: the first call writes a `struct rlimit`, and the second reads one.
        let _ = unsafe {
            let limit: Rlimit = real::fetch(|limit| sys!(__NR_getrlimit, RLIMIT_DATA, limit))?;
            let rlim_cur = limit.rlim_cur.saturating_add(length).min(limit.rlim_max);
            sys!(__NR_setrlimit, RLIMIT_DATA, lend(&Rlimit { rlim_cur, ..limit }))
        };
    }
    let address = task.forward()?;
    if !is_shared && flags & MAP_ANONYMOUS == 0 && protection & PROT_EXEC != 0 {
        // SAFETY: the kernel has just given the address to the program.
        code::patch(task, fd, Bytes { at: unsafe { Ptr::at(address) }, length }, offset, protection);
    }
    if is_shared {
        task.local.places.shares_memory |= protection & PROT_WRITE != 0;
        shared::add(task, address, length, file.map(|stat| (stat.st_dev, stat.st_ino)), offset);
    }
    if let Some(stat) = file.filter(|stat| record::is_on_disk(task, stat)) {
        record::file(task, stat.st_ino).size = stat.st_size;
        // SAFETY: the kernel has just given the address to the program.
        let at = unsafe { Ptr::at(address) };
        let mapping = Mapping { at, length, offset, inode: stat.st_ino, copy: 0, watch: UNWATCHED, has_gap: 0 };
        let mapping = if protection & PROT_WRITE != 0 { with_copy(task, mapping, Some(fd)) } else { Ok(mapping) };
        if !mapping.is_ok_and(|mapping| task.local.mappings.add(mapping, |known| known.length == 0)) {
            turn::full(task, Table::Mappings);
        }
    }
    Ok(address)
}

/// Gives a mapping a copy of what its file contains now. `fd` is the file if the program is mapping it.
fn with_copy(task: &mut Task, mapping: Mapping, fd: Option<Fd>) -> Result<Mapping> {
    // Processes that share the mapping share the copy, too, and such memory has no limit.
    let map = || real::map_anonymous(0, mapping.length, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE);
    let copy = super::limits::exempt(map)?;
    let mut mapping = Mapping { copy, ..mapping };
    mapping.watch = announce(task, mapping, fd);
    each_page(task, mapping, |_, at, copy| match fd {
        // A read through the mapping would fill a hole.
        Some(fd) => _ = real::pread(fd, copy, mapping.offset + at),
        None => _ = mapping.at.element(at).read(copy),
    });
    drop_page_table(&mut mapping);
    Ok(mapping)
}

/// Tells the harness about a writable mapping. Returns its number.
fn announce(task: &mut Task, mapping: Mapping, fd: Option<Fd>) -> u64 {
    if mapping.length <= SMALL_BYTES {
        ask(task, Request::MapSmall, mapping.inode, mapping.in_file());
        return UNWATCHED;
    }
    let pages = &mut *task.pages;
    pages.note_mapped(mapping.inode);
    (pages.address, pages.descriptor) = (mapping.at.address() as u64, fd.map_or(-1, |fd| fd.0));
    ask(task, Request::Map, mapping.inode, mapping.in_file());
    task.pages.watch
}

/// Makes a request about the pages with some bytes of a file.
fn ask(task: &mut Task, request: Request, inode: u64, bytes: Range<usize>) {
    let pages = &mut *task.pages;
    (pages.request, pages.inode) = (request, inode);
    pages.range = [bytes.start / PAGE_SIZE, bytes.end.div_ceil(PAGE_SIZE)].map(|page| page as u64);
    turn::ask_harness(task, LISTS_PAGES);
}

/// Reports bytes of a file that may have changed, although no page table shows it.
pub fn note_change(task: &mut Task, inode: u64, bytes: Range<usize>) {
    if !bytes.is_empty() && task.pages.may_be_mapped(inode) {
        ask(task, Request::Change, inode, bytes);
    }
}

/// The child of `fork` has the mappings of its parent, but a page table of its own.
pub fn inherit(task: &mut Task) {
    for index in 0..task.local.mappings.len() {
        let mut mapping = task.local.mappings[index];
        if mapping.length != 0 && mapping.watch != UNWATCHED {
            mapping.watch = announce(task, mapping, None);
            // This finds the gaps that `MADV_DONTFORK` leaves, before the child can fill them.
            drop_page_table(&mut mapping);
            task.local.mappings[index] = mapping;
        }
    }
}

/// Drops the entries of a watched mapping from the page table. The file keeps the data.
fn drop_page_table(mapping: &mut Mapping) {
    if mapping.watch != UNWATCHED && mapping.length > SMALL_BYTES && mapping.has_gap == 0 {
        // SAFETY: the range is a shared mapping of a file, whose contents this advice does not change.
        let dropped = unsafe { sys!(__NR_madvise, mapping.at.address(), mapping.length, MADV_DONTNEED) };
        mapping.has_gap = dropped.is_err().into();
    }
}

/// Frees the copy of a mapping that ends.
fn release(task: &mut Task, mapping: Mapping) {
    if mapping.copy != 0 {
        // SAFETY: `with_copy` mapped this range. No slice of it exists, and the callers replace the entry.
        let _ = unsafe { sys!(__NR_munmap, mapping.copy, mapping.length) };
    }
    if mapping.watch != UNWATCHED {
        task.pages.watch = mapping.watch;
        ask(task, Request::Unmap, mapping.inode, mapping.in_file());
    }
}

/// Calls `visit` with the offset in the mapping and the copy of each page that may differ from its copy.
fn each_page(task: &mut Task, mapping: Mapping, mut visit: impl FnMut(&mut Task, usize, &mut [u8])) {
    let size = task.files.get(mapping.inode).map_or(0, |file| file.size as usize);
    let length = mapping.length.min(size.saturating_sub(mapping.offset));
    // SAFETY: `with_copy` mapped the memory. Only this function uses it, and no other thread runs while it does.
    let copy = unsafe { core::slice::from_raw_parts_mut(mapping.copy as *mut u8, length) };
    let mut visit = |task: &mut Task, at: usize| visit(task, at, &mut copy[at..length.min(at + PAGE_SIZE)]);
    if mapping.length <= SMALL_BYTES {
        return (0..length).step_by(PAGE_SIZE).for_each(|at| visit(task, at));
    }
    let mut next = Some((Request::List, mapping.offset));
    while let Some((request, from)) = next {
        task.pages.watch = mapping.watch;
        ask(task, request, mapping.inode, from..mapping.offset + length);
        let mut position = 0;
        while let Some(page) = task.pages.get(position) {
            visit(task, page as usize * PAGE_SIZE - mapping.offset);
            position += 1;
        }
        next = task.pages.rest().map(|page| (Request::ListMore, page as usize * PAGE_SIZE));
    }
}

/// Writes down every change since the last call.
pub fn record_changes(task: &mut Task) {
    for index in 0..task.local.mappings.len() {
        let mapping = task.local.mappings[index];
        if mapping.length != 0 && mapping.copy != 0 {
            record_mapping(task, mapping);
            drop_page_table(&mut task.local.mappings[index]);
        }
    }
}

/// Writes down the part of each page that changed.
#[inline(never)]
fn record_mapping(task: &mut Task, mapping: Mapping) {
    let mut page = [0; PAGE_SIZE];
    let mut unreadable = None::<Range<usize>>;
    each_page(task, mapping, |task, at, copy| {
        let now = &mut page[..copy.len()];
        if mapping.at.element(at).read(now).is_err() {
            let offset = mapping.offset + at;
            unreadable.get_or_insert(offset..offset).end = offset + PAGE_SIZE;
        } else if now != copy {
            let differs = |index: &usize| now[*index] != copy[*index];
            let first = (0..now.len()).find(differs).unwrap_or(0);
            let last = (0..now.len()).rfind(differs).unwrap_or(0);
            copy.copy_from_slice(now);
            let words = [mapping.inode, (mapping.offset + at + first) as u64, 0];
            record::push_as_is(task, Kind::WriteThroughMemory, words, &[&now[first..=last]]);
        }
    });
    // These pages need their comparison later, for example after `mprotect`.
    note_change(task, mapping.inode, unreadable.unwrap_or_default());
}

/// Some kinds of advice drop entries of the page table, or punch a hole.
pub fn madvise(task: &mut Task, range: Bytes) -> Result {
    note_changes_in(task, range);
    task.forward()
}

/// Reports the bytes of files that a range of memory shows.
fn note_changes_in(task: &mut Task, range: Bytes) {
    for index in 0..task.local.mappings.len() {
        let mapping = task.local.mappings[index];
        if mapping.overlaps(range) {
            let [start, end] = [range.at.address(), range.at.address().saturating_add(range.length)]
                .map(|address| mapping.offset + address.saturating_sub(mapping.at.address()).min(mapping.length));
            note_change(task, mapping.inode, start..end);
        }
    }
}

pub fn msync(task: &mut Task, range: Bytes, flags: Flags<{ MS_SYNC | MS_ASYNC | MS_INVALIDATE }>) -> Result<()> {
    if !range.at.address().is_multiple_of(PAGE_SIZE) {
        return Err(EINVAL);
    }
    let synced = task.local.mappings.iter().find(|mapping| flags.0 & MS_SYNC != 0 && mapping.overlaps(range));
    if let Some(&Mapping { at, offset, inode, .. }) = synced {
        let start = offset + range.at.address().saturating_sub(at.address());
        record::wait_for_sync(task, true);
        record::meet_faults(task, inode, Affected::Sync)?;
        let end = start + range.length.next_multiple_of(PAGE_SIZE);
        record::push(task, Kind::Sync, [inode, start as u64, end as u64], &[]);
    }
    Ok(())
}

pub fn munmap(task: &mut Task, range: Bytes) -> Result {
    forget(task, range);
    task.forward()
}

/// A range of memory gets another content. Parts of a mapping at its ends can go.
fn forget(task: &mut Task, range: Bytes) {
    let begin = range.at.address();
    let end = begin.wrapping_add(range.length.next_multiple_of(PAGE_SIZE));
    task.local.armed.forget(begin, end);
    task.local.places.forget(begin, end);
    task.local.regions.forget(begin, end).unwrap_or_else(|| turn::full(task, Table::Regions));
    record_changes(task);
    note_changes_in(task, range);
    for index in 0..task.local.mappings.len() {
        let mut mapping = task.local.mappings[index];
        let own = mapping.at.address();
        let whole = mapping.length.next_multiple_of(PAGE_SIZE);
        match (begin <= own, own + whole <= end) {
            _ if whole == 0 || end <= own || own + whole <= begin => continue,
            (true, true) => {
                release(task, mapping);
                mapping.length = 0;
            }
            (false, true) => mapping.length = begin - own,
            (true, false) => {
                let cut = end - own;
                (mapping.at, mapping.offset, mapping.length) =
                    (mapping.at.element(cut), mapping.offset + cut, mapping.length - cut);
                mapping.copy += if mapping.copy == 0 { 0 } else { cut };
            }
            (false, false) => turn::unsupported(task, [begin, range.length]),
        }
        task.local.mappings[index] = mapping;
    }
}

pub fn mremap(task: &mut Task, range: Bytes, new_length: usize) -> Result {
    let pages = |length: usize| length.div_ceil(PAGE_SIZE);
    let is_whole = |it: &Mapping| it.at.address() == range.at.address() && pages(it.length) == pages(range.length);
    refuse_if_mapped(task, range, |mapping| !is_whole(mapping));
    let whole = task.local.mappings.iter().position(|mapping| mapping.length != 0 && is_whole(mapping));
    if whole.is_some() {
        record_changes(task);
    }
    let address = task.forward()?;
    if let Some(index) = whole {
        let old = task.local.mappings[index];
        // SAFETY: the kernel has just given the address to the program.
        let at = unsafe { Ptr::at(address) };
        release(task, old);
        let moved = Mapping { at, length: new_length, ..old };
        let moved = if old.copy == 0 { Ok(moved) } else { with_copy(task, moved, None) };
        task.local.mappings[index] = moved.unwrap_or_else(|_| turn::full(task, Table::Mappings));
    }
    let moved = task.local.regions.remap(range.at.address(), range.length, address, new_length);
    Ok(moved.map_or_else(|| turn::full(task, Table::Regions), |()| address))
}

/// A mapping that was read-only has no copy to compare with.
pub fn mprotect(task: &mut Task, range: Bytes, protection: u32) -> Result {
    refuse_if_mapped(task, range, |mapping| protection & PROT_WRITE != 0 && mapping.copy == 0);
    task.forward()
}

fn refuse_if_mapped(task: &mut Task, range: Bytes, concerns: impl Fn(&Mapping) -> bool) {
    if task.local.mappings.iter().any(|mapping| mapping.overlaps(range) && concerns(mapping)) {
        turn::unsupported(task, [range.at.address(), range.length]);
    }
}
