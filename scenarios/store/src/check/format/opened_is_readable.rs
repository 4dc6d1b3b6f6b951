//! Checks that a release reads every format that the release table lists for it.
//!
//! A release must refuse any other format, so such a refusal is not a violation. But if a store reports a blob file as
//! corrupt, or finds an unknown value in it, although no fault ever affected the file, then the release misread it.

use node::{
    engine::fact as engine,
    fact::Fact,
    release::{RaftLogLayout, Release},
    store::fact::lifecycle,
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, EventSource, NodeId, SimulatorEvent, Topic};

pub const OPENED_IS_READABLE: CheckSpec<Store> = CheckSpec {
    name: "opened-is-readable",
    family: "format",
    class: Class::Safety,
    property: "A release reads every disk format that the release table lists for it.",
    source: "tikv#18263 (titan#329), titan#221",
    topics: &[Topic::Engine, Topic::Store, Topic::Disk],
    make: || Box::new(OpenedIsReadable::default()),
};

#[derive(Default)]
struct OpenedIsReadable {
    /// Paths with a disk fault or an injected error. An empty path stands for all files.
    faulty: SortedVectorMap<NodeId, Vec<String>>,
    judged: u64,
}

impl OpenedIsReadable {
    fn has_fault(&self, node: NodeId, path: &str) -> bool {
        self.faulty.get(&node).is_some_and(|paths| paths.iter().any(|known| known.is_empty() || known == path))
    }
}

impl Check<Store> for OpenedIsReadable {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Simulator(
                SimulatorEvent::DiskFault { path, .. } | SimulatorEvent::DiskError { path, injected: true, .. },
            ) => {
                let paths = self.faulty.entry(node).or_default();
                if !paths.iter().any(|known| known == path.as_str()) {
                    paths.push(path.as_str().to_owned());
                }
                Ok(())
            }
            Body::Node(Fact::Engine(engine::Fact::BlobOpened { .. })) => {
                self.judged += 1;
                Ok(())
            }
            Body::Node(Fact::Engine(
                engine::Fact::Corruption { path, detail } | engine::Fact::FormatUnknown { path, what: detail },
            )) if path.as_str().ends_with(".blob") && context.has_source(EventSource::Simulator) => {
                self.judged += 1;
                if self.has_fault(node, path.as_str()) {
                    return Ok(());
                }
                let text = format!(
                    "{} cannot read {path} ({detail}), but the file never had a fault",
                    context.node_name(node)
                );
                // The detail of an unknown format depends on the bytes in the file.
                let is_unknown = matches!(&event.body, Body::Node(Fact::Engine(engine::Fact::FormatUnknown { .. })));
                Err(Violation::new("shipped-format-misread", text).at(if is_unknown {
                    "unknown"
                } else {
                    detail.as_str()
                }))
            }
            Body::Node(Fact::Store(lifecycle::Fact::FormatRefused { path, format, version, release })) => {
                self.judged += 1;
                let reads = Release::parse(release.as_str()).is_ok_and(|row| reads(row, format.as_str(), *version));
                if !reads {
                    return Ok(());
                }
                let text = format!(
                    "{} refuses {path} with {format} version {version}, but its release {release} reads this version",
                    context.node_name(node)
                );
                Err(Violation::new("shipped-format-refused", text).at(format.as_str()))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

fn reads(release: &Release, format: &str, version: u64) -> bool {
    let among = |all: &[u8]| all.iter().any(|known| u64::from(*known) == version);
    match format {
        "blob-header" => among(release.blob_headers_read),
        "manifest-tag" => among(release.manifest_tags_read),
        "raft-log" => match release.raft_log {
            RaftLogLayout::Old => version == 1,
            RaftLogLayout::New => version == 2,
            RaftLogLayout::NewImportingOld => true,
        },
        _ => false,
    }
}
