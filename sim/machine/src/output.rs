//! Decodes the output of programs. A write may end inside a character, as when the buffer of stdio is full.

use std::collections::BTreeMap;

/// The first bytes of a character whose rest has not come, for each writer and descriptor.
#[derive(Default)]
pub struct Decoder(BTreeMap<(usize, u64), Vec<u8>>);

impl Decoder {
    /// The characters that a write completes. Bytes that are no UTF-8 become U+FFFD.
    pub fn decode(&mut self, writer: usize, descriptor: u64, written: &[u8]) -> String {
        let mut bytes = self.0.remove(&(writer, descriptor)).unwrap_or_default();
        bytes.extend_from_slice(written);
        let mut bytes = match String::from_utf8(bytes) {
            Ok(text) => return text,
            Err(error) => error.into_bytes(),
        };
        let last = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
        if str::from_utf8(last).is_err_and(|error| error.error_len().is_none()) {
            let at = bytes.len() - last.len();
            self.0.insert((writer, descriptor), bytes.split_off(at));
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// A writer has ended. Returns the descriptors on which it has left a character incomplete.
    pub fn end(&mut self, writer: usize) -> Vec<u64> {
        let tails = self.0.extract_if((writer, 0)..=(writer, u64::MAX), |_, _| true);
        tails.map(|((_, descriptor), _)| descriptor).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_does_not_depend_on_the_size_of_the_writes() {
        let bytes = ["aé☃😀".as_bytes(), b"\xff\xe2\x98b\x80\xf0\x9f", "☃".as_bytes()].concat();
        for size in 1..=bytes.len() {
            let mut decoder = Decoder::default();
            let text: String = bytes.chunks(size).map(|part| decoder.decode(0, 1, part)).collect();
            assert_eq!((text.into(), decoder.end(0)), (String::from_utf8_lossy(&bytes), vec![]), "{size} bytes");
        }
    }
}
