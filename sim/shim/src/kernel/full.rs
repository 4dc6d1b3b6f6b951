//! The tables that can be full. They have fixed sizes, because the shim has no allocator.

use super::{
    INODES, RECORD_BYTES,
    breakpoints::{MAPPED, POINTS},
    extents::EXTENTS,
    net::SOCKETS,
    schedule::HARNESS,
    timer::ALARMS,
};

/// The most open files of one process, whatever limit it sees. The harness has as many.
pub const DESCRIPTORS: usize = 16_384;

/// The most shared mappings of one process: those of the disk, and all.
pub(crate) const MAPPINGS: usize = 4096;
pub(crate) const REGIONS: usize = 8192;

/// The most names in one folder.
pub(crate) const NAMES: usize = 1 << 20;

macro_rules! tables {
    ($($(#[$attribute:meta])? $name:ident => $most:expr, $contents:literal;)*) => {
        /// A table, by its contents.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Table {
            $(#[doc = $contents] $(#[$attribute])? $name,)*
        }

        /// The size and the contents of each table, by its number.
        pub const LIMITS: &[(usize, &str)] = &[$(($most, $contents)),*];
    };
}

tables! {
    Record => RECORD_BYTES, "bytes of writes and output in its record";
    Files => INODES, "files made in one run";
    Mappings => MAPPINGS, "shared mappings of the disk in one process";
    Names => NAMES, "names in one folder";
    Sockets => SOCKETS, "sockets at a time";
    Timers => ALARMS, "timers at a time";
    Regions => REGIONS, "regions of shared memory in one process";
    Threads => HARNESS as usize, "threads and processes at a time";
    Descriptors => DESCRIPTORS, "open files in one process";
    Breakpoints => POINTS, "functions with a breakpoint, in up to 4096 files";
    Libraries => MAPPED, "files with breakpoints in one process";
    #[doc(hidden)]
    Extents => EXTENTS, "ranges of `fallocate` in one run";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::{Kernel, Settings};

    #[test]
    fn a_full_record_is_named() {
        let mut kernel = Box::new(Kernel::new(Settings::default(), 10));
        assert_eq!(kernel.reserve(RECORD_BYTES), None);
        assert_eq!(LIMITS[kernel.end_details[0] as usize], (RECORD_BYTES, "bytes of writes and output in its record"));
    }
}
