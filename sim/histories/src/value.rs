//! The values in a history: numbers, strings and collections, as the file wrote them.
//!
//! Two values are equal if they were written in the same way, apart from whitespace and the order within sets and maps.
//! The number 3 and the string "3" differ.

use std::{fmt, str::FromStr};

use crate::edn::{Edn, EdnError};

/// A value that an operation writes or reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    /// `nil` or `null`.
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// A whole number.
    Integer(i64),
    /// Any other number, as it was written.
    Number(Box<str>),
    /// A text in quotes.
    Text(Box<str>),
    /// A keyword with its colon, or a symbol.
    Name(Box<str>),
    /// A vector or list.
    List(Vec<Value>),
    /// A set, sorted.
    Set(Vec<Value>),
    /// A map, sorted by key.
    Map(Vec<(Value, Value)>),
}

impl Value {
    /// The text of a name or of a text, without the colon of a keyword.
    pub fn word(&self) -> Option<&str> {
        match self {
            Value::Name(word) | Value::Text(word) => Some(word.strip_prefix(':').unwrap_or(word)),
            _ => None,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separated = |to: &mut fmt::Formatter<'_>, open: &str, values: &[Value], close: &str| {
            to.write_str(open)?;
            for (position, value) in values.iter().enumerate() {
                write!(to, "{}{value}", if position == 0 { "" } else { " " })?;
            }
            to.write_str(close)
        };
        match self {
            Value::Nil => to.write_str("nil"),
            Value::Bool(value) => write!(to, "{value}"),
            Value::Integer(value) => write!(to, "{value}"),
            Value::Number(text) | Value::Name(text) => write!(to, "{}", text.escape_debug()),
            Value::Text(text) => write!(to, "{text:?}"),
            Value::List(values) => separated(to, "[", values, "]"),
            Value::Set(values) => separated(to, "#{", values, "}"),
            Value::Map(entries) => {
                to.write_str("{")?;
                for (position, (key, value)) in entries.iter().enumerate() {
                    write!(to, "{}{key} {value}", if position == 0 { "" } else { ", " })?;
                }
                to.write_str("}")
            }
        }
    }
}

impl FromStr for Value {
    type Err = EdnError;

    /// Reads a value in EDN. Numbers and texts are the same in JSON.
    fn from_str(text: &str) -> Result<Value, EdnError> {
        let mut text = Edn::new(text);
        let value = text.value()?;
        if text.peek().is_some() { Err(text.unexpected("a single value")) } else { Ok(value) }
    }
}
