//! Hashes of the bytes that programs write. The trace covers only calls and their results, so two runs with the same
//! trace can still write different bytes.
//!
//! One hash covers all writes, and decides whether two runs differ. A table has a further hash for each writer and
//! destination, which only serves to say where they differ.

use super::trace::mix;

/// The most pairs of writer and destination that get their own hash. Further ones count only towards the total.
const PARTS_MAX: usize = 1 << 14;

/// The file name of an executable, truncated or padded with zeroes.
pub type ExecutableName = [u8; 32];

/// The longest path that is kept. A longer one is truncated.
pub const PATH_BYTES: usize = 256;

/// The kind of thing that a program writes to.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A regular file.
    File = 0,
    /// The standard output that the harness reads.
    Stdout,
    /// The standard error that the harness reads.
    Stderr,
    /// Any network socket or Unix socket.
    Socket,
    /// Any pipe or FIFO.
    Pipe,
}

/// The writes of one executable on one machine to one destination.
#[repr(C)]
pub struct Part {
    /// The hash of the machine, the executable and the destination, by which the table finds this part.
    key: u64,
    /// The hash of the bytes, or zero if none were written.
    pub hash: u64,
    /// The writer's machine.
    pub host: u32,
    /// The writer's executable.
    pub executable: ExecutableName,
    /// The destination of the writes.
    pub destination: Destination,
    /// Whether the writes are left out of all hashes.
    pub(crate) is_ignored: bool,
    /// For a file, its path at the first write, padded with zeroes.
    pub path: [u8; PATH_BYTES],
}

/// The hashes of the bytes that programs wrote. It is empty when zeroed.
#[repr(C)]
pub struct Written {
    /// The hash of all writes, in their order.
    pub total: u64,
    part_count: usize,
    /// A hash table with linear probing. A bucket holds an index into `parts` plus one, or zero if it is empty.
    buckets: [u16; 2 * PARTS_MAX],
    parts: [Part; PARTS_MAX],
}

impl Written {
    /// Returns the index of the part with this key. If the part is new, `describe` fills it in. Returns `None` if the
    /// table has no room for it.
    pub(crate) fn find_or_add(&mut self, key: u64, describe: impl FnOnce(&mut Part)) -> Option<usize> {
        let mut bucket = key as usize % self.buckets.len();
        while let Some(index) = usize::from(self.buckets[bucket]).checked_sub(1) {
            if self.parts[index].key == key {
                return Some(index);
            }
            bucket = (bucket + 1) % self.buckets.len();
        }

        let index = self.part_count;
        let part = self.parts.get_mut(index)?;
        part.key = key;
        describe(part);
        self.part_count += 1;
        self.buckets[bucket] = index as u16 + 1;
        Some(index)
    }

    /// Adds the hash of one write to the total, and to the part with this index.
    pub(crate) fn add(&mut self, index: Option<usize>, hash: u64) {
        if let Some(part) = index.map(|index| &mut self.parts[index]) {
            if part.is_ignored {
                return;
            }
            part.hash = mix(part.hash, hash);
        }
        self.total = mix(self.total, hash);
    }

    /// Returns the parts that have any writes, oldest first.
    pub fn parts(&self) -> impl Iterator<Item = &Part> {
        self.parts[..self.part_count].iter().filter(|part| part.hash != 0)
    }
}

/// Mixes bytes into a hash. It uses four independent lanes, so that the CPU overlaps their multiplications.
pub(crate) fn mix_bytes(hash: u64, bytes: &[u8]) -> u64 {
    let (words, last_bytes) = bytes.as_chunks::<8>();
    let (blocks, last_words) = words.as_chunks::<4>();
    let mut lanes = [1, 2, 3, 4];
    for block in blocks {
        for (lane, word) in lanes.iter_mut().zip(block) {
            *lane = mix(*lane, u64::from_le_bytes(*word));
        }
    }

    let hash = lanes.into_iter().fold(mix(hash, bytes.len() as u64), mix);
    let hash = last_words.iter().map(|word| u64::from_le_bytes(*word)).fold(hash, mix);
    mix(hash, last_bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_bit_and_the_length_change_the_hash() {
        let mut hashes = BTreeSet::new();
        for length in 0..100 {
            assert!(hashes.insert(mix_bytes(0, &vec![0; length])), "{length} zeroes");
            for bit in 0..8 * length {
                let mut bytes = vec![0; length];
                bytes[bit / 8] = 1 << (bit % 8);
                assert!(hashes.insert(mix_bytes(0, &bytes)), "bit {bit} of {length} bytes");
            }
        }
    }
}
