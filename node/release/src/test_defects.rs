//! Injected defects, which no release ever had. Tests switch them on to show that a check finds
//! them.
//!
//! A production binary contains neither these nor the historic defects.

failpoints::defects! {
    pub mod table {
        /// A compaction drops all versions of one live user key.
        COMPACTION_DROPS_A_KEY: "compaction-drops-a-key" from "injected"
            = "a compaction does not write its first live user key";
        /// The placement driver forgets which timestamps it has reserved when it restarts.
        TIMESTAMPS_START_ANEW: "timestamps-start-anew" from "injected"
            = "after a restart, timestamps follow the wall clock alone";
        /// A read as of a timestamp below the safe point is not refused.
        COLLECTED_READS: "collected-reads" from "injected"
            = "the store serves reads as of timestamps whose versions it may have collected";
        /// The engine never deletes a file while it runs.
        OBSOLETE_FILES_STAY: "obsolete-files-stay" from "injected"
            = "obsolete tables and blob files are deleted only by the next start";
        /// The placement driver never raises the safe point.
        SAFE_POINT_STAYS: "safe-point-stays" from "injected" = "stores never collect old versions";
        /// Stores never split a region because of its size.
        GROWN_REGIONS_STAY: "grown-regions-stay" from "injected" = "no store knows how large its regions are";
        /// The placement driver never moves a replica or a leader to even out the load.
        LOAD_STAYS_UNEVEN: "load-stays-uneven" from "injected" = "an empty store stays empty";
        /// The placement driver puts voters on columnar stores.
        COLUMNAR_VOTERS: "columnar-voters" from "injected" = "a region gets voters on columnar stores";
        /// A leader refuses all requests during every other quarter of a second.
        BUSY_FOR_NO_REASON: "busy-for-no-reason" from "injected" = "half of the time, every leader is busy";
        /// Leaders never raise the safe points of their regions.
        OLD_VERSIONS_STAY: "old-versions-stay" from "injected" = "no compaction drops an old version";
        /// A store waits before it applies entries.
        APPLY_DAWDLES: "apply-dawdles" from "injected" = "each write takes 30 ms longer than it has to";
        /// The placement driver never makes a drained store a tombstone.
        DRAINED_STORES_STAY: "drained-stores-stay" from "injected" = "an empty store stays offline for ever";
        /// A leader does not notice that its disk hangs.
        HUNG_DISKS_LEAD: "hung-disks-lead" from "injected" = "a store whose disk hangs keeps its leaders";
        /// A load of the region cache never ends.
        LOADS_NEVER_END: "loads-never-end" from "injected" = "a load that has copied its data waits for ever";
        /// A lease counts from the end of the read-index round that earned it.
        LEASE_STARTS_LATE: "lease-starts-late" from "injected" = "a lease counts from the moment the answers arrive";
        /// The raft log deletes a segment before the rewrite of its live records is durable.
        SEGMENTS_GO_EARLY: "segments-go-early" from "injected" = "the raft log deletes a segment without a sync";
    }
}

pub use table::*;
