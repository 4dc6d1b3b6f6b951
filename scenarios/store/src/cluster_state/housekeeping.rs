//! Tracks housekeeping: the background work that a cluster must finish once all faults have ended and clients are idle.
//!
//! Stores delete unreferenced files, split regions that have grown too large, and finish loading their caches. The
//! placement driver advances the safe point and balances the load. If one of these never happened, clients would not
//! notice for a long time.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use node::{
    cache::fact as cache,
    engine::fact as engine,
    fact::Fact,
    pd::fact as placement,
    raftlog::fact as raftlog,
    region::{Region, RegionId, Role, StoreId},
    store::fact::{raft, region, snapshot},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::{ClusterState, dead_files::DeadFiles, ranges::Ranges};
use crate::{
    event::{Body, ClientEvent, Event, Exit, NodeId, SimulatorEvent},
    plan::{Cluster, Node},
};

/// The housekeeping goals of one plan.
#[derive(Clone, Debug, Default)]
pub struct Goals {
    /// The safe point has to be above this timestamp.
    pub safe_point_above: u64,
    /// Stores have to be allowed to drop the old versions of each region up to this timestamp.
    pub collectable_above: u64,
    /// The size from which on stores split a region.
    pub split_bytes: u64,
    /// The lengths of the values that exist.
    pub value_bytes: BTreeMap<Bytes, u64>,
    /// Whether the placement driver spreads replicas evenly.
    pub balances_regions: bool,
    /// Whether the placement driver spreads leaders evenly.
    pub balances_leaders: bool,
    /// Whether the engines delete obsolete files at once.
    pub deletes_files: bool,
    /// The most applied entries that a leader's raft log keeps.
    pub log_entries_max: u64,
    /// Whether idle regions hibernate.
    pub hibernates: bool,
    /// The time in which each store looks for old snapshots at least once.
    pub collects_within_ns: u64,
}

/// The state of all housekeeping, as events tell it.
#[derive(Debug, Default)]
pub(super) struct Housekeeping {
    engines: SortedVectorMap<NodeId, EngineFiles>,
    dead_files: SortedVectorMap<NodeId, DeadFiles>,
    /// Regions whose state in a cache is about to change.
    caches: SortedVectorMap<(NodeId, RegionId), String>,
    /// The stores in service, and whether each is columnar.
    stores: SortedVectorMap<StoreId, bool>,
    safe_point: u64,
    newest_timestamp: u64,
    /// The first index of each raft log.
    logs: SortedVectorMap<(NodeId, RegionId), u64>,
    /// The ranges in which each store may have data.
    data: SortedVectorMap<NodeId, Ranges>,
    /// Up to which timestamp each store may drop old versions of a region.
    safe_points: SortedVectorMap<(NodeId, RegionId), u64>,
    /// Peers that hibernate.
    hibernated: SortedVectorSet<(NodeId, RegionId)>,
    /// When each store last looked for old snapshots, or started.
    collected_ns: SortedVectorMap<NodeId, u64>,
    now_ns: u64,
}

#[derive(Debug, Default)]
struct EngineFiles {
    /// The paths of all tables and blob files.
    existing: SortedVectorSet<Box<str>>,
    /// The number of these files that the engine refers to.
    in_use: u64,
}

impl EngineFiles {
    fn add(&mut self, path: &str) {
        if path.ends_with(".table") || path.ends_with(".blob") {
            self.existing.insert(path.into());
        }
    }
}

impl Housekeeping {
    #[inline]
    pub(super) fn on(&mut self, event: &Event) {
        self.now_ns = event.time_ns;
        // If the disk refuses to delete a file, the file may stay until the next start.
        if let Body::Simulator(SimulatorEvent::DiskError { op, path, injected: true, .. }) = &event.body
            && op.as_str() == "remove"
        {
            let given_up = SimulatorEvent::FileRemoved { path: path.clone() };
            self.dead_files.entry(event.node).or_default().simulator(&given_up);
            self.simulator(event.node, &given_up);
        }
        match &event.body {
            Body::Node(Fact::RaftLog(fact)) => self.dead_files.entry(event.node).or_default().raft_log(fact),
            Body::Node(Fact::Engine(fact)) => self.dead_files.entry(event.node).or_default().engine(fact),
            Body::Simulator(change) => self.dead_files.entry(event.node).or_default().simulator(change),
            _ => {}
        }
        match &event.body {
            Body::Node(Fact::Engine(engine::Fact::VersionInstalled { tables, blobs })) => {
                self.engines.entry(event.node).or_default().in_use = tables + blobs;
            }
            Body::Node(Fact::RaftLog(
                raftlog::Fact::Compacted { region, index, .. }
                | raftlog::Fact::Restarted { region, index, .. }
                | raftlog::Fact::Recovered { region, first: index, .. },
            )) => {
                self.logs.insert((event.node, *region), *index);
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Cleared { region, .. })) => {
                self.logs.remove(&(event.node, *region));
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Opened { .. })) => {
                self.logs.retain(|(node, _), _| *node != event.node);
            }
            Body::Node(Fact::Raft(raft::Fact::Hibernated { region, .. })) => {
                self.hibernated.insert((event.node, *region));
            }
            Body::Node(Fact::Raft(raft::Fact::Woken { region, .. } | raft::Fact::PeerClosed { region, .. })) => {
                self.hibernated.remove(&(event.node, *region));
            }
            Body::Node(Fact::Snapshot(snapshot::Fact::Collected { .. })) => {
                self.collected_ns.insert(event.node, event.time_ns);
            }
            Body::Node(Fact::Region(
                region::Fact::Changed { region, .. } | region::Fact::StateRecovered { region, .. },
            )) if region.is_initialized() => {
                self.data.entry(event.node).or_default().add(&region.start, &region.end);
            }
            Body::Node(Fact::Region(region::Fact::SafePointSet { region, timestamp })) => {
                self.safe_points.insert((event.node, *region), *timestamp);
            }
            Body::Node(Fact::Region(region::Fact::RangeDestroyed { start, end, .. })) => {
                self.data.entry(event.node).or_default().remove(start, end);
            }
            Body::Node(Fact::Cache(cache::Fact::Transition { region, to, .. })) => {
                let key = (event.node, *region);
                match to.as_str() {
                    "none" | "active" | "removed" => drop(self.caches.remove(&key)),
                    busy => drop(self.caches.insert(key, busy.to_owned())),
                }
            }
            Body::Node(Fact::Placement(fact)) => match fact {
                placement::Fact::StorePut { store, state, columnar, .. } if state.as_str() == "up" => {
                    self.stores.insert(*store, *columnar);
                }
                // The placement driver may crash between saving a store and reporting it.
                placement::Fact::StoreRecovered { store, address, state, .. } if state.as_str() == "up" => {
                    self.stores.entry(*store).or_insert_with(|| Cluster::is_tiflash(&Node::new(address.as_str())));
                }
                placement::Fact::StorePut { store, .. }
                | placement::Fact::StoreRecovered { store, .. }
                | placement::Fact::StoreDeleted { store } => {
                    self.stores.remove(store);
                }
                placement::Fact::SafePointRaised { timestamp }
                // The placement driver may crash between saving a safe point and reporting it.
                | placement::Fact::SafePointRecovered { timestamp } => self.safe_point = *timestamp,
                _ => {}
            },
            Body::Simulator(simulator_event) => self.simulator(event.node, simulator_event),
            Body::Client(ClientEvent::Stamped { timestamp, .. }) => {
                self.newest_timestamp = self.newest_timestamp.max(*timestamp);
            }
            _ => {}
        }
    }

    fn simulator(&mut self, node: NodeId, event: &SimulatorEvent) {
        match event {
            SimulatorEvent::FileCreated { path } => self.engines.entry(node).or_default().add(path),
            SimulatorEvent::FileRenamed { from, to } => {
                let files = self.engines.entry(node).or_default();
                files.existing.remove(from.as_str());
                files.add(to);
            }
            SimulatorEvent::FileRemoved { path } => {
                self.engines.entry(node).or_default().existing.remove(path.as_str());
            }
            SimulatorEvent::DiskCrashed { gone, back, .. } => {
                let files = self.engines.entry(node).or_default();
                files.existing.retain(|path| gone.iter().all(|gone| gone.as_str() != &**path));
                back.iter().for_each(|path| files.add(path));
                // The store reports what is left as it starts again.
                self.data.remove(&node);
            }
            SimulatorEvent::DiskWiped {} => {
                self.engines.remove(&node);
                self.data.remove(&node);
            }
            SimulatorEvent::ProcessExited { cause } => {
                self.caches.retain(|(other, _), _| *other != node);
                self.hibernated.retain(|(other, _)| *other != node);
                if !matches!(cause, Exit::Stopped) {
                    // A store that fails may not have written what it has reported.
                    self.data.remove(&node);
                }
            }
            SimulatorEvent::ProcessStarted { .. } => drop(self.collected_ns.insert(node, self.now_ns)),
            _ => {}
        }
    }
}

impl ClusterState {
    /// The newest timestamp that a client has got.
    pub fn newest_timestamp(&self) -> u64 {
        self.housekeeping.newest_timestamp
    }

    /// The housekeeping that is left, each as `reason: detail`.
    pub fn housekeeping_left(&self, goals: &Goals) -> Vec<String> {
        let regions = self.regions();
        let mut left = Vec::new();
        if self.housekeeping.safe_point < goals.safe_point_above {
            let (safe_point, above) = (self.housekeeping.safe_point, goals.safe_point_above);
            left.push(format!("safe point does not rise: it is {safe_point} and should be above {above}"));
        }
        for region in &regions {
            let Some(node) = self.leader(region.id) else { continue };
            let safe_point = self.housekeeping.safe_points.get(&(node, region.id)).copied().unwrap_or(0);
            if safe_point < goals.collectable_above {
                let (id, name, above) = (region.id, &self.names[usize::from(node)], goals.collectable_above);
                let detail = format!("{name} may drop those of region {id} up to {safe_point}, not {above}");
                left.push(format!("old versions stay: {detail}"));
            }
        }
        for region in &regions {
            let end = |key: &&Bytes| region.end.is_empty() || **key < region.end;
            let values = goals.value_bytes.range(region.start.clone()..).take_while(|(key, _)| end(key));
            let (keys, bytes) = values.fold((0, 0), |(keys, bytes), (_, value)| (keys + 1, bytes + value));
            if keys > 1 && bytes >= goals.split_bytes {
                let detail = format!("region {} has values of {bytes} bytes in {keys} keys", region.id);
                left.push(format!("grown region not split: {detail}"));
            }
        }
        for ((node, region), state) in &self.housekeeping.caches {
            let name = &self.names[usize::from(*node)];
            left.push(format!("cache not settled: region {region} stays {state} on {name}"));
        }
        if goals.deletes_files {
            for (node, files) in &self.housekeeping.engines {
                let (existing, in_use) = (files.existing.len() as u64, files.in_use);
                if self.processes[usize::from(*node)].is_up && existing > in_use {
                    let name = &self.names[usize::from(*node)];
                    left.push(format!("obsolete files left: {name} has {existing} files and uses {in_use}"));
                }
            }
        }
        left.extend(self.dead_files(goals));
        left.extend(self.abandoned_data());
        left.extend(self.abandoned_logs());
        left.extend(self.idle_work(&regions, goals));
        left.extend(self.long_logs(&regions, goals.log_entries_max));
        if goals.balances_regions {
            left.extend(self.uneven("replicas", &regions, |region, store| region.peer_on(store).is_some()));
        }
        if goals.balances_leaders {
            left.extend(
                self.uneven("leaders", &regions, |region, store| self.leader(region.id) == self.node_of(store)),
            );
        }
        left
    }

    fn dead_files(&self, goals: &Goals) -> Vec<String> {
        let mut left = Vec::new();
        for (node, files) in &self.housekeeping.dead_files {
            let name = &self.names[usize::from(*node)];
            if let Some(number) = files.segment() {
                left.push(format!("dead segment left: {name} keeps segment {number} of its raft log"));
            }
            if let Some(path) = files.engine_file().filter(|_| goals.deletes_files) {
                left.push(format!("dead file left: {name} keeps {path}"));
            }
        }
        left
    }

    /// The stores that may have data of which no peer knows.
    fn abandoned_data(&self) -> Vec<String> {
        let running = self.processes.iter().enumerate().filter(|(_, process)| process.is_up);
        let abandoned = running.filter_map(|(node, process)| {
            let mut data = self.housekeeping.data.get(&(node as NodeId))?.clone();
            let regions = process.peers.values().filter_map(|replica| replica.region.as_ref());
            regions.for_each(|region| data.remove(&region.start, &region.end));
            let (start, end) = data.first()?;
            let (start, end, name) = (start.escape_ascii(), end.escape_ascii(), &self.names[node]);
            Some(format!("data left behind: {name} has not cleaned [{start}, {end}), which no peer there has"))
        });
        abandoned.collect()
    }

    /// The raft logs that stay although their peer is gone.
    fn abandoned_logs(&self) -> impl Iterator<Item = String> + '_ {
        self.housekeeping.logs.keys().filter_map(|(node, region)| {
            let process = &self.processes[usize::from(*node)];
            (process.is_up && !process.peers.contains_key(region)).then(|| {
                format!("raft log left behind: {} still has the one of region {region}", self.names[usize::from(*node)])
            })
        })
    }

    /// Leaders that stay awake without work, and stores that no longer look for old snapshots.
    fn idle_work(&self, regions: &[Arc<Region>], goals: &Goals) -> Vec<String> {
        let mut left = Vec::new();
        for region in regions.iter().filter(|_| goals.hibernates) {
            let Some(node) = self.leader(region.id) else { continue };
            if !self.housekeeping.hibernated.contains(&(node, region.id)) {
                let name = &self.names[usize::from(node)];
                left.push(format!("idle region stays awake: region {} on {name}", region.id));
            }
        }
        for (node, last_ns) in &self.housekeeping.collected_ns {
            let process = &self.processes[usize::from(*node)];
            let waited_ns = self.housekeeping.now_ns - last_ns;
            if process.is_up && process.store.is_some() && waited_ns > goals.collects_within_ns {
                let name = &self.names[usize::from(*node)];
                left.push(format!(
                    "old snapshots stay: {name} has not looked for them for {} ms",
                    waited_ns / 1_000_000
                ));
            }
        }
        left
    }

    /// The leaders whose raft logs keep more than `most` applied entries. A leader that has begun with
    /// a snapshot has a shorter log than its followers, so theirs may be longer.
    fn long_logs<'a>(&'a self, regions: &'a [Arc<Region>], most: u64) -> impl Iterator<Item = String> + 'a {
        regions.iter().filter_map(move |region| {
            let (node, leader) = self.leading(region.id)?;
            let first = self.housekeeping.logs.get(&(node, region.id)).copied().unwrap_or(0);
            let entries = leader.applied.saturating_sub(first);
            let (id, name) = (region.id, &self.names[usize::from(node)]);
            (entries > most).then(|| format!("raft log not cut: region {id} on {name} keeps {entries} applied entries"))
        })
    }

    /// Whether the fullest store in service has at least two more regions than the emptiest one,
    /// and could give one of them to it. The placement driver looks at the same two stores.
    fn uneven(&self, what: &str, regions: &[Arc<Region>], has: impl Fn(&Region, StoreId) -> bool) -> Option<String> {
        let is_up = |store| self.node_of(store).is_some_and(|node| self.processes[usize::from(node)].is_up);
        let serving = self.housekeeping.stores.iter().filter(|(store, is_columnar)| !**is_columnar && is_up(**store));
        let serving = serving.map(|(store, _)| *store);
        let load = |store| regions.iter().filter(|region| has(region, store)).count();
        let loads: Vec<(usize, StoreId)> = serving.map(|store| (load(store), store)).collect();
        let (&(most, full), &(least, empty)) = (loads.iter().max()?, loads.iter().min()?);
        let is_voter = |region: &Region, store| region.peer_on(store).is_some_and(|peer| peer.role() == Role::Voter);
        let may_move = |region: &&Arc<Region>| {
            has(region, full) && is_voter(region, full) && (what == "replicas") != region.peer_on(empty).is_some()
        };
        (most >= least + 2 && regions.iter().any(|region| may_move(&region)))
            .then(|| format!("uneven load: store {full} has {most} {what}, and store {empty} has {least}"))
    }
}
