//! Upgrades the JSON of version 1 event files to the current format.
//!
//! The versions differ only in names:
//!
//! | | version 1 | version 2 |
//! |---|---|---|
//! | header field | `witnesses` | `sources` |
//! | the simulator, as an event body and as a source | `room` | `simulator` |
//! | facts | the old names in [`System::renamed`] | the new names |
//!
//! A process that appends to a version 1 file writes version 2 events, so each event in such a file may have either
//! form.

use serde_json::{Map, Value};

use crate::{event::file::VERSION, migrate::NameKind, system::System};

/// Converts the JSON of a version 1 header to the current version.
pub(crate) fn upgrade_header(header: &mut Value) {
    let Value::Object(header) = header else { return };
    header.insert("reenact_events".to_owned(), VERSION.into());
    rename_key(header, "witnesses", "sources");

    let Some(Value::Array(sources)) = header.get_mut("sources") else { return };
    for source in sources {
        if source == "room" {
            *source = "simulator".into();
        }
    }
}

/// Converts the JSON of a version 1 event to the current version. An event that is already current stays unchanged.
pub(crate) fn upgrade_event<S: System>(event: &mut Value) {
    let Some(Value::Object(body)) = event.get_mut("body") else { return };
    rename_key(body, "room", "simulator");

    let Some(Value::Object(fact)) = body.get_mut("node") else { return };
    for renamed in S::renamed() {
        match renamed.kind {
            NameKind::FactField => rename_key(fact, renamed.old, renamed.new),
            NameKind::Fact if fact.get("fact").is_some_and(|name| name == renamed.old) => {
                fact.insert("fact".to_owned(), renamed.new.into());
            }
            _ => {}
        }
    }
}

/// Moves the value of a JSON object's key `old` to the key `new`, if `old` is present.
fn rename_key(object: &mut Map<String, Value>, old: &str, new: &str) {
    if let Some(value) = object.remove(old) {
        object.insert(new.to_owned(), value);
    }
}
