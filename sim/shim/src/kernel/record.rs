//! The *record*: an ordered log of the file operations on the simulated disks, and of everything that programs printed.
//!
//! The shim appends to it, and the harness reads it to feed the disk model and to produce events. An entry consists of
//! a [`Head`], a payload, and padding up to a multiple of eight bytes. Files are identified by inode, and names by the
//! inode of their directory, so renaming a directory needs no special handling.

use super::{End, Kernel, RECORD_BYTES, full::Table};

/// The prefix of the text with which the shim tells the harness that a signal killed a process in a cluster. The signal
/// number follows as two digits, and then a space, the path of the executable, a zero byte and the name of the crashing
/// function.
pub const DIED: &str = "died of signal ";

/// The text with which the shim tells the harness that a process in a cluster exits with a status other than 0.
pub const FAILED: &str = "\0fails";

/// The prefix of the text with which the shim tells the harness that a process of a user's test calls `execve`. Its
/// PID, a space and its parent's PID follow, and then its first arguments. A zero byte ends each of these parts.
pub const EXECUTED: &str = "\0executes ";

/// In a cluster, the harness runs as soon as the record (the log of file operations and output) grows beyond this size,
/// so that it can read the entries and enforce its limits.
const READ_THRESHOLD_BYTES: usize = 16 << 20;

/// The payload of each entry in the log of file operations and output is padded to a multiple of this size, which keeps
/// the next [`Head`] aligned.
const ENTRY_ALIGNMENT: usize = 8;

/// The kind of an entry in the record, the log of file operations and output. It determines what the payload and the
/// fields `a`, `b` and `c` of the [`Head`] contain.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A file or directory was created. Fields: parent directory, inode, mode with the owner's user ID in bits 16 to
    /// 31. Payload: the name.
    Create = 1,
    /// A hard link was created. Fields: directory, inode. Payload: the name.
    Link,
    /// A name was removed. Fields: directory, inode. Payload: the name.
    Remove,
    /// A file was renamed. Fields: old directory, new directory, length of the old name. Payload: both names.
    Rename,
    /// Two names were swapped. The fields and the payload are those of [`Kind::Rename`].
    Exchange,
    /// A symlink was created. Fields: directory, inode, length of the name. Payload: the name and the target.
    Symlink,
    /// A call wrote to a file. Fields: inode, offset, flags. Payload: the data. Flag 1 says that the data was durable
    /// on return, and flag 2 that further entries of the same call follow.
    Write,
    /// A file was changed through a shared memory mapping. Fields: inode, offset. Payload: the data. Consecutive
    /// entries of this kind count as simultaneous, because the order of their writes is unknown.
    WriteThroughMemory,
    /// A file's length was set. Fields: inode, length.
    Length,
    /// A file or directory was synced. Fields: inode, and 1 if the call was `fdatasync`. For `msync`, the fields are
    /// the inode and the start and end of the synced byte range.
    Sync,
    /// The whole disk was synced.
    SyncAll,
    /// A file's mode or owner was set. Fields: inode, mode with the owner's user ID in bits 16 to 31.
    Mode,
    /// A disk fault affected a call. Fields: inode, [`Effect`](super::fault::Effect).
    Fault,
    /// A program or the shim wrote a message for the harness. Payload: the text.
    Note,
    /// A program printed something. Field: 1 for standard output, or 2 for standard error. Payload: the text.
    Output,
    /// A program made an unsupported call, and got an error. Fields: the call number, and its first two arguments.
    Missing,
}

/// The fixed-size header of an entry in the record, the log of file operations and output.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Head {
    /// The kind of entry.
    pub kind: Kind,
    /// The thread that wrote the entry: its slot in the low 16 bits, and its process's slot in the high 16 bits.
    pub thread: u32,
    /// The simulated time at which the entry was written.
    pub now_ns: u64,
    /// The first of the fields that [`Kind`] describes.
    pub a: u64,
    /// The second of the fields that [`Kind`] describes.
    pub b: u64,
    /// The third of the fields that [`Kind`] describes.
    pub c: u64,
    /// The length of the payload, without padding.
    pub bytes: u64,
}

impl Kernel {
    /// Appends space for an entry to the record (the log of file operations and output), and returns the entry's
    /// offset. If the record is full, marks the run as ended and returns `None`.
    pub fn reserve(&mut self, payload_bytes: usize) -> Option<usize> {
        let start = self.recorded as usize;
        let end = start + size_of::<Head>() + payload_bytes.next_multiple_of(ENTRY_ALIGNMENT);
        if end > RECORD_BYTES {
            self.end(End::Full, [Table::Record as u64, payload_bytes as u64, 0]);
            return None;
        }

        self.recorded = end as u64;
        if self.settings.cluster && end > READ_THRESHOLD_BYTES {
            self.schedule.harness_ns = self.schedule.harness_ns.min(self.schedule.now_ns);
        }
        Some(start)
    }
}
