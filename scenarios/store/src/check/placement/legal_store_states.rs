//! Checks that the record of a store passes through its states in order.
//!
//! A store may change between Up and Offline. A tombstone stays a tombstone. The placement driver
//! may delete only the record of a tombstone, and it never uses the store id again.

use node::{fact::Fact, pd::fact, region::StoreId};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const LEGAL_STORE_STATES: CheckSpec<Store> = CheckSpec {
    name: "legal-store-states",
    family: "placement",
    class: Class::Safety,
    property: "A tombstone stays a tombstone until its record is deleted, and a deleted store id never returns.",
    source: "pd's metapb.StoreState",
    topics: &[Topic::Placement],
    make: || Box::new(LegalStoreStates::default()),
};

#[derive(Default)]
struct LegalStoreStates {
    tombstone: SortedVectorMap<StoreId, bool>,
    deleted: SortedVectorSet<StoreId>,
    judged: u64,
}

impl Check<Store> for LegalStoreStates {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact::Fact::StorePut { store, state, .. })) => {
                self.judged += 1;
                let is_tombstone = state.as_str() == "tombstone";
                if self.deleted.contains(store) {
                    let detail = format!("store {store} becomes {state}, but its record was deleted before");
                    return Err(Violation::new("returned", detail));
                }
                if self.tombstone.insert(*store, is_tombstone) == Some(true) && !is_tombstone {
                    return Err(Violation::new(
                        "risen",
                        format!("store {store} becomes {state}, but it was a tombstone"),
                    ));
                }
            }
            Body::Node(Fact::Placement(fact::Fact::StoreDeleted { store })) => {
                self.judged += 1;
                self.deleted.insert(*store);
                // A store without a known state may have become a tombstone before the first event.
                if self.tombstone.remove(store) == Some(false) {
                    let detail = format!("the record of store {store} was deleted, but the store was not a tombstone");
                    return Err(Violation::new("deleted-alive", detail));
                }
            }
            // The placement driver may have saved a tombstone, and died before it reported the record.
            Body::Node(Fact::Placement(fact::Fact::Started { .. })) => {
                self.tombstone.retain(|_, is_tombstone| *is_tombstone)
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
