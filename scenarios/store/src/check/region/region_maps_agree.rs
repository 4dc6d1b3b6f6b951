//! Checks that the two region maps of a store agree.
//!
//! One map leads from a region id to its peer, and the other from an end key to its region. Every
//! range must belong to a region in the first map and end where that region ends. Every initialized
//! region must have exactly one range, and an uninitialized peer must have none.
//!
//! The maps may differ while a store changes them. So the checker waits until the store reports that they have settled,
//! and then checks the regions that have changed.

use bytes::Bytes;
use node::{fact::Fact, region::RegionId, store::fact::region};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const REGION_MAPS_AGREE: CheckSpec<Store> = CheckSpec {
    name: "region-maps-agree",
    family: "region",
    class: Class::Safety,
    property: "The two region maps of a store agree whenever the store has finished changing them.",
    source: "tikv#8783",
    topics: &[Topic::Region],
    make: || Box::new(RegionMapsAgree::default()),
};

#[derive(Default)]
struct RegionMapsAgree {
    stores: SortedVectorMap<NodeId, StoreView>,
    settled: u64,
}

#[derive(Default)]
struct StoreView {
    incarnation: u32,
    /// The map from id to peer.
    peers: SortedVectorSet<RegionId>,
    /// The map from end key to region, with the event that inserted the range.
    ranges: SortedVectorMap<Bytes, (RegionId, u64)>,
    /// End keys of initialized regions, as their peers report them.
    ends: SortedVectorMap<RegionId, Bytes>,
    touched: SortedVectorSet<RegionId>,
    /// Regions whose peers reported their range since the maps last settled. If such a region is
    /// removed from the map, the entry belonged to an older peer.
    reported: SortedVectorSet<RegionId>,
}

impl StoreView {
    fn settled(&self, regions: u64, ranges: u64) -> Judged {
        let mut owned: SortedVectorMap<RegionId, Vec<&Bytes>> =
            self.touched.iter().map(|&id| (id, Vec::new())).collect();
        for (end, (owner, _)) in &self.ranges {
            if let Some(ends) = owned.get_mut(owner) {
                ends.push(end);
            }
        }
        for (id, own) in owned {
            let has_peer = self.peers.contains(&id);
            match (&own[..], self.ends.get(&id)) {
                ([], Some(end)) if has_peer => {
                    let detail =
                        format!("region {id} ends at `{}`, but it is not in the range map", end.escape_ascii());
                    return Err(Violation::new("region-without-range", detail));
                }
                ([end, ..], _) if !has_peer => {
                    let detail = format!(
                        "the range up to `{}` belongs to region {id}, which has no peer here",
                        end.escape_ascii()
                    );
                    let (_, seq) = self.ranges[*end];
                    let violation = Violation::new("range-without-region", detail);
                    return Err(violation.against(seq, "the store inserts the range here"));
                }
                ([end, ..], None) => {
                    let detail = format!(
                        "the range up to `{}` belongs to region {id}, which is uninitialized",
                        end.escape_ascii()
                    );
                    return Err(Violation::new("range-without-region", detail));
                }
                ([_, second, ..], _) => {
                    let detail = format!("region {id} has a second range up to `{}`", second.escape_ascii());
                    return Err(Violation::new("two-ranges", detail));
                }
                ([end], Some(own_end)) if *end != own_end => {
                    let detail = format!(
                        "the range of region {id} ends at `{}`, but the region ends at `{}`",
                        end.escape_ascii(),
                        own_end.escape_ascii()
                    );
                    return Err(Violation::new("range-with-another-end", detail));
                }
                _ => {}
            }
        }
        if (regions, ranges) != (self.peers.len() as u64, self.ranges.len() as u64) {
            let detail = format!(
                "the store counts {regions} regions and {ranges} ranges, but it has reported {} and {}",
                self.peers.len(),
                self.ranges.len()
            );
            return Err(Violation::new("counts-differ", detail));
        }
        Ok(())
    }
}

impl Check<Store> for RegionMapsAgree {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Node(Fact::Region(fact)) = &event.body else { return Ok(()) };
        let store = self.stores.entry(event.node).or_default();
        if store.incarnation != event.incarnation {
            *store = StoreView { incarnation: event.incarnation, ..StoreView::default() };
        }
        match fact {
            region::Fact::Changed { region, .. } if region.is_initialized() => {
                store.touched.insert(region.id);
                store.reported.insert(region.id);
                store.ends.insert(region.id, region.end.clone());
            }
            region::Fact::RegionInserted { region, .. } => {
                store.touched.insert(*region);
                store.peers.insert(*region);
            }
            region::Fact::RegionRemoved { region, .. } => {
                store.touched.insert(*region);
                store.peers.remove(region);
                if !store.reported.contains(region) {
                    store.ends.remove(region);
                }
            }
            region::Fact::RangeInserted { region, end } => {
                store.touched.insert(*region);
                if let Some((before, _)) = store.ranges.insert(end.clone(), (*region, event.seq)) {
                    store.touched.insert(before);
                }
            }
            region::Fact::RangeRemoved { end, .. } => {
                if let Some((before, _)) = store.ranges.remove(end) {
                    store.touched.insert(before);
                }
            }
            region::Fact::MapsSettled { regions, ranges } => {
                self.settled += 1;
                let verdict = store.settled(*regions, *ranges);
                let peers = &store.peers;
                store.ends.retain(|id, _| peers.contains(id));
                store.touched.clear();
                store.reported.clear();
                return verdict.map_err(|mut violation| {
                    violation.detail = format!("{}: {}", context.node_name(event.node), violation.detail);
                    violation
                });
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.settled
    }
}
