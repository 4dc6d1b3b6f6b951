//! Reads a text file line by line, however an editor saved it.
//!
//! It accepts UTF-8 and UTF-16, with or without a byte order mark, and both LF and CRLF line endings. It also handles
//! the special spaces that web pages and word processors insert. It never holds the whole file in memory.

use std::io::{self, BufRead};

/// Why a line cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// The bytes cannot be read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The line has no valid text.
    #[error("the line is not valid {0}; save the file as UTF-8")]
    Encoding(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Utf8,
    /// The positions of the low and the high byte of a unit.
    Utf16 {
        low: usize,
    },
}

/// The lines of a text.
pub struct Lines<R> {
    from: R,
    encoding: Option<Encoding>,
    /// The number of the line that was read last, from 1.
    pub number: u64,
    /// Whether this line ends with a line break. The last line of a file may not.
    pub is_ended: bool,
    bytes: Vec<u8>,
    text: String,
}

impl<R: BufRead> Lines<R> {
    /// The lines of `from`.
    pub fn new(from: R) -> Self {
        Self { from, encoding: None, number: 0, is_ended: true, bytes: Vec::new(), text: String::new() }
    }

    /// Reads the next line. Returns `false` at the end.
    pub fn advance(&mut self) -> Result<bool, LineError> {
        self.number += 1;
        self.bytes.clear();
        self.from.read_until(b'\n', &mut self.bytes)?;
        let encoding = *self.encoding.get_or_insert_with(|| detect(&mut self.bytes));
        if let Encoding::Utf16 { low } = encoding {
            self.complete_unit(low)?;
        }
        if self.bytes.is_empty() {
            return Ok(false);
        }
        self.text.clear();
        match encoding {
            Encoding::Utf8 => {
                let text = str::from_utf8(&self.bytes).or_else(|error| match error.error_len() {
                    // The file ends inside of a character.
                    None if !self.bytes.ends_with(b"\n") => str::from_utf8(&self.bytes[..error.valid_up_to()]),
                    _ => Err(error),
                });
                self.text.push_str(text.map_err(|_| LineError::Encoding("UTF-8"))?);
            }
            Encoding::Utf16 { low } => {
                let (units, _) = self.bytes.as_chunks::<2>();
                let unit = if low == 0 { u16::from_le_bytes } else { u16::from_be_bytes };
                let units = units.iter().map(|bytes| unit(*bytes));
                for character in char::decode_utf16(units) {
                    self.text.push(character.map_err(|_| LineError::Encoding("UTF-16"))?);
                }
            }
        }
        self.is_ended = self.text.ends_with('\n');
        if !self.text.is_ascii() {
            replace_spaces(&mut self.text);
        }
        Ok(true)
    }

    /// The text of the line that was read last, without the spaces around it.
    pub fn text(&self) -> &str {
        self.text.trim()
    }

    /// Whether the line begins with this character, without a space before it.
    pub fn begins_with(&self, first: char) -> bool {
        self.text.starts_with(first)
    }

    /// Reads on until a line break of UTF-16. Its lower byte also occurs in other characters.
    fn complete_unit(&mut self, low: usize) -> io::Result<()> {
        loop {
            let is_half = !self.bytes.len().is_multiple_of(2);
            if let (0, true, Some(high)) = (low, is_half, self.from.fill_buf()?.first().copied()) {
                self.from.consume(1);
                self.bytes.push(high);
            }
            let is_break = match self.bytes[..] {
                [.., first, second] if self.bytes.len().is_multiple_of(2) => {
                    (if low == 0 { [second, first] } else { [first, second] }) == [0, b'\n']
                }
                _ => false,
            };
            if is_break || self.from.read_until(b'\n', &mut self.bytes)? == 0 {
                return Ok(());
            }
        }
    }
}

/// Recognises the encoding from the first bytes, and removes a byte order mark.
fn detect(bytes: &mut Vec<u8>) -> Encoding {
    let (encoding, mark) = match bytes[..] {
        [0xEF, 0xBB, 0xBF, ..] => (Encoding::Utf8, 3),
        [0xFF, 0xFE, ..] => (Encoding::Utf16 { low: 0 }, 2),
        [0xFE, 0xFF, ..] => (Encoding::Utf16 { low: 1 }, 2),
        [first, 0, ..] if first != 0 => (Encoding::Utf16 { low: 0 }, 0),
        [0, second, ..] if second != 0 => (Encoding::Utf16 { low: 1 }, 0),
        _ => (Encoding::Utf8, 0),
    };
    bytes.drain(..mark);
    encoding
}

/// Replaces special spaces by ordinary ones, except inside of quotes.
fn replace_spaces(text: &mut String) {
    let is_special = |character: char| {
        !character.is_ascii() && (character.is_whitespace() || matches!(character, '\u{feff}' | '\u{200b}'))
    };
    if !text.contains(is_special) {
        return;
    }
    let (mut is_quoted, mut is_escaped) = (false, false);
    let replaced = text.chars().map(|character| {
        let replaces = !is_quoted && is_special(character);
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        if replaces { ' ' } else { character }
    });
    *text = replaced.collect();
}
