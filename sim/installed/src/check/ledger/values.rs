//! Converts keys and values between the forms in which events carry them, the ledger compares them, and messages show
//! them.

use serde_json::Value;

use super::Contents;
use crate::facts::{Entries, json_to_text};

/// The number of characters of a value that a message shows.
const DISPLAYED_CHARS_MAX: usize = 60;

/// Returns a value in the form in which the checkers compare it: trimmed, and in compact form if it is a JSON array or
/// object. An empty result stands for a key that does not exist.
pub fn normalize_value(value: &str) -> String {
    let value = value.trim();
    if value.starts_with(['[', '{'])
        && let Ok(json) = value.parse::<Value>()
    {
        return json.to_string();
    }
    value.to_owned()
}

/// Converts the JSON keys and values in an event to plain text, and normalizes the values for comparison.
pub fn decode_entries(entries: &Entries) -> Contents {
    entries
        .iter()
        .map(|(key, value)| (json_to_text(&parse_json(key)), normalize_value(&json_to_text(&parse_json(value)))))
        .collect()
}

/// Converts plain keys and values to the form that an event carries, in which each is a JSON string.
pub fn encode_entries(contents: &Contents) -> Entries {
    contents.iter().map(|(key, value)| (quoted(key).into(), quoted(value).into())).collect()
}

/// Parses a key or a value from an event. Invalid JSON becomes `null`.
pub fn parse_json(json: &str) -> Value {
    json.parse().unwrap_or_default()
}

/// Quotes a value for a message. A long value is cut off, and followed by its size in bytes.
pub fn abbreviated(value: &str) -> String {
    match value.char_indices().nth(DISPLAYED_CHARS_MAX) {
        Some((end, _)) => format!("{}… ({} bytes)", quoted(&value[..end]), value.len()),
        None => quoted(value),
    }
}

/// Formats text as a JSON string, with quotes and escapes.
pub fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}
