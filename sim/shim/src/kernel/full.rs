//! The tables that can fill up, and their capacities.
//!
//! The tables have fixed sizes, because the shim has no allocator. When one is full, the run ends with
//! [`End::Full`](super::End::Full), and the harness uses [`LIMITS`] to tell the user which limit was reached.
//!
//! Simulated processes are real processes, so a fork bomb takes minutes and over a gigabyte of memory to reach the
//! limit on threads.

use super::{
    INODES, RECORD_BYTES,
    breakpoints::{MAPPED_FILES_MAX, POINTS},
    extents::EXTENTS_MAX,
    net::SOCKETS,
    processor::PATCHES_MAX,
    schedule::HARNESS,
    timer::ALARMS,
};

/// The maximum number of open files in one process, regardless of the `RLIMIT_NOFILE` that the process sees. The
/// harness has the same limit.
pub const DESCRIPTORS: usize = 16_384;

/// The maximum number of shared mappings of files on the simulated disk in one process.
pub(crate) const DISK_MAPPINGS_MAX: usize = 4096;

/// The maximum number of shared memory mappings of any kind in one process.
pub(crate) const SHARED_REGIONS_MAX: usize = 8192;

/// The maximum number of entries in a directory that a program lists.
pub(crate) const DIRECTORY_ENTRIES_MAX: usize = 1 << 20;

/// Defines the [`Table`] enum and [`LIMITS`] from one list. Each row gives a table's name, its capacity, and the words
/// that describe its contents in the message for the user.
macro_rules! tables {
    ($($(#[$attribute:meta])? $name:ident => $capacity:expr, $contents:literal;)*) => {
        /// A fixed-size table that ends the run when it is full.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Table {
            $(#[doc = $contents] $(#[$attribute])? $name,)*
        }

        /// The capacity of each table and a description of its contents, indexed by [`Table`].
        pub const LIMITS: &[(usize, &str)] = &[$(($capacity, $contents)),*];
    };
}

tables! {
    Record => RECORD_BYTES, "bytes of writes and output in its record";
    Files => INODES, "files made in one run";
    Mappings => DISK_MAPPINGS_MAX, "shared mappings of the disk in one process";
    Names => DIRECTORY_ENTRIES_MAX, "names in one folder";
    Sockets => SOCKETS, "sockets at a time";
    Timers => ALARMS, "timers at a time";
    Regions => SHARED_REGIONS_MAX, "regions of shared memory in one process";
    Threads => HARNESS as usize, "threads and processes at a time";
    Descriptors => DESCRIPTORS, "open files in one process";
    Breakpoints => POINTS, "functions with a breakpoint, in up to 4096 files";
    Libraries => MAPPED_FILES_MAX, "files with breakpoints in one process";
    Extents => EXTENTS_MAX, "ranges of `fallocate` in one run";
    Patches => PATCHES_MAX - 1, "patched bytes of code in one file";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::{Kernel, Settings};

    #[test]
    fn a_full_record_ends_the_run_and_names_its_limit() {
        let mut kernel = Box::new(Kernel::EMPTY);
        kernel.configure(Settings::default(), 10);
        assert_eq!(kernel.reserve(RECORD_BYTES), None);
        assert_eq!(LIMITS[kernel.end_details[0] as usize], (RECORD_BYTES, "bytes of writes and output in its record"));
    }
}
