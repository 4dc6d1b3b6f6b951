//! A hash table that finds sockets by a key, such as an inode or a port, without scanning all of them.

use super::SOCKETS;
use crate::kernel::trace::mix;

/// The number of hash buckets in a [`SocketIndex`].
const BUCKETS: usize = 1 << 12;

/// The link that ends a bucket's list of sockets. Every other link is a socket slot plus one.
const END_OF_LIST: u16 = 0;

/// A chained hash table from keys to socket slots. It is empty when zeroed.
///
/// It does not store the keys, so callers must check each socket that a lookup returns.
#[repr(C)]
pub struct SocketIndex {
    /// For each bucket, the link to its first socket.
    first: [u16; BUCKETS],
    /// For each socket slot, the link to the next socket in the same bucket.
    next: [u16; SOCKETS],
}

impl SocketIndex {
    /// Adds a socket under `key`. The socket must not be in the table yet.
    pub fn add(&mut self, key: u64, slot: u32) {
        let first = &mut self.first[bucket_for(key)];
        self.next[slot as usize] = *first;
        *first = link_to(slot);
    }

    /// Removes a socket that was added under `key`. Does nothing if it is not there.
    pub fn remove(&mut self, key: u64, slot: u32) {
        let successor = self.next[slot as usize];
        let mut link = &mut self.first[bucket_for(key)];
        while *link != END_OF_LIST && *link != link_to(slot) {
            link = &mut self.next[usize::from(*link) - 1];
        }
        if *link != END_OF_LIST {
            *link = successor;
        }
    }

    /// Returns the slots of all sockets in the bucket of `key`, newest first. This includes sockets whose different key
    /// has the same hash.
    pub fn candidates(&self, key: u64) -> impl Iterator<Item = u32> {
        let first_slot = linked_slot(self.first[bucket_for(key)]);
        core::iter::successors(first_slot, |slot| linked_slot(self.next[*slot as usize]))
    }
}

/// Returns the hash bucket that holds the sockets with this key.
fn bucket_for(key: u64) -> usize {
    mix(0, key) as usize % BUCKETS
}

/// Encodes a socket slot as a link in a bucket's list.
fn link_to(slot: u32) -> u16 {
    slot as u16 + 1
}

/// Returns the socket slot that a link points to, or `None` for [`END_OF_LIST`].
fn linked_slot(link: u16) -> Option<u32> {
    link.checked_sub(1).map(u32::from)
}
