//! Placement driver messages about stores, such as their records and heartbeats.

use crate::{
    region::{Region, RegionId, StoreId},
    wire::recovery,
};

/// The first store of a cluster, and the first region, which covers the whole key space.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Bootstrap {
    #[prost(message, required, tag = "1")]
    pub store: Store,
    #[prost(message, required, tag = "2")]
    pub region: Region,
}

/// The record of a store.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Store {
    #[prost(uint64, tag = "1")]
    pub id: StoreId,
    /// The address where the store listens.
    #[prost(string, tag = "2")]
    pub address: String,
    /// A [`StoreState`]. The placement driver sets it, so a store that registers leaves it at `Up`.
    #[prost(enumeration = "StoreState", tag = "3")]
    pub state: i32,
    /// The release that the store runs as.
    #[prost(string, tag = "4")]
    pub release: String,
    /// Labels for placement rules, such as `engine=tiflash`, by key.
    #[prost(message, repeated, tag = "5")]
    pub labels: Vec<Label>,
    /// Whether the store's disk is destroyed. Such a store cannot return to service. The placement
    /// driver sets it.
    #[prost(bool, tag = "6")]
    pub is_destroyed: bool,
    /// When the store became a tombstone, in nanoseconds of the placement driver's wall clock. 0
    /// for other stores.
    #[prost(uint64, tag = "7")]
    pub tombstone_ns: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Label {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// The life of a store. The record of a tombstone can be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum StoreState {
    /// In service.
    Up = 0,
    /// Going out of service. Its peers move to other stores.
    Offline = 1,
    /// Removed for good. Its id is never used again.
    Tombstone = 2,
}

impl StoreState {
    /// The name in facts.
    pub fn name(self) -> &'static str {
        match self {
            StoreState::Up => "up",
            StoreState::Offline => "offline",
            StoreState::Tombstone => "tombstone",
        }
    }
}

/// The heartbeat of a store.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoreHeartbeat {
    #[prost(uint64, tag = "1")]
    pub store: StoreId,
    /// The number of peers on the store.
    #[prost(uint64, tag = "2")]
    pub regions: u64,
    /// The size of its data in bytes.
    #[prost(uint64, tag = "3")]
    pub used_bytes: u64,
    /// The number of snapshots that it sends or receives.
    #[prost(uint64, tag = "4")]
    pub snapshots: u64,
    /// Whether the store is too busy for more work.
    #[prost(bool, tag = "5")]
    pub is_busy: bool,
    /// The regions whose peer on this store has the region's data. Only TiFlash stores report them.
    #[prost(uint64, repeated, tag = "6")]
    pub caught_up: Vec<RegionId>,
    /// The store's report in an unsafe recovery, if the placement driver has asked for one.
    #[prost(message, optional, tag = "9")]
    pub report: Option<recovery::Report>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Stores {
    #[prost(message, repeated, tag = "1")]
    pub stores: Vec<Store>,
    /// Whether the record of a tombstone was ever deleted.
    #[prost(bool, tag = "2")]
    pub has_deleted: bool,
}

/// Takes a store out of service.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct RemoveStore {
    #[prost(uint64, tag = "1")]
    pub store: StoreId,
    /// Whether the store's disk is destroyed, so that the store cannot come back.
    #[prost(bool, tag = "2")]
    pub is_destroyed: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Ids {
    #[prost(uint64, repeated, tag = "1")]
    pub ids: Vec<StoreId>,
}
