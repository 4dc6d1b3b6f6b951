//! The events that programs report through an SDK or as JSON log lines, and the roles that those confer.

use std::{collections::BTreeSet, fmt::Write as _};

use harness::{
    Body,
    event::{NodeId, Text},
};
use serde_json::{Map, Value};

use super::RunState;
use crate::{
    facts::{Fact, json_to_text},
    log_tail::display_line,
    spec::{Installed, obligations::ObligationKind},
};

const STORY_EVENTS_MAX: usize = 5;

impl RunState<'_> {
    /// Records an event if `facts` lists it. Returns whether it did.
    pub fn record_if_listed(&mut self, host: usize, at_ns: u64, name: &str, fields: &Value) -> bool {
        let Some(index) = self.system.facts.iter().position(|fact| fact == name) else { return false };
        if let Some(node) = self.system.nodes.get(host) {
            self.last_reporters.insert(index, host);
            self.starts[host].has_reported_ready |= node.ready_fact.as_deref() == Some(name);
        }
        *self.fact_counts.entry(host).or_default() += 1;
        self.obligations.meet(ObligationKind::Fact.named(name));
        self.event_feed.add_sdk_event(host, at_ns, name, fields);
        self.record(host, at_ns, body(name, fields));
        true
    }

    /// Shows the feed's event with this number in the timeline, after its machine's latest events of other names.
    pub fn add_story(&self, number: usize) {
        let (events, mut names) = (&self.event_feed.events()[..number], BTreeSet::new());
        let Some(host) = events.last().and_then(|event| event.host) else { return };
        let of_host = events.iter().rev().filter(|event| event.host == Some(host));
        let latest = of_host.filter(|event| event.is_fact() && names.insert(&event.text)).take(STORY_EVENTS_MAX);
        for event in latest.collect::<Vec<_>>().into_iter().rev() {
            self.recorder.add_to_timeline(host as NodeId, event.at_ns, body(&event.text, &event.fields()));
        }
    }

    /// Returns the node that last reported an entry of `facts`.
    pub fn last_reporter(&self, fact: &str) -> Option<usize> {
        self.last_reporters.get(&self.system.facts.iter().position(|listed| listed == fact)?).copied()
    }

    /// Returns how many entries of `facts` a machine has reported.
    pub fn fact_count(&self, host: usize) -> u64 {
        self.fact_counts.get(&host).copied().unwrap_or(0)
    }

    pub fn has_reported_ready(&self, node: usize) -> bool {
        self.starts[node].has_reported_ready
    }
}

fn body(name: &str, fields: &Value) -> Body<Installed> {
    let details = fields.as_object().map(describe).unwrap_or_default();
    Body::Node(Fact::Event { name: Text::from(name), details: details.into() })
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
