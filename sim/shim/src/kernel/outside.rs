//! Replacements for values that would otherwise depend on the host: resource limits, and the inode numbers and times of
//! files outside the simulated disks.
//!
//! Real inode numbers depend on the host's file system, and on the order in which its files were installed. Programs
//! see synthetic numbers instead, which are assigned in the order in which programs first come across the files.

use super::{process::PROCESSES, test_host::TestHost, trace::mix};
use crate::abi::RLIM_NLIMITS;

/// The size of the hash table that maps real inodes to synthetic ones. Only the used pages take up memory.
const INODE_BUCKETS: usize = 1 << 17;

/// The maximum number of files outside the simulated disks that get a synthetic inode number.
pub(super) const SYNTHETIC_INODES_MAX: usize = INODE_BUCKETS / 2;

/// Once the synthetic inode numbers run out, [`Outside::inode`] returns real ones with this bit set.
pub(crate) const REAL_INODE_FLAG: u64 = 1 << 62;

/// The device number that marks a removed entry in the inode table. It matches no real file.
const REMOVED_DEVICE: u64 = u64::MAX;

/// Where the real `/proc` is mounted. A machine's own `/proc` is an ordinary directory that the harness generates.
pub const REAL_PROC: &str = "/machine/proc";

/// The directory in which programs find the shared libraries that the harness adds to a machine. The files really are
/// in [`ADDED_LIBRARIES`].
pub const LIBRARIES: &str = "/usr/lib";

/// The directory that really holds the shared libraries that the harness adds to a machine. The shim looks here if a
/// file is missing from [`LIBRARIES`].
pub const ADDED_LIBRARIES: &str = "/machine/made/lib";

/// The synthetic inode number that programs see for one file outside the simulated disks.
#[repr(C)]
#[derive(Clone, Copy)]
struct InodeMapping {
    /// The real device number, or [`REMOVED_DEVICE`].
    device: u64,
    real_inode: u64,
    /// The number that programs see, or zero if this bucket of the hash table is empty.
    synthetic_inode: u64,
}

/// The settings for the one machine, if any, whose programs see the modification times of host files.
#[repr(C)]
#[derive(Clone, Copy)]
struct RealTimes {
    /// The index of that simulated machine.
    host: u64,
    /// The real time at which the run began, or zero if no machine sees real times.
    began_ns: u64,
    /// The simulated wall-clock time that is shown for files that were modified after `began_ns`.
    changed_ns: u64,
}

/// The resource limits of processes, and the metadata of files outside the simulated disks. It is empty when zeroed.
#[repr(C)]
pub struct Outside {
    /// The device number of [`REAL_PROC`].
    pub proc: u64,
    /// The device number of the file system that holds the synthetic `/etc`, `/proc` and `/sys`.
    pub made: u64,
    /// The real inode of the file that serves as standard error.
    pub errors: u64,
    /// The soft and hard resource limits that programs see, indexed by process slot and `RLIMIT_*` number. The limit on
    /// open files is in `Schedule::open_file_limits` instead.
    pub(crate) rlimits: [[[usize; 2]; RLIM_NLIMITS]; PROCESSES],
    /// The machine, if any, whose programs see the modification times of host files.
    real_times: RealTimes,
    /// The state of the machine that runs a user's own test, if there is one.
    pub test: TestHost,
    /// The bytes that programs wrote to files since the shim last set `wants_space_check`.
    pub(crate) unchecked_bytes: u64,
    /// Whether the harness must measure the space that files use when it next runs.
    pub wants_space_check: bool,
    /// Whether any Unix socket has had `SO_PASSCRED`. Until then, only `bind` can give one an automatic name.
    pub(crate) passes_credentials: bool,
    /// The number of synthetic inode numbers assigned so far.
    inode_count: u64,
    /// A hash table with linear probing, keyed by device and real inode.
    inodes: [InodeMapping; INODE_BUCKETS],
}

impl Outside {
    /// Lets the programs on the machine `host` see the modification times of host files, which build tools rely on.
    ///
    /// A file that is modified at or after the real time `began_ns` shows `changed_ns` instead, because its real time
    /// would differ between runs.
    pub fn show_real_times(&mut self, host: u32, began_ns: u64, changed_ns: u64) {
        self.real_times = RealTimes { host: host.into(), began_ns, changed_ns };
    }

    /// Converts the real modification time of a host file into the one that programs on the machine `host` see. Returns
    /// `None` unless [`Self::show_real_times`] was called for that machine.
    pub(crate) fn modified_ns(&self, host: u32, real_ns: u64) -> Option<u64> {
        let RealTimes { host: enabled_host, began_ns, changed_ns } = self.real_times;
        if began_ns == 0 || enabled_host != u64::from(host) {
            return None;
        }
        if real_ns >= began_ns {
            return Some(changed_ns);
        }
        Some(self.test.time_mapping(host).unwrap_or_default().shown_ns(real_ns))
    }

    /// Returns the inode number that programs see for a file, assigning one on first use. Once the table is half full,
    /// further files show their real number, with a high bit set.
    pub fn inode(&mut self, device: u64, real_inode: u64) -> u64 {
        let bucket = self.find_bucket(device, real_inode);
        if self.inodes[bucket].synthetic_inode == 0 {
            if self.inode_count as usize >= SYNTHETIC_INODES_MAX {
                return real_inode | REAL_INODE_FLAG;
            }
            self.inode_count += 1;
            // The synthetic numbers start at 2.
            self.inodes[bucket] = InodeMapping { device, real_inode, synthetic_inode: self.inode_count + 1 };
        }
        self.inodes[bucket].synthetic_inode
    }

    /// Drops the synthetic inode number of a removed file, so that a file that reuses the real inode gets a new one.
    pub(crate) fn forget_inode(&mut self, device: u64, real_inode: u64) {
        // The bucket must stay occupied, because the probe sequences of other files may run through it.
        let bucket = self.find_bucket(device, real_inode);
        self.inodes[bucket].device = REMOVED_DEVICE;
    }

    /// Returns the bucket of the inode table that holds a file, or the empty one where the file would be inserted.
    fn find_bucket(&self, device: u64, real_inode: u64) -> usize {
        let mut bucket = (mix(device, real_inode) >> 8) as usize % INODE_BUCKETS;
        loop {
            let mapping = &self.inodes[bucket];
            if mapping.synthetic_inode == 0 || (mapping.device == device && mapping.real_inode == real_inode) {
                return bucket;
            }
            bucket = (bucket + 1) % INODE_BUCKETS;
        }
    }
}
