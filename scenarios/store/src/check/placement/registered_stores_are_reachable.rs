//! Checks that no live store has blocked another live and registered store at the end of the run.
//!
//! A store may block another one permanently only if the placement driver has a tombstone for it. A store without a
//! record may still register later.

use node::{fact::Fact, pd::fact as placement, region::StoreId, store::fact::lifecycle};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const REGISTERED_STORES_ARE_REACHABLE: CheckSpec<Store> = CheckSpec {
    name: "registered-stores-are-reachable",
    family: "placement",
    class: Class::Liveness,
    property: "At the end of the run, no live store has blocked another live and registered store.",
    source: "tikv#19980",
    topics: &[Topic::Store, Topic::Placement, Topic::Process, Topic::Plan],
    make: || Box::new(RegisteredStoresAreReachable::default()),
};

#[derive(Default)]
struct RegisteredStoresAreReachable {
    blocked: SortedVectorSet<(NodeId, StoreId)>,
    /// The store of each running process.
    live: SortedVectorMap<NodeId, StoreId>,
    registered: SortedVectorSet<StoreId>,
    judged: u64,
}

impl Check<Store> for RegisteredStoresAreReachable {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Store(lifecycle::Fact::Started { store, .. })) => {
                self.live.insert(event.node, *store);
            }
            Body::Node(Fact::Store(lifecycle::Fact::Blocked { store })) => {
                self.blocked.insert((event.node, *store));
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.live.remove(&event.node);
                self.blocked.retain(|(node, _)| *node != event.node);
            }
            Body::Node(Fact::Placement(placement::Fact::StorePut { store, state, .. })) => {
                if state.as_str() == "tombstone" {
                    self.registered.remove(store);
                } else {
                    self.registered.insert(*store);
                }
            }
            Body::Node(Fact::Placement(placement::Fact::StoreDeleted { store })) => {
                self.registered.remove(store);
            }
            Body::Simulator(SimulatorEvent::ConvergeEnded { .. }) => {
                self.judged += 1;
                let is_live = |store: &StoreId| self.live.values().any(|live| live == store);
                let wrong = self.blocked.iter().find(|(_, store)| self.registered.contains(store) && is_live(store));
                if let Some((node, store)) = wrong {
                    let detail =
                        format!("{} has blocked store {store}, which is live and registered", context.node_name(*node));
                    return Err(Violation::new("blocked", detail));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
