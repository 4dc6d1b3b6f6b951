//! Checks that a cached region changes its state only as the state machine of the cache allows.
//!
//! When a cached region splits, each part gets the state of the whole region.

use node::{cache::fact, fact::Fact, region::RegionId};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const LEGAL_CACHE_TRANSITIONS: CheckSpec<Store> = CheckSpec {
    name: "legal-cache-transitions",
    family: "cache",
    class: Class::Safety,
    property: "A cached region changes its state only as the state machine of the cache allows.",
    source: "TiKV's region_manager.rs",
    topics: &[Topic::Cache, Topic::Process],
    make: || Box::new(LegalTransitions::default()),
};

#[derive(Default)]
struct LegalTransitions {
    /// The state of each region, with the number of the event.
    states: SortedVectorMap<(NodeId, RegionId), (String, u64)>,
    /// The state of the region that each store split last.
    split: SortedVectorMap<NodeId, String>,
    judged: u64,
}

fn is_legal(from: &str, to: &str, cause: &str, split: Option<&str>) -> bool {
    match (from, to) {
        ("none", "pending")
        | ("pending", "loading" | "removed")
        | ("loading", "active" | "loading-canceled" | "evicting")
        | ("active", "pending-evict")
        | ("loading-canceled", "pending-evict" | "evicting")
        | ("pending-evict", "evicting")
        | ("evicting", "removed") => true,
        ("none", state) => cause == "split" && split == Some(state),
        (from, to) => cause == "split" && from == to,
    }
}

impl Check<Store> for LegalTransitions {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. }) => {
                self.states.retain(|(node, _), _| *node != event.node);
                self.split.remove(&event.node);
            }
            Body::Node(Fact::Cache(fact::Fact::Split { state, .. })) => {
                self.split.insert(event.node, state.as_str().to_owned());
            }
            Body::Node(Fact::Cache(fact::Fact::Transition { region, from, to, cause, .. })) => {
                self.judged += 1;
                let key = (event.node, *region);
                let (known, seq) =
                    self.states.get(&key).map_or(("none", None), |(state, seq)| (state.as_str(), Some(*seq)));
                let (from, to) = (from.as_str(), to.as_str());
                let split = self.split.get(&event.node).map(String::as_str);
                let violation = if known != from {
                    let detail = format!("region {region} changes from {from} to {to} ({cause}), but it was {known}");
                    Some(Violation::new("another-state", detail).at(&format!("{known}, not {from}")))
                } else if !is_legal(from, to, cause.as_str(), split) {
                    let detail = format!("region {region} must not change from {from} to {to} ({cause})");
                    Some(Violation::new("illegal-transition", detail).at(&format!("{from} to {to}")))
                } else {
                    None
                };
                if let Some(violation) = violation {
                    return Err(match seq {
                        Some(seq) => violation.against(seq, "this was the last change of the region's state"),
                        None => violation,
                    });
                }
                if to == "removed" {
                    self.states.remove(&key);
                } else {
                    self.states.insert(key, (to.to_owned(), event.seq));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
