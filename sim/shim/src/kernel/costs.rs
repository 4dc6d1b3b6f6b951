//! Counts the system calls and the disk I/O of each simulated machine.
//!
//! The shim counts calls and reads. The harness counts writes and syncs, because it reads them from the log of file
//! operations anyway.

/// The system calls and the disk I/O of one machine since the cluster started.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Costs {
    /// The number of system calls.
    pub calls: u64,
    /// The number of calls that read from a file on the disk.
    pub reads: u64,
    /// The number of bytes read from files on the disk.
    pub read_bytes: u64,
    /// The number of calls that wrote to a file on the disk.
    pub writes: u64,
    /// The number of bytes written to files on the disk, including writes through shared memory mappings.
    pub written_bytes: u64,
    /// The number of calls that made changes durable.
    pub syncs: u64,
}

impl Costs {
    /// All counters at zero.
    pub const NONE: Self = Self { calls: 0, reads: 0, read_bytes: 0, writes: 0, written_bytes: 0, syncs: 0 };

    /// Adds other costs, such as those of a file operation that the shim logged.
    pub fn add(&mut self, more: impl Into<Self>) {
        let Self { calls, reads, read_bytes, writes, written_bytes, syncs } = more.into();
        self.calls += calls;
        self.reads += reads;
        self.read_bytes += read_bytes;
        self.writes += writes;
        self.written_bytes += written_bytes;
        self.syncs += syncs;
    }
}
