//! The tables of a system as `list` shows them.

use serde::Serialize;

use crate::{
    event,
    plan::{Action as _, FactSpec, Kind, vocabulary},
    scenario,
    system::System,
};

/// One row of a list.
#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// The name.
    pub name: String,
    /// The description, in one sentence.
    pub doc: String,
    /// Further properties, as key and value.
    pub details: Vec<(String, String)>,
    /// A line to copy.
    pub line: String,
}

impl Entry {
    /// A row without details.
    pub fn new(name: impl Into<String>, doc: impl Into<String>, line: impl Into<String>) -> Self {
        Self { name: name.into(), doc: doc.into().trim().to_owned(), details: Vec::new(), line: line.into() }
    }

    /// Adds a detail.
    #[must_use]
    pub fn with(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.details.push((key.into(), value.into()));
        self
    }
}

/// A list that only one system has, such as its releases.
pub struct List {
    /// The argument of the command `list`.
    pub name: &'static str,
    /// Makes the rows.
    pub entries: fn() -> Vec<Entry>,
}

/// Every list of a system.
pub fn lists<S: System>() -> Vec<List> {
    let mut lists = vec![
        List { name: "scenarios", entries: all_scenarios::<S> },
        List { name: "defects", entries: defects::<S> },
        List { name: "checks", entries: checks::<S> },
        List { name: "points", entries: failpoints::<S> },
        List { name: "marks", entries: marks::<S> },
        List { name: "facts", entries: facts::<S> },
        List { name: "steps", entries: steps::<S> },
        List { name: "knobs", entries: knobs::<S> },
    ];
    lists.extend(S::lists());
    lists
}

/// Stands for a system file in lines to copy.
pub(crate) const SYSTEM_FILE: &str = "SYSTEM.toml";

/// The command that runs plans of the system.
fn run<S: System>() -> String {
    if S::NEEDS_SYSTEM_FILE { format!("{} run {SYSTEM_FILE}", S::command()) } else { format!("{} run", S::command()) }
}

fn all_scenarios<S: System>() -> Vec<Entry> {
    let entry = |scenario: &'static scenario::Scenario<S>| {
        let entry = Entry::new(scenario.name, scenario.doc, format!("{} {}", run::<S>(), scenario.name));
        scenario.histories.iter().fold(entry, |entry, history| entry.with(history.name, history.doc))
    };
    scenario::all::<S>().map(entry).collect()
}

/// Historic defects, with the scenario that re-enacts each and the checker that must catch it.
pub fn defects<S: System>() -> Vec<Entry> {
    let entry = |defect: &'static failpoints::Defect| {
        let entry = Entry::new(defect.id(), defect.doc(), format!("{} --defect {}", run::<S>(), defect.id()))
            .with("upstream", defect.upstream())
            .with("mechanism", defect.mechanism());
        match scenario::of_defect::<S>(defect.id()) {
            Some((scenario, history)) => entry.with("scenario", scenario.name).with("caught by", history.check),
            None => entry.with("scenario", "none"),
        }
    };
    vocabulary::defects::<S>().map(entry).collect()
}

fn checks<S: System>() -> Vec<Entry> {
    let entry = |check: &crate::check::CheckSpec<S>| {
        Entry::new(check.name, check.property, format!("{} --without-check {}", run::<S>(), check.name))
            .with("family", check.family)
            .with("class", check.class.as_str())
            .with("source", check.source)
    };
    S::checks().iter().map(entry).collect()
}

fn failpoints<S: System>() -> Vec<Entry> {
    let entry = |site: &'static failpoints::Site| {
        let line = format!("{{ at = \"1s\", do = \"failpoint\", site = \"{}\", action = \"1*yield\" }}", site.name());
        Entry::new(site.name(), site.doc(), line)
            .with("component", site.component())
            .with("waiting actions", if site.waits() { "yes" } else { "no" })
    };
    vocabulary::sites::<S>().map(entry).collect()
}

fn marks<S: System>() -> Vec<Entry> {
    let entry = |site: &'static failpoints::Site| {
        Entry::new(site.name(), site.doc(), format!("trigger = [\"{}\"]", site.name()))
            .with("component", site.component())
    };
    vocabulary::marks::<S>().map(entry).collect()
}

fn facts<S: System>() -> Vec<Entry> {
    let entry = |fact: FactSpec| {
        let fields: Vec<String> = fact.fields.iter().map(|(name, kind)| format!("{name}: {}", kind.name())).collect();
        let line = format!("on = {{ fact = \"{}\" }}, within = \"5s\"", fact.name);
        Entry::new(fact.name, fact.doc, line).with("component", fact.component).with("fields", fields.join(", "))
    };
    S::facts().into_iter().chain(event::file_events()).map(entry).collect()
}

/// The example of a step, with the processes of the system instead of `node-1` and so on.
fn example<S: System>(kind: &Kind) -> String {
    let (own, line) = (S::processes(), kind.example.to_owned());
    if own.is_empty() || own.contains(&"node-1") {
        return line;
    }
    (1..=3).zip(own.iter().cycle()).fold(line, |line, (number, name)| line.replace(&format!("node-{number}"), name))
}

fn steps<S: System>() -> Vec<Entry> {
    let entry = |kind: &Kind| {
        kind.fields.iter().fold(Entry::new(kind.name, kind.doc, example::<S>(kind)), |entry, field| {
            let default = match field.default.map(|text| text()) {
                None => "required".to_owned(),
                Some(text) if text.is_empty() => "optional".to_owned(),
                Some(text) => format!("default {text}"),
            };
            entry.with(field.name, format!("{} ({default}): {}", field.unit, field.doc.trim()))
        })
    };
    S::Action::KINDS.iter().map(entry).collect()
}

fn knobs<S: System>() -> Vec<Entry> {
    let entry = |knob: &crate::plan::KnobSpec| {
        Entry::new(knob.name, knob.doc, format!("knobs = {{ \"{}\" = {} }}", knob.name, knob.default))
            .with("unit", knob.default.unit())
            .with("default", knob.default.to_string())
            .with("range", knob.range())
    };
    S::knobs().iter().map(entry).collect()
}
