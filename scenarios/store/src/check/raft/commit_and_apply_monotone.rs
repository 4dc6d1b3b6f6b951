//! Checks that commit and applied indexes only grow, and that peers apply only committed entries.
//!
//! A restart may lower both indexes, because a crash loses unsynced data. But the applied index must not fall below the
//! last synced one. A peer that restarts while it applies a snapshot has no applied index of its own yet.

use node::{
    fact::Fact,
    region::PeerId,
    store::fact::{apply, raft, region, snapshot},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const COMMIT_AND_APPLY_MONOTONE: CheckSpec<Store> = CheckSpec {
    name: "commit-and-apply-monotone",
    family: "raft",
    class: Class::Safety,
    property: "Commit and applied indexes only grow, and a peer applies only committed entries.",
    source: "Ongaro's thesis, figure 3.1",
    topics: &[
        Topic::Raft,
        Topic::Committed,
        Topic::Applied,
        Topic::Persisted,
        Topic::Snapshot,
        Topic::Region,
        Topic::Disk,
    ],
    make: || Box::new(Monotone::default()),
};

#[derive(Default)]
struct Monotone {
    peers: SortedVectorMap<(NodeId, PeerId), Peer>,
    applying: SortedVectorSet<(NodeId, PeerId)>,
    judged: u64,
}

#[derive(Clone, Copy, Default)]
struct Peer {
    incarnation: u32,
    /// 0 if the peer has not reported a commit index in this incarnation.
    commit: u64,
    /// The highest applied index that was synced.
    durable: u64,
}

impl Monotone {
    fn peer(&mut self, event: &Event, peer: PeerId) -> &mut Peer {
        let known = self.peers.entry((event.node, peer)).or_default();
        if known.incarnation != event.incarnation {
            *known = Peer { incarnation: event.incarnation, commit: 0, durable: known.durable };
        }
        known
    }
}

impl Check<Store> for Monotone {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        let fact = match &event.body {
            Body::Node(fact) => fact,
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                self.peers.retain(|(node, _), _| *node != event.node);
                return Ok(());
            }
            _ => return Ok(()),
        };
        match fact {
            Fact::Raft(raft::Fact::Committed { region, peer, index, .. }) => {
                self.judged += 1;
                let known = self.peer(event, *peer);
                let before = known.commit;
                known.commit = before.max(*index);
                if *index < before {
                    let detail = format!(
                        "the commit index of peer {peer} of region {region} goes back from {before} to {index}"
                    );
                    return Err(Violation::new("commit-went-back", detail));
                }
            }
            Fact::Apply(apply::Fact::Applied { region, peer, index, .. }) => {
                self.judged += 1;
                let commit = self.peer(event, *peer).commit;
                if commit != 0 && *index > commit {
                    let detail = format!(
                        "peer {peer} of region {region} applies entry {index}, but its commit index is {commit}"
                    );
                    return Err(Violation::new("applied-before-commit", detail));
                }
            }
            Fact::Apply(apply::Fact::Persisted { peer, index, synced: true, .. }) => {
                let known = self.peer(event, *peer);
                known.durable = known.durable.max(*index);
            }
            Fact::Snapshot(snapshot::Fact::ApplyStarted { peer, index, .. }) => {
                let known = self.peer(event, *peer);
                known.commit = known.commit.max(*index);
            }
            Fact::Snapshot(snapshot::Fact::Applied { peer, index, .. }) => {
                let known = self.peer(event, *peer);
                known.commit = known.commit.max(*index);
                known.durable = known.durable.max(*index);
            }
            Fact::Region(region::Fact::StateRecovered { peer, state, .. }) => {
                match state.as_str() {
                    "applying" => self.applying.insert((event.node, *peer)),
                    _ => self.applying.remove(&(event.node, *peer)),
                };
            }
            Fact::Raft(raft::Fact::PeerRecovered { region, peer, commit, applied, .. }) => {
                self.judged += 1;
                let applying = self.applying.remove(&(event.node, *peer));
                let known = self.peer(event, *peer);
                known.commit = known.commit.max(*commit).max(*applied);
                if *applied < known.durable && !applying {
                    let detail = format!(
                        "peer {peer} of region {region} restarts with applied index {applied}, but {} was durable",
                        known.durable
                    );
                    return Err(Violation::new("resumed-below-durable", detail));
                }
            }
            Fact::Raft(raft::Fact::PeerDestroyed { peer, .. }) => {
                self.peers.remove(&(event.node, *peer));
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
