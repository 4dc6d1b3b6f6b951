//! The failpoint sites of snapshots.

failpoints::sites! {
    /// The failpoint sites of snapshots and of the region worker.
    pub mod table in "snapshot" {
        /// The region worker is about to build a snapshot. `return` fails the build.
        BEFORE_GENERATE: Async = "snapshot-before-generate";
        /// The region worker has looked for the files of an earlier snapshot, and has not opened
        /// them yet.
        AFTER_LISTING: Async = "snapshot-after-listing";
        /// The region worker is about to write a table of a snapshot. `return` fails the build.
        BEFORE_BUILD_TABLE: Async = "snapshot-before-build-table";
        /// The region worker is about to write the meta file of a snapshot. `return` fails the
        /// build.
        BEFORE_META: Async = "snapshot-before-meta";
        /// The store is about to send a snapshot. `return` fails the transfer.
        BEFORE_SEND: Async = "snapshot-before-send";
        /// The store is about to send a chunk of a snapshot. `return` fails the transfer.
        BEFORE_CHUNK: Async = "snapshot-before-chunk";
        /// The store is about to write the meta file of a received snapshot. `return` fails the
        /// transfer.
        BEFORE_RECEIVED: Async = "snapshot-before-received";
        /// A received snapshot is complete, and the raft loop does not have its message yet.
        BEFORE_DELIVER: Async = "snapshot-before-deliver";
        /// The region worker is about to apply a snapshot. `return` fails it.
        BEFORE_APPLY: Async = "snapshot-before-apply";
        /// The region worker has cleaned the range, and has not ingested the snapshot's files yet.
        BEFORE_INGEST: Async = "snapshot-before-ingest";
        /// The region worker has ingested the files, and has not set the peer's state to Normal
        /// yet.
        BEFORE_NORMAL: Async = "snapshot-before-normal";
        /// The region worker has set the peer's state to Normal, and has not synced it yet.
        BEFORE_NORMAL_SYNC: Async = "snapshot-before-normal-sync";
        /// The collector is about to check the unused snapshots. `return` skips this run.
        BEFORE_COLLECT: Async = "snapshot-before-collect";
        /// The region worker is about to clean a range that belongs to no peer.
        BEFORE_DESTROY: Async = "snapshot-before-destroy-range";

        /// A table of a snapshot is empty, and the engine would not delete a copy of it.
        EMPTY_TABLE_IS_NOT_COPIED: Mark = "empty-table-is-not-copied";
        /// The disk refuses to delete the files of an unfinished snapshot.
        UNFINISHED_SNAPSHOT_STAYS: Mark = "unfinished-snapshot-stays";
        /// A store is sent a snapshot whose files it has.
        SNAPSHOT_ARRIVES_AGAIN: Mark = "snapshot-arrives-again";
        /// A store is sent a snapshot whose files it has, and the disk refuses to read them.
        RECEIVED_SNAPSHOT_IS_UNREADABLE: Mark = "received-snapshot-is-unreadable";
        /// The engine fails while the region worker cleans a range.
        ENGINE_FAILS_TO_CLEAN: Mark = "engine-fails-to-clean";
    }
}

pub use table::*;
