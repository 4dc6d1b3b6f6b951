//! Checks that stores refuse requests, and clients give up, only for a valid reason.
//!
//! A client retries a refused request, and a failed read is always linearizable, so neither mistake would show up in a
//! history.

use std::collections::BTreeMap;

use harness::verdict::Class;
use node::{
    client,
    fact::Fact,
    store::fact::{lifecycle, raft, region},
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, ClientEvent, Event, NodeId, OpOutcome, Request, Topic},
    plan::{Knobs, knobs},
};

pub const FAILURES_HAVE_REASONS: CheckSpec<Store> = CheckSpec {
    name: "failures-have-reasons",
    family: "client",
    class: Class::Liveness,
    property: "A store drops no read, and a command only if a peer changes. No leader redirects to itself, and clients try until their deadline.",
    source: "TiKV's region errors",
    topics: &[Topic::Store, Topic::Raft, Topic::Region, Topic::Client],
    make: || Box::new(FailuresHaveReasons::default()),
};

#[derive(Default)]
struct FailuresHaveReasons {
    /// The beginning of each read of one key, in true time.
    reads_ns: BTreeMap<u64, u64>,
    /// When each store last won an election.
    elected_ns: SortedVectorMap<NodeId, u64>,
    /// When a peer of each store last changed its role or its region, or closed. It then drops its proposals.
    changed_ns: SortedVectorMap<NodeId, u64>,
    judged: u64,
}

impl Check<Store> for FailuresHaveReasons {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Some(knobs) = context.knobs() else { return Ok(()) };
        match &event.body {
            Body::Node(Fact::Store(lifecycle::Fact::RefusalReceived { store, request, reason, leader, waited_ns })) => {
                self.judged += 1;
                let node = context.processes().node_of(*store);
                let process = node.and_then(|node| context.processes().get(node));
                let since_ns = process.and_then(|process| process.serves_since_ns);
                let has_served = since_ns.is_some_and(|since_ns| since_ns + waited_ns < event.time_ns);
                let happened = |times_ns: &SortedVectorMap<NodeId, u64>| {
                    node.and_then(|node| times_ns.get(&node)).is_some_and(|at_ns| at_ns + waited_ns >= event.time_ns)
                };
                if reason.as_str() == "unknown" && has_served {
                    if request.as_str() != "command" {
                        let detail = format!("store {store} drops a {request}, but runs on");
                        return Err(Violation::new("read-dropped", detail));
                    }
                    if !happened(&self.changed_ns) {
                        let detail = format!("store {store} drops a command, but none of its peers has changed");
                        return Err(Violation::new("command-dropped", detail));
                    }
                }
                // A leader gives up a read after an election timeout, by a clock that may run fast. A peer also
                // refuses the reads that it holds when its role changes, even to that of the leader.
                let timeout_ns = knobs::election_timeout(knobs).0;
                if leader == store && !happened(&self.elected_ns) && 2 * waited_ns < timeout_ns {
                    let detail =
                        format!("store {store} refuses a {request} as {reason}, but names itself as the leader");
                    return Err(Violation::new("redirect-to-itself", detail));
                }
            }
            Body::Node(Fact::Raft(raft::Fact::RoleChanged { role, .. })) => {
                self.changed_ns.insert(event.node, event.time_ns);
                if role.as_str() == "leader" {
                    self.elected_ns.insert(event.node, event.time_ns);
                }
            }
            // Apply drops the proposals of a merged or removed peer before the raft loop closes the peer.
            Body::Node(
                Fact::Raft(raft::Fact::PeerClosed { .. })
                | Fact::Region(region::Fact::StateWritten { .. } | region::Fact::ConfChanged { .. }),
            ) => {
                self.changed_ns.insert(event.node, event.time_ns);
            }
            Body::Client(ClientEvent::Invoked { op, ask: Request::Get { .. }, .. }) => {
                self.reads_ns.insert(*op, event.time_ns);
            }
            Body::Client(ClientEvent::Returned { op, outcome, .. }) => {
                let Some(took_ns) = self.reads_ns.remove(op).map(|begun_ns| event.time_ns - begun_ns) else {
                    return Ok(());
                };
                self.judged += 1;
                if matches!(outcome, OpOutcome::Failed { .. }) && u128::from(took_ns) < patience_ns(knobs) {
                    let detail = format!("read {op} fails after {} ms, before its deadline", took_ns / 1_000_000);
                    return Err(Violation::new("gave-up-early", detail));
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

/// The least time for which a client tries. It begins no pause that would end after its deadline, and a request to
/// the placement driver has a deadline of its own.
fn patience_ns(knobs: &Knobs) -> u128 {
    let options = client::Options::default();
    knobs.get(knobs::CLIENT_DEADLINE).duration().min(options.pd.deadline).saturating_sub(options.pause_max).as_nanos()
}
