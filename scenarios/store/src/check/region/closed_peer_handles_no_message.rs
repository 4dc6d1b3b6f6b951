//! Checks that a peer handles no message after its mailbox was closed.
//!
//! A split that replaces an uninitialized peer closes it. The messages that are still in its
//! mailbox must be dropped. The new peer has the same id, so the checker tells the two apart by
//! their instance.

use node::{fact::Fact, store::fact::raft};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const CLOSED_PEER_HANDLES_NO_MESSAGE: CheckSpec<Store> = CheckSpec {
    name: "closed-peer-handles-no-message",
    family: "region",
    class: Class::Safety,
    property: "A peer handles no message after its mailbox was closed.",
    source: "tikv#17469",
    topics: &[Topic::Raft, Topic::Handled],
    make: || Box::new(ClosedPeer { closed: SortedVectorMap::new() }),
};

struct ClosedPeer {
    /// Process, incarnation and instance of each closed peer, with the number of the event.
    closed: SortedVectorMap<(NodeId, u32, u64), u64>,
}

impl Check<Store> for ClosedPeer {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::PeerClosed { instance, .. })) => {
                self.closed.insert((event.node, event.incarnation, *instance), event.seq);
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::MessagesHandled { region, peer, count, instance }))
                if *count > 0 && !self.closed.is_empty() =>
            {
                let Some(&seq) = self.closed.get(&(event.node, event.incarnation, *instance)) else { return Ok(()) };
                let detail = format!("peer {peer} of region {region} handles {count} messages after it was closed");
                Err(Violation::new("handled-after-close", detail).against(seq, "the peer was closed here"))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.closed.len() as u64
    }
}
