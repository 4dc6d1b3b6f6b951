//! The failpoint sites of the storage engine.

use std::{io, sync::Arc};

use crate::error::Error;

failpoints::sites! {
    pub mod table in "engine" {
        /// Before a memtable is flushed. `return` fails the flush and stops the engine.
        BEFORE_FLUSH: Async = "engine-before-flush";
        /// Before an edit is appended to the manifest. `return` fails it and stops the engine.
        BEFORE_MANIFEST: Async = "engine-before-manifest";
        /// After an append to the write-ahead log, before its sync. `return` fails the write.
        AFTER_WAL_APPEND: Async = "engine-after-wal-append";
        /// Before a compaction reads its inputs. `return` skips the compaction.
        BEFORE_COMPACTION: Async = "engine-before-compaction";
        /// After a compaction wrote its outputs, before it updates the manifest.
        AFTER_COMPACTION_OUTPUT: Async = "engine-after-compaction-output";
        /// Before a blob file is synced. `return` fails the write and stops the engine.
        BEFORE_BLOB_SYNC: Async = "engine-before-blob-sync";
        /// Before the garbage collection of a blob file. `return` postpones it.
        BEFORE_BLOB_GC: Async = "engine-before-blob-gc";
        /// Before external tables are ingested. `return` fails the ingestion and stops the engine.
        BEFORE_INGEST: Async = "engine-before-ingest";
        /// Between the manifest edit of an ingestion and the renames of its files.
        BEFORE_INGEST_RENAME: Async = "engine-before-ingest-rename";
        /// Before an obsolete file is deleted. `return` leaves the deletion to the next start.
        BEFORE_REMOVE: Async = "engine-before-remove";

        /// A compaction cannot read a table that it has just written.
        COMPACTION_OUTPUT_IS_UNREADABLE: Mark = "compaction-output-is-unreadable";
        /// A compaction fails before it has finished a blob file.
        BLOB_FILE_IS_UNFINISHED: Mark = "blob-file-is-unfinished";
        /// A compaction keeps a tombstone, because a table beside it or above it has the same key.
        TOMBSTONE_HIDES_A_NEIGHBOUR: Mark = "tombstone-hides-a-neighbour";
        /// The engine replaces a manifest, and has created no other file since that manifest.
        MANIFESTS_FOLLOW_EACH_OTHER: Mark = "manifests-follow-each-other";
        /// A directory has the empty log segment of a first start that did not finish.
        FIRST_START_WAS_INTERRUPTED: Mark = "first-start-was-interrupted";
        /// The engine stops before it has deleted all obsolete files.
        STOP_LEAVES_OBSOLETE_FILES: Mark = "stop-leaves-obsolete-files";
    }
}

pub use table::*;

/// Returns an I/O error if the site's action was `return`.
pub(crate) fn fail_if_fired(
    returned: Option<failpoints::Arg>,
    operation: &'static str,
    path: &str,
) -> Result<(), Error> {
    match returned {
        None => Ok(()),
        Some(_) => Err(Error::Io {
            operation,
            path: path.to_owned(),
            source: Arc::new(io::Error::other("injected by a failpoint")),
        }),
    }
}
