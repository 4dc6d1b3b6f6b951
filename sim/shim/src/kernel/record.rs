//! The record: everything that a machine did to its disk, and everything that its programs said, in
//! the order in which it happened.
//!
//! An entry is a [`Head`], the payload, and padding up to the next multiple of eight bytes. Files
//! are named by inode, and names by the inode of their directory, so renamed directories need no
//! care.

use super::{End, Kernel, RECORD_BYTES, full::Table};

/// The beginning of the note that a signal ends a process of a cluster. The number of the signal and the path of the
/// program follow, then a zero byte and the name of the function.
pub const DIED: &str = "died of signal ";

/// The harness of a cluster gets the turn when the record has this size, so that it can enforce its limits.
const READ_AT_BYTES: usize = 16 << 20;

/// The kind of an entry. The comments say what `a`, `b`, `c` and the payload are.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A file or a directory was made. Directory, inode, mode; the name.
    Create = 1,
    /// A file got another name. Directory, inode; the name.
    Link,
    /// A name was removed. Directory, inode; the name.
    Remove,
    /// A name was moved. Old directory, new directory, length of the old name; both names.
    Rename,
    /// Two names were exchanged. As [`Kind::Rename`].
    Exchange,
    /// A symbolic link was made. Directory, inode, length of the name; the name and the target.
    Symlink,
    /// Bytes were written. Inode, offset, whether they were durable when the call returned.
    Write,
    /// Bytes were changed through a shared memory mapping. Inode, offset. Changes that no other
    /// entry separates belong to the same moment, in no order.
    WriteThroughMemory,
    /// The length was set. Inode, length.
    Length,
    /// A file or a directory was synced. Inode, one if the call was `fdatasync`.
    Sync,
    /// The whole disk was synced.
    SyncAll,
    /// The mode was set. Inode, mode.
    Mode,
    /// A fault affected a call. Inode, the [`Effect`](super::fault::Effect).
    Fault,
    /// A program wrote a note for the harness. The text.
    Note,
    /// A program wrote to standard output or standard error. 1 or 2, for the stream; the text.
    Output,
    /// A program made a call that the machine does not have, and got an error. The number, two
    /// arguments.
    Missing,
}

/// The beginning of an entry.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Head {
    /// The kind.
    pub kind: Kind,
    /// The thread.
    pub thread: u32,
    /// The simulated time.
    pub now_ns: u64,
    /// See [`Kind`].
    pub a: u64,
    /// See [`Kind`].
    pub b: u64,
    /// See [`Kind`].
    pub c: u64,
    /// The length of the payload.
    pub bytes: u64,
}

impl Kernel {
    /// Makes room for an entry. Returns its place in the record, or `None` if the record is full.
    pub fn reserve(&mut self, bytes: usize) -> Option<usize> {
        let at = self.recorded as usize;
        let end = at + size_of::<Head>() + bytes.next_multiple_of(8);
        if end > RECORD_BYTES {
            self.end(End::Full, [Table::Record as u64, bytes as u64, 0]);
            return None;
        }
        self.recorded = end as u64;
        if self.settings.cluster && end > READ_AT_BYTES {
            self.schedule.harness_ns = self.schedule.harness_ns.min(self.schedule.now_ns);
        }
        Some(at)
    }
}
