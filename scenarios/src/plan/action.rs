//! The actions that a step can carry out.
//!
//! The cluster runner executes the general ones, and the operator executes the rest.

mod effect;
mod general;

use harness::plan::{Endpoint, Nanos, Node, Nodes, PointAction, Ratio, Sides, SignedNanos, Site};

pub(crate) use self::effect::Blocker;
pub use self::effect::{Actor, Effect, NodeChange};
use super::name::{DiskFault, FilterAction, Keep, Key, Keys, MessageKind, ReadKind, Release, Task};

harness::actions! {
    /// A process loses power. Its disk keeps all synced data and some of the rest.
    Crash "crash", r#"{ at = "1s", do = "crash", node = "store-2", keep = "prefix" }"# {
        /// The process that loses power.
        node "node": Node,
        /// Which unsynced data the disk keeps.
        keep "keep": Keep = Keep::Seeded,
    }

    /// All stores lose power and are restored, as if from snapshots of their volumes.
    Restore "restore", r#"{ at = "3s", do = "restore" }"# {}

    /// A process loses power and starts again.
    Bounce "power-loss", r#"{ at = "1s", do = "power-loss", node = "store-2", down = "500ms" }"# {
        /// The process that loses power.
        node "node": Node,
        /// Which unsynced data the disk keeps.
        keep "keep": Keep = Keep::Seeded,
        /// How long the process stays down.
        down "down": Nanos = Nanos::ZERO,
    }

    /// A process shuts down in good order and stays down.
    Stop "stop", r#"{ at = "1s", do = "stop", node = "store-2" }"# {
        /// The process that shuts down.
        node "node": Node,
    }

    /// A process starts. If it is running, it is killed first.
    Restart "restart", r#"{ at = "2s", do = "restart", node = "store-2", release = "8.1.0" }"# {
        /// The process that starts.
        node "node": Node,
        /// The new release of the process. Without it, the release stays the same.
        release "release": Option<Release> = None,
        /// With `false`, the raft log is not exported before an older release starts.
        prepared "prepared": bool = true,
    }

    /// Stores shut down in good order and start again as another release.
    Upgrade "upgrade", r#"{ at = "2s", do = "upgrade", release = "8.1.2-pre", every = "500ms" }"# {
        /// The new release. It may be an earlier one.
        release "release": Release,
        /// The time between two stores. Without it, all stores change at once.
        every "every": Option<Nanos> = None,
        /// How many stores change, in the order of their numbers. Without it, all do.
        stores "stores": Option<u64> = None,
    }

    /// A store loses its disk and starts again as a new store with new ids.
    Wipe "wipe", r#"{ at = "2s", do = "wipe", node = "store-3" }"# {
        /// The store that loses its disk.
        node "node": Node,
    }

    /// A store is lost with its disk. It never starts again, not even after all faults end.
    Lose "lose", r#"{ at = "2s", do = "lose", node = "store-3" }"# {
        /// The store that is lost.
        node "node": Node,
    }

    /// A process is suspended. Its clocks continue.
    Pause "pause", r#"{ at = "1s", do = "pause", node = "store-1", for = "3s" }"# {
        /// The process that is suspended.
        node "node": Node,
        /// How long it is suspended. Without it, until `resume` or until all faults end.
        lasting "for": Option<Nanos> = None,
    }

    /// A suspended process continues.
    Resume "resume", r#"{ at = "4s", do = "resume", node = "store-1" }"# {
        /// The process that continues.
        node "node": Node,
    }

    /// No message passes between groups of processes.
    Partition "partition", r#"{ at = "4s", do = "partition", sides = [["store-1"], ["store-2", "store-3"]], for = "2s" }"# {
        /// The groups. A process that is in none of them reaches all others.
        sides "sides": Sides,
        /// With `false`, only messages from an earlier group to a later one are lost.
        symmetric "symmetric": bool = true,
        /// How long the partition lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// No message reaches a process or leaves it.
    Isolate "isolate", r#"{ at = "4s", do = "isolate", node = "store-1", for = "2s" }"# {
        /// The process that is cut off.
        node "node": Node,
        /// How long it is cut off. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Messages in one direction wait. They arrive in order when the fault ends.
    Clog "cut", r#"{ at = "4s", do = "cut", from = "store-1", to = "store-2", for = "1s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// How long messages wait. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Messages in one direction take longer.
    SlowLink "slow-link", r#"{ at = "4s", do = "slow-link", from = "store-1", to = "store-2", delay = "200ms" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// The additional delay of each message.
        delay "delay": Nanos,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The network drops, duplicates or reorders raft messages in one direction.
    Lossy "lossy", r#"{ at = "4s", do = "lossy", from = "store-1", to = "store-2", drop = "10%", for = "2s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// The share of messages that the network drops.
        drop "drop": Ratio = Ratio::ZERO,
        /// The share of messages that the network delivers twice.
        duplicate "duplicate": Ratio = Ratio::ZERO,
        /// The share of messages that later messages may overtake.
        reorder "reorder": Ratio = Ratio::ZERO,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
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

    /// One task of a store gets no processor time, while all others go on.
    HoldTask "hold-task", r#"{ at = "4s", do = "hold-task", node = "store-1", task = "apply", for = "2s" }"# {
        /// The store.
        node "node": Node,
        /// The name of the task. Of several tasks with this name, the next one that wants to run is held.
        task "task": Task,
        /// How long the task is held. Without it, until `lift` or `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Filters and holds of tasks end. Held messages arrive, and held tasks go on.
    Lift "lift", r#"{ at = "6s", do = "lift", node = "store-3" }"# {
        /// Only the filters and holds that name this store end. Without it, all do.
        node "node": Option<Node> = None,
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

    /// The connections of a process break once. Both ends notice it and connect again.
    ResetConnections "reset", r#"{ at = "4s", do = "reset", node = "store-1", with = "store-2" }"# {
        /// The process whose connections break.
        node "node": Node,
        /// The other end of the connections. Without it, all connections break.
        with "with": Option<Endpoint> = None,
    }

    /// A firewall forgets connections: nothing passes on them any more, without an error. New ones work.
    ForgetConnections "forget", r#"{ at = "4s", do = "forget", node = "store-1", with = "store-2" }"# {
        /// The process whose connections are forgotten.
        node "node": Node,
        /// The other end of the connections. Without it, all connections are forgotten.
        with "with": Option<Endpoint> = None,
    }

    /// Nothing happens. Other steps can follow this one with `after`.
    Note "note", r#"{ on = { fact = "snapshot-generating" }, within = "5s", do = "note" }"# {}

    /// Faults and clients go on, and steps `after` this one wait, until the present work has ended or is late.
    Settle "settle", r#"{ at = "5s", do = "settle" }"# {}

    /// All faults of networks, disks and failpoints end, and suspended processes continue.
    Heal "heal", r#"{ at = "9s", do = "heal" }"# {}

    /// The clock of a process runs faster or slower, or its wall clock jumps.
    Clock "clock", r#"{ at = "6s", do = "clock", node = "store-3", drift-ppm = 200 }"# {
        /// The process whose clock changes.
        node "node": Node,
        /// How much too fast the clock runs, in parts per million.
        drift_ppm "drift-ppm": i64 = 0,
        /// How far the wall clock jumps.
        wall_step "wall-step": SignedNanos = SignedNanos(0),
    }

    /// Calls to the disk of a process fail, wait or lose data.
    DiskFault "disk-fault", r#"{ at = "3s", do = "disk-fault", node = "store-1", kind = "read-eio", path = "snap/*", count = 2 }"# {
        /// The process whose disk fails.
        node "node": Node,
        /// The kind of fault.
        kind "kind": DiskFault,
        /// The files that fail, with `*` and `?` as in a shell. Without it, all files.
        path "path": Option<String> = None,
        /// How many calls fail. Without it, all calls.
        count "count": Option<u64> = None,
        /// How long each call waits if the kind is `stall`.
        delay "delay": Option<Nanos> = None,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The disk of a process answers no call. The calls go on when the fault ends.
    HangDisk "hang-disk", r#"{ at = "3s", do = "hang-disk", node = "store-1" }"# {
        /// The process whose disk hangs.
        node "node": Node,
        /// How long the disk hangs. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// One durable byte of one file reads wrong. In a log, it lies before the last two syncs.
    DamageFile "damage-file", r#"{ at = "3s", do = "damage-file", node = "store-1", path = "*.table", for = "2s" }"# {
        /// The process that has the file.
        node "node": Node,
        /// The files of which the step draws one, with `*` and `?` as in a shell.
        path "path": String,
        /// How long the byte reads wrong. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// A process cannot read the statistics that its system keeps of disk traffic.
    UnreadableStats "unreadable-stats", r#"{ at = "3s", do = "unreadable-stats", node = "store-1", for = "2s" }"# {
        /// The process that cannot read them.
        node "node": Node,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Files of a process disappear while it runs, as if a person deleted them.
    RemoveFiles "remove-files", r#"{ at = "3s", do = "remove-files", node = "store-1", path = "snap/gen_*" }"# {
        /// The process that loses files.
        node "node": Node,
        /// The files that disappear, with `*` as in a shell.
        path "path": String,
    }

    /// A failpoint of one process gets a new action.
    Failpoint "failpoint", r#"{ at = "1s", do = "failpoint", node = "store-1", site = "snapshot-before-build-table", action = "1*pause" }"# {
        /// The process that has the failpoint.
        node "node": Node,
        /// The name of the failpoint.
        site "site": Site,
        /// The new action, in the grammar of fail-rs.
        action "action": PointAction,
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

    /// The clients of the workload finish their current operations and begin no new ones.
    PauseClients "pause-clients", r#"{ at = "2s", do = "pause-clients", for = "3s" }"# {
        /// How long they pause. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The run fails if the fact in this step's `on` is not reported `within` its time.
    Expect "expect", r#"{ on = { fact = "elected", node = "store-2" }, within = "2s", do = "expect" }"# {}

    /// The run fails if the fact in this step's `on` is reported `within` its time.
    Forbid "forbid", r#"{ on = { fact = "elected", node = "store-2" }, within = "2s", do = "forbid" }"# {}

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
