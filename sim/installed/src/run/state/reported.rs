//! The events that programs report through an SDK or as JSON log lines, and the roles that those confer.

use std::fmt::Write as _;

use harness::{Body, event::Text};
use serde_json::{Map, Value};

use super::RunState;
use crate::{
    facts::{Fact, json_to_text},
    log_tail::display_line,
    spec::obligations::ObligationKind,
};

/// The keys under which the crate `reenact` and logging libraries put a line's message.
const MESSAGE_KEYS: [&str; 3] = ["reenact-fact", "message", "msg"];

impl RunState<'_> {
    /// Records a log line as an event if it is JSON, and `facts` lists its message. Returns whether it did.
    pub fn record_if_fact(&mut self, host: usize, at_ns: u64, line: &str) -> bool {
        if self.system.facts.is_empty() || !line.starts_with('{') {
            return false;
        }
        let Ok(Value::Object(mut fields)) = line.parse() else { return false };
        // `tracing` nests the fields of an event.
        if let Some(Value::Object(nested)) = fields.remove("fields") {
            fields = nested;
        }
        let Some(Value::String(name)) = MESSAGE_KEYS.iter().find_map(|key| fields.remove(*key)) else { return false };
        self.record_if_listed(host, at_ns, &name, &Value::Object(fields))
    }

    /// Records an event if `facts` lists it. Returns whether it did.
    pub fn record_if_listed(&mut self, host: usize, at_ns: u64, name: &str, fields: &Value) -> bool {
        let Some(index) = self.system.facts.iter().position(|fact| fact == name) else { return false };
        if let Some(node) = self.system.nodes.get(host) {
            self.last_reporters.insert(index, host);
            self.starts[host].has_reported_ready |= node.ready_fact.as_deref() == Some(name);
        }
        self.obligations.meet(ObligationKind::Fact.named(name));
        self.event_feed.add_sdk_event(host, at_ns, name, fields);
        let details = fields.as_object().map(describe).unwrap_or_default();
        self.record(host, at_ns, Body::Node(Fact::Event { name: Text::from(name), details: details.into() }));
        true
    }

    /// Returns the node that last reported an entry of `facts`.
    pub fn last_reporter(&self, fact: &str) -> Option<usize> {
        self.last_reporters.get(&self.system.facts.iter().position(|listed| listed == fact)?).copied()
    }

    pub fn has_reported_ready(&self, node: usize) -> bool {
        self.starts[node].has_reported_ready
    }
}

/// Formats fields as `with group=1; term=3;`, sorted by name, so that `* term=3;*` matches one field exactly.
fn describe(fields: &Map<String, Value>) -> String {
    let mut sorted: Vec<_> = fields.iter().collect();
    sorted.sort_by_key(|(name, _)| *name);
    let mut text = if sorted.is_empty() { String::new() } else { "with".to_owned() };
    for (name, value) in sorted {
        write!(text, " {name}={};", json_to_text(value)).expect("a String takes every write");
    }
    display_line(&text)
}
