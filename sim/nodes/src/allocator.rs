//! An allocator that makes simulations faster.
//!
//! A run allocates and frees many small blocks. During the run, its thread keeps freed blocks in one free list per
//! size, and reuses them. All blocks come from the system allocator and return to it after the run, so any thread may
//! free any block.
//!
//! In a worker, the blocks of processes come from their own [heap] instead, without the detour through `malloc`.
//!
//! A committed write makes about 150 allocations, mostly for messages, frames and records that pass between tasks. With
//! the free lists, these take a twentieth of its instructions, so object pools in the store would gain little.
//!
//! Third-party allocators fit less well. They read the clock and request random numbers, which a simulation intercepts,
//! and they build a new heap for each run's thread.
#![allow(unsafe_code)]

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    ptr,
};

use crate::heap;

/// The alignment of small blocks, and the difference between two of their sizes.
const STEP: usize = 16;

/// glibc's blocks have room for this many bytes beyond a multiple of [`STEP`].
const SPARE: usize = 8;

/// The number of sizes. The largest one is about 2 KiB.
const CLASSES: usize = 128;

/// The allocator. A program chooses it like this:
///
/// ```
/// #[global_allocator]
/// static ALLOCATOR: sim::Allocator = sim::Allocator;
/// ```
pub struct Allocator;

/// The freed blocks of a thread. Each begins with the address of the next one of its size.
struct FreeLists {
    are_open: Cell<bool>,
    first: [Cell<*mut u8>; CLASSES],
}

thread_local! {
    static LISTS: FreeLists =
        const { FreeLists { are_open: Cell::new(false), first: [const { Cell::new(ptr::null_mut()) }; CLASSES] } };
}

/// The number of the smallest size that fits. `None` for blocks that are not kept.
#[inline]
fn class_of(size: usize, align: usize) -> Option<usize> {
    let class = size.saturating_sub(SPARE + 1) / STEP;
    (class < CLASSES && align <= STEP).then_some(class)
}

#[inline]
fn layout_of(class: usize) -> Layout {
    Layout::from_size_align((class + 1) * STEP + SPARE, STEP).expect("the blocks of all classes are small")
}

#[inline]
fn pop(class: usize) -> Option<*mut u8> {
    LISTS.with(|lists| {
        let block = Some(lists.first[class].get()).filter(|block| !block.is_null())?;
        // SAFETY: the list owns the block, and `dealloc` has written this address.
        lists.first[class].set(unsafe { block.cast::<*mut u8>().read() });
        Some(block)
    })
}

// These functions are not `#[inline]`, because a program's own crate may be optimised less than this one.
// SAFETY: each small block has the layout of its class for `System`, and either one owner or one place in one list.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(block) = heap::allocate(layout.size(), layout.align().max(STEP)) {
            return block.cast();
        }
        let class = class_of(layout.size(), layout.align());
        // SAFETY: neither layout is empty.
        class.and_then(pop).unwrap_or_else(|| unsafe { System.alloc(class.map_or(layout, layout_of)) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let class = class_of(layout.size(), layout.align());
        // SAFETY: neither layout is empty, and a block of the class has at least this size.
        unsafe {
            let reused = heap::allocate(layout.size(), layout.align().max(STEP)).map(<*mut _>::cast);
            let reused = reused.or_else(|| class.and_then(pop)).inspect(|block| block.write_bytes(0, layout.size()));
            reused.unwrap_or_else(|| System.alloc_zeroed(class.map_or(layout, layout_of)))
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if heap::contains(block.cast()) {
            // SAFETY: the caller gives up the block.
            return unsafe { heap::release(block.cast()) };
        }
        // SAFETY: the caller gives up the block. A small one has the size and the alignment for an address.
        LISTS.with(|lists| unsafe {
            match class_of(layout.size(), layout.align()) {
                Some(class) if lists.are_open.get() => block.cast::<*mut u8>().write(lists.first[class].replace(block)),
                class => System.dealloc(block, class.map_or(layout, layout_of)),
            }
        });
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller promises that the new layout is valid. Both blocks have room for the copied bytes.
        unsafe {
            match (class_of(layout.size(), layout.align()), class_of(size, layout.align())) {
                (None, None) => System.realloc(block, layout, size),
                (old, new) if old == new && !heap::contains(block.cast()) => block,
                _ => {
                    let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, layout.size().min(size));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

/// Calls a function, and reuses the blocks that this thread frees meanwhile.
pub(crate) fn reusing<T>(run: impl FnOnce() -> T) -> T {
    LISTS.with(|lists| lists.are_open.set(true));
    let result = run();
    LISTS.with(|lists| lists.are_open.set(false));
    for class in 0..CLASSES {
        while let Some(block) = pop(class) {
            // SAFETY: the block has left its list, and has this layout.
            unsafe { System.dealloc(block, layout_of(class)) };
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_size_fits_into_its_class() {
        let largest = layout_of(CLASSES - 1).size();
        for size in 1..=largest {
            assert!(layout_of(class_of(size, STEP).unwrap()).size() >= size, "{size}");
        }
        assert_eq!((class_of(largest + 1, 1), class_of(64, 2 * STEP)), (None, None));
    }

    #[test]
    fn only_a_run_keeps_freed_blocks() {
        let layout = Layout::new::<[u8; 100]>();
        // SAFETY: each block has this layout, and is freed once.
        unsafe {
            reusing(|| {
                let block = Allocator.alloc(layout);
                block.write_bytes(7, 100);
                Allocator.dealloc(block, layout);
                assert_eq!(Allocator.alloc_zeroed(layout), block);
                assert_eq!(block.cast::<[u8; 100]>().read(), [0; 100]);
                Allocator.dealloc(block, layout);
            });
            Allocator.dealloc(Allocator.alloc(layout), layout);
        }
        assert_eq!((0..CLASSES).find_map(pop), None);
    }

    #[test]
    fn a_block_keeps_its_content_and_alignment_at_each_size() {
        for align in [1, STEP, 256] {
            // SAFETY: `layout` follows the block, and only written bytes are read.
            reusing(|| unsafe {
                let mut layout = Layout::from_size_align(1, align).unwrap();
                let mut block = Allocator.alloc(layout);
                for (byte, size) in (1..).zip([24, 25, 2056, 2057, 100_000, 300, 2]) {
                    block.write_bytes(byte, layout.size());
                    block = Allocator.realloc(block, layout, size);
                    assert!(block.addr().is_multiple_of(align));
                    let kept = std::slice::from_raw_parts(block, layout.size().min(size));
                    assert!(kept.iter().all(|&kept| kept == byte), "{size}");
                    layout = Layout::from_size_align(size, align).unwrap();
                }
                Allocator.dealloc(block, layout);
            });
        }
    }
}
