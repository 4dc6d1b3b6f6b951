//! Patterns: triggers that are reached by a sequence of events instead of a single one.
//!
//! Some bugs need events in a particular order, even though each of the events happens in almost every run. Each
//! pattern is a small state machine over events, with one row in `TABLE`.

mod cache;
mod elections;
mod recovery;
mod release;
mod restart;

use node::{
    fact::Fact,
    pd::fact as placement,
    raftlog::fact as raftlog,
    region::{PeerId, RegionId, StoreId},
    store::fact::{lifecycle, raft, region, snapshot},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::trigger::{EventPattern, PatternSpec};

use crate::{
    Store,
    event::{Body, Event, NodeId, SimulatorEvent},
};

pub const TABLE: &[PatternSpec<Store>] = &[
    PatternSpec {
        name: "restarted-while-applying-a-snapshot",
        doc: "A store restarted while it applied a snapshot whose index was within its old raft log.",
        make: || Box::new(RestartedWhileApplying::default()),
    },
    PatternSpec {
        name: "collection-wanted-while-building",
        doc: "The collector wanted to remove a snapshot whose files the region worker was about to use again.",
        make: || Box::new(CollectionWhileBuilding::default()),
    },
    PatternSpec {
        name: "restarted-store-asked-to-vote-early",
        doc: "Within an election timeout of its restart, a store was asked to vote while a leader held a lease.",
        make: || Box::new(EarlyVoteRequest::default()),
    },
    PatternSpec {
        name: "deleted-store-asked-for",
        doc: "A store asked for the address of a store that it had been connected to and whose record was deleted.",
        make: || Box::new(DeletedStoreResolved::default()),
    },
    PatternSpec {
        name: "registered-after-it-was-asked-for",
        doc: "A store registered after another store had asked for its address.",
        make: || Box::new(LateRegistration::default()),
    },
    PatternSpec {
        name: "split-child-left-alone",
        doc: "A store applied a split and left the child alone, because it already had another peer of that region.",
        make: || Box::new(ChildLeftAlone),
    },
    PatternSpec {
        name: "fresh-append-acknowledged",
        doc: "A peer acknowledged an append whose sync took at least 1 ms or had not ended.",
        make: || Box::new(FreshAppend::default()),
    },
    PatternSpec {
        name: "restarted-after-a-snapshot-took-its-sources",
        doc: "A store restarted while it applied a snapshot that had replaced the source region of a merge.",
        make: || Box::new(SnapshotReplacedSources::default()),
    },
    PatternSpec {
        name: "removed-peer-asked-after-a-newcomer-went",
        doc: "A store got a message for a removed peer after it had destroyed a newer peer that had no data.",
        make: || Box::new(NewerPeerDestroyed::default()),
    },
    PatternSpec {
        name: "snapshot-meets-cached-region",
        doc: "A store was about to apply a snapshot to a region that was in its cache.",
        make: || Box::new(cache::MeetsCachedRegion("apply-snapshot")),
    },
    PatternSpec {
        name: "rollback-meets-cached-region",
        doc: "A store was about to roll back the merge of a region that was in its cache.",
        make: || Box::new(cache::MeetsCachedRegion("rollback-merge")),
    },
    PatternSpec {
        name: "split-before-load-begins",
        doc: "A region split after its load into the cache was scheduled and before the load began.",
        make: || Box::new(cache::SplitBeforeLoad::default()),
    },
    PatternSpec {
        name: "load-scheduled-before-flush",
        doc: "A load into the cache was scheduled before the store had flushed all writes of the region to the engine.",
        make: || Box::new(cache::LoadBeforeFlush),
    },
    PatternSpec {
        name: "collection-held-by-history",
        doc: "A reader of a region from before its split kept the cache from collecting old versions.",
        make: || Box::new(cache::CollectionBlockedByReader),
    },
    PatternSpec {
        name: "blob-file-noted-with-a-way-back",
        doc: "A release that may be rolled back wrote a blob file, or an entry for one in the manifest.",
        make: || Box::new(release::WrittenBeforeRollback),
    },
    PatternSpec {
        name: "newer-blob-file-met",
        doc: "A store with a blob file of the newest header version started as a release that writes an older version.",
        make: || Box::new(release::StartWithBlobFile::new(|written, row| written == 3 && row.blob_header_written < 3)),
    },
    PatternSpec {
        name: "oldest-blob-file-met",
        doc: "A store with a blob file of the oldest header version started as a release that writes a newer version.",
        make: || Box::new(release::StartWithBlobFile::new(|written, row| written == 1 && row.blob_header_written > 1)),
    },
    PatternSpec {
        name: "started-again-after-a-refused-rollback",
        doc: "A store started as a release that reads its raft log, after an older release had refused the log.",
        make: || Box::new(release::StartAfterRefusedLog::default()),
    },
    PatternSpec {
        name: "demotion-names-a-learner",
        doc: "A force leader began to demote failed peers, and one of them was a learner.",
        make: || Box::new(recovery::LearnerDemoted),
    },
    PatternSpec {
        name: "newest-learner-destroyed",
        doc: "A force leader was elected whose region still had a learner that unsafe recovery had destroyed.",
        make: || Box::new(recovery::LearnerDestroyed::default()),
    },
    PatternSpec {
        name: "force-leader-refused-beside-another",
        doc: "A peer did not become force leader while another store had a force leader.",
        make: || Box::new(recovery::ForceLeaderRefused::default()),
    },
    PatternSpec {
        name: "newcomer-asked-again-in-its-term",
        doc: "An uninitialized peer voted, restarted, and was asked for its vote by another candidate of that term.",
        make: || Box::new(elections::SecondVoteRequest::default()),
    },
    PatternSpec {
        name: "leader-removed-with-one-voter-left",
        doc: "A leader applied its own removal, and its region has one voter left.",
        make: || Box::new(elections::LeaderRemoved::default()),
    },
    PatternSpec {
        name: "restoring-store-asked-to-vote",
        doc: "A store was asked for its vote while it was restored from a volume snapshot.",
        make: || Box::new(elections::VoteRequestWhileRestoring::default()),
    },
    PatternSpec {
        name: "elected-within-a-lease-too-long",
        doc: "A leader was elected while a lease of the configured length would still have been valid.",
        make: || Box::new(elections::ElectedWithinLease::default()),
    },
    PatternSpec {
        name: "deposed-leader-asked-again",
        doc: "A leader got a replica's read index request again after another leader had been elected.",
        make: || Box::new(elections::DeposedLeaderAskedAgain::default()),
    },
    PatternSpec {
        name: "elected-twice-in-a-term",
        doc: "A peer won an election in a term that it had already led before a restart.",
        make: || Box::new(elections::ElectedTwice::default()),
    },
    PatternSpec {
        name: "vote-asked-again-while-written",
        doc: "A split's child took over a vote and was asked for it again before the vote was durable.",
        make: || Box::new(elections::VoteAskedAgain::default()),
    },
    PatternSpec {
        name: "leader-removed-while-restoring",
        doc: "A leader applied its own removal while the stores were restored from volume snapshots.",
        make: || Box::new(elections::LeaderRemovedWhileRestoring::default()),
    },
    PatternSpec {
        name: "leader-lost-after-a-removal",
        doc: "A leader was lost when a removed replica was gone, and no other replica had applied the removal.",
        make: || Box::new(elections::LeaderLostAfterRemoval::default()),
    },
    PatternSpec {
        name: "load-of-a-merged-region",
        doc: "A store accepted to load a region into its cache after it had merged the region into another one.",
        make: || Box::new(cache::LoadAfterMerge::default()),
    },
    PatternSpec {
        name: "power-loss-while-segments-go",
        doc: "A store lost power while it deleted the second or a later segment of its raft log.",
        make: || Box::new(restart::PowerLossWhileSegmentsGo::default()),
    },
    PatternSpec {
        name: "power-loss-before-an-empty-region-is-reported",
        doc: "A store lost power after it had created an empty region, and before it reported the region.",
        make: || Box::new(restart::PowerLossBeforeReport::default()),
    },
    PatternSpec {
        name: "refused-after-an-unregistered-start",
        doc: "A store was refused a release after it had ended between its admission and its registration.",
        make: || Box::new(restart::RefusedAfterUnregisteredStart::default()),
    },
    PatternSpec {
        name: "started-after-a-failed-sync",
        doc: "A process started again with a log whose sync had failed, without a power loss in between.",
        make: || Box::new(restart::StartAfterFailedSync::default()),
    },
    PatternSpec {
        name: "power-loss-after-a-failed-sync",
        doc: "A process lost power after it had started again with a log whose sync had failed.",
        make: || Box::new(restart::PowerLossAfterFailedSync::default()),
    },
    PatternSpec {
        name: "safe-point-saved-but-not-reported",
        doc: "The placement driver started with a safe point that it had not reported.",
        make: || Box::new(restart::UnreportedSafePoint::default()),
    },
    PatternSpec {
        name: "restarted-while-restoring",
        doc: "A store started again while it was restored from a volume snapshot.",
        make: || Box::new(restart::RestartWhileRestoring::default()),
    },
    PatternSpec {
        name: "stop-outlasts-the-steps",
        doc: "After all other steps had ended, the run waited for a store that was stopping.",
        make: || Box::new(restart::StopOutlastsSteps::default()),
    },
];

/// The first and the last index of each log that a store found at its start.
#[derive(Default)]
struct RestartedWhileApplying {
    logs: SortedVectorMap<(NodeId, RegionId), (u64, u64)>,
}

impl EventPattern<Store> for RestartedWhileApplying {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => {
                self.logs.retain(|(node, _), _| *node != event.node);
                false
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Recovered { region, first, marks, .. })) => {
                let last = marks.0.last().map_or(0, |mark| mark.index);
                self.logs.insert((event.node, *region), (*first, last));
                false
            }
            Body::Node(Fact::Region(region::Fact::StateRecovered { region, state, index, .. })) => {
                let log = self.logs.get(&(event.node, region.id));
                state.as_str() == "applying" && log.is_some_and(|(first, last)| first <= index && index <= last)
            }
            _ => false,
        }
    }
}

/// The snapshot that each store is building.
#[derive(Default)]
struct CollectionWhileBuilding {
    building: SortedVectorMap<NodeId, (RegionId, u64, u64)>,
}

impl EventPattern<Store> for CollectionWhileBuilding {
    fn on(&mut self, event: &Event) -> bool {
        let Body::Node(Fact::Snapshot(fact)) = &event.body else { return false };
        match fact {
            snapshot::Fact::Generating { region, term, index, .. } => {
                self.building.insert(event.node, (*region, *term, *index));
                false
            }
            snapshot::Fact::Generated { .. } | snapshot::Fact::GenerateFailed { .. } => {
                self.building.remove(&event.node);
                false
            }
            snapshot::Fact::CollectWanted { region, term, index, .. } => {
                self.building.get(&event.node) == Some(&(*region, *term, *index))
            }
            _ => false,
        }
    }
}

/// The newest lease of each region: its holder, and the true time at which it ends.
#[derive(Default)]
struct EarlyVoteRequest {
    leases: SortedVectorMap<RegionId, (NodeId, u64)>,
}

impl EventPattern<Store> for EarlyVoteRequest {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => {
                self.leases.retain(|_, (node, _)| *node != event.node);
                false
            }
            Body::Node(Fact::Raft(raft::Fact::LeaseRenewed { region, from, until, .. })) => {
                let duration_ns = until.0.saturating_sub(from.0);
                self.leases.insert(*region, (event.node, event.time_ns + duration_ns));
                false
            }
            Body::Node(Fact::Raft(raft::Fact::LeaseRevoked { region, .. })) => {
                self.leases.remove(region);
                false
            }
            Body::Node(Fact::Raft(raft::Fact::VoteAsked { region, embargo, .. })) => {
                *embargo
                    && self
                        .leases
                        .get(region)
                        .is_some_and(|(node, until_ns)| *node != event.node && event.time_ns < *until_ns)
            }
            _ => false,
        }
    }
}

/// Existing connections, and stores whose record was deleted.
#[derive(Default)]
struct DeletedStoreResolved {
    connected: SortedVectorSet<(NodeId, StoreId)>,
    deleted: SortedVectorSet<StoreId>,
}

impl EventPattern<Store> for DeletedStoreResolved {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.connected.retain(|(node, _)| *node != event.node);
                false
            }
            Body::Node(Fact::Store(lifecycle::Fact::Connected { store })) => {
                self.connected.insert((event.node, *store));
                false
            }
            Body::Node(Fact::Placement(placement::Fact::StoreDeleted { store })) => {
                self.deleted.insert(*store);
                false
            }
            Body::Node(Fact::Store(lifecycle::Fact::ResolveAsked { store })) => {
                self.deleted.contains(store) && self.connected.contains(&(event.node, *store))
            }
            _ => false,
        }
    }
}

/// Registered stores, and stores that were asked for before they registered.
#[derive(Default)]
struct LateRegistration {
    registered: SortedVectorSet<StoreId>,
    wanted: SortedVectorSet<StoreId>,
}

impl EventPattern<Store> for LateRegistration {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Store(lifecycle::Fact::ResolveAsked { store })) if !self.registered.contains(store) => {
                self.wanted.insert(*store);
                false
            }
            Body::Node(Fact::Placement(placement::Fact::StorePut { store, .. })) => {
                self.registered.insert(*store) && self.wanted.contains(store)
            }
            _ => false,
        }
    }
}

struct ChildLeftAlone;

impl EventPattern<Store> for ChildLeftAlone {
    fn on(&mut self, event: &Event) -> bool {
        let Body::Node(Fact::Region(region::Fact::SplitChild { outcome, .. })) = &event.body else { return false };
        outcome.as_str() == "left-alone"
    }
}

/// The newest append of each region that the current incarnation of each process wrote.
#[derive(Default)]
struct FreshAppend {
    written: SortedVectorMap<(NodeId, RegionId), Append>,
}

struct Append {
    index: u64,
    time_ns: u64,
    /// The sync took at least [`SLOW_NS`].
    slow: bool,
    synced: bool,
    acknowledged: bool,
}

/// During a shorter sync, an early acknowledgement has hardly any effect.
const SLOW_NS: u64 = 1_000_000;

impl EventPattern<Store> for FreshAppend {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.written.retain(|(node, _), _| *node != event.node)
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Appended { region, marks, .. })) => {
                if let Some(last) = marks.0.last() {
                    let (index, time_ns) = (last.index, event.time_ns);
                    let append = Append { index, time_ns, slow: false, synced: false, acknowledged: false };
                    self.written.insert((event.node, *region), append);
                }
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Synced { .. })) => {
                let here = (event.node, RegionId::MIN)..=(event.node, RegionId::MAX);
                for (_, append) in self.written.range_mut(here).filter(|(_, append)| !append.synced) {
                    append.synced = true;
                    append.slow = event.time_ns.saturating_sub(append.time_ns) >= SLOW_NS;
                    if append.slow && append.acknowledged {
                        return true;
                    }
                }
            }
            Body::Node(Fact::Raft(raft::Fact::Acknowledged { region, index, .. })) => {
                if let Some(append) = self.written.get_mut(&(event.node, *region)) {
                    append.acknowledged |= *index >= append.index;
                    // If a peer acknowledges an append before the sync ends,
                    // `acknowledged-is-durable` reports this at once. Then the run stops, and the
                    // sync never ends.
                    return append.acknowledged && (append.slow || !append.synced);
                }
            }
            _ => {}
        }
        false
    }
}

/// Regions whose snapshot has replaced the sources of a merge and is not applied yet.
#[derive(Default)]
struct SnapshotReplacedSources {
    applying: SortedVectorSet<(NodeId, RegionId)>,
    /// Such regions at the last exit of their process.
    restarted: SortedVectorSet<(NodeId, RegionId)>,
}

impl EventPattern<Store> for SnapshotReplacedSources {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::SourceDestroyed { target, by, .. })) if by.as_str() == "snapshot" => {
                self.applying.insert((event.node, *target));
                false
            }
            Body::Node(Fact::Snapshot(snapshot::Fact::Applied { region, .. })) => {
                self.applying.remove(&(event.node, *region));
                false
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                let here = self.applying.iter().filter(|(node, _)| *node == event.node);
                self.restarted.retain(|(node, _)| *node != event.node);
                self.restarted.extend(here);
                self.applying.retain(|(node, _)| *node != event.node);
                false
            }
            Body::Node(Fact::Region(region::Fact::StateRecovered { region, state, .. })) => {
                state.as_str() == "applying" && self.restarted.contains(&(event.node, region.id))
            }
            _ => false,
        }
    }
}

/// Uninitialized peers, and the newest of those that were destroyed, by process and region.
#[derive(Default)]
struct NewerPeerDestroyed {
    uninitialized: SortedVectorMap<(NodeId, RegionId), PeerId>,
    destroyed: SortedVectorMap<(NodeId, RegionId), PeerId>,
}

impl EventPattern<Store> for NewerPeerDestroyed {
    fn on(&mut self, event: &Event) -> bool {
        let is_older = |destroyed: &SortedVectorMap<_, PeerId>, region, peer| {
            destroyed.get(&(event.node, region)).is_some_and(|destroyed| peer < *destroyed)
        };
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::PeerCreated { region, peer, initialized: false })) => {
                let returns = is_older(&self.destroyed, *region, *peer);
                self.uninitialized.insert((event.node, *region), *peer);
                returns
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) => {
                self.uninitialized.remove(&(event.node, region.id));
                false
            }
            Body::Node(Fact::Raft(raft::Fact::PeerDestroyed { region, peer, .. })) => {
                if self.uninitialized.get(&(event.node, *region)) == Some(peer) {
                    self.uninitialized.remove(&(event.node, *region));
                    self.destroyed.insert((event.node, *region), *peer);
                }
                false
            }
            Body::Node(Fact::Raft(raft::Fact::StaleMessage { region, to, .. })) => {
                is_older(&self.destroyed, *region, *to)
            }
            _ => false,
        }
    }
}
