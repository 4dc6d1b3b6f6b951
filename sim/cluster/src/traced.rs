//! Turns `tracing` events and JSON log lines into typed facts.

use std::fmt::Debug;

use env::event::Facts;
use runs::plan::{FactSpec, FieldKind};
use serde_json::{Map, Value};
use tracing_core::{Event, Field, Level, Metadata, field::Visit};

/// Whether the events of a place in the code can be facts. Libraries log a lot below `info`, and a message is known
/// only after it was formatted. So such an event must have the fields of some fact.
pub fn may_be_fact(metadata: &Metadata<'_>, kinds: &[FactSpec]) -> bool {
    let has_fields = |kind: &FactSpec| {
        !kind.fields.is_empty() && kind.fields.iter().all(|(name, _)| metadata.fields().field(name).is_some())
    };
    metadata.is_event() && (*metadata.level() <= Level::INFO || kinds.iter().any(has_fields))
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

/// Returns the fact of this kind. A number may be written as text, as `term = %term` does, and the reverse.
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
    F::deserialize(&fields).map_err(|error| format!("{fields} does not match its row in `facts!`: {error}"))
}
