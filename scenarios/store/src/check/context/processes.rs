//! Tracks the peers that each process runs, and the faults that can delay its work.

use std::{collections::BTreeMap, sync::Arc};

use node::{
    fact::Fact,
    region::{Peer, PeerId, Region, RegionId, StoreId},
    store::fact::{lifecycle, raft, region},
};
use sorted_vector_map::SortedVectorMap;

use crate::event::{Body, Event, NodeId, SimulatorEvent};

#[derive(Default)]
pub struct Processes {
    all: SortedVectorMap<NodeId, Process>,
    nodes: SortedVectorMap<StoreId, NodeId>,
    has_seen_fault: bool,
}

#[derive(Default)]
pub struct Process {
    /// The peers that have not closed.
    pub peers: BTreeMap<RegionId, Replica>,
    /// Since when the store serves requests, in true time. `None` while it starts, stops or is down.
    pub serves_since_ns: Option<u64>,
    /// Whether a pause, a hold or a failpoint may have held up its tasks, at any time of the run.
    pub was_held_up: bool,
    /// Whether any fault has concerned it.
    pub had_fault: bool,
}

#[derive(Default)]
pub struct Replica {
    pub peer: PeerId,
    /// `None` until the peer has a range.
    pub region: Option<Arc<Region>>,
    pub leads: bool,
    pub hibernates: bool,
}

impl Processes {
    pub fn get(&self, node: NodeId) -> Option<&Process> {
        self.all.get(&node)
    }

    /// All processes that serve requests.
    pub(crate) fn serving(&self) -> impl Iterator<Item = (NodeId, &Process)> {
        self.all.iter().filter(|(_, process)| process.serves_since_ns.is_some()).map(|(node, process)| (*node, process))
    }

    /// The process that runs a store.
    pub fn node_of(&self, store: StoreId) -> Option<NodeId> {
        self.nodes.get(&store).copied()
    }

    /// The process that runs a store, unless it has started a newer store on a wiped disk.
    pub(crate) fn present_node_of(&self, store: StoreId) -> Option<NodeId> {
        self.node_of(store).filter(|node| self.nodes.iter().all(|(other, of)| *other <= store || of != node))
    }

    pub fn replica(&self, node: NodeId, region: RegionId) -> Option<&Replica> {
        self.get(node)?.peers.get(&region)
    }

    /// Whether the store of a peer runs it now, with its data.
    pub fn runs(&self, region: RegionId, peer: &Peer) -> bool {
        let replica = self.node_of(peer.store).and_then(|node| self.replica(node, region));
        replica.is_some_and(|replica| replica.peer == peer.id && replica.region.is_some())
    }

    /// Whether a fault has concerned any process, or any process has ended.
    pub fn has_seen_fault(&self) -> bool {
        self.has_seen_fault
    }

    #[inline]
    pub(super) fn on(&mut self, event: &Event) {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Raft(fact)) => self.raft(node, fact),
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) => {
                self.change(node, region.id, |replica| replica.region = Some(region.clone()));
            }
            Body::Node(Fact::Store(fact)) => match fact {
                lifecycle::Fact::Identified { store } => drop(self.nodes.insert(*store, node)),
                lifecycle::Fact::Started { .. } => self.process(node).serves_since_ns = Some(event.time_ns),
                lifecycle::Fact::Stopping { .. } | lifecycle::Fact::Failed { .. } => {
                    self.process(node).serves_since_ns = None;
                    self.has_seen_fault = true;
                }
                _ => {}
            },
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                let process = self.process(node);
                (process.peers, process.serves_since_ns) = Default::default();
                self.has_seen_fault = true;
            }
            Body::Simulator(SimulatorEvent::FaultInjected { kind }) => {
                let process = self.process(node);
                process.was_held_up |= matches!(kind.as_str(), "failpoint" | "pause" | "hold-task");
                process.had_fault = true;
                self.has_seen_fault = true;
            }
            _ => {}
        }
    }

    #[inline]
    fn raft(&mut self, node: NodeId, fact: &raft::Fact) {
        match fact {
            raft::Fact::PeerCreated { region, peer, .. } => {
                self.process(node).peers.insert(*region, Replica { peer: *peer, ..Replica::default() });
            }
            raft::Fact::PeerClosed { region, .. } => drop(self.process(node).peers.remove(region)),
            raft::Fact::RoleChanged { region, role, .. } => {
                self.change(node, *region, |replica| replica.leads = role.as_str() == "leader");
            }
            raft::Fact::Hibernated { region, .. } => self.change(node, *region, |replica| replica.hibernates = true),
            raft::Fact::Woken { region, .. } => self.change(node, *region, |replica| replica.hibernates = false),
            _ => {}
        }
    }

    fn process(&mut self, node: NodeId) -> &mut Process {
        self.all.entry(node).or_default()
    }

    fn change(&mut self, node: NodeId, region: RegionId, change: impl FnOnce(&mut Replica)) {
        if let Some(replica) = self.process(node).peers.get_mut(&region) {
            change(replica);
        }
    }
}
