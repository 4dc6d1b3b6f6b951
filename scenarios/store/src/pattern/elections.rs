//! Trigger patterns that involve elections and removed leaders.

use std::sync::Arc;

use node::{
    fact::Fact,
    raftlog::fact as raftlog,
    region::{PeerId, Region, RegionId},
    store::fact::{lifecycle, raft, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::EventPattern;
use crate::{
    Store,
    event::{Body, Event, NodeId, SimulatorEvent},
};

#[derive(Default)]
pub(super) struct SecondVoteRequest {
    uninitialized: SortedVectorSet<(NodeId, PeerId)>,
    /// The newest vote of each uninitialized peer: term, candidate, and whether the process has
    /// exited since.
    votes: SortedVectorMap<(NodeId, PeerId), (u64, PeerId, bool)>,
}

impl EventPattern<Store> for SecondVoteRequest {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::PeerCreated { peer, initialized: false, .. })) => {
                self.uninitialized.insert((event.node, *peer));
            }
            Body::Node(Fact::Region(region::Fact::Changed { peer, .. })) => {
                self.uninitialized.remove(&(event.node, *peer));
                self.votes.remove(&(event.node, *peer));
            }
            Body::Node(Fact::Raft(raft::Fact::VoteSent { peer, term, to, .. })) => {
                let key = (event.node, *peer);
                if self.uninitialized.contains(&key) {
                    self.votes.insert(key, (*term, *to, false));
                }
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                let here = self.votes.iter_mut().filter(|((node, _), _)| *node == event.node);
                here.for_each(|(_, vote)| vote.2 = true);
            }
            Body::Node(Fact::Raft(raft::Fact::VoteAsked { peer, term, from, .. })) => {
                let vote = self.votes.get(&(event.node, *peer));
                return vote.is_some_and(|(voted, to, restarted)| *restarted && voted == term && to != from);
            }
            _ => {}
        }
        false
    }
}

#[derive(Default)]
pub(super) struct LeaderRemoved {
    leaders: SortedVectorSet<(NodeId, PeerId)>,
}

impl EventPattern<Store> for LeaderRemoved {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::RoleChanged { peer, role, .. })) => {
                match role.as_str() {
                    "leader" => self.leaders.insert((event.node, *peer)),
                    _ => self.leaders.remove(&(event.node, *peer)),
                };
                false
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.leaders.retain(|(node, _)| *node != event.node);
                false
            }
            Body::Node(Fact::Region(region::Fact::ConfChanged { region, peer, removed, .. })) => {
                removed == peer && region.peers.len() == 1 && self.leaders.contains(&(event.node, *peer))
            }
            _ => false,
        }
    }
}

/// Processes that were restored from a volume snapshot in their current incarnation.
#[derive(Default)]
pub(super) struct VoteRequestWhileRestoring {
    restoring: SortedVectorSet<NodeId>,
}

impl EventPattern<Store> for VoteRequestWhileRestoring {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.restoring.remove(&event.node);
                false
            }
            Body::Node(Fact::Store(lifecycle::Fact::Restoring { .. })) => {
                self.restoring.insert(event.node);
                false
            }
            Body::Node(Fact::Raft(raft::Fact::VoteAsked { .. })) => self.restoring.contains(&event.node),
            _ => false,
        }
    }
}

#[derive(Default)]
pub(super) struct ElectedWithinLease {
    /// The configured length of leases on processes where it is too long.
    wanted_ns: SortedVectorMap<NodeId, u64>,
    /// The rate of each clock, in parts per million above true time.
    rates: SortedVectorMap<NodeId, i64>,
    /// The holder of the newest lease of each region, and the true time at which a lease of the
    /// configured length would end.
    leases: SortedVectorMap<RegionId, (NodeId, u64)>,
}

impl EventPattern<Store> for ElectedWithinLease {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Store(lifecycle::Fact::LeaseTooLong { wanted_ns, .. })) => {
                self.wanted_ns.insert(event.node, *wanted_ns);
                false
            }
            Body::Node(Fact::Raft(raft::Fact::LeaseRenewed { region, .. })) => {
                if let Some(wanted_ns) = self.wanted_ns.get(&event.node) {
                    // A lease on a slow clock lasts longer in true time.
                    let rate = 1_000_000_u64.saturating_add_signed(self.rates.get(&event.node).copied().unwrap_or(0));
                    let duration_ns = u128::from(*wanted_ns) * 1_000_000 / u128::from(rate.max(1));
                    self.leases.insert(*region, (event.node, event.time_ns + duration_ns as u64));
                }
                false
            }
            Body::Simulator(SimulatorEvent::ClockChanged { rate_ppm, .. }) => {
                self.rates.insert(event.node, *rate_ppm);
                false
            }
            Body::Node(Fact::Raft(raft::Fact::LeaseRevoked { region, .. })) => {
                self.leases.remove(region);
                false
            }
            Body::Node(Fact::Raft(raft::Fact::Elected { region, .. })) => {
                let lease = self.leases.get(region);
                lease.is_some_and(|(node, until_ns)| *node != event.node && event.time_ns < *until_ns)
            }
            _ => false,
        }
    }
}

#[derive(Default)]
pub(super) struct DeposedLeaderAskedAgain {
    /// The newest term in which a region has elected a leader.
    terms: SortedVectorMap<RegionId, u64>,
    /// The read index requests that each leader has received: leader, replica and round.
    requests: SortedVectorSet<(PeerId, PeerId, u64)>,
}

impl EventPattern<Store> for DeposedLeaderAskedAgain {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::Elected { region, term, .. })) => {
                self.terms.insert(*region, *term);
                false
            }
            Body::Node(Fact::Raft(raft::Fact::ReadIndexAsked { region, peer, term, from, round })) => {
                let again = !self.requests.insert((*peer, *from, *round));
                again && self.terms.get(region).is_some_and(|newest| newest > term)
            }
            _ => false,
        }
    }
}

/// The last term that each peer has led.
#[derive(Default)]
pub(super) struct ElectedTwice(SortedVectorMap<PeerId, u64>);

impl EventPattern<Store> for ElectedTwice {
    fn on(&mut self, event: &Event) -> bool {
        let Body::Node(Fact::Raft(raft::Fact::Elected { peer, term, .. })) = &event.body else { return false };
        self.0.insert(*peer, *term) == Some(*term)
    }
}

/// Votes that a split's child took over and that are not durable yet: term, candidate, and whether
/// the vote has been written since.
#[derive(Default)]
pub(super) struct VoteAskedAgain(SortedVectorMap<(NodeId, PeerId), (u64, PeerId, bool)>);

impl EventPattern<Store> for VoteAskedAgain {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::VoteTakenOver { peer, term, to, .. })) => {
                self.0.insert((event.node, *peer), (*term, *to, false));
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::HardStateWritten { peer, .. })) => {
                if let Some(vote) = self.0.get_mut(&(event.node, *peer)) {
                    vote.2 = true;
                }
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Synced { .. })) => {
                self.0.retain(|(node, _), vote| *node != event.node || !vote.2);
            }
            Body::Node(Fact::Raft(raft::Fact::VoteAsked { peer, term, from, .. })) => {
                let vote = self.0.get(&(event.node, *peer));
                return vote.is_some_and(|(voted, to, _)| (voted, to) == (term, from));
            }
            _ => {}
        }
        false
    }
}

/// Leaders, and stores that are being restored from a volume snapshot.
#[derive(Default)]
pub(super) struct LeaderRemovedWhileRestoring {
    leaders: SortedVectorSet<(NodeId, PeerId)>,
    restoring: SortedVectorSet<NodeId>,
}

impl EventPattern<Store> for LeaderRemovedWhileRestoring {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.restoring.remove(&event.node);
                self.leaders.retain(|(node, _)| *node != event.node);
            }
            Body::Node(Fact::Store(lifecycle::Fact::Restoring { .. })) => {
                self.restoring.insert(event.node);
            }
            Body::Node(Fact::Raft(raft::Fact::Elected { peer, .. })) => {
                self.leaders.insert((event.node, *peer));
            }
            Body::Node(Fact::Region(region::Fact::ConfChanged { peer, removed, .. })) => {
                let leads = self.leaders.contains(&(event.node, *peer));
                return removed == peer && leads && self.restoring.contains(&event.node);
            }
            _ => {}
        }
        false
    }
}

/// The regions as each peer knows them, and the newest leader of each.
#[derive(Default)]
pub(super) struct LeaderLostAfterRemoval {
    regions: SortedVectorMap<(RegionId, PeerId), Arc<Region>>,
    leaders: SortedVectorMap<RegionId, (NodeId, PeerId)>,
    destroyed: SortedVectorSet<PeerId>,
}

impl LeaderLostAfterRemoval {
    /// Whether only this peer knows that a destroyed peer was removed.
    fn is_only_witness(&self, id: RegionId, leader: PeerId) -> bool {
        let lists = |peer: PeerId, removed: PeerId| {
            self.regions.get(&(id, peer)).is_some_and(|region| region.peer(removed).is_some())
        };
        let Some(region) = self.regions.get(&(id, leader)) else { return false };
        let others = || region.peers.iter().map(|peer| peer.id).filter(|peer| *peer != leader);
        let is_unknown = |removed: &PeerId| {
            !lists(leader, *removed) && others().count() > 0 && others().all(|peer| lists(peer, *removed))
        };
        self.destroyed.iter().any(is_unknown)
    }
}

impl EventPattern<Store> for LeaderLostAfterRemoval {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::Changed { region, peer, .. })) => {
                self.regions.insert((region.id, *peer), region.clone());
            }
            Body::Node(Fact::Raft(raft::Fact::Elected { region, peer, .. })) => {
                self.leaders.insert(*region, (event.node, *peer));
            }
            Body::Node(Fact::Raft(raft::Fact::PeerDestroyed { peer, .. })) => {
                self.destroyed.insert(*peer);
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                let mut led = self.leaders.iter().filter(|(_, (node, _))| *node == event.node);
                return led.any(|(id, (_, leader))| self.is_only_witness(*id, *leader));
            }
            _ => {}
        }
        false
    }
}
