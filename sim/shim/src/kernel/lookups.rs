//! The names that programs have looked up outside of their disks, and what they found there.
//!
//! The result of a run holds only while all these lookups give the same answers, also those that found nothing.

use super::trace::mix;

/// The most lookups in the list, and the room for their paths. Only used pages take memory.
const LOOKUPS: usize = 1 << 18;
const TEXT_BYTES: usize = 1 << 25;

/// One lookup. The directories in its path are no links, and have lookups of their own.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lookup {
    /// The host of the program.
    pub host: u32,
    /// The bits, such as [`Lookup::CONTENTS`], for what the program has learnt besides the mode and the length.
    pub parts: u8,
    /// The mode of the file, or zero if there was none.
    pub mode: u32,
    /// Its inode, if it is a file of the real host.
    pub inode: u64,
    /// The time of its last change. A directory has one only if it was listed, because each new name changes it.
    pub changed_ns: u64,
}

impl Lookup {
    /// The bytes of a regular file.
    pub const CONTENTS: u8 = 1;
    /// The names in a directory.
    pub const NAMES: u8 = 2;
    /// The real time of modification.
    pub const MODIFIED: u8 = 4;
    /// A command names this file of `/etc`, so the machines get the real one.
    pub const SHOWN: u8 = 8;
}

/// The list. Zeroes are an empty one that takes no lookups.
#[repr(C)]
#[non_exhaustive]
pub struct Lookups {
    /// The real time since which the shim notes lookups, or zero if it does not.
    pub began_ns: u64,
    /// Whether a lookup is missing from the list.
    pub is_incomplete: bool,
    count: usize,
    /// A hash table with the position of a lookup and one.
    places: [u32; 2 * LOOKUPS],
    /// Each lookup with the end of its path in the text. The path begins at the end of the one before.
    all: [(Lookup, usize); LOOKUPS],
    text: [u8; TEXT_BYTES],
}

impl Lookups {
    /// Adds a lookup unless the list has it.
    pub fn add(&mut self, lookup: Lookup, path: &[u8]) {
        let hash = path.iter().fold(lookup.host.into(), |hash, byte| mix(hash, (*byte).into()));
        let mut place = (hash >> 8) as usize % self.places.len();
        while let Some(known) = self.places[place].checked_sub(1) {
            if self.get(known as usize) == (lookup, path) {
                return;
            }
            place = (place + 1) % self.places.len();
        }
        let begin = self.begin(self.count);
        let Some(room) = self.text.get_mut(begin..begin + path.len()).filter(|_| self.count < LOOKUPS) else {
            self.is_incomplete = true;
            return;
        };
        room.copy_from_slice(path);
        self.all[self.count] = (lookup, begin + path.len());
        self.count += 1;
        self.places[place] = self.count as u32;
    }

    /// All lookups with their paths.
    pub fn all(&self) -> impl Iterator<Item = (Lookup, &[u8])> {
        (0..self.count).map(|position| self.get(position))
    }

    fn get(&self, position: usize) -> (Lookup, &[u8]) {
        let (lookup, end) = self.all[position];
        (lookup, &self.text[self.begin(position)..end])
    }

    fn begin(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |before| self.all[before].1)
    }
}
