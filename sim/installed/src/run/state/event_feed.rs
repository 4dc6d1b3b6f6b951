//! Collects the events that invariants with `property = "events"` read after the run, and those of the monitor.
//!
//! The recorder's events would not do: they cut long lines and details short, and lack the faults.

use std::{collections::BTreeSet, fmt::Write as _};

use harness::{Body, event::SimulatorEvent};
use serde_json::{Map, Value, json};

use crate::{
    facts::Fact,
    runners::without_colours,
    spec::{Installed, operator::Operator, steps::Action},
};

/// The events of a run so far. It stays empty unless an invariant needs them.
#[derive(Default)]
pub struct EventFeed {
    events: Vec<FeedEvent>,
    is_open: bool,
    skips_log: bool,
    /// Whether it has all of the simulator's events, with their fields.
    is_for_monitor: bool,
    has_files: bool,
}

pub struct FeedEvent {
    pub at_ns: u64,
    /// `None` for an event of the network or of the whole system.
    pub host: Option<usize>,
    kind: &'static str,
    /// The log line, or else a sentence about the event.
    pub text: String,
    /// A JSON object, or `null` for a log line that is invalid JSON.
    fields: String,
    /// Whether a log line ends in the middle of a JSON object.
    is_cut_off: bool,
}

impl EventFeed {
    pub fn for_system(operator: &Operator) -> Self {
        let (monitor, has_invariants) = (operator.monitor.as_ref(), !operator.event_invariants.is_empty());
        Self {
            events: Vec::new(),
            is_open: has_invariants || monitor.is_some(),
            skips_log: !has_invariants && monitor.is_some_and(|monitor| !monitor.reads_log),
            is_for_monitor: monitor.is_some(),
            has_files: monitor.is_some_and(|monitor| monitor.reads_files),
        }
    }

    /// Returns the events in the order in which the run learned of them.
    pub fn events(&self) -> &[FeedEvent] {
        &self.events
    }

    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Adds a log line. The fields of a JSON line include those that `tracing` nests under `fields`.
    pub fn add_log_line(&mut self, host: usize, at_ns: u64, line: &str) {
        if !self.is_open || self.skips_log {
            return;
        }
        let text = without_colours(line);
        let looks_like_json =
            text.trim_start().strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"'));
        let parsed = if looks_like_json { parse_fields(&text) } else { Ok(Map::new()) };
        let is_cut_off = parsed.as_ref().is_err_and(serde_json::Error::is_eof);
        let fields = parsed.map_or(Value::Null, Value::Object).to_string();
        self.events.push(FeedEvent { at_ns, host: Some(host), kind: "log", text, fields, is_cut_off });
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
            Body::Simulator(event) if self.is_for_monitor => {
                if self.has_files || event.path("path").or(event.path("to")).is_none() {
                    let host = (!matches!(event, Healed {})).then_some(host);
                    self.add(host, at_ns, event.name(), event.in_words().unwrap_or_default(), &json!(event));
                }
            }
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
        self.events.push(FeedEvent { at_ns, host, kind, text, fields: fields.to_string(), is_cut_off: false });
    }

    /// Collects no more events.
    pub fn stop(&mut self) {
        self.is_open = false;
    }

    /// Returns all events in the order of their times, and collects no more.
    pub fn close(&mut self) -> Vec<FeedEvent> {
        self.is_open = false;
        let mut events = std::mem::take(&mut self.events);
        events.sort_by_key(|event| event.at_ns);

        // A kill can cut off a program's last line. That line was never logged in full, so it just has no fields.
        let mut prints_again = BTreeSet::new();
        for event in events.iter_mut().rev() {
            if event.kind == "process-started" {
                prints_again.remove(&event.host);
            } else if event.kind == "log" && prints_again.insert(event.host) && event.is_cut_off {
                event.fields = json!({}).to_string();
            }
        }
        events
    }
}

/// Parses a JSON line. The fields that `tracing` nests under `fields` are copied to the top.
fn parse_fields(line: &str) -> serde_json::Result<Map<String, Value>> {
    let mut fields: Map<String, Value> =
        serde_json::from_str(line).or_else(|_| serde_json::from_str(&crate::log_tail::quote_non_finite(line)))?;
    if let Some(Value::Object(nested)) = fields.get("fields").cloned() {
        fields.extend(nested);
    }
    Ok(fields)
}

impl FeedEvent {
    /// Whether it came from an SDK, or from a line that `facts` lists.
    pub fn is_fact(&self) -> bool {
        self.kind == "event"
    }

    pub fn fields(&self) -> Value {
        self.fields.parse().unwrap_or_default()
    }

    /// Whether a program did this, unlike a start or a fault.
    pub fn is_from_program(&self) -> bool {
        matches!(self.kind, "event" | "log" | "dir-synced") || self.kind.starts_with("file-")
    }

    /// Whether this is a log line that looks like JSON, but has no fields because it is invalid.
    pub fn is_invalid_json(&self) -> bool {
        self.fields == "null"
    }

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

/// Writes events as JSON lines, numbered from `first`. Their times count from `began_ns`.
pub fn to_json_lines(events: &[FeedEvent], first: usize, machine_names: &[String], began_ns: u64) -> String {
    let machines: Vec<String> = machine_names.iter().map(|name| Value::from(name.as_str()).to_string()).collect();
    let mut lines = String::new();
    for (number, FeedEvent { at_ns, host, kind, text, fields, .. }) in (first..).zip(events) {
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

#[cfg(test)]
mod tests {
    #[test]
    fn a_json_line_keeps_its_fields_or_is_marked_as_invalid() {
        let lines = [
            (r#"{"a": NaN, "b": "\" NaN", "c": [-Infinity]}"#, r#"{"a":"NaN","b":"\" NaN","c":["-Infinity"]}"#),
            ("{worker 1} starts", "{}"),
            (r#"{"a": nil}"#, "null"),
            (r#"{"a": "in the middle"#, "null"),
            (r#"{"a": "at the end"#, "{}"),
        ];
        let mut feed = super::EventFeed { is_open: true, ..Default::default() };
        for (line, _) in lines {
            feed.add_log_line(0, 0, line);
        }
        let fields: Vec<String> = feed.close().into_iter().map(|event| event.fields).collect();
        assert_eq!(fields, lines.map(|(_, fields)| fields));
    }
}
