//! The types that a fact's fields can have.
//!
//! Each type defines how plans compare it, and how it is hashed. [`Text`] is static or shared, so that emitting a fact
//! formats no text.

use std::{borrow::Cow, fmt, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::FieldKind;

/// Hashes the values of facts.
pub trait Feed {
    /// Adds bytes.
    fn bytes(&mut self, bytes: &[u8]);
    /// Adds a text.
    fn text(&mut self, text: &str);
    /// Adds a number.
    fn number(&mut self, number: u64);
}

/// The value of a field, as plans compare it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// A number, an instant in nanoseconds, the id of a region, or a digest.
    Number(u64),
    /// A name or a key.
    Text(Cow<'a, str>),
    /// True or false.
    Flag(bool),
}

impl<'a> Value<'a> {
    /// The value as text.
    pub fn into_text(self) -> Cow<'a, str> {
        match self {
            Self::Text(text) => text,
            Self::Number(number) => number.to_string().into(),
            Self::Flag(flag) => flag.to_string().into(),
        }
    }
}

/// A type that a field can have.
pub trait Field {
    /// The type in lists and plans.
    const KIND: FieldKind;
    /// The value in plans.
    fn value(&self) -> Value<'_>;
    /// Adds the value to a hash.
    fn feed(&self, to: &mut impl Feed);
}

impl Field for u64 {
    const KIND: FieldKind = FieldKind::Number;
    fn value(&self) -> Value<'_> {
        Value::Number(*self)
    }
    fn feed(&self, to: &mut impl Feed) {
        to.number(*self);
    }
}

impl Field for bool {
    const KIND: FieldKind = FieldKind::Flag;
    fn value(&self) -> Value<'_> {
        Value::Flag(*self)
    }
    fn feed(&self, to: &mut impl Feed) {
        to.number(u64::from(*self));
    }
}

impl Field for Bytes {
    const KIND: FieldKind = FieldKind::Text;
    fn value(&self) -> Value<'_> {
        Value::Text(String::from_utf8_lossy(self))
    }
    fn feed(&self, to: &mut impl Feed) {
        to.bytes(self);
    }
}

/// A text that is static or shared.
#[derive(Clone)]
pub enum Text {
    /// A text in the program.
    Static(&'static str),
    /// A text that was made at run time.
    Shared(Arc<str>),
}

impl Text {
    /// The text.
    pub fn as_str(&self) -> &str {
        match self {
            Text::Static(text) => text,
            Text::Shared(text) => text,
        }
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl From<&'static str> for Text {
    fn from(text: &'static str) -> Text {
        Text::Static(text)
    }
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        Text::Shared(text.into())
    }
}

impl From<Arc<str>> for Text {
    fn from(text: Arc<str>) -> Text {
        Text::Shared(text)
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Text) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Text {}

impl Serialize for Text {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
        String::deserialize(deserializer).map(Text::from)
    }
}

impl Field for Text {
    const KIND: FieldKind = FieldKind::Text;
    fn value(&self) -> Value<'_> {
        Value::Text(Cow::Borrowed(self.as_str()))
    }
    fn feed(&self, to: &mut impl Feed) {
        to.text(self.as_str());
    }
}

impl<T: Field> Field for Arc<T> {
    const KIND: FieldKind = T::KIND;
    fn value(&self) -> Value<'_> {
        T::value(self)
    }
    fn feed(&self, to: &mut impl Feed) {
        T::feed(self, to);
    }
}
