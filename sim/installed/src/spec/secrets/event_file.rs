//! Masks the secrets in an event file, so that `check` can still read it.

use harness::event::Event;
use serde::Deserialize as _;
use serde_json::Value;

use super::Mask;
use crate::spec::Installed;

/// Returns the contents of an event file with `*` in place of each secret.
pub fn hide_in_event_file(contents: Vec<u8>, mask: &Mask) -> Vec<u8> {
    if mask.is_empty() {
        return contents;
    }
    let mut masked = Vec::with_capacity(contents.len());
    for line in contents.split_inclusive(|byte| *byte == b'\n') {
        match serde_json::from_slice(line).ok().and_then(|event| hide_in_event(event, mask)) {
            Some(event) => masked.extend(format!("{event}\n").bytes()),
            None => masked.extend(line),
        }
    }
    masked
}

/// Returns `None` if the event has no secret. A word of the file format stays, even if a variable has it as its value.
fn hide_in_event(mut event: Value, mask: &Mask) -> Option<Value> {
    let mut replacements = Vec::new();
    find_secrets(event.get("body")?, "/body", mask, &mut replacements);
    if replacements.is_empty() {
        return None;
    }
    for (pointer, hidden) in replacements {
        let mut changed = event.clone();
        *changed.pointer_mut(&pointer).expect("the pointer leads to a string") = hidden.into();
        if Event::<Installed>::deserialize(&changed).is_ok() {
            event = changed;
        }
    }
    Some(event)
}

/// Collects the JSON pointer and the masked text of each string in `value` that contains a secret.
fn find_secrets(value: &Value, pointer: &str, mask: &Mask, found: &mut Vec<(String, String)>) {
    match value {
        Value::String(text) => {
            let hidden = mask.hide(text);
            if hidden != *text {
                found.push((pointer.to_owned(), hidden));
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                find_secrets(item, &format!("{pointer}/{index}"), mask, found);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                let key = key.replace('~', "~0").replace('/', "~1");
                find_secrets(field, &format!("{pointer}/{key}"), mask, found);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_masked_but_the_words_of_the_format_stay() {
        let mask = Mask::deserialize(json!({ "texts": ["sesame", "log"], "references": [], "secrets": [] })).unwrap();
        let event = |line: &str| {
            let body = json!({ "node": { "fact": "log", "line": line } });
            json!({ "seq": 1, "time_ns": 2, "node": 0, "incarnation": 1, "body": body })
        };
        for (line, expected) in [("open sesame", "open *"), ("ready", "ready")] {
            let masked = hide_in_event_file(serde_json::to_vec(&event(line)).unwrap(), &mask);
            assert_eq!(serde_json::from_slice::<Value>(&masked).unwrap(), event(expected));
        }
    }
}
