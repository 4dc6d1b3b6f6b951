//! Costs of the programs of a host.
//!
//! The shim counts calls and reads. The harness adds the changes of the disk, because it reads them in the
//! record anyway.

/// The costs of a host, since the cluster began.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Costs {
    /// System calls.
    pub calls: u64,
    /// Calls that have read from a file on the disk.
    pub reads: u64,
    /// The bytes that they have read.
    pub read_bytes: u64,
    /// Calls that have written to a file on the disk.
    pub writes: u64,
    /// The bytes that programs have changed, also through shared memory mappings.
    pub written_bytes: u64,
    /// Calls after which changes were durable.
    pub syncs: u64,
}

impl Costs {
    /// No costs.
    pub const NONE: Self = Self { calls: 0, reads: 0, read_bytes: 0, writes: 0, written_bytes: 0, syncs: 0 };

    /// Adds the costs of something, such as an operation in the record.
    pub fn add(&mut self, more: impl Into<Self>) {
        let Self { calls, reads, read_bytes, writes, written_bytes, syncs } = more.into();
        (self.calls, self.reads, self.read_bytes) =
            (self.calls + calls, self.reads + reads, self.read_bytes + read_bytes);
        (self.writes, self.syncs) = (self.writes + writes, self.syncs + syncs);
        self.written_bytes += written_bytes;
    }
}
