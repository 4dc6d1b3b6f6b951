//! Builds the rows that the `list` command prints from a system's tables: its scenarios, defects, checkers, failpoints,
//! facts, steps and knobs.

pub use runs::list::{Entry, List};

use crate::{
    called, event,
    plan::{Action as _, FactSpec, Kind, vocabulary},
    scenario,
    system::System,
};

/// Returns all lists for a system: the standard ones, followed by its own [`System::lists`].
pub fn lists<S: System>() -> Vec<List> {
    let mut lists = vec![
        List { name: "scenarios", entries: scenario_entries::<S> },
        List { name: "defects", entries: defects::<S> },
        List { name: "checks", entries: checker_entries::<S> },
        List { name: "points", entries: failpoint_entries::<S> },
        List { name: "marks", entries: coverage_mark_entries::<S> },
        List { name: "facts", entries: fact_entries::<S> },
        List { name: "steps", entries: step_entries::<S> },
        List { name: "knobs", entries: knob_entries::<S> },
    ];
    lists.extend(S::lists());
    lists
}

/// The placeholder for the system file in the example commands that `list` prints. If the user names a file, `list`
/// substitutes its name.
pub(crate) const SYSTEM_FILE_PLACEHOLDER: &str = "SYSTEM.toml";

/// Returns the start of an example command line that runs the system's plans, such as `cargo reenact run`.
fn run_command<S: System>() -> String {
    if S::NEEDS_SYSTEM_FILE {
        format!("{} run {SYSTEM_FILE_PLACEHOLDER}", called::command(S::COMMAND))
    } else {
        format!("{} run", called::command(S::COMMAND))
    }
}

/// Returns the rows of `list scenarios`, with the upstream issues that each scenario re-enacts.
fn scenario_entries<S: System>() -> Vec<Entry> {
    let entry = |scenario: &'static scenario::Scenario<S>| {
        let mut entry = Entry::new(scenario.name, scenario.doc, format!("{} {}", run_command::<S>(), scenario.name));
        for history in scenario.histories {
            entry = entry.with(history.name, history.doc);
        }
        entry
    };
    scenario::all::<S>().map(entry).collect()
}

/// Returns the rows of `list defects`: the historical bugs, each with the scenario that re-enacts it and the checker
/// that must catch it.
pub fn defects<S: System>() -> Vec<Entry> {
    let entry = |defect: &'static failpoints::Defect| {
        let entry = Entry::new(defect.id(), defect.doc(), format!("{} --defect {}", run_command::<S>(), defect.id()))
            .with("upstream", defect.upstream())
            .with("mechanism", defect.mechanism());
        match scenario::of_defect::<S>(defect.id()) {
            Some((scenario, history)) => entry.with("scenario", scenario.name).with("caught by", history.check),
            None => entry.with("scenario", "none"),
        }
    };
    vocabulary::defects::<S>().map(entry).collect()
}

/// Returns the rows of `list checks`, each with the option that disables the checker.
fn checker_entries<S: System>() -> Vec<Entry> {
    let entry = |check: &crate::check::CheckSpec<S>| {
        Entry::new(check.name, check.property, format!("{} --without-check {}", run_command::<S>(), check.name))
            .with("family", check.family)
            .with("class", check.class.as_str())
            .with("source", check.source)
    };
    S::checks().iter().map(entry).collect()
}

/// Returns the rows of `list points`: the places in the system's code where a step can inject a delay or an error.
fn failpoint_entries<S: System>() -> Vec<Entry> {
    let entry = |site: &'static failpoints::Site| {
        let line = format!("{{ at = \"1s\", do = \"failpoint\", site = \"{}\", action = \"1*yield\" }}", site.name());
        Entry::new(site.name(), site.doc(), line)
            .with("component", site.component())
            .with("waiting actions", if site.waits() { "yes" } else { "no" })
    };
    vocabulary::sites::<S>().map(entry).collect()
}

/// Returns the rows of `list marks`: the named places in the system's code that a plan can require a run to reach.
fn coverage_mark_entries<S: System>() -> Vec<Entry> {
    let entry = |site: &'static failpoints::Site| {
        Entry::new(site.name(), site.doc(), format!("trigger = [\"{}\"]", site.name()))
            .with("component", site.component())
    };
    vocabulary::marks::<S>().map(entry).collect()
}

/// Returns the rows of `list facts`: the events that a step can wait for, including file operations.
fn fact_entries<S: System>() -> Vec<Entry> {
    let entry = |fact: FactSpec| {
        let fields: Vec<String> = fact.fields.iter().map(|(name, kind)| format!("{name}: {}", kind.name())).collect();
        let line = format!("on = {{ fact = \"{}\" }}, within = \"5s\"", fact.name);
        Entry::new(fact.name, fact.doc, line).with("component", fact.component).with("fields", fields.join(", "))
    };
    S::facts().into_iter().chain(event::file_events()).map(entry).collect()
}

/// Returns the example of a kind of step, with the system's own nodes and failpoints in it.
pub fn step_example<S: System>(kind: &Kind) -> String {
    let mut example = kind.example.to_owned();
    for (number, name) in (1..=3).zip(S::example_nodes().iter().cycle()) {
        example = example.replace(&format!("\"node-{number}\""), &format!("\"{name}\""));
    }
    match vocabulary::sites::<S>().next() {
        Some(site) => example.replace("\"before-sync\"", &format!("\"{}\"", site.name())),
        None => example,
    }
}

/// Returns the rows of `list steps`: the kinds of steps, each with its fields and their defaults.
fn step_entries<S: System>() -> Vec<Entry> {
    let entry = |kind: &Kind| {
        let mut entry = Entry::new(kind.name, kind.doc, step_example::<S>(kind));
        for field in kind.fields {
            let default = match field.default.map(|print_default| print_default()) {
                None => "required".to_owned(),
                Some(text) if text.is_empty() => "optional".to_owned(),
                Some(text) => format!("default {text}"),
            };
            entry = entry.with(field.name, format!("{} ({default}): {}", field.unit, field.doc.trim()));
        }
        entry
    };
    S::Action::KINDS.iter().map(entry).collect()
}

/// Returns the rows of `list knobs`: the settings that a plan can change, each with its unit, default and range.
fn knob_entries<S: System>() -> Vec<Entry> {
    let entry = |knob: &crate::plan::KnobSpec| {
        Entry::new(knob.name, knob.doc, format!("knobs = {{ \"{}\" = {} }}", knob.name, knob.default))
            .with("unit", knob.default.unit())
            .with("default", knob.default.to_string())
            .with("range", knob.range())
    };
    S::knobs().iter().chain(S::Action::KNOBS).map(entry).collect()
}
