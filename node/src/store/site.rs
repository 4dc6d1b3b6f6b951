//! The failpoint sites of a store.

failpoints::sites! {
    /// The failpoint sites of a store's tasks. Each task can be delayed, so that its queue races
    /// with others.
    pub mod store in "store" {
        /// The log writer has taken its tasks and has written nothing yet.
        BEFORE_LOG_APPEND: Async = "before-log-append";
        /// The engine has the states of new snapshots, and the raft log still has the old entries.
        BETWEEN_ENGINE_AND_LOG: Async = "between-engine-and-log";
        /// The store accepts connections and has not registered itself at the placement driver yet.
        BEFORE_REGISTER: Async = "before-store-register";
        /// The log writer has written entries and has not synced them yet.
        BEFORE_LOG_SYNC: Async = "before-log-sync";
        /// The log writer has synced entries and has not sent acknowledgements and votes yet.
        AFTER_LOG_SYNC: Async = "after-log-sync";
        /// Apply has taken committed entries and has applied none of them yet.
        BEFORE_APPLY: Async = "before-apply";
        /// Apply has filled a batch and has not written it yet.
        BEFORE_APPLY_WRITE: Async = "before-apply-write";
        /// Apply has written a batch and has not told the clients and the raft loop yet.
        AFTER_APPLY_WRITE: Async = "after-apply-write";
        /// Apply is about to apply a committed split.
        BEFORE_SPLIT_APPLY: Async = "before-split-apply";
        /// Apply is about to commit a merge. The source has caught up.
        BEFORE_COMMIT_MERGE_APPLY: Async = "before-commit-merge-apply";
        /// The entries of a merge's source are read, and the target has not got them yet.
        BEFORE_MERGE_SCHEDULED: Async = "before-merge-scheduled";
        /// Apply is about to apply a committed membership change.
        BEFORE_CONF_CHANGE_APPLY: Async = "before-conf-change-apply";
        /// The store is about to send a frame of raft messages. `return` drops the frame.
        BEFORE_RAFT_SEND: Async = "before-raft-send";
        /// The raft loop starts a poll.
        BEFORE_POLL: Async = "before-raft-turn";
        /// A peer is asked to lead without a majority. `return` makes it refuse.
        BEFORE_FORCE_LEADER: Sync = "before-force-leader";
        /// Apply is about to give an engine snapshot to the region worker.
        BEFORE_SNAPSHOT_HANDOVER: Async = "before-snapshot-handover";
        /// A leader steps down, because the disk of its store does not answer.
        LEADER_WITH_HUNG_DISK: Mark = "leader-with-hung-disk";

        /// If raft-rs batched appends, it would add entries to an empty append that they do not
        /// follow.
        BATCH_WOULD_SKIP_ENTRIES: Mark = "batch-would-skip-entries";
        /// The log no longer has the entries that raft-rs has asked for.
        WANTED_ENTRIES_ARE_GONE: Mark = "wanted-entries-are-gone";
        /// The result of a write belongs to a peer that has been replaced since.
        WRITTEN_FOR_A_REPLACED_PEER: Mark = "written-for-a-replaced-peer";
        /// A store stops and still has to write the new state of a region.
        REGION_CHANGES_DURING_A_STOP: Mark = "region-changes-during-a-stop";
        /// A lease read has to wait until the leader has applied all committed entries.
        LEASE_READ_WAITS_FOR_APPLY: Mark = "lease-read-waits-for-apply";
        /// The safe point has passed the timestamp of a read that has not been served yet.
        VERSIONS_COLLECTED_DURING_A_READ: Mark = "versions-collected-during-a-read";

        /// A leader reports a follower that needs compacted entries before a tick has noticed it.
        FOLLOWER_IS_BEHIND_BEFORE_A_TICK: Mark = "follower-is-behind-before-a-tick";
        /// A peer that is not a voter is told to campaign.
        LEARNER_TOLD_TO_CAMPAIGN: Mark = "learner-told-to-campaign";
        /// A peer is to take over the leadership while it applies a snapshot.
        TRANSFER_DURING_A_SNAPSHOT: Mark = "transfer-during-a-snapshot";
        /// A peer is to take over the leadership before it has applied its promotion to voter.
        TRANSFER_BEFORE_A_PROMOTION: Mark = "transfer-before-a-promotion";
        /// The leadership is to move to a peer whose store is unreachable.
        TRANSFER_TO_AN_UNREACHABLE_STORE: Mark = "transfer-to-an-unreachable-store";
        /// The candidate of a new region has asked this store for a vote before the store has
        /// applied the split.
        VOTE_ASKED_BEFORE_THE_SPLIT: Mark = "vote-asked-before-the-split";
        /// A split leaves a child alone, and no peer of this store has the child's data.
        SPLIT_LEAVES_DATA: Mark = "split-leaves-data";

        /// A hibernated leader hears that the store of a follower is unreachable.
        HIBERNATED_LEADER_LOSES_FOLLOWER: Mark = "hibernated-leader-loses-a-follower";
        /// A split check measures a region whose leader waits to hibernate.
        IDLE_REGION_IS_MEASURED: Mark = "idle-region-is-measured";
        /// The region of a hibernated peer has changed without it.
        HIBERNATED_PEER_IS_OUTDATED: Mark = "hibernated-peer-is-outdated";
        /// A raft message finds the mailbox full, and waits a moment for the raft loop.
        BURST_WAITS_FOR_THE_MAILBOX: Mark = "burst-waits-for-the-mailbox";
        /// A leader sends a heartbeat to a peer that was destroyed because its region had removed it.
        REMOVED_PEER_GETS_A_HEARTBEAT: Mark = "removed-peer-gets-a-heartbeat";

        /// A removed voter starts again.
        REMOVED_VOTER_RESTARTS: Mark = "removed-voter-restarts";
        /// A removed voter is asked for its vote.
        REMOVED_VOTER_IS_NEEDED: Mark = "removed-voter-is-needed";
        /// An unsafe recovery does not wait for a removed voter, which applies nothing more.
        REMOVED_VOTER_APPLIES_NO_MORE: Mark = "removed-voter-applies-no-more";
        /// A removed leader has finished a write.
        REMOVED_LEADER_HAS_WRITTEN: Mark = "removed-leader-has-written";
        /// A follower acknowledges entries that a removed leader must not commit.
        REMOVED_LEADER_COULD_COMMIT: Mark = "removed-leader-could-commit";
        /// A leader has gone to sleep while a background job prepared a command, and now proposes that.
        SLEEPING_LEADER_PROPOSES: Mark = "sleeping-leader-proposes";
        /// One of two voters hears of its removal from a learner, before it has applied the removal.
        LEARNER_REPORTS_REMOVAL_FIRST: Mark = "learner-reports-a-removal-first";
        /// A peer without a range has a leader, and hears that it was removed.
        REMOVED_BEFORE_ITS_RANGE: Mark = "removed-before-its-range";
        /// The placement driver does not know the region of a peer that waits for its first snapshot.
        REGION_OF_A_NEW_PEER_IS_GONE: Mark = "region-of-a-new-peer-is-gone";
        /// A message for a newer peer finds a removed one that still has its range.
        NEW_PEER_REPLACES_ONE_WITH_DATA: Mark = "new-peer-replaces-one-with-data";
        /// A start finds a new peer and the log of the removed one.
        NEW_PEER_BESIDE_AN_OLD_LOG: Mark = "new-peer-beside-an-old-log";

        /// Apply has applied a split, and the peer of the region is being removed.
        SPLIT_WHILE_CLOSING: Mark = "split-while-closing";
        /// A split replaces a peer whose record is still being written.
        SPLIT_REPLACES_A_PEER_IN_WRITING: Mark = "split-replaces-a-peer-in-writing";
        /// A split replaces an uninitialized peer that has a client's request in its inbox.
        SPLIT_REPLACES_A_PEER_WITH_A_REQUEST: Mark = "split-replaces-a-peer-with-a-request";
        /// Apply has merged a neighbour into a region whose peer is being removed.
        MERGE_WHILE_CLOSING: Mark = "merge-while-closing";
        /// The raft loop reaches a merge before it has handled an earlier merge into the source.
        MERGE_OVERTAKES_A_MERGE: Mark = "merge-overtakes-a-merge";
        /// The raft loop reaches a merge before it has handled an earlier split of the source.
        MERGE_OVERTAKES_A_SPLIT: Mark = "merge-overtakes-a-split";
        /// The source's log on another store may not have all entries that a merge needs.
        MERGE_WITHOUT_THE_SOURCE_LOG: Mark = "merge-without-the-source-log";
        /// The entries that were read for a merge belong to an earlier one.
        ENTRIES_OF_AN_EARLIER_MERGE: Mark = "entries-of-an-earlier-merge";
        /// The target of a merge has left the store, and an unsafe recovery decides that the merge has failed.
        RECOVERY_ROLLS_BACK_A_MERGE: Mark = "recovery-rolls-back-a-merge";
        /// Only lost stores had the target of a merge, and an unsafe recovery decides that the merge has failed.
        MERGE_TARGET_IS_LOST: Mark = "merge-target-is-lost";
        /// The source of a merge waits for a target that hibernates.
        MERGE_WAKES_ITS_TARGET: Mark = "merge-wakes-its-target";
        /// An unsafe recovery rolls back a merge whose target survives, but has no commit of it in its log.
        RECOVERY_GIVES_UP_A_MERGE: Mark = "recovery-gives-up-a-merge";
        /// A force leader drops the commit of a merge from its log, because the source has moved on.
        FORCE_LEADER_DROPS_A_MERGE: Mark = "force-leader-drops-a-merge";
        /// A force leader commits a merge without a surviving voter, because that voter has no data yet.
        MERGE_WITHOUT_AN_EMPTY_VOTER: Mark = "merge-without-an-empty-voter";
        /// A force leader stops waiting for a surviving voter that accepts no snapshot.
        EMPTY_VOTER_IS_OVERDUE: Mark = "empty-voter-is-overdue";
        /// The target of a merge was merged into another region first.
        MERGE_TARGET_MERGED_FIRST: Mark = "merge-target-merged-first";
        /// The target commits a merge, but an unsafe recovery has removed the source's peer on this store.
        RECOVERY_REMOVED_MERGE_SOURCE: Mark = "recovery-removed-merge-source";
        /// The target of a merge has left the store before its peer was created there.
        MERGE_TARGET_WAS_NEVER_CREATED: Mark = "merge-target-was-never-created";
        /// The target of a merge was never created on this store, and has been merged itself.
        MERGE_TARGET_IS_GONE: Mark = "merge-target-is-gone";
        /// A stale peer hears of its region's merge from a store on which it knows no member.
        ANOTHER_STORE_REPORTS_A_MERGE: Mark = "another-store-reports-a-merge";
        /// The source of a merge hears of it while the store has a peer of the target without data.
        MERGE_TARGET_HAS_NO_DATA: Mark = "merge-target-has-no-data";
        /// The target of a merge is destroyed while its source waits for the target's snapshot.
        MERGE_TARGET_GOES_FIRST: Mark = "merge-target-goes-first";
        /// A removed voter gets a message while it has more entries for apply than the queue takes.
        REMOVED_VOTER_WITH_A_BACKLOG: Mark = "removed-voter-with-a-backlog";
        /// A removed voter is asked to become a force leader.
        REMOVED_VOTER_IS_ASKED_TO_LEAD: Mark = "removed-voter-is-asked-to-lead";
        /// The ids for a split arrive after the peer that asked for them was replaced.
        SPLIT_OF_A_REPLACED_PEER: Mark = "split-of-a-replaced-peer";
        /// A snapshot contains a merge whose source still has to create the target by a split.
        SOURCE_STILL_HAS_TO_SPLIT: Mark = "source-still-has-to-split";
        /// A snapshot replaces both regions of a merge, and apply waits for one of them.
        SNAPSHOT_REPLACES_SOURCE_AND_TARGET: Mark = "snapshot-replaces-source-and-target";
        /// A store starts with a new peer of a region, whose record hides the range of the removed one.
        NEW_PEER_HIDES_A_TOMBSTONE: Mark = "new-peer-hides-a-tombstone";
        /// A snapshot replaces a region by a smaller one.
        SNAPSHOT_SHRINKS_A_REGION: Mark = "snapshot-shrinks-a-region";
        /// Apply returns a membership change after raft-rs has accepted a later snapshot.
        SNAPSHOT_OVERTAKES_A_CONF_CHANGE: Mark = "snapshot-overtakes-a-conf-change";
        /// A peer closes in the poll in which it schedules a snapshot for the region worker.
        PEER_CLOSES_AS_ITS_SNAPSHOT_STARTS: Mark = "peer-closes-as-its-snapshot-starts";
        /// A removed store starts as a release that cannot read its files, or that the placement driver refuses.
        REMOVED_STORE_CANNOT_READ_ITS_FILES: Mark = "removed-store-cannot-read-its-files";
        /// A store that has data, but no record yet, is refused its release.
        NEW_STORE_MEETS_A_REFUSAL: Mark = "new-store-meets-a-refusal";
        /// The report of a recovery step waits until a closed peer is destroyed.
        REPORT_WAITS_FOR_A_CLOSED_PEER: Mark = "report-waits-for-a-closed-peer";

        /// A learner that is to become force leader has not got all votes in time.
        LEARNER_GOT_NO_VOTE: Mark = "learner-got-no-vote";
        /// A force leader removes a lost peer that was added after the plan of the recovery.
        LOST_PEER_WAS_ADDED_LATE: Mark = "lost-peer-was-added-late";
        /// The same, and the peer is a voter that its store has removed.
        REMOVED_VOTER_WAS_ADDED_LATE: Mark = "removed-voter-was-added-late";
        /// An unsafe recovery finds a force leader that an earlier one has left behind.
        FORCE_LEADER_OF_AN_EARLIER_RECOVERY: Mark = "force-leader-of-an-earlier-recovery";
        /// A newer peer has replaced the one that an unsafe recovery wants to destroy.
        STALE_PEER_WAS_REPLACED: Mark = "stale-peer-was-replaced";
        /// The region has changed, so a demotion was applied without effect.
        DEMOTION_HAD_NO_EFFECT: Mark = "demotion-had-no-effect";
        /// A force leader has several learners to remove and no voter to demote.
        LEARNERS_REMOVED_ONE_BY_ONE: Mark = "learners-removed-one-by-one";
    }
}

pub use store::*;
