//! Keeps the bytes that machines receive and write to their disks, so that a report can trace where a value went.
//!
//! The value of interest is known only after the failure. So the run that produces the report keeps all bytes, and
//! searches them at the end.

use crate::{
    cluster::{Cluster, HostId},
    record::Operation,
};

/// The most memory that one run uses for copies of its TCP data and file writes. Once it is reached, later data is not
/// kept.
const BYTES_MAX: usize = 128 << 20;

/// Copies of the TCP data that machines received from each other, and of the data that programs wrote to their disks.
#[derive(Default)]
pub(crate) struct Payloads {
    /// Each message or write, with its bytes, in the order in which they were added.
    entries: Vec<(Sighting, Vec<u8>)>,
    /// The approximate memory that `entries` uses.
    used_bytes: usize,
}

/// The time and place at which a machine received or wrote some bytes.
#[derive(Clone, Debug)]
pub struct Sighting {
    /// The simulated time.
    pub at_ns: u64,
    /// The machine that received or wrote the bytes.
    pub host: HostId,
    /// Where the bytes came from, or where they were written.
    pub channel: Channel,
}

/// The connection on which a machine received some bytes, or the file to which it wrote them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// The bytes arrived over TCP from this other machine.
    From(HostId),
    /// The bytes were written to the file with this path on the machine's disk.
    File(String),
}

impl Payloads {
    /// Keeps a copy of `bytes`, unless they are all zero or [`BYTES_MAX`] has been reached.
    pub(crate) fn add(&mut self, at_ns: u64, host: HostId, channel: Channel, bytes: &[u8]) {
        // Databases preallocate their logs by filling them with zeros.
        if self.used_bytes < BYTES_MAX && bytes.iter().any(|byte| *byte != 0) {
            self.used_bytes += bytes.len() + size_of::<(Sighting, Vec<u8>)>();
            self.entries.push((Sighting { at_ns, host, channel }, bytes.to_vec()));
        }
    }

    /// Keeps the bytes of `operation` if it writes to a file, by a system call or through `mmap`. `inode_path` returns
    /// the path of an inode.
    pub(crate) fn add_write(
        &mut self,
        at_ns: u64,
        host: HostId,
        operation: &Operation,
        inode_path: impl Fn(u64) -> String,
    ) {
        if let Operation::Write { inode, bytes, .. } | Operation::WriteThroughMemory { inode, bytes, .. } = operation {
            self.add(at_ns, host, Channel::File(inode_path(*inode)), bytes);
        }
    }
}

impl Cluster {
    /// Starts keeping the bytes that machines receive and write, for [`Cluster::sightings`].
    pub fn keep_payloads(&mut self) {
        self.wire.payloads = Some(Payloads::default());
    }

    /// Returns the kept messages and writes that contain `text`, in the order in which they were kept.
    ///
    /// `is_whole` gets the bytes before and after each match, and can reject a match that is part of a longer value.
    pub fn sightings(&self, text: &[u8], is_whole: fn(&[u8], &[u8]) -> bool) -> Vec<Sighting> {
        let Some(payloads) = &self.wire.payloads else { return Vec::new() };
        let finder = memchr::memmem::Finder::new(text);
        let contains_text =
            |bytes: &[u8]| finder.find_iter(bytes).any(|start| is_whole(&bytes[..start], &bytes[start + text.len()..]));
        payloads
            .entries
            .iter()
            .filter(|(_, bytes)| contains_text(bytes))
            .map(|(sighting, _)| sighting.clone())
            .collect()
    }
}
