//! Checks that the placement driver still has its records after a restart.
//!
//! The driver saves every record before it reports it. So after a restart it must find at least as many records as it
//! reported, apart from changes that it had no time to report. It syncs all records except region records, which
//! heartbeats repeat anyway. So a power loss may lose the regions that were saved since the last sync.

use node::{
    fact::Fact,
    pd::fact,
    region::{RegionId, StoreId},
};
use sorted_vector_map::SortedVectorSet;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const RESTART_KEEPS_RECORDS: CheckSpec<Store> = CheckSpec {
    name: "restart-keeps-records",
    family: "placement",
    class: Class::Safety,
    property: "After a restart, the placement driver has the records of stores and regions that it had before.",
    source: "the placement driver's guarantee to its clients",
    topics: &[Topic::Placement, Topic::Disk],
    make: || Box::new(RestartKeepsRecords::default()),
};

/// The records that one last change may have deleted before it was reported.
const UNREPORTED_MAX: usize = 2;

#[derive(Default)]
struct RestartKeepsRecords {
    stores: SortedVectorSet<StoreId>,
    regions: SortedVectorSet<RegionId>,
    /// The number of regions at the last sync.
    synced_regions: usize,
    /// Whether the power was lost since the last start.
    has_lost_power: bool,
    is_recovering: bool,
    /// The process of the placement driver.
    placement: Option<NodeId>,
    judged: u64,
}

impl RestartKeepsRecords {
    fn started(&mut self, stores: u64, regions: u64) -> Judged {
        let is_less = |found: u64, known: usize| known > 0 && (found == 0 || found as usize + UNREPORTED_MAX < known);
        self.judged += 1;
        let synced = if self.has_lost_power { self.synced_regions } else { usize::MAX };
        let (known_stores, known_regions) = (self.stores.len(), self.regions.len().min(synced));
        let (what, found, known) = if is_less(stores, known_stores) {
            ("stores", stores, known_stores)
        } else if is_less(regions, known_regions) && !self.is_recovering {
            ("regions", regions, known_regions)
        } else {
            return Ok(());
        };
        let detail = format!("the placement driver starts again with {found} {what}, and had {known} before");
        Err(Violation::new("records-lost", detail).at(what))
    }
}

impl Check<Store> for RestartKeepsRecords {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact)) => {
                self.placement = Some(event.node);
                match fact {
                    fact::Fact::Started { stores, regions } => {
                        self.started(*stores, *regions)?;
                        if std::mem::take(&mut self.has_lost_power) {
                            self.regions = SortedVectorSet::default();
                        }
                        (self.synced_regions, self.is_recovering) = (0, false);
                    }
                    fact::Fact::StorePut { store, .. } => {
                        self.stores.insert(*store);
                        self.synced_regions = self.regions.len();
                    }
                    fact::Fact::IdsReserved { .. } | fact::Fact::TimestampsReserved { .. } => {
                        self.synced_regions = self.regions.len();
                    }
                    fact::Fact::StoreDeleted { store } => drop(self.stores.remove(store)),
                    fact::Fact::RegionKnown { region, .. } => drop(self.regions.insert(region.id)),
                    fact::Fact::RegionDisplaced { region, .. } => drop(self.regions.remove(region)),
                    fact::Fact::RegionsForgotten { .. } => self.regions = SortedVectorSet::default(),
                    fact::Fact::RecoveryBegun { .. } => self.is_recovering = true,
                    _ => {}
                }
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { .. }) if self.placement == Some(event.node) => {
                self.has_lost_power = true;
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
