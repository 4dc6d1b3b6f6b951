//! The record of one incarnation, as the harness reads it.
//!
//! The shim writes the record while programs run; see [`kernel::record`](crate::kernel::record).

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

/// One entry of the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The simulated time.
    pub now_ns: u64,
    /// The thread.
    pub thread: u32,
    /// The process, as a position.
    pub process: u32,
    /// The operation.
    pub operation: Operation,
}

/// An operation on the disk, or a message of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A file or a directory was made.
    Create {
        /// The name.
        name: Name,
        /// The file.
        inode: Inode,
        /// Its kind and permissions.
        mode: u32,
    },
    /// A file got another name.
    Link {
        /// The name.
        name: Name,
        /// The file.
        inode: Inode,
    },
    /// A name was removed.
    Remove {
        /// The name.
        name: Name,
        /// The file.
        inode: Inode,
    },
    /// A name was moved, and replaced another if there was one.
    Rename {
        /// The old name.
        from: Name,
        /// The new name.
        to: Name,
    },
    /// Two names were exchanged.
    Exchange {
        /// The old name.
        from: Name,
        /// The new name.
        to: Name,
    },
    /// A symbolic link was made.
    Symlink {
        /// The name.
        name: Name,
        /// The file.
        inode: Inode,
        /// Where it leads.
        target: String,
    },
    /// Bytes were written.
    Write {
        /// The file.
        inode: Inode,
        /// The first byte.
        offset: u64,
        /// The bytes.
        bytes: Vec<u8>,
        /// Whether they were on the disk when the call returned.
        durable: bool,
        /// Whether the same call wrote the next bytes, too.
        is_part: bool,
    },
    /// Bytes were changed through a shared memory mapping.
    WriteThroughMemory {
        /// The file.
        inode: Inode,
        /// The first byte.
        offset: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// The length was set.
    Length {
        /// The file.
        inode: Inode,
        /// The new length.
        length: u64,
    },
    /// A file or a directory was synced.
    Sync {
        /// The file.
        inode: Inode,
    },
    /// The same with `fdatasync`.
    SyncData {
        /// The file.
        inode: Inode,
    },
    /// A range of bytes was synced.
    SyncRange {
        /// The file.
        inode: Inode,
        /// The bytes.
        range: Range<u64>,
    },
    /// The whole disk was synced.
    SyncAll,
    /// The mode was set.
    Mode {
        /// The file.
        inode: Inode,
        /// Its kind and permissions.
        mode: u32,
    },
    /// A fault of the disk affected a call.
    Fault {
        /// The file.
        inode: Inode,
        /// The effect.
        effect: Effect,
    },
    /// A program wrote a note for the harness.
    Note(String),
    /// A program made this call, which the machine does not have.
    Missing(String),
    /// A program wrote to standard output or standard error.
    Output {
        /// The descriptor.
        descriptor: u64,
        /// The text.
        text: String,
    },
}

impl Operation {
    /// Whether the operation concerns the disk.
    pub fn is_of_disk(&self) -> bool {
        !matches!(self, Self::Note(_) | Self::Output { .. } | Self::Missing(_))
    }

    /// The operation on a disk that confirms syncs, but does nothing.
    pub fn without_sync(self) -> Option<Self> {
        match self {
            Self::Sync { .. } | Self::SyncData { .. } | Self::SyncRange { .. } | Self::SyncAll => None,
            Self::Write { inode, offset, bytes, is_part, .. } => {
                Some(Self::Write { inode, offset, bytes, durable: false, is_part })
            }
            other => Some(other),
        }
    }

    /// Whether this is a change through memory.
    pub fn is_through_memory(&self) -> bool {
        matches!(self, Self::WriteThroughMemory { .. })
    }

    /// Whether this is a sync that failed.
    pub fn is_failed_sync(&self) -> bool {
        matches!(self, Self::Fault { effect: Effect::SyncFails, .. })
    }

    /// Whether this is a call that failed because of the disk.
    pub fn is_disk_error(&self) -> bool {
        matches!(self, Self::Fault { effect, .. } if *effect != Effect::SyncStalls)
    }
}

/// Reads a whole record.
pub fn read(record: &[u8]) -> Vec<Entry> {
    let (mut entries, mut decoder) = (read_with_output(record), Decoder::default());
    for (Entry { process, operation, .. }, bytes) in &mut entries {
        if let Operation::Output { descriptor, text } = operation {
            *text = decoder.decode(*process as usize, *descriptor, bytes);
        }
    }
    // The last write of a process may leave a character incomplete.
    let mut incomplete = BTreeMap::new();
    for (Entry { process, operation, .. }, _) in entries.iter_mut().rev() {
        if let Operation::Output { descriptor, text } = operation {
            let left = incomplete.entry(*process).or_insert_with(|| decoder.end(*process as usize));
            text.extend(left.extract_if(.., |left| left == descriptor).map(|_| char::REPLACEMENT_CHARACTER));
        }
    }
    entries.into_iter().map(|(entry, _)| entry).collect()
}

/// Reads a part of a record. Output has no text yet: its bytes stand beside the entry, for a [`Decoder`].
pub(crate) fn read_with_output(mut record: &[u8]) -> Vec<(Entry, Vec<u8>)> {
    let mut entries = Vec::new();
    while let Some((head, rest)) = record.split_at_checked(size_of::<Head>()) {
        let words: Vec<u64> = head.as_chunks::<8>().0.iter().map(|word| u64::from_ne_bytes(*word)).collect();
        let [kind, now_ns, a, b, c, bytes] = words[..] else { break };
        let bytes = bytes as usize;
        let (kind, thread, process) = (kind as u32, (kind >> 32) as u32 & 0xffff, (kind >> 48) as u32);
        let operation = operation(kind, [a, b, c], &rest[..bytes]);
        let output = if matches!(operation, Operation::Output { .. }) { rest[..bytes].to_vec() } else { Vec::new() };
        entries.push((Entry { now_ns, thread, process, operation }, output));
        record = &rest[bytes.next_multiple_of(8).min(rest.len())..];
    }
    entries
}

fn operation(kind: u32, [a, b, c]: [u64; 3], payload: &[u8]) -> Operation {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let name = |directory, bytes: &[u8]| Name { directory, last: text(bytes) };
    let is = |wanted: Kind| kind == wanted as u32;
    let two = || {
        let (from, to) = payload.split_at(c as usize);
        (name(a, from), name(b, to))
    };
    match () {
        () if is(Kind::Create) => Operation::Create { name: name(a, payload), inode: b, mode: c as u32 },
        () if is(Kind::Link) => Operation::Link { name: name(a, payload), inode: b },
        () if is(Kind::Remove) => Operation::Remove { name: name(a, payload), inode: b },
        () if is(Kind::Rename) => {
            let (from, to) = two();
            Operation::Rename { from, to }
        }
        () if is(Kind::Exchange) => {
            let (from, to) = two();
            Operation::Exchange { from, to }
        }
        () if is(Kind::Symlink) => {
            let (last, target) = payload.split_at(c as usize);
            Operation::Symlink { name: name(a, last), inode: b, target: text(target) }
        }
        () if is(Kind::Write) => {
            let (durable, is_part) = (c & 1 != 0, c & 2 != 0);
            Operation::Write { inode: a, offset: b, bytes: payload.to_vec(), durable, is_part }
        }
        () if is(Kind::WriteThroughMemory) => {
            Operation::WriteThroughMemory { inode: a, offset: b, bytes: payload.to_vec() }
        }
        () if is(Kind::Length) => Operation::Length { inode: a, length: b },
        () if is(Kind::Sync) && c != 0 => Operation::SyncRange { inode: a, range: b..c },
        () if is(Kind::Sync) && b != 0 => Operation::SyncData { inode: a },
        () if is(Kind::Sync) => Operation::Sync { inode: a },
        () if is(Kind::SyncAll) => Operation::SyncAll,
        () if is(Kind::Mode) => Operation::Mode { inode: a, mode: b as u32 },
        () if is(Kind::Fault) => Operation::Fault { inode: a, effect: effect(b) },
        () if is(Kind::Note) => Operation::Note(text(payload)),
        () if is(Kind::Missing) => Operation::Missing(format!("{}({b:#x}, {c:#x}, …)", call::name(a as usize))),
        () => Operation::Output { descriptor: a, text: String::new() },
    }
}

fn effect(number: u64) -> Effect {
    let all = [Effect::WriteFails, Effect::DiskIsFull, Effect::SyncFails, Effect::SyncStalls];
    all.into_iter().find(|effect| *effect as u64 == number).expect("the shim writes the number of an effect")
}

impl From<&Operation> for Costs {
    fn from(operation: &Operation) -> Self {
        match operation {
            Operation::Write { bytes, durable, is_part, .. } => {
                let (writes, syncs) = ((!is_part).into(), (!is_part && *durable).into());
                Self { written_bytes: bytes.len() as u64, writes, syncs, ..Self::NONE }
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
    fn output_has_whole_characters() {
        let entry = |(descriptor, byte)| [Kind::Output as u64, 0, descriptor, 0, 0, 1, byte].map(u64::to_ne_bytes);
        let record = [(1, 0xc3), (2, 0xc3), (1, 0xa9)].map(entry).concat().concat();
        let found: Vec<_> = read(&record).into_iter().map(|entry| entry.operation).collect();
        let output = |(descriptor, text): (u64, &str)| Operation::Output { descriptor, text: text.into() };
        assert_eq!(found, [(1, ""), (2, "\u{fffd}"), (1, "é")].map(output));
    }
}
