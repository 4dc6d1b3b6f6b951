//! Checks that a region accepts writes while a majority of its voters is healthy.
//!
//! The check applies during faults, not only after them. A process is healthy if it is running and no fault affects it.
//! If a majority of a region, the placement driver and a client have all been healthy for [`LIMIT_NS`], the client's
//! writes to the region must not have failed for that whole time. A message filter or a suspended task can leave a
//! leader sending heartbeats and nothing else, so the checker skips regions that had such a peer during that time.

use std::sync::Arc;

use failpoints::mark;
use node::{
    fact::Fact,
    region::{Region, RegionId, StoreId, has_majority},
    store::fact::{lifecycle, region},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{
        Body, ClientEvent, Event, NodeId, OpOutcome, Request, SimulatorEvent, Topic, client::FIRST_CLIENT_OF_STEPS,
    },
    plan::knobs,
    site::check as site,
};

pub const MAJORITY_TAKES_WRITES: CheckSpec<Store> = CheckSpec {
    name: "majority-takes-writes",
    family: "liveness",
    class: Class::Liveness,
    property: "While a majority of a region is healthy and reachable, the region takes writes again within 90 s, or 30 election timeouts.",
    source: "tikv#19626, tikv#17939",
    topics: &[Topic::Region, Topic::Store, Topic::Placement, Topic::Process, Topic::Clock, Topic::Plan, Topic::Client],
    make: || Box::new(MajorityTakesWrites::default()),
};

/// How long a region may take no writes. A store gives up its leaders after a minute without a
/// working disk, and the others then need an election.
const LIMIT_NS: u64 = 90_000_000_000;

/// The limit in election timeouts, if that is longer.
const LIMIT_TIMEOUTS: u64 = 30;

#[derive(Default)]
struct MajorityTakesWrites {
    nodes: SortedVectorMap<NodeId, Health>,
    stores: SortedVectorMap<StoreId, NodeId>,
    placement: Option<NodeId>,
    regions: SortedVectorMap<RegionId, Arc<Region>>,
    /// When the writes to a region began to fail. A write that succeeds removes the region.
    failing_since: SortedVectorMap<RegionId, u64>,
    /// Until when a filter or a held task affected a peer that has left the region since.
    held_up_until_ns: SortedVectorMap<RegionId, u64>,
    judged: u64,
}

/// The health of one process.
#[derive(Default)]
struct Health {
    is_up: bool,
    is_paused: bool,
    has_drift: bool,
    /// The number of faults that concern the process.
    faults: u64,
    /// The number of filters and held tasks among them, and when the last one ended.
    narrow_faults: u64,
    narrow_until_ns: u64,
    /// Since when it is healthy.
    since_ns: Option<u64>,
}

impl Health {
    fn update(&mut self, now_ns: u64) {
        self.narrow_until_ns = if self.narrow_faults > 0 { u64::MAX } else { self.narrow_until_ns.min(now_ns) };
        let is_healthy = self.is_up && !self.is_paused && !self.has_drift && self.faults == 0;
        self.since_ns = if is_healthy { self.since_ns.or(Some(now_ns)) } else { None };
    }

    fn on(&mut self, event: &SimulatorEvent) {
        match event {
            SimulatorEvent::ProcessStarted { .. } => (self.is_up, self.is_paused) = (true, false),
            SimulatorEvent::ProcessExited { .. } => self.is_up = false,
            SimulatorEvent::Paused {} => self.is_paused = true,
            SimulatorEvent::Resumed {} => self.is_paused = false,
            SimulatorEvent::ClockChanged { rate_ppm, .. } => self.has_drift = *rate_ppm != 0,
            SimulatorEvent::FaultInjected { kind } => self.fault(kind.as_str()),
            _ => {}
        }
    }
}

impl Health {
    fn fault(&mut self, kind: &str) {
        match kind.split_once(": ") {
            Some(("lasts", "filter" | "hold-task")) => self.narrow_faults += 1,
            Some(("ended", "filter" | "hold-task")) => self.narrow_faults = self.narrow_faults.saturating_sub(1),
            _ => {}
        }
        match kind.split_once(": ") {
            Some(("lasts", _)) => self.faults += 1,
            Some(("ended", _)) => self.faults = self.faults.saturating_sub(1),
            // A failpoint stays set until all faults end.
            _ => self.faults += u64::from(kind == "failpoint"),
        }
    }
}

impl Check<Store> for MajorityTakesWrites {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Simulator(SimulatorEvent::Healed {}) => {
                for health in self.nodes.values_mut() {
                    health.faults = 0;
                    health.update(event.time_ns);
                }
                Ok(())
            }
            Body::Simulator(change) => {
                let health = self.nodes.entry(event.node).or_default();
                health.on(change);
                health.update(event.time_ns);
                Ok(())
            }
            Body::Node(Fact::Store(lifecycle::Fact::Identified { store } | lifecycle::Fact::Started { store, .. })) => {
                self.stores.insert(*store, event.node);
                Ok(())
            }
            Body::Node(Fact::Placement(_)) => {
                self.placement = Some(event.node);
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) if region.is_initialized() => {
                let known = self.regions.entry(region.id).or_insert_with(|| region.clone());
                if (known.epoch.version, known.epoch.conf_ver) < (region.epoch.version, region.epoch.conf_ver) {
                    let before = std::mem::replace(known, region.clone());
                    self.note_removed_peers(&before, region, event.time_ns);
                }
                Ok(())
            }
            // A step may send its write to a store that does not lead.
            Body::Client(ClientEvent::Returned {
                client: FIRST_CLIENT_OF_STEPS..,
                outcome: OpOutcome::Failed { .. } | OpOutcome::Unknown,
                ..
            }) => Ok(()),
            Body::Client(ClientEvent::Returned { op, outcome, .. }) => {
                let Some(Request::Write { edits }) = context.client_ops().ended(*op).map(|op| &op.ask) else {
                    return Ok(());
                };
                let Some(region) = edits.first().and_then(|edit| self.region_of(&edit.key)) else { return Ok(()) };
                match outcome {
                    // A healthy region also refuses a batch that has keys of another one.
                    OpOutcome::Failed { .. } if !edits.iter().all(|edit| region.contains(&edit.key)) => Ok(()),
                    OpOutcome::Failed { found: None, .. } | OpOutcome::Unknown => {
                        self.write_failed(event, &region, context)
                    }
                    _ => {
                        self.failing_since.remove(&region.id);
                        Ok(())
                    }
                }
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl MajorityTakesWrites {
    fn region_of(&self, key: &[u8]) -> Option<Arc<Region>> {
        let holders = self.regions.values().filter(|region| region.contains(key));
        holders.max_by_key(|region| region.epoch.version).cloned()
    }

    /// A fault of a removed peer explains the failed writes before its removal, but none after it.
    fn note_removed_peers(&mut self, before: &Region, after: &Region, now_ns: u64) {
        let removed = before.peers.iter().filter(|peer| after.peer(peer.id).is_none());
        for health in removed.filter_map(|peer| self.nodes.get(self.stores.get(&peer.store)?)) {
            let until_ns = self.held_up_until_ns.entry(after.id).or_default();
            *until_ns = health.narrow_until_ns.min(now_ns).max(*until_ns);
        }
    }

    fn write_failed(&mut self, event: &Event, region: &Region, context: &CheckContext) -> Judged {
        let now_ns = event.time_ns;
        let since_ns = *self.failing_since.entry(region.id).or_insert(now_ns);
        self.judged += 1;
        let timeout_ns = context.knobs().map_or(0, |all| knobs::election_timeout(all).0);
        let Some(limit_ns) =
            now_ns.checked_sub(LIMIT_NS.max(LIMIT_TIMEOUTS * timeout_ns)).filter(|limit_ns| since_ns <= *limit_ns)
        else {
            return Ok(());
        };
        let is_healthy = |node: Option<&NodeId>| {
            let since_ns = node.and_then(|node| self.nodes.get(node)?.since_ns);
            since_ns.is_some_and(|since_ns| since_ns <= limit_ns)
        };
        let has_healthy_majority = has_majority(region, |peer| !is_healthy(self.stores.get(&peer.store)), false);
        let mut peers = region.peers.iter().filter_map(|peer| self.nodes.get(self.stores.get(&peer.store)?));
        let is_held_up = peers.any(|health| health.narrow_until_ns > limit_ns);
        if is_held_up || !has_healthy_majority || !is_healthy(self.placement.as_ref()) || !is_healthy(Some(&event.node))
        {
            return Ok(());
        }
        if self.held_up_until_ns.get(&region.id).is_some_and(|&until_ns| until_ns > limit_ns) {
            mark!(context.marks(), site::HELD_PEER_WAS_REMOVED);
            return Ok(());
        }
        let seconds = (now_ns - since_ns) / 1_000_000_000;
        let detail = format!("all writes to {region} have failed for {seconds} s, but a majority of it is healthy");
        Err(Violation::new("no-writes", detail))
    }
}
