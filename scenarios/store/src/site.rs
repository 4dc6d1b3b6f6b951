//! The coverage marks of the checkers, and of the simulated operator and supervisor.
//!
//! They mark rare but legal situations that are known to have caused false positives.

failpoints::sites! {
    /// The marks of the checkers.
    pub mod check in "checks" {
        /// An unsafe recovery has destroyed the only peers that knew a version of a region.
        VERSION_IS_FORGOTTEN: Mark = "version-is-forgotten";
        /// An unsafe recovery has undone a merge that destroyed peers knew.
        MERGE_IS_FORGOTTEN: Mark = "merge-is-forgotten";
        /// A surviving peer reports the result of a merge that seemed lost during an unsafe recovery.
        FORGOTTEN_MERGE_SURVIVES: Mark = "forgotten-merge-survives";
        /// A region that was merged into another one continues on its own.
        MERGE_SOURCE_COMES_BACK: Mark = "merge-source-comes-back";
        /// A force leader commits a merge that only lost stores had rolled back.
        ROLLBACK_IS_LOST: Mark = "rollback-is-lost";
        /// A force leader has committed nothing for 10 s, because a fault is still active.
        FORCE_LEADER_IS_CUT_OFF: Mark = "force-leader-is-cut-off";
        /// A region took no writes while a filter or a held task affected a peer, and has removed that peer since.
        HELD_PEER_WAS_REMOVED: Mark = "held-peer-was-removed";
        /// A region removes a voter so late that an unsafe recovery finishes without knowing that it has no majority.
        MAJORITY_LOST_AFTER_THE_REPORTS: Mark = "majority-lost-after-the-reports";
        /// Only lost stores knew a replica of a region.
        REPLICA_IS_FORGOTTEN: Mark = "replica-is-forgotten";
        /// A store starts without a region that its crashed process had created.
        CRASH_TAKES_A_NEW_REGION: Mark = "crash-takes-a-new-region";
        /// The placement driver has died before it reported the record of a store.
        RECORD_IS_NOT_REPORTED: Mark = "record-is-not-reported";
        /// A store starts without a region that it had.
        REGION_IS_LOST_AT_A_START: Mark = "region-is-lost-at-a-start";
        /// The placement driver asks a leader to remove the last replica with data, but names an old
        /// version of the region.
        REMOVAL_IS_IGNORED: Mark = "removal-is-ignored";
        /// A peer was destroyed, and files of a snapshot that it had applied are left.
        APPLIED_SNAPSHOT_OUTLIVES_ITS_PEER: Mark = "applied-snapshot-outlives-its-peer";
        /// An empty region replaces data that was written in another region.
        RANGE_IS_LOST_WITH_OTHER_DATA: Mark = "range-is-lost-with-other-data";
        /// A region is lost, but one of its writes survives in a region that took over the keys.
        WRITE_OUTLIVES_ITS_REGION: Mark = "write-outlives-its-region";
        /// A snapshot replaces entries that a deposed leader had acknowledged.
        SNAPSHOT_REPLACES_ACKNOWLEDGED_ENTRIES: Mark = "snapshot-replaces-acknowledged-entries";
        /// A commit relies on an acknowledgement from a peer that has since acknowledged entries in two later terms.
        OLD_ACKNOWLEDGEMENT_COUNTS: Mark = "old-acknowledgement-counts";
        /// A region without a leader has a healthy majority only by a change that its healthy voters do not know.
        VOTERS_DO_NOT_KNOW_THEIR_MAJORITY: Mark = "voters-do-not-know-their-majority";
        /// A vote is durable in an earlier place than the last one.
        VOTE_IS_DURABLE_ELSEWHERE: Mark = "vote-is-durable-elsewhere";
    }
}

failpoints::sites! {
    /// The marks of the operator and of the supervisor.
    pub mod operator in "operator" {
        /// The placement driver has forgotten an unsafe recovery.
        RECOVERY_IS_FORGOTTEN: Mark = "recovery-is-forgotten";
        /// A read at the end of the run has failed. The operator repeats it.
        FINAL_READ_FAILS: Mark = "final-read-fails";
        /// The operator gets an answer after a time at which a client of the plan repeats its request.
        CLIENTS_WOULD_ASK_AGAIN: Mark = "clients-would-ask-again";
        /// The operator gets an answer after a time at which a client of the plan gives up.
        CLIENTS_WOULD_GIVE_UP: Mark = "clients-would-give-up";
        /// A store goes back from a refused release, and has not served as the release before it.
        RELEASE_BEFORE_NEVER_SERVED: Mark = "release-before-never-served";
        /// A store goes back from a refused release, and has not served as the four before it either.
        MANY_RELEASES_ARE_REFUSED: Mark = "many-releases-are-refused";
        /// A step gives a store another release at the moment when the store has started.
        RELEASE_CHANGES_AS_A_STORE_STARTS: Mark = "release-changes-as-a-store-starts";
        /// A store gets the release that it has, while it still exports its raft log for that release.
        EXPORT_GOES_ON: Mark = "export-goes-on";
        /// An earlier release exports the raft log, because the store never served as the previous one.
        EXPORT_SKIPS_A_RELEASE: Mark = "export-skips-a-release";
        /// A store goes back from a refused release to one that needs an export of the raft log.
        EXPORT_RESUMES_AFTER_A_REFUSAL: Mark = "export-resumes-after-a-refusal";
    }
}
