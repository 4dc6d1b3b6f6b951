//! Checks that at most one peer of a region holds a valid lease at any time.
//!
//! A lease is valid until its holder's monotonic clock reaches the expiry time. It ends earlier if the peer revokes it,
//! steps down or closes, or if its process exits. Clocks may drift. The simulator knows what each clock shows at any
//! true time, so the checker uses the simulator's times and not the node's.

use node::{
    env::Instant,
    fact::Fact,
    region::{PeerId, RegionId},
    store::fact::raft,
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const ONE_LEASE: CheckSpec<Store> = CheckSpec {
    name: "one-lease",
    family: "lease",
    class: Class::Safety,
    property: "At most one peer of a region holds a valid lease at any time.",
    source: "Ongaro's thesis, section 6.4.1; tikv#15035, tikv#9728",
    topics: &[Topic::Raft, Topic::Serving, Topic::Process],
    make: || Box::new(OneLease::default()),
};

#[derive(Default)]
struct OneLease {
    regions: SortedVectorMap<RegionId, Vec<Lease>>,
    judged: u64,
}

#[derive(Clone, Copy)]
struct Lease {
    node: NodeId,
    peer: PeerId,
    term: u64,
    until: Instant,
    /// The event of its last renewal.
    renewed: u64,
}

impl OneLease {
    fn end_lease(&mut self, node: NodeId, region: RegionId, peer: PeerId) {
        if let Some(leases) = self.regions.get_mut(&region) {
            leases.retain(|lease| (lease.node, lease.peer) != (node, peer));
        }
    }
}

impl Check<Store> for OneLease {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::LeaseRenewed { region, peer, term, until, .. })) => {
                let leases = self.regions.entry(*region).or_default();
                if let Some(own) = leases.iter_mut().find(|lease| (lease.node, lease.peer) == (node, *peer)) {
                    own.until = (*until).max(own.until);
                    (own.term, own.renewed) = (*term, event.seq);
                    if leases.len() == 1 {
                        self.judged += 1;
                        return Ok(());
                    }
                } else {
                    leases.push(Lease { node, peer: *peer, term: *term, until: *until, renewed: event.seq });
                }
                self.judged += 1;
                let shows = |node| context.local_time(node, event.time_ns);
                leases.retain(|lease| shows(lease.node).is_some_and(|now| now < lease.until));
                if !leases.iter().any(|lease| lease.peer == *peer) {
                    return Ok(());
                }
                let Some(other) = leases.iter().find(|lease| lease.peer != *peer) else { return Ok(()) };
                let left_ms =
                    shows(other.node).map_or(0, |now| other.until.0.saturating_sub(now.0).div_ceil(1_000_000));
                let detail = format!(
                    "peer {peer} of region {region} gets a lease in term {term}, but the lease of peer {} on {} in \
                     term {} is valid for another {left_ms} ms",
                    other.peer,
                    context.node_name(other.node),
                    other.term
                );
                Err(Violation::new("two-leases", detail).against(other.renewed, "this lease is still valid"))
            }
            Body::Node(Fact::Raft(fact)) => {
                match fact {
                    raft::Fact::LeaseRevoked { region, peer, .. }
                    | raft::Fact::PeerClosed { region, peer, .. }
                    | raft::Fact::PeerDestroyed { region, peer, .. } => self.end_lease(node, *region, *peer),
                    raft::Fact::RoleChanged { region, peer, role, .. } if role.as_str() != "leader" => {
                        self.end_lease(node, *region, *peer);
                    }
                    _ => {}
                }
                Ok(())
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. } | SimulatorEvent::ProcessStarted { .. }) => {
                self.regions.values_mut().for_each(|leases| leases.retain(|lease| lease.node != node));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
