//! Collects the events that invariants with `property = "events"` read after the run.
//!
//! The recorder's events would not do: they cut long lines and details short, and lack the faults.

use std::fmt::Write as _;

use harness::{Body, event::SimulatorEvent};
use serde_json::{Map, Value, json};

use crate::{
    facts::Fact,
    runners::without_colours,
    spec::{Installed, steps::Action},
};

/// The events of a run so far. It stays empty unless an invariant needs them.
#[derive(Default)]
pub struct EventFeed {
    events: Vec<FeedEvent>,
    is_open: bool,
}

pub struct FeedEvent {
    pub at_ns: u64,
    /// `None` for an event of the network or of the whole system.
    pub host: Option<usize>,
    kind: &'static str,
    /// The log line, or else a sentence about the event.
    pub text: String,
    /// A JSON object.
    fields: String,
}

impl EventFeed {
    pub fn new(is_needed: bool) -> Self {
        Self { events: Vec::new(), is_open: is_needed }
    }

    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Adds a log line. The fields of a JSON line include those that `tracing` nests under `fields`.
    pub fn add_log_line(&mut self, host: usize, at_ns: u64, line: &str) {
        if !self.is_open {
            return;
        }
        let text = without_colours(line);
        let mut fields = match text.trim_start().starts_with('{').then(|| text.parse()) {
            Some(Ok(Value::Object(fields))) => fields,
            _ => Map::new(),
        };
        if let Some(Value::Object(nested)) = fields.get("fields").cloned() {
            fields.extend(nested);
        }
        self.add(Some(host), at_ns, "log", text, &Value::Object(fields));
    }

    /// Adds an event that a program sent through an SDK.
    pub fn add_sdk_event(&mut self, host: usize, at_ns: u64, name: &str, details: &Value) {
        if self.is_open {
            let wrapped = (!details.is_object()).then(|| json!({ "value": details }));
            self.add(Some(host), at_ns, "event", name.to_owned(), wrapped.as_ref().unwrap_or(details));
        }
    }

    /// Adds one of the recorder's events, if it is about the life of a machine or about an admin table.
    pub(super) fn observe(&mut self, host: usize, at_ns: u64, body: &Body<Installed>) {
        use Fact::{
            AddressChanged, AdminBegan, AdminEnded, FailpointReached, Lost, PowerLost, Ready, RolledBack, Upgraded,
        };
        use SimulatorEvent::{DiskWiped, Healed, ProcessExited, ProcessStarted};

        if !self.is_open {
            return;
        }
        match body {
            Body::Simulator(event @ (ProcessStarted { .. } | ProcessExited { .. } | DiskWiped {} | Healed {})) => {
                let host = (!matches!(event, Healed {})).then_some(host);
                self.add(host, at_ns, event.name(), event.in_words().unwrap_or_default(), &json!({}));
            }
            Body::Node(
                fact @ (Ready {} | PowerLost { .. } | Lost {} | Upgraded {} | RolledBack {} | AddressChanged { .. }),
            ) => self.add(Some(host), at_ns, fact.name(), fact.in_words(), &json!({})),
            Body::Node(fact @ (AdminBegan { name } | AdminEnded { name } | FailpointReached { name })) => {
                self.add(Some(host), at_ns, fact.name(), fact.in_words(), &json!({ "name": name.as_str() }));
            }
            _ => {}
        }
    }

    /// Returns the place at which the next event will be added.
    pub fn end(&self) -> usize {
        self.events.len()
    }

    /// Adds the fault of the step at `position`, ahead of its effects, which begin at `place`.
    pub fn add_fault(&mut self, place: usize, host: Option<usize>, at_ns: u64, position: usize, action: &Action) {
        if self.is_open {
            self.add_step("fault", host, at_ns, position, action);
            self.events[place..].rotate_right(1);
        }
    }

    /// Adds the end of a lasting fault.
    pub fn add_fault_end(&mut self, host: Option<usize>, at_ns: u64, position: usize, action: &Action) {
        if self.is_open {
            self.add_step("fault-ended", host, at_ns, position, action);
        }
    }

    fn add_step(&mut self, kind: &'static str, host: Option<usize>, at_ns: u64, position: usize, action: &Action) {
        let fields = json!({ "do": action.step_kind().as_str(), "step": position + 1 });
        self.add(host, at_ns, kind, action.in_words(), &fields);
    }

    fn add(&mut self, host: Option<usize>, at_ns: u64, kind: &'static str, text: String, fields: &Value) {
        self.events.push(FeedEvent { at_ns, host, kind, text, fields: fields.to_string() });
    }

    /// Returns all events in the order of their times, and collects no more.
    pub fn close(&mut self) -> Vec<FeedEvent> {
        self.is_open = false;
        let mut events = std::mem::take(&mut self.events);
        events.sort_by_key(|event| event.at_ns);
        events
    }
}

impl FeedEvent {
    /// Returns the words with which a report quotes the event after the name of its machine.
    pub fn in_words(&self) -> String {
        match self.kind {
            "log" => format!("prints `{}`", crate::log_tail::display_line(&self.text)),
            "event" => crate::log_tail::display_line(&format!("sends the event `{}` {}", self.text, self.fields)),
            "fault" => format!("gets the fault `{}`", self.text),
            "fault-ended" => format!("recovers from the fault `{}`", self.text),
            _ => self.text.clone(),
        }
    }
}

/// Writes events as JSON lines, numbered from 1. Their times count from `began_ns`, as in plans.
pub fn to_json_lines(events: &[FeedEvent], machine_names: &[String], began_ns: u64) -> String {
    let machines: Vec<String> = machine_names.iter().map(|name| Value::from(name.as_str()).to_string()).collect();
    let mut lines = String::new();
    for (number, FeedEvent { at_ns, host, kind, text, fields }) in (1_u64..).zip(events) {
        let time = (*at_ns as f64 - began_ns as f64) / 1e9;
        let machine = host.map_or("null", |host| &machines[host]);
        let text = Value::from(text.as_str());
        writeln!(
            lines,
            r#"{{"number":{number},"time":{time:.6},"machine":{machine},"kind":"{kind}","text":{text},"fields":{fields}}}"#
        )
        .expect("a String takes every write");
    }
    lines
}
