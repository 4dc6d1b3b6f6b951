//! Trigger patterns that involve upgrades and rollbacks.

use node::{engine::fact as engine, fact::Fact, release::Release, store::fact::lifecycle};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::EventPattern;
use crate::{
    Store,
    event::{Body, Event, NodeId, SimulatorEvent},
};

/// The manifest tag of a removed file.
const TAG_REMOVED: u64 = 12;

pub(super) struct WrittenBeforeRollback;

impl EventPattern<Store> for WrittenBeforeRollback {
    fn on(&mut self, event: &Event) -> bool {
        let Body::Node(Fact::Engine(fact)) = &event.body else { return false };
        let release = match fact {
            engine::Fact::BlobWritten { release, .. } => release,
            engine::Fact::EditWritten { release, tag, .. } if *tag != TAG_REMOVED => release,
            _ => return false,
        };
        Release::parse(release.as_str()).is_ok_and(|row| !row.may_roll_back_to.is_empty())
    }
}

pub(super) struct StartWithBlobFile {
    wanted: fn(u64, &Release) -> bool,
    /// The header version of each blob file, and whether the manifest has an entry for the file.
    files: SortedVectorMap<(NodeId, String), (u64, bool)>,
}

impl StartWithBlobFile {
    pub(super) fn new(wanted: fn(u64, &Release) -> bool) -> StartWithBlobFile {
        StartWithBlobFile { wanted, files: SortedVectorMap::new() }
    }
}

impl EventPattern<Store> for StartWithBlobFile {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Engine(engine::Fact::BlobWritten { path, header, .. })) => {
                self.files.insert((event.node, path.as_str().to_owned()), (*header, false));
                false
            }
            Body::Node(Fact::Engine(engine::Fact::EditWritten { tag, .. })) if *tag != TAG_REMOVED => {
                self.files
                    .iter_mut()
                    .filter(|((node, _), _)| *node == event.node)
                    .for_each(|(_, (_, in_manifest))| *in_manifest = true);
                false
            }
            Body::Node(Fact::Engine(engine::Fact::Removing { path })) => {
                self.files.remove(&(event.node, path.as_str().to_owned()));
                false
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { release }) => {
                let mut in_manifest =
                    self.files.iter().filter(|((node, _), (_, in_manifest))| *node == event.node && *in_manifest);
                Release::parse(release.as_str())
                    .is_ok_and(|row| in_manifest.any(|(_, (header, _))| (self.wanted)(*header, row)))
            }
            _ => false,
        }
    }
}

/// Processes whose raft log a release has refused.
#[derive(Default)]
pub(super) struct StartAfterRefusedLog {
    refused: SortedVectorSet<NodeId>,
}

impl EventPattern<Store> for StartAfterRefusedLog {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Store(lifecycle::Fact::FormatRefused { format, version: 2, .. }))
                if format.as_str() == "raft-log" =>
            {
                self.refused.insert(event.node);
                false
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { release }) => {
                self.refused.contains(&event.node)
                    && Release::parse(release.as_str())
                        .is_ok_and(|row| row.raft_log == node::release::RaftLogLayout::NewImportingOld)
            }
            _ => false,
        }
    }
}
