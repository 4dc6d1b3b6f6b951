//! Checks that a peer on a columnar store never has a vote.
//!
//! Columnar stores replicate slowly and may lag far behind. A region with a voter there could lose
//! its majority or elect a leader that serves no writes.

use node::{
    fact::Fact,
    pd::fact as placement,
    region::{Role, StoreId},
    store::fact::{lifecycle, raft, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const COLUMNAR_PEERS_NEVER_VOTE: CheckSpec<Store> = CheckSpec {
    name: "columnar-peers-never-vote",
    family: "region",
    class: Class::Safety,
    property: "A peer on a columnar store is a learner: it neither votes nor leads.",
    source: "TiFlash: Huang et al. 2020, section 4",
    topics: &[Topic::Region, Topic::Raft, Topic::Store, Topic::Placement],
    make: || Box::new(ColumnarPeers::default()),
};

#[derive(Default)]
struct ColumnarPeers {
    columnar: SortedVectorSet<StoreId>,
    stores: SortedVectorMap<NodeId, StoreId>,
    judged: u64,
}

impl ColumnarPeers {
    fn is_columnar(&self, node: NodeId) -> bool {
        !self.columnar.is_empty() && self.stores.get(&node).is_some_and(|store| self.columnar.contains(store))
    }
}

impl Check<Store> for ColumnarPeers {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(placement::Fact::StorePut { store, columnar: true, .. })) => {
                self.columnar.insert(*store);
            }
            Body::Node(Fact::Store(lifecycle::Fact::Identified { store })) => {
                self.stores.insert(event.node, *store);
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) if !self.columnar.is_empty() => {
                let is_here = |store| self.columnar.contains(&store);
                self.judged += region.peers.iter().filter(|peer| is_here(peer.store)).count() as u64;
                let voter = region.peers.iter().find(|peer| is_here(peer.store) && peer.role() != Role::Learner);
                if let Some(voter) = voter {
                    let (peer, store, id) = (voter.id, voter.store, region.id);
                    let detail = format!("peer {peer} of region {id} on the columnar store {store} has a vote");
                    return Err(Violation::new("columnar-voter", detail));
                }
            }
            Body::Node(Fact::Raft(
                raft::Fact::VoteSent { region, peer, .. } | raft::Fact::Elected { region, peer, .. },
            )) if self.is_columnar(event.node) => {
                let name = context.node_name(event.node);
                let detail = format!("peer {peer} of region {region} on the columnar store {name} votes or leads");
                return Err(Violation::new("columnar-vote", detail));
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
