//! Finds sockets by a key without a look at all others: lists in buckets, one for each hash.

use super::SOCKETS;
use crate::kernel::trace::mix;

const BUCKETS: usize = 1 << 12;

/// A table of sockets. All zeroes are an empty one.
#[repr(C)]
pub struct Table {
    /// The first socket of each bucket, and one.
    first: [u16; BUCKETS],
    /// The socket behind each one, and one.
    next: [u16; SOCKETS],
}

impl Table {
    fn bucket(key: u64) -> usize {
        mix(0, key) as usize % BUCKETS
    }

    /// Adds a socket, which must not be in the table.
    pub fn add(&mut self, key: u64, slot: u32) {
        let first = &mut self.first[Self::bucket(key)];
        self.next[slot as usize] = *first;
        *first = slot as u16 + 1;
    }

    /// Removes a socket.
    pub fn remove(&mut self, key: u64, slot: u32) {
        let behind = self.next[slot as usize];
        let mut place = &mut self.first[Self::bucket(key)];
        while *place != 0 && *place != slot as u16 + 1 {
            place = &mut self.next[usize::from(*place) - 1];
        }
        if *place != 0 {
            *place = behind;
        }
    }

    /// The sockets with this key, and perhaps others.
    pub fn candidates(&self, key: u64) -> impl Iterator<Item = u32> {
        let slot = |next: u16| next.checked_sub(1).map(u32::from);
        core::iter::successors(slot(self.first[Self::bucket(key)]), move |last| slot(self.next[*last as usize]))
    }
}
