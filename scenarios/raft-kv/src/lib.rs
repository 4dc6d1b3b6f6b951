//! A small replicated key-value store on raft-rs. Keys and values are numbers.
//!
//! Each key range is a raft group, and each node has a replica of every group. A group is named by the first key of its
//! range. The store reaches the operating system only through [`Env`], so the same code runs in production and in a
//! simulation.
//!
//! | module | contents |
//! |---|---|
//! | `node` | the event loop, admin requests and the snapshot collector |
//! | `group` | one replica: a raft node with its log and its state |
//! | `state` | the state machine of a range |
//! | `log` | the durable raft log |
//! | `snapshot` | snapshot files and their two formats |
//! | `files` | checksummed records and atomic file replacement |
//! | `transport` | the connections of a node |
//! | `wire` | the frames on those connections |
//! | `client` | reads, writes and admin operations |

mod client;
mod files;
mod group;
mod log;
mod node;
mod snapshot;
mod state;
mod transport;
mod wire;

pub use crate::{
    client::Client,
    node::{Config, Release, run},
    wire::{MESSAGE_KINDS, message_kind},
};

/// The clock, disk and network of a node or a client.
pub type Env = reenact::Env<Fact>;

reenact::facts! {
    /// A replica won an election.
    Elected "elected" { group, term },
    /// A replica's state reached a log position, through an entry or a snapshot.
    Applied "applied" { group, index, term },
    /// A replica applied a split. The new group has the keys from `key` up to `end`.
    Split "split" { group, index, key, end },
    /// A replica replaced its applied entries with a snapshot.
    Compacted "compacted" { group, index },
    /// A leader started to send a snapshot.
    SnapshotRequested "snapshot-requested" { group, index, to },
    /// A follower installed a snapshot from its leader.
    SnapshotInstalled "snapshot-installed" { group, index },
    /// The collector deleted a snapshot file.
    SnapshotCollected "snapshot-collected" {},
    /// A node switched to the new snapshot format.
    Finalized "finalized" {},
    /// A forced recovery reduced the membership to this many voters.
    Recovered "recovered" { voters },
}

reenact::failpoints::sites! {
    /// The failpoints of a node.
    pub mod site in "store" {
        /// Before a replica compacts its log; `return` skips the compaction.
        BEFORE_COMPACT: Async = "before-compact";
        /// Before a leader opens a snapshot file to send it; `return` fails the transfer.
        BEFORE_SEND_SNAPSHOT: Async = "before-send-snapshot";
        /// Before the collector lists the snapshot files; `return` skips the collection.
        BEFORE_COLLECT: Async = "before-collect";
    }
}

reenact::failpoints::defects! {
    /// Bugs that `--defect NAME` switches on. Production builds do not contain them.
    pub mod defect {
        /// A node cannot start after a rollback.
        EARLY_FORMAT: "early-format" from "example" = "1.1 writes its new format before the upgrade is finalized";
        /// The store loses its quorum again when the survivor restarts.
        UNSAVED_VOTERS: "unsaved-voters" from "example" = "forced recovery changes the membership only in memory";
        /// Two concurrent splits create overlapping ranges.
        STALE_SPLIT: "stale-split" from "example" = "a split is applied without checking the epoch of the range";
        /// A leader exits because its snapshot file is missing.
        EAGER_COLLECTOR: "eager-collector" from "example" = "the collector deletes a snapshot that is being sent";
    }
}
