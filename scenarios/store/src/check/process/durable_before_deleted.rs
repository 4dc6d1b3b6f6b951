//! Checks that a process deletes a file only after the data that replaces it is durable.
//!
//! The raft log and the engine report where that data ends, and the simulator knows whether these bytes are durable. So
//! a missing sync is caught in every run, not only if the power fails right after the deletion.
//!
//! The deletion of a region's data after its tombstone is not checked, because both go to the same write-ahead log, so
//! a power loss cannot reorder them.

use std::collections::BTreeSet;

use harness::verdict::Class;
use node::{
    engine::fact as engine,
    fact::{Fact, Text},
    raftlog::fact as raftlog,
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    check::context::files::directory,
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
};

pub const DURABLE_BEFORE_DELETED: CheckSpec<Store> = CheckSpec {
    name: "durable-before-deleted",
    family: "process",
    class: Class::Safety,
    property: "The raft log and the engine delete a file only after the data that replaces it is durable.",
    source: "Pillai et al., OSDI 2014",
    topics: &[Topic::RaftLog, Topic::Engine, Topic::Disk, Topic::DiskSynced, Topic::Process],
    make: || Box::new(DurableBeforeDeleted::default()),
};

/// The file that says which directory is valid while the raft log moves.
const MARKER: &str = "MOVING-RAFT-LOG";

#[derive(Default)]
struct DurableBeforeDeleted {
    processes: SortedVectorMap<NodeId, Process>,
    judged: u64,
}

/// One incarnation of a process.
#[derive(Default)]
struct Process {
    log: Log,
    /// The files that it has deleted since its engine opened, except segments of the raft log.
    deleted: BTreeSet<String>,
}

#[derive(Default)]
enum Log {
    /// Recovery may delete a segment that has no header, and the remains of an interrupted move.
    #[default]
    Closed,
    Open(OpenLog),
    Moving(Move),
}

#[derive(Default)]
struct OpenLog {
    /// The last segment that was rewritten, and the file and the offset at which its rewrite ends.
    rewritten: Option<(Text, Text, u64)>,
    /// The last deleted segment and the number of that event, until the directory is synced.
    unsynced_deletion: Option<(String, u64)>,
}

struct Move {
    from: Text,
    to: Text,
    /// The segment in the new directory. Until it exists, the move only recovers the source.
    copy: Option<String>,
    /// Whether the marker was replaced after the copy began.
    is_marked: bool,
}

impl Check<Store> for DurableBeforeDeleted {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if context.knobs_unless_historic().is_none() {
            return Ok(());
        }
        let process = self.processes.entry(event.node).or_default();
        match &event.body {
            Body::Node(Fact::RaftLog(fact)) => process.log.on_fact(fact),
            Body::Node(Fact::Engine(engine::Fact::Opened { .. })) => process.deleted.clear(),
            Body::Node(Fact::Engine(engine::Fact::FileDropped { path, manifest, end })) => {
                self.judged += 1;
                let name = context.node_name(event.node);
                if process.deleted.contains(path.as_str()) {
                    let detail = format!("{name} deleted {path} before the edit that drops it was durable");
                    return Err(Violation::new("deleted-before-edit", detail));
                }
                if context.files().covers(event.node, manifest.as_str(), *end) == Some(false) {
                    let detail = format!("{name} gives up {path}, but has not synced the edit in {manifest}");
                    return Err(Violation::new("edit-not-durable", detail));
                }
            }
            Body::Simulator(SimulatorEvent::FileRemoved { path }) if is_segment(path.as_str()) => {
                self.judged += 1;
                return match &mut process.log {
                    Log::Closed => Ok(()),
                    Log::Open(log) => log.deletes(path.as_str(), event, context),
                    Log::Moving(moving) => moving.deletes(path.as_str(), event.node, context),
                };
            }
            Body::Simulator(SimulatorEvent::FileRemoved { path }) => {
                process.deleted.insert(path.as_str().to_owned());
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => *process = Process::default(),
            Body::Simulator(change) => process.log.on_disk(change),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl Log {
    fn on_fact(&mut self, fact: &raftlog::Fact) {
        match fact {
            raftlog::Fact::Opened { .. } => *self = Log::Open(OpenLog::default()),
            raftlog::Fact::Moving { from, to, .. } => {
                *self = Log::Moving(Move { from: from.clone(), to: to.clone(), copy: None, is_marked: false });
            }
            raftlog::Fact::Moved { .. } => *self = Log::Closed,
            raftlog::Fact::Rewritten { path, file, end } => {
                if let Log::Open(log) = self {
                    log.rewritten = Some((path.clone(), file.clone(), *end));
                }
            }
            _ => {}
        }
    }

    fn on_disk(&mut self, change: &SimulatorEvent) {
        match (self, change) {
            (Log::Open(log), SimulatorEvent::DirSynced { path }) => {
                log.unsynced_deletion.take_if(|(segment, _)| directory(segment.as_str()) == path.as_str());
            }
            (Log::Moving(moving), SimulatorEvent::FileCreated { path })
                if directory(path.as_str()) == moving.to.as_str() =>
            {
                moving.copy = Some(path.as_str().to_owned());
            }
            (Log::Moving(moving), SimulatorEvent::FileRenamed { to, .. }) if to.as_str() == MARKER => {
                moving.is_marked = moving.copy.is_some();
            }
            _ => {}
        }
    }
}

impl OpenLog {
    fn deletes(&mut self, path: &str, event: &Event, context: &CheckContext) -> Judged {
        let name = context.node_name(event.node);
        if let Some((earlier, seq)) = self.unsynced_deletion.replace((path.to_owned(), event.seq)) {
            let detail = format!("{name} deletes {path}, but the deletion of {earlier} is not durable");
            return Err(Violation::new("deletion-not-durable", detail).against(seq, "no sync followed this deletion"));
        }
        let Some((_, file, end)) = self.rewritten.take().filter(|(segment, ..)| segment.as_str() == path) else {
            let detail = format!("{name} deletes {path}, but has not rewritten it");
            return Err(Violation::new("segment-not-rewritten", detail));
        };
        if context.files().covers(event.node, file.as_str(), end) == Some(false) {
            let detail = format!("{name} deletes {path}, but has not synced the records in {file} that replace it");
            return Err(Violation::new("rewrite-not-durable", detail));
        }
        Ok(())
    }
}

impl Move {
    fn deletes(&self, path: &str, node: NodeId, context: &CheckContext) -> Judged {
        let Some(copy) = self.copy.as_ref().filter(|_| directory(path) == self.from.as_str()) else {
            return Ok(());
        };
        // The move syncs each of these files once, when it is complete.
        let is_durable = |file: &str| context.files().covers(node, file, 1) != Some(false);
        if self.is_marked && is_durable(MARKER) && is_durable(copy.as_str()) {
            return Ok(());
        }
        let detail = format!("{} deletes {path} before {copy} and its marker are durable", context.node_name(node));
        Err(Violation::new("copy-not-durable", detail))
    }
}

/// Whether a path names a segment of the raft log, in either layout.
fn is_segment(path: &str) -> bool {
    path.starts_with("raft") && path.ends_with(".log")
}
