//! Maintains and queries the store's range map, which finds a region by its end key.

use std::ops::Bound;

use super::RaftLoop;
use crate::{
    region::{End, Region, RegionId},
    store::{fact::region, peer::Peer},
};

pub(super) fn end_of(region: &Region) -> End {
    End::of(&region.end)
}

impl RaftLoop {
    /// The other regions on this store that overlap with this one.
    pub(super) fn overlapping(&self, region: &Region) -> Vec<RegionId> {
        let mut found = Vec::new();
        let from = (Bound::Excluded(End::Key(region.start.clone())), Bound::Unbounded);
        for (_, id) in self.ranges.range(from) {
            if let Some(peer) = self.peers.get(id)
                && *id != region.id
            {
                if peer.region.overlaps(region) {
                    found.push(*id);
                }
                if end_of(region) <= End::Key(peer.region.start.clone()) {
                    break;
                }
            }
        }
        found
    }

    /// Whether the region overlaps with the range of a snapshot that is not in the map yet.
    pub(super) fn overlaps_incoming_snapshot(&self, region: &Region) -> bool {
        self.incoming_snapshots.iter().any(|(id, other)| {
            let waiting = self.peers.get(id).is_some_and(Peer::has_snapshot_waiting);
            waiting && *id != region.id && other.overlaps(region)
        })
    }

    /// The region on this store that holds a key.
    pub(super) fn region_of_key(&self, key: &bytes::Bytes) -> Option<crate::region::RegionId> {
        let (_, id) = self.ranges.range((Bound::Excluded(End::Key(key.clone())), Bound::Unbounded)).next()?;
        self.peers.get(id).filter(|peer| peer.region.contains(key)).map(|_| *id)
    }

    pub(super) fn insert_range(&mut self, region: &Region) {
        self.maps_changed = true;
        let fact = region::Fact::RangeInserted { region: region.id, end: region.end.clone() };
        self.ctx.env.emit(fact);
        self.ranges.insert(end_of(region), region.id);
    }

    pub(super) fn remove_range(&mut self, region: &Region) {
        if self.ranges.get(&end_of(region)) == Some(&region.id) {
            self.maps_changed = true;
            self.ranges.remove(&end_of(region));
            let fact = region::Fact::RangeRemoved { region: region.id, end: region.end.clone() };
            self.ctx.env.emit(fact);
        }
    }
}
