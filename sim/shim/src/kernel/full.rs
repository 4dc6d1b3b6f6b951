//! The tables that can be full. They have fixed sizes, because the shim has no allocator.

macro_rules! tables {
    ($($name:ident => $contents:literal,)*) => {
        /// A table, by its contents.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Table {
            $(#[doc = $contents] $name,)*
        }

        /// The contents of the table with this number, for reports.
        pub fn contents(number: u64) -> &'static str {
            [$($contents),*].get(number as usize).copied().unwrap_or("(a table without a name)")
        }
    };
}

tables! {
    Record => "writes and output in its record",
    Files => "files",
    Mappings => "shared mappings of the disk in one process",
    Names => "names in one folder",
    Sockets => "sockets",
    Timers => "timers",
    Regions => "regions of shared memory in one process",
    Owners => "owners of files",
    Threads => "threads and processes",
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::{Kernel, RECORD_BYTES, Settings};

    #[test]
    fn a_full_record_is_named() {
        let mut kernel = Box::new(Kernel::new(Settings::default(), 10));
        assert_eq!(kernel.reserve(RECORD_BYTES), None);
        assert_eq!(contents(kernel.end_details[0]), "writes and output in its record");
    }
}
