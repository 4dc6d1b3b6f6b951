//! Turns the bytes of users' files into text.
//!
//! A file is UTF-8, unless a byte order mark says that it is UTF-16. The mark is not part of the text.

use std::{
    fs::File,
    io::{self, BufReader, Read},
    path::Path,
    string::FromUtf8Error,
};

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

/// A stream that [`reader`] decodes.
pub type Reader<R> = BufReader<DecodeReaderBytes<R, Vec<u8>>>;

/// The reason why a file cannot be read as text.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the file is too large")]
    TooLarge,
    #[error("line {line} is not valid UTF-8; save the file as UTF-8")]
    NotUtf8 { line: usize },
}

/// Returns a stream in UTF-8. Invalid UTF-8 passes through, so that the caller can report its line.
pub fn reader<R: Read>(from: R) -> Reader<R> {
    BufReader::new(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(from))
}

/// Decodes the contents of a file.
pub fn decode(bytes: &[u8]) -> Result<String, FromUtf8Error> {
    let mut decoded = Vec::with_capacity(bytes.len());
    reader(bytes).read_to_end(&mut decoded).expect("reading a slice cannot fail");
    String::from_utf8(decoded)
}

/// Decodes the contents of a file, and replaces invalid bytes with U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> String {
    decode(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}

/// Reads a text file.
pub fn read(path: &Path) -> Result<String, Error> {
    read_at_most(path, u64::MAX)
}

/// Reads a text file, and fails if it has more than `bytes_max` bytes.
pub fn read_at_most(path: &Path, bytes_max: u64) -> Result<String, Error> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(Error::TooLarge);
    }
    decode(&bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        Error::NotUtf8 { line: 1 + valid.iter().filter(|byte| **byte == b'\n').count() }
    })
}

/// Whether `c` is a space outside ASCII, or has no width. Web pages and word processors insert such characters, and
/// concatenated files have U+FEFF between them.
pub fn is_special_space(c: char) -> bool {
    (c.is_whitespace() && !c.is_ascii()) || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        for bytes in [&b"a\xc3\xa9"[..], b"\xef\xbb\xbfa\xc3\xa9", b"\xff\xfea\0\xe9\0", b"\xfe\xff\0a\0\xe9"] {
            assert_eq!(decode(bytes).as_deref(), Ok("aé"), "{bytes:?}");
        }
        for short in ["", "a", "ab"] {
            assert_eq!(decode(short.as_bytes()).as_deref(), Ok(short));
        }
    }

    #[test]
    fn invalid_utf8_is_an_error_also_after_a_mark() {
        for bytes in [&b"a\xe9b"[..], b"\xef\xbb\xbfa\xe9b"] {
            assert!(decode(bytes).is_err());
            assert_eq!(decode_lossy(bytes), "a\u{fffd}b");
        }
    }

    #[test]
    fn an_endless_file_is_too_large() {
        assert!(matches!(read_at_most(Path::new("/dev/zero"), 100), Err(Error::TooLarge)));
    }
}
