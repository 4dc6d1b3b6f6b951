//! Turns `tracing` events and JSON log lines into typed facts.

use std::{
    fmt::{Debug, Display},
    hash::{BuildHasherDefault, DefaultHasher},
};

use env::event::Facts;
use runs::plan::{FactSpec, FieldKind};
use serde_json::{Map, Value};
use tracing_core::{Event, Field, Level, Metadata, callsite::Identifier, field::Visit};

/// A shorter word, such as `the`, does not make two messages alike.
const TELLING_WORD_LETTERS_MIN: usize = 4;

/// The places in the code below `info` whose first event was unlike any fact. Libraries log a lot there, and a message
/// is known only after it was formatted.
#[derive(Debug, Default)]
#[expect(clippy::disallowed_types, reason = "its items have no order, and nothing iterates over it")]
pub struct RuledOut(std::collections::HashMap<Identifier, bool, BuildHasherDefault<DefaultHasher>>);

impl RuledOut {
    /// Whether the events of a place in the code can be facts.
    pub fn may_be_fact(&self, metadata: &Metadata<'_>, kinds: &[FactSpec]) -> bool {
        let has_fields = |kind: &FactSpec| {
            !kind.fields.is_empty() && kind.fields.iter().all(|(name, _)| metadata.fields().field(name).is_some())
        };
        *metadata.level() <= Level::INFO
            || kinds.iter().any(has_fields)
            || self.0.get(&metadata.callsite()) != Some(&true)
    }

    /// Notes an event. A place such as `debug!("became {role}")` has facts and other events.
    pub fn note(&mut self, metadata: &Metadata<'_>, line: &Line, kinds: &[FactSpec]) {
        if *metadata.level() > Level::INFO {
            let is_like = |kind: &FactSpec| kind.name == line.message || line.shares_word_with(kind);
            self.0.entry(metadata.callsite()).or_insert_with(|| !kinds.iter().any(is_like));
        }
    }
}

/// The contents of an event.
#[derive(Debug, Default)]
pub struct Line {
    /// Its formatted message.
    pub message: String,
    /// Its other fields.
    pub fields: Map<String, Value>,
}

impl Line {
    /// Formats an event.
    pub fn of(event: &Event<'_>) -> Self {
        let mut line = Self::default();
        event.record(&mut line);
        line
    }

    /// Whether this line, which is no fact, may be one of this kind whose message was changed.
    pub fn resembles(&self, kind: &FactSpec) -> bool {
        let (message, name) = (self.message.to_lowercase(), kind.name.to_lowercase());
        let has_fields = !kind.fields.is_empty() && kind.fields.iter().all(|(name, _)| self.fields.contains_key(*name));
        let has_only_fields = has_fields && self.fields.len() == kind.fields.len();
        message.trim_matches(|letter: char| !letter.is_alphanumeric()) == name
            || (has_only_fields && kind.fields.len() > 1)
            || (has_fields && self.shares_word_with(kind))
            || (name.contains(' ') && message.contains(&name))
    }

    fn shares_word_with(&self, kind: &FactSpec) -> bool {
        let (message, name) = (self.message.to_lowercase(), kind.name.to_lowercase());
        name.split([' ', '-', '_']).any(|word| word.len() >= TELLING_WORD_LETTERS_MIN && message.contains(word))
    }

    fn add(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(message)) => self.message = message,
            // The bridge from the crate `log` adds the source location.
            (name, _) if name.starts_with("log.") => {}
            (name, value) => drop(self.fields.insert(name.to_owned(), value)),
        }
    }
}

macro_rules! record {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(&mut self, field: &Field, value: $type) {
            self.add(field, value.into());
        }
    )*};
}

impl Visit for Line {
    record!(record_u64: u64, record_i64: i64, record_f64: f64, record_bool: bool, record_str: &str);

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.add(field, format!("{value:?}").into());
    }
}

/// Returns the fact of this kind. A number may be written as text, as `term = %term` does, and the reverse. Only
/// a field whose type is an `Option` may be missing.
pub fn to_fact<F: Facts>(kind: &FactSpec, mut fields: Map<String, Value>) -> Result<F, String> {
    for (name, field_kind) in &kind.fields {
        let Some(value) = fields.get_mut(*name) else { continue };
        match (field_kind, &*value) {
            (FieldKind::Number, Value::String(text)) if let Ok(number) = text.parse::<u64>() => *value = number.into(),
            (FieldKind::Text, other) if !other.is_string() => *value = other.to_string().into(),
            _ => {}
        }
    }
    fields.insert("fact".to_owned(), kind.name.into());
    let fields = Value::Object(fields);
    let mismatch = |why: &dyn Display| format!("{fields} does not match its row in `facts!`: {why}");
    let fact = F::deserialize(&fields).map_err(|error| mismatch(&error))?;

    // The fields in the second braces have defaults, so that older event files open.
    let Ok(Value::Object(all)) = serde_json::to_value(&fact) else { return Ok(fact) };
    match all.iter().find(|(name, value)| !value.is_null() && fields.get(name).is_none()) {
        Some((name, _)) => Err(mismatch(&format!("missing field `{name}`"))),
        None => Ok(fact),
    }
}
