//! Checks that the placement driver has a record of every store on which a region has a peer.
//!
//! A peer on a store without a record is useless, so the placement driver has to remove it. The checker
//! examines the newest configuration of each region at the end of the run.

use std::sync::Arc;

use failpoints::mark;
use node::{
    fact::Fact,
    pd::fact as placement,
    region::{Region, RegionId, StoreId},
    store::fact::{lifecycle, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, SimulatorEvent, Topic},
    site::check as site,
};

pub const PEERS_HAVE_STORES: CheckSpec<Store> = CheckSpec {
    name: "peers-have-stores",
    family: "region",
    class: Class::Safety,
    property: "At the end of the run, the placement driver has a record of every store on which a region has a peer.",
    source: "pd#3664",
    topics: &[Topic::Region, Topic::Store, Topic::Placement, Topic::Recovery, Topic::Plan],
    make: || Box::new(PeersHaveStores::default()),
};

#[derive(Default)]
struct PeersHaveStores {
    newest: SortedVectorMap<RegionId, Arc<Region>>,
    records: SortedVectorSet<StoreId>,
    /// The stores that have started. Each of them has a record.
    confirmed: SortedVectorSet<StoreId>,
    /// The events that deleted a record.
    deleted: SortedVectorMap<StoreId, u64>,
    judged: u64,
}

impl PeersHaveStores {
    fn learn(&mut self, region: &Arc<Region>) {
        let age = |region: &Region| (region.epoch.version, region.epoch.conf_ver);
        let known = self.newest.entry(region.id).or_insert_with(|| region.clone());
        if age(known) < age(region) {
            *known = region.clone();
        }
    }

    fn judge(&mut self) -> Judged {
        self.judged += 1;
        for region in self.newest.values() {
            // If a newer region has its range, the region no longer exists.
            let newer = |other: &&Arc<Region>| other.epoch.version > region.epoch.version && other.overlaps(region);
            let gone = || self.newest.values().find(newer).is_some();
            let has_record = |store| self.records.contains(store) || self.confirmed.contains(store);
            if let Some(peer) = region.peers.iter().find(|peer| !has_record(&peer.store))
                && !gone()
            {
                let detail = format!(
                    "region {} has a peer on store {}, but the placement driver has no record of this store",
                    region.id, peer.store
                );
                let violation = Violation::new("unknown-store", detail);
                return Err(match self.deleted.get(&peer.store) {
                    Some(&seq) => violation.against(seq, "the placement driver deleted the record here"),
                    None => violation,
                });
            }
        }
        Ok(())
    }
}

impl Check<Store> for PeersHaveStores {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if context.cuts().new_cut().is_some() {
            // Forget configurations that only lost stores knew.
            let before = std::mem::take(&mut self.newest);
            context.cuts().surviving_regions().for_each(|region| self.learn(region));
            let is_forgotten = |known: &Arc<Region>| {
                let left = self.newest.get(&known.id);
                left.is_none_or(|left| known.peers.iter().any(|peer| left.peer(peer.id).is_none()))
            };
            mark!(context.marks(), site::REPLICA_IS_FORGOTTEN, before.values().any(is_forgotten));
        }
        match &event.body {
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) if region.is_initialized() => {
                self.learn(region);
            }
            Body::Node(Fact::Placement(placement::Fact::StorePut { store, .. })) => {
                self.records.insert(*store);
            }
            // The placement driver has confirmed the record. It may have died before it reported it.
            Body::Node(Fact::Store(lifecycle::Fact::Started { store, .. })) => {
                let is_silent = !self.records.is_empty() && !self.records.contains(store);
                mark!(context.marks(), site::RECORD_IS_NOT_REPORTED, is_silent);
                self.confirmed.insert(*store);
            }
            Body::Node(Fact::Placement(placement::Fact::StoreDeleted { store })) => {
                self.records.remove(store);
                self.confirmed.remove(store);
                self.deleted.insert(*store, event.seq);
            }
            // If the events have no placement driver, the records are unknown.
            Body::Simulator(SimulatorEvent::ConvergeEnded { .. })
                if context.begins_with_new_cluster() && !self.records.is_empty() =>
            {
                return self.judge();
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
