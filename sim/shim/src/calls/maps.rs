//! `mmap` and related calls, and the detection of writes through shared file mappings.
//!
//! A write through a mapping involves no system call, but the disk model must see it. So the shim keeps a *shadow copy*
//! of each writable shared mapping of a file on the simulated disk, and compares the two before it logs any other file
//! operation or output. The differences thus appear in the right order relative to the other file operations.
//!
//! For a large mapping, the shim compares only the pages that the harness lists as touched; see `kernel::pages`. After
//! each comparison, the shim drops the mapping's page table entries, so that the table shows which pages the program or
//! the kernel touches next. It also tells the harness about changes that no page table shows, such as those by `write`.
//!
//! The comparison of a large mapping skips the holes in a sparse file. The holes are compared only if the harness does
//! not have the file open: for example, if the file was deleted, or if the mapping grew from 128 KiB or less.
//!
//! Write protection would flag fewer pages, but the real kernel could then not write into the mapping, as `read` does.

use core::ops::Range;

use super::{
    large_maps, limits,
    shared::{self, SlotTable},
    stat,
};
use crate::{
    busy,
    kernel::{
        full::DISK_MAPPINGS_MAX,
        pages::{Request, UNWATCHED},
        record::Kind,
        schedule::LISTS_PAGES,
    },
    mapped_code,
    prelude::*,
};

/// To detect writes through a file mapping of up to this length, the shim compares all of it with a copy. That costs
/// about as much as asking the harness which pages were touched.
const SMALL_MAPPING_BYTES: usize = 32 * PAGE_SIZE;

/// One process's shared mappings of files on the simulated disk.
pub type Mappings = SlotTable<Mapping, DISK_MAPPINGS_MAX>;

/// A `MAP_SHARED` mapping of a file on the simulated disk, which the shim tracks to detect writes through memory.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Mapping {
    /// The start of the mapping in the program's memory.
    start: Ptr<u8>,
    /// The length in bytes, or zero if this slot of the table is free.
    length: usize,
    /// The file offset that is mapped at `start`.
    offset: usize,
    inode: u64,
    /// The address of the shadow copy, which holds the contents as of the last comparison. Zero for a read-only
    /// mapping.
    shadow: usize,
    /// The id under which the harness watches this mapping's page table entries, or [`UNWATCHED`].
    watch_id: u64,
    /// Non-zero if part of the range is not mapped, as after `MADV_DONTFORK`. Other memory may move into the gap, so
    /// the page table entries of the range must not be dropped again. This is not a `bool`, because the type must be
    /// [`Plain`].
    has_gap: usize,
    /// The file's count of failed syncs when it was mapped, or when `msync` last reported one.
    seen_errors: u64,
}

// SAFETY: all fields are 64-bit integers or pointers, so there is no padding, and any bit pattern is valid.
unsafe impl Plain for Mapping {
    const HAS_POINTERS: bool = true;
}

impl Mapping {
    /// Returns whether this is an unused slot in the table of mappings.
    fn is_free(&self) -> bool {
        self.length == 0
    }

    /// Returns whether the mapping overlaps a range of memory. An empty range counts as one byte.
    fn overlaps(&self, range: Bytes) -> bool {
        let start = self.start.address();
        let range_start = range.at.address();
        !self.is_free() && start < range_start.saturating_add(range.length.max(1)) && range_start < start + self.length
    }

    /// Returns the range of file offsets that is mapped.
    fn file_range(&self) -> Range<usize> {
        self.offset..self.offset + self.length
    }

    /// Returns the file offset that is mapped at `address`, clamped to the mapped range.
    fn clamped_file_offset(&self, address: usize) -> usize {
        self.offset + address.saturating_sub(self.start.address()).min(self.length)
    }
}

/// Forwards `mmap`, and returns the new address. It patches executable files, registers shared memory for futexes, and
/// starts tracking writes through shared mappings of the simulated disk.
pub fn mmap(task: &mut Task, requested: Bytes, protection: u32, flags: u32, fd: Fd, offset: usize) -> Result {
    /// A `MAP_NORESERVE` mapping of at least this size does not count towards the default memory limit.
    const LARGE_RESERVATION_BYTES: usize = 1 << 28;

    let length = requested.length;
    let is_shared = flags & MAP_SHARED_VALIDATE != MAP_PRIVATE;
    let is_anonymous = flags & MAP_ANONYMOUS != 0;
    let is_fixed = flags & MAP_FIXED != 0;
    let is_writable = protection & PROT_WRITE != 0;
    let shared_file = if is_shared && !is_anonymous { real::fstat(fd).ok() } else { None };

    if is_fixed && is_anonymous && is_writable {
        busy::on_heap_growth(task, length);
    }
    if is_fixed {
        untrack_range(task, requested);
    }
    // The real data limit also counts memory that a program only reserves, such as the stacks of its threads.
    let is_reservation = (flags & MAP_NORESERVE != 0 && length >= LARGE_RESERVATION_BYTES) || flags & MAP_STACK != 0;
    if is_reservation && !limits::has_data_limit(task) {
        raise_real_data_limit(length)?;
    }

    let address =
        large_maps::map_aligned(task, requested, protection, flags, fd, offset).map_or_else(|| task.forward(), Ok)?;
    // SAFETY: the kernel has just given this address to the program.
    let start = unsafe { Ptr::from_address(address) };

    if !is_shared && !is_anonymous && protection & PROT_EXEC != 0 {
        mapped_code::patch(task, fd, Bytes { at: start, length }, offset, protection);
    }
    if is_shared {
        task.local.stall_points.shares_memory |= is_writable;
        shared::add_region(task, address, length, shared_file.map(|stat| (stat.st_dev, stat.st_ino)), offset);
    }
    if let Some(stat) = shared_file.filter(|stat| record::is_on_disk(task, stat)) {
        record::file_metadata(task, stat.st_ino).size = stat.st_size;
        written::note_mapping(task, fd, &stat);
        stat::pin_times(task, &stat);
        let seen_errors = record::file_metadata(task, stat.st_ino).errors.into();
        let mapping = Mapping {
            start,
            length,
            offset,
            inode: stat.st_ino,
            shadow: 0,
            watch_id: UNWATCHED,
            has_gap: 0,
            seen_errors,
        };
        let mapping = if is_writable { attach_shadow(task, mapping, Some(fd)) } else { Ok(mapping) };
        if !mapping.is_ok_and(|mapping| task.local.mappings.add(mapping, Mapping::is_free)) {
            turn::table_full(task, Table::Mappings);
        }
    }
    Ok(address)
}

/// Raises the real soft `RLIMIT_DATA` by `bytes`, as far as the hard limit allows.
fn raise_real_data_limit(bytes: usize) -> Result<()> {
    let limit = limits::real_limit(RLIMIT_DATA)?;
    let raised = Rlimit { rlim_cur: limit.rlim_cur.saturating_add(bytes).min(limit.rlim_max), ..limit };
    // SAFETY: the call only reads the structure.
    let _ = unsafe { sys!(__NR_setrlimit, RLIMIT_DATA, lend(&raised)) };
    Ok(())
}

/// Starts tracking writes to a file mapping: allocates a shadow copy with the file's current contents, and registers
/// the mapping with the harness. Returns the updated mapping. `fd` is the file's descriptor during `mmap`, and `None`
/// otherwise.
fn attach_shadow(task: &mut Task, mut mapping: Mapping, fd: Option<Fd>) -> Result<Mapping> {
    // Child processes that inherit the mapping share its shadow too. Shared memory also does not count as data for
    // `RLIMIT_DATA`.
    let map_shadow = || real::map_anonymous(0, mapping.length, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE);
    mapping.shadow = limits::without_memory_limits(map_shadow)?;
    mapping.watch_id = register_with_harness(task, mapping, fd);

    task.files.set_mapped_writable(mapping.inode);
    // A store of unchanged bytes would rescue a page that a failed sync dropped, but no comparison can see it. So
    // assume that the program stores to every page.
    let dirties_pages = mapping.seen_errors != 0;

    for_each_suspect_page(task, mapping, |task, page_offset, shadow_page| {
        let file_offset = mapping.offset + page_offset;
        match fd {
            // Prefer `pread`, because a read through the mapping would fill a hole in the file.
            Some(fd) => _ = real::pread(fd, shadow_page, file_offset),
            None => _ = mapping.start.element(page_offset).read(shadow_page),
        }
        if dirties_pages && let Some(first_byte) = shadow_page.get(..1) {
            let fields = [mapping.inode, file_offset as u64, 0];
            record::push_without_mmap_check(task, Kind::WriteThroughMemory, fields, &[first_byte]);
        }
    });
    drop_page_table_entries(&mut mapping);
    Ok(mapping)
}

/// Tells the harness about a new writable file mapping, so that it can track which pages are touched. Returns the id
/// that the harness gave the mapping, or [`UNWATCHED`] for a small mapping, which needs no tracking.
fn register_with_harness(task: &mut Task, mapping: Mapping, fd: Option<Fd>) -> u64 {
    if mapping.length <= SMALL_MAPPING_BYTES {
        send_page_request(task, Request::MapSmall, mapping.inode, mapping.file_range());
        return UNWATCHED;
    }
    let pages = &mut *task.pages;
    pages.note_mapped(mapping.inode);
    pages.address = mapping.start.address() as u64;
    pages.descriptor = fd.map_or(-1, |fd| fd.0);
    send_page_request(task, Request::Map, mapping.inode, mapping.file_range());
    task.pages.watch
}

/// Sends the harness one of the requests that track which pages of a mapped file may have changed, so that the shim
/// compares only those pages to detect writes.
///
/// The request covers the pages that contain the byte range `bytes` of the file. The thread waits until the harness has
/// handled it, and any response is in `task.pages`.
fn send_page_request(task: &mut Task, request: Request, inode: u64, bytes: Range<usize>) {
    let pages = &mut *task.pages;
    pages.request = request;
    pages.inode = inode;
    pages.range = [bytes.start / PAGE_SIZE, bytes.end.div_ceil(PAGE_SIZE)].map(|page| page as u64);
    turn::ask_harness(task, LISTS_PAGES);
}

/// Tells the harness that a byte range of a file may have changed in a way that no page table shows, as by `write`.
/// When the shim next checks a large mapping of that file for writes, it then compares those pages too.
pub fn note_change(task: &mut Task, inode: u64, bytes: Range<usize>) {
    if !bytes.is_empty() && task.pages.may_be_mapped(inode) {
        send_page_request(task, Request::Change, inode, bytes);
    }
}

/// Asks the harness to track the touched pages of the large file mappings that the child of a `fork` inherited. The
/// child has a page table of its own, so the parent's registrations do not cover it.
pub fn register_inherited_mappings(task: &mut Task) {
    for index in 0..task.local.mappings.len() {
        let mut mapping = task.local.mappings[index];
        if !mapping.is_free() && mapping.watch_id != UNWATCHED {
            mapping.watch_id = register_with_harness(task, mapping, None);
            // This detects the gaps that `MADV_DONTFORK` leaves, before the child can map anything into them.
            drop_page_table_entries(&mut mapping);
            task.local.mappings[index] = mapping;
        }
    }
}

/// Drops the page table entries of a large, watched file mapping, so that the harness can see which pages are touched
/// from now on. The file keeps the data. If part of the range is unmapped, this sets `has_gap`.
fn drop_page_table_entries(mapping: &mut Mapping) {
    if mapping.watch_id != UNWATCHED && mapping.length > SMALL_MAPPING_BYTES && mapping.has_gap == 0 {
        // SAFETY: the range is a shared file mapping, whose contents `MADV_DONTNEED` does not change.
        let result = unsafe { sys!(__NR_madvise, mapping.start.address(), mapping.length, MADV_DONTNEED) };
        mapping.has_gap = result.is_err().into();
    }
}

/// Stops tracking writes to a file mapping that is going away: frees the shadow copy that it was compared with, and
/// tells the harness. The caller must then replace the mapping's entry in the table.
fn release_shadow(task: &mut Task, mapping: Mapping) {
    if mapping.shadow != 0 {
        // SAFETY: `attach_shadow` mapped this range. No slice of it exists, and the callers replace the entry.
        let _ = unsafe { sys!(__NR_munmap, mapping.shadow, mapping.length) };
    }
    if mapping.watch_id != UNWATCHED {
        task.pages.watch = mapping.watch_id;
        send_page_request(task, Request::Unmap, mapping.inode, mapping.file_range());
    }
}

/// Calls `visit` for each page of a file mapping that may have changed since it was last copied to the mapping's shadow
/// copy, up to the end of the file. For a small mapping, that is every page. `visit` gets the page's offset in the
/// mapping, and its part of the shadow copy.
fn for_each_suspect_page(task: &mut Task, mapping: Mapping, mut visit: impl FnMut(&mut Task, usize, &mut [u8])) {
    let file_size = task.files.get(mapping.inode).map_or(0, |file| file.size as usize);
    let length = mapping.length.min(file_size.saturating_sub(mapping.offset));
    // SAFETY: `attach_shadow` mapped the memory. Only this function uses it, and no other thread runs while it does.
    let shadow = unsafe { core::slice::from_raw_parts_mut(mapping.shadow as *mut u8, length) };
    let mut visit_page = |task: &mut Task, page_offset: usize| {
        visit(task, page_offset, &mut shadow[page_offset..length.min(page_offset + PAGE_SIZE)]);
    };

    if mapping.length <= SMALL_MAPPING_BYTES {
        for page_offset in (0..length).step_by(PAGE_SIZE) {
            visit_page(task, page_offset);
        }
        return;
    }

    // The harness returns a long list of pages in several batches.
    let mut request = Request::List;
    let mut batch_start = mapping.offset;
    loop {
        task.pages.watch = mapping.watch_id;
        send_page_request(task, request, mapping.inode, batch_start..mapping.offset + length);
        let mut index = 0;
        while let Some(page) = task.pages.listed_page(index) {
            visit_page(task, page as usize * PAGE_SIZE - mapping.offset);
            index += 1;
        }
        let Some(next_page) = task.pages.rest() else { return };
        request = Request::ListMore;
        batch_start = next_page as usize * PAGE_SIZE;
    }
}

/// Records for the disk model everything that changed in this process's shared file mappings since the last comparison.
pub fn record_changes(task: &mut Task) {
    for index in 0..task.local.mappings.len() {
        let mapping = task.local.mappings[index];
        if !mapping.is_free() && mapping.shadow != 0 {
            record_changed_pages(task, mapping);
            drop_page_table_entries(&mut task.local.mappings[index]);
        }
    }
}

/// Detects writes through one file mapping by comparing it with its shadow copy, and brings the copy up to date. For
/// each page that differs, it records one write, from the first to the last changed byte.
#[inline(never)]
fn record_changed_pages(task: &mut Task, mapping: Mapping) {
    let mut page_buffer = [0; PAGE_SIZE];
    // The file range from the first to the last page that could not be read.
    let mut unreadable = None::<Range<usize>>;
    for_each_suspect_page(task, mapping, |task, page_offset, shadow_page| {
        let file_offset = mapping.offset + page_offset;
        let current = &mut page_buffer[..shadow_page.len()];
        if mapping.start.element(page_offset).read(current).is_err() {
            unreadable.get_or_insert(file_offset..file_offset).end = file_offset + PAGE_SIZE;
        } else if current != shadow_page {
            let differs = |index: &usize| current[*index] != shadow_page[*index];
            let first = (0..current.len()).find(differs).unwrap_or(0);
            let last = (0..current.len()).rfind(differs).unwrap_or(0);
            shadow_page.copy_from_slice(current);
            let fields = [mapping.inode, (file_offset + first) as u64, 0];
            record::push_without_mmap_check(task, Kind::WriteThroughMemory, fields, &[&current[first..=last]]);
            written::note_mapped_write(task, mapping.inode, file_offset + first, &current[first..=last]);
        }
    });
    // Unreadable pages must be compared later, for example after `mprotect` has made them readable again.
    note_change(task, mapping.inode, unreadable.unwrap_or_default());
}

/// Forwards `madvise`. Some kinds of advice drop page table entries or punch a hole, which would hide a change. So any
/// mapped file pages in the range are first marked for comparison with their shadow copy.
///
/// The result must not depend on the host. So advice that only newer kernels have, such as `MADV_GUARD_INSTALL`, fails
/// everywhere, and programs fall back as they do on Linux 6.1.
pub fn madvise(task: &mut Task, range: Bytes, advice: u32) -> Result {
    note_changes_in_memory_range(task, range);
    // SAFETY: the range is the program's, and no substitute below changes more memory than the program's own advice.
    let advise = |advice: u32| unsafe { sys!(__NR_madvise, range.at, range.length, advice) };
    match advice {
        // The host would zero the pages whenever it runs short of memory.
        MADV_FREE => advise(MADV_COLD),
        // The host may lack KSM or transparent huge pages. These are only hints, so a valid range is enough.
        MADV_MERGEABLE..=MADV_NOHUGEPAGE => task.forward().or_else(|_| advise(MADV_NORMAL)),
        // The machine locks no memory, and Linux has this only since 5.18.
        MADV_DONTNEED_LOCKED => advise(MADV_DONTNEED),
        ..MADV_DONTNEED_LOCKED => task.forward(),
        _ => Err(EINVAL),
    }
}

/// Tells the harness that all file pages that are mapped in a range of this process's memory may have changed.
fn note_changes_in_memory_range(task: &mut Task, range: Bytes) {
    for index in 0..task.local.mappings.len() {
        let mapping = task.local.mappings[index];
        if mapping.overlaps(range) {
            let start = mapping.clamped_file_offset(range.at.address());
            let end = mapping.clamped_file_offset(range.at.address().saturating_add(range.length));
            note_change(task, mapping.inode, start..end);
        }
    }
}

/// Returns the first file on the simulated disk that `msync` would sync for a range of memory.
pub fn first_synced_inode(task: &Task, range: Bytes) -> Option<u64> {
    let is_valid = range.length > 0 && range.at.address().is_multiple_of(PAGE_SIZE);
    lowest_mapping(task, range).filter(|_| is_valid).map(|mapping| mapping.inode)
}

/// Returns the shared mapping of the simulated disk that has the lowest address among those that overlap `range`.
fn lowest_mapping(task: &Task, range: Bytes) -> Option<Mapping> {
    let overlapping = task.local.mappings.iter().filter(|mapping| mapping.overlaps(range));
    overlapping.min_by_key(|mapping| mapping.start.address()).copied()
}

/// Records an `MS_SYNC` as a sync of the corresponding range of each mapped file. No real sync is made.
pub fn msync(task: &mut Task, range: Bytes, Flags(flags): Flags<{ MS_SYNC | MS_ASYNC | MS_INVALIDATE }>) -> Result<()> {
    if !range.at.address().is_multiple_of(PAGE_SIZE) {
        return Err(EINVAL);
    }
    if flags & MS_SYNC != 0 {
        if flags & MS_ASYNC != 0 {
            return Err(EINVAL);
        }
        sync_mappings(task, range)?;
    }
    // SAFETY: with `MS_ASYNC`, the call only checks that the whole range is mapped.
    unsafe { sys!(__NR_msync, range.at, range.length, MS_ASYNC) }.map(drop)
}

/// Syncs the file pages that are mapped in a range of memory, in the order of their addresses.
fn sync_mappings(task: &mut Task, mut range: Bytes) -> Result<()> {
    while range.length > 0
        && let Some(mapping) = lowest_mapping(task, range)
    {
        let address = range.at.address();
        let start = mapping.clamped_file_offset(address);
        let end = mapping.clamped_file_offset(address.saturating_add(range.length)).next_multiple_of(PAGE_SIZE);
        let has_work = true;
        record::wait_for_sync(task, has_work);
        record::apply_disk_faults(task, mapping.inode, Affected::Sync)?;
        report_failed_sync(task, mapping)?;
        record::push(task, Kind::Sync, [mapping.inode, start as u64, end as u64], &[]);
        (_, range) = range.split(mapping.start.address() + mapping.length - address);
    }
    Ok(())
}

/// Fails once with `EIO` if a failed sync of a descriptor has dropped data since the file was mapped.
fn report_failed_sync(task: &mut Task, synced: Mapping) -> Result<()> {
    let errors = u64::from(record::file_metadata(task, synced.inode).errors);
    if errors == synced.seen_errors {
        return Ok(());
    }
    let is_synced = |mapping: &Mapping| !mapping.is_free() && mapping.start.address() == synced.start.address();
    if let Some(index) = task.local.mappings.iter().position(is_synced) {
        task.local.mappings[index].seen_errors = errors;
    }
    Err(EIO)
}

/// Forwards `munmap`, after recording any writes through the range and removing it from the shim's tables.
pub fn munmap(task: &mut Task, range: Bytes) -> Result {
    untrack_range(task, range);
    task.forward()
}

/// Prepares for a range of memory to be unmapped or replaced. It records pending writes through file mappings, and
/// removes the range from the tables of breakpoints, stall points, shared regions and file mappings.
///
/// A file mapping may lose its start or its end. Removing its middle is not supported, and ends the run.
fn untrack_range(task: &mut Task, range: Bytes) {
    let start = range.at.address();
    let end = start.wrapping_add(range.length.next_multiple_of(PAGE_SIZE));
    task.local.breakpoints.forget(start, end);
    task.local.stall_points.forget(start, end);
    if task.local.regions.remove_range(start, end).is_none() {
        turn::table_full(task, Table::Regions);
    }
    record_changes(task);
    note_changes_in_memory_range(task, range);

    for index in 0..task.local.mappings.len() {
        let mut mapping = task.local.mappings[index];
        let mapping_start = mapping.start.address();
        let mapping_end = mapping_start + mapping.length.next_multiple_of(PAGE_SIZE);
        if mapping.is_free() || end <= mapping_start || mapping_end <= start {
            continue;
        }

        let loses_start = start <= mapping_start;
        let loses_end = mapping_end <= end;
        match (loses_start, loses_end) {
            (true, true) => {
                release_shadow(task, mapping);
                mapping.length = 0;
            }
            (false, true) => mapping.length = start - mapping_start,
            (true, false) => {
                let removed = end - mapping_start;
                mapping.start = mapping.start.element(removed);
                mapping.offset += removed;
                mapping.length -= removed;
                if mapping.shadow != 0 {
                    mapping.shadow += removed;
                }
            }
            (false, false) => turn::unsupported(task, [start, range.length]),
        }
        task.local.mappings[index] = mapping;
    }
}

/// Forwards `mremap`, and updates the tables of file mappings and shared regions. Remapping only part of a shared
/// mapping of the simulated disk is not supported, and ends the run.
pub fn mremap(task: &mut Task, range: Bytes, new_length: usize) -> Result {
    let is_exactly_range = |mapping: &Mapping| {
        mapping.start.address() == range.at.address()
            && mapping.length.div_ceil(PAGE_SIZE) == range.length.div_ceil(PAGE_SIZE)
    };
    reject_overlapping_mappings(task, range, |mapping| !is_exactly_range(mapping));
    let tracked_index = task.local.mappings.iter().position(|mapping| !mapping.is_free() && is_exactly_range(mapping));
    if tracked_index.is_some() {
        record_changes(task);
    }

    let address = task.forward()?;

    if let Some(index) = tracked_index {
        let old = task.local.mappings[index];
        // SAFETY: the kernel has just given this address to the program.
        let start = unsafe { Ptr::from_address(address) };
        release_shadow(task, old);
        let moved = Mapping { start, length: new_length, ..old };
        let moved = if old.shadow == 0 { Ok(moved) } else { attach_shadow(task, moved, None) };
        task.local.mappings[index] = moved.unwrap_or_else(|_| turn::table_full(task, Table::Mappings));
    }
    if task.local.regions.remap(range.at.address(), range.length, address, new_length).is_none() {
        turn::table_full(task, Table::Regions);
    }
    Ok(address)
}

/// Forwards `mprotect`. Making a read-only shared mapping of the simulated disk writable ends the run, because that
/// mapping has no shadow copy with which to detect writes.
pub fn mprotect(task: &mut Task, range: Bytes, protection: u32) -> Result {
    reject_overlapping_mappings(task, range, |mapping| protection & PROT_WRITE != 0 && mapping.shadow == 0);
    task.forward()
}

/// Ends the run with an "unsupported call" error if `range` overlaps a shared mapping of the simulated disk for which
/// `is_unsupported` returns true.
fn reject_overlapping_mappings(task: &mut Task, range: Bytes, is_unsupported: impl Fn(&Mapping) -> bool) {
    if task.local.mappings.iter().any(|mapping| mapping.overlaps(range) && is_unsupported(mapping)) {
        turn::unsupported(task, [range.at.address(), range.length]);
    }
}
