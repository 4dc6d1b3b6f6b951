//! Memory that processes share, for futexes. Two processes mean the same futex if the same byte of the
//! same file, or of the same anonymous memory, lies behind their addresses.

use core::ops::{Deref, DerefMut};

use crate::{
    kernel::{full::REGIONS, futex::SHARED, schedule::Key},
    prelude::*,
};

/// A table with room for `N` entries. It shows only the places that were ever used, so most programs look at none.
pub struct List<T, const N: usize> {
    used: usize,
    all: [T; N],
}

impl<T: Plain, const N: usize> List<T, N> {
    pub const NONE: Self = Self { used: 0, all: Plain::ZERO };

    /// Puts an entry into the first free place. Returns false if there is none.
    pub fn add(&mut self, entry: T, is_free: impl Fn(&T) -> bool) -> bool {
        let place = self.iter().position(is_free).unwrap_or(self.used);
        if place < N {
            (self.all[place], self.used) = (entry, self.used.max(place + 1));
        }
        place < N
    }
}

impl<T, const N: usize> Deref for List<T, N> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.all[..self.used]
    }
}

impl<T, const N: usize> DerefMut for List<T, N> {
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.all[..self.used]
    }
}

/// The shared mappings of one process. Its functions return `None` if the table is full.
pub type Regions = List<Region, REGIONS>;

#[derive(Clone, Copy)]
#[repr(C)]
pub struct Region {
    begin: usize,
    /// Equal to the beginning if the place is free.
    end: usize,
    /// The identity of the memory, as in the key of a futex.
    memory: u64,
    offset: usize,
}

// SAFETY: it consists of numbers of one size.
unsafe impl Plain for Region {}

impl Regions {
    fn insert(&mut self, region: Region) -> Option<()> {
        self.add(region, |known| known.begin == known.end).then_some(())
    }

    fn around(&self, address: usize) -> Option<Region> {
        self.iter().find(|region| (region.begin..region.end).contains(&address)).copied()
    }

    /// A range of memory gets another content.
    pub fn forget(&mut self, begin: usize, end: usize) -> Option<()> {
        for index in 0..self.len() {
            let region = self[index];
            if begin < region.end && region.begin < end && region.begin != region.end {
                self[index].end = region.begin.max(begin);
                if end < region.end {
                    self.insert(Region { begin: end, offset: region.offset + end - region.begin, ..region })?;
                }
            }
        }
        Some(())
    }

    /// A mapping gets another place or length.
    pub fn remap(&mut self, from: usize, length: usize, to: usize, new_length: usize) -> Option<()> {
        let Some(region) = self.around(from) else { return Some(()) };
        let end = to + new_length.next_multiple_of(PAGE_SIZE);
        self.forget(from, from + length.next_multiple_of(PAGE_SIZE))?;
        self.forget(to, end)?;
        self.insert(Region { begin: to, end, offset: region.offset + from - region.begin, ..region })
    }
}

/// Notes a shared mapping. `file` is the device and the inode, or `None` for anonymous memory.
pub fn add(task: &mut Task, begin: usize, length: usize, file: Option<(u64, u64)>, offset: usize) {
    const FILE: u64 = 1 << 63;
    let memory = match file {
        Some((device, inode)) => FILE | SHARED | (device & 0xffff) << 40 | inode & 0xff_ffff_ffff,
        None => {
            task.schedule().shared_memories += 1;
            SHARED | task.schedule().shared_memories
        }
    };
    let region = Region { begin, end: begin + length.next_multiple_of(PAGE_SIZE), memory, offset };
    task.local.regions.insert(region).unwrap_or_else(|| turn::full(task, Table::Regions));
}

/// The memory behind an address and the place in it, if processes can share it.
pub fn find(task: &Task, address: usize) -> Option<Key> {
    let region = task.local.regions.around(address)?;
    Some(Key { memory: region.memory, place: (address - region.begin + region.offset) as u64 })
}

pub fn shmat(task: &mut Task, segment: u32) -> Result {
    /// No file has this device.
    const SEGMENTS: u64 = 0xffff;
    let address = task.forward()?;
    // SAFETY: the call writes a `struct shmid_ds`.
    let description: ShmidDs = unsafe { real::fetch(|out| sys!(__NR_shmctl, segment, IPC_STAT, out)) }?;
    task.local.places.shares_memory = true;
    add(task, address, description.shm_segsz, Some((SEGMENTS, segment.into())), 0);
    Ok(address)
}

pub fn shmdt(task: &mut Task, address: usize) -> Result {
    let mut regions = task.local.regions.iter_mut();
    regions
        .find(|region| region.begin == address && region.end != address)
        .into_iter()
        .for_each(|region| region.end = address);
    task.forward()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_in_shared_memory_keeps_its_offset_through_holes_and_moves() {
        let mut regions = Regions::NONE;
        let offset = |regions: &Regions, at| regions.around(at).map(|region| region.offset + at - region.begin);
        regions.insert(Region { begin: 0x10000, end: 0x14000, memory: SHARED, offset: 0 });
        regions.forget(0x11000, 0x12000);
        assert_eq!([0x10008, 0x11008, 0x12008].map(|at| offset(&regions, at)), [Some(8), None, Some(0x2008)]);
        regions.remap(0x13000, 1, 0x50000, 0x2000);
        assert_eq!([0x13008, 0x51008].map(|at| offset(&regions, at)), [None, Some(0x4008)]);
    }
}
