//! Checks that an unsafe recovery demotes only lost voters.
//!
//! If it demoted a surviving voter, the placement driver would promote that peer again, but until then the region would
//! depend on a single store.

use harness::verdict::Class;
use node::{
    fact::Fact,
    pd::fact as placement,
    region::{Peer, PeerId, Role, StoreId},
    store::fact::recovery,
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const SURVIVORS_KEEP_THEIR_VOTES: CheckSpec<Store> = CheckSpec {
    name: "survivors-keep-their-votes",
    family: "placement",
    class: Class::Safety,
    property: "An unsafe recovery demotes no voter that still runs on a surviving store.",
    source: "TiKV's online unsafe recovery",
    topics: &[Topic::Placement, Topic::Recovery],
    make: || Box::new(SurvivorsKeepTheirVotes::default()),
};

#[derive(Default)]
struct SurvivorsKeepTheirVotes {
    failed: SortedVectorSet<StoreId>,
    /// The voters that ran when each force leader began its demotion.
    survivors: SortedVectorMap<PeerId, Vec<Peer>>,
    judged: u64,
}

impl Check<Store> for SurvivorsKeepTheirVotes {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(placement::Fact::RecoveryStoreFailed { store })) => {
                self.failed.insert(*store);
            }
            Body::Node(Fact::Recovery(recovery::Fact::DemotionStarted { region, peer, .. })) => {
                let processes = context.processes();
                let known = processes.replica(event.node, *region).and_then(|replica| replica.region.as_ref());
                let survives = |voter: &&Peer| {
                    voter.role() == Role::Voter && !self.failed.contains(&voter.store) && processes.runs(*region, voter)
                };
                let survivors = known.iter().flat_map(|known| &known.peers).filter(survives).copied().collect();
                self.survivors.insert(*peer, survivors);
            }
            Body::Node(Fact::Recovery(recovery::Fact::Demoted { region, peer })) if !self.failed.is_empty() => {
                self.judged += 1;
                let is_demoted = |voter: &Peer| region.peer(voter.id).is_some_and(|now| now.role() == Role::Learner);
                if let Some(Peer { id, store, .. }) = self.survivors.remove(peer).into_iter().flatten().find(is_demoted)
                {
                    let detail = format!("region {} demotes peer {id}, which runs on store {store}", region.id);
                    return Err(Violation::new("survivor-demoted", detail));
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
