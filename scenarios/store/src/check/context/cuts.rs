//! Tracks the committed entries that unsafe recovery loses.
//!
//! A force leader continues with its own log. The committed entries that are not in this log are
//! lost, and new entries take their indexes. The point at which the log continues is called a cut.
//! A cut is legal only if no surviving voter has the first lost entry.
//!
//! The checkers learn which peer has which entries from the facts about logs and applied entries. They ignore the
//! store's own report of the loss, because it may be wrong. A store that was declared failed counts as having no
//! entries, and so does a wiped disk.
//!
//! A force leader can also commit a merge that only lost stores had rolled back. That cuts the log of
//! the source at the rollback.
//!
//! If no store has a peer of a region any more, unsafe recovery creates an empty region in its
//! range. The writes of the old region are then lost, unless a split or a merge had moved their keys
//! to a surviving region.

use std::sync::Arc;

use bytes::Bytes;
use failpoints::{Points, mark};
use node::{
    fact::{Fact, Mark},
    pd::fact as placement,
    raftlog::fact as raftlog,
    region::{Epoch, Peer, PeerId, Region, RegionId, Role, StoreId},
    store::fact::{apply, lifecycle, raft, recovery, region, snapshot},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::{
    super::{log_ring::LogRing, reference::Reference},
    client_ops::ClientOps,
};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent},
    site::check as site,
};

/// The number of indexes for which the terms of entries are kept.
const KEPT_INDEXES: usize = 8192;

#[derive(Default)]
pub struct Cuts {
    /// The cut that the current event made.
    new_cut: Option<Cut>,
    nodes: SortedVectorMap<StoreId, NodeId>,
    /// The logs of surviving peers.
    logs: SortedVectorMap<(RegionId, PeerId), Log>,
    committed: SortedVectorMap<RegionId, Committed>,
    /// The newest region of each surviving peer, and the incarnation that reported it.
    surviving: SortedVectorMap<(NodeId, RegionId), (u32, Arc<Region>)>,
    /// The newest description of each region that any peer has reported.
    newest: SortedVectorMap<RegionId, Arc<Region>>,
    failed_stores: SortedVectorSet<StoreId>,
    /// The processes of failed stores. They may still run, but their data does not count.
    failed_nodes: SortedVectorSet<NodeId>,
    /// The stores that have lost their disks, and that no recovery has declared failed, each with the regions in which
    /// it knew that it had a voter.
    undeclared_losses: SortedVectorMap<StoreId, Vec<Arc<Region>>>,
    had_force_leader: SortedVectorSet<RegionId>,
    /// The indexes of the entries that rolled back a merge, by source.
    rollbacks: SortedVectorSet<(RegionId, u64)>,
}

/// The loss of the newest entries of a region.
#[derive(Clone, Debug)]
pub struct Cut {
    pub region: RegionId,
    /// The first index whose entry is lost.
    pub from: u64,
    /// The last entry of the force leader.
    pub last_index: u64,
    /// The term of the force leader. After a lost rollback, the first term that the source may repeat.
    pub term: u64,
    /// The epoch of the region at the force leader. Newer epochs are lost.
    pub epoch: Epoch,
    /// A surviving voter that has the first lost entry.
    pub held_by: Option<PeerId>,
    /// The timestamps of the lost writes.
    pub lost: Vec<u64>,
    /// A region in whose range any data may be lost, whichever region it was written in: an empty
    /// region, or one whose data is uncertain.
    pub lost_range: Option<Arc<Region>>,
}

struct Log {
    node: NodeId,
    terms: LogRing<u64>,
    last: u64,
    /// Entries up to here are applied or in a snapshot.
    covered: u64,
}

struct Committed {
    terms: LogRing<u64>,
    last: u64,
}

impl Cuts {
    /// The cut that the current event made. The event has the topic `Recovery`, or `Region` if it commits a merge.
    pub fn new_cut(&self) -> Option<&Cut> {
        self.new_cut.as_ref()
    }

    /// The regions of surviving stores, as each peer knows its region.
    pub fn surviving_regions(&self) -> impl Iterator<Item = &Arc<Region>> {
        self.surviving.values().map(|(_, region)| region)
    }

    /// The newest description of each surviving region, by start key. Regions that a newer region
    /// overlaps no longer exist.
    pub fn newest_surviving_regions(&self) -> Vec<Arc<Region>> {
        let mut by_id: SortedVectorMap<RegionId, &Arc<Region>> = SortedVectorMap::new();
        for region in self.surviving_regions() {
            let newest = by_id.entry(region.id).or_insert(region);
            if (newest.epoch.version, newest.epoch.conf_ver) < (region.epoch.version, region.epoch.conf_ver) {
                *newest = region;
            }
        }
        let is_replaced = |region: &Region| {
            by_id.values().any(|other| {
                other.id != region.id && other.epoch.version > region.epoch.version && other.overlaps(region)
            })
        };
        let mut regions: Vec<_> =
            by_id.values().filter(|region| !is_replaced(region)).map(|region| Arc::clone(region)).collect();
        regions.sort_by(|a, b| a.start.cmp(&b.start));
        regions
    }

    /// Whether an unsafe recovery declared the store failed.
    pub fn is_failed_store(&self, store: StoreId) -> bool {
        self.failed_stores.contains(&store)
    }

    /// The stores that have lost their disks, and that no recovery has declared failed. A recovery waits for them in
    /// vain, whenever the loss happened. The next one must name them.
    pub(crate) fn undeclared_losses(&self) -> impl Iterator<Item = StoreId> {
        self.undeclared_losses.keys().copied()
    }

    /// Whether a voter of the region is on one of the [undeclared losses](Self::undeclared_losses).
    pub(crate) fn has_lost_voter(&self, region: &Region) -> bool {
        self.undeclared_losses().any(|store| has_voter_on(region, store))
    }

    /// The regions that had a voter on an undeclared loss, as that store or the survivors knew them. They may overlap.
    pub(crate) fn regions_with_lost_voters(&self) -> Vec<Arc<Region>> {
        let mut regions = self.newest_surviving_regions();
        regions.retain(|region| self.has_lost_voter(region));
        regions.extend(self.undeclared_losses.values().flatten().cloned());
        regions
    }

    /// Whether a store is a member of the region, or has a peer in its range.
    pub(crate) fn shares_region(&self, store: StoreId, region: &Region) -> bool {
        let has_peer_in_range = |node: &NodeId| self.regions_of(*node).any(|own| own.overlaps(region));
        region.peer_on(store).is_some() || self.nodes.get(&store).is_some_and(has_peer_in_range)
    }

    fn regions_of(&self, node: NodeId) -> impl Iterator<Item = &Arc<Region>> {
        self.surviving.iter().filter(move |((other, _), _)| *other == node).map(|(_, (_, region))| region)
    }

    /// Whether a region ever had a force leader.
    pub fn had_force_leader(&self, region: RegionId) -> bool {
        self.had_force_leader.contains(&region)
    }

    /// Whether a peer exists on a surviving store.
    pub fn has_surviving_peer(&self, region: RegionId, peer: PeerId) -> bool {
        self.logs.contains_key(&(region, peer))
    }

    #[inline]
    pub(super) fn on(&mut self, event: &Event, reference: Option<&mut Reference>, ops: &ClientOps, points: &Points) {
        self.new_cut = None;
        let survives = self.failed_nodes.is_empty() || !self.failed_nodes.contains(&event.node);
        match &event.body {
            Body::Node(Fact::RaftLog(raftlog::Fact::Appended { region, peer, marks, .. })) if survives => {
                self.log(event.node, *region, *peer).append(&marks.0);
            }
            Body::Node(Fact::Apply(apply::Fact::Applied { region, peer, index, term, .. })) => {
                if let Some(log) = self.logs.get_mut(&(*region, *peer)) {
                    log.covered = *index;
                }
                let new = || Committed { terms: LogRing::new(KEPT_INDEXES), last: 0 };
                let committed = self.committed.entry(*region).or_insert_with(new);
                if *index > committed.last {
                    committed.last = *index;
                    if let Some(slot) = committed.terms.slot(*index) {
                        *slot = Some(*term);
                    }
                }
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Recovered { region, peer, marks, .. })) if survives => {
                let log = self.log(event.node, *region, *peer);
                *log = Log { covered: log.covered, ..Log::new(event.node) };
                log.append(&marks.0);
            }
            Body::Node(Fact::Raft(raft::Fact::PeerRecovered { region, peer, applied, .. })) if survives => {
                self.log(event.node, *region, *peer).covered = *applied;
            }
            Body::Node(Fact::Raft(raft::Fact::PeerDestroyed { region, peer, .. })) => {
                self.logs.remove(&(*region, *peer));
                self.surviving.remove(&(event.node, *region));
            }
            // The store was killed while it destroyed the peer. The rest of the log goes now.
            Body::Node(Fact::Region(region::Fact::StateRecovered { region, peer, state, .. }))
                if state.as_str() == "tombstone" =>
            {
                self.logs.remove(&(region.id, *peer));
            }
            Body::Node(Fact::Snapshot(snapshot::Fact::ApplyStarted { region, peer, index, .. })) if survives => {
                *self.log(event.node, *region, *peer) = Log { last: *index, covered: *index, ..Log::new(event.node) };
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) if survives && region.is_initialized() => {
                self.surviving.insert((event.node, region.id), (event.incarnation, region.clone()));
                let newest = self.newest.entry(region.id).or_insert_with(|| region.clone());
                if (newest.epoch.version, newest.epoch.conf_ver) < (region.epoch.version, region.epoch.conf_ver) {
                    *newest = region.clone();
                }
            }
            Body::Node(Fact::Store(lifecycle::Fact::Started { store, .. })) => {
                self.nodes.insert(*store, event.node);
                // After a restart, the store has reported all regions that it still has.
                let is_there = |node, incarnation| node != event.node || incarnation == event.incarnation;
                let before = self.surviving.len();
                self.surviving.retain(|(node, _), (incarnation, _)| is_there(*node, *incarnation));
                mark!(points, site::REGION_IS_LOST_AT_A_START, self.surviving.len() < before);
                match self.failed_stores.contains(store) {
                    true => self.fail(event.node),
                    false => drop(self.failed_nodes.remove(&event.node)),
                }
            }
            Body::Node(Fact::Placement(placement::Fact::RecoveryStoreFailed { store })) => {
                self.failed_stores.insert(*store);
                self.undeclared_losses.remove(store);
                if let Some(&node) = self.nodes.get(store) {
                    self.fail(node);
                }
            }
            Body::Node(Fact::Region(region::Fact::MergeCommitted { region, source, commit, .. }))
                if self.had_force_leader(*region) =>
            {
                let rollback = self.rollbacks.range((*source, *commit)..(*source, u64::MAX)).next();
                if let Some(&(_, index)) = rollback {
                    mark!(points, site::ROLLBACK_IS_LOST);
                    // The survivor has the entry that prepared the merge, so only later terms can occur again.
                    let prepared_in = self.committed.get(source).and_then(|committed| committed.terms.get(*commit));
                    let term = prepared_in.map_or(0, |term| term + 1);
                    self.cut(event.node, *source, Some(index), (*commit, term), reference);
                }
            }
            Body::Node(Fact::Region(region::Fact::MergeRolledBack { region, index, .. })) if survives => {
                self.rollbacks.insert((*region, *index));
            }
            Body::Node(Fact::Recovery(fact)) => self.recovery(event.node, fact, reference, ops, points),
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                for (&store, &node) in &self.nodes {
                    if node == event.node && !self.failed_stores.contains(&store) {
                        let regions = self.regions_of(node).filter(|region| has_voter_on(region, store)).cloned();
                        self.undeclared_losses.insert(store, regions.collect());
                    }
                }
                // The process may start a new store, which does not fail with the old one.
                self.nodes.retain(|_, node| *node != event.node);
                self.failed_nodes.remove(&event.node);
                self.forget_data(event.node);
            }
            _ => {}
        }
    }

    fn log(&mut self, node: NodeId, region: RegionId, peer: PeerId) -> &mut Log {
        self.logs.entry((region, peer)).or_insert_with(|| Log::new(node))
    }

    fn fail(&mut self, node: NodeId) {
        self.failed_nodes.insert(node);
        self.forget_data(node);
    }

    fn forget_data(&mut self, node: NodeId) {
        self.logs.retain(|_, log| log.node != node);
        self.surviving.retain(|(other, _), _| *other != node);
    }

    fn recovery(
        &mut self,
        node: NodeId,
        fact: &recovery::Fact,
        reference: Option<&mut Reference>,
        ops: &ClientOps,
        points: &Points,
    ) {
        match fact {
            recovery::Fact::ForceLeaderEntered { region, peer, term, last_index, .. } => {
                self.had_force_leader.insert(*region);
                mark!(
                    points,
                    site::MERGE_SOURCE_COMES_BACK,
                    reference.as_ref().is_some_and(|it| it.is_merged(*region))
                );
                let from = self.first_lost(*region, *peer);
                self.cut(node, *region, from, (*last_index, *term), reference);
            }
            recovery::Fact::EmptyRegionCreated { region, .. } => {
                let survives = |id: RegionId| self.surviving.keys().any(|(_, other)| *other == id);
                let old = self.newest.values().filter(|other| other.id != region.id && other.overlaps(region));
                let old: Vec<RegionId> = old.map(|other| other.id).collect();
                let lost_regions: Vec<RegionId> = old.iter().copied().filter(|id| !survives(*id)).collect();
                let lost_range = (lost_regions.len() == old.len()).then(|| region.clone());
                let mut lost = Vec::new();
                if let Some(reference) = reference {
                    let keys = self.surviving_keys(reference, region);
                    let write_survives = |timestamp| {
                        let write = ops.write(timestamp);
                        let is_held =
                            write.is_some_and(|write| write.edits.iter().all(|edit| keys.contains(&edit.key)));
                        mark!(points, site::WRITE_OUTLIVES_ITS_REGION, is_held);
                        is_held
                    };
                    lost_regions.iter().for_each(|id| lost.extend(reference.remove_except(*id, write_survives)));
                }
                self.newest.retain(|id, _| !lost_regions.contains(id));
                let (region, epoch) = (region.id, region.epoch);
                self.new_cut =
                    Some(Cut { region, from: 0, last_index: 0, term: 0, epoch, held_by: None, lost, lost_range });
            }
            _ => {}
        }
    }

    /// The keys that surviving regions hold outside the range of a new, empty region.
    fn surviving_keys(&self, reference: &Reference, empty: &Region) -> SortedVectorSet<Bytes> {
        let mut keys = SortedVectorSet::new();
        for region in self.newest_surviving_regions() {
            for key in reference.keys(region.id).filter(|key| region.contains(key) && !empty.contains(key)) {
                keys.insert(Bytes::copy_from_slice(key));
            }
        }
        keys
    }

    /// Makes a cut. The log on `node` continues after `last_index` in `term`, and `from` is the first lost entry.
    fn cut(
        &mut self,
        node: NodeId,
        region: RegionId,
        from: Option<u64>,
        (last_index, term): (u64, u64),
        reference: Option<&mut Reference>,
    ) {
        let known = self.surviving.get(&(node, region)).map(|(_, region)| region.clone());
        let held_by = from.and_then(|from| self.holder(region, from, known.as_deref()));
        let from = from.unwrap_or(last_index + 1);
        self.rollbacks.retain(|(id, index)| *id != region || *index < from);
        if let Some(committed) = self.committed.get_mut(&region) {
            committed.terms.truncate(from);
            committed.last = committed.last.min(from - 1);
        }
        let (mut lost, mut is_certain) = (Vec::new(), true);
        if let Some(reference) = reference {
            lost = reference.undo_from(region, from);
            is_certain = reference.is_certain(region);
        }
        let epoch = known.as_ref().map_or_else(Epoch::default, |region| region.epoch);
        let lost_range = known.filter(|_| !is_certain);
        self.new_cut = Some(Cut { region, from, last_index, term, epoch, held_by, lost, lost_range });
        self.newest.retain(|id, known| *id != region || known.epoch.version <= epoch.version);
    }

    /// The first committed entry that is not in the log of a peer.
    fn first_lost(&self, region: RegionId, peer: PeerId) -> Option<u64> {
        let (log, committed) = (self.logs.get(&(region, peer))?, self.committed.get(&region)?);
        (log.covered + 1..=committed.last).find(|&index| {
            let own = log.terms.get(index).filter(|_| index <= log.last);
            committed.terms.get(index).is_some_and(|term| own != Some(term))
        })
    }

    /// A surviving voter that has a committed entry.
    fn holder(&self, region: RegionId, index: u64, known: Option<&Region>) -> Option<PeerId> {
        let term = self.committed.get(&region)?.terms.get(index)?;
        let is_voter = |peer: &&Peer| peer.role() != Role::Learner;
        let voters = known?.peers.iter().filter(is_voter);
        let has_entry = |peer: &Peer| {
            let log = self.logs.get(&(region, peer.id));
            log.is_some_and(|log| log.covered >= index || (index <= log.last && log.terms.get(index) == Some(term)))
        };
        voters.copied().find(has_entry).map(|peer| peer.id)
    }
}

fn has_voter_on(region: &Region, store: StoreId) -> bool {
    region.peers.iter().any(|peer| peer.store == store && peer.role() != Role::Learner)
}

impl Log {
    fn new(node: NodeId) -> Log {
        Log { node, terms: LogRing::new(KEPT_INDEXES), last: 0, covered: 0 }
    }

    fn append(&mut self, marks: &[Mark]) {
        for mark in marks {
            if let Some(slot) = self.terms.slot(mark.index) {
                *slot = Some(mark.term);
            }
            self.last = mark.index;
        }
    }
}
