//! The newest known region for every part of the key space.
//!
//! Reports arrive late and out of order, and the newest epoch wins. PD rejects a report if it knows
//! a newer version of the region, or a newer region in its range. Otherwise the region replaces all
//! regions that it overlaps.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    region::{Peer, PeerId, Region, RegionId, StoreId},
    wire::placement::DownPeer,
};

/// The information that PD has about a region.
#[derive(Clone, Debug)]
pub(super) struct RegionInfo {
    pub region: Arc<Region>,
    /// `None` until a leader has sent a heartbeat.
    pub leader: Option<Peer>,
    pub term: u64,
    pub down: Vec<DownPeer>,
    pub pending: Vec<PeerId>,
    pub size: u64,
    pub keys: u64,
}

impl RegionInfo {
    /// A region without a heartbeat so far.
    pub(super) fn new(region: Arc<Region>) -> RegionInfo {
        RegionInfo { region, leader: None, term: 0, down: vec![], pending: vec![], size: 0, keys: 0 }
    }

    /// Whether the peer's store has destroyed it for good.
    pub(super) fn is_destroyed(&self, peer: &Peer) -> bool {
        self.down.iter().any(|down| down.peer == peer.id && down.destroyed)
    }

    /// Whether the region may have a place to split at, which is between two keys. Even a region without keys can be
    /// large, because a compaction drops the values of deleted keys later than the keys.
    pub(super) fn has_border(&self) -> bool {
        self.keys > 1
    }
}

/// How a report changed the known regions.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RegionUpdate {
    /// The report is outdated.
    Stale,
    /// There is nothing to save or to emit.
    Unchanged,
    /// The leader or its term changed.
    LeaderChanged,
    /// The region changed and replaced these other regions.
    Changed { displaced: Vec<RegionId> },
}

#[derive(Debug, Default)]
pub(super) struct Regions {
    by_id: BTreeMap<RegionId, RegionInfo>,
    by_start: BTreeMap<Bytes, RegionId>,
    /// Regions that others have replaced, as after a merge.
    replaced: BTreeSet<RegionId>,
}

impl Regions {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn get(&self, id: RegionId) -> Option<&RegionInfo> {
        self.by_id.get(&id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &RegionInfo> {
        self.by_id.values()
    }

    /// Returns the region that holds a user key.
    pub(super) fn by_key(&self, key: &[u8]) -> Option<&RegionInfo> {
        let (_, id) = self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        self.by_id.get(id).filter(|info| info.region.contains(key))
    }

    /// Whether a region was known, and others have its range now.
    pub(super) fn was_replaced(&self, id: RegionId) -> bool {
        self.replaced.contains(&id)
    }

    /// Forgets all regions and returns their ids. Heartbeats report them again.
    ///
    /// An unsafe recovery ends with this. PD may know newer epochs than the remaining peers have,
    /// and would reject their reports as stale forever.
    pub(super) fn clear(&mut self) -> Vec<RegionId> {
        self.by_start.clear();
        let cleared: Vec<RegionId> = std::mem::take(&mut self.by_id).into_keys().collect();
        // Those that still exist send a heartbeat.
        self.replaced.extend(&cleared);
        cleared
    }

    /// Returns the number of regions with a peer on a store.
    pub(super) fn count_on(&self, store: StoreId) -> usize {
        self.by_id.values().filter(|info| info.region.peer_on(store).is_some()).count()
    }

    /// Whether the known regions cover the whole key space.
    pub(super) fn cover_all_keys(&self) -> bool {
        let mut end = Some(Bytes::new());
        for (start, id) in &self.by_start {
            if end.as_ref() != Some(start) {
                return false;
            }
            end = Some(self.by_id[id].region.end.clone()).filter(|end| !end.is_empty());
        }
        end.is_none() && !self.by_start.is_empty()
    }

    /// Whether the known regions cover the whole key space and all their leaders have sent a
    /// heartbeat.
    pub(super) fn have_leaders(&self) -> bool {
        self.cover_all_keys() && self.by_id.values().all(|info| info.leader.is_some())
    }

    /// Handles the heartbeat of a region's leader.
    pub(super) fn heartbeat(&mut self, report: RegionInfo) -> RegionUpdate {
        let new = &report.region;
        let old = self.by_id.get(&new.id);
        if let Some(old) = old {
            let (before, after) = (old.region.epoch, new.epoch);
            if after.version < before.version
                || after.conf_ver < before.conf_ver
                || (after == before && report.term < old.term)
            {
                return RegionUpdate::Stale;
            }
            if after == before {
                let update = if (old.leader, old.term) == (report.leader, report.term) {
                    RegionUpdate::Unchanged
                } else {
                    RegionUpdate::LeaderChanged
                };
                let report = RegionInfo { region: Arc::clone(&old.region), ..report };
                self.by_id.insert(report.region.id, report);
                return update;
            }
        }
        self.replace(report)
    }

    /// Handles a region that did not come from a heartbeat, for example from the report of a split.
    pub(super) fn update(&mut self, region: Arc<Region>) -> RegionUpdate {
        match self.by_id.get(&region.id) {
            Some(old) => {
                let (before, after) = (old.region.epoch, region.epoch);
                if after.version < before.version || after.conf_ver < before.conf_ver {
                    return RegionUpdate::Stale;
                }
                if after == before {
                    return RegionUpdate::Unchanged;
                }
                let report = RegionInfo { region, ..old.clone() };
                self.replace(report)
            }
            None => self.replace(RegionInfo::new(region)),
        }
    }

    fn replace(&mut self, report: RegionInfo) -> RegionUpdate {
        let new = &report.region;
        let overlapping: Vec<_> = self.overlapping(new).collect();
        if overlapping.iter().any(|old| old.id != new.id && old.epoch.version > new.epoch.version) {
            return RegionUpdate::Stale;
        }
        let displaced: Vec<_> = overlapping.iter().map(|old| old.id).filter(|&id| id != new.id).collect();
        for id in displaced.iter().chain([&new.id]) {
            if let Some(old) = self.by_id.remove(id) {
                self.by_start.remove(&old.region.start);
            }
        }
        self.replaced.extend(&displaced);
        self.replaced.remove(&new.id);
        self.by_start.insert(new.start.clone(), new.id);
        self.by_id.insert(new.id, report);
        RegionUpdate::Changed { displaced }
    }

    /// Returns the known regions that overlap `region`, in key order.
    pub(super) fn overlapping(&self, region: &Region) -> impl Iterator<Item = Arc<Region>> {
        let start = &region.start[..];
        let before = self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start))).next_back();
        let within = self.by_start.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        let candidates = before.into_iter().chain(within).map(|(_, id)| Arc::clone(&self.by_id[id].region));
        let (start, end) = (region.start.clone(), region.end.clone());
        candidates
            .take_while(move |other| end.is_empty() || other.start < end)
            .filter(move |other| other.end.is_empty() || start < other.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::region::Epoch;

    fn info(
        id: RegionId,
        start: &'static str,
        end: &'static str,
        version: u64,
        conf_ver: u64,
        term: u64,
    ) -> RegionInfo {
        let peer = Peer { id: id * 10, store: 1, role: 0 };
        let region =
            Region { id, start: start.into(), end: end.into(), epoch: Epoch { conf_ver, version }, peers: vec![peer] };
        RegionInfo { leader: Some(peer), term, ..RegionInfo::new(Arc::new(region)) }
    }

    fn map(regions: &Regions) -> String {
        let by_start = regions.by_start.iter().map(|(start, id)| {
            let region = &regions.by_id[id].region;
            assert_eq!(start, &region.start);
            format!("{id}:{}..{}", String::from_utf8_lossy(start), String::from_utf8_lossy(&region.end))
        });
        let text = by_start.collect::<Vec<_>>().join(" ");
        assert_eq!(regions.by_start.len(), regions.by_id.len(), "{text}");
        text
    }

    #[test]
    fn a_newer_region_replaces_the_regions_that_it_overlaps() {
        let changed = |displaced: &[RegionId]| RegionUpdate::Changed { displaced: displaced.to_vec() };
        let cases = [
            ("the first region", info(1, "", "", 1, 1, 5), changed(&[]), "1:.."),
            ("the same report again", info(1, "", "", 1, 1, 5), RegionUpdate::Unchanged, "1:.."),
            ("a new term", info(1, "", "", 1, 1, 6), RegionUpdate::LeaderChanged, "1:.."),
            ("an old term", info(1, "", "", 1, 1, 5), RegionUpdate::Stale, "1:.."),
            ("the left half of a split, before the right one", info(2, "", "m", 2, 1, 6), changed(&[1]), "2:..m"),
            ("the parent as it was before the split", info(1, "", "", 1, 1, 9), RegionUpdate::Stale, "2:..m"),
            ("the parent after the split", info(1, "m", "", 2, 1, 6), changed(&[]), "2:..m 1:m.."),
            ("a smaller conf_ver", info(1, "m", "", 3, 0, 6), RegionUpdate::Stale, "2:..m 1:m.."),
            ("a split of the right region", info(3, "m", "t", 3, 1, 6), changed(&[1]), "2:..m 3:m..t"),
            ("an older region in its range", info(1, "s", "", 2, 2, 6), RegionUpdate::Stale, "2:..m 3:m..t"),
            ("the other half", info(1, "t", "", 3, 1, 6), changed(&[]), "2:..m 3:m..t 1:t.."),
            ("a merge of the last two regions", info(1, "m", "", 4, 1, 7), changed(&[3]), "2:..m 1:m.."),
        ];
        let mut regions = Regions::default();
        for (name, report, update, after) in cases {
            assert_eq!((regions.heartbeat(report), map(&regions).as_str()), (update, after), "{name}");
        }
        for (key, id) in [("", 2), ("a", 2), ("lzz", 2), ("m", 1), ("zz", 1)] {
            assert_eq!(regions.by_key(key.as_bytes()).map(|info| info.region.id), Some(id), "{key}");
        }
    }

    #[test]
    fn gaps_have_no_region_and_a_plain_update_keeps_the_leader() {
        let mut regions = Regions::default();
        regions.heartbeat(info(1, "a", "c", 1, 1, 5));
        regions.heartbeat(info(2, "d", "", 1, 1, 5));
        let ids = ["", "b", "c", "d"].map(|key| regions.by_key(key.as_bytes()).map(|info| info.region.id));
        assert_eq!(ids, [None, Some(1), None, Some(2)]);
        assert!(!regions.cover_all_keys());
        let grown = info(2, "d", "", 1, 2, 0).region;
        assert_eq!(regions.update(grown), RegionUpdate::Changed { displaced: vec![] });
        assert_eq!(regions.get(2).and_then(|info| info.leader).map(|leader| leader.id), Some(20));
        assert_eq!(regions.update(info(2, "d", "", 1, 1, 0).region), RegionUpdate::Stale);
        assert_eq!((regions.count_on(1), regions.count_on(2), regions.len()), (2, 0, 2));
    }
}
