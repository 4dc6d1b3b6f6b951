//! The contents of a file in the disk model.
//!
//! They are kept in chunks, which the copies of a disk share. So a small change to a large file costs little.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc};

use bytes::Bytes;

use super::PAGE;

/// A multiple of the page size.
const CHUNK_BYTES: u64 = 1 << 18;

/// The contents of a file. Zeroes at the end take no memory.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The bytes that a chunk lacks are zeroes.
    chunks: Vec<Chunk>,
    /// The end of the last byte that was written.
    stored: u64,
    length: u64,
}

#[derive(Clone, Debug, Default)]
struct Chunk(Arc<Vec<u8>>);

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq for Contents {
    fn eq(&self, other: &Self) -> bool {
        (self.length, self.stored) == (other.length, other.stored)
            && pieces(0..self.stored).all(|piece| without_end(self.part(&piece)) == without_end(other.part(&piece)))
    }
}

impl Eq for Contents {}

impl Contents {
    /// The length.
    pub fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn stored(&self) -> u64 {
        self.stored
    }

    /// Sets the length. New bytes are zeroes.
    pub fn set_length(&mut self, length: u64) {
        if length < self.stored {
            self.chunks.truncate(length.div_ceil(CHUNK_BYTES) as usize);
            if let Some(last) = self.chunks.get_mut((length / CHUNK_BYTES) as usize) {
                Arc::make_mut(&mut last.0).truncate((length % CHUNK_BYTES) as usize);
            }
            self.stored = length;
        }
        self.length = length;
    }

    /// Writes bytes, and extends the file if they end behind it.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) {
        let end = offset + bytes.len() as u64;
        for piece in pieces(offset..end) {
            let (index, start) = ((piece.start / CHUNK_BYTES) as usize, (piece.start % CHUNK_BYTES) as usize);
            let new = &bytes[(piece.start - offset) as usize..(piece.end - offset) as usize];
            if self.chunks.len() <= index {
                self.chunks.resize(index + 1, Chunk::default());
            }
            let chunk = Arc::make_mut(&mut self.chunks[index].0);
            chunk.resize(chunk.len().max(start), 0);
            let (overwritten, appended) = new.split_at(new.len().min(chunk.len() - start));
            chunk[start..start + overwritten.len()].copy_from_slice(overwritten);
            chunk.extend_from_slice(appended);
        }
        self.stored = self.stored.max(end);
        self.length = self.length.max(end);
    }

    /// Writes bytes. Those behind the end of the file are left out if the write does not extend it.
    pub(super) fn write_at(&mut self, offset: u64, bytes: &[u8], extends: bool) {
        let within = if extends { bytes.len() } else { (self.length.saturating_sub(offset) as usize).min(bytes.len()) };
        if within > 0 {
            self.write(offset, &bytes[..within]);
        }
    }

    /// Writes bytes that the file shows as soon as it is long enough.
    pub(super) fn put(&mut self, offset: u64, bytes: &[u8]) {
        let length = self.length;
        self.write(offset, bytes);
        self.length = length;
    }

    /// Forgets the bytes behind the end of the file.
    pub(super) fn trim(&mut self) {
        self.set_length(self.length);
    }

    /// Whether a page has blocks. One with zeros counts as a hole.
    pub(super) fn has_page(&self, page: u64) -> bool {
        self.part(&(page * PAGE..(page + 1) * PAGE)).iter().any(|byte| *byte != 0)
    }

    /// The bytes of a page, without zeros at its end.
    pub(super) fn page(&self, page: u64) -> &[u8] {
        let [start, end] = [page, page + 1].map(|page| (page * PAGE).min(self.length));
        without_end(self.part(&(start..end)))
    }

    /// All bytes.
    pub fn to_vec(&self) -> Vec<u8> {
        self.read(0, self.length)
    }

    /// Returns up to `length` bytes at `offset`.
    pub fn read(&self, offset: u64, length: u64) -> Vec<u8> {
        let [start, end] = [offset, offset.saturating_add(length)].map(|at| at.min(self.length));
        let mut bytes = Vec::with_capacity((end - start) as usize);
        for piece in pieces(start..end) {
            bytes.extend_from_slice(self.part(&piece));
            bytes.resize((piece.end - start) as usize, 0);
        }
        bytes
    }

    /// Whether the file is longer than the bytes that are stored.
    pub(super) fn has_implied_zeros(&self) -> bool {
        self.length > self.stored
    }

    /// Whether the file contains these bytes.
    pub(super) fn is(&self, found: &[u8]) -> bool {
        let is_equal = |piece: Range<u64>| {
            without_end(self.part(&piece)) == without_end(&found[piece.start as usize..piece.end as usize])
        };
        found.len() as u64 == self.length && pieces(0..self.length).all(is_equal)
    }

    /// Returns the blocks of this size that are not all zeroes, with their numbers. They share the chunks' memory.
    pub(super) fn nonzero_blocks(&self, size: usize) -> impl Iterator<Item = (usize, Bytes)> {
        let used = self.chunks.iter().enumerate().filter(|(_, chunk)| !chunk.0.is_empty());
        used.flat_map(move |(index, chunk)| {
            let (first, mut chunk) = (index * CHUNK_BYTES as usize, chunk.clone());
            // Only the last block of a file may be short.
            let length = chunk.0.len().next_multiple_of(size).min(self.stored as usize - first);
            if chunk.0.len() < length {
                Arc::make_mut(&mut chunk.0).resize(length, 0);
            }
            let bytes = Bytes::from_owner(chunk);
            let blocks = (0..length).step_by(size).map(move |at| (at, bytes.slice(at..length.min(at + size))));
            blocks
                .filter(|(_, block)| block.iter().any(|byte| *byte != 0))
                .map(move |(at, block)| ((first + at) / size, block))
        })
    }

    /// Writes a range to the same place of a real file, including its zeroes.
    pub(super) fn copy_to(&self, file: &File, range: Range<u64>) -> io::Result<()> {
        for piece in pieces(range) {
            let bytes = self.part(&piece);
            let zeroes_start = piece.start + bytes.len() as u64;
            file.write_all_at(bytes, piece.start)?;
            file.write_all_at(&vec![0; (piece.end - zeroes_start) as usize], zeroes_start)?;
        }
        Ok(())
    }

    /// Returns the bytes that are stored for a range within one chunk. The rest of the range is zeroes.
    fn part(&self, range: &Range<u64>) -> &[u8] {
        let index = range.start / CHUNK_BYTES;
        let chunk = self.chunks.get(index as usize).map_or(&[][..], Chunk::as_ref);
        let [start, end] = [range.start, range.end].map(|at| ((at - index * CHUNK_BYTES) as usize).min(chunk.len()));
        &chunk[start..end]
    }
}

/// Splits a range at the borders of chunks.
fn pieces(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let chunks = if range.is_empty() { 0..0 } else { range.start / CHUNK_BYTES..range.end.div_ceil(CHUNK_BYTES) };
    chunks.map(move |index| range.start.max(index * CHUNK_BYTES)..range.end.min((index + 1) * CHUNK_BYTES))
}

/// Removes the zeroes at the end.
fn without_end(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]
}

#[cfg(test)]
mod tests {
    use seeds::Seed;

    use super::*;

    #[test]
    fn chunks_behave_like_one_vector() {
        for seed in 0..20 {
            let mut stream = Seed::new(seed).stream();
            let (mut contents, mut expected) = (Contents::default(), Vec::new());
            for round in 1..30 {
                let (before, expected_before) = (contents.clone(), expected.clone());
                let at = (stream.below(4) * CHUNK_BYTES + stream.below(3) * 2_500).saturating_sub(2_500) as usize;
                if stream.below(4) == 0 {
                    contents.set_length(at as u64);
                    expected.resize(at, 0);
                } else {
                    let end = at + [1, 5_000, CHUNK_BYTES as usize + 1][stream.below(3) as usize];
                    contents.write(at as u64, &vec![round; end - at]);
                    expected.resize(expected.len().max(end), 0);
                    expected[at..end].fill(round);
                }
                assert!(contents.to_vec() == expected && contents.is(&expected) && before.is(&expected_before));

                let stored = expected[..contents.stored as usize].chunks(4_096).enumerate();
                let blocks = stored.filter(|(_, block)| block.iter().any(|byte| *byte != 0));
                assert!(contents.nonzero_blocks(4_096).eq(blocks.map(|(at, block)| (at, block.to_vec().into()))));
            }
        }
    }
}
