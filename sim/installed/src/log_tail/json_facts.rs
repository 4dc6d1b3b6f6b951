//! Recognises a fact in the JSON line of a logging library.

use std::fmt;

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::{Map, Value};

/// The keys under which the crate `reenact` and logging libraries put a line's message.
const MESSAGE_KEYS: [&str; 9] =
    ["reenact-fact", "message", "msg", "event", "@message", "@m", "@mt", "short_message", "M"];

/// The key under which tracing, apex/log and often logrus nest the fields.
const NESTED_KEY: &str = "fields";

/// The keys that tracing puts beside `fields`. They must not stand in for a field that an event lacks.
const TRACING_KEYS: [&str; 9] =
    ["timestamp", "level", "target", "filename", "line_number", "threadName", "threadId", "span", "spans"];

/// The keys that logrus puts beside its `DataKey`, which can have any name.
const LOGRUS_KEYS: [&str; 5] = ["level", "time", "func", "file", "logrus_error"];

/// The keys under which loggers put a line's level or time.
const HEADER_KEYS: [&str; 12] =
    ["level", "lvl", "severity", "@level", "@l", "L", "time", "timestamp", "ts", "@timestamp", "@t", "T"];

/// A fact at the end of a line.
#[derive(Debug, PartialEq)]
pub struct JsonFact<'a> {
    /// The text before it, which a program printed without a line break.
    pub unfinished: &'a str,
    /// Whether that text may also be a message that quotes the object, which has neither a level nor a time.
    pub may_be_quoted: bool,
    pub name: &'a str,
    pub fields: Map<String, Value>,
}

impl<'a> JsonFact<'a> {
    /// Returns the fact if `line` ends with a JSON object whose message is one of `names`.
    pub fn find(line: &'a str, names: &'a [String]) -> Option<Self> {
        if names.is_empty() || !line.trim_end().ends_with('}') {
            return None;
        }
        let (start, mut outer) =
            line.match_indices('{').find_map(|(start, _)| Some((start, parse_entries(&line[start..])?)))?;
        let has_header = outer.iter().any(|(key, _)| HEADER_KEYS.contains(&key.as_str()));
        let may_be_quoted = !has_header && !line[..start].trim().is_empty();
        let mut nested = Vec::new();
        for (_, object) in outer.extract_if(.., |(key, value)| key == NESTED_KEY && value.is_object()) {
            nested.extend(object.as_object().cloned().into_iter().flatten());
        }

        let name = match take_name(&mut outer, names) {
            Some(name) => name,
            // Beside another message, a nested one is only an attribute.
            None if outer.iter().any(|(key, _)| MESSAGE_KEYS.contains(&key.as_str())) => return None,
            None => {
                outer.retain(|(key, _)| !TRACING_KEYS.contains(&key.as_str()));
                take_name(&mut nested, names)?
            }
        };
        let data = logrus_data(&outer).cloned().unwrap_or_default();
        let fields = outer.into_iter().chain(data).chain(nested).collect();
        Some(Self { unfinished: &line[..start], may_be_quoted, name, fields })
    }
}

type Entries = Vec<(String, Value)>;

/// Removes the message that is one of `names`, and returns it.
fn take_name<'a>(entries: &mut Entries, names: &'a [String]) -> Option<&'a str> {
    let listed = |value: &Value| names.iter().find(|name| value.as_str() == Some(name));
    let position = MESSAGE_KEYS
        .iter()
        .find_map(|wanted| entries.iter().position(|(key, value)| key == wanted && listed(value).is_some()))?;
    let (_, name) = entries.remove(position);
    listed(&name).map(String::as_str)
}

/// Returns the object that holds all fields of a line, if there is one.
fn logrus_data(entries: &Entries) -> Option<&Map<String, Value>> {
    let (own, others): (Vec<_>, Vec<_>) = entries.iter().partition(|(key, _)| LOGRUS_KEYS.contains(&key.as_str()));
    match others[..] {
        [(_, data)] if !own.is_empty() => data.as_object(),
        _ => None,
    }
}

/// Parses an object. A map would lose the message of slog or zerolog if an attribute has the same key.
fn parse_entries(text: &str) -> Option<Entries> {
    struct EntriesVisitor;

    impl<'de> Visitor<'de> for EntriesVisitor {
        type Value = Entries;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Entries, A::Error> {
            std::iter::from_fn(|| map.next_entry().transpose()).collect()
        }
    }

    let mut parser = serde_json::Deserializer::from_str(text);
    let entries = parser.deserialize_map(EntriesVisitor).ok()?;
    parser.end().ok().map(|()| entries)
}
