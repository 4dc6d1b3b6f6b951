//! The facts (events) that the storage engine emits.

use events::Text;

use crate::{batch::Family, version::Version};

events::facts! { component "engine";
    /// The engine opened with this many tables and replayed this many write-ahead log records.
    Opened "engine-opened" { tables: u64, replayed: u64 }
    /// A flush wrote a memtable's entries of one family to a table.
    Flushed "engine-flushed" { family: Text, table: u64, entries: u64 }
    /// A compaction merged tables of a level into a deeper level.
    Compacted "engine-compacted" { family: Text, level: u64, inputs: u64, outputs: u64, dropped: u64 }
    /// The engine ingested external tables.
    Ingested "engine-ingested" { family: Text, tables: u64 }
    /// The engine now refers to this many tables and blob files.
    VersionInstalled "engine-version-installed" { tables: u64, blobs: u64 }
    /// The new version leaves this work to compactions: the most tables that a family has in level 0, and the greatest
    /// dead share of a blob file.
    DebtMeasured "engine-debt" { level_zero: u64, dead_per_million: u64 }
    /// The block cache has blocks of this size, and room for `capacity` bytes.
    BlocksCached "engine-blocks-cached" { bytes: u64, capacity: u64 }
    /// An edit has dropped a table or a blob file, or the oldest segment of the write-ahead log. The edit ends at
    /// offset `end` of `manifest`, and has to be durable by now.
    FileDropped "engine-file-dropped" { path: Text, manifest: Text, end: u64 }
    /// The engine is about to delete a file that it no longer needs.
    Removing "engine-removing" { path: Text }
    /// The engine finished a blob file with this header version.
    BlobWritten "blob-file-written" { path: Text, header: u64, release: Text, entries: u64, bytes: u64 }
    /// The engine opened a blob file with this header version.
    BlobOpened "blob-file-opened" { path: Text, header: u64 }
    /// The engine wrote records of blob files to the manifest. Tag 12 removes a file, the other
    /// tags add one.
    EditWritten "manifest-edit-written" { path: Text, tag: u64, release: Text, files: u64 }
    /// A blob file is mostly dead, and the engine is about to move its live bytes to new files.
    BlobCollecting "blob-gc" { path: Text, alive: u64, bytes: u64 }
    /// The content of a file differs from what the engine wrote.
    Corruption "engine-corruption" { path: Text, detail: Text }
    /// A file holds an element that this release does not know.
    FormatUnknown "engine-format-unknown" { path: Text, what: Text }
    /// The engine stopped taking writes after a failed disk operation or after corruption.
    Stopped "engine-stopped" { cause: Text }
}

/// Measures the work that a version leaves to compactions. It shares no code with their decisions, so that a checker
/// can compare the two.
pub(crate) fn debt(version: &Version) -> Fact {
    let level_zero = Family::ALL.map(|family| version.levels(family)[0].len() as u64).into_iter().max().unwrap_or(0);
    let dead = version.blobs.values().map(|file| {
        let (all, live) = (file.record_bytes(), version.live_blob_bytes().get(&file.meta.number).copied().unwrap_or(0));
        all.saturating_sub(live) * 1_000_000 / all.max(1)
    });
    Fact::DebtMeasured { level_zero, dead_per_million: dead.max().unwrap_or(0) }
}
