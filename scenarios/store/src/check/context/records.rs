//! Tracks the store and region records that the placement driver has reported since it last started.
//!
//! Reports from before a restart are unreliable, because the driver may crash between saving a record and reporting it.

use std::sync::Arc;

use node::{
    fact::Text,
    pd::fact::Fact,
    region::{Region, RegionId, StoreId},
};
use sorted_vector_map::SortedVectorMap;

#[derive(Default)]
pub struct Records {
    stores: SortedVectorMap<StoreId, StoreRecord>,
    regions: SortedVectorMap<RegionId, Arc<Region>>,
}

pub struct StoreRecord {
    /// `up`, `offline` or `tombstone`.
    pub state: Text,
    pub is_columnar: bool,
}

impl StoreRecord {
    pub fn is_up(&self) -> bool {
        self.state.as_str() == "up"
    }
}

impl Records {
    pub fn store(&self, store: StoreId) -> Option<&StoreRecord> {
        self.stores.get(&store)
    }

    pub fn region(&self, region: RegionId) -> Option<&Region> {
        self.regions.get(&region).map(|region| &**region)
    }

    pub(super) fn on(&mut self, fact: &Fact) {
        match fact {
            Fact::Started { .. } => *self = Self::default(),
            Fact::StorePut { store, state, columnar, .. } => {
                let record = StoreRecord { state: state.clone(), is_columnar: *columnar };
                self.stores.insert(*store, record);
            }
            Fact::StoreDeleted { store } => drop(self.stores.remove(store)),
            Fact::RegionKnown { region, .. } => drop(self.regions.insert(region.id, region.clone())),
            Fact::RegionDisplaced { region, .. } => drop(self.regions.remove(region)),
            Fact::RegionsForgotten { .. } => self.regions.clear(),
            _ => {}
        }
    }
}
