//! Tracks the prefix of each log file in which a store must be able to detect corruption.
//!
//! A corrupt last record looks like a torn write, which a store truncates. Only a later record proves that it was
//! synced.

use harness::event::Text;
use sorted_vector_map::SortedVectorMap;

use super::ClusterState;
use crate::event::{NodeId, SimulatorEvent};

/// The lengths of each log at its last three syncs, oldest first.
#[derive(Debug, Default)]
pub(super) struct LogSyncs(SortedVectorMap<NodeId, Vec<(Text, [u64; 3])>>);

fn is_log(path: &str) -> bool {
    path.ends_with(".log") || path.contains("MANIFEST")
}

impl LogSyncs {
    #[inline]
    pub(super) fn on(&mut self, node: NodeId, event: &SimulatorEvent) {
        match event {
            SimulatorEvent::FileSynced { path, durable } if is_log(path) => {
                let logs = self.0.entry(node).or_default();
                match logs.iter_mut().rev().find(|(known, _)| known == path) {
                    Some((_, lengths)) if *durable > lengths[2] => *lengths = [lengths[1], lengths[2], *durable],
                    Some(_) => {}
                    None => logs.push((path.clone(), [0, 0, *durable])),
                }
            }
            SimulatorEvent::FileCreated { path }
            | SimulatorEvent::FileTruncated { path, .. }
            | SimulatorEvent::FileRemoved { path } => {
                self.0.entry(node).or_default().retain(|(known, _)| known != path)
            }
            _ => {}
        }
    }
}

impl ClusterState {
    /// The length of a log before its last two syncs. `None` for other files.
    pub(crate) fn protected_len(&self, node: NodeId, path: &str) -> Option<u64> {
        let mut logs = self.log_syncs.0.get(&node).into_iter().flatten();
        is_log(path).then(|| logs.find(|(known, _)| known.as_str() == path).map_or(0, |(_, lengths)| lengths[0]))
    }
}
