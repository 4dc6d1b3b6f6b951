//! The facts (events) that the region cache emits.

use crate::{
    fact::{Digest, Text},
    region::{PeerId, RegionId},
};

events::facts! { component "cache";
    /// A cached region changed its state: `none`, `pending`, `loading`, `active`,
    /// `loading-canceled`, `pending-evict`, `evicting` or `removed`. A split keeps the state.
    /// `version` is the new epoch version.
    Transition "cache-transition" { region: RegionId, from: Text, to: Text, version: u64, cause: Text }
    /// A cached region was split into `count` regions, which inherit its state. If `historical` is
    /// set, the old region stays for its live snapshots.
    Split "cache-split" { region: RegionId, version: u64, state: Text, count: u64, historical: bool }
    /// The last snapshot of a split region was dropped, and the region with it.
    HistoricalRemoved "cache-historical-removed" { region: RegionId, version: u64 }
    /// An event that must evict a region occurred while the region was cached: `apply-snapshot`,
    /// `prepare-merge`, `commit-merge`, `rollback-merge`, `delete-range`, `destroy-peer` or
    /// `become-follower`.
    EvictingEvent "cache-met-event" { region: RegionId, event: Text, state: Text, version: u64 }
    /// Apply found a region to load, and had not yet flushed `pending` of its keys to the engine.
    LoadScheduled "cache-load-scheduled" { region: RegionId, peer: PeerId, version: u64, pending: u64 }
    /// The load of a region started in the background.
    LoadStarted "cache-load-started" { region: RegionId, load: u64 }
    /// A load copied all data of its engine snapshot to the cache.
    Loaded "cache-loaded" { region: RegionId, load: u64, versions: u64, buffered: u64 }
    /// A load failed.
    LoadFailed "cache-load-failed" { region: RegionId, load: u64, cause: Text }
    /// The cache refused to load a region.
    LoadRefused "cache-load-refused" { region: RegionId, version: u64, cause: Text, why: Text }
    /// A leader told its successor to load the region.
    PreloadSent "cache-preload-sent" { region: RegionId, peer: PeerId, to: PeerId }
    /// A peer was asked to load a region because it will become the leader.
    PreloadAsked "cache-preload-asked" { region: RegionId, peer: PeerId }
    /// The cache served reads of a region.
    ReadsServed "cache-reads-served" { region: RegionId, version: u64, reads: u64 }
    /// The cache dropped old versions up to timestamp `until`.
    Collected "cache-collected" { region: RegionId, until: u64, dropped: u64 }
    /// Live snapshots prevent the cache from dropping versions after `held`. They belong to the
    /// region itself (`own`) or to a region from before a split (`historical`).
    CollectionHeld "cache-collection-held" { region: RegionId, wanted: u64, held: u64, by: Text }
    /// The cache compared a region's content with the engine, after its load (`load`) or in a round
    /// (`round`).
    CrossChecked "cache-cross-checked" { region: RegionId, version: u64, cached: Digest, cached_keys: u64, engine: Digest, engine_keys: u64, why: Text }
    /// The cache compared the result of a scan with the same scan of the engine.
    ScanCompared "cache-scan-compared" { region: RegionId, version: u64, cached: Digest, cached_keys: u64, engine: Digest, engine_keys: u64 }
    /// The cache has this size after a round of its housekeeping, and `limit` is what it should have
    /// at most.
    MemoryUsed "cache-memory-used" { bytes: u64, limit: u64 }
    /// The cache deleted the data of an evicted region.
    RangeDeleted "cache-range-deleted" { region: RegionId, versions: u64 }
    /// The cache found a region in an unexpected state. It evicts the region and loads it again.
    Unexpected "cache-unexpected-state" { region: RegionId, at: Text, state: Text, cached_version: u64, version: u64, count: u64 }
}
