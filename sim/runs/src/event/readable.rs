//! Formats events for timelines and reports, as in `entry-applied region 12, index 7, key k0042`.
//!
//! An event is serialized to JSON first, so this works for the event types of any system. Byte strings, such as keys,
//! appear as text instead of as lists of numbers.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::{
    Value,
    ser::{Formatter, Serializer},
};

use super::Body;
use crate::{
    plan::{FactSpec, FieldKind},
    system::{ClientEvent as _, State as _, System},
};

/// Formats an event as its name followed by its fields. If a process reported the event, and the system has a sentence
/// for it, returns that sentence instead.
///
/// If `is_short` is set, only numbers, strings and true flags are shown, and an object is reduced to its `id`. `facts`
/// describes the kinds of events that processes report, and `state` turns process IDs into names.
pub fn event<S: System>(body: &Body<S>, facts: &[FactSpec], state: &S::State, is_short: bool) -> String {
    match body {
        Body::Node(fact) if let Some(sentence) = S::fact_in_words(fact) => sentence,
        Body::Node(fact) => {
            let spec = &facts[S::fact_index(fact)];
            let process_name = |id| state.process_name(id).map(str::to_owned);
            spec.name.to_owned() + &format_fields(&to_json(fact), &spec.fields, process_name, is_short)
        }
        Body::Simulator(event) => format_tagged_event(&to_json(event), is_short),
        Body::Client(event) => format_tagged_event(&to_json(event), is_short),
    }
}

/// Describes an event for people, without naming its process. Uses the event's own sentence, such as `is killed`, if it
/// has one. Otherwise lists its name and fields, like [`event`].
pub(crate) fn describe<S: System>(body: &Body<S>, facts: &[FactSpec], state: &S::State, is_short: bool) -> String {
    let sentence = match body {
        Body::Simulator(event) => event.in_words(),
        Body::Client(event) => event.in_words(),
        Body::Node(_) => None,
    };
    sentence.unwrap_or_else(|| event(body, facts, state, is_short))
}

/// Cuts `text` after `chars_max` characters, and appends `…` if anything was removed.
pub(crate) fn truncate(mut text: String, chars_max: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(chars_max) {
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Formats a simulator or client event, given as JSON, as its name followed by its fields. The name is in the JSON
/// field `event`. JSON that is not an object is returned unchanged.
fn format_tagged_event(json: &str, is_short: bool) -> String {
    let Ok(Value::Object(object)) = serde_json::from_str(json) else { return json.to_owned() };
    let name = object.get("event").and_then(Value::as_str).unwrap_or("event");

    let field_names = object.keys().map(String::as_str).filter(|key| *key != "event");
    let fields: Vec<_> = field_names.map(|key| (key, FieldKind::Text)).collect();
    name.to_owned() + &format_fields(json, &fields, |_| None, is_short)
}

/// Formats the given fields of a JSON object as ` name value, name value`, with a leading space. Returns an empty
/// string if there is nothing to show.
///
/// Empty strings are omitted, and a true flag appears as its name alone. `process_name` translates process IDs. If
/// `is_short` is set, an object is reduced to its `id`, and arrays, nulls and false flags are omitted.
fn format_fields(
    json: &str,
    fields: &[(&str, FieldKind)],
    process_name: impl Fn(u64) -> Option<String>,
    is_short: bool,
) -> String {
    let Ok(Value::Object(values)) = serde_json::from_str(json) else { return String::new() };
    let format_field = |(name, kind): &(&str, FieldKind)| {
        let value = match values.get(*name)? {
            Value::Number(id) if *kind == FieldKind::ProcessId => {
                id.as_u64().and_then(&process_name).unwrap_or_else(|| id.to_string())
            }
            Value::String(text) if text.is_empty() => return None,
            Value::String(text) => text.clone(),
            Value::Bool(true) => return Some((*name).to_owned()),
            Value::Number(number) => number.to_string(),
            Value::Object(object) if is_short => object.get("id")?.to_string(),
            _ if is_short => return None,
            value => value.to_string(),
        };
        Some(format!("{name} {value}"))
    };

    let shown: Vec<String> = fields.iter().filter_map(format_field).collect();
    if shown.is_empty() { String::new() } else { format!(" {}", shown.join(", ")) }
}

/// Serializes a value to JSON, with byte strings as text. If that fails, returns the error message instead.
fn to_json(value: &impl Serialize) -> String {
    let mut bytes = Vec::new();
    match value.serialize(&mut Serializer::with_formatter(&mut bytes, BytesAsText)) {
        Ok(()) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) => error.to_string(),
    }
}

/// A JSON formatter that writes byte arrays, such as keys, as escaped strings instead of as arrays of numbers.
struct BytesAsText;

impl Formatter for BytesAsText {
    fn write_byte_array<W: ?Sized + Write>(&mut self, writer: &mut W, value: &[u8]) -> io::Result<()> {
        // Bytes that are not printable ASCII are escaped, as in `\xff`.
        serde_json::to_writer(writer, &value.escape_ascii().to_string()).map_err(io::Error::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test value that serializes as a byte string.
    struct Bytes(&'static [u8]);

    impl Serialize for Bytes {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_bytes(self.0)
        }
    }

    /// A sample event for the formatting test: a region split, with one field of each type.
    #[derive(Serialize)]
    struct Split {
        region: u64,
        key: Bytes,
        peers: [u64; 2],
        store: u64,
        is_last: bool,
    }

    #[test]
    fn bytes_and_process_ids_become_text_and_the_short_form_omits_arrays() {
        let split = Split { region: 7, key: Bytes(b"k0042\xff"), peers: [1, 2], store: 3, is_last: true };
        let kinds = [FieldKind::Number, FieldKind::Text, FieldKind::Number, FieldKind::ProcessId, FieldKind::Flag];
        let names: Vec<_> = ["region", "key", "peers", "store", "is_last"].into_iter().zip(kinds).collect();
        let process_name = |id| (id == 3).then(|| "learner-1".to_owned());
        let fields = |is_short| format_fields(&to_json(&split), &names, process_name, is_short);
        assert_eq!(fields(false), r" region 7, key k0042\xff, peers [1,2], store learner-1, is_last");
        assert_eq!(fields(true), r" region 7, key k0042\xff, store learner-1, is_last");
    }
}
