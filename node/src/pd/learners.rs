//! Chooses the next repair of a region's TiFlash replicas: learners on TiFlash stores, as many as
//! the placement rules ask for.
//!
//! PD adds missing replicas. It replaces a replica on a lost or offline store if another store can
//! take one. Otherwise it keeps the replica, unless its store will never come back. With tikv#18458,
//! it also keeps one on a store that an unsafe recovery gave up, as PD upstream does.
//!
//! PD removes surplus replicas, the worst first, but only once all the others have caught up. Until
//! then, the worst replica may hold the best copy.

use failpoints::{defect, mark};

use crate::{
    defects,
    region::{Peer, StoreId},
};

use super::{
    fact::Fact,
    regions::RegionInfo,
    repair::{ClusterView, Repair, is_voter},
    site,
};

/// Returns the next repair of the region's TiFlash replicas.
pub(super) fn next_repair(info: &RegionInfo, view: &ClusterView<'_>) -> Option<Repair> {
    let wanted = view.rules.learners(&info.region);
    let mut learners: Vec<Peer> =
        info.region.peers.iter().filter(|peer| !is_voter(peer) && view.is_tiflash(peer.store)).copied().collect();
    if learners.is_empty() && wanted == 0 {
        return None;
    }
    // A destroyed replica only occupies the place of a new one. With the defect, it stays.
    if let Some(destroyed) = learners.iter().find(|peer| info.is_destroyed(peer))
        && !defect!(view.points, defects::PD_9624)
    {
        return Some(Repair::Remove(*destroyed));
    }
    learners.sort_by_key(|peer| std::cmp::Reverse(rank(peer, info, view)));
    let (kept, surplus) = learners.split_at(wanted.min(learners.len()));
    if kept.len() < wanted
        && let Some(store) = learner_store(info, view)
    {
        return Some(Repair::AddLearner { store, replaces: None });
    }
    if let Some(worst) = surplus.last() {
        if kept.iter().all(|peer| info.is_healthy(peer)) {
            return Some(Repair::Remove(*worst));
        }
        view.facts.borrow_mut().push(Fact::SurplusOfUnhealthy { region: info.region.id, peer: worst.id });
        // The defect ignores whether the remaining replicas have caught up.
        return defect!(view.points, defects::PD_4045).then_some(Repair::Remove(*worst));
    }
    let replaced = kept.iter().find(|peer| view.is_lost(info, peer) || view.is_offline(peer.store)).copied()?;
    match learner_store(info, view) {
        Some(store) => Some(Repair::AddLearner { store, replaces: Some(replaced) }),
        // A removed store never comes back, but a change that was proposed before may add a replica.
        None => {
            mark!(view.points, site::REPLICA_ON_A_REMOVED_STORE, view.was_removed(replaced.store));
            // A recovery removes lost learners only from the regions that lost their majority.
            let is_given_up = view.is_tombstone(replaced.store) && !view.was_removed(replaced.store);
            mark!(view.points, site::REPLICA_ON_A_FAILED_STORE, is_given_up);
            let goes = view.was_removed(replaced.store) || (is_given_up && !defect!(view.points, defects::TIKV_18458));
            goes.then_some(Repair::Remove(replaced))
        }
    }
}

/// Orders replicas by their value. PD keeps the highest ones.
fn rank(peer: &Peer, info: &RegionInfo, view: &ClusterView<'_>) -> (bool, bool, bool, u64) {
    (!view.is_lost(info, peer), !view.is_offline(peer.store), info.is_healthy(peer), u64::MAX - peer.id)
}

/// Returns the least loaded TiFlash store that can take a replica of the region.
fn learner_store(info: &RegionInfo, view: &ClusterView<'_>) -> Option<StoreId> {
    view.least_loaded(info, |store| view.is_serving(store) && view.is_tiflash(store))
}

#[cfg(test)]
mod tests {
    use super::super::repair::tests::{describe, repair_for};

    #[test]
    fn regions_get_the_tiflash_replicas_that_the_rules_ask_for() {
        for (name, stores, peers, count, expected) in [
            ("one replica is missing", "1 2 3 8:tiflash", "1 2 3", 1, "learner 8"),
            ("the least loaded store comes first", "1 2 3 7:tiflash 8:tiflash", "1 2 3", 2, "learner 8"),
            ("the second replica", "1 2 3 7:tiflash 8:tiflash", "1 2 3 8:learner", 2, "learner 7"),
            ("no TiFlash store is free", "1 2 3 8:tiflash", "1 2 3 8:learner", 2, "nothing"),
            ("the store has destroyed its replica", "1 2 3 8:tiflash", "1 2 3 8:learner-destroyed", 1, "remove 8"),
            ("TiKV stores get none", "1 2 3 4", "1 2 3", 1, "nothing"),
            ("the region is complete", "1 2 3 8:tiflash", "1 2 3 8:learner", 1, "nothing"),
            ("one replica too many", "1 2 3 7:tiflash 8:tiflash", "1 2 3 7:learner 8:learner", 1, "remove 8"),
            (
                "the replica that lags behind is removed",
                "1 2 3 7:tiflash 8:tiflash",
                "1 2 3 7:learner-pending 8:learner",
                1,
                "remove 7",
            ),
            (
                "no replica has caught up",
                "1 2 3 7:tiflash 8:tiflash",
                "1 2 3 7:learner-pending 8:learner-pending",
                1,
                "nothing",
            ),
            ("the table has no rule any more", "1 2 3 8:tiflash", "1 2 3 8:learner-pending", 0, "remove 8"),
            (
                "a dead store, and a free one",
                "1 2 3 7:tiflash-down 8:tiflash",
                "1 2 3 7:learner-down",
                1,
                "learner 8 for 7",
            ),
            ("a dead store, and no free one", "1 2 3 8:tiflash-down", "1 2 3 8:learner-down", 1, "nothing"),
            ("a tombstone store, and no free one", "1 2 3 8:tiflash-tombstone", "1 2 3 8:learner-down", 1, "remove 8"),
            ("a removed store, and no free one", "1 2 3 8:tiflash-removed", "1 2 3 8:learner-down", 1, "remove 8"),
            (
                "an offline store, and a free one",
                "1 2 3 7:tiflash 8:tiflash-offline",
                "1 2 3 8:learner",
                1,
                "learner 7 for 8",
            ),
            (
                "the new replica has not caught up",
                "1 2 3 7:tiflash 8:tiflash-offline",
                "1 2 3 8:learner 7:learner-pending",
                1,
                "nothing",
            ),
            (
                "the new replica has caught up",
                "1 2 3 7:tiflash 8:tiflash-offline",
                "1 2 3 8:learner 7:learner",
                1,
                "remove 8",
            ),
            ("voters come first", "1 2 3:down 4 8:tiflash", "1 2 3:down", 1, "add 4 for 3"),
            (
                "a voter that cannot be replaced does not block learners",
                "1 2 3:down 8:tiflash",
                "1 2 3:down",
                1,
                "learner 8",
            ),
        ] {
            assert_eq!(describe(repair_for(stores, peers, 0, count)), expected, "{name}");
        }
    }
}
