//! The raw bytes that travel to or from an isolated process. They may be a whole disk, so large ones stay in a file.

use std::{
    fs::File,
    io::{self, Read, Write},
    os::unix::fs::FileExt as _,
    sync::Arc,
};

use xxhash_rust::xxh3::Xxh3;

/// An attachment keeps this much in memory, and the rest in a temporary file.
const MEMORY_BYTES_MAX: u64 = 16 << 20;

const BUFFER_BYTES: usize = 1 << 20;

/// Bytes that are cheap to clone, and take little memory.
#[derive(Clone, Default)]
pub struct Attachment {
    start: Arc<Vec<u8>>,
    /// A file without a name, and its length.
    rest: Option<(Arc<File>, u64)>,
}

impl From<Arc<Vec<u8>>> for Attachment {
    fn from(start: Arc<Vec<u8>>) -> Self {
        Self { start, rest: None }
    }
}

impl Attachment {
    /// Reads `source` to its end.
    pub fn read(source: &mut dyn Read) -> io::Result<Self> {
        let mut start = Vec::new();
        let mut rest = None;
        if source.take(MEMORY_BYTES_MAX).read_to_end(&mut start)? as u64 == MEMORY_BYTES_MAX {
            let mut file = tempfile::tempfile()?;
            let length = io::copy(&mut io::BufReader::with_capacity(BUFFER_BYTES, source), &mut file)?;
            rest = Some((Arc::new(file), length));
        }
        Ok(Self { start: Arc::new(start), rest })
    }

    /// Returns the number of bytes.
    pub fn length(&self) -> u64 {
        self.start.len() as u64 + self.rest.as_ref().map_or(0, |(_, length)| *length)
    }

    /// Copies all bytes to `out`.
    pub fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&self.start)?;
        let Some((file, length)) = &self.rest else { return Ok(()) };
        let mut buffer = vec![0; BUFFER_BYTES];
        for offset in (0..*length).step_by(BUFFER_BYTES) {
            let part = &mut buffer[..BUFFER_BYTES.min((length - offset) as usize)];
            file.read_exact_at(part, offset)?;
            out.write_all(part)?;
        }
        Ok(())
    }

    /// Loads all bytes into memory.
    pub fn to_vec(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.length() as usize);
        self.write_to(&mut bytes)?;
        Ok(bytes)
    }

    /// Returns a hash of all bytes.
    pub fn hash(&self) -> io::Result<u128> {
        let mut hasher = Hasher(Xxh3::new());
        self.write_to(&mut hasher)?;
        Ok(hasher.0.digest128())
    }
}

struct Hasher(Xxh3);

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_attachment_is_complete_although_most_of_it_is_in_a_file() {
        let limit = MEMORY_BYTES_MAX as usize;
        let all: Vec<u8> = (0..limit + 2 * BUFFER_BYTES + 5).map(|at| (at % 251) as u8).collect();
        for bytes in [0, 7, limit, all.len()].map(|length| &all[..length]) {
            let attachment = Attachment::read(&mut &bytes[..]).unwrap();
            assert!(attachment.start.len() <= limit && attachment.to_vec().unwrap() == bytes);
            assert_eq!(attachment.hash().unwrap(), xxhash_rust::xxh3::xxh3_128(bytes));
        }
    }
}
