//! The state of the cluster during a run, and the reasons why it has not converged yet.
//!
//! The recorder updates it with every event: which regions exist, which peer leads each of them, how far each peer has
//! applied its log, and which peers each store has. The runner polls this state until the cluster has converged or the
//! time limit has passed, and then reports any unmet conditions.

mod abstract_states;
mod dead_files;
mod housekeeping;
mod log_syncs;
mod ranges;
mod transfers;

use std::{collections::BTreeSet, sync::Arc};

use node::{
    fact::Fact,
    pd::fact as placement,
    region::{PeerId, Region, RegionId, Role, StoreId},
    store::fact::{apply, lifecycle, raft, region, snapshot},
};
use sorted_vector_map::SortedVectorMap;

pub use self::housekeeping::Goals;

use self::{abstract_states::AbstractStates, housekeeping::Housekeeping, log_syncs::LogSyncs, transfers::Transfers};
use crate::{
    check::placement::Tables,
    event::{Body, Event, Header, NodeId, SimulatorEvent},
};

/// A peer in a running process.
#[derive(Clone, Debug)]
struct Replica {
    peer: PeerId,
    region: Option<Arc<Region>>,
    applied: u64,
    /// The term in which the peer is the leader.
    leads: Option<u64>,
}

impl Replica {
    fn new(peer: PeerId) -> Self {
        Self { peer, region: None, applied: 0, leads: None }
    }
}

#[derive(Debug, Default)]
struct Process {
    store: Option<StoreId>,
    is_up: bool,
    peers: SortedVectorMap<RegionId, Replica>,
    /// The number of snapshots that the store builds, sends, receives or applies.
    snapshots: i64,
}

/// The state of the cluster, as far as events tell it.
pub struct ClusterState {
    names: Vec<String>,
    processes: Vec<Process>,
    tables: Tables,
    /// Whether an unsafe recovery is under way.
    is_recovering: bool,
    /// The true time at which each region last got a leader, in nanoseconds.
    elected_ns: SortedVectorMap<RegionId, u64>,
    abstract_states: AbstractStates,
    housekeeping: Housekeeping,
    log_syncs: LogSyncs,
    transfers: Transfers,
}

impl harness::system::State<crate::Store> for ClusterState {
    fn new(header: &Header) -> Self {
        let processes = header.nodes.iter().map(|_| Process::default()).collect();
        Self {
            names: header.nodes.clone(),
            processes,
            tables: Tables::default(),
            is_recovering: false,
            elected_ns: SortedVectorMap::new(),
            abstract_states: AbstractStates::default(),
            housekeeping: Housekeeping::default(),
            log_syncs: LogSyncs::default(),
            transfers: Transfers::default(),
        }
    }

    #[inline]
    fn on(&mut self, event: &Event) {
        self.housekeeping.on(event);
        match &event.body {
            Body::Node(fact) => self.abstract_states.on(event.node, fact),
            Body::Simulator(body) => {
                self.abstract_states.on_simulator(event.node, body);
                self.log_syncs.on(event.node, body);
            }
            Body::Client(_) => {}
        }
        match &event.body {
            Body::Node(Fact::Raft(fact)) => self.raft(event, fact),
            Body::Node(Fact::Region(fact)) => self.region(event.node, fact),
            Body::Node(Fact::Apply(apply::Fact::Applied { region, peer, index, .. })) => {
                if let Some(replica) = self.replica(event.node, *region, *peer) {
                    replica.applied = *index;
                }
            }
            Body::Node(Fact::Store(lifecycle::Fact::Identified { store })) => {
                if let Some(process) = self.processes.get_mut(usize::from(event.node)) {
                    process.store = Some(*store);
                }
            }
            Body::Node(Fact::Store(lifecycle::Fact::Started { store, .. })) => {
                if let Some(process) = self.processes.get_mut(usize::from(event.node)) {
                    (process.store, process.is_up) = (Some(*store), true);
                }
            }
            Body::Node(Fact::Snapshot(fact)) => {
                if let Some(process) = self.processes.get_mut(usize::from(event.node)) {
                    match fact {
                        snapshot::Fact::Registered { .. } => process.snapshots += 1,
                        snapshot::Fact::Deregistered { .. } => process.snapshots -= 1,
                        _ => {}
                    }
                }
            }
            Body::Node(Fact::Placement(fact)) => {
                self.tables.on(fact);
                match fact {
                    placement::Fact::RecoveryBegun { .. } => self.is_recovering = true,
                    placement::Fact::RecoveryEnded { .. } | placement::Fact::Started { .. } => {
                        self.is_recovering = false
                    }
                    _ => {}
                }
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                if let Some(process) = self.processes.get_mut(usize::from(event.node)) {
                    process.is_up = false;
                    process.peers.clear();
                    process.snapshots = 0;
                }
            }
            _ => {}
        }
    }

    fn take_abstract_states(&mut self) -> BTreeSet<u64> {
        self.abstract_states.take()
    }

    fn process_name(&self, store: StoreId) -> Option<&str> {
        self.node_of(store).map(|node| self.names[usize::from(node)].as_str())
    }
}

impl ClusterState {
    fn replica(&mut self, node: NodeId, region: RegionId, peer: PeerId) -> Option<&mut Replica> {
        self.processes.get_mut(usize::from(node))?.peers.get_mut(&region).filter(|replica| replica.peer == peer)
    }

    fn raft(&mut self, event: &Event, fact: &raft::Fact) {
        let node = event.node;
        let Some(process) = self.processes.get_mut(usize::from(node)) else { return };
        match fact {
            raft::Fact::PeerCreated { region, peer, .. } => {
                process.peers.insert(*region, Replica::new(*peer));
            }
            raft::Fact::PeerRecovered { region, peer, applied, .. } => {
                let known = process.peers.remove(region).and_then(|replica| replica.region);
                let replica = Replica { region: known, applied: *applied, ..Replica::new(*peer) };
                process.peers.insert(*region, replica);
            }
            raft::Fact::PeerClosed { region, peer, .. } | raft::Fact::PeerDestroyed { region, peer, .. }
                if process.peers.get(region).is_some_and(|replica| replica.peer == *peer) =>
            {
                process.peers.remove(region);
            }
            raft::Fact::RoleChanged { region, peer, term, role } => {
                if let Some(replica) = self.replica(node, *region, *peer) {
                    replica.leads = (role.as_str() == "leader").then_some(*term);
                    if replica.leads.is_some() {
                        self.elected_ns.insert(*region, event.time_ns);
                        self.transfers.end(*region, event.time_ns);
                    }
                }
            }
            raft::Fact::TransferStarted { region, .. } => self.transfers.begin(*region, event.time_ns),
            _ => {}
        }
    }

    fn region(&mut self, node: NodeId, fact: &region::Fact) {
        if let region::Fact::Changed { region, peer, reason, index } = fact {
            let Some(process) = self.processes.get_mut(usize::from(node)) else { return };
            let replica = process.peers.entry(region.id).or_insert_with(|| Replica::new(*peer));
            if replica.peer != *peer {
                *replica = Replica::new(*peer);
            }
            replica.region = Some(region.clone());
            if matches!(reason.as_str(), "snapshot" | "create" | "recover") {
                replica.applied = replica.applied.max(*index);
            }
        }
    }

    /// The newest version of each region that exists, in key order.
    ///
    /// If two regions overlap, the one with the older epoch no longer exists.
    pub fn regions(&self) -> Vec<Arc<Region>> {
        let mut newest: SortedVectorMap<RegionId, Arc<Region>> = SortedVectorMap::new();
        for region in self.processes.iter().flat_map(|process| process.peers.values()).filter_map(|r| r.region.as_ref())
        {
            let known = newest.entry(region.id).or_insert_with(|| region.clone());
            if (region.epoch.version, region.epoch.conf_ver) > (known.epoch.version, known.epoch.conf_ver) {
                *known = region.clone();
            }
        }
        let mut all: Vec<_> = newest.into_values().filter(|region| region.is_initialized()).collect();
        all.sort_by(|a, b| a.start.cmp(&b.start));
        // If no neighbours overlap, no regions do. This avoids comparing all pairs.
        if all.windows(2).all(|pair| !pair[0].overlaps(&pair[1])) {
            return all;
        }
        all.iter()
            .filter(|region| {
                !all.iter().any(|other| {
                    other.id != region.id && other.epoch.version > region.epoch.version && other.overlaps(region)
                })
            })
            .cloned()
            .collect()
    }

    /// Whether some snapshot is still registered as being built, sent, received or applied.
    pub fn has_snapshots_under_way(&self) -> bool {
        self.processes.iter().any(|process| process.snapshots > 0)
    }

    /// The process that leads a region in the highest term.
    pub fn leader(&self, region: RegionId) -> Option<NodeId> {
        self.leading(region).map(|(node, _)| node)
    }

    fn leading(&self, region: RegionId) -> Option<(NodeId, &Replica)> {
        let leads = self.processes.iter().enumerate().filter_map(|(node, process)| {
            let replica = process.peers.get(&region).filter(|replica| replica.leads.is_some() && process.is_up)?;
            Some((node as NodeId, replica))
        });
        leads.max_by_key(|(_, replica)| replica.leads)
    }

    /// The process that runs a store.
    pub fn node_of(&self, store: StoreId) -> Option<NodeId> {
        let position = self.processes.iter().rposition(|process| process.store == Some(store))?;
        NodeId::try_from(position).ok()
    }

    /// The id of the store that a process runs.
    pub fn store_of(&self, node: NodeId) -> Option<StoreId> {
        self.processes.get(usize::from(node))?.store
    }

    /// Whether the regions cover the key space, and each has a leader or had one since `ns`, in
    /// true nanoseconds. The first entry that a leader applies can remove that leader.
    pub fn had_leaders_since(&self, ns: u64) -> bool {
        let regions = self.regions();
        let had_leader =
            |id| self.leading(id).is_some() || self.elected_ns.get(&id).is_some_and(|elected| *elected >= ns);
        let mut from: Option<&[u8]> = Some(&[]);
        for region in &regions {
            if from != Some(&region.start[..]) || !had_leader(region.id) {
                return false;
            }
            from = (!region.end.is_empty()).then_some(&region.end[..]);
        }
        from.is_none()
    }

    /// The reasons why the cluster has not converged, each as `reason: detail`. `voters` is the
    /// number of voters that each region should have.
    pub fn missing(&self, voters: Option<u64>) -> Vec<String> {
        let regions = self.regions();
        let mut missing = Vec::new();
        if self.is_recovering {
            missing.push("recovery not ended: the placement driver still runs it".to_owned());
        }
        let mut covered: Option<&[u8]> = Some(&[]);
        for region in &regions {
            if covered != Some(&region.start[..]) {
                missing.push(format!(
                    "key space not covered: region {} does not begin at the end of the previous one",
                    region.id
                ));
            }
            covered = (!region.end.is_empty()).then_some(&region.end[..]);
        }
        if covered.is_some() {
            missing.push("key space not covered: no region reaches the last key".to_owned());
        }
        for region in &regions {
            self.region_missing(region, voters, &mut missing);
        }
        let by_id: SortedVectorMap<RegionId, &Arc<Region>> = regions.iter().map(|region| (region.id, region)).collect();
        for (process, name) in self.processes.iter().zip(&self.names).filter(|(process, _)| process.is_up) {
            for (id, replica) in &process.peers {
                let wanted = by_id.get(id).is_some_and(|region| region.peer(replica.peer).is_some());
                if !wanted {
                    missing.push(format!("stale peer remains: peer {} of region {id} on {name}", replica.peer));
                }
            }
        }
        missing.extend(self.tables.missing());
        missing
    }

    fn region_missing(&self, region: &Arc<Region>, voters: Option<u64>, missing: &mut Vec<String>) {
        let id = region.id;
        let Some((_, leader)) = self.leading(id) else {
            missing.push(format!("no leader: region {id}"));
            return;
        };
        let have = region.peers.iter().filter(|peer| peer.role == Role::Voter as i32).count() as u64;
        if voters.is_some_and(|voters| have != voters) || region.peers.iter().any(|peer| peer.role >= 2) {
            missing.push(format!("replicas not repaired: region {id} has {have} voters"));
        }
        for peer in &region.peers {
            let name = || self.node_of(peer.store).map_or("?", |node| &self.names[usize::from(node)]);
            let process = self.node_of(peer.store).map(|node| &self.processes[usize::from(node)]);
            match process.and_then(|process| process.peers.get(&id)).filter(|replica| replica.peer == peer.id) {
                None => missing.push(format!("replica missing: peer {} of region {id} on {}", peer.id, name())),
                Some(replica) if replica.region.as_ref() != Some(region) => {
                    missing.push(format!("replicas differ in region: peer {} of region {id} on {}", peer.id, name()));
                }
                Some(replica) if replica.applied != leader.applied => missing.push(format!(
                    "replica behind: peer {} of region {id} on {} has applied {} of {}",
                    peer.id,
                    name(),
                    replica.applied,
                    leader.applied
                )),
                Some(_) => {}
            }
        }
    }
}
