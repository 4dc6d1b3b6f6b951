//! Checks that a peer applies every entry once and in log order.
//!
//! After a snapshot, a peer continues after the index of the snapshot. After a restart, it applies entries again if
//! they were not persisted. The checker `commit-and-apply-monotone` checks where it continues.

use node::{
    fact::Fact,
    region::PeerId,
    store::fact::{apply, raft, snapshot},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const APPLY_ONCE: CheckSpec<Store> = CheckSpec {
    name: "apply-once",
    family: "raft",
    class: Class::Safety,
    property: "Between two restarts, a peer applies every entry once and in log order.",
    source: "Ongaro's thesis, section 3.5",
    topics: &[Topic::Applied, Topic::Raft, Topic::Snapshot],
    make: || Box::new(ApplyOnce::default()),
};

#[derive(Default)]
struct ApplyOnce {
    peers: SortedVectorMap<(NodeId, PeerId), Last>,
    applied: u64,
}

#[derive(Clone, Copy)]
struct Last {
    incarnation: u32,
    index: u64,
    /// The number of the event that set it.
    seq: u64,
}

impl Check<Store> for ApplyOnce {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        let last = |index| Last { incarnation: event.incarnation, index, seq: event.seq };
        match &event.body {
            Body::Node(Fact::Apply(apply::Fact::Applied { region, peer, index, .. })) => {
                self.applied += 1;
                let Some(last) = self.peers.insert((event.node, *peer), last(*index)) else { return Ok(()) };
                if last.incarnation != event.incarnation || *index == last.index + 1 {
                    return Ok(());
                }
                let rule = if *index <= last.index { "applied-again" } else { "applied-out-of-order" };
                let detail = format!("peer {peer} of region {region} applies entry {index} after entry {}", last.index);
                Err(Violation::new(rule, detail).against(last.seq, "the peer had applied up to here"))
            }
            Body::Node(Fact::Snapshot(snapshot::Fact::Applied { peer, index, .. })) => {
                self.peers.insert((event.node, *peer), last(*index));
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::PeerRecovered { peer, applied, .. })) => {
                self.peers.insert((event.node, *peer), last(*applied));
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::PeerCreated { peer, .. } | raft::Fact::PeerDestroyed { peer, .. })) => {
                self.peers.remove(&(event.node, *peer));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.applied
    }
}
