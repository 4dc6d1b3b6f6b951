//! A heap for the code of processes, in which each run of a plan gets the same addresses.
//!
//! Hashers such as ahash and foldhash seed themselves from the address of an allocation. In libc's heap, that address
//! would depend on the run's options, because the trace, the log and the report allocate there too. So this module
//! defines `malloc` and its relatives. While a process's own code runs, they serve small blocks from a heap at a fixed
//! address. All other calls go to the next definition, which is normally libc's.
//!
//! The definitions are weak, so a program that links another `malloc` keeps it, and has no such heap.
#![allow(unsafe_code)]

use std::{
    cell::Cell,
    ffi::{c_int, c_void},
    hint::black_box,
    mem, ptr,
    sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering::Relaxed},
};

use harness::pool::worker::layout;

use crate::task;

const BASE: usize = layout::HUGE_PAGES_START - FIRST_BYTES;

/// The heap begins with this many bytes in small pages. Clearing a huge page would take a tenth of a short run.
const FIRST_BYTES: usize = 128 << 10;

/// The heap then grows in steps of this size, which are aligned for huge pages.
const GROWTH_BYTES: usize = 4 << 20;

/// The alignment of all blocks, and the difference between two small sizes.
const STEP: usize = 16;

/// Larger blocks come from libc, which can return them to the kernel.
const BLOCK_BYTES_MAX: usize = 64 << 10;

/// Sizes up to this one grow by [`STEP`], and larger ones by [`LARGE_STEP`].
const SMALL_BYTES_MAX: usize = 2 << 10;
const LARGE_STEP: usize = 512;
const CLASSES: usize = class_of(BLOCK_BYTES_MAX) + 1;

/// A heap of this size merges its free blocks before it grows.
const FIRST_MERGE_BYTES: usize = 16 << 20;

/// A failed request above this size is the mistake of its process, such as a corrupt length.
const MODEST_BYTES_MAX: usize = 256 << 20;

/// The bytes that are mapped at [`BASE`].
static MAPPED: AtomicUsize = AtomicUsize::new(0);

/// Whether an allocation of a run has failed. An abort then says nothing about the process that was running.
static IS_EXHAUSTED: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether this thread uses the heap. Any other thread leaks the blocks that it frees.
    static IS_OWNER: Cell<bool> = const { Cell::new(false) };
    /// The last freed block of each size. Each holds the address of the one before.
    static FREED: [Cell<*mut u8>; CLASSES] = const { [const { Cell::new(ptr::null_mut()) }; CLASSES] };
    /// The addresses from which new blocks are cut.
    static UNUSED: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
    /// Further such ranges, which merging has made.
    static MERGED: Cell<Vec<(usize, usize)>> = const { Cell::new(Vec::new()) };
    /// The size of the heap at which it merges next.
    static MERGE_AT: Cell<usize> = const { Cell::new(FIRST_MERGE_BYTES) };
}

/// The bytes in front of each allocation.
#[derive(Clone, Copy)]
#[repr(C)]
struct Header {
    class: u32,
    /// The distance from the block's beginning to the allocation.
    offset: u32,
}

const HEADER_BYTES: usize = size_of::<Header>();

/// Makes the processes on this thread use the heap, if they can. No other thread may use it any more.
pub(crate) fn own() {
    // Compilers know that `malloc` reads no globals, so the calls go through pointers.
    let (malloc, free): (Malloc, Free) = black_box((libc::malloc, libc::free));
    IS_OWNER.set(ptr::fn_addr_eq(malloc, our_malloc as Malloc) && ptr::fn_addr_eq(free, our_free as Free) && grow());
}

#[inline]
pub(crate) fn is_owned() -> bool {
    IS_OWNER.get()
}

pub(crate) fn is_exhausted() -> bool {
    IS_EXHAUSTED.load(Relaxed)
}

#[cold]
fn grow() -> bool {
    let end = BASE + MAPPED.load(Relaxed);
    let bytes = if end == BASE { FIRST_BYTES } else { GROWTH_BYTES };
    // SAFETY: `MAPPED` only grows.
    if !unsafe { layout::map_heap(end, bytes) } {
        return false;
    }
    MAPPED.fetch_add(bytes, Relaxed);
    // Blocks begin and end `HEADER_BYTES` before a multiple of `STEP`.
    let (start, old_end) = UNUSED.get();
    let start = if old_end == end - HEADER_BYTES { start } else { (end - HEADER_BYTES).max(BASE + HEADER_BYTES) };
    if old_end != end - HEADER_BYTES {
        free_range(UNUSED.get());
    }
    UNUSED.set((start, end + bytes - HEADER_BYTES));
    true
}

#[inline]
const fn class_of(block_bytes: usize) -> usize {
    match block_bytes {
        ..=SMALL_BYTES_MAX => block_bytes.div_ceil(STEP),
        _ => SMALL_BYTES_MAX / STEP + (block_bytes - SMALL_BYTES_MAX).div_ceil(LARGE_STEP),
    }
}

const fn bytes_of(class: usize) -> usize {
    match class.checked_sub(SMALL_BYTES_MAX / STEP) {
        Some(large) => SMALL_BYTES_MAX + large * LARGE_STEP,
        None => class * STEP,
    }
}

#[inline]
pub(crate) fn contains(allocation: *mut c_void) -> bool {
    allocation.addr().wrapping_sub(BASE) < MAPPED.load(Relaxed)
}

/// Returns `None` if the allocation belongs into libc's heap. `align` is a power of two.
#[inline(always)]
pub(crate) fn allocate(bytes: usize, align: usize) -> Option<*mut c_void> {
    let block_bytes = bytes.saturating_add(HEADER_BYTES + align.saturating_sub(STEP));
    if !task::is_in_process() || !IS_OWNER.get() || block_bytes > BLOCK_BYTES_MAX {
        return None;
    }
    let class = class_of(block_bytes);
    // SAFETY: a block has one owner or one place in a list. It begins `HEADER_BYTES` before a multiple of `STEP`, so
    // its size leaves room for the header, the padding and the allocation.
    let allocation = FREED.try_with(|freed| unsafe {
        let mut block = freed[class].get();
        if block.is_null() {
            block = new_block(bytes_of(class))?;
        } else {
            freed[class].set(block.cast::<*mut u8>().read());
        }
        let offset = ((block.addr() + HEADER_BYTES + align - 1) & !(align - 1)) - block.addr();
        block.add(offset).cast::<Header>().sub(1).write(Header { class: class as u32, offset: offset as u32 });
        Some(block.add(offset).cast())
    });
    // Unlike `with`, `try_with` is inlined.
    allocation.ok()?
}

fn new_block(bytes: usize) -> Option<*mut u8> {
    if UNUSED.get().0 + bytes > UNUSED.get().1 && !task::outside_process(find_room) {
        return None;
    }
    let (start, end) = UNUSED.get();
    UNUSED.set((start + bytes, end));
    Some(ptr::with_exposed_provenance_mut(start))
}

/// Makes [`UNUSED`] large enough for any block.
#[cold]
fn find_room() -> bool {
    let (mut ranges, mapped) = (MERGED.take(), MAPPED.load(Relaxed));
    if ranges.is_empty() && mapped >= MERGE_AT.get() {
        ranges = merge_free_blocks();
        // Without this, a fragmented heap would merge at each step of its growth.
        if ranges.iter().map(|(start, end)| end - start).sum::<usize>() < mapped / 4 {
            MERGE_AT.set(mapped + mapped / 2);
        }
    }
    let range = ranges.pop();
    MERGED.set(ranges);
    range.map(|range| free_range(UNUSED.replace(range))).is_some() || grow()
}

/// Joins adjacent free blocks, so that they can serve other sizes. Returns the ranges that fit any block.
fn merge_free_blocks() -> Vec<(usize, usize)> {
    let mut ranges = Vec::new();
    for class in 0..CLASSES {
        let mut block = FREED.with(|freed| freed[class].replace(ptr::null_mut()));
        while !block.is_null() {
            ranges.push((block.expose_provenance(), block.addr() + bytes_of(class)));
            // SAFETY: a free block begins with the address of the next one.
            block = unsafe { block.cast::<*mut u8>().read() };
        }
    }
    ranges.sort_unstable();
    ranges.dedup_by(|next, merged| {
        let is_adjacent = merged.1 == next.0;
        merged.1 = if is_adjacent { next.1 } else { merged.1 };
        is_adjacent
    });
    ranges.extract_if(.., |(start, end)| *end - *start < BLOCK_BYTES_MAX).for_each(free_range);
    ranges
}

/// Cuts a range that holds no allocation into free blocks. It must be shorter than the largest block.
fn free_range((mut start, end): (usize, usize)) {
    while start < end {
        let class = class_of(end - start + 1) - 1;
        let block = ptr::with_exposed_provenance_mut::<u8>(start);
        // SAFETY: the range is mapped and unused, and its length is a multiple of `STEP`.
        FREED.with(|freed| unsafe { block.cast::<*mut u8>().write(freed[class].replace(block)) });
        start += bytes_of(class);
    }
}

/// Frees an allocation.
///
/// # Safety
/// It must be live, and in this heap.
#[inline]
pub(crate) unsafe fn release(allocation: *mut c_void) {
    if IS_OWNER.get() {
        // SAFETY: `allocate` has written the header, and each block has room for an address.
        unsafe {
            let header = allocation.cast::<Header>().sub(1).read();
            let block = allocation.cast::<u8>().sub(header.offset as usize);
            FREED.with(|freed| block.cast::<*mut u8>().write(freed[header.class as usize].replace(block)));
        }
    }
}

/// Returns the usable size of a live allocation in this heap.
unsafe fn usable_bytes(allocation: *mut c_void) -> usize {
    // SAFETY: `allocate` has written the header.
    let header = unsafe { allocation.cast::<Header>().sub(1).read() };
    bytes_of(header.class as usize) - header.offset as usize
}

fn note_failure(bytes: usize, allocation: *mut c_void) -> *mut c_void {
    if allocation.is_null() && IS_OWNER.get() && bytes <= MODEST_BYTES_MAX {
        IS_EXHAUSTED.store(true, Relaxed);
    }
    allocation
}

type Malloc = unsafe extern "C" fn(usize) -> *mut c_void;
type Free = unsafe extern "C" fn(*mut c_void);

/// Calls the next definition of a function. An old `dlsym` allocates, but accepts the result `$while_resolving`.
macro_rules! next {
    ($name:literal ($($argument:ident: $type:ty),*) -> $result:ty, $while_resolving:expr) => {{
        static NEXT: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
        thread_local!(static IS_RESOLVING: Cell<bool> = const { Cell::new(false) });
        if NEXT.load(Relaxed).is_null() && !IS_RESOLVING.replace(true) {
            NEXT.store(libc::dlsym(libc::RTLD_NEXT, $name.as_ptr()), Relaxed);
        }
        match mem::transmute::<*mut c_void, Option<unsafe extern "C" fn($($type),*) -> $result>>(NEXT.load(Relaxed)) {
            Some(next) => next($($argument),*),
            None => $while_resolving,
        }
    }};
}

// SAFETY, for all functions below: their callers obey libc's rules, and each allocation returns to the heap that it is
// from, which its address shows.

unsafe extern "C" fn our_malloc(bytes: usize) -> *mut c_void {
    allocate(bytes, STEP).unwrap_or_else(|| {
        note_failure(bytes, unsafe { next!(c"malloc"(bytes: usize) -> *mut c_void, ptr::null_mut()) })
    })
}

unsafe extern "C" fn our_calloc(count: usize, bytes: usize) -> *mut c_void {
    unsafe {
        let total = count.saturating_mul(bytes);
        let ours = allocate(total, STEP).inspect(|allocation| allocation.cast::<u8>().write_bytes(0, total));
        ours.unwrap_or_else(|| {
            note_failure(total, next!(c"calloc"(count: usize, bytes: usize) -> *mut c_void, ptr::null_mut()))
        })
    }
}

unsafe extern "C" fn our_posix_memalign(out: *mut *mut c_void, align: usize, bytes: usize) -> c_int {
    unsafe {
        match align.is_power_of_two().then(|| allocate(bytes, align.max(STEP))).flatten() {
            Some(allocation) => out.write(allocation),
            None => {
                return next!(c"posix_memalign"(out: *mut *mut c_void, align: usize, bytes: usize) -> c_int, libc::ENOMEM);
            }
        }
        0
    }
}

unsafe extern "C" fn our_free(allocation: *mut c_void) {
    unsafe {
        if !contains(allocation) {
            next!(c"free"(allocation: *mut c_void) -> (), ());
        } else {
            release(allocation);
        }
    }
}

unsafe extern "C" fn our_realloc(old: *mut c_void, bytes: usize) -> *mut c_void {
    unsafe {
        if old.is_null() {
            return our_malloc(bytes);
        } else if !contains(old) {
            return note_failure(
                bytes,
                next!(c"realloc"(old: *mut c_void, bytes: usize) -> *mut c_void, ptr::null_mut()),
            );
        }
        let usable = usable_bytes(old);
        if (usable / 2..=usable).contains(&bytes) {
            return old;
        }
        let new = our_malloc(bytes);
        if !new.is_null() {
            new.cast::<u8>().copy_from_nonoverlapping(old.cast(), usable.min(bytes));
            our_free(old);
        }
        new
    }
}

unsafe extern "C" fn our_malloc_usable_size(allocation: *mut c_void) -> usize {
    unsafe {
        if contains(allocation) {
            return usable_bytes(allocation);
        }
        next!(c"malloc_usable_size"(allocation: *mut c_void) -> usize, 0)
    }
}

/// Defines weak aliases, for which stable Rust has no attribute.
macro_rules! weak {
    ($($name:literal = $function:ident),*) => {
        $(std::arch::global_asm!(concat!(".weak ", $name), concat!(".set ", $name, ", {}"), sym $function);)*
    };
}

weak!(
    "malloc" = our_malloc,
    "calloc" = our_calloc,
    "posix_memalign" = our_posix_memalign,
    "free" = our_free,
    "realloc" = our_realloc,
    "malloc_usable_size" = our_malloc_usable_size
);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{process::ProcessId, task::TaskId};

    #[test]
    fn each_size_fits_into_its_class() {
        for bytes in 1..=BLOCK_BYTES_MAX {
            let class = class_of(bytes);
            assert!(class < CLASSES && bytes_of(class) >= bytes && bytes_of(class - 1) < bytes, "{bytes}");
        }
    }

    #[test]
    fn only_a_process_gets_blocks_and_they_keep_their_content_and_alignment() {
        #[repr(align(256))]
        struct Aligned(#[expect(dead_code, reason = "it gives the type a size")] u8);

        own();
        let is_ours = |address: *const u8| contains(black_box(address).cast_mut().cast());
        task::enter(TaskId { process: ProcessId::from_index(0), incarnation: 1, name: "" });
        let (aligned, observed) = (Box::new(Aligned(0)), task::outside_process(|| Box::new(0)));
        let aligned = ptr::from_ref(&*aligned).cast::<u8>();
        assert!(is_ours(aligned) && aligned.addr().is_multiple_of(256) && !is_ours(&*observed));

        drop(black_box(vec![7_u8; 100]));
        let mut bytes = black_box(vec![0_u8; 100]);
        assert!(is_ours(bytes.as_ptr()) && bytes.iter().all(|byte| *byte == 0));
        for (fill, length) in (1..).zip([101, 3_000, 40, 60_000, 100_000]) {
            bytes.fill(fill);
            let kept = bytes.len().min(length);
            bytes.resize(length, 0);
            bytes.shrink_to_fit();
            assert!(bytes[..kept].iter().all(|byte| *byte == fill), "{length}");
        }
        assert!(!is_ours(bytes.as_ptr()));

        // Each round needs 4 MiB in blocks of another size, and a few of its blocks stay.
        let mut kept = Vec::new();
        for (fill, size) in (0..40).zip((1_000..).step_by(600)) {
            kept.push((fill, black_box(vec![vec![fill; size]; (4 << 20) / size]).swap_remove(7)));
        }
        assert!(kept.iter().all(|(fill, block)| is_ours(block.as_ptr()) && block.iter().all(|byte| byte == fill)));
        assert!(MAPPED.load(Relaxed) <= 2 * FIRST_MERGE_BYTES);
        task::leave();
    }
}
