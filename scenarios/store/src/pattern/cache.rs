//! Trigger patterns that involve the region cache.

use node::{cache::fact, fact::Fact, region::RegionId, store::fact::region};
use sorted_vector_map::SortedVectorSet;

use super::EventPattern;
use crate::{
    Store,
    event::{Body, Event, NodeId, SimulatorEvent},
};

fn cache(event: &Event) -> Option<&fact::Fact> {
    match &event.body {
        Body::Node(Fact::Cache(fact)) => Some(fact),
        _ => None,
    }
}

/// An event with this name met a region that loads or is active.
pub(super) struct MeetsCachedRegion(pub(super) &'static str);

impl EventPattern<Store> for MeetsCachedRegion {
    fn on(&mut self, event: &Event) -> bool {
        let Some(fact::Fact::EvictingEvent { event, state, .. }) = cache(event) else { return false };
        event.as_str() == self.0 && matches!(state.as_str(), "loading" | "active")
    }
}

pub(super) struct LoadBeforeFlush;

impl EventPattern<Store> for LoadBeforeFlush {
    fn on(&mut self, event: &Event) -> bool {
        matches!(cache(event), Some(fact::Fact::LoadScheduled { pending, .. }) if *pending > 0)
    }
}

pub(super) struct CollectionBlockedByReader;

impl EventPattern<Store> for CollectionBlockedByReader {
    fn on(&mut self, event: &Event) -> bool {
        matches!(cache(event), Some(fact::Fact::CollectionHeld { by, .. }) if by.as_str() == "historical")
    }
}

/// Regions whose load was scheduled and has not begun.
#[derive(Default)]
pub(super) struct SplitBeforeLoad {
    waiting: SortedVectorSet<(NodeId, RegionId)>,
}

impl EventPattern<Store> for SplitBeforeLoad {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.waiting.retain(|(node, _)| *node != event.node)
            }
            Body::Node(Fact::Cache(fact::Fact::LoadScheduled { region, .. })) => {
                self.waiting.insert((event.node, *region));
            }
            Body::Node(Fact::Cache(fact::Fact::LoadStarted { region, .. })) => {
                self.waiting.remove(&(event.node, *region));
            }
            Body::Node(Fact::Region(region::Fact::SplitApplied { region, .. })) => {
                return self.waiting.contains(&(event.node, *region));
            }
            _ => {}
        }
        false
    }
}

/// Regions that each store has merged into other ones.
#[derive(Default)]
pub(super) struct LoadAfterMerge(SortedVectorSet<(NodeId, RegionId)>);

impl EventPattern<Store> for LoadAfterMerge {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::MergeCommitted { source, .. })) => {
                self.0.insert((event.node, *source));
                false
            }
            Body::Node(Fact::Cache(fact::Fact::Transition { region, to, .. })) => {
                to.as_str() == "pending" && self.0.contains(&(event.node, *region))
            }
            _ => false,
        }
    }
}
