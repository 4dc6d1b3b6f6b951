//! Checks that a process syncs a file and its directory entry before it relies on the file.
//!
//! A missing sync does harm only if the power fails within a few milliseconds and the disk loses that particular
//! change. Checking the order of the calls catches the mistake in every run.

use harness::verdict::Class;
use node::{engine::fact as engine, fact::Fact, store::fact::snapshot};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    check::context::files::{directory, file_name},
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
};

pub const FILES_DURABLE_BEFORE_USE: CheckSpec<Store> = CheckSpec {
    name: "files-durable-before-use",
    family: "process",
    class: Class::Safety,
    property: "A process syncs a file and its name before it relies on the file.",
    source: "Pillai et al., OSDI 2014",
    topics: &[Topic::Disk, Topic::DiskSynced, Topic::Engine, Topic::Snapshot],
    make: || Box::new(FilesDurableBeforeUse::default()),
};

#[derive(Default)]
struct FilesDurableBeforeUse {
    nodes: SortedVectorMap<NodeId, Unsynced>,
    judged: u64,
}

/// The new files of a process that a power loss could take.
#[derive(Default)]
struct Unsynced {
    /// Files that were never synced.
    contents: SortedVectorSet<String>,
    /// Files whose directory was not synced since they got their names.
    names: SortedVectorSet<String>,
}

impl Check<Store> for FilesDurableBeforeUse {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        // An event file may leave out syncs, and those of earlier releases keep their verdicts.
        if context.knobs().is_none() {
            return Ok(());
        }
        let node = event.node;
        let mut require = |action: &str, needs: &dyn Fn(&str) -> bool| self.require(node, action, needs, context);
        match &event.body {
            Body::Node(Fact::Engine(engine::Fact::Opened { .. })) => {
                require("opens its engine", &|name| name == "CURRENT")?;
            }
            Body::Node(Fact::Engine(engine::Fact::Flushed { table, .. })) => {
                let number = |name: &str| name.strip_suffix(".table")?.parse().ok();
                require("ends a flush", &|name| number(name) == Some(*table))?;
            }
            Body::Node(Fact::Snapshot(snapshot::Fact::Received { region, term, index })) => {
                let meta = format!("rev_{region}_{term}_{index}.meta");
                require("accepts a snapshot", &|name| name == meta)?;
            }
            Body::Simulator(SimulatorEvent::FileRemoved { path }) if is_manifest(file_name(path.as_str())) => {
                require("removes an old manifest", &|name| name == "CURRENT")?;
            }
            Body::Simulator(SimulatorEvent::FileRenamed { from, to }) => {
                let to = file_name(to.as_str());
                if to == "CURRENT" {
                    require("changes to a new manifest", &is_manifest)?;
                } else if let Some(snapshot) = to.strip_suffix(".meta") {
                    let is_table = |rest: &str| rest.starts_with('_') && rest.ends_with(".sst");
                    require("completes a snapshot", &|name| name.strip_prefix(snapshot).is_some_and(is_table))?;
                }
                self.require_content(node, "renames a file", from.as_str(), context)?;
            }
            Body::Node(Fact::Engine(engine::Fact::BlobWritten { path, .. })) => {
                self.require_content(node, "finishes a blob file", path.as_str(), context)?;
            }
            _ => {}
        }
        if let Body::Simulator(change) = &event.body {
            self.nodes.entry(node).or_default().on(change);
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl FilesDurableBeforeUse {
    /// An action relies on the contents and the names of some files. `needs` gets names without directories.
    fn require(&mut self, node: NodeId, action: &str, needs: &dyn Fn(&str) -> bool, context: &CheckContext) -> Judged {
        self.judged += 1;
        let Some(Unsynced { contents, names }) = self.nodes.get(&node) else { return Ok(()) };
        let Some(path) = contents.union(names).find(|path| needs(file_name(path))).cloned() else { return Ok(()) };
        self.require_content(node, action, &path, context)?;
        let detail = format!("{} {action}, but has not synced the directory of {path}", context.node_name(node));
        Err(Violation::new("name-not-synced", detail).at(action))
    }

    fn require_content(&mut self, node: NodeId, action: &str, path: &str, context: &CheckContext) -> Judged {
        self.judged += 1;
        if self.nodes.get(&node).is_none_or(|unsynced| !unsynced.contents.contains(path)) {
            return Ok(());
        }
        let detail = format!("{} {action}, but has not synced {path}", context.node_name(node));
        Err(Violation::new("content-not-synced", detail).at(action))
    }
}

impl Unsynced {
    fn on(&mut self, change: &SimulatorEvent) {
        match change {
            SimulatorEvent::FileCreated { path } => {
                if is_manifest(file_name(path.as_str())) {
                    // The engine has given up an earlier manifest that it could not write.
                    self.contents.retain(|other| !is_manifest(file_name(other)));
                }
                self.contents.insert(path.as_str().to_owned());
                self.names.insert(path.as_str().to_owned());
            }
            SimulatorEvent::FileSynced { path, .. } => drop(self.contents.remove(path.as_str())),
            SimulatorEvent::DirSynced { path } => self.names.retain(|name| directory(name) != path.as_str()),
            SimulatorEvent::FileRenamed { from, to } => {
                self.names.remove(from.as_str());
                self.contents.remove(to.as_str());
                self.names.insert(to.as_str().to_owned());
            }
            SimulatorEvent::FileRemoved { path } => {
                self.contents.remove(path.as_str());
                self.names.remove(path.as_str());
            }
            SimulatorEvent::DiskCrashed { .. } | SimulatorEvent::DiskWiped {} => *self = Self::default(),
            _ => {}
        }
    }
}

fn is_manifest(name: &str) -> bool {
    name.starts_with("MANIFEST-")
}
