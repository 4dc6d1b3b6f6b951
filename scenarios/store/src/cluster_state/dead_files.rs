//! Finds obsolete files that a store should have deleted. It relies on disk events, not on the store's own file count.

use std::collections::{BTreeSet, VecDeque};

use harness::event::Text;
use node::{engine::fact as engine, raftlog::fact as raftlog, region::RegionId};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use crate::{check::context::files::file_name, event::SimulatorEvent};

/// The files that one incarnation of a process has created.
#[derive(Debug, Default)]
pub(super) struct DeadFiles {
    /// The numbers of the raft log's segments.
    segments: BTreeSet<u64>,
    /// The entries of each raft log, oldest first: a segment, and the last index that was appended to it. Segment 0
    /// stands for those of earlier incarnations.
    entries: SortedVectorMap<RegionId, VecDeque<(u64, u64)>>,
    manifests: SortedVectorSet<String>,
    /// The blob files that the engine has begun to collect.
    collected: SortedVectorSet<String>,
}

impl DeadFiles {
    /// A segment that is older than all entries. Entries only move to newer segments.
    pub(super) fn segment(&self) -> Option<u64> {
        let needed = self.entries.values().filter_map(|entries| Some(entries.front()?.0));
        let needed = needed.chain(self.segments.last().copied()).min()?;
        self.segments.first().copied().filter(|oldest| *oldest < needed)
    }

    /// A manifest that a newer one has replaced, or a blob file that the engine has collected.
    pub(super) fn engine_file(&self) -> Option<&String> {
        self.manifests.iter().rev().nth(1).or(self.collected.first())
    }

    pub(super) fn raft_log(&mut self, fact: &raftlog::Fact) {
        match fact {
            raftlog::Fact::Appended { region, marks, .. } | raftlog::Fact::Recovered { region, marks, .. } => {
                let is_new = matches!(fact, raftlog::Fact::Appended { .. });
                let segment = self.segments.last().copied().filter(|_| is_new).unwrap_or(0);
                let entries = self.entries.entry(*region).or_default();
                entries.pop_back_if(|(last, _)| *last == segment);
                entries.extend(marks.0.last().map(|mark| (segment, mark.index)));
            }
            raftlog::Fact::Compacted { region, index, .. } => {
                self.entries.entry(*region).or_default().retain(|(_, last)| last >= index);
            }
            raftlog::Fact::Restarted { region, .. } | raftlog::Fact::Cleared { region, .. } => {
                self.entries.remove(region);
            }
            // The segments are in another directory now, with new numbers.
            raftlog::Fact::Moved { .. } => self.segments.clear(),
            _ => {}
        }
    }

    pub(super) fn engine(&mut self, fact: &engine::Fact) {
        if let engine::Fact::BlobCollecting { path, .. } = fact {
            self.collected.insert(path.as_str().to_owned());
        }
    }

    pub(super) fn simulator(&mut self, event: &SimulatorEvent) {
        match event {
            SimulatorEvent::FileCreated { path } if file_name(path.as_str()).starts_with("MANIFEST-") => {
                self.manifests.insert(path.as_str().to_owned());
            }
            SimulatorEvent::FileCreated { path } => self.segments.extend(segment_number(path)),
            SimulatorEvent::FileRemoved { path } => {
                if let Some(number) = segment_number(path) {
                    self.segments.remove(&number);
                }
                self.manifests.remove(path.as_str());
                self.collected.remove(path.as_str());
            }
            SimulatorEvent::ProcessExited { .. } => *self = Self::default(),
            _ => {}
        }
    }
}

fn segment_number(path: &Text) -> Option<u64> {
    file_name(path.as_str().strip_prefix("raft")?).strip_suffix(".log")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use node::fact::{Mark, Marks};

    use super::*;

    #[test]
    fn a_segment_is_dead_when_its_last_entry_is_compacted() {
        let mut files = DeadFiles::default();
        for (file, index) in [("raft/01.log", 6), ("raft/02.log", 7)] {
            files.simulator(&SimulatorEvent::FileCreated { path: file.into() });
            let marks = Marks([Mark { index, term: 6, digest: 0 }].into());
            files.raft_log(&raftlog::Fact::Appended { region: 1, peer: 11, marks, file: file.into(), end: 50 });
        }
        for (index, dead) in [(6, None), (7, Some(1)), (8, Some(1))] {
            files.raft_log(&raftlog::Fact::Compacted { region: 1, peer: 11, index });
            assert_eq!(files.segment(), dead, "the log begins at {index}");
        }
        files.simulator(&SimulatorEvent::FileRemoved { path: "raft/01.log".into() });
        assert_eq!(files.segment(), None, "the log still writes to its last segment");
    }

    #[test]
    fn old_manifests_and_collected_blob_files_are_dead() {
        let mut files = DeadFiles::default();
        for path in ["engine/MANIFEST-000002", "engine/MANIFEST-000009"] {
            files.simulator(&SimulatorEvent::FileCreated { path: path.into() });
        }
        files.engine(&engine::Fact::BlobCollecting { path: "engine/000004.blob".into(), alive: 1, bytes: 9 });
        for path in ["engine/MANIFEST-000002", "engine/000004.blob"] {
            assert_eq!(files.engine_file().map(String::as_str), Some(path));
            files.simulator(&SimulatorEvent::FileRemoved { path: path.into() });
        }
        assert_eq!(files.engine_file(), None);
    }
}
