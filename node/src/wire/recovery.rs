//! The messages of an unsafe recovery: the plans of the placement driver, and the reports of
//! stores.
//!
//! Store heartbeats carry the reports, and the answers to them carry the plans. Plans and reports
//! have the number of their step. Step numbers are never used again, so a late message can be
//! recognized.

use super::placement::Store;
use crate::region::{Peer, PeerId, Region, RegionId, StoreId};

/// Starts an unsafe recovery. It gives up these stores, and recovers the regions that lost their
/// majority with them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveFailedStores {
    /// The failed stores. They are down and must never come back.
    #[prost(uint64, repeated, tag = "1")]
    pub stores: Vec<StoreId>,
    /// The time limit of the recovery, in milliseconds.
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// The id of the request, or zero. The placement driver does not begin a recovery twice for the
    /// same id, unless it restarts before the end of the first one.
    #[prost(uint64, tag = "3")]
    pub id: u64,
}

/// The progress of the last unsafe recovery.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Progress {
    /// The stage, as facts name it. Before the first recovery it is `idle`.
    #[prost(string, tag = "1")]
    pub stage: String,
    #[prost(uint64, tag = "2")]
    pub step: u64,
    /// Why the recovery has failed, or is about to.
    #[prost(string, tag = "3")]
    pub cause: String,
}

/// The answer to a store heartbeat.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Heard {
    /// The current safe point of the cluster.
    #[prost(uint64, tag = "1")]
    pub safe_point: u64,
    /// The store's part of a step. An empty plan asks for a report, and makes force leaders step
    /// down.
    #[prost(message, optional, tag = "2")]
    pub plan: Option<Plan>,
    /// Whether an unsafe recovery is in progress, so that heartbeats have to be frequent.
    #[prost(bool, tag = "3")]
    pub recovering: bool,
}

/// A store's part of a step.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Plan {
    #[prost(uint64, tag = "1")]
    pub step: u64,
    /// The regions that need a force leader. If the list is present but empty, force leaders stay
    /// as they are.
    #[prost(message, optional, tag = "2")]
    pub force_leader: Option<ForceLeader>,
    /// The peers to demote.
    #[prost(message, repeated, tag = "3")]
    pub demotes: Vec<Demote>,
    /// The peers to destroy. A newer peer of the same region may have replaced one since the store's report.
    #[prost(message, repeated, tag = "6")]
    pub tombstones: Vec<Gone>,
    /// The empty regions to create. Each has one peer, on this store.
    #[prost(message, repeated, tag = "5")]
    pub creates: Vec<Region>,
}

/// Regions that need a leader without a majority.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ForceLeader {
    #[prost(uint64, repeated, tag = "1")]
    pub regions: Vec<RegionId>,
    /// The failed stores. The force leader assumes the votes of their voters.
    #[prost(uint64, repeated, tag = "2")]
    pub failed_stores: Vec<StoreId>,
    /// The newest peer of these regions that each living store has removed. A peer that lags behind
    /// may still count such a voter, and its log may add further ones. The force leader assumes
    /// their votes, too.
    #[prost(message, repeated, tag = "4")]
    pub removed: Vec<Removed>,
    /// The merges that these regions must drop from their logs, at most one for each region.
    #[prost(message, repeated, tag = "5")]
    pub dropped_merges: Vec<PendingMerge>,
}

/// A `CommitMerge` in the log of a peer that has not applied it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct PendingMerge {
    #[prost(uint64, tag = "1")]
    pub target: RegionId,
    /// The index and the term of the entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(uint64, tag = "3")]
    pub term: u64,
    #[prost(uint64, tag = "4")]
    pub source: RegionId,
    /// The version of the source after its `PrepareMerge`.
    #[prost(uint64, tag = "5")]
    pub source_version: u64,
    /// The index of that `PrepareMerge`.
    #[prost(uint64, tag = "6")]
    pub commit: u64,
    /// Whether this is an earlier merge into the entry's source, which comes with the entries of that source.
    #[prost(bool, tag = "7")]
    pub is_nested: bool,
}

/// A removed peer. Its store will never have it again, nor a peer of the region with a smaller id.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Removed {
    #[prost(uint64, tag = "1")]
    pub region: RegionId,
    #[prost(uint64, tag = "2")]
    pub store: StoreId,
    #[prost(uint64, tag = "3")]
    pub peer: PeerId,
}

/// Lost peers of one region. Lost voters become learners, and lost learners are removed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Demote {
    #[prost(uint64, tag = "1")]
    pub region: RegionId,
    /// The lost peers. Without any, the region only leaves its joint configuration.
    #[prost(message, repeated, tag = "2")]
    pub failed: Vec<Peer>,
}

/// The peers of a store, as of a step.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    #[prost(uint64, tag = "1")]
    pub step: u64,
    #[prost(message, repeated, tag = "2")]
    pub peers: Vec<PeerReport>,
    /// The newest removed peer of each region. The store will never have it again.
    #[prost(message, repeated, tag = "3")]
    pub gone: Vec<Gone>,
}

/// A removed peer. The store also has no peer of the region with a smaller id.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Gone {
    #[prost(uint64, tag = "1")]
    pub region: RegionId,
    #[prost(uint64, tag = "2")]
    pub peer: PeerId,
}

/// The state of a peer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerReport {
    /// The region as of the last applied entry. An uninitialized peer has a region without peers.
    #[prost(message, required, tag = "1")]
    pub region: Region,
    #[prost(message, required, tag = "2")]
    pub peer: Peer,
    /// The term of the last entry.
    #[prost(uint64, tag = "3")]
    pub last_term: u64,
    /// The index of the last entry.
    #[prost(uint64, tag = "4")]
    pub last_index: u64,
    /// The largest index that the peer knows to be committed.
    #[prost(uint64, tag = "5")]
    pub commit: u64,
    /// The index of the last applied entry.
    #[prost(uint64, tag = "6")]
    pub applied: u64,
    /// Whether the peer is a force leader.
    #[prost(bool, tag = "7")]
    pub is_force_leader: bool,
    /// Whether the log has a `CommitMerge` that is not applied.
    #[prost(bool, tag = "8")]
    pub has_commit_merge: bool,
    /// The regions that were merged into this one.
    #[prost(uint64, repeated, tag = "9")]
    pub merged: Vec<RegionId>,
    #[prost(message, required, tag = "10")]
    pub pending: Pending,
}

/// The commands in the log of a peer that it has not applied, and that can change the course of a recovery.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Pending {
    /// The merges into this region, in the order of the log.
    #[prost(message, repeated, tag = "1")]
    pub merges: Vec<PendingMerge>,
    /// The merges of this region that are rolled back, each as the index of its `PrepareMerge`.
    #[prost(uint64, repeated, tag = "2")]
    pub rollbacks: Vec<u64>,
    #[prost(bool, tag = "3")]
    pub has_conf_change: bool,
}

impl PeerReport {
    pub fn is_initialized(&self) -> bool {
        self.region.is_initialized()
    }
}

/// Whether a store is a TiFlash store, which has only learners.
pub fn is_columnar(store: &Store) -> bool {
    store.labels.iter().any(|label| label.key == "engine" && label.value == "tiflash")
}
