//! Checks that no two peers on one store own the same key, also after a crash.
//!
//! The checker examines the regions that a store finds at its start, because a crash between two related writes shows
//! there. It also examines a running store whenever its region maps have settled.

use std::sync::Arc;

use node::{
    fact::Fact,
    region::{Region, RegionId},
    store::fact::region,
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const ONE_OWNER_PER_KEY: CheckSpec<Store> = CheckSpec {
    name: "one-owner-per-key",
    family: "region",
    class: Class::Safety,
    property: "No two peers on one store own the same key, also after a crash.",
    source: "tikv#7002",
    topics: &[Topic::Region],
    make: || Box::new(OneOwnerPerKey::default()),
};

#[derive(Default)]
struct OneOwnerPerKey {
    stores: SortedVectorMap<NodeId, StoreView>,
    judged: u64,
}

#[derive(Default)]
struct StoreView {
    incarnation: u32,
    /// The regions that the store found at its start, each with the event.
    recovered: Vec<(u64, Arc<Region>)>,
    here: SortedVectorSet<RegionId>,
    /// The regions in memory, each with the event of its last change.
    ranges: SortedVectorMap<RegionId, (u64, Arc<Region>)>,
    touched: SortedVectorSet<RegionId>,
}

/// Finds two regions that overlap. If any do, two neighbours in the order of their starts do, too.
fn overlap<'a>(regions: impl Iterator<Item = &'a (u64, Arc<Region>)>) -> Option<[&'a (u64, Arc<Region>); 2]> {
    let mut regions: Vec<_> = regions.collect();
    regions.sort_by_key(|(_, region)| &region.start);
    regions.windows(2).map(|pair| [pair[0], pair[1]]).find(|[(_, one), (_, other)]| one.overlaps(other))
}

/// The range of a region, as the reason why an event contradicts an overlap.
fn owns(region: &Region) -> String {
    let (id, start, end) = (region.id, region.start.escape_ascii(), region.end.escape_ascii());
    match (region.start.is_empty(), region.end.is_empty()) {
        (true, true) => format!("region {id} has all keys"),
        (true, false) => format!("region {id} has the keys before `{end}`"),
        (false, true) => format!("region {id} has the keys from `{start}` on"),
        (false, false) => format!("region {id} has the keys from `{start}` to `{end}`"),
    }
}

impl Check<Store> for OneOwnerPerKey {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Node(Fact::Region(fact)) = &event.body else { return Ok(()) };
        let store = self.stores.entry(event.node).or_default();
        if store.incarnation != event.incarnation {
            *store = StoreView { incarnation: event.incarnation, ..StoreView::default() };
        }
        let name = context.node_name(event.node);
        match fact {
            region::Fact::StateRecovered { region, state, .. }
                if state.as_str() != "tombstone" && region.is_initialized() =>
            {
                self.judged += 1;
                let mut recovered = store.recovered.iter();
                let overlapping = recovered.find(|(_, other)| other.id != region.id && other.overlaps(region));
                if let Some((seq, other)) = overlapping {
                    let detail = format!("{name} restarts with regions {} and {}, which overlap", other.id, region.id);
                    let violation = Violation::new("overlap-after-restart", detail);
                    return Err(violation.against(*seq, owns(other)).against(event.seq, owns(region)));
                }
                store.recovered.push((event.seq, region.clone()));
            }
            region::Fact::Changed { region, .. } if region.is_initialized() => {
                store.ranges.insert(region.id, (event.seq, region.clone()));
                store.touched.insert(region.id);
            }
            region::Fact::RegionInserted { region, .. } => {
                store.here.insert(*region);
            }
            region::Fact::RegionRemoved { region, .. } => {
                store.here.remove(region);
                if !store.touched.contains(region) {
                    store.ranges.remove(region);
                }
            }
            region::Fact::MapsSettled { .. } => {
                let here = &store.here;
                store.ranges.retain(|id, _| here.contains(id));
                self.judged += store.touched.iter().filter(|id| store.ranges.contains_key(id)).count() as u64;
                store.touched.clear();
                if let Some([(first, one), (second, other)]) = overlap(store.ranges.values()) {
                    let detail = format!("{name} has regions {} and {}, which overlap", one.id, other.id);
                    let violation = Violation::new("overlap", detail);
                    return Err(violation.against(*first, owns(one)).against(*second, owns(other)));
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
