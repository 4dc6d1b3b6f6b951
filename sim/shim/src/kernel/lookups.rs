//! The paths that programs looked up outside their simulated disks, and what they found there.
//!
//! The harness caches the results of some runs, and uses this list to validate them. A cached result is valid only
//! while all of these lookups give the same results, including those that found nothing. `calls::lookups` fills the
//! list, and `cluster::inputs` in `machine` reads it.

use super::trace::mix;

/// The maximum number of distinct path lookups in the list. Only the used pages take up memory.
const LOOKUPS_MAX: usize = 1 << 18;

/// The size of the buffer that holds the paths of all lookups.
const PATH_BUFFER_BYTES: usize = 1 << 25;

/// The result of looking up one path. The path's symlinks are already resolved, and each directory in it has a lookup
/// of its own.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lookup {
    /// The simulated machine on which the program runs.
    pub host: u32,
    /// Flags, such as [`Lookup::CONTENTS`], for what the program learned besides the file's mode and length.
    pub parts: u8,
    /// The file's mode, or zero if it did not exist.
    pub mode: u32,
    /// The file's inode if it is a host file, and zero otherwise.
    pub inode: u64,
    /// The ctime of a host file, or zero. For a directory, it is set only if the program listed it, because every new
    /// entry changes that time.
    pub changed_ns: u64,
}

impl Lookup {
    /// A flag in [`Lookup::parts`]: the program may have read the contents of a regular file.
    pub const CONTENTS: u8 = 1;
    /// A flag in [`Lookup::parts`]: the program listed a directory.
    pub const NAMES: u8 = 2;
    /// A flag in [`Lookup::parts`]: the program saw the file's real modification time.
    pub const MODIFIED: u8 = 4;
    /// A flag in [`Lookup::parts`] that the harness sets: a command names this file in `/etc`, so the machines see the
    /// host's copy of it.
    pub const SHOWN: u8 = 8;
}

/// A lookup in the list, with the location of its path.
#[repr(C)]
struct StoredLookup {
    lookup: Lookup,
    /// The end of the path in [`Lookups::paths`]. It starts where the path of the previous lookup ends.
    path_end: usize,
}

/// The distinct host paths that a run's programs looked up. The run's cached result is valid only while these paths
/// stay the same. When zeroed, the list is empty, and the shim does not record lookups.
#[repr(C)]
pub struct Lookups {
    /// The real time at which the shim started recording lookups, or zero if it does not record them.
    pub began_ns: u64,
    /// Whether any lookup is missing from the list. If so, the run cannot be cached.
    pub is_incomplete: bool,
    count: usize,
    /// A hash table with linear probing that detects duplicates. A bucket holds an index into `entries` plus one, or
    /// zero if it is empty.
    buckets: [u32; 2 * LOOKUPS_MAX],
    entries: [StoredLookup; LOOKUPS_MAX],
    /// The paths of all entries, concatenated.
    paths: [u8; PATH_BUFFER_BYTES],
}

impl Lookups {
    /// Adds a lookup, unless an identical one is in the list. If it does not fit, marks the list as incomplete.
    pub fn add(&mut self, lookup: Lookup, path: &[u8]) {
        let hash = path.iter().fold(lookup.host.into(), |hash, byte| mix(hash, (*byte).into()));
        let mut bucket = (hash >> 8) as usize % self.buckets.len();
        while let Some(index) = self.buckets[bucket].checked_sub(1) {
            if self.get(index as usize) == (lookup, path) {
                return;
            }
            bucket = (bucket + 1) % self.buckets.len();
        }

        let path_start = self.path_start(self.count);
        let path_end = path_start + path.len();
        if self.count >= LOOKUPS_MAX || path_end > self.paths.len() {
            self.is_incomplete = true;
            return;
        }
        self.paths[path_start..path_end].copy_from_slice(path);
        self.entries[self.count] = StoredLookup { lookup, path_end };
        self.count += 1;
        self.buckets[bucket] = self.count as u32;
    }

    /// Returns all lookups with their paths, oldest first.
    pub fn all(&self) -> impl Iterator<Item = (Lookup, &[u8])> {
        (0..self.count).map(|index| self.get(index))
    }

    /// Returns the lookup at an index of the list, with its path.
    fn get(&self, index: usize) -> (Lookup, &[u8]) {
        let StoredLookup { lookup, path_end } = self.entries[index];
        (lookup, &self.paths[self.path_start(index)..path_end])
    }

    /// Returns the offset in [`Self::paths`] at which the path of the lookup at `index` starts.
    fn path_start(&self, index: usize) -> usize {
        if index == 0 { 0 } else { self.entries[index - 1].path_end }
    }
}
