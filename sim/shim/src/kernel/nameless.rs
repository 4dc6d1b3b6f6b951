//! Synthetic inode numbers and owners for files without a name: pipes, sockets and in-memory files.
//!
//! Their real inode numbers come from a counter that the whole host shares, so they differ from run to run. Programs
//! see synthetic numbers instead, which are assigned in the order in which programs first ask for them.
//!
//! The same table renumbers the cookies of inotify, and the files for which `outside` has no room.

use super::{
    trace::mix,
    user::{Owner, ROOT_OWNER},
};

/// The size of the hash table of nameless files. Only the used pages take up memory. The table is emptied whenever it
/// is half full, so all files then get new inode numbers, and belong to root.
const BUCKETS: usize = 1 << 22;

/// The first synthetic inode number for pipes and sockets. The numbers from `outside` are all lower.
const FIRST_INODE: u64 = 100_000_000;

/// Takes the place of the file type in the key of an inotify cookie. No file has this type.
const COOKIE_TYPE: u32 = 1;

/// Takes the place of the file type in the key of a file that has a name. No file has this type.
const NAMED_TYPE: u32 = 2;

/// The synthetic inode number and the owner of one pipe, socket or in-memory file.
#[repr(C)]
#[derive(Clone, Copy)]
struct NamelessFile {
    /// The real inode and the file type, as [`file_key`] combines them.
    key: u64,
    /// The file's position in the order of numbering, counting from 1. Zero until a program asks for its inode.
    ordinal: u32,
    /// One more than the table's generation when this entry was written. With any other value, the bucket is empty.
    generation: u32,
    owner: Owner,
}

/// The synthetic inode numbers and the owners of pipes, sockets and in-memory files. It is empty when zeroed.
#[repr(C)]
pub struct Nameless {
    /// The number of entries inserted since the last [`Nameless::clear`].
    inserted: u32,
    /// The number of synthetic inode numbers assigned since the last [`Nameless::clear`].
    inodes_assigned: u32,
    /// Incrementing this empties the table without touching its pages, because it invalidates all entries.
    generation: u32,
    /// A hash table with linear probing.
    buckets: [NamelessFile; BUCKETS],
}

impl Nameless {
    /// Returns the inode number that programs see for a file, assigning one on first use.
    ///
    /// `file_type` is the `S_IFMT` part of the file's mode. The real kernel may number each type separately.
    pub fn inode(&mut self, real_inode: u64, file_type: u32) -> u64 {
        let bucket = self.find_or_insert(real_inode, file_type);
        let file = &mut self.buckets[bucket];
        if file.ordinal == 0 {
            self.inodes_assigned += 1;
            file.ordinal = self.inodes_assigned;
        }
        FIRST_INODE + u64::from(file.ordinal - 1)
    }

    /// Returns the cookie that programs see in the inotify events of a rename.
    pub(crate) fn rename_cookie(&mut self, real_cookie: u32) -> u32 {
        self.inode(real_cookie.into(), COOKIE_TYPE) as u32
    }

    /// Returns the inode number that programs see for a file with a name, once `outside` has run out of numbers.
    pub(crate) fn overflow_inode(&mut self, device: u64, real_inode: u64) -> u64 {
        self.inode(mix(0, device) ^ real_inode, NAMED_TYPE)
    }

    /// Drops the number that [`Self::overflow_inode`] gave a file, because the file was removed.
    pub(crate) fn forget_overflow_inode(&mut self, device: u64, real_inode: u64) {
        self.forget_inode(mix(0, device) ^ real_inode, NAMED_TYPE);
    }

    /// Returns the owner of a pipe, socket or in-memory file. It is root unless [`Self::set_owner`] changed it.
    pub(crate) fn owner(&self, real_inode: u64, file_type: u32) -> Owner {
        self.find(file_key(real_inode, file_type)).map_or(ROOT_OWNER, |bucket| self.buckets[bucket].owner)
    }

    /// Sets the user and group that own a pipe, socket or in-memory file.
    pub(crate) fn set_owner(&mut self, real_inode: u64, file_type: u32, owner: Owner) {
        let bucket = self.find_or_insert(real_inode, file_type);
        self.buckets[bucket].owner = owner;
    }

    /// Drops the synthetic inode number of a removed file, so that a file that reuses the real inode gets a new one.
    pub(crate) fn forget_inode(&mut self, real_inode: u64, file_type: u32) {
        if let Ok(bucket) = self.find(file_key(real_inode, file_type)) {
            self.buckets[bucket].ordinal = 0;
        }
    }

    /// Returns `Ok` with the bucket that holds `key`, or `Err` with the empty bucket where it would be inserted.
    fn find(&self, key: u64) -> Result<usize, usize> {
        let mut bucket = key as usize % BUCKETS;
        while self.buckets[bucket].generation == self.generation + 1 {
            if self.buckets[bucket].key == key {
                return Ok(bucket);
            }
            bucket = (bucket + 1) % BUCKETS;
        }
        Err(bucket)
    }

    /// Returns the bucket of a file. A new file is inserted with root as its owner, and without a synthetic inode
    /// number.
    fn find_or_insert(&mut self, real_inode: u64, file_type: u32) -> usize {
        let key = file_key(real_inode, file_type);
        let bucket = match self.find(key) {
            Ok(bucket) => return bucket,
            Err(empty_bucket) => empty_bucket,
        };

        self.buckets[bucket] = NamelessFile { key, ordinal: 0, generation: self.generation + 1, owner: ROOT_OWNER };
        self.inserted += 1;
        if (self.inserted as usize).is_multiple_of(BUCKETS / 2) {
            self.generation += 1;
        }
        bucket
    }

    /// Forgets all files and restarts the numbering, for a new boot.
    pub fn clear(&mut self) {
        self.inserted = 0;
        self.inodes_assigned = 0;
        self.generation += 1;
    }
}

/// Combines a real inode number and the `S_IFMT` bits of a mode into a hash table key.
fn file_key(real_inode: u64, file_type: u32) -> u64 {
    real_inode ^ (u64::from(file_type) << 48)
}
