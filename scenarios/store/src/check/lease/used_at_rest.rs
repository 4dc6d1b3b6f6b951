//! Checks that leaders obtain leases and use them to serve reads.
//!
//! Without a lease, every read needs a quorum. Clients still get correct results, but each read costs messages and
//! time. After the cluster converges, clients keep working for a while, and a leader that commits writes during that
//! time must renew its lease. The exception is a leader that started a leadership transfer, because it has no lease for
//! the rest of its term.

use node::{
    env::Instant,
    fact::Fact,
    region::{PeerId, RegionId},
    store::fact::{raft, recovery},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const LEASES_USED_AT_REST: CheckSpec<Store> = CheckSpec {
    name: "leases-used-at-rest",
    family: "lease",
    class: Class::Liveness,
    property: "In a cluster that has converged, leaders renew their leases and serve reads by them.",
    source: "Ongaro's thesis, section 6.4.1",
    topics: &[Topic::Raft, Topic::Serving, Topic::Committed, Topic::Recovery, Topic::Process, Topic::Plan],
    make: || Box::new(LeasesUsedAtRest::default()),
};

/// A leader that has committed so often renews its lease.
const COMMITS_MIN: u64 = 4;

/// Of so many reads, some ask for the lease.
const READS_MIN: u64 = 14;

#[derive(Default)]
struct LeasesUsedAtRest {
    leaders: SortedVectorMap<(NodeId, RegionId, PeerId), Leader>,
    has_converged: bool,
    by_lease: u64,
    /// Reads that asked a quorum, although the leader had a lease.
    by_quorum: u64,
    judged: u64,
}

#[derive(Default)]
struct Leader {
    /// Whether it may have no lease for the rest of its term.
    gives_up: bool,
    /// The end of its lease by its own clock.
    until: Option<Instant>,
    /// Whether it already had a lease when it asked for this one. Otherwise, the read that asked a quorum
    /// has brought the lease.
    had_lease: bool,
    /// Its commits since the cluster converged.
    commits: u64,
    /// Whether it has renewed its lease since then.
    has_renewed: bool,
}

impl LeasesUsedAtRest {
    fn raft(&mut self, event: &Event, fact: &raft::Fact, context: &CheckContext) {
        let node = event.node;
        match fact {
            raft::Fact::RoleChanged { region, peer, role, .. } => {
                self.leaders.remove(&(node, *region, *peer));
                if role.as_str() == "leader" {
                    self.leaders.insert((node, *region, *peer), Leader::default());
                }
            }
            raft::Fact::PeerClosed { region, peer, .. } => drop(self.leaders.remove(&(node, *region, *peer))),
            raft::Fact::TransferStarted { region, peer, .. } => self.gives_up(node, *region, *peer),
            raft::Fact::LeaseRevoked { region, peer, reason, .. } => {
                if matches!(reason.as_str(), "transfer" | "removed") {
                    self.gives_up(node, *region, *peer);
                }
            }
            raft::Fact::LeaseRenewed { region, peer, from, until, .. } => {
                if let Some(leader) = self.leaders.get_mut(&(node, *region, *peer)) {
                    leader.had_lease = leader.until.is_some_and(|before| *from < before);
                    (leader.has_renewed, leader.until) = (true, Some(*until));
                }
            }
            raft::Fact::Committed { region, peer, .. } => {
                if let Some(leader) = self.leaders.get_mut(&(node, *region, *peer)) {
                    leader.commits += 1;
                }
            }
            raft::Fact::ReadServed { by, .. } if by.as_str() == "lease" => self.by_lease += 1,
            raft::Fact::ReadServed { region, peer, by, .. } if by.as_str() == "read-index" => {
                let leader = self.leaders.get(&(node, *region, *peer)).filter(|leader| leader.had_lease);
                let until = leader.and_then(|leader| leader.until);
                let now = context.local_time(node, event.time_ns);
                self.by_quorum += u64::from(until.is_some_and(|until| now.is_some_and(|now| now < until)));
            }
            _ => {}
        }
    }

    fn gives_up(&mut self, node: NodeId, region: RegionId, peer: PeerId) {
        if let Some(leader) = self.leaders.get_mut(&(node, region, peer)) {
            (leader.gives_up, leader.until) = (true, None);
        }
    }

    fn judge(&mut self, context: &CheckContext) -> Judged {
        self.judged += 1;
        for ((node, region, peer), leader) in &self.leaders {
            if leader.gives_up || leader.commits < COMMITS_MIN {
                continue;
            }
            if !leader.has_renewed {
                let (commits, name) = (leader.commits, context.node_name(*node));
                let detail =
                    format!("peer {peer} of region {region} on {name} commits {commits} times, but gets no lease");
                return Err(Violation::new("no-lease", detail));
            }
        }
        if self.by_lease == 0 && self.by_quorum >= READS_MIN {
            let detail = format!("{} reads ask a quorum, although the leaders have leases", self.by_quorum);
            return Err(Violation::new("lease-unused", detail));
        }
        Ok(())
    }
}

impl Check<Store> for LeasesUsedAtRest {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Raft(fact)) => self.raft(event, fact, context),
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderEntered { region, peer, .. })) => {
                self.gives_up(event.node, *region, *peer);
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.leaders.retain(|(node, ..), _| *node != event.node);
            }
            Body::Simulator(SimulatorEvent::ConvergeEnded { reasons }) => {
                self.has_converged = reasons.is_empty();
                (self.by_lease, self.by_quorum) = (0, 0);
                self.leaders.values_mut().for_each(|leader| (leader.commits, leader.has_renewed) = (0, false));
            }
            Body::Simulator(SimulatorEvent::AtRest {}) if self.has_converged => return self.judge(context),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
