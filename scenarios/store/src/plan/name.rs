//! The value types that only the store's plans use, such as keys, message kinds and tasks.

use bytes::Bytes;

harness::checked_names! {
    /// A key of the store.
    Key, "key", |spot| {
        let key = spot.text("a key such as \"k0042\"")?;
        if key.is_empty() {
            return Err(spot.wrong_value("a key is not empty"));
        }
        key
    }, |draw| format!("k{:04}", draw.stream.below(128));
}

harness::closed_list! {
    /// A kind of message between two peers of a region.
    MessageKind, "kind of message",
        "any|append|append-response|heartbeat|heartbeat-response|pre-vote|pre-vote-response|vote|vote-response|\
         read-index|read-index-response|transfer-leader|timeout-now|snapshot|hibernate|stale-check|peer-removed|merge|\
         preload" {
        /// All of the following kinds.
        Any = "any",
        /// `MsgAppend`.
        Append = "append",
        /// `MsgAppendResponse`.
        AppendResponse = "append-response",
        /// `MsgHeartbeat`.
        Heartbeat = "heartbeat",
        /// `MsgHeartbeatResponse`.
        HeartbeatResponse = "heartbeat-response",
        /// `MsgRequestPreVote`.
        PreVote = "pre-vote",
        /// `MsgRequestPreVoteResponse`.
        PreVoteResponse = "pre-vote-response",
        /// `MsgRequestVote`.
        Vote = "vote",
        /// `MsgRequestVoteResponse`.
        VoteResponse = "vote-response",
        /// `MsgReadIndex`.
        ReadIndex = "read-index",
        /// `MsgReadIndexResp`.
        ReadIndexResponse = "read-index-response",
        /// `MsgTransferLeader`.
        TransferLeader = "transfer-leader",
        /// `MsgTimeoutNow`.
        TimeoutNow = "timeout-now",
        /// `MsgSnapshot`, with its files.
        Snapshot = "snapshot",
        /// A request to hibernate, or its answer.
        Hibernate = "hibernate",
        /// The question of a peer whether it was removed.
        StaleCheck = "stale-check",
        /// The notice that a peer was removed or destroyed.
        PeerRemoved = "peer-removed",
        /// A request to roll a merge back, or the notice of a missed merge.
        Merge = "merge",
        /// A request to load a region into the cache.
        Preload = "preload",
    }

    /// How a store makes sure that a read sees the newest value.
    ReadKind, "kind of read", "lease|read-index|replica" {
        /// The leader trusts its lease, if it has one.
        Lease = "lease",
        /// The leader asks a quorum.
        ReadIndex = "read-index",
        /// Any peer asks the leader for its commit index.
        Replica = "replica",
    }

    /// A task of a store.
    Task, "task",
        "raft-loop|log-writer|apply|reader|raft-client|fetch-entries|log-purge|region-worker|build-snapshot|\
         send-snapshot|apply-snapshot|snapshot-collect|measure|ask-split|report-split|merge-entries|target-check|\
         stale-check|hash|region-heartbeat|store-heartbeat|engine-write|engine-flush|engine-compact|engine-remove|\
         cache-load|cache-round|cache-scan|cache-delete" {
        /// Drives all peers.
        RaftLoop = "raft-loop",
        /// Writes and syncs the raft log.
        LogWriter = "log-writer",
        /// Applies committed entries.
        Apply = "apply",
        /// Serves admitted reads.
        Reader = "reader",
        /// Sends raft messages to one store.
        RaftClient = "raft-client",
        /// Reads entries that are not in memory.
        FetchEntries = "fetch-entries",
        /// Deletes segments of the raft log.
        LogPurge = "log-purge",
        /// Orders the work on snapshots and on ranges.
        RegionWorker = "region-worker",
        /// Builds one snapshot.
        BuildSnapshot = "build-snapshot",
        /// Sends one snapshot.
        SendSnapshot = "send-snapshot",
        /// Applies one snapshot.
        ApplySnapshot = "apply-snapshot",
        /// Deletes idle snapshots.
        SnapshotCollect = "snapshot-collect",
        /// Measures the size of one region.
        Measure = "measure",
        /// Asks the placement driver for the ids of one split.
        AskSplit = "ask-split",
        /// Reports one split to the placement driver.
        ReportSplit = "report-split",
        /// Reads the entries for one merge.
        MergeEntries = "merge-entries",
        /// Asks the placement driver for the target of one merge.
        TargetCheck = "target-check",
        /// Asks the placement driver whether one peer was removed.
        StaleCheck = "stale-check",
        /// Hashes one region.
        Hash = "hash",
        /// Reports regions to the placement driver.
        RegionHeartbeat = "region-heartbeat",
        /// Reports the store to the placement driver.
        StoreHeartbeat = "store-heartbeat",
        /// Writes the engine's batches.
        EngineWrite = "engine-write",
        /// Flushes memtables.
        EngineFlush = "engine-flush",
        /// Compacts tables.
        EngineCompact = "engine-compact",
        /// Deletes obsolete files.
        EngineRemove = "engine-remove",
        /// Loads one region into the cache.
        CacheLoad = "cache-load",
        /// Drops old versions from the cache, and loads hot regions.
        CacheRound = "cache-round",
        /// Compares one cached scan with the engine.
        CacheScan = "cache-scan",
        /// Deletes one evicted region.
        CacheDelete = "cache-delete",
    }
}

impl Key {
    /// The key with this number in a workload: `k0042`.
    pub fn numbered(number: u64) -> Self {
        Self::new(format!("k{number:04}"))
    }

    pub fn bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self.as_str().as_bytes())
    }
}

harness::name_lists! {
    /// Keys in a list: `["k0042", "k0099"]`.
    Keys of Key, "list of keys";
}
