//! The facts (events) that the raft log emits. `file` and `end` locate a record, so that checkers can tell from the
//! disk's events whether it was synced.

use std::sync::Arc;

use events::{Feed, Field, FieldKind, Text, Value};
use serde::{Deserialize, Serialize};

use crate::{PeerId, RegionId};

events::facts! { component "raft-log";
    /// The log opened and replayed its records. It cut `torn` bytes off a torn tail.
    Opened "raft-log-opened" { regions: u64, records: u64, torn: u64 }
    /// The log wrote entries up to offset `end` of `file`, without a sync. They replace all entries
    /// from the first index on.
    Appended "log-appended" { region: RegionId, peer: PeerId, marks: Marks, file: Text, end: u64 }
    /// The log wrote a hard state up to offset `end` of `file`, without a sync.
    HardStateWritten "hard-state-written" { region: RegionId, peer: PeerId, term: u64, vote: PeerId, commit: u64, file: Text, end: u64 }
    /// The log synced `file` up to offset `end`.
    Synced "log-synced" { file: Text, end: u64 }
    /// The log dropped the entries before `index`. A snapshot or the applied state covers them.
    Compacted "log-compacted" { region: RegionId, peer: PeerId, index: u64 }
    /// The log of a region was replaced by an empty one that continues after `index`, as after a
    /// snapshot. The record ends at offset `end` of `file`.
    Restarted "log-restarted" { region: RegionId, peer: PeerId, index: u64, term: u64, file: Text, end: u64 }
    /// The log dropped all records of a region.
    Cleared "log-cleared" { region: RegionId, peer: PeerId }
    /// The log recovered a region at start.
    Recovered "log-recovered" { region: RegionId, peer: PeerId, first: u64, marks: Marks, term: u64, vote: PeerId, commit: u64 }
    /// The log is about to move to another directory.
    Moving "raft-log-moving" { from: Text, to: Text, release: Text }
    /// The log moved to another directory, and the old directory is deleted.
    Moved "raft-log-moved" { from: Text, to: Text, release: Text, regions: u64 }
    /// The log no longer needs the segment `path`. The copies of its live records, and the records that made the others
    /// obsolete, end at offset `end` of `file` or before.
    Rewritten "log-segment-rewritten" { path: Text, file: Text, end: u64 }
    /// The log is about to delete a segment without live records.
    Removing "log-segment-removing" { path: Text }
}

/// Identifies a log entry without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
    /// A hash of the kind and the data.
    pub digest: u64,
}

/// Consecutive log entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks(pub Arc<[Mark]>);

impl Field for Marks {
    const KIND: FieldKind = FieldKind::Number;
    fn value(&self) -> Value<'_> {
        Value::Number(self.0.last().map_or(0, |mark| mark.index))
    }
    fn feed(&self, to: &mut impl Feed) {
        to.number(self.0.len() as u64);
        for mark in self.0.iter() {
            to.number(mark.index);
            to.number(mark.term);
            to.number(mark.digest);
        }
    }
}
