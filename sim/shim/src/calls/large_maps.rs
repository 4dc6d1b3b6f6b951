//! Chooses the addresses of large file mappings, such as shared libraries.
//!
//! Linux aligns them for huge pages on ext4 and XFS, but not on overlayfs or tmpfs. A plan would then run differently
//! in a container, so the shim aligns them everywhere, in the same way as ext4.

use super::limits;
use crate::prelude::*;

const HUGE_PAGE_SIZE: usize = 2 << 20;

/// Makes the program's `mmap` call at an aligned address. Returns `None` if the caller should forward it unchanged.
pub fn map_aligned(
    task: &mut Task,
    requested: Bytes,
    protection: u32,
    flags: u32,
    fd: Fd,
    offset: usize,
) -> Option<usize> {
    let length = requested.length.checked_next_multiple_of(PAGE_SIZE)?;
    let covers_huge_page = length >= offset.wrapping_neg() % HUGE_PAGE_SIZE + HUGE_PAGE_SIZE;
    let has_free_address = requested.at.is_null() && flags & (MAP_FIXED | MAP_FIXED_NOREPLACE | MAP_32BIT) == 0;
    if !covers_huge_page || !has_free_address || flags & MAP_ANONYMOUS != 0 {
        return None;
    }
    // The simulated disk is a tmpfs on every host.
    if record::is_on_disk(task, &real::fstat(fd).ok()?) {
        return None;
    }

    // The probe is shared, because some kernels would align private memory themselves.
    let padded = length.checked_add(HUGE_PAGE_SIZE)?;
    let gap =
        limits::without_memory_limits(|| real::map_anonymous(0, padded, PROT_NONE, MAP_SHARED | MAP_NORESERVE)).ok()?;
    // SAFETY: this is the range that was just mapped, and nothing refers to it.
    unsafe { sys!(__NR_munmap, gap, padded) }.ok()?;

    let address = gap + HUGE_PAGE_SIZE - gap.wrapping_sub(offset) % HUGE_PAGE_SIZE;
    // SAFETY: with `MAP_FIXED_NOREPLACE`, the call replaces no memory.
    unsafe { sys!(__NR_mmap, address, length, protection, flags | MAP_FIXED_NOREPLACE, fd, offset) }.ok()
}
