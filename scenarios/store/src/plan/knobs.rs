//! The knobs of the store and of its simulated machines.

use harness::plan::{Between, Knobs, Nanos, Ratio, Size};

const fn from_to(least: Nanos, most: Nanos) -> Between {
    Between::new(least, most)
}

/// The nominal election timeout.
pub(crate) fn election_timeout(knobs: &Knobs) -> Nanos {
    Nanos(knobs.get(RAFT_TICK).0 * knobs.get(RAFT_ELECTION_TICKS))
}

harness::knobs! {
    /// How long a message travels on a healthy link.
    NET_DELAY "net.delay": Between = from_to(Nanos::micros(200), Nanos::millis(2)),
        from_to(Nanos::ZERO, Nanos::ZERO) => from_to(Nanos::secs(10), Nanos::secs(10));
    /// The share of raft messages that every link drops.
    NET_LOSS "net.loss": Ratio = Ratio::ZERO, Ratio::ZERO => Ratio::ONE;
    /// The share of raft messages that every link delivers twice.
    NET_DUPLICATE "net.duplicate": Ratio = Ratio::ZERO, Ratio::ZERO => Ratio::ONE;
    /// The share of raft messages that later messages may overtake.
    NET_REORDER "net.reorder": Ratio = Ratio::ZERO, Ratio::ZERO => Ratio::ONE;
    /// How many bytes a link carries per second in each direction.
    NET_CAPACITY "net.capacity": Size = Size::mib(100), Size::kib(1) => Size::mib(10_240);

    /// How long a read takes.
    DISK_READ "disk.read": Between = from_to(Nanos::micros(20), Nanos::micros(200)),
        from_to(Nanos::ZERO, Nanos::ZERO) => from_to(Nanos::secs(10), Nanos::secs(10));
    /// How long a write takes. The default is no time, because writes end in the page cache.
    DISK_WRITE "disk.write": Between = from_to(Nanos::ZERO, Nanos::ZERO),
        from_to(Nanos::ZERO, Nanos::ZERO) => from_to(Nanos::secs(10), Nanos::secs(10));
    /// How long it takes to open, create, rename, remove or list files.
    DISK_NAMES "disk.names": Between = from_to(Nanos::micros(5), Nanos::micros(50)),
        from_to(Nanos::ZERO, Nanos::ZERO) => from_to(Nanos::secs(10), Nanos::secs(10));
    /// How long a sync takes.
    DISK_SYNC "disk.sync": Between = from_to(Nanos::micros(200), Nanos::millis(2)),
        from_to(Nanos::ZERO, Nanos::ZERO) => from_to(Nanos::secs(10), Nanos::secs(10));
    /// The size of a disk. Writes fail with ENOSPC when the disk is full.
    DISK_CAPACITY "disk.capacity": Size = Size::mib(1_024), Size::mib(1) => Size::mib(1_048_576);

    /// The engine flushes a memtable that reaches this size.
    ENGINE_MEMTABLE "engine.memtable": Size = Size::kib(1_536), Size::kib(1) => Size::mib(64);
    /// The size of a block in a table, before compression.
    ENGINE_BLOCK "engine.block": Size = Size::kib(4), Size(256) => Size::mib(1);
    /// The size at which the engine begins a new table.
    ENGINE_TABLE "engine.table": Size = Size::kib(64), Size::kib(1) => Size::mib(64);
    /// The engine starts a compaction when level 0 has this many tables.
    ENGINE_LEVEL0_TABLES "engine.level0-tables": u64 = 4, 1 => 64;
    /// Each level is this many times larger than the level above it.
    ENGINE_LEVEL_RATIO "engine.level-ratio": u64 = 4, 2 => 16;
    /// The size of level 1.
    ENGINE_LEVEL1 "engine.level1": Size = Size::kib(256), Size::kib(4) => Size::mib(256);
    /// The engine stores values of at least this size in blob files.
    ENGINE_BLOB_THRESHOLD "engine.blob-threshold": Size = Size::kib(32), Size(256) => Size::mib(64);
    /// The size at which the engine begins a new blob file.
    ENGINE_BLOB_FILE "engine.blob-file": Size = Size::mib(1), Size::kib(1) => Size::mib(256);
    /// The engine collects a blob file when this share of it is garbage.
    ENGINE_BLOB_GC_RATIO "engine.blob-gc-ratio": Ratio = Ratio::percent(50), Ratio::percent(1) => Ratio::ONE;

    /// The engine replaces a manifest of this size by a new one.
    ENGINE_MANIFEST "engine.manifest": Size = Size::mib(1), Size(256) => Size::mib(64);
    /// The size of the cache for blocks of tables.
    ENGINE_BLOCK_CACHE "engine.block-cache": Size = Size::mib(4), Size::kib(1) => Size::mib(1_024);

    /// The time between two raft ticks.
    RAFT_TICK "raft.tick": Nanos = Nanos::millis(50), Nanos::millis(1) => Nanos::secs(5);
    /// The number of ticks between two heartbeats of a leader.
    RAFT_HEARTBEAT_TICKS "raft.heartbeat-ticks": u64 = 2, 1 => 100;
    /// A follower without a leader campaigns after this many ticks, or up to twice as many.
    RAFT_ELECTION_TICKS "raft.election-ticks": u64 = 10, 2 => 1_000;
    /// How long a leader's lease lasts. It must be shorter than the election timeout.
    RAFT_LEASE "raft.lease": Nanos = Nanos::millis(400), Nanos::millis(1) => Nanos::secs(60);
    /// The most bytes of entries in one append message.
    RAFT_MESSAGE "raft.message": Size = Size::kib(64), Size(256) => Size::mib(16);
    /// The most append messages that are on their way to one follower.
    RAFT_INFLIGHT "raft.inflight": u64 = 64, 1 => 4_096;
    /// The time between two checks of whether raft logs need compaction.
    RAFT_LOG_GC_TICK "raft.log-gc-tick": Nanos = Nanos::secs(1), Nanos::millis(10) => Nanos::secs(3_600);
    /// A leader compacts a log with this many applied entries, even if a follower lacks some.
    RAFT_LOG_GC_ENTRIES "raft.log-gc-entries": u64 = 128, 1 => 1_000_000;
    /// The size at which the raft log begins a new segment.
    RAFT_LOG_SEGMENT "raft.log-segment": Size = Size::kib(256), Size::kib(1) => Size::mib(256);
    /// The size of the cache for raft log entries in each store.
    RAFT_LOG_CACHE "raft.log-cache": Size = Size::mib(4), Size::kib(1) => Size::mib(256);
    /// The number of applied entries of each region that stay in memory.
    RAFT_KEPT_ENTRIES "raft.kept-entries": u64 = 256, 0 => 65_536;
    /// A region with more unfinished proposals refuses requests.
    RAFT_PROPOSALS "raft.proposals": u64 = 4_096, 4 => 65_536;
    /// A leader with more bytes of uncommitted entries refuses proposals.
    RAFT_UNCOMMITTED "raft.uncommitted": Size = Size::mib(8), Size::kib(1) => Size::mib(1_024);
    /// The most messages that wait for one other store. Further ones are dropped.
    RAFT_QUEUE "raft.queue": u64 = 8_192, 16 => 65_536;
    /// The time between two searches for segments of the raft log that can go.
    RAFT_LOG_PURGE_TICK "raft.log-purge-tick": Nanos = Nanos::secs(5), Nanos::millis(10) => Nanos::secs(3_600);
    /// A store writes applied entries to its engine when they reach this size.
    APPLY_BATCH "apply.batch": Size = Size::mib(1), Size(256) => Size::mib(64);
    /// The most entries that the slowest peer of a region may lack when the region is merged.
    MERGE_GAP "merge.gap": u64 = 128, 1 => 65_536;
    /// Whether regions without traffic stop their ticks.
    RAFT_HIBERNATE "raft.hibernate": bool = false, false => true;
    /// The time between two checks of whether a peer was removed without its knowledge.
    RAFT_STALE_PEER_TICK "raft.stale-peer-tick": Nanos = Nanos::secs(5), Nanos::millis(100) => Nanos::secs(3_600);

    /// The most messages that wait for the raft loop of a store. Further ones are dropped or refused.
    QUEUE_MAILBOX "queue.mailbox": u64 = 40_960, 8 => 1_000_000;
    /// The most requests that a store has not answered. It refuses further ones.
    QUEUE_REQUESTS "queue.requests": u64 = 40_960, 1 => 1_000_000;
    /// The most committed entries of a region that wait for apply. The peer takes no further entries.
    QUEUE_APPLY "queue.apply": u64 = 65_536, 1 => 1_000_000;
    /// The most writes of a region that wait for the log writer. The peer takes no further entries.
    QUEUE_LOG "queue.log": u64 = 4_096, 1 => 1_000_000;
    /// The most snapshots that a store sends or receives at a time. Further transfers fail.
    QUEUE_SNAPSHOTS "queue.snapshots": u64 = 32, 1 => 1_000;

    /// The time between two collections of idle snapshots.
    SNAPSHOT_GC_TICK "snapshot.gc-tick": Nanos = Nanos::secs(10), Nanos::millis(10) => Nanos::secs(3_600);
    /// The age at which a store deletes an idle snapshot.
    SNAPSHOT_GC_TIMEOUT "snapshot.gc-timeout": Nanos = Nanos::secs(60), Nanos::millis(10) => Nanos::secs(86_400);
    /// The most bytes of snapshots in one store. Above it, the store deletes the oldest idle one.
    SNAPSHOT_MAX_TOTAL "snapshot.max-total": Size = Size::mib(64), Size::kib(1) => Size::mib(10_240);
    /// The size of the chunks in which snapshots are sent.
    SNAPSHOT_CHUNK "snapshot.chunk": Size = Size::kib(16), Size(64) => Size::mib(16);

    /// Whether stores keep regions in memory.
    CACHE_ENABLED "cache.enabled": bool = false, false => true;
    /// Whether a store loads every region into its cache when it becomes the leader.
    CACHE_MANUAL "cache.manual": bool = false, false => true;
    /// A store evicts regions when its cache exceeds this size.
    CACHE_MEMORY "cache.memory": Size = Size::mib(16), Size::kib(1) => Size::mib(10_240);
    /// How long after a read or write the cache drops old versions and loads hot regions.
    CACHE_TICK "cache.tick": Nanos = Nanos::secs(1), Nanos::millis(10) => Nanos::secs(3_600);
    /// A store loads a region into its cache after this many reads within one cache tick.
    CACHE_HOT_READS "cache.hot-reads": u64 = 100, 1 => 1_000_000;
    /// One in this many cached scans is compared with the engine.
    CACHE_AUDIT "cache.audit": u64 = 4, 1 => 1_000_000;

    /// A store splits a region that reaches this size.
    REGION_SPLIT_SIZE "region.split-size": Size = Size::mib(64), Size::kib(1) => Size::mib(10_240);
    /// The time between two checks of whether regions need a split.
    REGION_SPLIT_TICK "region.split-tick": Nanos = Nanos::secs(2), Nanos::millis(10) => Nanos::secs(3_600);

    /// The number of voters that the placement driver keeps in each region.
    PD_REPLICAS "pd.replicas": u64 = 3, 1 => 7;
    /// The time between two reports of a leader about its region.
    PD_REGION_HEARTBEAT "pd.region-heartbeat": Nanos = Nanos::millis(500), Nanos::millis(10) => Nanos::secs(600);
    /// The time between two reports of a store about itself.
    PD_STORE_HEARTBEAT "pd.store-heartbeat": Nanos = Nanos::secs(1), Nanos::millis(10) => Nanos::secs(600);
    /// The placement driver replaces the replicas of a store that is silent for this long.
    PD_STORE_DOWN "pd.store-down": Nanos = Nanos::secs(10), Nanos::millis(100) => Nanos::secs(3_600);

    /// The placement driver puts no replica on a store that is silent for this long.
    PD_STORE_DISCONNECTED "pd.store-disconnected": Nanos = Nanos::secs(5), Nanos::millis(100) => Nanos::secs(3_600);
    /// The time between two checks of the placement driver for timeouts.
    PD_TICK "pd.tick": Nanos = Nanos::secs(1), Nanos::millis(10) => Nanos::secs(600);
    /// The placement driver cancels an operator that takes longer than this.
    PD_OPERATOR_TIMEOUT "pd.operator-timeout": Nanos = Nanos::secs(20), Nanos::millis(100) => Nanos::secs(3_600);
    /// Unsafe recovery repeats its request to a store that does not report for this long.
    PD_RECOVERY_REDISPATCH "pd.recovery-redispatch": Nanos = Nanos::secs(5), Nanos::millis(100) => Nanos::secs(600);
    /// Stores keep old versions for at least this long.
    PD_SAFE_POINT_RETENTION "pd.safe-point-retention": Nanos = Nanos::secs(20), Nanos::millis(100) => Nanos::secs(86_400);

    /// Whether the placement driver moves regions from full stores to empty ones.
    PD_BALANCE_REGIONS "pd.balance-regions": bool = false, false => true;
    /// Whether the placement driver spreads leaders evenly over the stores.
    PD_BALANCE_LEADERS "pd.balance-leaders": bool = false, false => true;
    /// How long the placement driver keeps the record of a tombstone store.
    PD_TOMBSTONE_KEPT "pd.tombstone-kept": Nanos = Nanos::secs(2_592_000), Nanos::secs(1) => Nanos::secs(31_536_000);
    /// How long a store caches the address of another store.
    STORE_ADDRESS_LIFETIME "store.address-lifetime": Nanos = Nanos::secs(60), Nanos::millis(10) => Nanos::secs(3_600);

    /// How long a client waits for one response.
    CLIENT_TIMEOUT "client.timeout": Nanos = Nanos::secs(1), Nanos::millis(1) => Nanos::secs(600);
    /// The most keys in one answer to a scan. The client asks again for the rest.
    CLIENT_SCAN_LIMIT "client.scan-limit": u64 = 1_000, 1 => 1_000_000;
    /// How long a client tries one operation, with all its attempts.
    CLIENT_DEADLINE "client.deadline": Nanos = Nanos::secs(5), Nanos::millis(1) => Nanos::secs(600);
    /// Whether the steps `after` a command, such as `split`, wait until that command has ended.
    OPERATOR_WAITS "operator.waits": bool = false, false => true;
}
