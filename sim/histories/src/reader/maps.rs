//! Reads events that are written as maps: one per line, spread over several lines, or all in one vector.
//!
//! EDN and JSON differ only in how they write a value.

use super::{ReadError, json};
use crate::{
    edn::{Edn, EdnError},
    event::Entry,
    lines::Lines,
    value::Value,
};
use std::io::BufRead;

/// The notation of the maps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// `{:process 0, :type :invoke}`
    Edn,
    /// `{"process": 0, "type": "invoke"}`
    Json,
}

/// A value, and the number of bytes that it takes.
pub struct Parsed {
    /// The value.
    pub value: Value,
    /// The number of bytes.
    pub length: usize,
}

/// Why a text does not begin with a value.
pub enum Unreadable {
    /// More lines are needed.
    Incomplete,
    /// There is a mistake.
    Invalid(String),
}

/// The most lines of one map. A map that is not closed would otherwise take the rest of the file.
const LINES_MAX: u64 = 1_000;

/// Lines that have been read, but contain no complete map yet.
pub struct Maps {
    notation: Notation,
    text: String,
    /// The line at which the map began.
    pub began: u64,
}

impl Maps {
    /// No lines yet.
    pub fn new(notation: Notation) -> Self {
        Self { notation, text: String::new(), began: 0 }
    }

    /// Whether a map has begun and has not ended yet.
    pub fn is_open(&self) -> bool {
        !self.text.is_empty()
    }

    /// Reads all maps that end on the current line.
    pub fn read<R: BufRead>(
        &mut self,
        lines: &Lines<R>,
        mut take: impl FnMut(Option<Entry>, u64) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        let (line, text) = (lines.number, lines.text());
        if self.is_open() {
            if lines.begins_with('{') || line - self.began > LINES_MAX {
                return Err(ReadError::Open { line: self.began });
            }
            self.text.push('\n');
        } else {
            self.began = line;
        }
        // Most maps are complete, and need no copy.
        let joined = std::mem::take(&mut self.text);
        let joined = if joined.is_empty() { None } else { Some(joined + text) };
        let mut rest = joined.as_deref().unwrap_or(text);
        loop {
            rest = self.skip(rest);
            if rest.is_empty() {
                return Ok(());
            }
            match self.value(rest) {
                Ok(Parsed { value: Value::Map(fields), length }) => {
                    let event = Entry::of(fields).map_err(|cause| ReadError::event(self.began, cause))?;
                    take(event, self.began)?;
                    rest = &rest[length..];
                    self.began = line;
                }
                Ok(Parsed { value, .. }) => return Err(ReadError::NoMap { line: self.began, value }),
                Err(Unreadable::Incomplete) => {
                    self.text = rest.to_owned();
                    return Ok(());
                }
                Err(Unreadable::Invalid(cause)) => return Err(ReadError::Syntax { line: self.began, cause }),
            }
        }
    }

    /// Skips everything between two maps.
    fn skip<'a>(&self, text: &'a str) -> &'a str {
        let mut rest = text.trim_start_matches(|skipped: char| skipped.is_whitespace() || ",[]()".contains(skipped));
        while self.notation == Notation::Edn && rest.starts_with(';') {
            rest = rest.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
        }
        rest
    }

    fn value(&self, text: &str) -> Result<Parsed, Unreadable> {
        if self.notation == Notation::Json {
            return json::value(text);
        }
        let mut edn = Edn::new(text);
        match edn.value() {
            Ok(value) => Ok(Parsed { value, length: edn.at }),
            Err(EdnError::Incomplete(_)) => Err(Unreadable::Incomplete),
            Err(error) => Err(Unreadable::Invalid(error.to_string())),
        }
    }
}
