//! Evaluates all reports of a step: the newest regions in key order, the ones that can elect a
//! leader, and the best peer of each.
//!
//! The survey only reads the reports. Module `plans` decides what to do.

use failpoints::{Points, mark};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use crate::{
    pd::site,
    region::{Peer, PeerId, Region, RegionId, Role, StoreId, has_majority},
    wire::recovery::{PeerReport, Removed, Report},
};

/// A reported peer and its store.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReportedPeer<'a> {
    pub store: StoreId,
    pub report: &'a PeerReport,
}

impl<'a> ReportedPeer<'a> {
    pub(super) fn region(&self) -> &'a Region {
        &self.report.region
    }

    fn epoch(&self) -> (u64, u64) {
        (self.region().epoch.version, self.region().epoch.conf_ver)
    }

    /// Whether the peer has a range and is still a member of its region. A removed leader may stay
    /// for a while.
    pub(super) fn is_member(&self) -> bool {
        self.report.is_initialized() && self.region().peer(self.report.peer.id).is_some()
    }

    /// Whether the peer regards itself as a voter.
    pub(super) fn can_campaign(&self) -> bool {
        self.region().peer(self.report.peer.id).is_some_and(|own| own.role() != Role::Learner)
    }
}

/// The failed stores and the TiFlash stores.
#[derive(Clone, Debug, Default)]
pub(super) struct StoreSets {
    pub failed: SortedVectorSet<StoreId>,
    pub tiflash: SortedVectorSet<StoreId>,
}

/// Learners that the recovery has destroyed, by region.
pub(super) type Destroyed = SortedVectorMap<RegionId, Vec<Peer>>;

/// All reports of a step.
pub(super) struct Survey<'a> {
    stores: &'a StoreSets,
    /// Counts the coverage marks.
    pub points: &'a Points,
    /// All reported peers, by region.
    pub peers: SortedVectorMap<RegionId, Vec<ReportedPeer<'a>>>,
    /// The newest regions, in key order. They never overlap.
    pub newest: Vec<ReportedPeer<'a>>,
    /// Learners that a force leader still lists although their live store does not have them.
    orphans: SortedVectorSet<PeerId>,
    /// The newest peer of each region that a store once had and has destroyed.
    removed: SortedVectorMap<(RegionId, StoreId), PeerId>,
}

impl<'a> Survey<'a> {
    /// Evaluates the reports of all live stores.
    pub(super) fn of(
        reports: impl Iterator<Item = (StoreId, &'a Report)>,
        stores: &'a StoreSets,
        points: &'a Points,
    ) -> Survey<'a> {
        let mut peers: SortedVectorMap<RegionId, Vec<ReportedPeer<'a>>> = SortedVectorMap::new();
        let mut removed = SortedVectorMap::new();
        for (store, report) in reports {
            removed.extend(report.gone.iter().map(|removed| ((removed.region, store), removed.peer)));
            for report in &report.peers {
                // A store has at most one peer of a region at a time. A new peer always has a
                // greater id.
                let before = report.peer.id.saturating_sub(1);
                let newest = removed.entry((report.region.id, store)).or_insert(before);
                *newest = before.max(*newest);
                peers.entry(report.region.id).or_default().push(ReportedPeer { store, report });
            }
        }
        let mut survey = Survey { stores, points, peers, newest: Vec::new(), orphans: SortedVectorSet::new(), removed };
        survey.newest = survey.newest_regions();
        survey.orphans = survey.find_orphans();
        survey
    }

    fn newest_regions(&self) -> Vec<ReportedPeer<'a>> {
        let newest = |peers: &Vec<ReportedPeer<'a>>| {
            let known = peers.iter().filter(|reported| reported.is_member());
            known.max_by_key(|reported| (reported.epoch(), self.log_rank(reported))).copied()
        };
        let mut all: Vec<ReportedPeer<'a>> = self.peers.values().filter_map(newest).collect();
        // The sort is stable, so regions with equal epochs stay in the order of their ids.
        all.sort_by_key(|reported| std::cmp::Reverse(reported.epoch()));
        let mut tree: SortedVectorMap<&[u8], ReportedPeer<'a>> = SortedVectorMap::new();
        let mut merged = SortedVectorSet::new();
        for reported in all {
            let region = &reported.report.region;
            let before = tree.range::<&[u8], _>(..=&region.start[..]).next_back();
            let after = tree.range::<&[u8], _>(&region.start[..]..).next();
            let taken = before.into_iter().chain(after).any(|(_, other)| other.region().overlaps(region));
            // After a split, the target of a merge may no longer overlap its source.
            let is_merged = !taken && merged.contains(&region.id);
            mark!(self.points, site::MERGED_REGION_COVERS_A_GAP, is_merged);
            if !taken && !is_merged {
                merged.extend(reported.report.merged.iter().copied());
                tree.insert(&region.start, reported);
            }
        }
        tree.into_values().collect()
    }

    fn find_orphans(&self) -> SortedVectorSet<PeerId> {
        let leaders = self.peers.values().flatten().filter(|reported| reported.report.is_force_leader);
        let lost = |peer: &&Peer, region: RegionId| {
            let there =
                |reported: &ReportedPeer<'_>| reported.store == peer.store && reported.report.peer.id == peer.id;
            peer.role() == Role::Learner && !self.is_lost(region, peer) && !self.peers[&region].iter().any(there)
        };
        let of = |leader: &ReportedPeer<'a>| {
            let region = leader.region();
            region.peers.iter().filter(|peer| lost(peer, region.id)).map(|peer| peer.id).collect::<Vec<_>>()
        };
        leaders.flat_map(of).collect()
    }

    /// Orders peers by their logs. The one with the highest rank becomes force leader.
    ///
    /// The term is that of the last log entry, not of the hard state. Voters with a newer log would
    /// refuse a peer whose hard state is ahead of its log.
    fn log_rank(&self, reported: &ReportedPeer<'_>) -> (u64, u64, u64, u64, bool) {
        let report = reported.report;
        let reached = report.last_index.max(report.applied);
        (report.last_term, reached, report.last_index, report.commit, !self.is_tiflash(reported.store))
    }

    pub(super) fn is_tiflash(&self, store: StoreId) -> bool {
        self.stores.tiflash.contains(&store)
    }

    /// Whether the peer can become a force leader. raft-rs cannot elect a peer that has applied its own removal, even
    /// if the other survivors still count it as a member.
    pub(super) fn can_lead(&self, peer: &ReportedPeer<'_>) -> bool {
        peer.is_member() && !self.is_tiflash(peer.store)
    }

    fn is_failed(&self, peer: &Peer) -> bool {
        self.stores.failed.contains(&peer.store)
    }

    /// Whether a voter was removed from its region and destroyed. Peers that lag behind still count
    /// it as a voter, and would wait for its vote forever if all others are lost.
    pub(super) fn is_removed(&self, region: RegionId, peer: &Peer) -> bool {
        let removed = self.removed.get(&(region, peer.store));
        peer.role() != Role::Learner && removed.is_some_and(|&removed| peer.id <= removed)
    }

    /// Returns the newest peer of a region that each live store has removed.
    pub(super) fn removed_peers(&self, region: RegionId) -> impl Iterator<Item = Removed> + '_ {
        let of_region = self.removed.range((region, 0)..=(region, StoreId::MAX));
        of_region.map(|(&(region, store), &peer)| Removed { region, store, peer })
    }

    fn is_lost(&self, region: RegionId, peer: &Peer) -> bool {
        self.is_failed(peer) || self.is_removed(region, peer)
    }

    /// Whether the peer is a member of one of the newest regions.
    pub(super) fn is_newest(&self, peer: &ReportedPeer<'_>) -> bool {
        let newest = self.newest.iter().find(|reported| reported.region().id == peer.region().id);
        newest.is_some_and(|newest| newest.region().peer(peer.report.peer.id).is_some())
    }

    /// Whether a later membership of the peer's own region does not list it.
    pub(super) fn has_missed_its_removal(&self, peer: &ReportedPeer<'_>) -> bool {
        let newest = self.newest.iter().map(ReportedPeer::region).find(|newest| newest.id == peer.region().id);
        newest.is_some_and(|newest| {
            peer.region().epoch.conf_ver < newest.epoch.conf_ver && newest.peer(peer.report.peer.id).is_none()
        })
    }

    /// Whether a merge still needs this stale peer. Its region was merged into a newer one that
    /// lags behind on this store. That one will apply the merge from its log, which needs this
    /// peer, or receive a snapshot.
    pub(super) fn is_pending_merge_source(&self, stale: &ReportedPeer<'_>) -> bool {
        let lags = |newest: &&ReportedPeer<'_>| {
            let here = self.peers[&newest.region().id].iter().filter(|reported| reported.store == stale.store);
            // A removed peer receives neither logs nor snapshots.
            let here = here.filter(|reported| newest.region().peer(reported.report.peer.id).is_some());
            here.map(ReportedPeer::epoch).any(|(version, _)| version < newest.region().epoch.version)
        };
        let mut targets = self.newest.iter().filter(|newest| newest.report.merged.contains(&stale.region().id));
        targets.any(|target| lags(&target) || self.may_be_split_off(target.region(), stale))
    }

    /// Whether a split may still create the peer of `target` on the store of `stale`. That peer would apply its log
    /// from the start, with all merges. The parent is unknown, so any other peer that lags behind counts.
    fn may_be_split_off(&self, target: &Region, stale: &ReportedPeer<'_>) -> bool {
        let removed = self.removed.get(&(target.id, stale.store));
        let is_expected = target.peer_on(stale.store).is_some_and(|peer| removed.is_none_or(|&id| id < peer.id));
        let is_current = |region: &Region| {
            let mut newest = self.newest.iter().map(ReportedPeer::region);
            newest.any(|newest| newest.id == region.id && newest.epoch.version == region.epoch.version)
        };
        let here = self.peers.values().flatten().filter(|peer| peer.store == stale.store);
        let mut others = here.map(ReportedPeer::region).filter(|region| region.id != stale.region().id);
        let may_split = is_expected && others.any(|region| region.is_initialized() && !is_current(region));
        mark!(self.points, site::MERGE_TARGET_AWAITS_A_SPLIT, may_split);
        may_split
    }

    /// Whether the remaining voters can elect a leader. `only_incoming` ignores the outgoing half
    /// of a joint configuration.
    pub(super) fn can_elect(&self, region: &Region, only_incoming: bool) -> bool {
        has_majority(region, |peer| self.is_lost(region.id, peer), only_incoming)
    }

    /// Whether no voter knows of a membership that has a majority, although the newest one has. A learner does not
    /// campaign, so it never tells the voters that a change is committed.
    pub(super) fn do_voters_lag(&self, region: &Region) -> bool {
        let can_campaign =
            |reported: &&ReportedPeer<'_>| region.peer(reported.report.peer.id).is_some() && reported.can_campaign();
        let voters = self.peers.get(&region.id).into_iter().flatten().filter(can_campaign);
        voters.max_by_key(|reported| reported.epoch()).is_some_and(|newest| !self.can_elect(newest.region(), false))
    }

    /// Whether the region has no majority without peers that have applied their own removal and have a newer log than
    /// every voter. They cannot lead, and they refuse every vote.
    pub(super) fn is_vote_refused(&self, region: &Region) -> bool {
        let peers = || self.peers.get(&region.id).into_iter().flatten().filter(|peer| peer.report.is_initialized());
        let log = |reported: &ReportedPeer<'_>| (reported.report.last_term, reported.report.last_index);
        let best_of_voters = peers().filter(|reported| reported.can_campaign()).map(log).max();
        let is_ahead = |other: &ReportedPeer<'_>| !other.is_member() && Some(log(other)) > best_of_voters;
        let refuses = |peer: &Peer| peers().any(|other| other.report.peer.id == peer.id && is_ahead(other));
        !has_majority(region, |peer| self.is_lost(region.id, peer) || refuses(peer), false)
    }

    /// Whether a region may have a majority only for now: a voter has a membership change in its log that the next
    /// leader may commit. The change can remove a surviving voter, or add one on a failed store.
    pub(super) fn may_lose_a_majority(&self) -> bool {
        self.peers.values().flatten().filter(|reported| reported.report.pending.has_conf_change).any(|reported| {
            reported.can_campaign() && self.is_newest(reported) && self.can_elect(reported.region(), false)
        })
    }

    /// Returns the member with the best log.
    pub(super) fn best_peer(&self, region: &Region) -> Option<ReportedPeer<'a>> {
        let peers = self.peers.get(&region.id)?.iter();
        let members =
            peers.filter(|reported| reported.report.is_initialized() && region.peer(reported.report.peer.id).is_some());
        members.max_by_key(|reported| (self.log_rank(reported), std::cmp::Reverse(reported.store))).copied()
    }

    /// Returns the force leader of a region.
    pub(super) fn force_leader(&self, region: RegionId) -> Option<ReportedPeer<'a>> {
        self.peers.get(&region)?.iter().find(|reported| reported.report.is_force_leader).copied()
    }

    /// Returns the peers that the force leader must demote or remove. Lost voters may stay if
    /// leaving a joint configuration is enough. The `destroyed` learners are included even if the
    /// force leader does not list them yet: they may be in its log, not applied.
    pub(super) fn lost_peers(&self, region: &Region, destroyed: &Destroyed, with_orphans: bool) -> Vec<Peer> {
        let voters_stay = self.can_elect(region, true);
        let is_orphan = |peer: &Peer| with_orphans && self.orphans.contains(&peer.id);
        let lost = |peer: &&Peer| (!voters_stay && self.is_lost(region.id, peer)) || is_orphan(peer);
        let known = region.peers.iter().filter(lost);
        let destroyed = destroyed.get(&region.id).filter(|_| with_orphans).into_iter().flatten();
        let unknown = destroyed.filter(|peer| region.peer(peer.id).is_none());
        known.chain(unknown).copied().collect()
    }

    /// Returns the ranges that no region covers, each with the store of a neighbouring region.
    pub(super) fn holes(&self) -> Vec<(bytes::Bytes, bytes::Bytes, Option<StoreId>)> {
        let mut holes = Vec::new();
        let mut reached = Some(bytes::Bytes::new());
        let mut last = None;
        for reported in &self.newest {
            let region = reported.region();
            if let Some(from) = reached.filter(|from| *from != region.start) {
                holes.push((from, region.start.clone(), Some(reported.store)));
            }
            reached = (!region.end.is_empty()).then(|| region.end.clone());
            last = Some(reported.store);
        }
        if let Some(from) = reached {
            holes.push((from, bytes::Bytes::new(), last));
        }
        holes
    }

    /// Whether a part of the range of `region` belongs to none of the newest regions.
    pub(super) fn covers_a_hole(&self, region: &Region) -> bool {
        self.holes().into_iter().any(|(start, end, _)| region.overlaps(&Region { start, end, ..Region::default() }))
    }

    /// Returns the peers whose range overlaps `region`.
    pub(super) fn overlapping<'s>(&'s self, region: &'s Region) -> impl Iterator<Item = ReportedPeer<'a>> + 's {
        let known = self.peers.values().flatten().filter(|reported| reported.report.is_initialized());
        known.filter(|reported| reported.region().overlaps(region)).copied()
    }

    /// Whether a newer region has replaced that of the peer, which can still elect a leader and apply more entries.
    /// They may contain the split from which the newer region came.
    pub(super) fn may_apply_a_split(&self, peer: &ReportedPeer<'_>) -> bool {
        let region = peer.region();
        let is_replaced = self.newest.iter().all(|newest| newest.region().id != region.id);
        let has_entries = self.peers[&region.id].iter().any(|other| other.report.last_index > peer.report.applied);
        let may_split = is_replaced && has_entries && self.can_elect(region, false);
        mark!(self.points, site::ONLY_A_CHILD_SHOWS_A_SPLIT, may_split);
        may_split
    }

    /// Whether the peer lags behind the range of its region and will catch up: it is a member, and
    /// the region can elect a leader.
    pub(super) fn will_catch_up(&self, peer: &ReportedPeer<'_>) -> bool {
        let newest = self.newest.iter().map(ReportedPeer::region).find(|newest| newest.id == peer.region().id);
        newest.is_some_and(|newest| {
            newest.peer(peer.report.peer.id).is_some()
                && peer.region().epoch.version < newest.epoch.version
                && self.can_elect(newest, false)
        })
    }
}
