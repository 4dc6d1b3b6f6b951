//! The coverage marks of the placement driver.

failpoints::sites! {
    /// The coverage marks of the placement driver.
    pub mod table in "placement" {
        /// A merge would remove a replica of its source, and a learner that stays has not caught up.
        MERGE_AWAITS_LEARNER: Mark = "merge-awaits-learner";
        /// An operator adds a replica to a store that the administrator removes. The placement
        /// driver gives the operator up.
        OPERATOR_TARGET_LEAVES: Mark = "operator-target-leaves";
        /// A merge fails, and its target has another operator by then. That operator goes on.
        MERGE_TARGET_HAS_ANOTHER_OPERATOR: Mark = "merge-target-has-another-operator";
        /// A store sends a heartbeat, but has no record. The record was deleted before the store
        /// heard that it is a tombstone.
        STORE_WITHOUT_A_RECORD: Mark = "store-without-a-record";
        /// A peer asks about a region that the driver may still learn from heartbeats.
        REGION_IS_NOT_KNOWN_YET: Mark = "region-is-not-known-yet";
        /// The same, and the range of the region belongs to an outdated record of another region.
        REGION_WAS_SPLIT_OFF: Mark = "region-was-split-off";
        /// A peer asks about a region that no leader has reported since the split that made it.
        REGION_WAS_NEVER_REPORTED: Mark = "region-was-never-reported";
        /// A region hibernates, and the store of its leader is disconnected.
        HIBERNATED_LEADER_IS_DISCONNECTED: Mark = "hibernated-leader-is-disconnected";
        /// An offline store seems to be empty, but the records of the regions may be outdated.
        DRAINED_BY_OLD_RECORDS: Mark = "drained-by-old-records";
        /// The record of a tombstone store stays, because an unknown region may have a peer there.
        TOMBSTONE_MAY_HAVE_PEERS: Mark = "tombstone-may-have-peers";
        /// The driver starts again after an unsafe recovery that has finished.
        FINISHED_RECOVERY_IS_KNOWN: Mark = "finished-recovery-is-known";
        /// A client repeats its request for an unsafe recovery that has begun.
        RECOVERY_ASKED_AGAIN: Mark = "recovery-asked-again";
        /// The driver balances leaders while another leader is on its way.
        LEADER_IS_ON_ITS_WAY: Mark = "leader-is-on-its-way";
        /// The driver balances replicas while another replica is on its way.
        REPLICA_IS_ON_ITS_WAY: Mark = "replica-is-on-its-way";
        /// A region has a TiFlash replica on a removed store, and no other store can take it.
        REPLICA_ON_A_REMOVED_STORE: Mark = "replica-on-a-removed-store";
        /// A region has a replica on a store whose record the driver has deleted.
        REPLICA_ON_A_DELETED_STORE: Mark = "replica-on-a-deleted-store";
        /// A replica counts as lost, because its store has neither answered the leader nor registered.
        STORE_OF_A_REPLICA_NEVER_REGISTERS: Mark = "store-of-a-replica-never-registers";
        /// A region kept its majority in an unsafe recovery, and still has a TiFlash replica on a failed store.
        REPLICA_ON_A_FAILED_STORE: Mark = "replica-on-a-failed-store";
        /// In an unsafe recovery, only a TiFlash store has reported a region.
        COLUMNAR_STORE_REPORTS_FIRST: Mark = "columnar-store-reports-first";
        /// In an unsafe recovery, only a learner knows of the membership change that leaves the region a majority.
        ONLY_A_LEARNER_HAS_A_MAJORITY: Mark = "only-a-learner-knows-of-a-majority";
        /// The voters of a new force leader include one that its store has destroyed.
        REMOVED_VOTER_IS_NOT_ASKED: Mark = "removed-voter-is-not-asked";
        /// The same, and the store has a newer peer of the region.
        REMOVED_VOTER_WAS_REPLACED: Mark = "removed-voter-was-replaced";
        /// A force leader lists a learner that the recovery has destroyed, although its region can
        /// elect a leader.
        DESTROYED_LEARNER_IS_LISTED: Mark = "destroyed-learner-is-listed";
        /// A force leader does not list a learner that the recovery has destroyed. Its log may add
        /// this learner.
        DESTROYED_LEARNER_IS_UNKNOWN: Mark = "destroyed-learner-is-unknown";
        /// An unsafe recovery has one report of a region, from a peer without a range.
        PEER_WITHOUT_A_RANGE_IS_ALONE: Mark = "peer-without-a-range-is-alone";
        /// An unsafe recovery spares a stale peer, because its merge is not applied yet.
        STALE_MERGE_SOURCE_IS_NEEDED: Mark = "stale-merge-source-is-needed";
        /// An unsafe recovery destroys a peer that its own region no longer lists.
        STALE_PEER_IS_NO_MEMBER: Mark = "stale-peer-is-no-member";
        /// An unsafe recovery destroys a removed peer that covers a gap, although its old membership has a majority.
        REMOVED_PEER_COVERS_A_GAP: Mark = "removed-peer-covers-a-gap";
        /// An unsafe recovery destroys a peer in whose range another region waits for a snapshot.
        STALE_PEER_BLOCKS_A_SNAPSHOT: Mark = "stale-peer-blocks-a-snapshot";
        /// An unsafe recovery finds a gap that a split may fill, because a peer still has to apply
        /// its log.
        GAP_WAITS_FOR_A_SPLIT: Mark = "gap-waits-for-a-split";
        /// No surviving peer of a region has applied a split, but another store reports one of its children.
        ONLY_A_CHILD_SHOWS_A_SPLIT: Mark = "only-a-child-shows-a-split";
        /// An unsafe recovery cannot plan a stage, and collects the reports again before it gives up.
        RECOVERY_LOOKS_AGAIN: Mark = "recovery-looks-again";
        /// A region loses its majority after its stores have reported to an unsafe recovery.
        MAJORITY_LOST_DURING_RECOVERY: Mark = "majority-lost-during-recovery";
        /// The surviving peer with the newest log has applied its own removal, and no other survivor knows of that.
        BEST_PEER_WAS_REMOVED: Mark = "best-peer-was-removed";
        /// An unsafe recovery keeps the source of a merge, because a split may still create its target on that store.
        MERGE_TARGET_AWAITS_A_SPLIT: Mark = "merge-target-awaits-a-split";
        /// Only a merged region covers a range in the reports of an unsafe recovery, because its target has split.
        MERGED_REGION_COVERS_A_GAP: Mark = "merged-region-covers-a-gap";
        /// A region gets no force leader yet, because another region is about to merge it.
        MERGE_SOURCE_GETS_NO_LEADER: Mark = "merge-source-gets-no-leader";
        /// An unsafe recovery keeps a stale region, because a force leader is about to merge it.
        STALE_REGION_IS_ABOUT_TO_MERGE: Mark = "stale-region-is-about-to-merge";
        /// An unsafe recovery waits for a membership change, which may take the majority of a region away.
        RECOVERY_WAITS_FOR_A_CONF_CHANGE: Mark = "recovery-waits-for-a-conf-change";
        /// A merge removes several replicas of its source, and one without data comes first.
        MERGE_REMOVES_EMPTY_REPLICA_FIRST: Mark = "merge-removes-empty-replica-first";
        /// An unsafe recovery begins, and an earlier one or the administrator has given up other stores.
        RECOVERY_AFTER_EARLIER_LOSSES: Mark = "recovery-after-earlier-losses";
        /// A new store registers during an unsafe recovery.
        STORE_JOINS_A_RECOVERY: Mark = "store-joins-a-recovery";
        /// A region is too large, but has only one key.
        LARGE_REGION_HAS_ONE_KEY: Mark = "large-region-has-one-key";
        /// A region is too large, but has only the values of keys that were deleted.
        LARGE_REGION_HAS_NO_KEY: Mark = "large-region-has-no-key";
        /// PD admits a store as a release for which the store exports its raft log.
        ADMITTED_FOR_AN_EXPORT: Mark = "admitted-for-an-export";
        /// The driver moves no more replicas for the balance, because earlier moves have timed out.
        MOVES_ARE_LIMITED: Mark = "moves-are-limited";
    }
}

pub use table::*;
