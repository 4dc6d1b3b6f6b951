//! Checks that caches stay within their memory limits.
//!
//! A cache that never evicts works fine until the process runs out of memory. An engine's block cache must never exceed
//! its capacity. The region cache may exceed its limit for a while, because it evicts one region at a time and live
//! snapshots keep old data. Faults can delay eviction indefinitely, so the checker counts the cache's housekeeping
//! rounds only after all faults have ended.

use node::{cache::fact as cache, engine::fact as engine, fact::Fact};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const CACHES_KEEP_THEIR_LIMITS: CheckSpec<Store> = CheckSpec {
    name: "caches-keep-their-limits",
    family: "process",
    class: Class::Safety,
    property: "No cache stays larger than its limit.",
    source: "memory is finite",
    topics: &[Topic::Engine, Topic::Cache, Topic::Process, Topic::Plan],
    make: || Box::new(CachesKeepTheirLimits::default()),
};

/// After so many rounds of its housekeeping, the region cache must be below its limit.
const ROUNDS_MAX: u64 = 20;

#[derive(Default)]
struct CachesKeepTheirLimits {
    /// Whether all faults have ended.
    is_healed: bool,
    /// For how many rounds in a row each region cache has exceeded its limit.
    above: SortedVectorMap<NodeId, u64>,
    judged: u64,
}

impl Check<Store> for CachesKeepTheirLimits {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Engine(engine::Fact::BlocksCached { bytes, capacity })) => {
                self.judged += 1;
                if bytes > capacity {
                    let name = context.node_name(event.node);
                    let detail =
                        format!("{name} caches blocks of {bytes} bytes, although there is room for {capacity}");
                    return Err(Violation::new("too-many-blocks", detail));
                }
            }
            Body::Simulator(SimulatorEvent::Healed {}) => self.is_healed = true,
            Body::Node(Fact::Cache(cache::Fact::MemoryUsed { bytes, limit })) if self.is_healed => {
                self.judged += 1;
                let rounds = self.above.entry(event.node).or_default();
                *rounds = if bytes > limit { *rounds + 1 } else { 0 };
                if *rounds > ROUNDS_MAX {
                    let name = context.node_name(event.node);
                    let detail = format!(
                        "the region cache of {name} has had more than {limit} bytes for {rounds} rounds, now {bytes}"
                    );
                    return Err(Violation::new("too-many-regions", detail));
                }
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => drop(self.above.remove(&event.node)),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
