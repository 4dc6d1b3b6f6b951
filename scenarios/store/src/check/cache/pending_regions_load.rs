//! Checks that a pending region of the cache begins to load when its store applies entries.
//!
//! The apply worker consults the cache before it applies a region's entries, and starts the load at that point. When a
//! region becomes pending, the worker may still have older entries to write, in any number of writes. So the checker
//! counts only writes of entries that were committed later, and the load must start by the third such write. Once the
//! cluster is at rest, no region may be pending.

use node::{
    cache::fact,
    fact::Fact,
    region::RegionId,
    store::fact::{apply, raft},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const PENDING_REGIONS_LOAD: CheckSpec<Store> = CheckSpec {
    name: "pending-regions-load",
    family: "cache",
    class: Class::Liveness,
    property: "A region that is pending in the cache begins to load when its store applies entries of it.",
    source: "tikv#17403, tikv#17561",
    topics: &[Topic::Cache, Topic::Committed, Topic::Persisted, Topic::Process, Topic::Plan],
    make: || Box::new(PendingRegionsLoad::default()),
};

/// The number of writes of applied entries that a pending region must not reach.
const WRITES_MAX: u64 = 3;

#[derive(Default)]
struct PendingRegionsLoad {
    pending: SortedVectorMap<(NodeId, RegionId), Pending>,
    loaded: u64,
}

struct Pending {
    /// The first commit index after the region became pending.
    committed: Option<u64>,
    /// The number of writes with entries above that index.
    writes: u64,
    cause: String,
    /// The apply worker has started the load, which may take long.
    scheduled: bool,
}

impl Check<Store> for PendingRegionsLoad {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. }) => {
                self.pending.retain(|(node, _), _| *node != event.node);
            }
            Body::Simulator(SimulatorEvent::AtRest {}) => {
                if let Some(((node, region), Pending { cause, .. })) = self.pending.first_key_value() {
                    let detail = format!(
                        "region {region} is still pending in the cache of {} ({cause})",
                        context.node_name(*node)
                    );
                    return Err(Violation::new("pending-at-rest", detail).at(cause));
                }
            }
            Body::Node(Fact::Cache(fact::Fact::Transition { region, to, cause, .. })) => {
                let key = (event.node, *region);
                if to.as_str() == "pending" {
                    self.pending.insert(
                        key,
                        Pending { committed: None, writes: 0, cause: cause.as_str().to_owned(), scheduled: false },
                    );
                } else if self.pending.remove(&key).is_some() {
                    self.loaded += 1;
                }
            }
            Body::Node(Fact::Cache(fact::Fact::LoadScheduled { region, .. })) => {
                if let Some(pending) = self.pending.get_mut(&(event.node, *region)) {
                    pending.scheduled = true;
                }
            }
            Body::Node(Fact::Raft(raft::Fact::Committed { region, index, .. })) if !self.pending.is_empty() => {
                if let Some(pending) = self.pending.get_mut(&(event.node, *region)) {
                    pending.committed.get_or_insert(*index);
                }
            }
            Body::Node(Fact::Apply(apply::Fact::Persisted { region, index, .. })) => {
                if let Some(Pending { committed: Some(committed), writes, cause, scheduled: false }) =
                    self.pending.get_mut(&(event.node, *region))
                    && index > committed
                {
                    *writes += 1;
                    if *writes >= WRITES_MAX {
                        let detail = format!(
                            "region {region} is pending ({cause}) and does not load, although its store has written \
                             applied entries {writes} times"
                        );
                        return Err(Violation::new("never-loads", detail).at(cause));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.loaded
    }
}
