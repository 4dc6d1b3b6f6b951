//! Tracks the jobs in progress in the stores and the placement driver, such as merges, snapshots and operators.
//!
//! Each job records the number of the event at which it began or last made progress.

use std::collections::BTreeMap;

use node::{
    cache::fact as cache,
    engine::fact as engine,
    fact::{Fact, Text},
    pd::fact as placement,
    raftlog::fact as raftlog,
    region::{RegionId, StoreId},
    store::fact::{apply, lifecycle, raft, region, snapshot},
};
use sorted_vector_map::SortedVectorMap;

use crate::event::{Body, Event, NodeId, SimulatorEvent};

#[derive(Default)]
pub struct Jobs {
    /// The jobs of each process that runs.
    pub processes: SortedVectorMap<NodeId, ProcessJobs>,
    pub placement: PlacementJobs,
    /// The size of all entries that all replicas have applied. No store has more data.
    pub applied_bytes: u64,
}

#[derive(Default)]
pub struct ProcessJobs {
    pub start: Option<u64>,
    pub stop: Option<u64>,
    pub logs: BTreeMap<RegionId, Log>,
    /// The regions that are prepared for a merge.
    pub merges: BTreeMap<RegionId, u64>,
    /// The uses of snapshots: region, index, purpose and mark.
    pub snapshots: Vec<(RegionId, u64, Text, u64)>,
    /// The regions that the cache loads or evicts.
    pub cache: BTreeMap<RegionId, u64>,
    pub level_zero_tables: u64,
    pub dead_blob_ppm: u64,
    /// The last compaction.
    pub compacted: u64,
}

/// The progress of one peer.
#[derive(Clone, Copy, Default)]
pub struct Log {
    pub appended: u64,
    pub applied: u64,
    /// Whether the peer has proposed an entry since its last append.
    pub waits_for_disk: bool,
}

#[derive(Default)]
pub struct PlacementJobs {
    pub node: Option<NodeId>,
    /// The state of each store: `up`, `offline` or `tombstone`.
    pub stores: SortedVectorMap<StoreId, Text>,
    pub operators: BTreeMap<RegionId, u64>,
    /// The stage of an unsafe recovery.
    pub recovery: Option<u64>,
    /// When the last unsafe recovery ended.
    pub recovered_ns: u64,
    /// The number of TiFlash stores that the progress of each table names.
    pub table_stores: SortedVectorMap<u64, u64>,
}

impl Jobs {
    #[inline]
    pub(super) fn on(&mut self, event: &Event) {
        match &event.body {
            Body::Node(Fact::Placement(fact)) => {
                self.processes.remove(&event.node);
                self.placement.on(fact, event);
            }
            Body::Node(fact) => {
                if let Fact::Apply(apply::Fact::Applied { command, .. }) = fact {
                    self.applied_bytes += command.len() as u64;
                }
                if let Some(process) = self.processes.get_mut(&event.node) {
                    process.on(fact, event.seq);
                }
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => {
                self.processes.insert(event.node, ProcessJobs { start: Some(event.seq), ..ProcessJobs::default() });
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => drop(self.processes.remove(&event.node)),
            _ => {}
        }
    }
}

impl ProcessJobs {
    #[inline]
    fn on(&mut self, fact: &Fact, seq: u64) {
        match fact {
            Fact::Apply(apply::Fact::Applied { region, index, .. })
            | Fact::Raft(raft::Fact::PeerRecovered { region, applied: index, .. }) => {
                self.log(*region).applied = *index
            }
            Fact::RaftLog(raftlog::Fact::Appended { region, marks, .. }) => {
                let log = self.log(*region);
                (log.appended, log.waits_for_disk) = (marks.0.last().map_or(0, |mark| mark.index), false);
            }
            Fact::Raft(raft::Fact::Proposed { region, .. }) => self.log(*region).waits_for_disk = true,
            Fact::Raft(raft::Fact::PeerCreated { region, .. }) => drop(self.logs.remove(region)),
            Fact::Region(region::Fact::Changed { region, reason, index, .. })
                if matches!(reason.as_str(), "snapshot" | "create" | "recover") =>
            {
                let log = self.log(region.id);
                log.applied = log.applied.max(*index);
            }
            Fact::Region(
                region::Fact::StateWritten { region, state, .. } | region::Fact::StateRecovered { region, state, .. },
            ) => match state.as_str() {
                "merging" => drop(self.merges.entry(region.id).or_insert(seq)),
                _ => drop(self.merges.remove(&region.id)),
            },
            Fact::Snapshot(snapshot::Fact::Registered { region, index, purpose, .. }) => {
                self.snapshots.push((*region, *index, purpose.clone(), seq));
            }
            Fact::Snapshot(snapshot::Fact::Deregistered { region, index, purpose, .. }) => {
                let position = self.snapshots.iter().position(|it| (&it.0, &it.1, &it.2) == (region, index, purpose));
                position.into_iter().for_each(|position| drop(self.snapshots.remove(position)));
            }
            Fact::Cache(cache::Fact::Transition { region, to, .. }) => match to.as_str() {
                // A pending region waits for apply, which a removed peer does not have. See `pending-regions-load`.
                "none" | "pending" | "active" | "removed" => drop(self.cache.remove(region)),
                _ => drop(self.cache.insert(*region, seq)),
            },
            Fact::Engine(engine::Fact::DebtMeasured { level_zero, dead_per_million }) => {
                (self.level_zero_tables, self.dead_blob_ppm) = (*level_zero, *dead_per_million);
            }
            Fact::Engine(engine::Fact::Compacted { .. }) => self.compacted = seq,
            Fact::Store(lifecycle::Fact::Started { .. }) => self.start = None,
            Fact::Store(lifecycle::Fact::Stopping { .. }) => self.stop = Some(seq),
            _ => {}
        }
    }

    fn log(&mut self, region: RegionId) -> &mut Log {
        self.logs.entry(region).or_default()
    }
}

impl PlacementJobs {
    fn on(&mut self, fact: &placement::Fact, event: &Event) {
        match fact {
            placement::Fact::Started { .. } => *self = Self::default(),
            placement::Fact::StorePut { store, state, .. } | placement::Fact::StoreRecovered { store, state, .. } => {
                self.stores.insert(*store, state.clone());
            }
            placement::Fact::StoreDeleted { store } => drop(self.stores.insert(*store, "tombstone".into())),
            placement::Fact::OperatorCreated { region, .. } => drop(self.operators.insert(*region, event.seq)),
            placement::Fact::OperatorEnded { region, .. } | placement::Fact::RegionDisplaced { region, .. } => {
                self.operators.remove(region);
            }
            placement::Fact::RecoveryBegun { .. } => {
                self.recovery = Some(event.seq);
                self.operators.clear();
            }
            placement::Fact::RecoveryStage { .. } if self.recovery.is_some() => self.recovery = Some(event.seq),
            placement::Fact::RecoveryEnded { .. } => (self.recovery, self.recovered_ns) = (None, event.time_ns),
            placement::Fact::TableProgress { table, stores, .. } => drop(self.table_stores.insert(*table, *stores)),
            placement::Fact::RuleRemoved { table } => drop(self.table_stores.remove(table)),
            _ => {}
        }
        self.node = Some(event.node);
    }
}
