//! Keeps the bytes that hosts receive and write to their disks, so that a report can say where a value has been.
//!
//! The value is known only after the failure. So a run for a report keeps all bytes, and searches them at its end.

use crate::{
    cluster::{Cluster, HostId},
    record::Operation,
};

/// The most bytes that a run keeps. Later ones are not searched.
const BYTES_MAX: usize = 128 << 20;

/// The bytes that have arrived at hosts, and those that programs have written to files.
#[derive(Default)]
pub(crate) struct Payloads {
    all: Vec<(Sighting, Vec<u8>)>,
    bytes: usize,
}

/// A time and a place at which some bytes were seen.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sighting {
    /// The simulated time.
    pub at_ns: u64,
    /// The host that has received or written the bytes.
    pub host: HostId,
    /// The way in which it got them, or the place where it put them.
    pub channel: Channel,
}

/// A way for bytes into or within a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// A TCP connection from this host.
    From(HostId),
    /// The file with this path on the disk.
    File(String),
}

impl Payloads {
    pub(crate) fn add(&mut self, at_ns: u64, host: HostId, channel: Channel, bytes: &[u8]) {
        // Databases fill their logs with zeros in advance.
        if self.bytes < BYTES_MAX && bytes.iter().any(|byte| *byte != 0) {
            self.bytes += bytes.len() + size_of::<(Sighting, Vec<u8>)>();
            self.all.push((Sighting { at_ns, host, channel }, bytes.to_vec()));
        }
    }

    /// Adds the bytes of an operation that writes. `path` returns the path of an inode.
    pub(crate) fn add_write(&mut self, at_ns: u64, host: HostId, operation: &Operation, path: impl Fn(u64) -> String) {
        if let Operation::Write { inode, bytes, .. } | Operation::WriteThroughMemory { inode, bytes, .. } = operation {
            self.add(at_ns, host, Channel::File(path(*inode)), bytes);
        }
    }
}

#[doc(hidden)]
impl Cluster {
    /// Keeps the bytes of messages and of writes from now on.
    pub fn keep_payloads(&mut self) {
        self.wire.payloads = Some(Payloads::default());
    }

    /// Returns the kept messages and writes that contain `text`, in their order. `is_whole` gets the bytes before and
    /// behind each match, and says whether it counts.
    pub fn sightings(&self, text: &[u8], is_whole: fn(&[u8], &[u8]) -> bool) -> Vec<Sighting> {
        let finder = memchr::memmem::Finder::new(text);
        let has_text =
            |bytes: &[u8]| finder.find_iter(bytes).any(|at| is_whole(&bytes[..at], &bytes[at + text.len()..]));
        let all = self.wire.payloads.iter().flat_map(|payloads| &payloads.all);
        all.filter(|(_, bytes)| has_text(bytes)).map(|(sighting, _)| sighting.clone()).collect()
    }
}
