//! Checks that the placement driver does not remove the last replica with data.
//!
//! Voters can replace each other, and so can columnar learners. If the placement driver removes a
//! replica with data and keeps others of its kind, one of these must have data, too. If no table
//! wants columnar replicas in a range any more, it may remove all of them.
//!
//! A replica has data if it is in the region map of its store. The placement driver learns late
//! that a disk was lost: the store must return without the replica, and the leader of the region
//! must report it. Until then, a lost replica still counts as one with data.
//!
//! The placement driver may also decide from an old report, for example if its own earlier removal
//! has taken effect meanwhile. Such a request does no harm: it names the version of the region, and
//! the leader ignores it if the region has changed.

use std::sync::Arc;

use failpoints::mark;
use node::{
    fact::Fact,
    pd::fact,
    region::{Peer, PeerId, Region, RegionId, Role, StoreId},
    store::fact::{lifecycle, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    site::check as site,
};

/// The placement driver may need this long to learn that a disk was lost.
const LOSS_REPORTED_WITHIN_NS: u64 = 10_000_000_000;

pub const LAST_COPY_STAYS: CheckSpec<Store> = CheckSpec {
    name: "last-copy-stays",
    family: "placement",
    class: Class::Safety,
    property: "The placement driver does not remove the last replica with data while empty replicas of its kind stay.",
    source: "pd#4045",
    topics: &[Topic::Placement, Topic::Region, Topic::Disk, Topic::Store],
    make: || Box::new(LastCopyStays::default()),
};

#[derive(Default)]
struct LastCopyStays {
    /// Replicas with data, and their process.
    copies: SortedVectorMap<(RegionId, PeerId), NodeId>,
    /// Replicas that were lost with their disk, and the time of the loss.
    wiped_ns: SortedVectorMap<(RegionId, PeerId), u64>,
    /// The regions, as the placement driver knows them.
    regions: SortedVectorMap<RegionId, Arc<Region>>,
    /// The newest membership version of each region that a store has.
    newest_conf_ver: SortedVectorMap<RegionId, u64>,
    columnar: SortedVectorSet<StoreId>,
    /// Ranges of the tables that want columnar replicas.
    tables: SortedVectorMap<u64, Region>,
    judged: u64,
}

impl LastCopyStays {
    fn is_columnar(&self, peer: &Peer) -> bool {
        peer.role() == Role::Learner && self.columnar.contains(&peer.store)
    }

    /// The disk of a store was lost with all its replicas.
    fn wiped(&mut self, node: NodeId, now_ns: u64) {
        let gone = self.copies.iter().filter(|(_, on)| **on == node).map(|(&copy, _)| (copy, now_ns));
        self.wiped_ns.extend(gone);
        self.copies.retain(|_, on| *on != node);
    }

    /// Whether the placement driver may believe that a replica has data.
    fn seems_to_have_data(&self, copy: (RegionId, PeerId), now_ns: u64) -> bool {
        let is_recent = |lost_ns: &u64| now_ns - lost_ns <= LOSS_REPORTED_WITHIN_NS;
        self.copies.contains_key(&copy) || self.wiped_ns.get(&copy).is_some_and(is_recent)
    }

    fn removal(&mut self, id: RegionId, peer: PeerId, now_ns: u64, context: &CheckContext) -> Judged {
        let Some(region) = self.regions.get(&id) else { return Ok(()) };
        let Some(going) = region.peer(peer) else { return Ok(()) };
        let is_ignored = self.newest_conf_ver.get(&id).is_some_and(|newest| *newest > region.epoch.conf_ver);
        let columnar = self.is_columnar(going);
        let is_unwanted = columnar && !self.tables.values().any(|table| table.overlaps(region));
        if is_unwanted || (!columnar && going.role() == Role::Learner) {
            return Ok(());
        }
        let like = |other: &&Peer| {
            let alike = if columnar { self.is_columnar(other) } else { other.role() != Role::Learner };
            alike && other.id != peer
        };
        let rest: Vec<PeerId> = region.peers.iter().filter(like).map(|other| other.id).collect();
        self.judged += 1;
        let has_data = self.copies.contains_key(&(id, peer));
        let is_last =
            has_data && !rest.is_empty() && !rest.iter().any(|&other| self.seems_to_have_data((id, other), now_ns));
        mark!(context.marks(), site::REMOVAL_IS_IGNORED, is_last && is_ignored);
        if is_last && !is_ignored {
            let kind = if columnar { "columnar replica" } else { "voter" };
            let detail = format!(
                "the placement driver removes {kind} {peer} of region {id}, but the replicas {rest:?} have no data"
            );
            return Err(Violation::new("last-copy-removed", detail).at(kind));
        }
        Ok(())
    }
}

impl Check<Store> for LastCopyStays {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::RegionInserted { region, peer })) => {
                self.copies.insert((*region, *peer), event.node);
                self.wiped_ns.remove(&(*region, *peer));
            }
            Body::Node(Fact::Region(region::Fact::RegionRemoved { region, peer })) => {
                self.copies.remove(&(*region, *peer));
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) => {
                let newest = self.newest_conf_ver.entry(region.id).or_default();
                *newest = region.epoch.conf_ver.max(*newest);
            }
            // A restored region can have an earlier version.
            Body::Node(Fact::Store(lifecycle::Fact::Restoring { .. })) => self.newest_conf_ver.clear(),
            Body::Simulator(SimulatorEvent::DiskWiped {}) => self.wiped(event.node, event.time_ns),
            Body::Node(Fact::Placement(fact)) => match fact {
                fact::Fact::RegionKnown { region, .. } => {
                    self.regions.insert(region.id, region.clone());
                }
                fact::Fact::StorePut { store, columnar: true, .. } => {
                    self.columnar.insert(*store);
                }
                // The driver reports all rules after its start.
                fact::Fact::Started { .. } => self.tables.clear(),
                fact::Fact::RulePut { table, start, end, .. } => {
                    let range = Region { start: start.clone(), end: end.clone(), ..Region::default() };
                    self.tables.insert(*table, range);
                }
                fact::Fact::RuleRemoved { table } => {
                    self.tables.remove(table);
                }
                fact::Fact::RemovalAsked { region, peer, .. } => {
                    return self.removal(*region, *peer, event.time_ns, context);
                }
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
