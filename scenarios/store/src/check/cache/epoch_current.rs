//! Checks that the cache has the current epoch version of each region that is loading or active.
//!
//! A pending region may lag, because the cache updates it before it loads it. A region that the cache evicts keeps its
//! old version. Any other change of a version must reach the cache first. The checker compares the versions when a
//! store writes the state of a region, and when a region begins to load or becomes active. A violation's site names the
//! change that did not reach the cache.

use node::{cache::fact, fact::Fact, region::RegionId, store::fact::region};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const CACHE_EPOCH_CURRENT: CheckSpec<Store> = CheckSpec {
    name: "cache-epoch-current",
    family: "cache",
    class: Class::Safety,
    property: "The cache has the current epoch version of each region that loads or is active.",
    source: "tikv#17405, tikv#18008",
    topics: &[Topic::Cache, Topic::Region, Topic::Process],
    make: || Box::new(EpochCurrent::default()),
};

#[derive(Default)]
struct EpochCurrent {
    /// Versions of the regions that load or are active, and the events that set them.
    cached: SortedVectorMap<(NodeId, RegionId), (u64, u64)>,
    /// Version and state that each store wrote last.
    written: SortedVectorMap<(NodeId, RegionId), (u64, &'static str)>,
    judged: u64,
}

/// The kind of change that leads from one written state to the next.
fn cause(before: Option<&'static str>, now: &str) -> &'static str {
    match (before, now) {
        (_, "applying") => "applied-snapshot",
        (_, "merging") => "prepare-merge",
        (Some("merging"), "normal") => "rollback-merge",
        (_, "tombstone") => "tombstone",
        _ => "admin-command",
    }
}

impl EpochCurrent {
    fn written(&mut self, event: &Event, region: RegionId, version: u64, state: &str) -> Judged {
        let key = (event.node, region);
        let known = ["normal", "applying", "merging", "tombstone"].into_iter().find(|name| *name == state);
        let before = self.written.insert(key, (version, known.unwrap_or("normal"))).map(|(_, state)| state);
        let Some(&(cached, seq)) = self.cached.get(&key) else { return Ok(()) };
        self.judged += 1;
        if cached == version {
            return Ok(());
        }
        let site = cause(before, state);
        let detail =
            format!("region {region} has version {version} ({site}), but the cache still has version {cached}");
        let violation = Violation::new("epoch-passed-by", detail).at(site);
        Err(violation.against(seq, "the cache got its version here, and no later change reached it"))
    }
}

impl Check<Store> for EpochCurrent {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. }) => {
                self.cached.retain(|(node, _), _| *node != event.node);
                self.written.retain(|(node, _), _| *node != event.node);
                Ok(())
            }
            Body::Node(Fact::Region(
                region::Fact::StateWritten { region, state, .. } | region::Fact::StateRecovered { region, state, .. },
            )) if region.is_initialized() => self.written(event, region.id, region.epoch.version, state.as_str()),
            Body::Node(Fact::Cache(fact::Fact::Transition { region, to, version, cause, .. })) => {
                let key = (event.node, *region);
                if !matches!(to.as_str(), "loading" | "active") {
                    self.cached.remove(&key);
                    return Ok(());
                }
                self.cached.insert(key, (*version, event.seq));
                // A split reaches the cache before the store writes the states of the parts.
                let written = self.written.get(&key).filter(|_| cause.as_str() != "split");
                let Some(&(known, _)) = written else { return Ok(()) };
                self.judged += 1;
                if known == *version {
                    return Ok(());
                }
                let detail = format!(
                    "region {region} is {to} in the cache with version {version}, but its store wrote version {known}"
                );
                Err(Violation::new("loaded-at-another-epoch", detail).at(to.as_str()))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
