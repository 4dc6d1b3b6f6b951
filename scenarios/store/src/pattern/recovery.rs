//! Trigger patterns that involve unsafe recovery.

use std::sync::Arc;

use node::{
    fact::Fact,
    region::{PeerId, Region, RegionId, Role},
    store::fact::{recovery, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::EventPattern;
use crate::{
    Store,
    event::{Body, Event, NodeId, SimulatorEvent},
};

pub(super) struct LearnerDemoted;

impl EventPattern<Store> for LearnerDemoted {
    fn on(&mut self, event: &Event) -> bool {
        let Body::Node(Fact::Recovery(recovery::Fact::DemotionStarted { learners, .. })) = &event.body else {
            return false;
        };
        *learners > 0
    }
}

#[derive(Default)]
pub(super) struct LearnerDestroyed {
    /// The newest region of each peer.
    regions: SortedVectorMap<(NodeId, RegionId), Arc<Region>>,
    /// Learners that unsafe recovery destroyed.
    destroyed: SortedVectorSet<PeerId>,
}

impl EventPattern<Store> for LearnerDestroyed {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) => {
                self.regions.insert((event.node, region.id), region.clone());
                false
            }
            Body::Node(Fact::Recovery(recovery::Fact::PeerTombstoned { region, peer })) => {
                let known = self.regions.get(&(event.node, *region)).and_then(|region| region.peer(*peer));
                if known.is_some_and(|peer| peer.role() == Role::Learner) {
                    self.destroyed.insert(*peer);
                }
                false
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderEntered { region, .. })) => {
                let region = self.regions.get(&(event.node, *region));
                region.is_some_and(|region| region.peers.iter().any(|peer| self.destroyed.contains(&peer.id)))
            }
            _ => false,
        }
    }
}

#[derive(Default)]
pub(super) struct ForceLeaderRefused {
    force_leaders: SortedVectorSet<(NodeId, RegionId)>,
    /// Processes that refused a force leader of their newest recovery plan.
    refused: SortedVectorSet<NodeId>,
}

impl EventPattern<Store> for ForceLeaderRefused {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Recovery(recovery::Fact::PlanReceived { .. })) => {
                self.refused.remove(&event.node);
                false
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.refused.remove(&event.node);
                self.force_leaders.retain(|(node, _)| *node != event.node);
                false
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderEntered { region, .. })) => {
                self.force_leaders.insert((event.node, *region));
                self.refused.iter().any(|node| *node != event.node)
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderExited { region, .. })) => {
                self.force_leaders.remove(&(event.node, *region));
                false
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderRefused { .. })) => {
                self.refused.insert(event.node);
                self.force_leaders.iter().any(|(node, _)| *node != event.node)
            }
            _ => false,
        }
    }
}
