//! Checks two time bounds that keep a new leader from being elected during a lease.
//!
//! A lease must be shorter than the shortest election timeout by the allowed clock drift. A restarted peer does not
//! know when it last heard from its leader, so it must wait for that timeout before it votes for another peer.
//!
//! `one-lease` catches a mistake in these bounds only if an election happens to fall into the gap.
//!
//! A follower's wait after it hears from its leader is not checked, because raft-rs enforces it, and a direct check
//! would need a fact for each heartbeat.

use harness::verdict::Class;
use node::{
    env::Instant,
    fact::Fact,
    region::{PeerId, RegionId},
    store::{
        Options,
        fact::{lifecycle, raft},
    },
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, Topic},
    plan::{Knobs, knobs},
};

pub const LEASE_ENDS_BEFORE_VOTES: CheckSpec<Store> = CheckSpec {
    name: "lease-ends-before-votes",
    family: "lease",
    class: Class::Safety,
    property: "A lease is shorter than the election timeout, and a restarted peer waits that long before it votes.",
    source: "Ongaro's thesis, sections 4.2.3 and 6.4.1",
    topics: &[Topic::Raft, Topic::Serving, Topic::Store],
    make: || Box::new(LeaseEndsBeforeVotes::default()),
};

const MILLION: u128 = 1_000_000;

#[derive(Default)]
struct LeaseEndsBeforeVotes {
    /// The longest safe lease. The first renewal computes it.
    lease_ns_max: Option<u128>,
    /// The last start of each store.
    starts: SortedVectorMap<NodeId, Start>,
    judged: u64,
}

struct Start {
    seq: u64,
    /// The time by the store's clock.
    at: Instant,
    /// The recovered peers, which may have supported a lease.
    peers: Vec<PeerId>,
}

impl Check<Store> for LeaseEndsBeforeVotes {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Some(knobs) = context.knobs_unless_historic() else { return Ok(()) };
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::LeaseRenewed { region, from, until, .. })) => {
                return self.renewed(*region, until.0.saturating_sub(from.0), knobs);
            }
            Body::Node(Fact::Store(lifecycle::Fact::Identified { .. })) => {
                if let Some(at) = context.local_time(node, event.time_ns) {
                    self.starts.insert(node, Start { seq: event.seq, at, peers: Vec::new() });
                }
            }
            // All stores were down for the restore, so no lease is left.
            Body::Node(Fact::Store(lifecycle::Fact::Restoring { .. })) => drop(self.starts.remove(&node)),
            Body::Node(Fact::Raft(raft::Fact::PeerRecovered { peer, .. })) => {
                if let Some(start) = self.starts.get_mut(&node) {
                    start.peers.push(*peer);
                }
            }
            // A split can replace a closed peer by one with the same id. A transfer revokes the lease.
            Body::Node(Fact::Raft(raft::Fact::PeerClosed { peer, .. } | raft::Fact::EmbargoWaived { peer, .. })) => {
                if let Some(start) = self.starts.get_mut(&node) {
                    start.peers.retain(|other| other != peer);
                }
            }
            Body::Node(Fact::Raft(raft::Fact::VoteSent { region, peer, to, .. })) if to != peer => {
                let start = self.starts.get(&node).filter(|start| start.peers.contains(peer));
                let Some((start, now)) = start.zip(context.local_time(node, event.time_ns)) else { return Ok(()) };
                self.judged += 1;
                let waited_ns = now.0.saturating_sub(start.at.0);
                if waited_ns < election_timeout_ns_min(knobs) {
                    let waited_ms = waited_ns / 1_000_000;
                    let detail = format!("peer {peer} of region {region} votes {waited_ms} ms after its restart");
                    return Err(Violation::new("vote-after-restart", detail).against(start.seq, "its store started"));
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

impl LeaseEndsBeforeVotes {
    fn renewed(&mut self, region: RegionId, lease_ns: u64, knobs: &Knobs) -> Judged {
        self.judged += 1;
        let lease_ns_max = *self.lease_ns_max.get_or_insert_with(|| {
            // The leader's clock may be slow, and the voter's clock fast.
            let drift_ppm = u128::from(Options::default().clock_drift_ppm_max);
            u128::from(election_timeout_ns_min(knobs)) * (MILLION - drift_ppm) / (MILLION + drift_ppm)
        });
        if u128::from(lease_ns) <= lease_ns_max {
            return Ok(());
        }
        let (lease_us, safe_us) = (lease_ns.div_ceil(1_000), lease_ns_max / 1_000);
        let detail = format!("the leader of region {region} takes a lease of {lease_us} µs, above {safe_us} µs");
        Err(Violation::new("lease-too-long", detail))
    }
}

/// The first tick may come at once, so it does not count.
fn election_timeout_ns_min(knobs: &Knobs) -> u64 {
    knobs.get(knobs::RAFT_TICK).0 * knobs.get(knobs::RAFT_ELECTION_TICKS).saturating_sub(1)
}
