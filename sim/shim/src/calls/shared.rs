//! Tracks shared memory, so that futexes work across processes.
//!
//! Processes can map the same memory at different addresses. They mean the same futex if their addresses refer to the
//! same offset in the same file, System V segment or anonymous shared mapping. So each process keeps a table that
//! translates its addresses into that form.

use core::ops::{Deref, DerefMut};

use crate::{
    kernel::{full::SHARED_REGIONS_MAX, futex::SHARED, schedule::Key},
    prelude::*,
};

/// A table of up to `N` entries that needs no allocator. The entry type defines which value marks a free slot.
///
/// It dereferences to the slots that have ever been used, including freed ones. That slice is empty in most programs,
/// so scanning it is cheap.
pub struct SlotTable<T, const N: usize> {
    /// The number of slots that have ever been used.
    used: usize,
    slots: [T; N],
}

impl<T: Plain, const N: usize> SlotTable<T, N> {
    /// An empty table.
    pub const NONE: Self = Self { used: 0, slots: Plain::ZERO };

    /// Puts `entry` into the first slot that `is_free` accepts, or else into a new one. Returns false if the table is
    /// full.
    pub fn add(&mut self, entry: T, is_free: impl Fn(&T) -> bool) -> bool {
        let index = self.iter().position(is_free).unwrap_or(self.used);
        if index >= N {
            return false;
        }
        self.slots[index] = entry;
        self.used = self.used.max(index + 1);
        true
    }
}

impl<T, const N: usize> Deref for SlotTable<T, N> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.slots[..self.used]
    }
}

impl<T, const N: usize> DerefMut for SlotTable<T, N> {
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.slots[..self.used]
    }
}

/// The shared memory regions of one process, which are used to identify futexes across processes.
pub type Regions = SlotTable<Region, SHARED_REGIONS_MAX>;

/// A range of one process's addresses that maps shared memory: a file, a System V segment or anonymous memory.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Region {
    start: usize,
    /// The first address after the region. It equals `start` if this slot of the table is free.
    end: usize,
    /// Identifies the underlying memory in all processes, as the `memory` field of a futex's [`Key`].
    memory: u64,
    /// The offset in that memory that is mapped at `start`.
    offset: usize,
}

// SAFETY: all fields are 64-bit integers, so there is no padding, and any bit pattern is valid.
unsafe impl Plain for Region {}

impl Region {
    /// Returns whether this is an unused slot in the table of regions.
    fn is_free(&self) -> bool {
        self.start == self.end
    }
}

impl Regions {
    /// Adds a region. Returns `None` if the table is full.
    fn insert(&mut self, region: Region) -> Option<()> {
        self.add(region, Region::is_free).then_some(())
    }

    /// Returns the region that contains `address`.
    fn containing(&self, address: usize) -> Option<Region> {
        self.iter().find(|region| (region.start..region.end).contains(&address)).copied()
    }

    /// Removes the addresses `start..end` from all regions, because they are being unmapped or replaced. This can split
    /// a region in two. Returns `None` if the table has no room for that.
    pub fn remove_range(&mut self, start: usize, end: usize) -> Option<()> {
        for index in 0..self.len() {
            let region = self[index];
            if start < region.end && region.start < end && !region.is_free() {
                self[index].end = region.start.max(start);
                if end < region.end {
                    self.insert(Region { start: end, offset: region.offset + end - region.start, ..region })?;
                }
            }
        }
        Some(())
    }

    /// Applies an `mremap` that moved `length` bytes at `from` to `new_length` bytes at `to`, if they are shared
    /// memory. Returns `None` if the table is full.
    pub fn remap(&mut self, from: usize, length: usize, to: usize, new_length: usize) -> Option<()> {
        let Some(region) = self.containing(from) else { return Some(()) };
        let end = to + new_length.next_multiple_of(PAGE_SIZE);
        self.remove_range(from, from + length.next_multiple_of(PAGE_SIZE))?;
        self.remove_range(to, end)?;
        self.insert(Region { start: to, end, offset: region.offset + from - region.start, ..region })
    }
}

/// Registers a new shared mapping at `start`, so that futexes in it work across processes. `file` is the device and the
/// inode of the mapped file, or `None` for new anonymous memory.
pub fn add_region(task: &mut Task, start: usize, length: usize, file: Option<(u64, u64)>, offset: usize) {
    /// This bit keeps the ids of files apart from those of anonymous memory, which come from a counter.
    const FILE_BACKED: u64 = 1 << 63;

    let memory = match file {
        Some((device, inode)) => FILE_BACKED | SHARED | (device & 0xffff) << 40 | inode & 0xff_ffff_ffff,
        None => {
            task.schedule().shared_memories += 1;
            SHARED | task.schedule().shared_memories
        }
    };
    let region = Region { start, end: start + length.next_multiple_of(PAGE_SIZE), memory, offset };
    if task.local.regions.insert(region).is_none() {
        turn::table_full(task, Table::Regions);
    }
}

/// Returns the process-independent key for a futex at `address`, or `None` if the address is not in shared memory.
pub fn shared_futex_key(task: &Task, address: usize) -> Option<Key> {
    let region = task.local.regions.containing(address)?;
    Some(Key { memory: region.memory, place: (address - region.start + region.offset) as u64 })
}

/// Forwards `shmat`, and registers the System V segment as shared memory, so that futexes in it work across processes.
/// Returns its address.
pub fn shmat(task: &mut Task, segment: u32) -> Result {
    /// A device number that no file has. A System V segment is registered as a file on it, with its id as the inode.
    const SEGMENT_DEVICE: u64 = 0xffff;

    let address = task.forward()?;
    // SAFETY: the call writes one `struct shmid_ds`.
    let status: ShmidDs = unsafe { real::call_with_output(|out| sys!(__NR_shmctl, segment, IPC_STAT, out)) }?;
    task.local.stall_points.shares_memory = true;
    add_region(task, address, status.shm_segsz, Some((SEGMENT_DEVICE, segment.into())), 0);
    Ok(address)
}

/// Forwards `shmdt`, and removes the System V segment from the process's table of shared memory.
pub fn shmdt(task: &mut Task, address: usize) -> Result {
    if let Some(region) = task.local.regions.iter_mut().find(|region| region.start == address && !region.is_free()) {
        region.end = region.start;
    }
    task.forward()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_in_shared_memory_survive_partial_unmaps_and_remaps() {
        let mut regions = Regions::NONE;
        let offset = |regions: &Regions, at| regions.containing(at).map(|region| region.offset + at - region.start);
        regions.insert(Region { start: 0x10000, end: 0x14000, memory: SHARED, offset: 0 });
        regions.remove_range(0x11000, 0x12000);
        assert_eq!([0x10008, 0x11008, 0x12008].map(|at| offset(&regions, at)), [Some(8), None, Some(0x2008)]);
        regions.remap(0x13000, 1, 0x50000, 0x2000);
        assert_eq!([0x13008, 0x51008].map(|at| offset(&regions, at)), [None, Some(0x4008)]);
    }
}
