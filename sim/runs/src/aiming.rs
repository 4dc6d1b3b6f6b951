//! Records the events of a fault-free run of a Rust system, so that its random plans can aim faults at them.
//!
//! A command performs this *recording run* once, in a worker.

use serde::{Deserialize, Serialize};

use crate::{
    Body, Event, GenerateOptions, Plan, System,
    event::{NodeId, SimulatorEvent},
    run::LeftOut,
};

/// A system with a file per key must not get a target per file.
const TARGETS_MAX: usize = 1_000;

/// A generator of random plans that needs a recording.
pub struct Aiming<S: System> {
    /// Returns the fault-free plan to record.
    pub recording_plan: fn() -> Plan<S>,
    /// Generates the plan for a scenario and a seed.
    pub generate: fn(&str, u64, &GenerateOptions, &Recording) -> Plan<S>,
    /// Returns the kinds of steps that the generator omits.
    pub left_out: fn() -> Vec<LeftOut>,
}

/// The events of a fault-free run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// The kinds of events that a step can wait for, for each process.
    pub targets: Vec<Target>,
    /// The names of the tasks that ran, in any process but a client.
    pub tasks: Vec<String>,
    /// Whether a checker still saw progress at the end, or the clients had finished.
    pub makes_progress: bool,
    /// The kinds of steps that could not have affected the run.
    pub useless_steps: Vec<String>,
    /// The time until the system was ready and made progress, or 0 if it never did.
    pub start_up_ns: u64,
    /// The properties and the clients that were still active at the end.
    pub lasting_properties: Vec<String>,
    /// The groups whose nodes all listened at the end.
    pub listeners: Vec<String>,
}

/// One kind of event in one process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// The process.
    pub node: NodeId,
    /// The name of the fact or file operation.
    pub event: String,
    /// For a file operation, a pattern for its path.
    pub path: Option<String>,
    /// The number of occurrences.
    pub count: u64,
    /// The times of the first, second, fourth, eighth occurrence and so on.
    pub times_ns: Vec<u64>,
    /// The time of the last occurrence.
    pub last_ns: u64,
}

impl Recording {
    pub(crate) fn add<S: System>(&mut self, event: &Event<S>) {
        let (name, path) = match &event.body {
            Body::Node(fact) => (S::fact_name(fact), None),
            Body::Simulator(SimulatorEvent::FileRenamed { to, .. }) => ("file-renamed", Some(to.as_str())),
            Body::Simulator(operation) if let Some(path) = operation.path("path") => (operation.name(), Some(path)),
            Body::Simulator(_) | Body::Client(_) => return,
        };
        self.count(event.node, name, path.map(path_pattern), event.time_ns);
    }

    fn count(&mut self, node: NodeId, event: &str, path: Option<String>, time_ns: u64) {
        let known = self.targets.iter().position(|it| it.node == node && it.event == event && it.path == path);
        if known.is_none() {
            if path.is_some() && self.targets.len() >= TARGETS_MAX {
                return;
            }
            self.targets.push(Target { node, event: event.into(), path, count: 0, times_ns: Vec::new(), last_ns: 0 });
        }
        let position = known.unwrap_or(self.targets.len() - 1);
        let target = &mut self.targets[position];
        target.count += 1;
        target.last_ns = time_ns;
        if target.count.is_power_of_two() {
            target.times_ns.push(time_ns);
        }
    }
}

/// Replaces each word with a digit by `*`, because such names differ between runs.
fn path_pattern(path: &str) -> String {
    let mut pattern = String::new();
    for part in path.split_inclusive(|letter: char| !letter.is_alphanumeric()) {
        let word = part.trim_end_matches(|letter: char| !letter.is_alphanumeric());
        pattern += if word.contains(|letter: char| letter.is_ascii_digit()) { "*" } else { word };
        pattern += &part[word.len()..];
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbered_files_share_a_target() {
        let mut recording = Recording::default();
        for (time_ns, path) in (1..).zip(["snap/7-a1f.tmp", "log", "snap/12-00b.tmp", "snap/13-9.tmp"]) {
            recording.count(0, "file-synced", Some(path_pattern(path)), time_ns);
        }
        let [snapshots, log] = &recording.targets[..] else { panic!("{recording:?}") };
        assert_eq!((snapshots.path.as_deref(), log.path.as_deref()), (Some("snap/*-*.tmp"), Some("log")));
        assert_eq!((snapshots.count, &snapshots.times_ns[..], snapshots.last_ns), (3, &[1, 3][..], 4));
    }
}
