//! Decodes the programs' output as UTF-8.
//!
//! A write can end in the middle of a character, for example when a stdio buffer fills up, so writes cannot be decoded
//! one by one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

/// Decodes many interleaved output streams as UTF-8, and joins characters that are split across writes.
///
/// A stream is identified by a descriptor and a *writer*, which is the caller's number for a process or a program.
#[derive(Default)]
pub struct Decoder {
    /// For each writer and descriptor, the first bytes of a character whose remaining bytes have not been written yet.
    incomplete: BTreeMap<(usize, u64), Vec<u8>>,
    /// The writers whose standard output is compared, so that different bytes must give different text.
    exact_writers: BTreeSet<usize>,
}

/// Decodes UTF-8, and writes each invalid byte as `less` does: `<FE>`. Unlike a backslash, that is valid in JSON.
pub fn decode_exactly(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        chunk.invalid().iter().for_each(|byte| write!(text, "<{byte:02X}>").expect("a String takes every write"));
    }
    text
}

impl Decoder {
    /// Uses [`decode_exactly`] for a writer's standard output.
    pub fn keep_bytes(&mut self, writer: usize) {
        self.exact_writers.insert(writer);
    }

    /// Returns the characters that one write completes, and keeps an unfinished last character for the next write.
    /// By default, invalid UTF-8 becomes U+FFFD, which is what fingerprints have.
    pub fn decode(&mut self, writer: usize, descriptor: u64, written: &[u8]) -> String {
        let mut bytes = self.incomplete.remove(&(writer, descriptor)).unwrap_or_default();
        bytes.extend_from_slice(written);
        let mut bytes = match String::from_utf8(bytes) {
            Ok(text) => return text,
            Err(error) => error.into_bytes(),
        };

        let invalid_tail = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
        let may_continue = str::from_utf8(invalid_tail).is_err_and(|error| error.error_len().is_none());
        if may_continue {
            let tail_start = bytes.len() - invalid_tail.len();
            self.incomplete.insert((writer, descriptor), bytes.split_off(tail_start));
        }
        self.decode_invalid(writer, descriptor, &bytes)
    }

    fn decode_invalid(&self, writer: usize, descriptor: u64, bytes: &[u8]) -> String {
        if descriptor == libc::STDOUT_FILENO as u64 && self.exact_writers.contains(&writer) {
            decode_exactly(bytes)
        } else {
            String::from_utf8_lossy(bytes).into_owned()
        }
    }

    /// Forgets a process or program that exited. Returns the descriptors on which it left a character unfinished, each
    /// with the text for those bytes.
    pub fn finish_writer(&mut self, writer: usize) -> Vec<(u64, String)> {
        let unfinished: Vec<_> = self.incomplete.extract_if((writer, 0)..=(writer, u64::MAX), |_, _| true).collect();
        let decode =
            |((_, descriptor), bytes): (_, Vec<u8>)| (descriptor, self.decode_invalid(writer, descriptor, &bytes));
        unfinished.into_iter().map(decode).collect()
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
            assert_eq!(
                (text.into(), decoder.finish_writer(0)),
                (String::from_utf8_lossy(&bytes), vec![]),
                "{size} bytes"
            );
        }
    }
}
