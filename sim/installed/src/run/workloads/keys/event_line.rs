//! Parses the JSON lines in which a key-value client reports the start and the end of each operation.
//!
//! The format follows Jepsen's histories, as in `{"type": "invoke", "f": "write", "key": "k1", "value": "a"}`. Users'
//! own programs print these lines too, so a malformed one stops the run with a message that says what is wrong.

use serde::Deserialize;
use serde_json::Value;

use crate::{
    facts::{Completion, KeyFunction, frozen::MISMATCH},
    log_tail::display_line,
    run::state::{Stop, fail},
};

/// The `type` field of a client's event: the start of an operation, or one of its three possible outcomes.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Type {
    Invoke,
    Ok,
    /// The operation definitely had no effect.
    Fail,
    /// The outcome is unknown, as after a timeout.
    Info,
}

/// The start or the end of a key operation, as a client prints it. Parse errors show this type's name to the user.
#[derive(Deserialize)]
pub struct Line {
    /// Identifies the thread of the client that performs the operation. Each runs one operation at a time.
    #[serde(default)]
    pub process: Value,
    #[serde(rename = "type")]
    kind: Type,
    #[serde(rename = "f")]
    pub function: KeyFunction,
    #[serde(default)]
    pub key: Value,
    /// The value that is written or was read. `None` if the field is missing, which is different from `null`.
    #[serde(default, deserialize_with = "deserialize_present")]
    pub value: Option<Value>,
    /// The client's explanation of a failure, or `null`.
    #[serde(default)]
    pub error: Value,
    /// `true` if a `cas` failed because the key did not have the expected value.
    #[serde(default)]
    mismatch: Value,
}

impl Line {
    /// Returns the outcome that this line reports, or `None` if it reports the start of an operation.
    pub fn completion(&self) -> Option<Completion> {
        match self.kind {
            Type::Invoke => None,
            Type::Ok => Some(Completion::Ok),
            Type::Fail => Some(Completion::Fail),
            Type::Info => Some(Completion::Info),
        }
    }

    /// Whether this line reports a `cas` that failed because the key did not have the expected value. A user's program
    /// sets `mismatch` for that, while Reenact's own clients report a fixed error text.
    pub fn is_cas_mismatch(&self) -> bool {
        let is_failed_cas = matches!((self.kind, self.function), (Type::Fail, KeyFunction::Cas));
        let has_mismatch_error =
            self.error.as_str().is_some_and(|error| error.trim_start_matches("Refused: ") == MISMATCH);
        is_failed_cas && (self.mismatch == true || has_mismatch_error)
    }
}

/// Deserializes a field as `Some` even if it is `null`, so that only a missing field becomes `None`.
fn deserialize_present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

/// Parses a line of a client's output as the start or the end of an operation. Returns `None` for any other output,
/// and stops the run if the line looks like a malformed event.
pub fn parse(line: &str) -> Result<Option<Line>, Stop> {
    // These frequent lines are never events. Skip them early, because a failed parse is slow.
    if matches!(line, "" | r#"{"reenact": "done"}"# | r#"{"reenact":"done"}"#) {
        return Ok(None);
    }
    match serde_json::from_str(line) {
        Ok(event) => Ok(Some(event)),
        Err(error) if looks_like_event(line) => reject(line, &error.to_string()),
        Err(_) => Ok(None),
    }
}

/// Whether a line that does not parse was probably meant to report an operation. It may use the wrong quotes or case,
/// or start in the middle of another line.
fn looks_like_event(line: &str) -> bool {
    let line = line.to_lowercase().replace('\'', "\"");
    let contains_quoted = |word: &str| line.contains(&format!("\"{word}\""));
    contains_quoted("type") && (contains_quoted("invoke") || contains_quoted("f"))
}

/// Stops the run without a verdict, because a client printed an invalid event. `problem` says what is wrong with it.
pub fn reject<T>(line: &str, problem: &str) -> Result<T, Stop> {
    fail("client-events", format!("the client printed `{}`: {problem}", display_line(line)))
}

/// Serializes a key or a value from the event `line` as JSON for the history.
///
/// Numbers become strings, because most systems return them that way. For a `cas`, this applies to both the old and
/// the new value. The value of an append stays as it is.
pub fn to_history_json(value: Value, function: KeyFunction, line: &str) -> String {
    let converted: Value = match (value, function) {
        (Value::Array(pair), KeyFunction::Cas) => pair.into_iter().map(|value| number_to_string(value, line)).collect(),
        (value, KeyFunction::Append) => value,
        (value, _) => number_to_string(value, line),
    };
    converted.to_string()
}

/// Converts a JSON number to a string, and leaves other values unchanged. Long numbers lose digits when they are
/// parsed, so the digits are taken from `line`, the text that `value` was parsed from.
fn number_to_string(value: Value, line: &str) -> Value {
    if !value.is_number() {
        return value;
    }
    let mut candidates = line.split(|c: char| !c.is_ascii_digit() && !"+-.eE".contains(c));
    match candidates.find(|digits| digits.parse::<Value>().is_ok_and(|number| number == value)) {
        Some(digits) => Value::from(digits),
        None => value,
    }
}
