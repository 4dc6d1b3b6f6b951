//! Turns a survey into the plans of each stage. A stage without plans is skipped.

use failpoints::mark;
use sorted_vector_map::SortedVectorMap;

use super::{
    merges::Merges,
    survey::{Destroyed, ReportedPeer, Survey},
};
use crate::{
    pd::site,
    region::{Epoch, Peer, PeerId, Region, RegionId, StoreId},
    wire::recovery::{Demote, ForceLeader, Gone, Plan},
};

/// The plans of one step, by store.
pub(super) type Plans = SortedVectorMap<StoreId, Plan>;

/// Why a stage cannot be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    #[error("region {0} has no peer that could lead it")]
    NoPeer(RegionId),
    /// A store has a peer in a range that should be empty.
    #[error("cannot create an empty region: its range overlaps region {region} on store {store}")]
    Overlap { region: RegionId, store: StoreId },
    #[error("no store can take a new region")]
    NoStore,
    #[error("cannot allocate ids for new regions")]
    NoIds,
}

/// Returns the newest regions that have no leader and cannot elect one, each with its best peer.
fn leaderless_regions<'s, 'a: 's>(
    survey: &'s Survey<'a>,
) -> impl Iterator<Item = Result<(&'a Region, ReportedPeer<'a>), Error>> + 's {
    let regions = survey.newest.iter().map(ReportedPeer::region);
    let without_leader = regions.filter(move |region| {
        let (can_elect, do_voters_lag) = (survey.can_elect(region, false), survey.do_voters_lag(region));
        mark!(survey.points, site::ONLY_A_LEARNER_HAS_A_MAJORITY, can_elect && do_voters_lag);
        (!can_elect || do_voters_lag || survey.is_vote_refused(region)) && survey.force_leader(region.id).is_none()
    });
    without_leader.map(move |region| Ok((region, survey.best_peer(region).ok_or(Error::NoPeer(region.id))?)))
}

/// Decides on the merges in the logs of the force leaders, and of the peers that will become force leaders.
fn merges(survey: &Survey<'_>) -> Merges {
    let elected = survey.newest.iter().filter_map(|newest| survey.force_leader(newest.region().id));
    Merges::of(survey, leaderless_regions(survey).flatten().map(|(_, best)| best).chain(elected))
}

/// Destroys peers that have the newest log but cannot lead: TiFlash learners, and peers that have applied their own
/// removal. They would keep other peers from being elected. As in TiKV, the entries of a removed peer are lost with it.
pub(super) fn tombstone_learners(survey: &Survey<'_>) -> Result<Plans, Error> {
    let mut plans = Plans::new();
    for entry in leaderless_regions(survey) {
        let (_, best) = entry?;
        mark!(survey.points, site::BEST_PEER_WAS_REMOVED, !best.is_member());
        if !survey.can_lead(&best) {
            destroy(&mut plans, &best);
        }
    }
    Ok(plans)
}

fn destroy(plans: &mut Plans, peer: &ReportedPeer<'_>) {
    plans.entry(peer.store).or_default().tombstones.push(Gone { region: peer.region().id, peer: peer.report.peer.id });
}

/// Makes the best peer of each leaderless region its force leader. `for_commit_merge` selects only
/// regions with an unfinished merge, because they need a leader first. Stores without a new force
/// leader get an empty list, so that they keep the ones they have. The defect pd-5085
/// (`drops_idle_stores`) leaves their plans empty instead.
pub(super) fn force_leaders(
    survey: &Survey<'_>,
    failed: &[StoreId],
    live: impl Iterator<Item = StoreId>,
    for_commit_merge: bool,
    drops_idle_stores: impl FnOnce() -> bool,
) -> Result<Plans, Error> {
    let mut plans = Plans::new();
    let merges = merges(survey);
    for entry in leaderless_regions(survey) {
        let (region, best) = entry?;
        // A TiFlash store may be the first to report a new region. The next survey finds its other
        // peers.
        mark!(survey.points, site::COLUMNAR_STORE_REPORTS_FIRST, survey.is_tiflash(best.store));
        if (for_commit_merge && !best.report.has_commit_merge) || !survey.can_lead(&best) {
            continue;
        }
        if merges.sources.contains(&region.id) {
            mark!(survey.points, site::MERGE_SOURCE_GETS_NO_LEADER);
            continue;
        }
        let empty = || ForceLeader { failed_stores: failed.to_vec(), ..ForceLeader::default() };
        let force_leader = plans.entry(best.store).or_default().force_leader.get_or_insert_with(empty);
        force_leader.regions.push(region.id);
        force_leader.dropped_merges.extend(merges.dropped.get(&region.id));
        force_leader.removed.extend(survey.removed_peers(region.id));
        let mut gone = best.region().peers.iter().filter(|peer| survey.is_removed(region.id, peer));
        let is_newer =
            |peer: &Peer, other: &ReportedPeer<'_>| other.store == peer.store && other.report.peer.id > peer.id;
        let is_replaced = |peer: &Peer| survey.peers[&region.id].iter().any(|other| is_newer(peer, other));
        mark!(survey.points, site::REMOVED_VOTER_IS_NOT_ASKED, gone.clone().next().is_some());
        mark!(survey.points, site::REMOVED_VOTER_WAS_REPLACED, gone.any(is_replaced));
    }
    if !plans.is_empty() && !drops_idle_stores() {
        for store in live {
            plans.entry(store).or_default().force_leader.get_or_insert_with(ForceLeader::default);
        }
    }
    Ok(plans)
}

/// Demotes lost peers and destroys stale ones.
pub(super) fn demotions(survey: &Survey<'_>, destroyed: &Destroyed, with_orphans: impl FnOnce() -> bool) -> Plans {
    let mut plans = Plans::new();
    let with_orphans = with_orphans();
    for peer in &survey.newest {
        let region = peer.region();
        // A region that has just been split off may have no force leader yet. The next survey finds
        // it.
        let Some(leader) = survey.force_leader(region.id) else { continue };
        let failed = survey.lost_peers(leader.region(), destroyed, with_orphans);
        // A region that can elect a leader needs no demotion, unless it still lists a learner that
        // this recovery has destroyed.
        let is_listed = |peer: &Peer| leader.region().peer(peer.id).is_some();
        let (elects, lists) = (survey.can_elect(region, false), failed.iter().any(is_listed));
        mark!(survey.points, site::DESTROYED_LEARNER_IS_LISTED, elects && lists);
        mark!(survey.points, site::DESTROYED_LEARNER_IS_UNKNOWN, !failed.iter().all(is_listed));
        if elects && !lists {
            continue;
        }
        let demote = Demote { region: region.id, failed };
        plans.entry(leader.store).or_default().demotes.push(demote);
    }
    // Skip peers without a range. Their region may be newer than the reports, or its snapshot may
    // be on the way. After the recovery, such a peer checks by itself whether it still belongs to
    // its region.
    let bare = |peer: &&ReportedPeer<'_>| !peer.report.is_initialized();
    let is_alone = |peer: &ReportedPeer<'_>| survey.peers[&peer.region().id].len() == 1;
    mark!(
        survey.points,
        site::PEER_WITHOUT_A_RANGE_IS_ALONE,
        survey.peers.values().flatten().filter(bare).any(is_alone)
    );
    let merges = merges(survey);
    for peer in survey.peers.values().flatten().filter(|peer| peer.report.is_initialized()) {
        let region = peer.region();
        if merges.sources.contains(&region.id) {
            mark!(survey.points, site::STALE_REGION_IS_ABOUT_TO_MERGE, !survey.is_newest(peer));
            continue;
        }
        // Newer regions cover its range, and the peer cannot make progress on its own.
        let is_stuck = !survey.can_elect(region, false);
        let is_source = is_stuck && !survey.is_newest(peer) && survey.is_pending_merge_source(peer);
        mark!(survey.points, site::STALE_MERGE_SOURCE_IS_NEEDED, is_source);
        // A removed peer may still see a majority in its old membership, but it never catches up. It would keep its
        // range from getting an empty region until another peer tells it of its removal.
        let blocks_a_gap = !is_stuck
            && survey.has_missed_its_removal(peer)
            && survey.covers_a_hole(region)
            && !survey.is_pending_merge_source(peer);
        if blocks_a_gap {
            mark!(survey.points, site::REMOVED_PEER_COVERS_A_GAP);
            destroy(&mut plans, peer);
        } else if is_stuck && !survey.is_newest(peer) && !is_source {
            let is_same = |newest: &ReportedPeer<'_>| newest.region().id == region.id;
            mark!(survey.points, site::STALE_PEER_IS_NO_MEMBER, survey.newest.iter().any(is_same));
            let is_bare = |other: &ReportedPeer<'_>| other.store == peer.store && !other.report.is_initialized();
            let waits = |newest: &ReportedPeer<'_>| {
                newest.region().overlaps(region) && survey.peers[&newest.region().id].iter().any(is_bare)
            };
            mark!(survey.points, site::STALE_PEER_BLOCKS_A_SNAPSHOT, survey.newest.iter().any(waits));
            destroy(&mut plans, peer);
        }
    }
    plans
}

/// Creates an empty region in each range that no region covers. Returns `None` while a peer that
/// will still catch up covers such a range: its log may contain the split that creates the missing
/// region. The same goes for the source of a merge whose target will catch up. `ids` allocates the
/// ids of a region and its peer.
pub(super) fn empty_regions(
    survey: &Survey<'_>,
    stores: &[StoreId],
    mut ids: impl FnMut() -> Option<(RegionId, PeerId)>,
) -> Result<Option<Plans>, Error> {
    let mut regions = Vec::new();
    for (start, end, neighbour) in survey.holes() {
        // New regions never go to a TiFlash store.
        let neighbour = neighbour.filter(|store| stores.contains(store));
        let store = neighbour.or(stores.first().copied()).ok_or(Error::NoStore)?;
        let epoch = Epoch { conf_ver: 1, version: 1 };
        regions.push((store, Region { id: 0, start, end, epoch, peers: Vec::new() }));
    }
    let covering: Vec<ReportedPeer<'_>> = regions.iter().flat_map(|(_, region)| survey.overlapping(region)).collect();
    let moves_on = |peer: &ReportedPeer<'_>| {
        survey.will_catch_up(peer) || survey.is_pending_merge_source(peer) || survey.may_apply_a_split(peer)
    };
    if let Some(other) = covering.iter().find(|peer| !moves_on(peer)) {
        return Err(Error::Overlap { region: other.region().id, store: other.store });
    }
    if !covering.is_empty() {
        return Ok(None);
    }
    let mut plans = Plans::new();
    for (store, mut region) in regions {
        let (id, peer) = ids().ok_or(Error::NoIds)?;
        region.id = id;
        region.peers.push(Peer { id: peer, store, role: 0 });
        plans.entry(store).or_default().creates.push(region);
    }
    Ok(Some(plans))
}

/// Sends an empty plan to each store with a force leader, so that it steps down.
pub(super) fn exits(survey: &Survey<'_>) -> Plans {
    let leaders = survey.peers.values().flatten().filter(|peer| peer.report.is_force_leader);
    leaders.map(|peer| (peer.store, Plan::default())).collect()
}
