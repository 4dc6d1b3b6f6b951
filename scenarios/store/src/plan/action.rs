//! The actions that a step can carry out.
//!
//! The cluster runner executes the general ones, and the operator executes the rest.

mod effect;
mod general;

use harness::plan::{Nanos, Node, Nodes};

pub(crate) use self::effect::Blocker;
pub use self::effect::{Actor, Effect, NodeChange};
use super::{FilterAction, General, Key, Keys, MessageKind, ReadKind, Release};

harness::actions! {
    // `restart`, `upgrade` and `filter` have fields of the store's own, and the store has no `admin` operations.
    wraps General, without ["restart", "upgrade", "filter", "admin"];

    /// A process starts. If it is running, it is killed first.
    Restart "restart", r#"{ at = "2s", do = "restart", node = "store-2", release = "8.1.0" }"# {
        /// The process that starts.
        node "node": Node,
        /// The new release of the process. Without it, the release stays the same.
        release "release": Option<Release> = None,
        /// With `false`, the raft log is not exported before an older release starts.
        prepared "prepared": bool = true,
    }

    /// Stores shut down cleanly and start again as another release.
    Upgrade "upgrade", r#"{ at = "2s", do = "upgrade", release = "8.1.2-pre", every = "500ms" }"# {
        /// The new release. It may be an earlier one.
        release "release": Release,
        /// The time between two stores. Without it, all stores change at once.
        every "every": Option<Nanos> = None,
        /// How many stores change, in the order of their numbers. Without it, all do.
        stores "stores": Option<u64> = None,
    }

    /// The network drops, delays, duplicates or holds the messages of one kind, region and direction.
    Filter "filter", r#"{ at = "4s", do = "filter", action = "hold", message = "append", key = "k0042", to = "store-3", for = "2s" }"# {
        /// The effect on each message.
        action "action": FilterAction,
        /// The kind of the messages.
        message "message": MessageKind = MessageKind::Any,
        /// A key of the region when the step begins. Without it, all regions.
        key "key": Option<Key> = None,
        /// The sender. Without it, all stores.
        from "from": Option<Node> = None,
        /// The receiver. Without it, all stores.
        to "to": Option<Node> = None,
        /// The additional delay if the action is `delay`. Without it, 500 ms.
        delay "delay": Option<Nanos> = None,
        /// How many messages the filter takes. Without it, all.
        count "count": Option<u64> = None,
        /// How long the filter lasts. Without it, until `lift` or `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// One byte of a snapshot's file changes on its way to another store.
    DamageSnapshot "damage-snapshot", r#"{ at = "4s", do = "damage-snapshot", to = "store-3", for = "2s" }"# {
        /// The receiver. Without it, all stores.
        to "to": Option<Node> = None,
        /// How many chunks are damaged.
        count "count": u64 = 1,
        /// How long the step waits for chunks. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The leader of a region splits it at a key.
    Split "split", r#"{ at = "5s", do = "split", key = "k0042" }"# {
        /// The first key of the right half.
        key "key": Key,
    }

    /// The leader of a region splits it at several keys with one command.
    BatchSplit "batch-split", r#"{ at = "5s", do = "batch-split", keys = ["k0042", "k0064"] }"# {
        /// The first keys of the new regions, in ascending order.
        keys "keys": Keys,
    }

    /// The leader of a region merges it into a neighbour.
    Merge "merge", r#"{ at = "5s", do = "merge", key = "k0042" }"# {
        /// A key of the region.
        key "key": Key,
        /// A key of the neighbour. Without it, the right one, or the left one of the last region.
        into "into": Option<Key> = None,
    }

    /// The leader of a region hands its leadership to another store.
    TransferLeader "transfer-leader", r#"{ at = "5s", do = "transfer-leader", key = "k0042", to = "store-2" }"# {
        /// A key of the region.
        key "key": Key,
        /// The store that becomes the leader.
        to "to": Node,
    }

    /// A region gets another replica.
    AddPeer "add-peer", r#"{ at = "5s", do = "add-peer", key = "k0042", store = "store-4" }"# {
        /// A key of the region.
        key "key": Key,
        /// The store that gets the replica.
        store "store": Node,
        /// With `true`, the replica has no vote.
        learner "learner": bool = false,
    }

    /// A region loses a replica.
    RemovePeer "remove-peer", r#"{ at = "5s", do = "remove-peer", key = "k0042", store = "store-3" }"# {
        /// A key of the region.
        key "key": Key,
        /// The store that loses the replica.
        store "store": Node,
    }

    /// The placement driver moves all regions off a store and then makes it a tombstone.
    RemoveStore "remove-store", r#"{ at = "1s", do = "remove-store", node = "store-4" }"# {
        /// The store that is removed.
        node "node": Node,
        /// With `true`, the disk of the store is lost, so `up-store` cannot take it back.
        destroyed "destroyed": bool = false,
    }

    /// The placement driver takes a store back that it was removing.
    UpStore "up-store", r#"{ at = "2s", do = "up-store", node = "store-4" }"# {
        /// The store that stays.
        node "node": Node,
    }

    /// The placement driver makes a silent store a tombstone, even if regions have replicas on it.
    TombstoneStore "tombstone-store", r#"{ at = "2s", do = "tombstone-store", node = "store-4" }"# {
        /// The store that becomes a tombstone.
        node "node": Node,
    }

    /// The placement driver deletes the records of tombstone stores without replicas.
    RemoveTombstone "remove-tombstone", r#"{ at = "20s", do = "remove-tombstone" }"# {}

    /// A table, which is a range of keys, gets a number of TiFlash replicas.
    SetTiflashReplica "set-tiflash-replica", r#"{ at = "1s", do = "set-tiflash-replica", start = "k0000", end = "k0064", count = 2 }"# {
        /// The number of the table.
        table "table": u64 = 1,
        /// The first key of the table. Without it, the table begins with the first key of all.
        start "start": Option<Key> = None,
        /// The first key after the table. Without it, the table ends with the last key of all.
        end "end": Option<Key> = None,
        /// How many TiFlash replicas the table should have. With 0, it has no rule.
        count "count": u64,
    }

    /// A region replaces a replica by one on another store, with one joint change.
    ReplacePeer "replace-peer", r#"{ at = "5s", do = "replace-peer", key = "k0042", from = "store-3", to = "store-4" }"# {
        /// A key of the region.
        key "key": Key,
        /// The store that loses its replica.
        from "from": Node,
        /// The store that gets the new replica.
        to "to": Node,
    }

    /// The placement driver gives up lost stores and recovers regions without a majority.
    UnsafeRecover "unsafe-recover", r#"{ at = "5s", do = "unsafe-recover", stores = ["store-1", "store-2"], timeout = "30s" }"# {
        /// The lost stores. All of them have to be down.
        stores "stores": Nodes,
        /// How long the recovery may take.
        timeout "timeout": Nanos = Nanos::secs(30),
    }

    /// A store flushes its memtables.
    Flush "flush", r#"{ at = "2s", do = "flush", node = "store-1" }"# {
        /// The store that flushes.
        node "node": Node,
    }

    /// A store compacts its tables.
    Compact "compact", r#"{ at = "2s", do = "compact", node = "store-1" }"# {
        /// The store that compacts.
        node "node": Node,
    }

    /// Regions drop all applied entries of their raft logs, even those that a follower lacks.
    CompactLog "compact-log", r#"{ at = "2s", do = "compact-log", node = "store-1", key = "k0042" }"# {
        /// The store that leads the regions.
        node "node": Node,
        /// A key of one region. Without it, all regions that the store leads.
        key "key": Option<Key> = None,
    }

    /// A store deletes idle snapshots at once.
    GcSnapshots "gc-snapshots", r#"{ at = "2s", do = "gc-snapshots", node = "store-1" }"# {
        /// The store that deletes them.
        node "node": Node,
    }

    /// A store loads a region into its cache.
    CacheLoad "cache-load", r#"{ at = "2s", do = "cache-load", node = "store-1", key = "k0042" }"# {
        /// The store that loads the region. Without it, the leader does.
        node "node": Option<Node> = None,
        /// A key of the region.
        key "key": Key,
    }

    /// A store evicts a region from its cache.
    CacheEvict "cache-evict", r#"{ at = "2s", do = "cache-evict", node = "store-1", key = "k0042" }"# {
        /// The store that evicts the region. Without it, the leader does.
        node "node": Option<Node> = None,
        /// A key of the region.
        key "key": Key,
    }

    /// All replicas of a region hash their content at the same index.
    ComputeHash "compute-hash", r#"{ at = "8s", do = "compute-hash", key = "k0042" }"# {
        /// A key of the region.
        key "key": Key,
    }

    /// A client writes a new value to a key. Steps `after` this one wait until the write succeeds or times out.
    Write "write", r#"{ at = "2s", do = "write", key = "k0042", node = "store-2", deadline = "1s" }"# {
        /// The key.
        key "key": Key,
        /// The only store that gets the request. Without it, the client finds the leader.
        node "node": Option<Node> = None,
        /// The run fails if the write has not succeeded after this time. Without it, the write may fail.
        deadline "deadline": Option<Nanos> = None,
    }

    /// A client reads a key. Steps `after` this one wait until the read succeeds or times out.
    Read "read", r#"{ at = "2s", do = "read", key = "k0042", node = "store-2", by = "replica" }"# {
        /// The key.
        key "key": Key,
        /// The only store that gets the request. Without it, the client chooses one.
        node "node": Option<Node> = None,
        /// How the store makes sure that the value is current. Followers serve only `replica`.
        by "by": ReadKind = ReadKind::Lease,
        /// The run fails if the read has not succeeded after this time. Without it, the read may fail.
        deadline "deadline": Option<Nanos> = None,
    }

    /// The run fails unless a region gets a leader that can reach a majority. Steps `after` this one wait for that.
    ExpectLeader "expect-leader", r#"{ at = "5s", do = "expect-leader", key = "k0042", deadline = "2s" }"# {
        /// A key of the region.
        key "key": Key,
        /// The store that must lead. Without it, any store may.
        node "node": Option<Node> = None,
        /// How long the region may take.
        deadline "deadline": Nanos,
    }
}
