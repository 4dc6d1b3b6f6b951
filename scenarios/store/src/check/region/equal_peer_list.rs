//! Checks that a membership change has the same result on every replica.
//!
//! All replicas that have applied the change at one index of the log must have the same list of
//! peers.
//!
//! After an unsafe recovery, the checker forgets lost changes.

use std::sync::Arc;

use node::{
    fact::Fact,
    region::{Peer, Region, RegionId},
    store::fact::region,
};
use sorted_vector_map::{SortedVectorMap, map::Entry as Slot};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const EQUAL_PEER_LIST: CheckSpec<Store> = CheckSpec {
    name: "equal-peer-list",
    family: "region",
    class: Class::Safety,
    property: "A membership change gives the region the same list of peers on every replica.",
    source: "TiKV's check of region states across replicas",
    topics: &[Topic::Region, Topic::Recovery],
    make: || Box::new(EqualPeerList::default()),
};

#[derive(Default)]
struct EqualPeerList {
    /// The first result of each membership change, with the number of its event.
    results: SortedVectorMap<(RegionId, u64), (Arc<Region>, u64)>,
    judged: u64,
}

impl Check<Store> for EqualPeerList {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            self.results.retain(|(region, index), _| *region != cut.region || *index < cut.from);
            return Ok(());
        }
        let Body::Node(Fact::Region(region::Fact::ConfChanged { region, peer, index, .. })) = &event.body else {
            return Ok(());
        };
        self.judged += 1;
        match self.results.entry((region.id, *index)) {
            Slot::Vacant(slot) => {
                slot.insert((region.clone(), event.seq));
                Ok(())
            }
            Slot::Occupied(slot) if sorted(&slot.get().0) == sorted(region) => Ok(()),
            Slot::Occupied(slot) => {
                let (other, seq) = slot.get();
                let detail = format!(
                    "the membership change at index {index} has two results: peer {peer} has {region}; another peer \
                     has {other}"
                );
                Err(Violation::new("peer-lists-differ", detail).against(*seq, "this is the other result"))
            }
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

fn sorted(region: &Region) -> Vec<Peer> {
    let mut peers = region.peers.clone();
    peers.sort_unstable();
    peers
}
