//! Placement driver messages about regions, including the steps that it asks their leaders to carry out.

use bytes::Bytes;

use crate::{
    region::{Epoch, Peer, PeerId, Region, RegionId},
    wire::command::PeerChange,
};

/// The state of a region, as its leader reports it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegionHeartbeat {
    #[prost(message, required, tag = "1")]
    pub region: Region,
    #[prost(message, required, tag = "2")]
    pub leader: Peer,
    /// The leader's term.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// Peers that the leader has not heard from for a while.
    #[prost(message, repeated, tag = "4")]
    pub down: Vec<DownPeer>,
    /// Peers that wait for a snapshot, or need entries that the leader's log has dropped.
    #[prost(uint64, repeated, tag = "5")]
    pub pending: Vec<PeerId>,
    /// The approximate size in bytes.
    #[prost(uint64, tag = "6")]
    pub approximate_size: u64,
    /// The approximate number of keys.
    #[prost(uint64, tag = "7")]
    pub approximate_keys: u64,
}

/// A peer that the leader does not hear from.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct DownPeer {
    #[prost(uint64, tag = "1")]
    pub peer: PeerId,
    /// The length of the silence, in milliseconds.
    #[prost(uint64, tag = "2")]
    pub down_ms: u64,
    /// Whether the peer's store has destroyed it for good.
    #[prost(bool, tag = "3")]
    pub destroyed: bool,
}

/// A request for the ids of a split.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AskSplit {
    /// The region, as the leader knows it.
    #[prost(message, required, tag = "1")]
    pub region: Region,
    /// The number of new regions.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Regions {
    #[prost(message, repeated, tag = "1")]
    pub regions: Vec<Region>,
}

/// A region and its leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Located {
    #[prost(message, required, tag = "1")]
    pub region: Region,
    /// The last known leader.
    #[prost(message, optional, tag = "2")]
    pub leader: Option<Peer>,
}

/// The ids for the new regions of a split.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SplitIds {
    /// One item per new region.
    #[prost(message, repeated, tag = "1")]
    pub children: Vec<ChildIds>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ChildIds {
    #[prost(uint64, tag = "1")]
    pub region: RegionId,
    /// The ids of its peers, in the order of the old region's peers.
    #[prost(uint64, repeated, tag = "2")]
    pub peers: Vec<PeerId>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Versions {
    #[prost(message, repeated, tag = "1")]
    pub regions: Vec<Version>,
}

/// A region and the epoch that the store knows.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Version {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(message, required, tag = "2")]
    pub epoch: Epoch,
}

/// The next step for the leader of a region.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Next {
    /// The epoch that the step is meant for. At another epoch the leader ignores it.
    #[prost(message, required, tag = "1")]
    pub epoch: Epoch,
    #[prost(oneof = "Step", tags = "2, 3, 4, 5")]
    pub step: Option<Step>,
}

/// A step of an operator.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Step {
    #[prost(message, tag = "2")]
    ChangePeers(ChangePeers),
    #[prost(message, tag = "3")]
    TransferLeader(Peer),
    #[prost(message, tag = "4")]
    Split(SplitKeys),
    #[prost(message, tag = "5")]
    Merge(MergeInto),
}

/// A merge into a neighbour.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MergeInto {
    /// The neighbour, at the epoch at which its peers last matched those of the region.
    #[prost(message, required, tag = "1")]
    pub target: Region,
}

/// A membership change. Several changes go through a joint configuration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangePeers {
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<PeerChange>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct SplitKeys {
    /// Split keys inside the region. Without any, the leader splits the region in the middle.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub keys: Vec<Bytes>,
}
