//! Checks that every disk error, corruption and process exit was caused by an injected disk fault.
//!
//! A store may stop if a write or a sync fails, if the disk is full, or if it reads corrupt data.
//! Then the plan must have put a fault on that file, or on the whole disk of the process. Without a
//! disk fault, a process must not exit, find corruption, or report a failure.
//!
//! Errors about existing or missing files, such as `not-found`, need no fault. A store may also exit if it cannot read
//! the format of a file, or if the placement driver refuses its release. Other checkers cover formats and crash loops.
//! A process may also fail to shut down on request while it is paused, one of its tasks is suspended, or its disk
//! hangs.

use node::{fact::Fact, store::fact::lifecycle};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::{self, Class};

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, EventSource, Exit, NodeId, SimulatorEvent, Topic};

pub const ERRORS_MATCH_FAULTS: CheckSpec<Store> = CheckSpec {
    name: "errors-match-faults",
    family: "process",
    class: Class::Crash,
    property: "Every disk error, corruption and exit of a process has a fault on its disk as the cause.",
    source: "the table of faults that a node must survive",
    topics: &[Topic::Process, Topic::Disk, Topic::Engine, Topic::Store, Topic::Plan],
    make: || Box::new(ErrorsMatchFaults::default()),
};

#[derive(Default)]
struct ErrorsMatchFaults {
    /// Paths with a disk fault or an injected error, by process. An empty path stands for all
    /// files. A path stays here after its fault has ended, because the process may find the damage
    /// much later.
    faulty: SortedVectorMap<NodeId, Vec<String>>,
    /// The last incarnation of each process that met an unreadable format or whose release was
    /// refused.
    refusing: SortedVectorMap<NodeId, u32>,
    /// The processes with a pause, a held task or a hung disk, once for each such fault.
    blocked: Vec<NodeId>,
    judged: u64,
}

impl ErrorsMatchFaults {
    fn add_fault(&mut self, node: NodeId, path: &str) {
        let paths = self.faulty.entry(node).or_default();
        if !paths.iter().any(|known| known == path) {
            paths.push(path.to_owned());
        }
    }

    fn has_any_fault(&self, node: NodeId) -> bool {
        self.faulty.contains_key(&node)
    }

    /// Whether this checker accepts the exit of this incarnation.
    fn may_exit(&self, event: &Event) -> bool {
        self.has_any_fault(event.node) || self.refusing.get(&event.node) == Some(&event.incarnation)
    }

    fn has_fault(&self, node: NodeId, path: &str) -> bool {
        self.faulty.get(&node).is_some_and(|paths| paths.iter().any(|known| known.is_empty() || known == path))
    }
}

impl Check<Store> for ErrorsMatchFaults {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if !context.has_source(EventSource::Simulator) {
            return Ok(());
        }
        let node = event.node;
        let name = context.node_name(node);
        match &event.body {
            Body::Simulator(SimulatorEvent::DiskFault { path, .. }) => self.add_fault(node, path.as_str()),
            Body::Simulator(SimulatorEvent::DiskError { op, path, kind, injected }) => {
                self.judged += 1;
                if *injected {
                    self.add_fault(node, path.as_str());
                } else if !matches!(
                    kind.as_str(),
                    "not-found" | "already-exists" | "directory-not-empty" | "unexpected-eof"
                ) && !self.has_fault(node, path.as_str())
                {
                    let detail = format!("{op} of {path} on {name} failed with {kind}, but the file has no fault");
                    return Err(Violation::new("error-without-fault", detail).at(&format!("{op} {kind}")));
                }
            }
            Body::Simulator(SimulatorEvent::FaultInjected { kind }) => match kind.as_str().split_once(": ") {
                Some(("lasts", "hang-disk" | "hold-task" | "pause")) => self.blocked.push(node),
                Some(("ended", "hang-disk" | "hold-task" | "pause")) => {
                    self.blocked
                        .iter()
                        .position(|other| *other == node)
                        .into_iter()
                        .for_each(|at| _ = self.blocked.remove(at));
                }
                _ => {}
            },
            Body::Simulator(SimulatorEvent::ProcessExited { cause: Exit::Exited(cause) }) => {
                self.judged += 1;
                let cannot_stop = self.blocked.contains(&node) && cause.as_str().starts_with("asked to stop");
                if !self.may_exit(event) && !cannot_stop {
                    let detail = format!("{name} exited with `{cause}`, but its disk had no fault");
                    return Err(Violation::new("exit-without-fault", detail).at(&verdict::cause(cause.as_str())));
                }
            }
            Body::Node(Fact::Engine(node::engine::fact::Fact::Corruption { path, detail })) => {
                self.judged += 1;
                if !self.has_fault(node, path.as_str()) {
                    let text = format!("{name} found {path} corrupt ({detail}), but the file has no fault");
                    return Err(Violation::new("corruption-without-fault", text).at(&kind_of(path.as_str())));
                }
            }
            Body::Node(Fact::Store(lifecycle::Fact::FormatRefused { .. } | lifecycle::Fact::ReleaseRefused { .. })) => {
                self.refusing.insert(node, event.incarnation);
            }
            Body::Node(Fact::Engine(node::engine::fact::Fact::Stopped { cause }))
            | Body::Node(Fact::Store(lifecycle::Fact::Failed { cause, .. })) => {
                self.judged += 1;
                if !self.may_exit(event) {
                    let detail = format!("{name} failed with `{cause}`, but its disk had no fault");
                    return Err(Violation::new("failure-without-fault", detail).at(&verdict::cause(cause.as_str())));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

/// The directory and the kind of a file, without its number.
fn kind_of(path: &str) -> String {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    let kind = match name.rsplit_once('.') {
        Some((_, kind)) => kind,
        None => name.split('-').next().unwrap_or(name),
    };
    format!("{folder} {kind}")
}
