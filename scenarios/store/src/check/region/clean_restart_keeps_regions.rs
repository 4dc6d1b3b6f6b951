//! Checks that a clean restart keeps the durable state of all regions.
//!
//! After a clean shutdown, a store must find each region in a state at least as new as its peer last knew, even if it
//! restarts as another release. The state may be newer, if apply wrote a change that the peer had not handled yet. The
//! checker skips a store whose disk lost power, was wiped or had a fault. Either the store or the simulator may report
//! the shutdown.

use std::sync::Arc;

use failpoints::mark;
use node::{
    fact::Fact,
    region::{PeerId, Region, RegionId},
    store::fact::{lifecycle, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, Exit, NodeId, SimulatorEvent, Topic},
    site::check as site,
};

pub const CLEAN_RESTART_KEEPS_REGIONS: CheckSpec<Store> = CheckSpec {
    name: "clean-restart-keeps-regions",
    family: "region",
    class: Class::Safety,
    property: "After a clean restart, also as another release, a store has the regions that it had before.",
    source: "tikv#18003, tikv#18263",
    topics: &[Topic::Region, Topic::Store, Topic::Disk, Topic::Process],
    make: || Box::new(CleanRestartKeepsRegions::default()),
};

#[derive(Default)]
struct CleanRestartKeepsRegions {
    stores: SortedVectorMap<NodeId, Written>,
    judged: u64,
}

/// The state of one store.
#[derive(Default)]
struct Written {
    regions: SortedVectorMap<RegionId, Record>,
    /// The regions whose last written state is a tombstone.
    removed: SortedVectorSet<RegionId>,
    /// The store has shut down cleanly, and its disk is as it left it.
    has_stopped: bool,
    /// The store has learned of its removal. Then its process may end without an error, and without a shutdown.
    is_retired: bool,
    /// The store has not finished its start. It then obeys a request to stop without a shutdown.
    is_starting: bool,
    /// The number of the event that last started the process.
    started_at: u64,
    /// The regions that the store has found since its start.
    found: SortedVectorSet<RegionId>,
    /// The peers that the store has found in any start. They are durable.
    ever_found: SortedVectorSet<PeerId>,
}

/// A region as its peer last knew it.
struct Record {
    region: Arc<Region>,
    peer: PeerId,
    /// The number of the event.
    seq: u64,
}

impl Check<Store> for CleanRestartKeepsRegions {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::Changed { region, peer, .. })) if region.is_initialized() => {
                let record = Record { region: region.clone(), peer: *peer, seq: event.seq };
                self.store(event).regions.insert(region.id, record);
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::StateWritten { region, state, .. })) => {
                let removed = &mut self.store(event).removed;
                match state.as_str() {
                    "tombstone" => drop(removed.insert(region.id)),
                    _ => drop(removed.remove(&region.id)),
                }
                Ok(())
            }
            Body::Node(Fact::Store(lifecycle::Fact::Stopped { .. })) => {
                self.store(event).stop();
                Ok(())
            }
            Body::Node(Fact::Store(lifecycle::Fact::Retired { .. })) => {
                self.store(event).is_retired = true;
                Ok(())
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => {
                let store = self.store(event);
                (store.is_starting, store.started_at) = (true, event.seq);
                Ok(())
            }
            Body::Simulator(SimulatorEvent::ProcessExited { cause }) => {
                let store = self.store(event);
                if !std::mem::take(&mut store.is_retired) && *cause == Exit::Stopped && !store.is_starting {
                    store.stop();
                }
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::StateRecovered { region, peer, state, .. })) => {
                let store = self.store(event);
                if state.as_str() == "tombstone" {
                    // The process may have died between this write and its report.
                    store.removed.insert(region.id);
                    return Ok(());
                }
                store.found.insert(region.id);
                store.ever_found.insert(*peer);
                if !store.has_stopped && !region.is_initialized() {
                    // A crash has taken the peer back to the time before its first snapshot.
                    store.regions.remove(&region.id);
                }
                let known = store.regions.get(&region.id).filter(|known| store.has_stopped && known.peer == *peer);
                let version = |region: &Region| (region.epoch.version, region.epoch.conf_ver);
                let Some(known) = known.filter(|known| version(region) < version(&known.region)) else { return Ok(()) };
                let detail =
                    format!("after a clean restart, peer {peer} has {region}; before, it had {}", known.region);
                let violation = Violation::new("region-went-back", detail);
                Err(violation.against(known.seq, "the peer had a newer region since this event"))
            }
            Body::Node(Fact::Store(lifecycle::Fact::Started { store: id, .. })) => {
                let store = self.store(event);
                store.is_starting = false;
                if !std::mem::take(&mut store.has_stopped) {
                    // A crash may take a peer that the crashed process had created. The checkers of the raft log know
                    // whether it was durable. The next restart is not to blame.
                    let is_taken =
                        |record: &Record| record.seq < store.started_at && !store.ever_found.contains(&record.peer);
                    let is_missed = |(id, record)| is_taken(record) && !store.removed.contains(id);
                    mark!(context.marks(), site::CRASH_TAKES_A_NEW_REGION, store.regions.iter().any(is_missed));
                    store.regions.retain(|_, record| !is_taken(record));
                    return Ok(());
                }
                let is_lost = |(id, _): &(&RegionId, &Record)| !store.removed.contains(id) && !store.found.contains(id);
                let lost = store.regions.iter().find(is_lost).map(|(_, record)| {
                    let detail =
                        format!("store {id} has lost peer {} of {} in a clean restart", record.peer, record.region);
                    Violation::new("region-lost", detail).against(record.seq, "the peer last knew the region here")
                });
                let found = &store.found;
                store.regions.retain(|id, _| found.contains(id));
                self.judged += 1;
                lost.map_or(Ok(()), Err)
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { .. } | SimulatorEvent::DiskFault { .. }) => {
                self.store(event).has_stopped = false;
                Ok(())
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                self.stores.remove(&event.node);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl Written {
    fn stop(&mut self) {
        (self.has_stopped, self.found) = (true, SortedVectorSet::new());
    }
}

impl CleanRestartKeepsRegions {
    fn store(&mut self, event: &Event) -> &mut Written {
        self.stores.entry(event.node).or_default()
    }
}
