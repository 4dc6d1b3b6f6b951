//! Facts about the raft peers of a store.

use bytes::Bytes;

use crate::{
    env::Instant,
    fact::{Marks, Text},
    region::{PeerId, RegionId, StoreId},
};

events::facts! { component "raft";
    /// A peer was created in memory. `initialized` is false if a raft message created it. Such a
    /// peer gets its range from its first snapshot.
    PeerCreated "peer-created" { region: RegionId, peer: PeerId, initialized: bool }
    /// A peer was recovered at start, with this hard state and this log.
    PeerRecovered "peer-recovered" { region: RegionId, peer: PeerId, term: u64, vote: PeerId, commit: u64, applied: u64, truncated_index: u64, truncated_term: u64, last_index: u64, last_term: u64 }
    /// A peer has closed and handles no more messages. `instance` is unique among the peers of one
    /// process. A split can replace an uninitialized peer by another one with the same id.
    PeerClosed "peer-closed" { region: RegionId, peer: PeerId, reason: Text, instance: u64 }
    /// A peer has closed with `count` messages in its inbox.
    MessagesLeftBehind "messages-left-behind" { region: RegionId, peer: PeerId, count: u64 }
    /// A peer was removed for good, with its data.
    PeerDestroyed "peer-destroyed" { region: RegionId, peer: PeerId, reason: Text }
    /// A peer handles messages from its inbox. `instance` has the same meaning as in `peer-closed`.
    MessagesHandled "messages-handled" { region: RegionId, peer: PeerId, count: u64, instance: u64 }
    /// A peer has a new role or term. `role` is `follower`, `pre-candidate`, `candidate` or
    /// `leader`.
    RoleChanged "role-changed" { region: RegionId, peer: PeerId, term: u64, role: Text }
    /// A candidate has won its election. Its log ends at `last_index`.
    Elected "elected" { region: RegionId, peer: PeerId, term: u64, last_index: u64, last_term: u64 }
    /// An election has to wait, because the peer would win it alone and its log is not durable yet.
    ElectionDelayed "election-delayed" { region: RegionId, peer: PeerId, term: u64 }
    /// A peer is about to send its vote, which has to be durable by now. Pre-votes and rejections
    /// have no fact.
    VoteSent "vote-sent" { region: RegionId, peer: PeerId, term: u64, to: PeerId }
    /// The child of a split takes over the vote of the peer that it replaces. The vote is not
    /// durable yet.
    VoteTakenOver "vote-taken-over" { region: RegionId, peer: PeerId, term: u64, to: PeerId }
    /// A peer was asked for its vote or pre-vote. `embargo` is set if its store started less than
    /// an election timeout ago.
    VoteAsked "vote-asked" { region: RegionId, peer: PeerId, term: u64, from: PeerId, embargo: bool }
    /// A peer withholds its vote or pre-vote, because its store started less than an election
    /// timeout ago.
    VoteWithheld "vote-withheld" { region: RegionId, peer: PeerId, term: u64, to: PeerId }
    /// A peer considers a request for its vote although its store has just started, because the request follows a
    /// transfer of leadership.
    EmbargoWaived "vote-embargo-waived" { region: RegionId, peer: PeerId, term: u64, to: PeerId }
    /// A peer is about to acknowledge entries up to `index`, which have to be durable by now. A
    /// leader acknowledges its own entries to itself.
    Acknowledged "append-acknowledged" { region: RegionId, peer: PeerId, term: u64, index: u64 }
    /// The raft log has returned entries that a peer asked for, from index `low` on.
    Fetched "log-fetched" { region: RegionId, low: u64, marks: Marks }
    /// A peer drops its entries from `index` to `last_index`, because they conflict with those of the leader.
    LogConflict "log-conflict" { region: RegionId, peer: PeerId, index: u64, last_index: u64 }
    /// A peer has learned that the entries up to `index` are committed.
    Committed "committed" { region: RegionId, peer: PeerId, term: u64, index: u64 }
    /// A leader has proposed an entry. `kind` is `normal`, `conf-change`, `split`, `compact-log`,
    /// `compute-hash` or another admin command.
    Proposed "proposed" { region: RegionId, peer: PeerId, term: u64, kind: Text }
    /// A leader has renewed its lease. It may serve reads without a quorum until `until`, by its
    /// own monotonic clock. The lease counts from `from`.
    LeaseRenewed "lease-renewed" { region: RegionId, peer: PeerId, term: u64, from: Instant, until: Instant }
    /// A leader's lease ended early.
    LeaseRevoked "lease-revoked" { region: RegionId, peer: PeerId, term: u64, reason: Text }
    /// A peer serves a read. `by` is `lease`, `read-index` or `replica`.
    ReadServed "read-served" { region: RegionId, peer: PeerId, term: u64, by: Text, applied: u64 }
    /// A peer is about to serve a read whose client knows this `version` of the region. The read begins at `start`.
    /// `end` is the end of a scan, and is empty for one key or for a scan up to the region's end.
    ReadAdmitted "read-admitted" { region: RegionId, version: u64, start: Bytes, end: Bytes }
    /// A leader may serve a read by its lease, and does so as soon as it has applied the entries up to
    /// `index`, which were committed before.
    LeaseReadWaits "lease-read-waits" { region: RegionId, peer: PeerId, index: u64 }
    /// A leader begins a read-index round: it is about to ask a quorum whether it still leads.
    RoundBegun "read-round-begun" { region: RegionId, peer: PeerId, round: u64 }
    /// A quorum has confirmed a leader's read-index round. If that renews the lease, `lease-renewed` follows at once.
    RoundConfirmed "read-round-confirmed" { region: RegionId, peer: PeerId, round: u64 }
    /// A leader has received a replica's read index request. `round` is the replica's number for it.
    ReadIndexAsked "read-index-asked" { region: RegionId, peer: PeerId, term: u64, from: PeerId, round: u64 }
    /// A leader answers a read index request with its commit index. `committed_in_term` says
    /// whether it has committed an entry in its own term.
    ReadIndexAnswered "read-index-answered" { region: RegionId, peer: PeerId, term: u64, index: u64, committed_in_term: bool }
    /// A read index request has reached a leader that has committed nothing in its own term yet.
    ReadIndexEarly "read-index-asked-early" { region: RegionId, peer: PeerId, term: u64 }
    /// A peer refuses a request or skips a command. `reason` is `not-leader`, `epoch-not-match`,
    /// `store-not-match`, `server-is-busy`, `stale-command` or another one.
    Refused "request-refused" { region: RegionId, peer: PeerId, reason: Text }
    /// A peer hibernates, because its region is idle.
    Hibernated "region-hibernated" { region: RegionId, peer: PeerId }
    /// A hibernated peer has woken up.
    Woken "region-woken" { region: RegionId, peer: PeerId, reason: Text }
    /// A leader starts to transfer leadership to another peer.
    TransferStarted "leader-transfer-started" { region: RegionId, peer: PeerId, to: PeerId }
    /// A peer has had no leader for a long time, and asks the other peers whether it was removed.
    StaleSuspected "stale-peer-suspected" { region: RegionId, peer: PeerId }
    /// A store drops a message from or to a removed peer. It tells the sender.
    StaleMessage "stale-message-dropped" { region: RegionId, from: PeerId, from_store: StoreId, to: PeerId }
    /// A leader needs a snapshot for a follower, because the log no longer has the follower's next
    /// entry.
    SnapshotWanted "snapshot-wanted" { region: RegionId, peer: PeerId, to: PeerId }
}

/// The fact about entries that the raft log has returned.
pub(crate) fn fetched(region: RegionId, low: u64, entries: &[raft::eraftpb::Entry]) -> Fact {
    Fact::Fetched { region, low, marks: Marks(entries.iter().map(raftlog::mark).collect()) }
}
