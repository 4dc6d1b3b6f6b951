//! The events at which faults are aimed.
//!
//! Faults at random times mostly hit common states. Aimed faults choose uniformly among all kinds of facts and file
//! operations, so a rare event gets as many as a frequent one, and a new fact becomes a target by itself.

use harness::{
    aiming,
    plan::{FactSpec, Nanos, On},
};

/// A kind of event that a step can wait for.
#[derive(Clone, Debug)]
pub struct Target {
    /// The condition for its first occurrence, in any process.
    pub on: On,
    /// The component of a fact. File operations have `disk`.
    pub component: &'static str,
    /// Its occurrences in each process of the recording run.
    pub(super) sightings: Vec<Sighting>,
    /// Whether a step can name the reporting process. A field called `node` prevents that.
    pub(super) can_name_node: bool,
}

/// The occurrences of a target in one process.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    pub(super) process: String,
    pub(super) is_node: bool,
    /// The times of the first, second, fourth occurrence and so on.
    pub(super) times_ns: Vec<u64>,
}

/// Returns a target for each fact, and for each file operation on any file and on each pattern in `files`.
pub fn declared_targets(facts: &[FactSpec], files: &[&str], within: Nanos) -> Vec<Target> {
    let mut targets: Vec<_> = facts.iter().map(|fact| Target::new(fact, None, within)).collect();
    for operation in harness::event::file_events() {
        targets.push(Target::new(&operation, None, within));
        if operation.name != "dir-synced" {
            targets.extend(files.iter().map(|files| Target::new(&operation, Some(files), within)));
        }
    }
    targets
}

impl Target {
    fn new(event: &FactSpec, path: Option<&str>, within: Nanos) -> Self {
        let mut on = On::new(event.name, within);
        if let Some(path) = path {
            on = on.with(if event.name == "file-renamed" { "to" } else { "path" }, path);
        }
        let can_name_node = event.fields.iter().all(|(name, _)| *name != "node");
        Self { on, component: event.component, sightings: Vec::new(), can_name_node }
    }
}

/// Adds the events of a recording run to the declared `targets`. `nodes` of its `processes` are no clients.
pub(super) fn add_sightings(
    targets: &mut Vec<Target>,
    recorded: &[aiming::Target],
    processes: &[String],
    nodes: usize,
) {
    let operations = harness::event::file_events();
    for seen in recorded {
        let Some(process) = processes.get(usize::from(seen.node)) else { continue };
        let file_target = operations.iter().find(|it| it.name == seen.event && seen.path.is_some());
        let file_target = file_target.map(|operation| Target::new(operation, seen.path.as_deref(), Nanos::ZERO));
        if let Some(target) = &file_target
            && targets.iter().all(|known| known.on != target.on)
        {
            targets.push(target.clone());
        }
        let on = file_target.map_or_else(|| On::new(&seen.event, Nanos::ZERO), |target| target.on);
        if let Some(target) = targets.iter_mut().find(|known| known.on == on) {
            let is_node = usize::from(seen.node) < nodes;
            target.sightings.push(Sighting { process: process.clone(), is_node, times_ns: seen.times_ns.clone() });
        }
    }
}
