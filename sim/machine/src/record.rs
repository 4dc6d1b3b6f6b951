//! Parses the record: the log of the file operations, notes and output of a machine's programs.
//!
//! The shim appends to the record in shared memory while programs run. [`kernel::record`](crate::kernel::record)
//! defines its binary format.

use std::{collections::BTreeMap, ops::Range};

pub use disks::{Inode, Name};

use crate::{
    kernel::{
        call,
        costs::Costs,
        fault::Effect,
        record::{Head, Kind},
    },
    output::Decoder,
};

/// One entry of the shim's log of what programs did: an operation, with the time and the thread that performed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The simulated time.
    pub now_ns: u64,
    /// The thread's index in the kernel model. This is not its thread ID.
    pub thread: u32,
    /// The process's index in the kernel model. This is not its PID.
    pub process: u32,
    /// The operation that the thread performed.
    pub operation: Operation,
}

/// A file operation on the simulated disk, or a message from a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A file or a directory was created.
    Create {
        /// The new directory entry.
        name: Name,
        /// The new file.
        inode: Inode,
        /// Its file type and permissions.
        mode: u32,
    },
    /// A hard link was created.
    Link {
        /// The new directory entry.
        name: Name,
        /// The existing file.
        inode: Inode,
    },
    /// A directory entry was removed.
    Remove {
        /// The removed entry.
        name: Name,
        /// The file that it referred to.
        inode: Inode,
    },
    /// A directory entry was renamed, replacing any entry that had the new name.
    Rename {
        /// The old name.
        from: Name,
        /// The new name.
        to: Name,
    },
    /// Two directory entries were swapped, with `RENAME_EXCHANGE`.
    Exchange {
        /// The first entry.
        from: Name,
        /// The second entry.
        to: Name,
    },
    /// A symbolic link was created.
    Symlink {
        /// The new directory entry.
        name: Name,
        /// The link's own inode.
        inode: Inode,
        /// The path that it points to.
        target: String,
    },
    /// A system call wrote to a file. A call that spans several pages is recorded as several of these operations.
    Write {
        /// The file.
        inode: Inode,
        /// The file offset of the first byte.
        offset: u64,
        /// The bytes that were written.
        bytes: Vec<u8>,
        /// Whether the bytes were durable when the call returned, as with `O_SYNC`.
        durable: bool,
        /// Whether another operation follows that belongs to the same call.
        is_part: bool,
    },
    /// A file was changed through a shared memory mapping.
    WriteThroughMemory {
        /// The file.
        inode: Inode,
        /// The file offset of the first byte.
        offset: u64,
        /// The new bytes.
        bytes: Vec<u8>,
    },
    /// A file was truncated or extended.
    Length {
        /// The file.
        inode: Inode,
        /// The new length.
        length: u64,
    },
    /// A file or a directory was synced with `fsync`.
    Sync {
        /// The file or directory.
        inode: Inode,
    },
    /// A file or a directory was synced with `fdatasync`.
    SyncData {
        /// The file or directory.
        inode: Inode,
    },
    /// Part of a file was synced, as with `msync`.
    SyncRange {
        /// The file.
        inode: Inode,
        /// The file offsets of the synced bytes.
        range: Range<u64>,
    },
    /// The whole disk was synced.
    SyncAll,
    /// A file's mode was changed.
    Mode {
        /// The file.
        inode: Inode,
        /// Its file type and new permissions.
        mode: u32,
    },
    /// An injected disk fault affected a system call.
    Fault {
        /// The file that the call used.
        inode: Inode,
        /// How the call was affected.
        effect: Effect,
    },
    /// A program wrote text to `/machine/notes` for the harness, or the shim reported an event as text.
    Note(String),
    /// A program made a system call that the machine does not implement, and got an error. The text describes the call.
    Missing(String),
    /// A program wrote to standard output or standard error.
    Output {
        /// 1 for standard output, or 2 for standard error.
        descriptor: u64,
        /// The characters that this write completed.
        text: String,
    },
}

impl Operation {
    /// Whether this is a file operation or a disk fault, as opposed to a message from a program.
    pub fn is_of_disk(&self) -> bool {
        !matches!(self, Self::Note(_) | Self::Output { .. } | Self::Missing(_))
    }

    /// Returns what is left of the operation on a disk that acknowledges syncs but ignores them. A sync gives `None`,
    /// and a durable write becomes an ordinary one.
    pub fn without_sync(self) -> Option<Self> {
        match self {
            Self::Sync { .. } | Self::SyncData { .. } | Self::SyncRange { .. } | Self::SyncAll => None,
            Self::Write { inode, offset, bytes, is_part, .. } => {
                Some(Self::Write { inode, offset, bytes, durable: false, is_part })
            }
            other => Some(other),
        }
    }

    /// Whether this is a write through a shared memory mapping.
    pub fn is_through_memory(&self) -> bool {
        matches!(self, Self::WriteThroughMemory { .. })
    }

    /// Whether this is a sync that failed.
    pub fn is_failed_sync(&self) -> bool {
        matches!(self, Self::Fault { effect: Effect::SyncFails, .. })
    }

    /// Whether this is a call that an injected disk fault made fail. A sync that was only slow does not count.
    pub fn is_disk_error(&self) -> bool {
        matches!(self, Self::Fault { effect, .. } if *effect != Effect::SyncStalls)
    }
}

/// Parses the shim's whole binary log of file operations and output, and decodes the programs' output as UTF-8.
pub fn read(record: &[u8]) -> Vec<Entry> {
    let mut entries = read_with_raw_output(record);
    let mut decoder = Decoder::default();
    for (Entry { process, operation, .. }, bytes) in &mut entries {
        if let Operation::Output { descriptor, text } = operation {
            *text = decoder.decode(*process as usize, *descriptor, bytes);
        }
    }

    // A process's last write to a descriptor may end in the middle of a character. Going backwards reaches that write
    // first, and appends a replacement character to it.
    let mut incomplete_by_process = BTreeMap::new();
    for (Entry { process, operation, .. }, _) in entries.iter_mut().rev() {
        if let Operation::Output { descriptor, text } = operation {
            let incomplete =
                incomplete_by_process.entry(*process).or_insert_with(|| decoder.finish_writer(*process as usize));
            if let Some(index) = incomplete.iter().position(|(other, _)| other == descriptor) {
                *text += &incomplete.remove(index).1;
            }
        }
    }
    entries.into_iter().map(|(entry, _)| entry).collect()
}

/// Parses part of the shim's binary log of file operations and output, without decoding the programs' output, because a
/// character may continue in a later part.
///
/// Each [`Operation::Output`] has an empty text, and is paired with its raw bytes, for the caller to pass to a
/// [`Decoder`]. All other entries are paired with an empty vector.
pub(crate) fn read_with_raw_output(mut record: &[u8]) -> Vec<(Entry, Vec<u8>)> {
    let mut entries = Vec::new();
    while let Some((head, rest)) = record.split_at_checked(size_of::<Head>()) {
        let words: Vec<u64> = head.as_chunks::<8>().0.iter().map(|word| u64::from_ne_bytes(*word)).collect();
        let [first_word, now_ns, a, b, c, payload_bytes] = words[..] else { break };
        // The first word contains 32 bits for the kind, 16 for the thread and 16 for the process.
        let kind = parse_kind(first_word as u32);
        let thread = (first_word >> 32) as u32 & 0xffff;
        let process = (first_word >> 48) as u32;
        let payload = &rest[..payload_bytes as usize];

        let operation = parse_operation(kind, [a, b, c], payload);
        let raw_output = if matches!(operation, Operation::Output { .. }) { payload.to_vec() } else { Vec::new() };
        entries.push((Entry { now_ns, thread, process, operation }, raw_output));
        record = &rest[payload.len().next_multiple_of(8).min(rest.len())..];
    }
    entries
}

/// Builds an operation from the raw fields of an entry in the shim's log. [`Kind`] documents what `a`, `b`, `c` and the
/// payload mean.
fn parse_operation(kind: Kind, [a, b, c]: [u64; 3], payload: &[u8]) -> Operation {
    /// The bit in `c` of a write that was durable when the call returned.
    const DURABLE: u64 = 1;
    /// The bit in `c` of a write that is followed by another part of the same call.
    const CONTINUES: u64 = 2;

    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let name = |directory, bytes: &[u8]| Name { directory, last: text(bytes) };
    match kind {
        Kind::Create => Operation::Create { name: name(a, payload), inode: b, mode: c as u32 },
        Kind::Link => Operation::Link { name: name(a, payload), inode: b },
        Kind::Remove => Operation::Remove { name: name(a, payload), inode: b },
        Kind::Rename => {
            let (from, to) = payload.split_at(c as usize);
            Operation::Rename { from: name(a, from), to: name(b, to) }
        }
        Kind::Exchange => {
            let (from, to) = payload.split_at(c as usize);
            Operation::Exchange { from: name(a, from), to: name(b, to) }
        }
        Kind::Symlink => {
            let (link_name, target) = payload.split_at(c as usize);
            Operation::Symlink { name: name(a, link_name), inode: b, target: text(target) }
        }
        Kind::Write => Operation::Write {
            inode: a,
            offset: b,
            bytes: payload.to_vec(),
            durable: c & DURABLE != 0,
            is_part: c & CONTINUES != 0,
        },
        Kind::WriteThroughMemory => Operation::WriteThroughMemory { inode: a, offset: b, bytes: payload.to_vec() },
        Kind::Length => Operation::Length { inode: a, length: b },
        Kind::Sync if c != 0 => Operation::SyncRange { inode: a, range: b..c },
        Kind::Sync if b != 0 => Operation::SyncData { inode: a },
        Kind::Sync => Operation::Sync { inode: a },
        Kind::SyncAll => Operation::SyncAll,
        Kind::Mode => Operation::Mode { inode: a, mode: b as u32 },
        Kind::Fault => Operation::Fault { inode: a, effect: parse_effect(b) },
        Kind::Note => Operation::Note(text(payload)),
        Kind::Missing => Operation::Missing(format!("{}({b:#x}, {c:#x}, …)", call::name(a as usize))),
        Kind::Output => Operation::Output { descriptor: a, text: String::new() },
    }
}

/// Converts the number that the shim wrote for an entry's kind back to the enum. An unknown number counts as output.
fn parse_kind(number: u32) -> Kind {
    const KINDS: [Kind; 16] = [
        Kind::Create,
        Kind::Link,
        Kind::Remove,
        Kind::Rename,
        Kind::Exchange,
        Kind::Symlink,
        Kind::Write,
        Kind::WriteThroughMemory,
        Kind::Length,
        Kind::Sync,
        Kind::SyncAll,
        Kind::Mode,
        Kind::Fault,
        Kind::Note,
        Kind::Output,
        Kind::Missing,
    ];
    KINDS.into_iter().find(|kind| *kind as u32 == number).unwrap_or(Kind::Output)
}

/// Converts the number that the shim wrote for a disk fault's effect back to the enum.
fn parse_effect(number: u64) -> Effect {
    let effects = [Effect::WriteFails, Effect::DiskIsFull, Effect::SyncFails, Effect::SyncStalls];
    effects.into_iter().find(|effect| *effect as u64 == number).expect("the shim writes the number of an effect")
}

impl From<&Operation> for Costs {
    fn from(operation: &Operation) -> Self {
        match operation {
            Operation::Write { bytes, durable, is_part, .. } => {
                // A call that was recorded in several parts counts once, at its last part.
                let ends_call = !is_part;
                let is_sync = ends_call && *durable;
                Self {
                    written_bytes: bytes.len() as u64,
                    writes: ends_call.into(),
                    syncs: is_sync.into(),
                    ..Self::NONE
                }
            }
            Operation::WriteThroughMemory { bytes, .. } => Self { written_bytes: bytes.len() as u64, ..Self::NONE },
            Operation::Sync { .. } | Operation::SyncData { .. } | Operation::SyncRange { .. } | Operation::SyncAll => {
                Self { syncs: 1, ..Self::NONE }
            }
            _ => Self::NONE,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_character_is_joined_and_an_unfinished_one_is_replaced() {
        // Each entry writes one byte. "é" is 0xc3 0xa9, and standard error gets only its first half.
        let entry = |(descriptor, byte)| [Kind::Output as u64, 0, descriptor, 0, 0, 1, byte].map(u64::to_ne_bytes);
        let record = [(1, 0xc3), (2, 0xc3), (1, 0xa9)].map(entry).concat().concat();
        let found: Vec<_> = read(&record).into_iter().map(|entry| entry.operation).collect();
        let output = |(descriptor, text): (u64, &str)| Operation::Output { descriptor, text: text.into() };
        assert_eq!(found, [(1, ""), (2, "\u{fffd}"), (1, "é")].map(output));
    }
}
