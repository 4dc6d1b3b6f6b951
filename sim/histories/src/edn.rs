//! Parses EDN, the Clojure notation in which Jepsen writes its histories.
//!
//! Tags are skipped, so `#jepsen.history.Op{:process 0}` parses as just the map. Outside quotes, the text must use only
//! ASCII whitespace.

use crate::value::Value;

/// Why a text is not a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EdnError {
    /// The text ends inside of a value.
    #[error("the text ends before its {0}")]
    Incomplete(&'static str),
    /// Another character than expected.
    #[error("column {column}: expected {expected}, found `{}`", found.escape_debug())]
    Unexpected {
        /// The column, from 1.
        column: usize,
        /// The expected characters.
        expected: &'static str,
        /// The character in the text.
        found: char,
    },
}

/// The depth to which collections may contain each other.
const DEPTH_MAX: usize = 64;

/// A text that is read from left to right.
pub struct Edn<'a> {
    text: &'a str,
    /// The position of the next byte.
    pub at: usize,
}

impl<'a> Edn<'a> {
    /// Starts at the beginning of `text`.
    pub fn new(text: &'a str) -> Self {
        Self { text, at: 0 }
    }

    /// The next character that is neither a space, a comma nor part of a comment.
    pub fn peek(&mut self) -> Option<char> {
        loop {
            let rest = self.rest();
            match rest.as_bytes().first()? {
                b' ' | b'\t' | b'\n' | b'\r' | b',' => self.at += 1,
                b';' => self.at += rest.find('\n').unwrap_or(rest.len()),
                byte if byte.is_ascii() => return Some(char::from(*byte)),
                _ => return rest.chars().next(),
            }
        }
    }

    /// Reads a value.
    pub fn value(&mut self) -> Result<Value, EdnError> {
        self.value_within(DEPTH_MAX)
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// The error at the current position.
    pub fn unexpected(&self, expected: &'static str) -> EdnError {
        match self.rest().chars().next() {
            Some(found) => EdnError::Unexpected { column: self.text[..self.at].chars().count() + 1, expected, found },
            None => EdnError::Incomplete(expected),
        }
    }

    fn value_within(&mut self, depth: usize) -> Result<Value, EdnError> {
        let Some(first) = self.peek() else { return Err(EdnError::Incomplete("value")) };
        let Some(depth) = depth.checked_sub(1) else {
            return Err(self.unexpected("fewer collections inside of each other"));
        };
        match first {
            '"' => self.quoted(),
            '[' => Ok(Value::List(self.values(']', depth)?)),
            '(' => Ok(Value::List(self.values(')', depth)?)),
            '{' => self.map(depth),
            '#' => self.tagged(depth),
            '\\' => {
                self.at += 1;
                let name = self.word();
                let name =
                    if name.is_empty() { self.rest().chars().next().map(String::from) } else { Some(name.into()) };
                let name = name.ok_or(EdnError::Incomplete("character"))?;
                self.at += if self.rest().starts_with(&name) { name.len() } else { 0 };
                Ok(Value::Name(format!("\\{name}").into()))
            }
            _ => self.atom(),
        }
    }

    /// Reads the characters of a number or of a name.
    fn word(&mut self) -> &'a str {
        let rest = self.rest();
        let ends = |byte: &u8| {
            matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | b',' | b';' | b'"' | b'\\')
                || matches!(byte, b'(' | b')' | b'[' | b']' | b'{' | b'}')
        };
        let word = &rest[..rest.as_bytes().iter().position(ends).unwrap_or(rest.len())];
        self.at += word.len();
        word
    }

    fn atom(&mut self) -> Result<Value, EdnError> {
        let began = self.at;
        let word = self.word();
        let digits = word.strip_prefix(['+', '-']).unwrap_or(word);
        let is_number = digits.starts_with(|first: char| first.is_ascii_digit());
        let whole = word.strip_suffix('N').unwrap_or(word);
        Ok(match word {
            "" => return Err(self.unexpected("a value")),
            "nil" => Value::Nil,
            "true" => Value::Bool(true),
            "false" => Value::Bool(false),
            _ if !is_number => Value::Name(word.into()),
            _ => match whole.parse() {
                Ok(number) => Value::Integer(number),
                Err(_) if word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-./".contains(&byte)) => {
                    Value::Number(whole.into())
                }
                Err(_) => {
                    self.at = began;
                    return Err(self.unexpected("a number"));
                }
            },
        })
    }

    fn quoted(&mut self) -> Result<Value, EdnError> {
        self.at += 1;
        let mut text = String::new();
        loop {
            let rest = self.rest();
            let is_special = |byte: &u8| matches!(byte, b'"' | b'\\');
            let Some(end) = rest.as_bytes().iter().position(is_special) else {
                return Err(EdnError::Incomplete("closing quote"));
            };
            text.push_str(&rest[..end]);
            self.at += end + 1;
            if rest.as_bytes()[end] == b'"' {
                return Ok(Value::Text(text.into()));
            }
            text.push(self.escaped()?);
        }
    }

    /// Reads the rest of an escape sequence after its backslash.
    fn escaped(&mut self) -> Result<char, EdnError> {
        let Some(kind) = self.rest().chars().next() else { return Err(EdnError::Incomplete("closing quote")) };
        let character = match kind {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            'b' => '\u{8}',
            'f' => '\u{c}',
            '"' | '\\' | '/' | '\'' => kind,
            'u' => {
                let unit = |from: usize| u16::from_str_radix(self.rest().get(from..from + 4)?, 16).ok();
                // A character beyond the first 65,536 has two escapes.
                let units: Vec<u16> = [unit(1), unit(7)].into_iter().flatten().collect();
                let decoded = char::decode_utf16(units).next().and_then(Result::ok);
                let Some(character) = decoded else { return Err(self.unexpected("u and four hexadecimal digits")) };
                self.at += if character.len_utf16() == 1 { 4 } else { 10 };
                character
            }
            _ => return Err(self.unexpected("one of n, t, r, b, f, u, \", \\")),
        };
        self.at += kind.len_utf8();
        Ok(character)
    }

    fn values(&mut self, close: char, depth: usize) -> Result<Vec<Value>, EdnError> {
        self.at += 1;
        let mut values = Vec::new();
        loop {
            match self.peek() {
                Some(next) if next == close => {
                    self.at += 1;
                    return Ok(values);
                }
                Some(_) => values.push(self.value_within(depth)?),
                None => return Err(EdnError::Incomplete("closing bracket")),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Value, EdnError> {
        let values = self.values('}', depth)?;
        if values.len() % 2 == 1 {
            self.at -= 1;
            return Err(self.unexpected("a value for the last key"));
        }
        let mut values = values.into_iter();
        let mut entries = Vec::with_capacity(values.len() / 2);
        while let (Some(key), Some(value)) = (values.next(), values.next()) {
            entries.push((key, value));
        }
        // The fields of an event need no order.
        if depth < DEPTH_MAX - 1 {
            entries.sort_unstable();
        }
        Ok(Value::Map(entries))
    }

    /// Reads the rest of a regular expression. Its escapes are not those of texts.
    fn pattern(&mut self) -> Result<(), EdnError> {
        let mut is_escaped = false;
        let end = self.rest().bytes().skip(1).position(|byte| {
            let ends = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            ends
        });
        self.at += end.ok_or(EdnError::Incomplete("closing quote"))? + 2;
        Ok(())
    }

    /// Reads a set, or the value after a tag. Clojure also prints `##Inf`, `#'name` and `#"pattern"`, which are names.
    fn tagged(&mut self, depth: usize) -> Result<Value, EdnError> {
        let began = self.at;
        self.at += 1;
        if self.rest().starts_with(['#', '\'', '"']) {
            if self.word().is_empty() {
                self.pattern()?;
            }
            return Ok(Value::Name(self.text[began..self.at].into()));
        }
        if self.rest().starts_with('{') {
            let mut values = self.values('}', depth)?;
            values.sort_unstable();
            return Ok(Value::Set(values));
        }
        let tag = self.word();
        let value = self.value_within(depth)?;
        // `#_` removes the value behind it.
        if tag == "_" { self.value_within(depth) } else { Ok(value) }
    }
}
