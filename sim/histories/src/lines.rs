//! Reads a text file line by line, without holding all of it in memory.
//!
//! It replaces the special spaces that web pages and word processors insert.

use std::io::{self, BufRead};

use text_files::is_special_space;

/// The reason why a line cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// The bytes cannot be read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The line has no valid text.
    #[error("the line is not valid UTF-8; save the file as UTF-8")]
    Encoding,
    /// The file is binary, or UTF-16 without a byte order mark.
    #[error("the line has a zero byte; save the file as UTF-8")]
    ZeroByte,
}

pub struct Lines<R> {
    from: text_files::Reader<R>,
    /// The number of the line that was read last, from 1.
    pub number: u64,
    /// Whether this line ends with a line break. The last line of a file may not.
    pub is_ended: bool,
    bytes: Vec<u8>,
    text: String,
}

impl<R: BufRead> Lines<R> {
    pub fn new(from: R) -> Self {
        Self { from: text_files::reader(from), number: 0, is_ended: true, bytes: Vec::new(), text: String::new() }
    }

    /// Reads the next line. Returns `false` at the end.
    pub fn advance(&mut self) -> Result<bool, LineError> {
        self.number += 1;
        self.bytes.clear();
        if self.from.read_until(b'\n', &mut self.bytes)? == 0 {
            return Ok(false);
        }
        self.is_ended = self.bytes.ends_with(b"\n");
        let text = str::from_utf8(&self.bytes).or_else(|error| match error.error_len() {
            // The file ends inside a character.
            None if !self.is_ended => str::from_utf8(&self.bytes[..error.valid_up_to()]),
            _ => Err(error),
        });
        text.map_err(|_| LineError::Encoding)?.clone_into(&mut self.text);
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
}

/// Replaces special spaces by ordinary ones, except inside of quotes.
fn replace_spaces(text: &mut String) {
    if !text.contains(is_special_space) {
        return;
    }
    let (mut is_quoted, mut is_escaped) = (false, false);
    let replaced = text.chars().map(|character| {
        let replaces = !is_quoted && is_special_space(character);
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        if replaces { ' ' } else { character }
    });
    *text = replaced.collect();
}
