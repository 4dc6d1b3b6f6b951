//! Checks that a leader serves reads without asking a quorum only while it holds a valid lease.
//!
//! The checker tracks each lease itself, from the facts that renew and revoke it and from the process's simulated
//! clock. So it also catches a leader that is mistaken about its own lease.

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

pub const LEASE_COVERS_READS: CheckSpec<Store> = CheckSpec {
    name: "lease-covers-reads",
    family: "lease",
    class: Class::Safety,
    property: "A leader serves reads without asking a quorum only while its lease is valid.",
    source: "Ongaro's thesis, section 6.4.1",
    topics: &[Topic::Raft, Topic::Serving, Topic::Process],
    make: || Box::new(LeaseCoversReads::default()),
};

/// The limit for one poll of the raft loop, which waits for nothing.
const POLL_NS: u64 = 5_000_000;

#[derive(Default)]
struct LeaseCoversReads {
    leases: SortedVectorMap<(NodeId, RegionId, PeerId), Lease>,
    judged: u64,
}

#[derive(Default)]
struct Lease {
    /// The end by the clock of the holder, and the event that renewed it.
    until: Option<(Instant, u64)>,
    /// Reads that were allowed, and wait until the holder has applied an entry.
    waiting: Vec<Waiting>,
}

struct Waiting {
    index: u64,
    /// When the holder was first seen to have applied the entry. It serves the read in the same poll.
    ready_ns: Option<u64>,
}

impl LeaseCoversReads {
    /// A peer allows a read because of its lease.
    fn judge(&mut self, event: &Event, region: RegionId, peer: PeerId, context: &CheckContext) -> Judged {
        self.judged += 1;
        let lease = self.leases.get(&(event.node, region, peer));
        let Some((until, renewed)) = lease.and_then(|lease| lease.until) else {
            let detail = format!("peer {peer} of region {region} serves a read by its lease, but it has none");
            return Err(Violation::new("read-without-lease", detail));
        };
        let now = context.local_time(event.node, event.time_ns);
        let Some(late) = now.filter(|now| *now >= until) else { return Ok(()) };
        let late_ms = late.0.saturating_sub(until.0).div_ceil(1_000_000);
        let detail = format!("peer {peer} of region {region} serves a read by its lease, which ended {late_ms} ms ago");
        Err(Violation::new("read-after-lease", detail).against(renewed, "this was the lease"))
    }
}

impl Check<Store> for LeaseCoversReads {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Raft(fact)) => match fact {
                raft::Fact::LeaseRenewed { region, peer, until, .. } => {
                    let lease = self.leases.entry((node, *region, *peer)).or_default();
                    let until = lease.until.map_or(*until, |(before, _)| before.max(*until));
                    lease.until = Some((until, event.seq));
                }
                raft::Fact::LeaseRevoked { region, peer, .. } => {
                    if let Some(lease) = self.leases.get_mut(&(node, *region, *peer)) {
                        lease.until = None;
                    }
                }
                raft::Fact::PeerClosed { region, peer, .. } | raft::Fact::PeerDestroyed { region, peer, .. } => {
                    self.leases.remove(&(node, *region, *peer));
                }
                raft::Fact::RoleChanged { region, peer, role, .. } if role.as_str() != "leader" => {
                    self.leases.remove(&(node, *region, *peer));
                }
                raft::Fact::LeaseReadWaits { region, peer, index } => {
                    self.judge(event, *region, *peer, context)?;
                    self.leases
                        .entry((node, *region, *peer))
                        .or_default()
                        .waiting
                        .push(Waiting { index: *index, ready_ns: None });
                }
                raft::Fact::ReadServed { region, peer, by, applied, .. } if by.as_str() == "lease" => {
                    let judged = self.judge(event, *region, *peer, context);
                    let waiting = &mut self.leases.entry((node, *region, *peer)).or_default().waiting;
                    for read in waiting.iter_mut().filter(|read| read.index <= *applied) {
                        read.ready_ns.get_or_insert(event.time_ns);
                    }
                    waiting.retain(|read| read.ready_ns.is_none_or(|ready_ns| event.time_ns <= ready_ns + POLL_NS));
                    // New reads overtake the waiting ones within a poll, and their facts look the same. So only a read
                    // that the lease does not cover counts as one that has waited.
                    match waiting.iter().position(|read| read.ready_ns.is_some()) {
                        Some(position) if judged.is_err() => drop(waiting.remove(position)),
                        _ => return judged,
                    }
                }
                _ => {}
            },
            Body::Simulator(SimulatorEvent::ProcessExited { .. } | SimulatorEvent::ProcessStarted { .. }) => {
                self.leases.retain(|(holder, ..), _| *holder != node);
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
